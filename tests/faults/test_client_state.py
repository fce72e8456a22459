"""What clients leave behind is counted and limited. tests/soak/test_container_limit.py has the same at full size."""

import json
import ssl
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from lib.batch import Batch
from lib.broker import Broker, release_binary, wait_for
from lib.certificates import Certificates
from lib.commands import run
from lib.coordinator import wait_for_coordinator
from lib.floods import (
    KAFKA_STORAGE_ERROR,
    commit,
    first_batch,
    flood_groups,
    flood_producers,
    flood_transactional_ids,
    init_producer,
    many_connections,
)
from lib.health import http_get
from lib.metrics import metric
from lib.produce import end_offset, produce, produce_request, receive_produced
from lib.vitals import MIB, Vitals
from lib.wire import Connection

from .conftest import create_topic

INVALID_COMMIT_OFFSET_SIZE, POLICY_VIOLATION, GROUP_MAX_SIZE_REACHED = 28, 44, 81
STALLED = "did not arrive in time while memory was scarce"
BUDGET = 16 * MIB
SETTINGS = {
    "hanzo.memory.bytes": str(BUDGET),
    "offsets.topic.num.partitions": "1",
    "transaction.state.log.num.partitions": "1",
    "group.initial.rebalance.delay.ms": "0",
}

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def start(request, own_broker):
    if request.config.getoption("--kafka"):
        pytest.skip("about this repository's binary")

    def start(settings: dict[str, str] | None = None, **options) -> Broker:
        broker = own_broker(SETTINGS | (settings or {}), **options)
        broker.start()
        return broker

    return start


def value(broker: Broker, name: str, **labels: str) -> float:
    return metric(http_get(broker, "/metrics")[1], name, **labels)


def notes(broker: Broker) -> dict[str, str]:
    """The messages of `cluster status` by their kinds."""
    command = [release_binary(), "cluster", "status", "--output", "json", "-b", broker.bootstrap]
    return {note["kind"]: note["message"] for note in json.loads(run(command))["notes"]}


def test_a_flood_of_producers_is_rejected_in_its_own_topic_and_the_broker_starts_again(start):
    broker = start({"hanzo.producer.state.max.bytes": str(MIB)})
    with Connection(broker.bootstrap) as connection:
        create_topic(connection, "functions", 16)
        create_topic(connection, "billing")
        errors = flood_producers(connection, "functions", 16, range(1000))
        assert set(errors) == {0, KAFKA_STORAGE_ERROR}
        stored = end_offset(connection, "functions")

        retry = produce(connection, "functions", first_batch(0))
        assert (retry.error_code, retry.base_offset) == (0, 0)
        assert produce(connection, "functions", Batch([b"without idempotence"]).encode()).error_code == 0
        assert flood_producers(connection, "billing", 1, range(100)) == {0: 100}

    assert value(broker, "hanzo_producer_state_entries") == errors[0] + 100
    assert 0.7 * MIB < value(broker, "hanzo_memory_used_bytes", purpose="producers") < MIB
    assert value(broker, "hanzo_memory_rejections_total", purpose="producers") == errors[KAFKA_STORAGE_ERROR]
    assert value(broker, "hanzo_memory_used_bytes", purpose="rejected_batches") <= BUDGET / 32
    message = notes(broker)["producers-rejected"]
    assert "topic functions" in message
    assert "billing" not in message

    broker.kill()
    broker.start()
    assert value(broker, "hanzo_memory_used_bytes", purpose="producers") <= MIB / 2
    assert value(broker, "hanzo_producer_state_evictions_total", reason="no_room") > 0
    with Connection(broker.bootstrap) as connection:
        assert produce(connection, "functions", first_batch(stored - 1)).base_offset == stored - 1
        assert flood_producers(connection, "functions", 16, range(1000, 1010)) == {0: 160}


def test_idle_producers_make_room_for_new_ones(start):
    broker = start({"hanzo.producer.state.max.bytes": "65536", "hanzo.producer.state.min.idle.ms": "1000"})
    with Connection(broker.bootstrap) as connection:
        create_topic(connection, "functions")
        assert flood_producers(connection, "functions", 1, range(150)) == {0: 150}

    wait_for(lambda: "producers-evicted" in notes(broker), 60, "the status names the evictions", every=0.5)
    assert "topic functions" in notes(broker)["producers-evicted"]
    wait_for(lambda: value(broker, "hanzo_memory_used_bytes", purpose="log_indexes") > 0, 60, "the segment is counted")
    assert value(broker, "hanzo_producer_state_evictions_total", reason="idle") > 0


def join(connection: Connection, group: str) -> int:
    timeouts = {"session_timeout_ms": 60_000, "rebalance_timeout_ms": 60_000}
    protocols = [{"name": "range", "metadata": b""}]
    fields = {"group_id": group, "member_id": "", "protocol_type": "consumer", "protocols": protocols}
    return connection.ask("JoinGroup", 3, **fields, **timeouts).error_code


