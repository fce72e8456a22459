"""One lost object of the tier costs only its own records (docs/tiered-storage.md)."""

import json
import re
import shlex

import pytest
from confluent_kafka import Consumer, TopicPartition

from lib import old_topic
from lib.backups import CONTINUOUS, lose_volume, run, wait_for_tail
from lib.batch import Batch
from lib.broker import wait_for
from lib.health import status
from lib.metrics import samples
from lib.produce import produce_request, receive_produced
from lib.production import ProductionCluster, deployed

pytestmark = pytest.mark.timeout(300)
SETTINGS = old_topic.SETTINGS | CONTINUOUS | {"hanzo.backup.interval.ms": "1000000000000"}
WITHOUT_BACKUPS = old_topic.SETTINGS
# Each is one batch, and has a commit of its own.
SEGMENT = old_topic.BATCH_RECORDS


def tier(node, segments: int) -> None:
    for _ in range(segments):
        old_topic.append(node, "events", range(SEGMENT))
        old_topic.move_to_store(node, "events")


def with_segments(node, count: int):
    node.expect_complaint("object store|accepted the loss")
    old_topic.create(node, "events", 1, 0)
    tier(node, count)
    return node


def objects(store, part: str) -> list[str]:
    return [key for key in store.keys("tier/") if part in key]


def offsets(node, start: int = 0) -> list[int]:
    consumer = Consumer(node.client() | {"group.id": "reader", "enable.partition.eof": True, "auto.offset.reset": "error", "log_level": 0})
    try:
        consumer.assign([TopicPartition("events", 0, start)])
        read = []
        while not (message := consumer.poll(60)).error():
            read.append(message.offset())
        assert message.error().name() == "_PARTITION_EOF"
        return read
    finally:
        consumer.close()


def accept_loss(node, *flags: str) -> dict:
    return json.loads(node.command("cluster", "accept-loss", "events-0", "--yes", "--output", "json", *flags))


def ranges(lost: list[dict]) -> list[range]:
    return [range(one["first"], one["last"] + 1) for one in lost]


def wait_for_problem(node, text: str) -> str:
    return wait_for(lambda: [it["message"] for it in status(node)["problems"] if text in it["message"]], 60, f"a problem has {text}")[0]


def lose_last_commit(store) -> None:
    """Without the index, the manifest cannot be rebuilt."""
    for part in ("/manifest-", ".index"):
        store.delete(objects(store, part)[-1])


@pytest.mark.parametrize(("fault", "count"), [("delete", 1), ("damage", 1), ("delete", 3)])
def test_a_broker_rebuilds_its_manifest(node_on, bucket, fault, count):
    node = with_segments(node_on(bucket, **SETTINGS), 3)
    node.stop()
    newest = objects(bucket, "/manifest-")[-1]
    content = bucket.read(newest)
    for key in objects(bucket, "/manifest-")[-count:]:
        getattr(bucket, fault)(key)

    node.start()
    tier(node, 1)
    assert bucket.read(newest) == content
    assert offsets(node) == list(range(4 * SEGMENT))


def test_a_manifest_is_rebuilt_although_its_newest_segment_has_no_timestamps(node_on, directory):
    node = with_segments(node_on(directory, **SETTINGS), 1)
    with node.connect() as connection:
        connection.send_raw(produce_request("events", Batch([b"timeless"], timestamp_ms=-1).encode()))
        assert receive_produced(connection).error_code == 0
    old_topic.move_to_store(node, "events")
    node.stop()
    newest = objects(directory, "/manifest-")[-1]
    content = directory.read(newest)
    directory.delete(newest)

    node.start()
    wait_for(lambda: newest in objects(directory, "/manifest-"), 60, "the manifest is rebuilt")
    assert directory.read(newest) == content
    assert offsets(node) == list(range(SEGMENT + 1))


@pytest.mark.parametrize("flags", [("--if-empty",), ("--skip-damaged", "--force")], ids=" ".join)
def test_a_restore_rebuilds_the_manifest(node_on, directory, flags):
    node = with_segments(node_on(directory, **SETTINGS | {"hanzo.backup.interval.ms": "500"}), 2)
    node.command("backup", "now")
    lose_volume(node.brokers[1])
    directory.delete(objects(directory, "/manifest-")[-1])

    before = directory.keys()
    run(node.brokers[1], "restore", "--dry-run")
    assert directory.keys() == before
    assert "warning" not in run(node.brokers[1], "restore", *flags)
    node.start()
    assert offsets(node) == list(range(2 * SEGMENT))


def test_a_leader_that_still_has_the_manifest_gives_nothing_up(node_on, directory):
    node = with_segments(node_on(directory, **SETTINGS), 2)
    lose_last_commit(directory)
    assert accept_loss(node)["holes"] == []
    assert offsets(node) == list(range(2 * SEGMENT))


