"""Kafka's static retention is forgotten in the move: the first start must not delete what Kafka has kept."""

import json
import shutil
import subprocess
import time
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from adopt.record import NODE_ID, finish
from adopt.test_adopt import SECURED, adopt, kafka_data, node, refused_to_start  # noqa: F401
from lib.apache_kafka import ApacheKafka
from lib.broker import HanzoStream, release_binary, wait_for

DAY_MS = 86_400_000
KAFKAS = {"log.retention.hours": "8760"}
# Kafka has only just written its old records, so they would stay for a day.
EAGER = {"log.retention.check.interval.ms": "100", "hanzo.retention.grace.ms": "0"}


@pytest.fixture(scope="module")
def stopped_kafka(tmp_path_factory) -> Path:
    kafka = ApacheKafka(tmp_path_factory.mktemp("kafka"), {**KAFKAS, "offsets.topic.num.partitions": "1"})
    kafka.start()
    admin, producer = AdminClient({"bootstrap.servers": kafka.bootstrap}), Producer({"bootstrap.servers": kafka.bootstrap})
    configs = {"old": {}, "large": {"segment.bytes": "1048576"}, "compacted": {"cleanup.policy": "compact"}}
    finish(admin.create_topics([NewTopic(name, 1, 1, config=config) for name, config in configs.items()]))
    month_ago = int(time.time() * 1000) - 30 * DAY_MS
    for number in range(1000):
        producer.produce("old", b"record", timestamp=month_ago)
        producer.produce("compacted", b"record", key=str(number), timestamp=month_ago)
    for _ in range(4):
        producer.produce("large", bytes(600_000))
    assert producer.flush(60) == 0
    kafka.stop()
    return kafka.data


@pytest.fixture
def data(stopped_kafka, tmp_path) -> Path:
    return shutil.copytree(stopped_kafka, tmp_path / "data")


def forecast(data: Path, settings: dict[str, str], *options: str) -> str:
    config = data.parent / "server.properties"
    config.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    done = adopt(data, "--dry-run", "--config", str(config), *options)
    assert done.returncode == 0, done.stderr
    return done.stdout


@contextmanager
def running(data: Path, settings: dict[str, str], listeners: dict[str, str] | None = None):
    broker = HanzoStream(data.parent / "node", {**settings, **EAGER}, data, listeners)
    broker.expect_complaint("retention and compaction are suspended")
    broker.start()
    try:
        yield broker
    finally:
        broker.stop()
    assert not broker.unexpected_complaints()


def command(broker: HanzoStream, line: str) -> str:
    words = [release_binary(), *line.split(), "--bootstrap-server", broker.bootstrap]
    return subprocess.run(words, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=60, check=False).stdout


def problems(broker: HanzoStream) -> str:
    return " ".join(problem["message"] for problem in json.loads(command(broker, "cluster status -o json"))["problems"])


def log_start(broker: HanzoStream, topic: str) -> int:
    return int(command(broker, f"kafka-get-offsets --topic {topic} --time earliest").rsplit(":", 1)[1])


@pytest.mark.parametrize("is_adopted_first", [True, False])
def test_a_shorter_retention_deletes_nothing_until_it_is_confirmed(data, is_adopted_first):
    assert "would delete 1000 records at once, and Kafka's downtime does not explain 1000 of them (in old)" in forecast(data, {})
    assert not is_adopted_first or adopt(data).returncode == 0
    for _ in range(2):
        with running(data, {}) as broker:
            problem = problems(broker)
            assert "would delete 1000 records at once" in problem and "compaction" in problem, problem
            assert log_start(broker, "old") == 0
    with running(data, {}) as broker:
        command(broker, problem.split("`hanzo-stream ")[1].split("`")[0])
        wait_for(lambda: log_start(broker, "old") == 1000, 60, "retention goes on")
    with running(data, {}) as broker:
        assert problems(broker) == ""


def test_a_corrected_retention_is_counted_again(data):
    with running(data, {}):
        pass
    with running(data, KAFKAS) as broker:
        assert "would delete 0 records" in problems(broker)


def test_a_limit_of_size_counts_too(data):
    settings = {**KAFKAS, "log.retention.bytes": "1000000"}
    assert json.loads(forecast(data, settings, "-o", "json"))["retention"] == {"records": 2, "unexplained": 2}
    with running(data, settings) as broker:
        assert "does not explain 2 of them (in large)" in problems(broker) and log_start(broker, "large") == 0


