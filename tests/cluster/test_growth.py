"""One broker becomes three, and partitions move, while a client produces: as the page on operations tells it."""

import json
import re
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from lib import released, seen
from lib.acknowledged import Ledger
from lib.broker import wait_for

PARTITIONS = 4


def is_ready(broker) -> bool:
    try:
        return urllib.request.urlopen(f"http://127.0.0.1:{broker.http_port}/readyz", timeout=5).status == 200
    except OSError:
        return False


def replicas(cluster) -> dict[str, set[int]]:
    """How many replicas the partitions of each topic have."""
    cluster.sync()
    topics = cluster.admin().list_topics(timeout=20).topics.values()
    return {topic.topic: {len(partition.replicas) for partition in topic.partitions.values()} for topic in topics}


@pytest.mark.timeout(300)
def test_one_broker_becomes_three_under_load(own_cluster, topic_name, seed):
    cluster = own_cluster()
    first, others = cluster.brokers[1], [cluster.brokers[2], cluster.brokers[3]]
    everybody = first.settings["controller.quorum.voters"]
    first.settings["controller.quorum.voters"] = everybody.split(",")[0]
    first.start()
    topic = topic_name()
    cluster.create_topic(topic, PARTITIONS, replicas=1)
    committed = [TopicPartition(topic, 0, 7)]
    group = Consumer({"bootstrap.servers": first.bootstrap, "group.id": "before-it-grew"})
    group.commit(offsets=committed, asynchronous=False)
    group.close()
    ledger = Ledger(cluster.bootstrap, topic, PARTITIONS, seed, idempotent=True)
    ledger.start()
    ledger.wait_for_progress(200, seconds=60)

    # The new nodes have the new list before the old one has it. Kubernetes replaces the old one only when they are ready.
    with ThreadPoolExecutor() as threads:
        for broker in others:
            broker.seconds_to_start = 120
        starting = [threads.submit(broker.start) for broker in others]
        wait_for(lambda: all(is_ready(broker) for broker in others), 60, "the new nodes are ready to be admitted")
        first.stop()
        first.settings["controller.quorum.voters"] = everybody
        first.start()
        for start in starting:
            start.result(60)
    cluster.wait_for_quorum(1, 2, 3)

    wait_for(lambda: replicas(cluster)["__consumer_offsets"] == {3}, 60, lambda: f"the cluster's own topic grows: {replicas(cluster)}")
    # A plan includes the reassignments in progress.
    under_way = ("cluster", "reassign", "--cancel", "--dry-run", "--output", "json")
    wait_for(lambda: json.loads(cluster.command(*under_way)) == [], 60, lambda: cluster.command(*under_way))
    plan = json.loads(cluster.command("cluster", "reassign", "--replication-factor", "3", "--output", "json"))
    assert {move["topic"] for move in plan} == {topic}
    assert {move["become"][0] for move in plan} == {1, 2, 3}, "everybody leads something"
    assert set().union(*replicas(cluster).values()) == {3}
    # The producer learns of the new brokers when they lead.
    cluster.command("cluster", "elect-leaders", "--topic", topic)
    ledger.wait_for_every_partition(seconds=60)
    first.kill()
    ledger.wait_for_every_partition(seconds=60)
    group = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "before-it-grew"})
    assert [partition.offset for partition in group.committed(committed, timeout=60)] == [7]
    group.close()
    first.start()
    cluster.wait_until_in_sync(topic)
    ledger.stop(seconds=120)
    print(ledger.check())


