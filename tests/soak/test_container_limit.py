"""No client gets a broker killed at its container's limit. The broker has default settings, and a real cgroup.

CONTAINER_MIB sets the limit, and the loads grow with it.
"""

import json
import os
import ssl
import subprocess
from collections.abc import Iterator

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
    many_connections,
)
from lib.health import gauge
from lib.memory_limit import MemoryLimit, memory_limit
from lib.produce import produce, produce_request, receive_produced
from lib.vitals import MIB
from lib.wire import Connection

LIMIT_MIB = int(os.environ.get("CONTAINER_MIB", "512"))
INVALID_COMMIT_OFFSET_SIZE = 28

pytestmark = pytest.mark.timeout(1800)


@pytest.fixture
def container() -> Iterator[MemoryLimit]:
    with memory_limit(LIMIT_MIB * MIB) as cgroup:
        yield cgroup
        assert cgroup.kills() == 0


@pytest.fixture
def certificates(tmp_path) -> Certificates:
    return Certificates(tmp_path / "certificates")


@pytest.fixture
def limited(container, own_broker, certificates) -> Iterator[Broker]:
    broker = own_broker(certificates.pem_settings(), listeners={"SSL": "SSL"})
    broker.prefix = container.prefix
    broker.seconds_to_start = 300
    broker.start()
    yield broker
    broker.kill()


def command(broker: Broker, *arguments: str) -> str:
    return run([release_binary(), *arguments, "-b", broker.bootstrap])


def create_topic(broker: Broker, name: str, partitions: int) -> None:
    command(broker, "topics", "create", name, "--partitions", str(partitions))


def check_peak(broker: Broker, when: str) -> None:
    peak = broker.memory()["VmHWM"] / MIB
    print(f"{when}: at most {peak:.0f} MiB resident of {LIMIT_MIB}")
    assert peak < 0.85 * LIMIT_MIB


def restart_both_ways(broker: Broker) -> None:
    broker.kill()
    broker.start()
    check_peak(broker, "after a crash")
    broker.restart()
    check_peak(broker, "after a clean stop")


def test_short_lived_producers(limited):
    """In 2 GiB these are 28,672 producers on 256 partitions."""
    create_topic(limited, "functions", 256)
    create_topic(limited, "billing", 1)
    with Connection(limited.bootstrap, timeout=300) as connection:
        errors = flood_producers(connection, "functions", 256, range(14 * LIMIT_MIB))
        check_peak(limited, f"{errors[0]} entries")
        assert set(errors) == {0, KAFKA_STORAGE_ERROR}
        assert produce(connection, "billing", first_batch(0)).error_code == 0

    restart_both_ways(limited)
    with Connection(limited.bootstrap, timeout=300) as connection:
        assert flood_producers(connection, "functions", 256, range(10**6, 10**6 + 1)) == {0: 256}


def test_a_start_on_the_producers_of_a_larger_broker(limited):
    """As after an upgrade from a release without the limit, where they fitted only just or not at all."""
    prefix, limited.prefix = limited.prefix, ()
    limited.settings["hanzo.producer.state.max.bytes"] = str(1 << 40)
    limited.restart()
    create_topic(limited, "functions", 64)
    with Connection(limited.bootstrap, timeout=300) as connection:
        assert set(flood_producers(connection, "functions", 64, range(200 * LIMIT_MIB))) == {0}
    assert limited.resident_bytes() > LIMIT_MIB * MIB

    limited.prefix = prefix
    del limited.settings["hanzo.producer.state.max.bytes"]
    restart_both_ways(limited)
    assert gauge(limited, "hanzo_producer_state_entries") > 0


def test_topics_beyond_the_replica_limit_are_refused_and_the_others_survive_a_crash(limited):
    replicas_max = LIMIT_MIB * 1024 // 48
    topics = [f"wide-{number}" for number in range(replicas_max // 10_000)]
    for topic in topics:
        create_topic(limited, topic, 10_000)

    create = [release_binary(), "topics", "create", "too-wide", "--partitions", "10000", "-b", limited.bootstrap]
    refused = subprocess.run(create, capture_output=True, text=True, timeout=60, check=False)
    assert refused.returncode == 1
    assert "hanzo.replicas.max" in refused.stderr
    assert f"its limit is {replicas_max}" in refused.stderr

    with Connection(limited.bootstrap, timeout=300) as connection:
        for topic in topics:
            wait_for(lambda topic=topic: set(flood_producers(connection, topic, 10_000, range(1))) == {0}, 600, "a record in each")
    check_peak(limited, f"{len(topics)} topics of 10,000 partitions")

    restart_both_ways(limited)
    command(limited, "topics", "delete", topics[0], "--yes")


def test_thousands_of_tls_connections_that_send_at_once(limited, certificates):
    create_topic(limited, "events", 64)
    large = Batch([b"v" * 1000] * 900).encode()
    with Connection(limited.bootstrap) as connection:
        for number in range(LIMIT_MIB // 2):
            assert produce(connection, "events", large, partition=number % 64).error_code == 0

    tls = ssl.create_default_context(cafile=certificates.authority.pem_file)
    request = produce_request("events", Batch([b"v" * 50_000]).encode())
    with many_connections(limited.address("SSL"), min(10 * LIMIT_MIB, 10_000), tls) as connections:
        check_peak(limited, f"{len(connections)} connections")
        for parts in ([request], [request], [request[:-100], request[-100:]]):
            for part in parts:
                for connection in connections:
                    connection.send_raw(part)
            assert {receive_produced(connection).error_code for connection in connections} == {0}
            check_peak(limited, f"requests in {len(parts)} parts")


def test_a_group_id_for_each_process(limited):
    create_topic(limited, "orders", 1)
    with Connection(limited.bootstrap, timeout=300) as connection:
        for number in range(500):
            wait_for_coordinator(connection, f"random-{number}")
        errors = flood_groups(connection, "orders", (f"random-{number}" for number in range(60 * LIMIT_MIB)))
        check_peak(limited, f"{errors[0]} groups")
        assert set(errors) == {0, INVALID_COMMIT_OFFSET_SIZE}

    restart_both_ways(limited)
    with Connection(limited.bootstrap, timeout=300) as connection:
        for number in range(500):
            wait_for_coordinator(connection, f"random-{number}")
        assert commit(connection, "random-0", "orders") == 0
    check_peak(limited, "with the groups loaded")


def test_the_status_warns_near_the_limit_of_a_resized_container(container, limited):
    """A budget above the container's limit lets unfinished requests get there."""

    def kinds() -> list[str]:
        return [note["kind"] for note in json.loads(command(limited, "cluster", "status", "--output", "json"))["notes"]]

    limited.settings["hanzo.memory.bytes"] = str(4 * LIMIT_MIB * MIB)
    limited.restart()
    assert gauge(limited, "hanzo_container_memory_limit_bytes") == LIMIT_MIB * MIB

    container.set(4 * LIMIT_MIB * MIB)
    assert gauge(limited, "hanzo_container_memory_limit_bytes") == 4 * LIMIT_MIB * MIB
    with many_connections(limited.bootstrap, LIMIT_MIB // 32) as connections:
        for connection in connections:
            connection.send_raw(produce_request("events", bytes(32 * MIB))[:-1])
        wait_for(lambda: limited.resident_bytes() > LIMIT_MIB * MIB, 60, "the requests have arrived")
        assert "memory-near-limit" not in kinds(), "the limit at the start no longer counts"

        container.set(int(limited.resident_bytes() / 0.88))
        wait_for(lambda: "memory-near-limit" in kinds(), 60, "the warning")
