"""Records the data directories of a three-node cluster with the binary of 2ddb31d; test_cluster.py opens them."""

import json
import subprocess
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

RELEASE = Path(__file__).resolve().parent / "2ddb31d"
ENDINGS = {"stopped": Cluster.stop, "killed": Cluster.kill}
SETTINGS = {**released.SETTINGS, **workload.SETTINGS, "hanzo.cluster.id": "released-cluster", "offsets.topic.num.partitions": "3"}


@contextmanager
def three_nodes(directory: Path, binary: Path | None = None) -> Iterator[Cluster]:
    cluster = Cluster(directory, settings=SETTINGS)
    try:
        for broker in cluster.brokers.values():
            broker.binary, broker.seconds_to_start = binary, 60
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


def main() -> None:
    for name, end in ENDINGS.items():
        with tempfile.TemporaryDirectory() as directory, three_nodes(Path(directory), released.BINARY) as cluster:
            fill(cluster)
            (RELEASE / f"cluster-{name}.json").write_text(json.dumps(client_view(cluster), indent=1, sort_keys=True) + "\n")
            end(cluster)
            # Without boot-id the directories look the same on every machine: as after a reboot.
            tar = ["tar", "--create", "--xz", "--sparse", "--exclude=boot-id", "--file", RELEASE / f"cluster-{name}.tar.xz"]
            subprocess.run([*tar, *(f"node-{number}/data" for number in cluster.brokers)], cwd=directory, check=True)


if __name__ == "__main__":
    main()
