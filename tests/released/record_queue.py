"""Records a queue of `queues create`, and saved event ids. Both came with 0.5.0. test_queue.py opens them.

    cd tests && ../.tools/python/bin/python -m released.record_queue COMMIT
"""

import json
import tempfile
import time
from pathlib import Path

from lib import backups, queues, released
from lib.batch import Batch
from lib.broker import wait_for
from lib.object_store import Directory
from lib.production import OneNode, deployed
from lib.router import SECONDS, Partition
from lib.tiered import first_local_offset
from lib.transactional import TransactionalProducer
from released.record_cluster import ENDINGS
from released.record_features import EVENT_IDS, SETTINGS, SNAPSHOTS, WINDOW_MS, end, send_events, work_queue


def queue_node(directory: Path, more_settings: dict[str, str] | None = None) -> OneNode:
    node = OneNode(directory, SETTINGS | (more_settings or {}))
    queues.serve_http_queues(node)
    return node


def describe_queue(node: OneNode) -> dict:
    [queue] = json.loads(node.command("queues", "describe", "tasks", "--output", "json"))
    return queue


def record_queue(directory: Path, release: Path, ending: str) -> None:
    """The value of each task says what has become of it."""
    with deployed(queue_node(directory, SNAPSHOTS[ending])) as node:
        node.start()
        node.command("queues", "create", "tasks", "--group", "workers", "--partitions", "1")
        with work_queue(node) as queue:
            queue.router.create_internal_topics()
            queue.produce(Batch([b"released", b"accepted", b"rejected"]))
            worker = queues.Worker(node, queue)
            receipts = [worker.acquire()[0]["receipt"] for _ in range(3)]
            actions = {"release": {"delay_ms": 600_000}, "accept": {}, "reject": {"reason": "no such customer"}}
            for receipt, (action, fields) in zip(receipts, actions.items(), strict=True):
                assert worker.post(action, {"receipts": [receipt], **fields})[0] == 200
            wait_for(lambda: describe_queue(node)["backlog"] == 1, SECONDS, "the rejected task is finished")
            producer = TransactionalProducer(queue.router, "writer")
            producer.must(producer.init)
            producer.must(producer.produce, Partition("tasks", 0), b"aborted")
            producer.must(producer.end, False)
            producer.describe()
            queue.produce(Batch([b"waiting"]))
        settings = describe_queue(node)["settings"]
        end(node, ending)
        released.save(release / f"queue-{ending}", directory, ["node-1/data"], {"time": time.time(), "settings": settings})


def tiering_node(directory: Path) -> OneNode:
    return OneNode(directory, SETTINGS | backups.SETTINGS | Directory(directory / "store").settings() | {"hanzo.backup.interval.ms": "0"})


def record_event_ids(directory: Path, release: Path) -> None:
    """The records are only in tiered storage, so a broker has their ids from `hanzo-event-ids` or not at all."""
    config = {"remote.storage.enable": "true", "local.retention.bytes": "0", "hanzo.dedup.window.ms": str(WINDOW_MS)}
    with deployed(tiering_node(directory)) as node:
        broker = node.brokers[1]
        node.start()
        for topic, source in EVENT_IDS.items():
            node.create_topic(topic, config=config | {"hanzo.dedup.id": source})
        send_events(node, "a", "b")
        wait_for(lambda: {first_local_offset(broker, topic) for topic in EVENT_IDS} == {2}, SECONDS, "the records are only in the store")
        node.stop()
        assert len(list(broker.data.glob("*/hanzo-event-ids"))) == len(EVENT_IDS)
        released.save(release / "event-ids", directory, ["node-1/data", "store"], {"time": time.time()})


def main() -> None:
    release = released.select_for_recording()
    for ending in ENDINGS:
        with tempfile.TemporaryDirectory() as directory:
            record_queue(Path(directory), release, ending)
    with tempfile.TemporaryDirectory() as directory:
        record_event_ids(Path(directory), release)


if __name__ == "__main__":
    main()