def test_what_has_expired_since_kafka_stopped_is_deleted(data):
    produced_ms = min(int.from_bytes(path.read_bytes()[35:43]) for path in (data / "old-0").glob("*.log"))
    stopped_ms = (data / ".kafka_cleanshutdown").stat().st_mtime * 1000
    settings = {"log.retention.ms": str(int(stopped_ms) - produced_ms)}
    assert json.loads(forecast(data, settings, "-o", "json"))["retention"] == {"records": 1000, "unexplained": 0}
    with running(data, settings) as broker:
        wait_for(lambda: log_start(broker, "old") == 1000, 60, "they expire")
        assert problems(broker) == ""


def test_limits_in_kafkas_metadata_suspend_nothing(tmp_path):
    kafka = ApacheKafka(tmp_path / "kafka", {"log.initial.task.delay.ms": str(DAY_MS)})
    kafka.start()
    try:
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap})
        configs = {"short": {"retention.ms": "60000"}, "small": {"segment.bytes": "1048576"}}
        finish(admin.create_topics([NewTopic(name, 1, 1, config=config) for name, config in configs.items()]))
        command(kafka, "kafka-configs --alter --entity-type brokers --entity-default --add-config log.retention.bytes=1000000")
        producer = Producer({"bootstrap.servers": kafka.bootstrap})
        producer.produce("short", b"record", timestamp=int(time.time() * 1000) - 240_000)
        for _ in range(4):
            producer.produce("small", bytes(600_000))
        assert producer.flush(60) == 0
    finally:
        kafka.stop()
    assert json.loads(forecast(kafka.data, {}, "-o", "json"))["retention"] == {"records": 3, "unexplained": 0}

    # As if Kafka had compacted the topic because of a static log.cleanup.policy, under which retention.ms does not apply.
    checkpoint = kafka.data / "cleaner-offset-checkpoint"
    checkpoint.write_text("0\n1\nshort 0 0\n")
    assert "does not explain 1 of them (in short)" in forecast(kafka.data, {})
    checkpoint.write_text("damaged")
    refused = adopt(kafka.data, "--dry-run")
    assert refused.returncode == 4 and checkpoint.name in refused.stderr
    checkpoint.unlink()

    with running(kafka.data, {}) as broker:
        wait_for(lambda: log_start(broker, "short") == 1, 60, "it expires")
        assert problems(broker) == ""


def test_the_preview_warns_of_other_log_dirs(kafka_data, tmp_path):  # noqa: F811
    data = kafka_data("4.4.0")
    (tmp_path / "link").symlink_to(data)

    def warnings(line: str) -> str:
        (tmp_path / "server.properties").write_text(line)
        done = adopt(data, "--dry-run", "--config", str(tmp_path / "server.properties"))
        assert done.returncode == 0, done.stderr
        return done.stderr

    assert f"empty cluster; set log.dirs={data}" in warnings(f"log.dirs={tmp_path}/other")
    assert "empty cluster" in warnings("")
    assert "not use the same directories" in warnings(f"log.dirs={data},{tmp_path}/other")
    assert "log.dirs" not in warnings(f"log.dir={tmp_path}/link/")


def test_a_refused_start_does_not_use_up_the_check(kafka_data, tmp_path):  # noqa: F811
    data = kafka_data("4.4.0")
    config = tmp_path / "server.properties"
    config.write_text(f"node.id={NODE_ID}\nlog.retention.hour=8760\n")
    warnings = adopt(data, "--dry-run", "--config", str(config)).stderr
    assert "did you mean log.retention.hours?" in warnings and "would not start: " in warnings and "ACLs" in warnings, warnings
    assert adopt(data).returncode == 0
    assert "ACLs" in refused_to_start(node(tmp_path / "unsecured", data, secured=False, log_retention_ms="-1"))
    with running(data, {"node.id": str(NODE_ID), **SECURED, "log.retention.bytes": "1"}, {"CLIENTS": "SASL_PLAINTEXT"}) as broker:
        assert "Kafka's downtime does not explain" in problems(broker)


def test_only_the_first_start_is_checked(data):
    with running(data, KAFKAS) as broker:
        assert problems(broker) == ""
    with running(data, {}) as broker:
        wait_for(lambda: log_start(broker, "old") == 1000, 60, "the operator's new retention applies")
