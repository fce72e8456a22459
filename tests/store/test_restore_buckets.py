"""`restore` on buckets that fail, truncate their listings or move objects to Glacier, with an archive that is ahead of the backup."""

import pytest

from lib.archive import ARCHIVED, send, values, wait_for_archived, wait_for_group_offset
from lib.backups import SETTINGS, lose_volume, run, wait_for_backup
from lib.committed import read_committed
from lib.router import Partition, Router
from lib.s3_gateway import TRANSIENT_ERRORS, Listings
from lib.transactional import TransactionalProducer

TOPIC = "audit"


@pytest.fixture
def node(start_node, bucket):
    node = start_node(SETTINGS | bucket.settings())
    node.create_topic(TOPIC, config=ARCHIVED | {"remote.storage.enable": "true"})
    send(node, TOPIC, ["in the backup"])
    wait_for_group_offset(node, TOPIC, 1)
    return node


def end_backups(node) -> None:
    wait_for_backup(node)
    node.stop()
    node.brokers[1].settings["hanzo.backup.interval.ms"] = "0"
    node.start()


def lose_volume_after(node, bucket, objects: int) -> None:
    """So many objects of the archive are newer than the backup."""
    end_backups(node)
    # Each day has its own object.
    send(node, TOPIC, [{"value": "later", "timestamp": (day + 1) * 86_400_000} for day in range(objects)])
    wait_for_archived(bucket, TOPIC, 1 + objects)
    lose_volume(node.brokers[1])


def offset_of_the_next_record(node, bucket, archived_before: int) -> int:
    node.start()
    send(node, TOPIC, ["after"])
    *_, last = wait_for_archived(bucket, TOPIC, archived_before + 1)
    assert last["value"] == "after"
    return last["offset"]


def test_every_request_of_a_restore_is_retried(node, bucket):
    def fail_the_first_attempt(request):
        key = request.method, request.path, request.headers.get("range")
        if key in failed:
            return None
        failed.add(key)
        return TRANSIENT_ERRORS[len(failed) % len(TRANSIENT_ERRORS)]

    failed = set()
    lose_volume_after(node, bucket, 1)
    bucket.refuse(fail_the_first_attempt)
    assert "warning" not in run(node.brokers[1], "restore")
    bucket.start()
    assert offset_of_the_next_record(node, bucket, 2) == 2
    assert read_committed(node.client(), Partition(TOPIC, 0)) == [b"in the backup", b"after"]


@pytest.mark.parametrize("ignored", [(), ("start-after",)], ids=["start-after", "marker"])
def test_a_truncated_listing_is_continued_or_fails(node, bucket, ignored):
    lose_volume_after(node, bucket, 7)
    bucket.truncate_listings(Listings(3, ("start-after", "marker")))
    assert "truncates the listing" in run(node.brokers[1], "restore", status=4)
    bucket.truncate_listings(Listings(3, ignored, foreign_key="/foreign"))
    run(node.brokers[1], "restore")
    assert offset_of_the_next_record(node, bucket, 8) == 8


@pytest.mark.parametrize(("objects", "next_offset"), [(0, 1), (1, 1_000_001)])
def test_an_archive_in_glacier_does_not_block_a_restore(node, bucket, objects, next_offset):
    lose_volume_after(node, bucket, objects)
    bucket.refuse(lambda request: (403, "InvalidObjectState") if request.method == "GET" and request.path.endswith(".jsonl.gz") else None)
    assert run(node.brokers[1], "restore").count("Glacier") == objects
    assert offset_of_the_next_record(node, bucket, 1 + objects) == next_offset


def test_records_behind_a_transaction_that_was_open_at_the_backup_are_archived_once(node, bucket):
    with Router(node.connect, [1]) as router:
        router.ask(1, "FindCoordinator", 3, key="open", key_type=1)
        producer = TransactionalProducer(router, "open")
        producer.must(producer.init)
        producer.must(producer.produce, Partition(TOPIC, 0), b"in the transaction")
        send(node, TOPIC, ["behind"])
        end_backups(node)
        producer.must(producer.end, True)
    wait_for_archived(bucket, TOPIC, 3)
    lose_volume(node.brokers[1])
    run(node.brokers[1], "restore")
    offset_of_the_next_record(node, bucket, 3)
    assert values(wait_for_archived(bucket, TOPIC, 4)) == ["in the backup", "in the transaction", "behind", "after"]
