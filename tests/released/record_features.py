"""Records the state of the features that came with 0.4.0, after a clean stop and after kill -9.

test_features.py and test_mirror.py open it. A stopped node has its metadata in a snapshot, and a killed one only in the log.

    cd tests && ../.tools/python/bin/python -m released.record_features COMMIT
"""

import json
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from lib import mirror, queues, released, streams_group
from lib.batch import Batch
from lib.broker import wait_for
from lib.console_cluster import append, commit
from lib.production import Deployment, OneNode, deployed
from lib.queues import ACCEPT, REJECT, RELEASE, Queue
from lib.router import SECONDS, Partition, Router
from lib.streams_group import StreamsGroup, tasks
from lib.tiered import first_local_offset
from lib.transactional import TransactionalProducer
from released.record_cluster import ENDINGS

SETTINGS = {
    **released.SETTINGS,
    **queues.SETTINGS,
    **streams_group.SETTINGS,
    "hanzo.cluster.id": "released-node",
    "log.retention.check.interval.ms": "100",
    # A test may set the broker's clock back to the recording.
    "log.message.timestamp.after.max.ms": str(2**63 - 1),
}
# The share group's dead-letter topic does not exist until a test creates it.
DEAD_LETTERS_WAIT = "dead letters of share group workers .*are kept for a retry"
EVENT_IDS = {"by-key": "key", "by-header": "header:id", "by-value": "value:/id"}
WINDOW_MS = 3_600_000
LONG_AGO_MS = 10**12
SNAPSHOTS = {"stopped": {"metadata.log.max.snapshot.interval.ms": "200"}, "killed": {}}


@contextmanager
def work_queue(cluster: Deployment) -> Iterator[Queue]:
    """The share group `workers` on the topic `tasks`."""
    with ExitStack() as stack:
        router = stack.enter_context(Router(cluster.connect, list(cluster.brokers)))
        yield Queue(router, "workers", "tasks", lambda number: stack.enter_context(cluster.connect(number)), cluster.sync)


def send_events(node: OneNode, *ids: str) -> None:
    for topic in EVENT_IDS:
        for name in ids:
            append(node, topic, 0, Batch([json.dumps({"id": name}).encode()], keys=[name.encode()], headers=[(b"id", name.encode())]))


def create_held_segments(cluster: Deployment, topic: str, numbers: range) -> None:
    """Each has ten records, and has expired when it is written. The topic needs the configuration of `held_for`."""
    for number in numbers:
        append(cluster, topic, 0, Batch([b"usage"] * 10, timestamp_ms=LONG_AGO_MS + number * 86_400_000))


def held_for(group: str) -> dict[str, str]:
    return {"hanzo.retention.groups": group, "retention.ms": "1000", "segment.ms": "3600000"}


def streams_view(group: StreamsGroup) -> dict:
    described = group.describe()
    assert described.error_code == 0, described
    members = {
        member.member_id: {
            "epoch": member.member_epoch,
            "process": member.process_id,
            "active": tasks(member.assignment.active_tasks),
            "standby": tasks(member.assignment.standby_tasks),
        }
        for member in described.members
    }
    [subtopology] = described.topology.subtopologies
    topics = [*subtopology.source_topics, *(topic.name for topic in subtopology.state_changelog_topics)]
    return {"state": described.group_state, "epoch": described.group_epoch, "members": members, "topics": topics}


def fill_share_group(queue: Queue) -> None:
    """Offsets 0, 1, 4 and 5 are accepted, 2 and 3 released, 6 waits to become a dead letter, 7 is acquired, 8 and 9 are not delivered."""
    queue.configure({"share.auto.offset.reset": "earliest"} | queues.dead_letters_to("failed"))
    queue.assignment("worker", 1)
    queue.produce(Batch([b"task %d" % offset for offset in range(10)]))
    worker = queue.member("worker")
    assert worker.take(8) == [(0, 7, 1)]
    worker.settle((0, 1, ACCEPT), (2, 3, RELEASE), (4, 5, ACCEPT), (6, 6, REJECT))


