"""A share group, a streams group, event ids and a retention hold of a release go on. record_features.py recorded them."""

import json
import time

import pytest

from lib import released
from lib.broker import wait_for
from lib.clock import Clock
from lib.committed import read_committed
from lib.console_cluster import commit
from lib.production import OneNode, deployed
from lib.queues import ACCEPT, TAKES_DEAD_LETTERS
from lib.router import SECONDS, Partition, Router
from lib.streams_group import StreamsGroup
from lib.tiered import first_local_offset
from released.record_cluster import ENDINGS
from released.record_features import (
    DEAD_LETTERS_WAIT,
    EVENT_IDS,
    SETTINGS,
    WINDOW_MS,
    create_held_segments,
    send_events,
    streams_view,
    work_queue,
)

RECORDINGS = [recording for ending in ENDINGS for recording in released.having(f"features-{ending}")]


@pytest.fixture(params=RECORDINGS, ids=lambda recording: f"{recording.parent.name}-{recording.name}")
def recorded(request, tmp_path) -> dict:
    return released.load(request.param, tmp_path)


@pytest.fixture
def node(recorded, tmp_path):
    """Not started yet."""
    with deployed(OneNode(tmp_path, SETTINGS)) as node:
        node.expect_complaint(DEAD_LETTERS_WAIT)
        yield node
    assert node.unexpected_complaints() == []


def test_its_share_group_gets_only_the_unfinished_records(node):
    node.start()
    node.create_topic("failed", config=TAKES_DEAD_LETTERS)
    with work_queue(node) as queue:
        assert [member.member_id for member in queue.describe().members] == ["worker"]
        worker = queue.member("worker")
        counts = {offset: count for first, last, count in worker.take() for offset in range(first, last + 1)}
        # A first delivery is stored only when the record is released, which a clean stop may do.
        assert counts in [{2: 2, 3: 2, 7: count, 8: 1, 9: 1} for count in (1, 2)]
        worker.settle((2, 3, ACCEPT), (7, 9, ACCEPT))
        queue.await_finished()
        assert [dead_letter.value for dead_letter in queue.read_topic("failed")] == [b"task 6"]


def test_its_streams_group_keeps_its_tasks_and_rebalances(node, recorded):
    node.start()
    with Router.of_address(node.bootstrap) as router:
        group = StreamsGroup(router, "counter", "words")
        assert streams_view(group)["members"] == recorded["streams_group"]["members"]
        group.settle()
        assert streams_view(group) == recorded["streams_group"]
        assert router.committed_offset("counter", Partition("words", 0)) == ("NONE", 1)

        assert group.heartbeat("second", -1).error_code == 0
        assert group.commit("first", group.settle().group_epoch, partition=1).error_code == 0
        assert streams_view(group)["members"]["first"]["active"] == ["0_0", "0_1"]


@pytest.mark.parametrize(("windows", "stored"), [(0.5, "abc"), (1.5, "abbac")], ids=["within the window", "after it"])
def test_its_event_ids_are_remembered_for_their_window(node, recorded, windows, stored):
    clock = Clock(node.directory)
    clock.shift(recorded["time"] + windows * WINDOW_MS / 1000 - time.time())
    node.brokers[1].variables = clock.variables
    node.start()
    send_events(node, "b", "a", "c", "c")
    for topic in EVENT_IDS:
        assert [json.loads(value)["id"] for value in read_committed(node.client(), Partition(topic, 0))] == list(stored), topic


def test_its_held_records_outlive_retention_until_they_are_read(node):
    def held_records() -> dict[str, int]:
        [topic] = json.loads(node.command("topics", "describe", "usage", "--output", "json"))
        return {hold["group"]: hold["held_records"] for hold in topic["retention_holds"]}

    node.start()
    wait_for(lambda: held_records() == {"billing": 15}, SECONDS, held_records)
    # A later retention check counts this segment, so the first one has ended.
    create_held_segments(node, "usage", range(3, 4))
    wait_for(lambda: held_records() == {"billing": 25}, SECONDS, held_records)
    assert read_committed(node.client(), Partition("usage", 0)) == [b"usage"] * 30
    commit(node, "billing", "usage", {0: 30})
    wait_for(lambda: first_local_offset(node.brokers[1], "usage") == 30, SECONDS, "the segments that were read are deleted")
