"""Quix Streams: a filter and a count with state, whose changelog is a compacted topic, over a restart that loses the state's directory."""

import json

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource

from lib import isolation
from lib.admin import create_topic
from lib.broker import TOOLS, wait_for
from lib.commands import run
from lib.process import Process

TEAMS = 5
COUNT = 200
PARTITIONS = 2


def produce(bootstrap: str, topic: str, numbers: range) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 5})
    for number in numbers:
        team = f"team-{number % TEAMS}"
        producer.produce(topic, json.dumps({"team": team, "number": number}).encode(), team.encode())
    assert producer.flush(30) == 0


def results(bootstrap: str, topic: str, count: int) -> list[dict]:
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "reader", "enable.auto.commit": False})
    consumer.assign([TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])
    found: list[dict] = []

    def all_there() -> bool:
        found.extend(json.loads(message.value()) for message in consumer.consume(1000, timeout=0.3))
        return len(found) >= count

    wait_for(all_there, 60, lambda: f"{count} results, not {len(found)}")
    assert not consumer.consume(1, timeout=0.3), "more than there should be"
    consumer.close()
    return found


def expected(numbers: range) -> list[dict]:
    seen: dict[str, int] = {}
    rows = []
    for number in numbers:
        if number % 3 != 0:
            team = f"team-{number % TEAMS}"
            seen[team] = seen.get(team, 0) + 1
            rows.append({"team": team, "number": number, "seen": seen[team]})
    return rows


def test_a_filter_and_a_count_go_on_after_a_restart(bootstrap, topic_name, tmp_path):
    source, target = topic_name("in"), topic_name("out")
    create_topic(bootstrap, source, PARTITIONS)
    create_topic(bootstrap, target, PARTITIONS)
    for start in (0, COUNT):
        part = range(start, start + COUNT)
        produce(bootstrap, source, part)
        # Each run has an empty directory: the second one has its counts from the changelog topic.
        command = [TOOLS / "quix/bin/python", "attached/quix_application.py", bootstrap, source, target, tmp_path / str(start), str(len(expected(part)))]
        run(command)
    wanted = expected(range(2 * COUNT))
    assert sorted(results(bootstrap, target, len(wanted)), key=lambda row: row["number"]) == wanted

    admin = AdminClient({"bootstrap.servers": bootstrap})
    (changelog,) = (name for name in admin.list_topics(timeout=10).topics if name.startswith("changelog__") and source in name)
    resource = ConfigResource(ConfigResource.Type.TOPIC, changelog)
    assert admin.describe_configs([resource])[resource].result(10)["cleanup.policy"].value == "compact"


@pytest.mark.long
def test_counts_are_exact_after_a_kill_in_a_transaction(bootstrap, topic_name, tmp_path):
    source, target = (create_topic(bootstrap, topic_name(suffix), PARTITIONS) for suffix in ("in", "out"))
    client, stall_after = {"bootstrap.servers": bootstrap}, COUNT + 102

    def start(name: str, stall: int) -> Process:
        arguments = [bootstrap, source, target, tmp_path / name, "0", str(stall)]
        return Process([TOOLS / "quix/bin/python", "attached/quix_application.py", *arguments], tmp_path / f"{name}.log")

    def rows(level: str = "read_committed") -> list[dict]:
        return sorted(map(json.loads, isolation.values(client, target, level)), key=lambda row: row["number"])

    produce(bootstrap, source, range(COUNT))
    with start("killed", stall_after) as application:
        application.wait_until(lambda: rows() == expected(range(COUNT)), 120, "the first results are committed")
        produce(bootstrap, source, range(COUNT, 2 * COUNT))
        application.wait_until(lambda: any(row["number"] == stall_after for row in rows("read_uncommitted")), 120, "it stalls")
        application.kill()
    wanted = expected(range(2 * COUNT))
    with start("restarted", -1) as application:
        application.wait_until(lambda: len(rows()) >= len(wanted), 120, "every result is committed")
    isolation.wait_until_stable(client, target)
    assert rows() == wanted
    assert len(rows("read_uncommitted")) > len(wanted), "the results of the killed run are in the log, aborted"
