"""A restart, a new topic, a lost request or a damaged header leaves no gap in a continuous backup (docs/backup.md)."""

import gzip
import json

import crc32c
import pytest

from lib import archive
from lib.backups import CONTINUOUS, hold_checkpoints, lose_volume, manifests, objects_of, run, wait_for_tail
from lib.broker import wait_for
from lib.health import wait_for_problems
from lib.rehearsal import fill, read
from lib.s3_gateway import UNANSWERED

pytestmark = pytest.mark.timeout(300)
SETTINGS = {**CONTINUOUS, "hanzo.backup.interval.ms": "1000000000000", "hanzo.store.request.timeout.ms": "600000"}
# The last bytes of a batch's base offset and leader epoch.
OFFSET_AT, EPOCH_AT = 7, 15


def test_neither_a_restart_nor_a_new_topic_waits_for_a_checkpoint(node_on, bucket):
    node = node_on(bucket, **SETTINGS)
    node.expect_complaint("object store")
    broker = node.brokers[1]
    node.command("backup", "now")
    hold_checkpoints(bucket)
    old = fill(node, node.create_topic("old"), "before")
    wait_for_tail(node)

    broker.restart()
    old += fill(node, "old", "after", 1)
    wait_for_tail(node)

    # The tail is stuck in an upload until the new topic has more than one object's worth.
    bucket.refuse(lambda request: (503, "SlowDown") if request.method == "PUT" else None)
    earlier = len(bucket.requests)
    old += fill(node, "old", "stuck", 1)
    wait_for(lambda: any("/backup/data/" in path for _, path in bucket.requests[earlier:]), 60, "an upload fails")
    new = fill(node, node.create_topic("new"), "new", 16)
    hold_checkpoints(bucket)
    wait_for_tail(node)

    lose_volume(broker)
    bucket.start()
    assert "warning" not in run(broker, "restore", "--if-empty")
    node.start()
    assert read(node, "old") == old
    assert read(node, "new") == new


def test_each_request_of_the_owner_check_is_sent_again(node_on, bucket):
    node = node_on(bucket, **SETTINGS)
    node.create_topic("orders")
    wait_for_tail(node)
    to_lose = [("GET", "/cluster"), ("GET", "claims%2F"), ("GET", "/claims/"), ("DELETE", "/claims/")]

    def lose_once(request):
        for method, text in to_lose:
            if request.method == method and text in request.path:
                to_lose.remove((method, text))
                return UNANSWERED
        return None

    def are_all_lost() -> bool:
        archive.send(node, "orders", [b"a change"])
        node.command("backup", "now", "--timeout", "40s")
        return not to_lose

    bucket.refuse(lose_once)
    wait_for(are_all_lost, 120, lambda: f"requests for {to_lose}")


def test_a_read_that_holds_up_the_first_backup_is_named(node_on, bucket):
    node = node_on(bucket, **SETTINGS)
    node.expect_complaint("object store")
    node.create_topic("orders")
    wait_for_tail(node)
    node.brokers[1].stop()

    key = manifests(bucket)[-1]
    bucket.refuse(lambda request: (403, "AccessDenied") if request.path.endswith(key) else None)
    node.start()
    [problem] = wait_for_problems(node, [("store-denied", bucket.url)])["problems"]
    assert key in problem["message"]

    bucket.start()
    wait_for_tail(node)
    wait_for_problems(node, [])


def test_a_checkpoint_does_not_upload_a_wrong_leader_epoch(node_on, directory):
    node = node_on(directory, **SETTINGS)
    node.expect_complaint("corrupt on disk|leader epoch")
    broker = node.brokers[1]
    values = fill(node, node.create_topic("orders"), "old", 2)
    node.command("backup", "now")
    broker.restart()
    assert read(node, "orders") == values

    with (broker.data / f"orders-0/{0:020}.log").open("r+b") as segment:
        segment.seek(EPOCH_AT)
        segment.write(b"\x40")
    # The next checkpoint merges the old records with these.
    values += fill(node, "orders", "new", 2)
    wait_for(lambda: node.run("backup", "now").returncode == 0, 60, "a complete backup")
    wait_for(lambda: "the damaged log is repaired" in "".join(broker.log_lines()), 60, broker.log_tail)

    lose_volume(broker)
    assert "warning" not in run(broker, "restore", "--force")
    node.start()
    assert read(node, "orders") == values


@pytest.mark.parametrize("position", [EPOCH_AT, OFFSET_AT], ids=["epoch", "offset"])
def test_a_backup_with_a_wrong_header_is_restored(node_on, directory, position):
    node = node_on(directory, **SETTINGS)
    broker = node.brokers[1]
    values = fill(node, node.create_topic("orders"), "old")
    archive.send(node, node.create_topic("other"), [b"intact"])
    wait_for_tail(node)
    node.command("backup", "now")
    lose_volume(broker)

    # As 0.6.0 uploaded it: the piece's checksum covers the damage.
    manifest_key = manifests(directory)[-1]
    manifest = json.loads(gzip.decompress(directory.read(manifest_key)))
    pieces = [piece for entry in manifest["partitions"] for piece in entry["pieces"]]
    keys = objects_of(directory, manifest_key)[1]
    [(piece, key)] = [(piece, key) for piece, key in zip(pieces, keys, strict=True) if piece["end"] == len(values)]
    directory.damage(key, position)
    piece["blob"]["checksum"] = crc32c.crc32c(directory.read(key))
    directory.write(manifest_key, gzip.compress(json.dumps(manifest).encode()))

    report = run(broker, "restore", "--dry-run", status=5)
    assert "the backup is damaged" in report
    assert key in report
    for flags in ([], ["--skip-damaged"]):
        lose_volume(broker)
        run(broker, "restore", "--clone", *flags)
        node.start()
        assert read(node, "other") == [b"intact"]
        assert read(node, "orders") == ([] if flags and position == OFFSET_AT else values)
