"""A broker deletes the log of a reassigned partition only when the new leader holds its records."""

import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from lib.broker import release_binary, wait_for
from lib.health import http_get, split_roles
from lib.recovery import TOPIC, ask, back_up, create, findings, read, restore, start, start_cluster, states, wait_for_isr, write

pytestmark = pytest.mark.timeout(300)
RECORDS = range(200)


@pytest.fixture
def cluster(own_cluster):
    return start_cluster(own_cluster, settings={"min.insync.replicas": "1", "broker.session.timeout.ms": "60000"})


def move(cluster, replicas: list[int]) -> None:
    wanted = [{"name": TOPIC, "partitions": [{"partition_index": 0, "replicas": replicas}]}]
    assert ask(cluster, replicas[0], "AlterPartitionReassignments", 0, timeout_ms=30_000, topics=wanted).error_code == 0
    listing = {"timeout_ms": 30_000, "topics": None}
    wait_for(lambda: not ask(cluster, replicas[0], "ListPartitionReassignments", 0, **listing).topics, 60, "the move ends")
    wait_for_isr(cluster, set(replicas))


def directories(cluster, number: int) -> list[Path]:
    return list(cluster.brokers[number].data.glob(f"{TOPIC}-0*"))


def check_kept(cluster, number: int, records: range) -> None:
    """Also after a restart."""
    for _ in range(2):
        [note] = wait_for(lambda: [text for text in findings(cluster, "replica-kept").values() if "lacks" in text], 60, "the copy is named")
        [kept] = directories(cluster, number)
        assert str(kept) in note
        command = [release_binary(), "dump", "--records", *kept.glob("*.log")]
        dumped = subprocess.run(command, check=True, capture_output=True, text=True).stdout
        assert dumped.count("\n") > len(records) and str(records[-1]) in dumped
        cluster.brokers[number].stop()
        start(cluster, number)


def test_a_broker_that_was_down_during_the_move_deletes_its_log(cluster):
    create(cluster, [1, 2])
    write(cluster, RECORDS)
    cluster.kill(1)
    wait_for_isr(cluster, {2})
    move(cluster, [2, 3])
    start(cluster, 1)
    wait_for(lambda: directories(cluster, 1) == [], 60, lambda: directories(cluster, 1))
    assert read(cluster) == list(RECORDS) and findings(cluster, "replica-kept") == {}


def test_the_last_copy_survives_an_unclean_election_and_a_move(cluster):
    create(cluster, [1, 2])
    write(cluster, RECORDS[:100])
    cluster.brokers[2].stop()
    write(cluster, RECORDS[100:])
    cluster.brokers[1].stop()
    start(cluster, 2)

    elect = ("cluster", "elect-leaders", "--unclean", "--topic", TOPIC)
    wait_for(lambda: f"partition {TOPIC}-0" in cluster.run(*elect, "--dry-run", broker=2).stdout, 60, lambda: states(cluster), every=0.3)
    assert "confirm with --yes" in cluster.refusal(*elect, broker=2)

    def elects() -> bool:
        cluster.run(*elect, "--yes", broker=2)
        return (2, {2}) in states(cluster)

    wait_for(elects, 60, lambda: states(cluster), every=0.3)
    # The new leader reaches the same offsets with other records.
    write(cluster, range(1000, 1200))
    move(cluster, [2, 3])
    start(cluster, 1)
    check_kept(cluster, 1, RECORDS)


def test_the_last_copy_survives_backups_between_which_the_partition_moved(cluster):
    create(cluster, [1])
    write(cluster, RECORDS)
    back_up(cluster, 1)
    back_up(cluster, 2)
    move(cluster, [2])
    wait_for(lambda: directories(cluster, 1) == [], 60, "the move has removed the log")
    back_up(cluster, 3)
    cluster.stop()
    for number in (1, 2, 3):
        restore(cluster, number)
    # Without node 3, the two older backups would form the quorum.
    with ThreadPoolExecutor() as threads:
        newest = threads.submit(cluster.brokers[3].start)
        wait_for(lambda: http_get(cluster.brokers[3], "/healthz")[0] == 200, 60, "node 3 runs")
        start(cluster, 2, 1)
        newest.result()
    check_kept(cluster, 1, RECORDS)


def test_the_last_copy_survives_a_quorum_that_is_recovered_from_before_the_move(own_cluster):
    """Broker 5 is away meanwhile. The recovered metadata places its partition on a node that has lost its disk."""
    cluster = own_cluster(count=5, settings={"broker.session.timeout.ms": "60000"})
    split_roles(cluster, 3)
    start(cluster, 1, 2, 3, 5)
    create(cluster, [2])
    write(cluster, RECORDS)
    cluster.brokers[1].stop()
    cluster.sync()
    move(cluster, [5])
    cluster.brokers[5].stop()
    cluster.kill(2, 3)
    for number in (2, 3):
        shutil.rmtree(cluster.brokers[number].data)
    subprocess.run([release_binary(), "recover-quorum", "--yes", "--data-dir", cluster.brokers[1].data], check=True, capture_output=True)
    for numbers in ([1], [2, 3], [5]):
        start(cluster, *numbers)
    check_kept(cluster, 5, RECORDS)
