"""What the tests of mirror topics share. A `cluster` is anything with `client()`."""

import json
from collections.abc import Iterable
from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from lib import isolation
from lib.broker import wait_for
from lib.production import ADMIN, Deployment

SECONDS = 100
TIMEOUT = ("--timeout", f"{SECONDS}s")


def mirror_settings(file: Path) -> dict[str, str]:
    small = {"offsets.topic.num.partitions": "4", "transaction.state.log.num.partitions": "4", "group.initial.rebalance.delay.ms": "0"}
    return {"hanzo.mirror.source.file": str(file), "hanzo.mirror.sync.interval.ms": "300", **small}


def write_source_file(file: Path, source, user: str = ADMIN) -> Path:
    login = source.properties(user).read_text() if isinstance(source, Deployment) else ""
    file.touch(0o600)
    file.write_text(f"bootstrap.servers={source.bootstrap}\n{login}")
    return file


def create_topic(cluster, name: str, partitions: int = 1, config: dict[str, str] | None = None) -> None:
    admin = AdminClient({**cluster.client(), "log_level": 0})
    admin.create_topics([NewTopic(name, partitions, config=config or {})])[name].result(SECONDS)


def write(cluster, topic: str, values: Iterable, partition: int = 0, **settings) -> list:
    """Writes values, or pairs of key and value. Returns each record's offset, or the name of its error."""
    results = []
    producer = Producer({**cluster.client(), "enable.idempotence": True, "log_level": 0, **settings})
    producer.list_topics(topic, SECONDS)
    for item in values:
        key, value = item if isinstance(item, tuple) else (None, item)
        producer.produce(topic, value, key, partition, on_delivery=lambda error, it: results.append(error.name() if error else it.offset()))
    assert producer.flush(SECONDS) == 0
    return results


def records(cluster, topic: str, level: str = "read_committed") -> list[tuple]:
    found = isolation.read(cluster.client(), topic, level)
    return [(it.partition(), it.offset(), it.key(), it.value(), it.headers(), it.timestamp()) for it in found]


def values(cluster, topic: str, level: str = "read_committed") -> list[str]:
    return isolation.values(cluster.client(), topic, level)


def assert_equal(source, target, topic: str) -> None:
    for level in ("read_committed", "read_uncommitted"):
        assert records(source, topic, level) == records(target, topic, level), f"{topic}, {level}"


def consumer(cluster, group: str, **settings) -> closing[Consumer]:
    own = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest", "log_level": 0}
    return closing(Consumer({**cluster.client(), **own, **settings}))


def poll(member: Consumer, count: int) -> list[str]:
    messages = member.consume(count, SECONDS)
    assert [it.error() for it in messages] == [None] * count
    return [it.value().decode() for it in messages]


def commit(cluster: Deployment, group: str, topic: str, offset: int) -> None:
    cluster.wait_for_coordinator(group)
    with consumer(cluster, group) as member:
        member.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)


def committed(cluster: Deployment, group: str, topic: str) -> int:
    cluster.wait_for_coordinator(group)
    with consumer(cluster, group) as member:
        return member.committed([TopicPartition(topic, 0)], SECONDS)[0].offset


def mirror(target: Deployment, *arguments: str):
    """The JSON of a `mirror` command that must succeed."""
    return json.loads(target.command("mirror", *arguments, "--output=json", *TIMEOUT))


def catch_up(target: Deployment) -> dict:
    return mirror(target, "status", "--wait")


def status(target: Deployment) -> dict:
    return json.loads(target.run("mirror", "status", "--output=json", *TIMEOUT).stdout)


def states(target: Deployment) -> dict[str, str]:
    return {topic["name"]: topic["state"].lower() for topic in status(target)["topics"]}


def wait_for_finding(target: Deployment, kind: str, text: str) -> None:
    def is_reported() -> bool:
        found = status(target)
        return any(it["kind"] == kind and text in it["message"] for it in found["problems"] + found["notes"])

    wait_for(is_reported, SECONDS, lambda: f"{kind} says '{text}': {status(target)}", every=0.2)


def wait_until_healthy(target: Deployment) -> None:
    wait_for(lambda: not status(target)["problems"], SECONDS, lambda: f"no problem: {status(target)}", every=0.2)
