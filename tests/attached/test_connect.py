"""Kafka Connect copies the lines of a file, none lost and none twice: standalone over a restart, and with exactly-once over a kill."""

import json
import urllib.request
from contextlib import suppress

import pytest
from confluent_kafka import Consumer, TopicPartition

from lib import isolation
from lib.admin import create_topic
from lib.broker import wait_for
from lib.events import Generator
from lib.ports import free_port
from lib.process import KAFKA_JAVA, Process, properties

COUNT = 300


@pytest.fixture
def worker(bootstrap, topic_name, tmp_path):
    """`worker()` starts Connect with both connectors; what it remembers is the same for each start."""
    topic = create_topic(bootstrap, topic_name())
    settings = properties(tmp_path / "worker.properties", {
        "bootstrap.servers": bootstrap,
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
        "offset.storage.file.filename": str(tmp_path / "offsets"),
        "offset.flush.interval.ms": "200",
        # A worker that gives up on its last commit copies lines twice.
        "offset.flush.timeout.ms": "60000",
        "task.shutdown.graceful.timeout.ms": "60000",
        "plugin.discovery": "service_load",
        "listeners": f"http://127.0.0.1:{free_port()}",
    })  # fmt: skip
    source = properties(tmp_path / "source.properties", {
        "name": f"source-{topic}",
        "connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector",
        "file": str(tmp_path / "in.txt"),
        "topic": topic,
    })  # fmt: skip
    sink = properties(tmp_path / "sink.properties", {
        "name": f"sink-{topic}",
        "connector.class": "org.apache.kafka.connect.file.FileStreamSinkConnector",
        "file": str(tmp_path / "out.txt"),
        "topics": topic,
    })  # fmt: skip

    def start() -> Process:
        return Process([*KAFKA_JAVA, "org.apache.kafka.connect.cli.ConnectStandalone", settings, source, sink], tmp_path / "connect.log")

    start.topic = topic
    return start


def test_a_file_is_copied_through_a_topic_over_a_restart(bootstrap, worker, tmp_path):
    # The file source counts characters and skips bytes: it resumes at the right place of ASCII only.
    lines = [text for event in Generator(1).many("audit_log", 10 * COUNT) if (text := event.value.decode()).isascii()][:COUNT]
    assert len(lines) == COUNT
    written = tmp_path / "in.txt"
    copied = tmp_path / "out.txt"
    copied.touch()

    def copy(upto: int) -> None:
        with worker() as connect:
            wait_for(lambda: len(copied.read_text().splitlines()) >= upto, 180, lambda: f"{upto} lines\n{connect.tail()}", every=0.2)

    written.write_text("".join(f"{line}\n" for line in lines[: COUNT // 2]))
    copy(COUNT // 2)
    with open(written, "a") as more:
        more.writelines(f"{line}\n" for line in lines[COUNT // 2 :])
    copy(COUNT)
    assert copied.read_text().splitlines() == lines

    # And in the topic, in the same order; the sink's offsets are a group's like any other.
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": f"connect-sink-{worker.topic}"})
    partition = TopicPartition(worker.topic, 0, 0)
    consumer.assign([partition])
    assert [message.value().decode() for message in consumer.consume(COUNT, timeout=60)] == lines
    assert consumer.committed([partition], timeout=10)[0].offset == COUNT
    consumer.close()


@pytest.mark.long
@pytest.mark.timeout(600)
def test_an_exactly_once_source_is_killed_in_a_transaction(bootstrap, topic_name, tmp_path):
    topic, client, url = create_topic(bootstrap, topic_name()), {"bootstrap.servers": bootstrap}, f"http://127.0.0.1:{free_port()}"
    settings = properties(tmp_path / "worker.properties", {
        **client,
        "group.id": f"{topic}-workers",
        "exactly.once.source.support": "enabled",
        "key.converter": "org.apache.kafka.connect.storage.StringConverter",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
        **{f"{kind}.storage.topic": f"{topic}-{kind}" for kind in ("config", "offset", "status")},
        **{f"{kind}.storage.replication.factor": "1" for kind in ("config", "offset", "status")},
        "offset.storage.partitions": "2",
        "scheduled.rebalance.max.delay.ms": "0",
        "plugin.discovery": "service_load",
        "listeners": url,
    })  # fmt: skip
    command = [*KAFKA_JAVA, "org.apache.kafka.connect.cli.ConnectDistributed", settings]
    file, lines = tmp_path / "in.txt", [f"line {number}" for number in range(3 * COUNT)]

    def append(part: int) -> None:
        with open(file, "a") as output:
            output.writelines(f"{line}\n" for line in lines[part * COUNT : (part + 1) * COUNT])

    def configure(worker: Process, boundary: str) -> None:
        connector = {
            "connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector", "file": str(file), "topic": topic,
            "exactly.once.support": "required", "transaction.boundary": boundary, "transaction.boundary.interval.ms": "600000",
            "producer.override.transaction.timeout.ms": "900000",
        }  # fmt: skip
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(f"{url}/connectors/lines/config", json.dumps(connector).encode(), headers, method="PUT")

        def is_accepted() -> bool:
            # A worker that starts or rebalances refuses.
            with suppress(OSError), urllib.request.urlopen(request, timeout=60):
                return True
            return False

        worker.wait_until(is_accepted, 120, "the worker accepts the connector")

    # A task commits after ten minutes or when it stops. The first part is committed by a stop, and the second is open at the kill.
    for part in (0, 1):
        append(part)
        with Process(command, tmp_path / f"worker-{part}.log") as worker:
            if part == 0:
                configure(worker, "interval")
            last = lines[(part + 1) * COUNT - 1]
            worker.wait_until(lambda last=last: last in isolation.values(client, topic, "read_uncommitted"), 120, f"{last} is written")
            if part == 1:
                worker.kill()
    assert isolation.values(client, topic) == lines[:COUNT]

    append(2)
    with Process(command, tmp_path / "worker-2.log") as worker:
        configure(worker, "poll")
        worker.wait_until(lambda: len(isolation.values(client, topic)) >= len(lines), 120, "every line is committed")
    isolation.wait_until_stable(client, topic)
    assert isolation.values(client, topic) == lines
    assert len(isolation.values(client, topic, "read_uncommitted")) >= len(lines) + COUNT, "the second part is also there aborted"
