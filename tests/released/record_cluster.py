"""Records the data directories of a three-node cluster with the binary of a release; test_cluster.py opens them."""

import json
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from lib import released, seen, workload
from lib.broker import wait_for
from lib.cluster import Cluster
from lib.rest import Rest
from lib.router import Partition, Router
from lib.transactional import TransactionalProducer

ENDINGS = {"stopped": Cluster.stop, "killed": Cluster.kill}
SETTINGS = {**released.SETTINGS, **workload.SETTINGS, "hanzo.cluster.id": "released-cluster", "offsets.topic.num.partitions": "3"}
SETTINGS["transaction.state.log.num.partitions"] = "3"


@contextmanager
def three_nodes(directory: Path) -> Iterator[Cluster]:
    cluster = Cluster(directory, settings=SETTINGS)
    try:
        cluster.start()
        wait_until_in_sync(cluster)
        yield cluster
    finally:
        cluster.kill()


def wait_until_in_sync(cluster: Cluster) -> None:
    for topic in cluster.admin().list_topics(timeout=20).topics:
        cluster.wait_until_in_sync(topic)


def client_view(cluster: Cluster) -> dict:
    registry = Rest(next(iter(cluster.brokers.values())).registry)
    schemas = wait_for(lambda: registry.get("/schemas"), 30, "the broker has replayed _schemas")
    # librdkafka's admin client does not retry while a coordinator loads or a new leader learns its high watermark; these commands do.
    cluster.command("groups", "list")
    for topic in ("orders", "state", "_schemas"):
        cluster.command("topics", "offsets", topic)
    return {**seen.in_short({"bootstrap.servers": cluster.bootstrap, "log_level": 0}), "schemas": schemas}


def produce(cluster: Cluster, topic: str, codec: str) -> None:
    producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "compression.type": codec, "log_level": 0})
    errors = []
    for number in range(100):
        record = {"key": f"{codec}-{number}", "value": json.dumps({"number": number}), "headers": {"codec": codec}}
        producer.produce(topic, **record, on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    assert errors == [None] * 100


def fill(cluster: Cluster) -> None:
    cluster.create_topic("orders", 3)
    cluster.create_topic("state", 1, config={"cleanup.policy": "compact"})
    produce(cluster, "state", "none")
    # The restarts leave several leader epochs and Raft terms in the logs.
    for number, codec in zip(cluster.brokers, ("gzip", "snappy", "zstd"), strict=True):
        cluster.brokers[number].restart()
        wait_until_in_sync(cluster)
        produce(cluster, "orders", codec)
    group = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": "billing"})
    group.commit(offsets=[TopicPartition("orders", partition, 20 + partition) for partition in range(3)], asynchronous=False)
    group.close()
    Rest(cluster.brokers[2].registry).register("orders-value", {"type": "object", "properties": {"number": {"type": "integer"}}})
    admin = cluster.admin()
    user = UserScramCredentialUpsertion("billing", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096), b"only-for-tests")
    admin.alter_user_scram_credentials([user])["billing"].result(30)
    cluster.command("kafka-acls", "--add", "--allow-principal", "User:billing", "--operation", "Read", "--topic", "orders")
    wait_until_in_sync(cluster)


def write_transactions(cluster: Cluster) -> None:
    with Router(cluster.connect, list(cluster.brokers)) as router:
        router.create_internal_topics()
        producer = TransactionalProducer(router, "ledger")
        producer.must(producer.init)
        for offset, commit in enumerate((True, False, True, False)):
            for number in range(3):
                producer.must(producer.produce, Partition("orders", number), b"committed" if commit else b"aborted")
            producer.must(producer.commit_offset, "books", Partition("orders", 0), offset)
            producer.must(producer.end, commit)
        producer.describe()
    wait_until_in_sync(cluster)


def main() -> None:
    release = released.select_for_recording()
    for name, end in ENDINGS.items():
        with tempfile.TemporaryDirectory() as directory, three_nodes(Path(directory)) as cluster:
            fill(cluster)
            if release.name != "2ddb31d":
                write_transactions(cluster)
            view = client_view(cluster)
            end(cluster)
            released.save(release / f"cluster-{name}", Path(directory), [f"node-{number}/data" for number in cluster.brokers], view)


if __name__ == "__main__":
    main()
