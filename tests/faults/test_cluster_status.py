"""What `cluster status` and its neighbours say of a broker that is ill: the truth, with names."""

import json
import subprocess
import threading
import time

import pytest

from lib.batch import Batch
from lib.broker import Broker, release_binary
from lib.produce import produce
from lib.wire import Connection
from .conftest import create_topic
from .test_failed_directory import KAFKA_STORAGE_ERROR, SEGMENT

DAY = 24 * 3600 * 1000


@pytest.fixture(autouse=True)
def of_this_repository(request):
    if request.config.getoption("--kafka"):
        pytest.skip("about this repository's binary")


def run(broker: Broker, *words: str) -> subprocess.CompletedProcess:
    return subprocess.run([release_binary(), *words, "--bootstrap-server", broker.bootstrap], capture_output=True, text=True, timeout=60)


def status(broker: Broker, *words: str) -> tuple[int, dict]:
    done = run(broker, "cluster", "status", "--output", "json", *words)
    return done.returncode, json.loads(done.stdout)


def problems(broker: Broker) -> list[tuple[str, str]]:
    """Kind and name of each; the exit status is 1 with `--check` if there are any, and 0 without."""
    ended, found = status(broker)
    assert ended == 0
    assert found["healthy"] is not bool(found["problems"]) and found["not_seen"] == []
    assert status(broker, "--check")[0] == bool(found["problems"])
    return [(problem["kind"], problem["name"]) for problem in found["problems"]]


def test_a_healthy_broker(own_broker, topic_name):
    broker = own_broker()
    broker.start()
    with Connection(broker.bootstrap) as connection:
        create_topic(connection, topic_name())
    assert problems(broker) == []
    text = run(broker, "cluster", "status").stdout
    assert "state       healthy\n" in text and f"brokers     1: node 1 at {broker.bootstrap}\n" in text


def test_a_full_disk(own_broker, topic_name):
    broker = own_broker({"hanzo.disk.reserve.bytes": str(1 << 60)})
    broker.expect_complaint("is full")
    broker.start()
    with Connection(broker.bootstrap) as connection:
        topic = create_topic(connection, topic_name())
        assert produce(connection, topic, Batch([b"refused"]).encode()).error_code == KAFKA_STORAGE_ERROR
    assert problems(broker) == [("full-log-directory", str(broker.data))]
    done = run(broker, "cluster", "status", "--check")
    assert done.stderr.startswith(f"hanzo-stream: checking the cluster: log directory {broker.data} of broker 1 is full, and records are rejected")


def test_one_partition_is_offline(own_broker, topic_name):
    """It is named, and nobody has to do without the others."""
    broker = own_broker()
    # On a slow machine, the repair opens the log with a hole before the segment is put back.
    broker.expect_complaint("cannot open the log, its partition is offline|offsets 0 to 0 are missing")
    broker.start()
    with Connection(broker.bootstrap, 30) as connection:
        topic = create_topic(connection, topic_name(), partitions=2)
        for partition in (0, 0, 0, 1):
            assert produce(connection, topic, Batch([b"good"]).encode(), partition=partition).error_code == 0
    assert run(broker, "groups", "reset-offsets", "billing", "--topic", topic, "--to-earliest", "--execute").returncode == 0
    broker.stop()
    segment, elsewhere = broker.data / f"{topic}-1" / SEGMENT, broker.data / "elsewhere"
    segment.rename(elsewhere)
    broker.start()

    assert problems(broker) == [("offline-partition", f"{topic}-1")]
    done = run(broker, "topics", "offsets", topic)
    assert [line.split() for line in done.stdout.splitlines()[1:]] == [["0", "0", "3", "3"], ["1", "-", "-", "-"]]
    assert f"partition {topic}-1 is offline: LEADER_NOT_AVAILABLE" in done.stderr and done.returncode == 0
    done = run(broker, "topics", "list")
    assert "record counts are missing" in done.stderr and f"partition {topic}-1 is offline" in done.stderr and done.returncode == 0
    done = run(broker, "groups", "describe", "billing")
    assert ", lag at least 3, " in done.stdout and f"partition {topic}-1 is offline: LEADER_NOT_AVAILABLE" in done.stdout
    for start in (["--from-beginning"], ["--offset", "-3"], ["--at", "1h"]):
        done = run(broker, "consume", topic, "--partition", "0", *start, "--exit-at-end")
        assert (done.returncode, done.stdout, done.stderr) == (0, "good\n" * 3, "")
    done = run(broker, "consume", topic, "--from-beginning", "--timeout", "3s")
    assert done.returncode == 1
    assert f"partition {topic}-1: LEADER_NOT_AVAILABLE; 'hanzo-stream cluster status' shows what is offline" in done.stderr

    # Whoever waits is told as soon as it is over.
    assert status(broker, "--wait=1s")[0] == 1
    started = time.monotonic()
    threading.Timer(1, lambda: elsewhere.rename(segment)).start()
    assert status(broker, "--wait")[0] == 0
    assert time.monotonic() - started > 1


def test_a_group_that_is_about_to_lose_records(own_broker, topic_name):
    """Three quarters of the way to their deletion are gone."""
    broker = own_broker({"log.retention.check.interval.ms": str(DAY)})
    broker.start()
    with Connection(broker.bootstrap) as connection:
        old, young = (create_topic(connection, topic_name(age), retention_ms=str(10 * DAY)) for age in ("old", "young"))
        for topic, days in ((old, 9), (young, 6)):
            batch = Batch([b"unread"] * 10, timestamp_ms=int(time.time() * 1000) - days * DAY).encode()
            assert produce(connection, topic, batch).error_code == 0
    reset = ("groups", "reset-offsets", "billing", "--topic", old, "--topic", young, "--execute")
    assert run(broker, *reset, "--to-offset", "4").returncode == 0
    assert problems(broker) == [("group-about-to-lose-records", "billing")]
    assert f"records of topic {old}: it has not read 6," in run(broker, "cluster", "status").stdout
    assert run(broker, *reset, "--to-latest").returncode == 0
    assert problems(broker) == []
