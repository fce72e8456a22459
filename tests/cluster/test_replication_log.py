"""What replication logs: each truncation and each removal from the ISR, once."""

import pytest

from lib import strace
from lib.batch import Batch
from lib.broker import wait_for
from lib.produce import produce
from lib.recovery import TOPIC, create, read, start, start_cluster, wait_for_isr, write

pytestmark = pytest.mark.timeout(300)


def lines_with(cluster, words: str) -> list[str]:
    return [line for broker in cluster.brokers.values() for line in broker.log_lines() if words in line]


def write_to_leader_only(cluster, count: int) -> None:
    with cluster.connect(1) as connection:
        assert produce(connection, TOPIC, Batch([b"-1"] * count).encode(), acks=1).error_code == 0


def test_a_former_leader_names_the_offsets_that_it_truncates(own_cluster):
    cluster = start_cluster(own_cluster, dedicated_controller=True)
    create(cluster, [1, 2])
    write(cluster, range(10))
    cluster.brokers[2].stop()
    wait_for_isr(cluster, {1})
    write_to_leader_only(cluster, 5)

    cluster.brokers[1].stop()
    start(cluster, 2)
    wait_for_isr(cluster, {2})
    start(cluster, 1)
    wait_for_isr(cluster, {1, 2})
    assert read(cluster) == list(range(10))

    (line,) = wait_for(lambda: lines_with(cluster, "acks=1"), 30, "the truncation is logged")
    assert "offsets 10 to 14 to match broker 2" in line
    assert f"{TOPIC}-0" in line


def test_a_follower_that_cannot_append_leaves_the_isr_once(own_cluster, tmp_path):
    """Under min ISR the high watermark stands still, so the follower keeps fetching at it."""
    if reason := strace.why_not(tmp_path):
        pytest.skip(reason)
    cluster = start_cluster(own_cluster, settings={"replica.lag.time.max.ms": "2000"})
    create(cluster, [1, 2])
    write(cluster, range(10))

    follower = cluster.brokers[2]
    segment = follower.data / f"{TOPIC}-0" / f"{0:020}.log"
    with strace.Injected(follower.pid, tmp_path, "pwritev,pwrite64:error=EDQUOT", path=segment) as fault:
        before = len(lines_with(cluster, "removing it from the ISR"))
        write_to_leader_only(cluster, 1)
        wait_for(lambda: lines_with(cluster, "removing it from the ISR")[before:], 60, "the removal")
        attempts = fault.injected()
        wait_for(lambda: fault.injected() >= attempts + 20, 60, "twenty more fetches", every=0.1)
        assert len(lines_with(cluster, "removing it from the ISR")) == before + 1
    wait_for_isr(cluster, {1, 2})
