"""What replication logs: each truncation and each removal from the ISR, once."""

import pytest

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
