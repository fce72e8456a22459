"""Partitions move to another disk of their broker while clients write to them; Kafka's own tool asks for it."""

import json
from pathlib import Path

import pytest

from lib.acknowledged import Ledger
from lib.admin import create_topic
from lib.broker import TOOLS, release_binary, wait_for
from lib.commands import kafka_tool, run

PARTITIONS = 4


@pytest.fixture
def disks(own_broker, tmp_path):
    """A broker with two log directories."""
    dirs = [tmp_path / name for name in ("first", "second")]
    broker = own_broker({"log.segment.bytes": str(1 << 20)}, data=Path(",".join(map(str, dirs))))
    broker.start()
    return broker, dirs


def plan(path: Path, topic: str, directory: Path) -> list[str]:
    """What Kafka's tool is told of a plan that moves a topic to a directory."""
    partitions = [{"topic": topic, "partition": partition, "replicas": [1], "log_dirs": [str(directory)]} for partition in range(PARTITIONS)]
    path.write_text(json.dumps({"version": 1, "partitions": partitions}))
    return ["--reassignment-json-file", str(path)]


def kafkas(*arguments: str) -> str:
    return kafka_tool("reassign-partitions", *arguments)


def ours(*arguments: str) -> str:
    return run([release_binary(), "kafka-reassign-partitions", *arguments])


def held(topic: str, directory: Path) -> list[str]:
    """The partitions of a topic in a directory, and what is left of them or on its way there."""
    return sorted(path.name.removeprefix(topic) for path in directory.glob(f"{topic}-*"))


def wait_until_moved(reassign, arguments: list[str]) -> None:
    wait_for(lambda: reassign("--verify", *arguments).count("completed successfully") == PARTITIONS, 60, "the partitions have moved")


def wait_until_held(topic: str, expected: dict[Path, list[str]]) -> None:
    """What is left of partitions that have moved away, or were to move, is removed."""
    wait_for(lambda: {directory: held(topic, directory) for directory in expected} == expected, 60, f"the directories hold {expected}")


def test_partitions_move_while_clients_write(disks, topic_name, tmp_path, seed):
    broker, (first, second) = disks
    topic = create_topic(broker.bootstrap, topic_name(), PARTITIONS)
    everything = [f"-{partition}" for partition in range(PARTITIONS)]
    assert held(topic, first) != everything != held(topic, second)
    ledger = Ledger(broker.bootstrap, topic, PARTITIONS, seed, idempotent=True)
    ledger.start()
    wait_for(lambda: len(ledger.acknowledged) > 5_000, 60, "records are acknowledged")
    for directory, other, reassign in ((second, first, kafkas), (first, second, ours), (second, first, kafkas)):
        arguments = ["--bootstrap-server", broker.bootstrap, *plan(tmp_path / "plan.json", topic, directory)]
        assert reassign("--execute", *arguments).count("Successfully started moving log directory") == PARTITIONS
        wait_until_moved(reassign, arguments)
        wait_until_held(topic, {directory: everything, other: []})
    # What was acknowledged since is where the partition is now.
    broker.kill()
    broker.start()
    ledger.stop(60)
    ledger.check()
    assert held(topic, second) == everything


def test_a_slow_move_is_forgotten_by_a_restart(disks, topic_name, tmp_path, seed):
    """The partitions are where they were, with all their records, and what was copied is removed."""
    broker, (first, second) = disks
    topic = create_topic(broker.bootstrap, topic_name(), PARTITIONS)
    before = held(topic, first), held(topic, second)
    ledger = Ledger(broker.bootstrap, topic, PARTITIONS, seed, idempotent=True)
    ledger.start()
    wait_for(lambda: len(ledger.acknowledged) > 5_000, 60, "records are acknowledged")
    ledger.stop(60)
    arguments = ["--bootstrap-server", broker.bootstrap, *plan(tmp_path / "plan.json", topic, second)]
    for reassign in (ours, kafkas):
        reassign("--execute", "--replica-alter-log-dirs-throttle", "1000", *arguments)
        assert reassign("--verify", *arguments).count("is still in progress") == len(before[0])
        if reassign is ours:
            assert "Successfully started moving" in reassign("--cancel", *arguments)
            assert reassign("--verify", *arguments).count("is not being moved") == len(before[0])
    shown = json.loads(kafka_tool("log-dirs", "--bootstrap-server", broker.bootstrap, "--describe", "--topic-list", topic).splitlines()[-1])
    dirs = {entry["logDir"]: entry["partitions"] for entry in shown["brokers"][0]["logDirs"]}
    future = [partition for partition in dirs[str(second)] if partition["isFuture"]]
    assert len(future) == len(before[0]) and any(partition["offsetLag"] > 0 for partition in future)
    broker.stop()
    broker.start()
    wait_until_held(topic, {first: before[0], second: before[1]})
    ledger.check()


def test_a_directory_that_is_none_of_the_brokers(disks, topic_name, tmp_path):
    broker, _ = disks
    topic = create_topic(broker.bootstrap, topic_name(), PARTITIONS)
    arguments = ["--bootstrap-server", broker.bootstrap, *plan(tmp_path / "plan.json", topic, tmp_path / "elsewhere")]
    for tool in ([TOOLS / "kafka/bin/kafka-reassign-partitions.sh"], [release_binary(), "kafka-reassign-partitions"]):
        assert "Failed to alter dir" in run([*tool, "--execute", *arguments], status=1)
