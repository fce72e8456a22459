"""Odd timestamps and a damaged time index neither stop retention nor hasten it, and an overdue partition is reported."""

import os
import time

import pytest

from lib.backups import NOT_CONTINUOUS
from lib.batch import Batch
from lib.broker import wait_for
from lib.health import status
from lib.object_store import Directory
from lib.produce import EARLIEST, offset_for, produce
from lib.production import OneNode, deployed
from lib.router import SECONDS
from lib.tiered import first_local_offset

DAY_MS = 86_400_000
# Two records do not fit into one segment.
TOPIC = {"segment.bytes": "1048576", "retention.ms": str(DAY_MS), "message.timestamp.after.max.ms": str(1000 * DAY_MS)}


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    directory = tmp_path_factory.mktemp("retention")
    tiering = NOT_CONTINUOUS | {"remote.log.storage.system.enable": "true", "remote.log.manager.task.interval.ms": "100"}
    settings = {"log.retention.check.interval.ms": "100", "hanzo.retention.grace.ms": "0"}
    settings |= {**tiering, **Directory(directory / "store").settings()}
    with deployed(OneNode(directory, settings)) as node:
        node.start()
        yield node
    assert node.unexpected_complaints() == []


def days_from_now(days: int) -> int:
    return time.time_ns() // 1_000_000 + days * DAY_MS


def write_segments(node: OneNode, topic: str, *timestamps: int) -> None:
    with node.connect() as connection:
        for timestamp in timestamps:
            assert produce(connection, topic, Batch([b"." * 600_000], timestamp_ms=timestamp).encode()).error_code == 0


def backdate_first_segment(node: OneNode, topic: str) -> None:
    os.utime(node.brokers[1].data / f"{topic}-0" / f"{0:020}.log", (days_from_now(-2) / 1000,) * 2)


def log_start(node: OneNode, topic: str) -> int:
    with node.connect() as connection:
        return offset_for(connection, topic, EARLIEST).offset


def test_a_segment_without_a_timestamp_ages_from_its_last_modification(node, topic_name):
    topic = node.create_topic(topic_name(), config=TOPIC)
    write_segments(node, topic, -1, days_from_now(-2), -1, days_from_now(0))
    backdate_first_segment(node, topic)
    wait_for(lambda: log_start(node, topic) == 2, SECONDS, "the old segments are deleted, and the new one without a timestamp is not")


def test_a_future_timestamp_does_not_pin_a_tiered_segment(node, topic_name):
    tiered = {"remote.storage.enable": "true", "local.retention.ms": str(DAY_MS), "retention.ms": "-1"}
    topic = node.create_topic(topic_name(), config=TOPIC | tiered)
    write_segments(node, topic, days_from_now(900), days_from_now(0))
    backdate_first_segment(node, topic)
    wait_for(lambda: first_local_offset(node.brokers[1], topic) == 1, SECONDS, "the segment is only in the store")
    assert log_start(node, topic) == 0


def test_a_future_timestamp_that_holds_up_retention_is_a_note(node, topic_name):
    topic = node.create_topic(topic_name(), config=TOPIC)
    write_segments(node, topic, days_from_now(900), days_from_now(0))
    backdate_first_segment(node, topic)

    def notes() -> list[str]:
        return [note["message"] for note in status(node)["notes"] if note["kind"] == "retention-overdue" and topic in note["name"]]

    [message] = wait_for(notes, SECONDS, "retention is overdue")
    assert f"before offset 1 has the timestamp {time.gmtime(days_from_now(900) / 1000).tm_year}" in message
    assert log_start(node, topic) == 0
    node.command("topics", "purge", topic, "--yes")
    wait_for(lambda: not notes(), SECONDS, "the note is gone")


def test_a_flipped_bit_in_a_time_index_deletes_nothing(node, topic_name):
    topic, witness = (node.create_topic(topic_name(), config=TOPIC) for _ in range(2))
    write_segments(node, topic, days_from_now(0), days_from_now(0))
    node.stop()
    index = node.brokers[1].data / f"{topic}-0" / f"{0:020}.timeindex"
    entry = index.read_bytes()
    index.write_bytes((int.from_bytes(entry[:8]) ^ 1 << 40).to_bytes(8) + entry[8:])
    node.start()
    # Two deletions, one after the other, enclose a whole retention check.
    for end in (1, 2):
        write_segments(node, witness, days_from_now(-2))
        wait_for(lambda end=end: log_start(node, witness) == end, SECONDS, "retention runs")
    assert log_start(node, topic) == 0
