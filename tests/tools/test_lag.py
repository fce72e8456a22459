"""Lag as our own commands and metrics tell it: never hidden, never made up."""

import json
import re
import subprocess
import time
import urllib.request

import pytest

from lib.admin import create_topic
from lib.batch import Batch
from lib.broker import Broker, release_binary, wait_for
from lib.produce import delete_records, produce
from lib.wire import Connection

UNREAD = 469


@pytest.fixture(autouse=True)
def own_commands(broker):
    if not isinstance(broker, Broker):
        pytest.skip("looks at the metrics of a broker that this run started")


def run(broker, *words: str) -> str:
    done = subprocess.run([release_binary(), *words, "--bootstrap-server", broker.bootstrap], capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, f"{words}: {done.stderr}"
    return done.stdout


def describe(broker, group: str) -> dict:
    (described,) = json.loads(run(broker, "groups", "describe", group, "--output", "json"))
    return described


def metrics_of(broker, group: str) -> dict[str, int]:
    """Lag and loss of a group, added up over its partitions."""
    with urllib.request.urlopen(f"http://127.0.0.1:{broker.http_port}/metrics", timeout=60) as answer:
        samples = re.findall(rf'^(kafka_consumer_\w+){{group="{group}"[^}}]*}} (\S+)$', answer.read().decode(), re.MULTILINE)
    sums: dict[str, int] = {}
    for name, value in samples:
        sums[name] = sums.get(name, 0) + int(float(value))
    return sums


def fill(broker, topic: str, *counts: int) -> None:
    """So many records in each partition."""
    create_topic(broker.bootstrap, topic, len(counts))
    with Connection(broker.bootstrap) as connection:
        for partition, count in enumerate(counts):
            if count == 0:
                continue
            records = Batch([b"record"] * count).encode()
            wait_for(lambda: produce(connection, topic, records, partition=partition).error_code == 0, 60, "a leader")


def test_what_was_deleted_is_lost_and_no_lag(broker, topic_name):
    topic = topic_name()
    fill(broker, topic, 1000)
    run(broker, "groups", "reset-offsets", topic, "--topic", topic, "--to-offset", "10", "--execute")
    assert describe(broker, topic)["lag"] == 990
    with Connection(broker.bootstrap) as connection:
        assert delete_records(connection, topic, 1000) == (0, 1000)
    described = describe(broker, topic)
    assert (described["lag"], described["partitions"][0]["lag"], described["partitions"][0]["lost"]) == (0, 0, 990)
    assert ", lag 0, coordinator 1, 990 records deleted before they were read\n" in run(broker, "groups", "describe", topic)
    found = metrics_of(broker, topic)
    assert (found["kafka_consumer_group_lag"], found["kafka_consumer_lag"], found["kafka_consumer_group_lost_records"]) == (0, 0, 990)


@pytest.mark.parametrize("command", ["consume {topic} --from-beginning -n 5", "kafka-console-consumer --topic {topic} --from-beginning --max-messages 5"])
def test_our_consumers_commit_every_partition_that_they_were_given(broker, topic_name, command):
    """As Java's do: what is unread where nothing was read counts too."""
    topic = topic_name()
    fill(broker, topic, 5, UNREAD, 0)
    run(broker, *command.format(topic=topic).split(), "--group", topic)
    described = describe(broker, topic)
    assert [row["committed_offset"] is None for row in described["partitions"]] == [False] * 3
    assert described["lag"] == UNREAD
    assert metrics_of(broker, topic)["kafka_consumer_lag"] == UNREAD
    # Nothing is skipped, and nothing comes twice.
    rest = run(broker, "consume", topic, "--group", topic, "-n", str(UNREAD))
    assert rest.count("record\n") == UNREAD
    assert describe(broker, topic)["lag"] == 0


def test_watching_tells_how_fast_a_group_reads(broker, topic_name):
    topic = topic_name()
    fill(broker, topic, 1000)
    command = [release_binary(), "groups", "describe", topic, "--watch=100ms", "--output", "json", "--bootstrap-server", broker.bootstrap]
    run(broker, "groups", "reset-offsets", topic, "--topic", topic, "--to-offset", "10", "--execute")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as watching:
        try:
            assert json.loads(watching.stdout.readline())[0]["read_per_second"] is None
            # A rate takes two commits that the command saw separately.
            for offset in (50, 90):
                run(broker, "groups", "reset-offsets", topic, "--topic", topic, "--to-offset", str(offset), "--execute")
                seen = next(group for line in watching.stdout for group in json.loads(line) if group["lag"] == 1000 - offset)
            assert seen["read_per_second"] > 0 and seen["written_per_second"] == 0
            assert seen["caught_up_in_seconds"] == pytest.approx(seen["lag"] / seen["read_per_second"])
        finally:
            watching.kill()


def test_seconds_are_not_taken_for_milliseconds(broker, topic_name):
    """Taken for milliseconds they are in January 1970, and the group would read everything again."""
    topic = topic_name()
    fill(broker, topic, 10)
    in_a_minute = int(time.time()) + 60
    for time_given in (in_a_minute, in_a_minute * 1000):
        plan = run(broker, "groups", "reset-offsets", topic, "--topic", topic, "--to-datetime", str(time_given), "--output", "json")
        assert json.loads(plan)["partitions"][0]["new_offset"] == 10
    (found,) = json.loads(run(broker, "topics", "offsets", topic, "--at", str(in_a_minute), "--output", "json"))
    assert found["at"] is None
    assert run(broker, "kafka-get-offsets", "--topic", topic, "--time", str(in_a_minute)) == ""
    done = subprocess.run([release_binary(), "topics", "offsets", topic, "--at", str(in_a_minute * 10**9)], capture_output=True, text=True, timeout=60)
    assert done.returncode == 2 and "after the year 9999" in done.stderr
