"""A created queue and the saved event ids of a release stay in effect. record_queue.py recorded them."""

import json

import pytest

from lib import released
from lib.committed import read_committed
from lib.production import OneNode, deployed
from lib.queues import Worker
from lib.router import Partition
from released.record_cluster import ENDINGS
from released.record_features import EVENT_IDS, WINDOW_MS, send_events, work_queue
from released.record_node import start_at
from released.record_queue import describe_queue, queue_node, tiering_node

QUEUES = [recording for ending in ENDINGS for recording in released.having(f"queue-{ending}")]


def start_soon_after(node: OneNode, recorded: dict) -> None:
    """At that time the released task's delay is over, and neither dead letters nor event ids have expired."""
    start_at(node, recorded["time"] + WINDOW_MS / 2000)


@pytest.mark.parametrize("recording", QUEUES, ids=lambda recording: f"{recording.parent.name}-{recording.name}")
def test_its_queue_delivers_unfinished_committed_tasks_one_at_a_time(recording, tmp_path):
    recorded = released.load(recording, tmp_path)
    with deployed(queue_node(tmp_path)) as node:
        start_soon_after(node, recorded)
        with work_queue(node) as queue:
            worker = Worker(node, queue)
            responses = [worker.acquire(10) for _ in range(2)]
            tasks = {task["value"]: task for [task] in responses}
            assert {value: task["delivery_count"] for value, task in tasks.items()} == {"released": 2, "waiting": 1}
            assert worker.act("accept", tasks["released"])[0] == worker.act("reject", tasks["waiting"])[0] == 200
            queue.await_finished()
            assert [dead_letter.value for dead_letter in queue.read_topic("tasks.dlq")] == [b"rejected", b"waiting"]
        assert "no such customer" in node.command("dead-letters", "list", "tasks.dlq")
        described = describe_queue(node)
        assert described["settings"] == recorded["settings"]
        assert described["is_held"]
    assert node.unexpected_complaints() == []


@pytest.mark.parametrize("recording", released.having("event-ids"), ids=lambda recording: recording.parent.name)
def test_its_saved_event_ids_drop_repeats_of_tiered_records(recording, tmp_path):
    recorded = released.load(recording, tmp_path)
    with deployed(tiering_node(tmp_path)) as node:
        start_soon_after(node, recorded)
        send_events(node, "b", "a", "c", "c")
        for topic in EVENT_IDS:
            assert [json.loads(value)["id"] for value in read_committed(node.client(), Partition(topic, 0))] == list("abc"), topic
    assert node.unexpected_complaints() == []
