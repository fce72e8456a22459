"""`hanzo.memory.bytes`: what grows with load shares one budget, and the broker stays near it."""

import os
from concurrent.futures import ThreadPoolExecutor

import pytest

from lib.batch import Batch, uvarint
from lib.broker import wait_for
from lib.coordinator import wait_for_coordinator
from lib.costly import compact_array, compact_text, i32
from lib.produce import produce
from lib.vitals import MIB, Bystander, Vitals, assert_usual
from lib.wire import Connection, framed, request_header

from .conftest import create_topic
from .test_failed_directory import metric

BUDGET_MIB = 32
PARTITIONS = 300


@pytest.fixture
def small_broker(request, own_broker):
    """A broker with little memory, at rest."""
    if request.config.getoption("--kafka"):
        pytest.skip("about this repository's binary")
    broker = own_broker({"hanzo.memory.bytes": str(BUDGET_MIB * MIB)})
    broker.start()
    return broker


def test_an_idle_broker_has_little_private_memory(request, own_broker):
    """The rest of its resident set is clean pages of the binary, which the kernel can reclaim. It gets two CPUs: each adds threads."""
    if request.config.getoption("--kafka"):
        pytest.skip("about this repository's binary")
    broker = own_broker()
    broker.prefix = ("taskset", "--cpu-list", ",".join(map(str, sorted(os.sched_getaffinity(0))[:2])))
    broker.start()
    print(f"{broker.allocated_bytes() / MIB:.1f} MiB private, {broker.resident_bytes() / MIB:.1f} MiB resident")
    assert broker.allocated_bytes() < 8 * MIB


def test_many_busy_partitions_cost_no_more_than_the_budget(small_broker, topic_name):
    """300 MB of new records, each partition's newest in memory as far as there is room."""
    with Connection(small_broker.bootstrap) as connection:
        topic = create_topic(connection, topic_name(), PARTITIONS)
        at_rest = Vitals(small_broker)
        batch = Batch([b"v" * 1000] * 250).encode()
        for _ in range(4):
            for partition in range(PARTITIONS):
                assert produce(connection, topic, batch, acks=1, partition=partition).error_code == 0
        print(f"{at_rest.resident / MIB:.0f} MiB at rest, at most {at_rest.peak_growth() / MIB:.0f} MiB more")
        # Allocators keep some of what is free.
        at_rest.check_growth(2 * BUDGET_MIB)


@pytest.mark.timing
def test_requests_larger_than_the_budget_come_one_after_another(small_broker, topic_name):
    """Eight clients send 40 MB each, which is more than there is; everybody is served, and small requests go on."""
    with Connection(small_broker.bootstrap) as connection:
        topic = create_topic(connection, topic_name(), 8, max_message_bytes=str(64 * MIB), segment_bytes=str(512 * MIB))
        bystander = Bystander(small_broker.bootstrap, create_topic(connection, topic_name("small")))
    usual = bystander.median()
    at_rest = Vitals(small_broker)
    batch = Batch([b"v" * 1000 * 1000] * 40).encode()

    def send(partition: int) -> int:
        with Connection(small_broker.bootstrap, timeout=60) as connection:
            return produce(connection, topic, batch, acks=1, partition=partition).error_code

    with ThreadPoolExecutor(8) as senders:
        answers = [senders.submit(send, partition) for partition in range(8)]
        during = bystander.median()
        assert [answer.result() for answer in answers] == [0] * 8
    assert_usual(during, usual, "a round trip beside requests that are larger than the memory")
    print(f"at most {at_rest.peak_growth() / MIB:.0f} MiB more for {8 * len(batch) / MIB:.0f} MiB")
    at_rest.check_growth(BUDGET_MIB + 3 * len(batch) / MIB)
    bystander.close()


JOIN_GROUP, MEMBER_ID_REQUIRED = 11, 79


def join_request(group: str, member_id: str, surplus: int) -> bytes:
    """JoinGroup v6 with a tagged field of that size, which no broker knows."""
    protocols = compact_array(1, compact_text("range") + compact_text("") + b"\0")
    tagged = b"\0" if surplus == 0 else b"\1" + uvarint(1000) + uvarint(surplus) + bytes(surplus)
    body = compact_text(group) + i32(60_000) * 2 + compact_text(member_id) + b"\0" + compact_text("consumer") + protocols
    return framed(request_header(JOIN_GROUP, 6, flexible=True) + body + tagged)


def test_who_waits_for_the_others_of_a_group_does_not_keep_his_request(small_broker):
    """The rebalance lasts as long as the first member stays away: a minute."""
    surplus = 7 * MIB
    with Connection(small_broker.bootstrap, 30) as first, Connection(small_broker.bootstrap, 30) as second:
        wait_for_coordinator(first, "waiting")
        protocols = [{"name": "range", "metadata": b""}]
        times = {"session_timeout_ms": 60_000, "rebalance_timeout_ms": 60_000}
        joined = first.ask("JoinGroup", 3, group_id="waiting", member_id="", protocol_type="consumer", protocols=protocols, **times)
        assert joined.error_code == 0, joined
        second.send_raw(join_request("waiting", "", 0))
        answer = second.receive("JoinGroup", 6, 7)
        assert answer.error_code == MEMBER_ID_REQUIRED, answer
        at_rest = small_broker.allocated_bytes()
        second.send_raw(join_request("waiting", answer.member_id, surplus))
        waiting = 'kafka_purgatory_requests{operation="JoinGroup"}'
        wait_for(lambda: metric(small_broker, waiting) == 1, 60, "the second member to wait")
        requests = 'hanzo_memory_used_bytes{purpose="requests"}'
        wait_for(lambda: metric(small_broker, requests) < MIB, 20, lambda: f"{metric(small_broker, requests)} bytes are kept")
        wait_for(lambda: small_broker.allocated_bytes() - at_rest < surplus / 2, 20, "the memory is released")
