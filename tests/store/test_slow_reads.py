"""Reads from a bucket that has a real one's latency and failures. The tests count requests and bytes, not seconds."""

import itertools
import time
from urllib.parse import urlencode

import pytest
from confluent_kafka import Consumer, TopicPartition

from lib import old_topic, queues
from lib.batch import read_batches
from lib.broker import wait_for
from lib.console_cluster import api
from lib.metrics import metric, samples
from lib.old_topic import BATCH_BYTES, BATCH_RECORDS, MIB, time_of
from lib.produce import fetch
from lib.production import OneNode, deployed
from lib.router import Router
from lib.s3_gateway import STALLED_BODY, UNANSWERED, Profile
from lib.share_groups import ShareGroup

pytestmark = pytest.mark.timeout(300)
SLOW_DOWN = (503, "SlowDown")
# The cache has 24 MiB for records. Only a repeated request gets past one without a response.
SETTINGS = old_topic.SETTINGS | queues.SETTINGS | {"hanzo.memory.bytes": str(128 * MIB), "hanzo.store.request.timeout.ms": "600000"}
PARTITIONS = 8
# A stall would bring a lookup close to its deadline on a busy machine.
PROFILE = Profile(stalled=0)
_numbers = itertools.count()


@pytest.fixture(scope="module")
def shared(minio, tmp_path_factory):
    bucket = minio.bucket()
    with deployed(OneNode(tmp_path_factory.mktemp("node"), SETTINGS | bucket.settings())) as node:
        node.start()
        old_topic.create(node, "events", PARTITIONS, 16)
        old_topic.move_to_store(node, "events")
        yield node, bucket


@pytest.fixture
def bucket(shared):
    yield shared[1]
    shared[1].respond_like(None)
    shared[1].start()


@pytest.fixture
def node(shared, bucket):
    """With an empty cache."""
    shared[0].stop()
    shared[0].start()
    bucket.downloads.clear()
    return shared[0]


def fail_once(bucket, error, suffix: str, skipped: int = 0) -> list[str]:
    """Returns the paths of all GETs with this suffix from now on."""
    paths = []

    def rule(request):
        if request.method != "GET" or not request.path.endswith(suffix):
            return None
        paths.append(request.path)
        return error if len(paths) == skipped + 1 else None

    bucket.refuse(rule)
    return paths


def read_on(connection, partition: int, offset: int) -> int:
    """Fetches once with records, and returns the next offset."""

    def batches() -> list:
        data = fetch(connection, "events", offset, partition)
        assert data.error_code == 0
        return list(read_batches(bytes(data.records or b"")))

    read = wait_for(batches, 60, f"offset {offset} is read", every=0)
    assert read[0].base_offset == offset
    return read[-1].base_offset + BATCH_RECORDS


def pages_until_a_record(node, topic: str, **query) -> list[dict]:
    pages = []
    while not pages or not pages[-1]["records"]:
        cursor = {"cursor": pages[-1]["cursor"]} if pages else {}
        pages.append(api(node, 1).get(f"/topics/{topic}/messages?{urlencode(query | cursor)}"))
    return pages


@pytest.mark.parametrize(("order", "first"), [("newest", 2000), ("oldest", 1000)])
def test_a_time_range_in_the_console_downloads_little_beyond_it(node, bucket, order, first):
    bucket.respond_like(PROFILE)
    query = {"since": time_of(1000), "until": time_of(2000), "order": order}
    page = pages_until_a_record(node, "events", **query)[-1]

    assert page["records"][0]["offset"] == first
    # The range and the minute after it have 2.5 MiB.
    assert bucket.segment_bytes()[1] < PARTITIONS * 6 * MIB
    assert page["looked"] + page["left"] < PARTITIONS * 5500
    assert "may have missed records" in page["notes"][0]
    assert pages_until_a_record(node, "events", **query, cursor=page["cursor"])[-1]["notes"] == page["notes"]
    assert pages_until_a_record(node, "events", since=time_of(1000))[-1]["notes"] == []


def test_old_records_that_were_sent_again_are_found_in_the_store(node):
    end = old_topic.create(node, "resent", 1, 4)
    for _ in range(4):
        old_topic.append(node, "resent", range(1024))
    old_topic.move_to_store(node, "resent")

    page = pages_until_a_record(node, "resent", until=time_of(1023))[-1]
    assert page["records"][0]["offset"] == end + 4095
    assert page["notes"] == []


def test_a_slow_consumer_downloads_each_byte_once(node, bucket):
    bucket.respond_like(PROFILE)
    offsets = dict.fromkeys(range(PARTITIONS), 0)
    with node.connect() as connection:
        for partition in list(offsets) * 4:
            offsets[partition] = read_on(connection, partition, offsets[partition])
            # The consumer's pace, not a wait: it returns to a partition after the cache's protection has ended.
            time.sleep(0.3)

    consumed = sum(offsets.values()) // BATCH_RECORDS * BATCH_BYTES
    total, distinct = bucket.segment_bytes()
    assert total < 1.3 * distinct
    assert distinct < consumed + PARTITIONS * 1.5 * MIB