def join_consumer_group(connection: Connection, group: str) -> int:
    member = {"member_id": "member", "member_epoch": 0, "rebalance_timeout_ms": 60_000, "topic_partitions": []}
    return connection.ask("ConsumerGroupHeartbeat", 1, group_id=group, subscribed_topic_names=["orders"], **member).error_code


def test_new_groups_are_rejected_at_the_limit_and_existing_ones_go_on(start):
    broker = start({"hanzo.flush.policy": "never"})
    with Connection(broker.bootstrap) as connection:
        create_topic(connection, "orders", 2)
        wait_for_coordinator(connection, "billing")
        assert commit(connection, "billing", "orders") == 0

        vitals = Vitals(broker)
        errors = flood_groups(connection, "orders", (f"random-{number}" for number in range(6000)))
        assert set(errors) == {0, INVALID_COMMIT_OFFSET_SIZE}
        vitals.check_growth(BUDGET / MIB)
        assert join(connection, "new" * 1000) == GROUP_MAX_SIZE_REACHED
        assert join_consumer_group(connection, "new" * 1000) == GROUP_MAX_SIZE_REACHED
        assert "the groups on broker" in notes(broker)["coordinator-memory"]
        assert value(broker, "hanzo_memory_rejections_total", purpose="groups") == errors[INVALID_COMMIT_OFFSET_SIZE] + 2

        assert commit(connection, "billing", "orders", partition=1) == 0
        assert join(connection, "billing") == 0
        assert join_consumer_group(connection, "random-0") == 0

    broker.restart()
    with Connection(broker.bootstrap) as connection:
        wait_for_coordinator(connection, "billing")
        assert value(broker, "hanzo_memory_used_bytes", purpose="groups") > 0.4 * BUDGET

        connection.ask("DeleteGroups", 2, groups_names=[f"random-{number}" for number in range(1, 1000)])
        wait_for(lambda: "coordinator-memory" not in notes(broker), 60, "the deleted groups are not counted", every=0.5)
        assert commit(connection, "new", "orders") == 0


def test_new_transactional_ids_are_rejected_at_the_limit_and_existing_ones_go_on(start):
    broker = start({"hanzo.flush.policy": "never"})
    with Connection(broker.bootstrap) as connection:
        assert init_producer(connection, "billing") == 0
        broker.expect_complaint("has reached its limit of transactional ids")
        errors = flood_transactional_ids(connection, (f"{number:04000}" for number in range(1200)))
        assert set(errors) == {0, POLICY_VIOLATION}
        assert init_producer(connection, "billing") == 0

    assert value(broker, "hanzo_memory_used_bytes", purpose="transactions") <= BUDGET / 4
    assert "the transactional ids on broker" in notes(broker)["coordinator-memory"]


@contextmanager
def unless_stalled(broker: Broker) -> Iterator[None]:
    """On a busy machine the test itself can stall for five seconds. The broker must then say why it has disconnected."""
    try:
        yield
    except (OSError, EOFError):
        wait_for(lambda: any(STALLED in line for line in broker.log_lines()), 10, "the reason for the disconnect")


@pytest.mark.parametrize("listener", ["PLAINTEXT", "SSL"])
def test_many_connections_that_send_at_once_take_turns(start, tmp_path, listener):
    """Their requests are 60 MB together. Each arrives in two parts, so that none is complete before all have begun."""
    certificates = Certificates(tmp_path / "certificates")
    broker = start(certificates.pem_settings(), listeners={"SSL": "SSL"})
    tls = ssl.create_default_context(cafile=certificates.authority.pem_file) if listener == "SSL" else None
    with Connection(broker.bootstrap) as connection:
        create_topic(connection, "events")
    request = produce_request("events", Batch([b"v" * 60_000]).encode())

    broker.expect_complaint(STALLED)
    with many_connections(broker.address(listener), 1000, tls) as connections:
        vitals = Vitals(broker)
        for part in (request[:-100], request[-100:]):
            for connection in connections:
                with unless_stalled(broker):
                    connection.send_raw(part)
        for connection in connections:
            with unless_stalled(broker):
                assert receive_produced(connection).error_code == 0
        print(f"{vitals.peak_growth() / MIB:.0f} MiB more")

        # TLS holds a record for each connection that waits.
        vitals.check_growth(60 if tls else 36)
        assert value(broker, "hanzo_memory_used_bytes", purpose="read_buffers") < BUDGET / 4


def test_clients_that_stall_in_small_requests_are_disconnected_while_memory_is_scarce(start):
    broker = start()
    request = produce_request("events", Batch([b"v" * 60_000]).encode())
    broker.expect_complaint(STALLED)
    with Connection(broker.bootstrap, timeout=120) as honest, many_connections(broker.bootstrap, 250) as stalled:
        create_topic(honest, "events")
        for connection in stalled:
            connection.send_raw(request[:-100])
        wait_for(lambda: value(broker, "hanzo_request_memory_bytes") >= BUDGET / 2, 60, "the requests have arrived")

        assert produce(honest, "events", Batch([b"small"]).encode()).error_code == 0
        honest.send_raw(request)
        assert receive_produced(honest).error_code == 0
        wait_for(lambda: any(it.is_closed_by_peer(0.01) for it in stalled), 60, "a stalled client is disconnected")