def test_a_cluster_returns_to_the_manifest_before_one_that_cannot_be_rebuilt(tmp_path, directory):
    with deployed(ProductionCluster(tmp_path, SETTINGS | directory.settings())) as cluster:
        cluster.start()
        cluster.expect_complaint(".")
        with_segments(cluster, 3)
        wait_for(lambda: not list(tmp_path.glob(f"**/events-0/{2 * SEGMENT:020}.log")), 60, "no replica has the last segment")
        cluster.stop()
        lose_last_commit(directory)
        cluster.start()
        wait_for_problem(cluster, "accept-loss events-0 --dry-run")

        before = directory.keys("tier/")
        preview = accept_loss(cluster, "--dry-run")
        assert ranges(preview["holes"]) == [range(2 * SEGMENT, 3 * SEGMENT)]
        assert preview["earlier_manifest"] == objects(directory, "/manifest-")[-1]
        assert directory.keys("tier/") == before

        assert accept_loss(cluster)["holes"] == preview["holes"]
        assert offsets(cluster) == list(range(2 * SEGMENT))
        tier(cluster, 1)
        wait_for_tail(cluster)
        cluster.kill(cluster.leader_of("events"))
        assert offsets(cluster) == [*range(2 * SEGMENT), *range(3 * SEGMENT, 4 * SEGMENT)]


@pytest.mark.parametrize(("settings", "kept"), [(SETTINGS, 2), (WITHOUT_BACKUPS, 1)], ids=["a backup names it", "nothing does"])
def test_the_last_manifest_of_a_former_leader_needs_a_proof(node_on, directory, settings, kept):
    node = with_segments(node_on(directory, **settings), 2)
    node.brokers[1].restart()
    tier(node, 1)
    node.stop()
    lose_last_commit(directory)
    logs = objects(directory, ".log")

    node.start()
    assert ranges(accept_loss(node)["holes"]) == [range(kept * SEGMENT, 3 * SEGMENT)]
    tier(node, 2)
    assert offsets(node) == [*range(kept * SEGMENT), *range(3 * SEGMENT, 5 * SEGMENT)]
    assert set(logs) < set(objects(directory, ".log"))


def test_skipping_a_manifest_that_cannot_be_rebuilt_keeps_its_segments(node_on, directory):
    node = with_segments(node_on(directory, **SETTINGS), 3)
    node.command("backup", "now")
    lose_volume(node.brokers[1])
    lose_last_commit(directory)

    assert "accept-loss events-0" in run(node.brokers[1], "restore", "--skip-damaged", "--force")
    node.start()
    accept_loss(node)
    assert offsets(node) == list(range(2 * SEGMENT))


def test_a_missing_segment_stops_only_the_groups_that_are_in_it(node_on, directory):
    node = with_segments(node_on(directory, **SETTINGS), 3)
    directory.delete(objects(directory, ".log")[1])
    node.command("groups", "reset-offsets", "stuck", "--topic", "events", "--to-offset", str(SEGMENT + 1), "--execute")
    node.refusal("consume", "events", "--from-beginning", "--timeout", "2s")

    problem = wait_for_problem(node, "put the object back")
    wait_for_tail(node)
    assert "the object store has every record" not in str(status(node))
    before = directory.keys("tier/")
    report = accept_loss(node)
    assert (report["holes"], ranges(report["unreadable"])) == ([], [range(SEGMENT, 2 * SEGMENT)])
    assert directory.keys("tier/") == before

    [command] = re.findall(r"'hanzo-stream (.*)'", problem)
    assert command == f"groups reset-offsets GROUP --topic events:0 --to-offset {2 * SEGMENT}"
    assert command in node.command("cluster", "accept-loss", "events-0")
    assert "preview" in node.command(*shlex.split(command.replace("GROUP", "stuck")))

    tier(node, 1)
    assert offsets(node, 2 * SEGMENT) == list(range(2 * SEGMENT, 4 * SEGMENT))
    node.command("topics", "alter", "events", "--config", "retention.ms=1000", "--yes")
    wait_for(lambda: json.loads(node.command("topics", "offsets", "events", "-o", "json"))[0]["earliest"] == 4 * SEGMENT, 60, "all expires")


@pytest.mark.parametrize("error", [(0, ""), (409, "ConditionalRequestConflict")], ids=["a closed connection", "a conflict"])
def test_a_lost_race_for_the_claim_counts_no_error(node_on, bucket, error):
    node = node_on(bucket, **SETTINGS)
    node.command("backup", "now")
    errors = [error]
    bucket.refuse(lambda request: errors.pop() if errors and request.method == "PUT" and "/claims/" in request.path else None)

    node.create_topic("changed")
    node.command("backup", "now")
    assert errors == []
    assert sum(samples(node.scrape(), "hanzo_store_errors_total")) == 0


def test_three_brokers_race_for_the_claim_on_minio_without_an_error(tmp_path, bucket):
    with deployed(ProductionCluster(tmp_path, SETTINGS | bucket.settings(direct=True))) as cluster:
        cluster.start()
        cluster.create_topic("changed")
        for number in range(30):
            cluster.command("topics", "alter", "changed", "--config", f"segment.ms={10**9 + number}")
            cluster.command("backup", "now")
        assert sum(samples(cluster.scrape(), "hanzo_store_errors_total")) == 0