def test_read_ahead_follows_what_queue_workers_take(node, bucket):
    bucket.respond_like(PROFILE)
    with Router.of_address(node.bootstrap) as router, node.connect() as connection:
        group = ShareGroup(router, "workers", "events")
        group.reset({0: 0})
        worker = queues.Member(connection, group)
        for _ in range(10):
            [(first, last, _)] = queues.acquired(worker.await_records(max_records=16, max_bytes=50 * MIB, share_acquire_mode=1))
            worker.settle((first, last, queues.ACCEPT))
    assert bucket.segment_bytes()[1] < 1.5 * MIB


def test_the_lag_of_a_group_comes_from_the_chunk_that_it_reads(node, bucket):
    topic = "lagging"
    old_topic.create(node, topic, 1, 1)
    old_topic.move_to_store(node, topic)
    with node.connect() as connection:
        wait_for(lambda: fetch(connection, topic, 0).records, 60, "the records are cached")
    segment = [one.path for one in bucket.downloads if one.size > MIB / 2][-1]
    bucket.downloads.clear()

    node.command("groups", "reset-offsets", "slow", "--topic", topic, "--to-offset", "500", "--execute")
    wait_for(lambda: samples(node.scrape(), "kafka_consumer_group_lag_seconds", group="slow"), 60, "the lag is known")
    assert segment not in [one.path for one in bucket.downloads]


def test_a_fast_consumer_gets_read_ahead(node, bucket):
    with node.connect() as connection:
        offset = 0
        while bucket.segment_bytes()[1] < offset // BATCH_RECORDS * BATCH_BYTES + 1.2 * MIB:
            offset = read_on(connection, 0, offset)
    assert offset // BATCH_RECORDS * BATCH_BYTES < 15 * MIB


@pytest.mark.parametrize("error", [SLOW_DOWN, UNANSWERED, STALLED_BODY], ids=["503", "no response", "half a response"])
def test_one_failed_request_fails_no_lookup_and_no_fetch(node, bucket, error):
    paths = fail_once(bucket, error, ".log")
    consumer = Consumer(node.client() | {"group.id": "reader"})
    try:
        [found] = consumer.offsets_for_times([TopicPartition("events", 0, time_of(5000))], timeout=60)
    finally:
        consumer.close()
    assert (found.error, found.offset) == (None, 5000)
    assert len(paths) >= 2

    paths = fail_once(bucket, error, ".log")
    with node.connect() as connection:
        read_on(connection, 1, 0)
    assert len(paths) >= 2
    assert metric(node.scrape(), "hanzo_store_errors_total", task="read") == 0


def test_a_verification_repeats_only_the_request_that_failed(node, bucket):
    old_topic.create(node, "verified", 1, 24)
    paths = fail_once(bucket, SLOW_DOWN, ".log", skipped=4)
    old_topic.move_to_store(node, "verified")

    total, distinct = bucket.segment_bytes()
    assert len(paths) > 5
    assert total < 1.5 * distinct


def test_the_tools_name_the_store_in_an_outage(node, bucket):
    node.expect_complaint("the object store .* is unavailable")
    bucket.refuse(lambda _: SLOW_DOWN)
    for command in (
        ("consume", "events", "--from-beginning"),
        ("groups", "reset-offsets", "idle", "--topic", "events", "--by-duration", "7d"),
    ):
        said = node.refusal(*command, "--timeout", "5s")
        assert "cannot read its tiered records from the object store" in said
        assert "disk" not in said
    assert "object store" in str(api(node, 1).get("/topics/events/messages?partition=0")["missing"])


@pytest.mark.parametrize(
    ("config", "destination", "warns"),
    [
        ({}, "--to-earliest", True),
        ({}, "--by-duration=7d", True),
        ({}, "--to-latest", False),
        ({"retention.ms": "-1"}, "--to-earliest", False),
        ({"retention.ms": "-1", "retention.bytes": "1000000000"}, "--to-earliest", True),
        ({"hanzo.retention.groups": "replay"}, "--to-earliest", False),
    ],
)
def test_a_reset_to_a_log_start_that_can_expire_warns(shared, config, destination, warns):
    node = shared[0]
    topic = node.create_topic(f"reset-{next(_numbers)}", config=config)
    old_topic.append(node, topic, range(BATCH_RECORDS))

    done = node.run("groups", "reset-offsets", "replay", "--topic", topic, destination)
    assert done.returncode == 0, done.stderr
    assert ("auto.offset.reset=earliest" in done.stderr) == warns
