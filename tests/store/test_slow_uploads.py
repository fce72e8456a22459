"""A backup has several uploads in flight, and a restore knows what that can leave behind (docs/reference/backup.md)."""

import gzip
import json

import pytest

from lib import archive
from lib.backups import CONTINUOUS, lose_volume, manifests, objects_of, run, wait_for_tail
from lib.broker import wait_for
from lib.metrics import metric
from lib.old_topic import MIB
from lib.rehearsal import read
from lib.s3_gateway import Profile
from lib.uploads import HEARTBEAT, SEAL, Uploads, append_events, heartbeat, round_with_a_hole

pytestmark = pytest.mark.timeout(300)
SETTINGS = {**CONTINUOUS, "hanzo.backup.interval.ms": "1000000000000"}


def prepare(node):
    node.expect_complaint("object store")
    for topic in ("billing", "events"):
        archive.send(node, node.create_topic(topic), [b"first"])
    node.command("backup", "now")
    wait_for_tail(node)
    return node


def test_a_round_that_was_interrupted_is_no_damage_and_is_sealed_at_its_first_hole(node_on, bucket):
    node = prepare(node_on(bucket, **SETTINGS))
    uploads, hole = round_with_a_hole(node, bucket, 52)
    wait_for(lambda: len(uploads.stored_after(hole)) >= 4, 60, "later objects pass the hole")
    uploads.wait_for_retries(hole)
    # In a chain with the window of four, that would prove damage.
    assert max(uploads.attempts) == hole + 4

    count = heartbeat(bucket)["count"]
    wait_for(lambda: heartbeat(bucket)["count"] > count and heartbeat(bucket)["next"] >= hole, 60, "a new heartbeat")
    assert heartbeat(bucket)["next"] == hole

    lose_volume(node.brokers[1])
    bucket.stop()
    bucket.start()
    # From an older heartbeat, growing steps pass over the hole.
    bucket.write(HEARTBEAT, gzip.compress(json.dumps(heartbeat(bucket) | {"next": hole - 1}).encode()))
    assert "warning" not in run(node.brokers[1], "restore", "--force")
    assert bucket.read(uploads.key(hole)) == SEAL
    node.start()
    assert read(node, "billing") == [b"first", b"second"]
    assert read(node, "events") == [b"first"]


def test_the_last_object_waits_for_the_others_so_a_hole_before_it_is_damage(node_on, bucket):
    node = prepare(node_on(bucket, **SETTINGS))
    uploads, hole = round_with_a_hole(node, bucket, 28)
    wait_for(lambda: uploads.stored_after(hole), 60, "the third object passes the hole")
    uploads.wait_for_retries(hole)
    assert max(uploads.attempts) == hole + 1

    bucket.start()
    wait_for_tail(node)
    lose_volume(node.brokers[1])
    bucket.delete(uploads.key(hole))
    bucket.delete(HEARTBEAT)
    assert uploads.key(hole) in run(node.brokers[1], "restore", "--if-empty", status=4)
    assert uploads.key(hole) in run(node.brokers[1], "restore", "--force")
    assert uploads.key(hole) not in bucket.keys(uploads.name), "a seal hides the damage"


def test_a_lost_object_is_damage_if_the_next_last_one_is_within_the_window(node_on, bucket):
    node = prepare(node_on(bucket, **SETTINGS))
    uploads, lost = round_with_a_hole(node, bucket, 100)
    wait_for(lambda: len(uploads.stored_after(lost)) >= 10, 60, "later objects pass the hole")
    bucket.start()
    wait_for_tail(node)

    lose_volume(node.brokers[1])
    for key in (HEARTBEAT, *(uploads.key(number) for number in range(lost, lost + 9))):
        bucket.delete(key)
    assert uploads.key(lost) in run(node.brokers[1], "restore", "--if-empty", status=4)


def test_a_manifest_waits_for_the_uploads_that_run_beside_each_other(node_on, bucket):
    node = prepare(node_on(bucket, **SETTINGS))
    before = manifests(bucket)
    uploads = Uploads(bucket, of_tail=False)
    append_events(node, 44)
    wait_for(lambda: node.run("backup", "now", "--timeout", "1s") and uploads.attempts, 60, "a checkpoint begins")
    wait_for(lambda: len(set(uploads.attempts)) >= 4, 60, "several uploads are in flight")
    first = uploads.attempts[0]
    uploads.wait_for_retries(first)

    uploads.is_refused = lambda number: number == first
    wait_for(lambda: len(uploads.stored_after(0)) >= 5, 60, "all others are stored")
    uploads.wait_for_retries(first)
    assert manifests(bucket) == before

    bucket.start()
    node.command("backup", "now")
    assert set(objects_of(bucket, manifests(bucket)[-1])[1]) <= set(bucket.keys("backup/data/"))


def test_checkpoints_upload_a_tiered_topic_once_and_an_undo_reads_its_many_pieces(node_on, directory):
    node = node_on(directory, **SETTINGS)
    node.create_topic("events", config={"remote.storage.enable": "true"})
    for _ in range(24):
        append_events(node, 0.4)
        node.command("backup", "now")
    stored = sum(path.stat().st_size for path in node.brokers[1].data.glob("events-0/*.log"))
    assert metric(node.scrape(), "hanzo_backup_uploaded_bytes_total") < 2.1 * stored
    assert metric(node.scrape(), "hanzo_memory_used_bytes", purpose="tail_caches") < MIB

    records = read(node, "events")
    node.command("topics", "delete", "events", "--yes")
    node.command("topics", "restore", "events")
    assert read(node, "events") == records


def test_a_start_after_a_crash_waits_for_a_bucket_that_responds(node_on, bucket):
    node = prepare(node_on(bucket, **SETTINGS))
    node.brokers[1].kill()
    bucket.respond_like(Profile(first_byte_seconds=(0.15, 0.15), throttled=0, stalled=0))
    node.start()
    assert read(node, "billing") == [b"first"]
    assert not [line for line in node.brokers[1].log_lines() if "before they are compared" in line]