@pytest.mark.timeout(300)
def test_what_the_first_release_left_becomes_three(own_cluster):
    """Its node has the whole list at once, and the others bring nothing."""
    release = Path(__file__).resolve().parents[1] / "released" / "f9cd4f0"
    cluster = own_cluster(settings=released.SETTINGS)
    first = cluster.brokers[1]
    released.unpack(release, first.data)
    (cluster_id,) = re.findall(r"^cluster\.id=(.*)$", (first.data / "meta.properties").read_text(), re.MULTILINE)
    for broker in cluster.brokers.values():
        broker.settings["hanzo.cluster.id"] = cluster_id
        broker.seconds_to_start = 60
    cluster.start()
    cluster.wait_for_quorum(1, 2, 3)
    cluster.command("cluster", "reassign", "--replication-factor", "3", "--yes")
    wait_for(lambda: set().union(*replicas(cluster).values()) == {3}, 60, lambda: f"everything has three replicas: {replicas(cluster)}")
    for topic in replicas(cluster):
        cluster.wait_until_in_sync(topic)
    first.kill()
    wait_for(lambda: 1 not in cluster.admin().list_topics(timeout=20).brokers, 60, "clients are not sent to the dead broker")
    for topic in replicas(cluster):
        cluster.wait_until_in_sync(topic, 2)
        # Unlike librdkafka's admin client, this retries until a new leader knows its high watermark.
        cluster.command("topics", "offsets", topic)
    others = ",".join(cluster.brokers[number].bootstrap for number in (2, 3))
    assert seen.in_short({"bootstrap.servers": others, "log_level": 0}) == json.loads((release / "seen.json").read_text())


def wait_until_removed(data: Path, topic: str) -> None:
    def files() -> list[Path]:
        return list(data.glob(f"{topic}-*"))

    wait_for(lambda: not files(), 70, lambda: f"the files are removed: {files()}")


@pytest.mark.timeout(300)
def test_a_broker_is_emptied(own_cluster, topic_name, seed):
    """Partitions leave a broker under load, also those that it leads; its files go with them."""
    cluster = own_cluster()
    cluster.start()
    topic = cluster.create_topic(topic_name(), PARTITIONS, replicas=2)
    ledger = Ledger(cluster.bootstrap, topic, PARTITIONS, seed, idempotent=True)
    ledger.start()
    ledger.wait_for_progress(200, seconds=60)
    for leaving in (1, 3):
        cluster.command("cluster", "reassign", "--topic", topic, "--remove-broker", str(leaving))
        held = [partition for partition in cluster.partitions(topic).values() if leaving in partition.replicas]
        assert not held, held
        ledger.wait_for_progress(100, seconds=60)
        wait_until_removed(cluster.brokers[leaving].data, topic)
    ledger.stop(seconds=120)
    print(ledger.check())


@pytest.mark.timeout(180)
def test_what_moves_is_not_under_replicated(own_cluster, topic_name, tmp_path):
    """As with Apache Kafka: new replicas are not missed before the move is over. Of a broker that is down nothing can be copied."""
    cluster = own_cluster()
    cluster.start()
    moves, stays = (cluster.create_topic(topic_name(name), partitions, replicas=1) for name, partitions in (("moves", 1), ("stays", 3)))
    cluster.command("perf", "produce", moves, "--records", "20000", "--record-size", "1000")
    home = cluster.leader_of(moves)
    replicas = [home, home % len(cluster.brokers) + 1]
    plan = tmp_path / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": moves, "partition": 0, "replicas": replicas}]}))
    slowly = ["--reassignment-json-file", str(plan), "--throttle", "10000"]
    cluster.command("kafka-reassign-partitions", *slowly, "--execute")
    status = json.loads(cluster.command("cluster", "status", "--wait", "60s", "--output", "json"))
    assert status["under_replicated_partitions"] == 0
    for broker in cluster.brokers.values():
        metrics = urllib.request.urlopen(f"http://127.0.0.1:{broker.http_port}/metrics", timeout=5).read().decode()
        assert "\nkafka_under_replicated_partitions 0\n" in metrics
    assert " moving\n" in cluster.command("topics", "describe", moves)
    partition = cluster.partitions(moves)[0]
    assert (len(partition.replicas), partition.isrs) == (2, [home]), "it still moves"
    cluster.command("cluster", "reassign", "--cancel")

    down = cluster.leader_of(stays)
    cluster.kill(down)
    wait_for(lambda: cluster.partitions(stays)[0].leader < 0, 30, "nobody leads it")
    refusal = cluster.refusal("cluster", "reassign", "--topic", stays, "--remove-broker", str(down))
    assert f"cannot reassign {stays}-0, because broker {down} is unavailable" in refusal
    cluster.start(down)
