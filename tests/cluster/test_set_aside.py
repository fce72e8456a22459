"""Records that may be committed are set aside, not deleted: "Records that were set aside" in docs/storage.md."""

import os
import re
import shutil
import subprocess
import time

import pytest

from lib.admin import delete_topic
from lib.batch import Batch
from lib.broker import release_binary, wait_for
from lib.produce import end_offset, produce
from lib.prometheus import scrape
from lib.wire import Connection
from lib.workload import SETTINGS, Workload

pytestmark = pytest.mark.timeout(300)


def metric(broker) -> float:
    return float(re.search(r"^hanzo_log_set_aside_bytes\{.*\} (\S+)", scrape(broker.http_port), re.M)[1])


def entries(broker, topic: str) -> list:
    return sorted(broker.data.glob(f"hanzo-set-aside/{topic}-0.*"))


def dumped(entry) -> list[str]:
    commands = [[release_binary(), "dump", "--records", file] for file in sorted(entry.glob("*.log"))]
    return re.findall(r"record-\d+", "".join(subprocess.check_output(command, text=True, timeout=60) for command in commands))


def send(broker, topic: str, number: int, minutes_ago: int = 0) -> None:
    batch = Batch([b"record-%d" % number], timestamp_ms=int(time.time() - 60 * minutes_ago) * 1000)
    with Connection(broker.bootstrap, timeout=60) as connection:
        wait_for(lambda: produce(connection, topic, batch.encode()).error_code == 0, 30, "the leader accepts records")


def lose_a_tail(cluster, topic: str):
    """The first of three segments loses its last batch, as when it was not synced. Returns the restarted broker."""
    cluster.create_topic(topic, 1, replicas=1, config={"segment.ms": "600000", "min.insync.replicas": "1"})
    broker = cluster.brokers[cluster.leader_of(topic)]
    for number, minutes_ago in enumerate((40, 40, 20, 0)):
        send(broker, topic, number, minutes_ago)
    broker.kill()
    first = broker.data / f"{topic}-0" / f"{0:020}.log"
    os.truncate(first, first.stat().st_size // 2)
    (broker.data / "recovery-point-offset-checkpoint").unlink(missing_ok=True)
    (broker.data / "hanzo-journal").unlink(missing_ok=True)
    broker.start()
    return broker


@pytest.mark.parametrize("nodes", [1, 3])
def test_segments_after_a_lost_tail_are_read_and_removed_under_load(own_cluster, topic_name, seed, nodes):
    cluster = own_cluster(count=nodes, settings={"offsets.topic.num.partitions": "4", **(SETTINGS if nodes == 3 else {})})
    cluster.start()
    topic = topic_name()
    with Workload(cluster, topic_name, seed) as workload:
        workload.start()
        broker = lose_a_tail(cluster, topic)
        (entry,) = wait_for(lambda: entries(broker, topic), 30, "segments are set aside")
        wait_for(lambda: any("ERROR" in line and str(entry) in line for line in broker.log_lines()), 30, broker.log_tail)
        assert dumped(entry) == ["record-2", "record-3"]
        wait_for(lambda: metric(broker) > 0, 30, "the metric shows it")
        wait_for(lambda: str(entry.parent) in cluster.run("cluster", "status").stdout, 60, "cluster status names the directory")
        shutil.rmtree(entry)
        wait_for(lambda: metric(broker) == 0, 60, "the metric is back at 0")
        workload.wait_for_progress()
        workload.wait_until_in_sync()
        workload.stop_clients()
        workload.check()


def test_the_size_limit_deletes_only_what_the_log_holds(own_cluster, topic_name):
    cluster = own_cluster(count=1, settings={"hanzo.set.aside.max.bytes": "1"})
    cluster.start()
    topic = topic_name()
    broker = lose_a_tail(cluster, topic)
    broker.stop()
    [recovery] = entries(broker, topic)
    # The partition has a leader, which lacks the records of the first `damaged` copy.
    last_copy, held = (recovery.with_name(recovery.name.replace(".1.recovery", f".{number}.damaged")) for number in (2, 3))
    shutil.copytree(recovery, last_copy)
    held.mkdir()
    shutil.copy(broker.data / f"{topic}-0" / f"{0:020}.log", held)
    broker.start()
    wait_for(lambda: not held.exists(), 30, broker.log_tail)
    assert [dumped(entry) for entry in (recovery, last_copy)] == [["record-2", "record-3"]] * 2
    with Connection(broker.bootstrap) as connection:
        assert end_offset(connection, topic) == 1
    assert cluster.command("cluster", "set-aside", "--delete-all", "--dry-run").count(f"/{topic}-") == 2
    assert "deleted 2 set-aside copies" in cluster.command("cluster", "set-aside", "--delete-all")
    assert entries(broker, topic) == []


def test_committed_records_survive_an_unclean_election_until_their_topic_is_deleted(own_cluster, topic_name):
    cluster = own_cluster()
    cluster.start()
    topic = cluster.create_topic(topic_name(), 1, replicas=2, config={"unclean.leader.election.enable": "true"})
    cluster.wait_until_in_sync(topic, 2)
    leader = cluster.leader_of(topic)
    (behind,) = set(cluster.partitions(topic)[0].replicas) - {leader}
    broker = cluster.brokers[leader]
    send(broker, topic, 0)
    cluster.brokers[behind].stop()
    for number in (1, 2):
        send(broker, topic, number)
    broker.stop()
    cluster.start(behind)
    wait_for(lambda: cluster.partitions(topic)[0].leader == behind, 60, "the replica that is behind leads")
    cluster.start(leader)
    cluster.wait_until_in_sync(topic, 2)
    assert [(entry.suffix, dumped(entry)) for entry in entries(broker, topic)] == [(".committed", ["record-1", "record-2"])]
    lines = broker.log_lines
    wait_for(lambda: any("ERROR" in line and "the leader lacks committed records" in line for line in lines()), 30, broker.log_tail)
    delete_topic(cluster.bootstrap, topic)
    wait_for(lambda: not entries(broker, topic) and metric(broker) == 0, 30, "the files are deleted with their topic")