def fill_streams_group(node: OneNode) -> dict:
    with Router.of_address(node.bootstrap) as router:
        router.create_internal_topics()
        group = StreamsGroup(router, "counter", node.create_topic("words", 2))
        assert group.configure("num.standby.replicas", 1).error_code == 0
        for member in ("first", "second"):
            assert group.join(member, topology=group.stateful()).error_code == 0
        assert group.commit("first", group.settle().group_epoch).error_code == 0
        return streams_view(group)


def end(node: OneNode, ending: str) -> None:
    if ending == "stopped":
        offset = node.metadata_offset(1)
        metadata = node.brokers[1].data / "hanzo-metadata"
        wait_for(lambda: any(int(path.name[:20]) >= offset for path in metadata.glob("*.checkpoint")), SECONDS, "a metadata snapshot")
    ENDINGS[ending](node)


def record_features(directory: Path, release: Path, ending: str) -> None:
    with deployed(OneNode(directory, SETTINGS | SNAPSHOTS[ending])) as node:
        node.start()
        streams = fill_streams_group(node)
        for topic, source in EVENT_IDS.items():
            node.create_topic(topic, config={"hanzo.dedup.id": source, "hanzo.dedup.window.ms": str(WINDOW_MS)})
        send_events(node, "a", "a", "b")
        create_held_segments(node, node.create_topic("usage", config=held_for("billing")), range(3))
        commit(node, "billing", "usage", {0: 15})
        wait_for(lambda: first_local_offset(node.brokers[1], "usage") == 10, SECONDS, "the segment that was read is deleted")
        node.create_topic("tasks")
        # The worker stays connected until the node has ended, so that it releases nothing.
        with work_queue(node) as queue:
            fill_share_group(queue)
            end(node, ending)
        released.save(release / f"features-{ending}", directory, ["node-1/data"], {"time": time.time(), "streams_group": streams})


@contextmanager
def source_and_target(directory: Path, more_settings: dict[str, str] | None = None) -> Iterator[tuple[OneNode, OneNode]]:
    """Two running clusters. Each has the other's address only from a file that is written here."""

    def node(name: str, other: str) -> OneNode:
        settings = released.SETTINGS | mirror.mirror_settings(directory / f"{other}.properties") | (more_settings or {})
        return OneNode(directory / name, settings | {"hanzo.cluster.id": f"released-{name}"})

    with deployed(node("source", "target")) as source, deployed(node("target", "source")) as target:
        mirror.write_source_file(directory / "source.properties", source)
        mirror.write_source_file(directory / "target.properties", target)
        source.start()
        target.start()
        yield source, target


def record_mirror(directory: Path, release: Path, ending: str) -> None:
    with source_and_target(directory, SNAPSHOTS[ending]) as (source, target), Router.of_address(source.bootstrap) as router:
        router.create_internal_topics()
        producer = TransactionalProducer(router, "writer")
        producer.must(producer.init)
        mirrored = Partition(source.create_topic("mirrored"), 0)
        for value in (b"committed", b"aborted"):
            producer.must(producer.produce, mirrored, value)
            producer.must(producer.end, value == b"committed")
        producer.describe()
        append(source, source.create_topic("promoted"), 0, [b"copied"])
        commit(source, "billing", "mirrored", {0: 1})
        mirror.mirror(target, "start", "mirrored", "promoted")
        mirror.catch_up(target)
        mirror.mirror(target, "promote", "promoted", "--quiet-time", "1s")
        append(target, "promoted", 0, [b"after the promotion"])
        facts = {"states": mirror.states(target), "values": {topic: mirror.values(target, topic) for topic in ("mirrored", "promoted")}}
        end(target, ending)
        source.stop()
        files = [path for path in target.brokers[1].data.rglob("*") if path.is_file()]
        assert not [path for path in files if source.bootstrap.encode() in path.read_bytes()], "a test would connect to this address"
        released.save(release / f"mirror-{ending}", directory, ["source/node-1/data", "target/node-1/data"], facts)


def main() -> None:
    release = released.select_for_recording()
    for record in (record_features, record_mirror):
        for ending in ENDINGS:
            with tempfile.TemporaryDirectory() as directory:
                record(Path(directory), release, ending)


if __name__ == "__main__":
    main()
