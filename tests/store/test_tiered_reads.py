"""Fetch, ListOffsets, the console and the tools on topics whose old records are only in the object store."""

import gzip
import json
import re
import time
import urllib.request

import pytest
from confluent_kafka import Consumer, TopicPartition

from lib.batch import Batch, read_batches
from lib.broker import release_binary, wait_for
from lib.commands import kafka_tool, run
from lib.console_cluster import api
from lib.health import status
from lib.metrics import metric, samples
from lib.object_store import Directory
from lib.produce import delete_records, fetch, produce
from lib.production import Deployment, OneNode, ProductionCluster
from lib.router import Partition, Router
from lib.transactional import TransactionalProducer

SECONDS = 120
MIB = 1 << 20
HOUR_MS = 3_600_000
LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD = range(-1, -7, -1)
OFFSET_OUT_OF_RANGE, KAFKA_STORAGE_ERROR, OFFSET_MOVED_TO_TIERED_STORAGE = 1, 56, 109
# The record at offset N of the old part has the timestamp OLD + N.
OLD = time.time_ns() // 1_000_000 - 24 * HOUR_MS
BATCH_RECORDS, REMOTE, LOCAL = 100, 3000, 100
MEMORY_BYTES = 32 * MIB
SETTINGS = {
    # Tests damage objects of a shared node and count the findings, to which a pass would add its own. test_scrub.py has that.
    "hanzo.scrub.bytes.per.second": "0",
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "100",
    "log.retention.check.interval.ms": "100",
    "hanzo.backup.interval.ms": "0",
    "transaction.state.log.num.partitions": "1",
}
TIERED = {
    "remote.storage.enable": "true",
    "segment.bytes": str(MIB),
    "local.retention.ms": str(12 * HOUR_MS),
    "retention.ms": str(48 * HOUR_MS),
}


@pytest.fixture(scope="module")
def node_bucket(minio):
    return minio.bucket()


@pytest.fixture(scope="module")
def node(node_bucket, tmp_path_factory):
    """One node on S3, with little memory."""
    yield from deployed(
        OneNode(tmp_path_factory.mktemp("node"), SETTINGS | node_bucket.settings() | {"hanzo.memory.bytes": str(MEMORY_BYTES)})
    )


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """The production cluster on a directory. Its followers serve consumers."""
    settings = SETTINGS | Directory(tmp_path_factory.mktemp("store")).settings()
    settings["replica.selector.class"] = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
    yield from deployed(ProductionCluster(tmp_path_factory.mktemp("cluster"), settings))


@pytest.fixture(params=["node", "cluster"])
def brokers(request) -> Deployment:
    return request.getfixturevalue(request.param)


def deployed(brokers: Deployment):
    """With the topic `events`, which no test changes: two partitions, each with REMOTE tiered records and then LOCAL recent ones."""
    try:
        brokers.start()
        tiered_topic(brokers, "events", partitions=2)
        yield brokers
        assert not brokers.complaints_since_start()
    finally:
        brokers.kill()


def value(offset: int) -> bytes:
    return f"record {offset}.".encode().ljust(1000)


def write(brokers: Deployment, topic: str, offsets: range, first_timestamp: int, partition: int = 0) -> None:
    with brokers.connect(brokers.leader_of(topic, partition)) as connection:
        for base in offsets[::BATCH_RECORDS]:
            values = [value(offset) for offset in range(base, base + BATCH_RECORDS)]
            produced = produce(
                connection, topic, Batch(values, timestamp_ms=first_timestamp + base - offsets.start).encode(), partition=partition
            )
            assert (produced.error_code, produced.base_offset) == (0, base)


def look_up(brokers: Deployment, topic: str, timestamp: int, partition: int = 0):
    wanted = [{"name": topic, "partitions": [{"partition_index": partition, "current_leader_epoch": -1, "timestamp": timestamp}]}]
    with brokers.connect(brokers.leader_of(topic, partition)) as connection:
        return connection.ask("ListOffsets", 11, replica_id=-1, isolation_level=0, topics=wanted, timeout_ms=60_000).topics[0].partitions[0]


def found(brokers: Deployment, topic: str, timestamp: int) -> tuple[int, int, int]:
    """Offset, timestamp and leader epoch. Errors are retriable."""
    [result] = wait_for(
        lambda: [each for each in [look_up(brokers, topic, timestamp)] if each.error_code == 0], SECONDS, f"{timestamp} is found"
    )
    return result.offset, result.timestamp, result.leader_epoch


def wait_for_local_start(brokers: Deployment, topic: str, offset: int, partition: int = 0) -> None:
    wait_for(
        lambda: look_up(brokers, topic, EARLIEST_LOCAL, partition).offset >= offset, SECONDS, f"{topic} is local from {offset}", every=0.1
    )


def tiered_topic(brokers: Deployment, topic: str, partitions: int = 1, remote: int = REMOTE) -> str:
    brokers.create_topic(topic, partitions, config=TIERED)
    for partition in range(partitions):
        write(brokers, topic, range(remote), OLD, partition)
    for partition in range(partitions):
        wait_for_local_start(brokers, topic, remote, partition)
        write(brokers, topic, range(remote, remote + LOCAL), OLD + 24 * HOUR_MS, partition)
    return topic


def consume(brokers: Deployment, topic: str, partitions: int = 1, offset: int = 0, **settings: str) -> dict[int, list[tuple[int, bytes]]]:
    """Offsets and values up to the end of each partition, through librdkafka."""
    fixed = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True, "auto.offset.reset": "error", "log_level": 0}
    consumer = Consumer(brokers.client() | fixed | {"check.crcs": True, "fetch.wait.max.ms": 50} | settings)
    records, ended = {partition: [] for partition in range(partitions)}, set()

    def poll() -> bool:
        for message in consumer.consume(10_000, 0.05):
            if message.error() is None:
                records[message.partition()].append((message.offset(), message.value()))
            else:
                assert message.error().name() == "_PARTITION_EOF", message.error()
                ended.add(message.partition())
        return len(ended) == partitions

    try:
        consumer.assign([TopicPartition(topic, partition, offset) for partition in records])
        wait_for(poll, SECONDS, lambda: f"the end of {topic}: {[len(each) for each in records.values()]}", every=0)
    finally:
        consumer.close()
    return records


def expected(offsets: range) -> list[tuple[int, bytes]]:
    return [(offset, value(offset)) for offset in offsets]


def send(connection, topic: str, offsets: dict[int, int], bytes_max: int = MIB, **fields):
    """A Fetch of these partitions."""
    fixed = {"current_leader_epoch": -1, "last_fetched_epoch": -1, "log_start_offset": -1, "partition_max_bytes": bytes_max}
    rows = [{"partition": partition, "fetch_offset": offset, **fixed} for partition, offset in offsets.items()]
    request = {"replica_id": -1, "max_wait_ms": 100, "min_bytes": 1, "max_bytes": 50 * MIB, "isolation_level": 0, "session_id": 0}
    request |= {
        "session_epoch": -1,
        "topics": [{"topic": topic, "partitions": rows}] if rows else [],
        "forgotten_topics_data": [],
        "rack_id": "",
    }
    return connection.ask("Fetch", 12, **request | fields)


def bases(data) -> list[int]:
    return [batch.base_offset for batch in read_batches(bytes(data.records or b""))]


def fetched(connection, topic: str, offset: int, bytes_max: int = MIB):
    """The first response with records. A slow download leaves earlier ones empty."""
    return wait_for(
        lambda: [data for data in [fetch(connection, topic, offset, 0, bytes_max)] if bases(data)], SECONDS, f"offset {offset}"
    )[0]


def wait_for_storage_error(connection, topic: str, offset: int) -> None:
    def fails() -> bool:
        data = fetch(connection, topic, offset)
        assert (data.error_code in (0, KAFKA_STORAGE_ERROR), bases(data)) == (True, []), data.error_code
        return data.error_code == KAFKA_STORAGE_ERROR

    wait_for(fails, SECONDS, f"reading offset {offset} fails")


def objects(brokers: Deployment, bucket, topic: str, pattern: str) -> list[str]:
    [described] = json.loads(brokers.command("topics", "describe", topic, "--output", "json"))
    return [key for key in bucket.keys(f"tier/{described['id']}/0/") if pattern in key]


def test_a_consumer_reads_both_tiers(brokers):
    assert consume(brokers, "events", 2) == dict.fromkeys((0, 1), expected(range(REMOTE + LOCAL)))
    assert consume(brokers, "events", offset=1234, **{"max.partition.fetch.bytes": "150000"}) == {0: expected(range(1234, REMOTE + LOCAL))}
    assert sum(samples(brokers.scrape(), "hanzo_tiered_read_bytes_total")) >= 2 * REMOTE * 1000


def test_size_limits_and_offsets_of_a_fetch(node):
    with node.connect() as connection:
        data = fetched(connection, "events", 250, bytes_max=1)
        assert (bases(data), data.log_start_offset, data.high_watermark) == ([200], 0, REMOTE + LOCAL)
        assert len(fetched(connection, "events", 0, bytes_max=350_000).records) <= 350_000
        assert fetch(connection, "events", REMOTE + LOCAL + 1).error_code == OFFSET_OUT_OF_RANGE


def test_an_incremental_session_gets_records_that_arrive_after_its_first_response(node):
    topic = tiered_topic(node, "session", partitions=2, remote=300)
    positions, changed, session = {0: 0, 1: 300}, {0: 0, 1: 300}, {"session_id": 0, "session_epoch": 0}

    def has_read_everything() -> bool:
        response = send(connection, topic, changed, bytes_max=1, **session)
        assert response.error_code == 0 and response.session_id != 0
        session.update(session_id=response.session_id, session_epoch=session["session_epoch"] + 1)
        changed.clear()
        for data in (data for entry in response.responses for data in entry.partitions if bases(data)):
            assert bases(data) == [positions[data.partition_index]]
            positions[data.partition_index] = changed[data.partition_index] = bases(data)[0] + BATCH_RECORDS
        return positions == {0: 400, 1: 400}

    with node.connect() as connection:
        wait_for(has_read_everything, SECONDS, lambda: f"the end, from {positions}", every=0)


def test_followers_serve_tiered_records_and_do_not_replicate_them(cluster):
    leader, partition = cluster.leader_of("events"), cluster.partitions("events")[0]
    follower = next(number for number in partition.replicas if number != leader)
    first_segment = cluster.brokers[follower].data / "events-0" / f"{0:020}.log"
    wait_for(lambda: not first_segment.exists(), SECONDS, "the follower has deleted its first segment")
    with cluster.connect(follower) as connection:
        assert bases(fetched(connection, "events", 0))[:1] == [0]
    with cluster.connect(leader) as connection:
        [data] = send(connection, "events", {0: 0}, replica_id=follower).responses[0].partitions
    assert (data.error_code, data.log_start_offset, bases(data)) == (OFFSET_MOVED_TO_TIERED_STORAGE, 0, [])


def test_list_offsets_gives_what_kafka_gives(brokers):
    assert found(brokers, "events", EARLIEST) == (0, -1, 0)
    assert found(brokers, "events", EARLIEST_LOCAL) == (REMOTE, -1, 0)
    assert found(brokers, "events", LATEST_TIERED) == (REMOTE - 1, -1, 0)
    assert found(brokers, "events", PENDING_UPLOAD) == (REMOTE, -1, 0)
    assert found(brokers, "events", 0) == (0, OLD, 0)
    for offset in (1, 99, 100, 1234, REMOTE - 1):
        assert found(brokers, "events", OLD + offset) == (offset, OLD + offset, 0)
    recent = OLD + 24 * HOUR_MS
    assert found(brokers, "events", OLD + REMOTE) == (REMOTE, recent, 0)
    assert found(brokers, "events", MAX_TIMESTAMP) == (REMOTE + LOCAL - 1, recent + LOCAL - 1, 0)
    assert found(brokers, "events", recent + LOCAL) == (-1, -1, -1)


def test_list_offsets_before_the_first_upload_and_without_tiering(node):
    for topic, config, pending in (("not-uploaded", TIERED, 0), ("not-tiered", {}, -1)):
        write(node, node.create_topic(topic, config=config), range(100), OLD + 24 * HOUR_MS)
        assert [found(node, topic, timestamp)[0] for timestamp in (EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD)] == [0, -1, pending]


def test_tiered_records_keep_their_leader_epochs(cluster):
    topic = cluster.create_topic("epochs", config=TIERED)
    write(cluster, topic, range(200), OLD)
    successor = next(number for number in cluster.partitions(topic)[0].replicas if number != cluster.leader_of(topic))
    cluster.lead(topic, successor)
    wait_for(lambda: cluster.leader_of(topic) == successor, SECONDS, "the leader changes")
    cluster.sync()
    epoch = found(cluster, topic, LATEST)[2]
    write(cluster, topic, range(200, 400), OLD + 200)
    wait_for_local_start(cluster, topic, 400)
    assert epoch > 0
    assert [found(cluster, topic, OLD + offset) for offset in (199, 200)] == [(199, OLD + 199, 0), (200, OLD + 200, epoch)]
    assert [found(cluster, topic, timestamp) for timestamp in (EARLIEST, LATEST_TIERED)] == [(0, -1, 0), (399, -1, epoch)]
    assert consume(cluster, topic) == {0: expected(range(400))}


def test_lookups_by_time_skip_deleted_records(node):
    topic = node.create_topic("disorder", config=TIERED | {"local.retention.ms": str(47 * HOUR_MS)})
    for base, timestamp in ((0, OLD + 9000), (100, OLD), (200, OLD + 5000), (300, OLD + 5000), (400, OLD + 1000)):
        write(node, topic, range(base, base + 100), timestamp)
    node.command("topics", "alter", topic, "--config", f"local.retention.ms={HOUR_MS}")
    wait_for_local_start(node, topic, 500)
    assert found(node, topic, MAX_TIMESTAMP)[:2] == (99, OLD + 9099)
    with node.connect() as connection:
        assert delete_records(connection, topic, 150) == (0, 150)
        assert fetch(connection, topic, 149).error_code == OFFSET_OUT_OF_RANGE
    assert found(node, topic, 0)[:2] == (150, OLD + 50)
    assert found(node, topic, MAX_TIMESTAMP)[:2] == (299, OLD + 5099)
    assert found(node, topic, OLD + 6000)[0] == -1


def test_read_committed_hides_aborted_transactions_that_span_segments_and_tiers(brokers):
    topic = brokers.create_topic("transactions", config=TIERED | {"local.retention.bytes": str(MIB)})
    partition, committed = Partition(topic, 0), []
    with Router(brokers.connect, brokers.running()) as router:
        router.create_internal_topics()
        long, short, good = (TransactionalProducer(router, name) for name in ("long", "short", "good"))
        for producer in (long, short, good):
            producer.must(producer.init)
        # `long` ends last, in the local log. `short` aborts twice in the store, and commits in between.
        for number in range(18):
            long.must(long.produce, partition, *[b"aborted".ljust(1000)] * 100)
            for producer, commits in ((short, number // 6 == 1), (good, True)):
                values = [value(len(committed) + index) if commits else b"aborted".ljust(1000) for index in range(50)]
                producer.must(producer.produce, partition, *values)
                committed += values if commits else []
                if number % 6 == 5:
                    producer.must(producer.end, commits)
        long.must(long.end, False)
        # EndTxn returns before the markers are written.
        for producer in (long, short, good):
            producer.describe()
    wait_for_local_start(brokers, topic, 1900)
    assert look_up(brokers, topic, EARLIEST_LOCAL).offset < 3000
    records = consume(brokers, topic, **{"isolation.level": "read_committed"})[0]
    assert [text for _, text in records] == committed
    assert consume(brokers, topic, offset=1150, **{"isolation.level": "read_committed", "max.partition.fetch.bytes": "1000"})[0] == [
        record for record in records if record[0] >= 1150
    ]
    assert len(consume(brokers, topic, **{"isolation.level": "read_uncommitted"})[0]) == 18 * 200

    console, oldest = api(brokers, brokers.non_owner(topic)), f"/topics/{topic}/messages?order=oldest&limit=1"
    assert console.get(oldest)["records"][0]["offset"] == records[0][0]
    shown = console.get(f"{oldest}&uncommitted=true")["records"]
    assert (shown[0]["offset"], shown[0]["transaction"]) == (0, "aborted")
    lines = brokers.command("consume", topic, "-e", "--read-uncommitted", "--format", "json").splitlines()
    assert [line["offset"] for line in map(json.loads, lines) if "transaction" not in line] == [offset for offset, _ in records]


def test_more_partitions_than_fit_into_the_cache_take_turns(node):
    topic = tiered_topic(node, "wide", partitions=12, remote=1000)
    assert consume(node, topic, 12) == dict.fromkeys(range(12), expected(range(1000 + LOCAL)))
    assert 0 < metric(node.scrape(), "hanzo_tiered_read_cache_bytes") <= MEMORY_BYTES / 4


def test_a_dead_store_delays_no_local_read_and_skips_no_record(node, node_bucket):
    topic = tiered_topic(node, "outage", partitions=2, remote=300)
    node.expect_complaint("the object store .* (is unavailable|did not respond)")
    try:
        node_bucket.hang()
        with node.connect() as connection:
            # The request would wait longer than the connection does.
            remote, local = send(connection, topic, {0: 0, 1: 300}, max_wait_ms=600_000).responses[0].partitions
            assert (remote.error_code, bases(remote), bases(local)) == (0, [], [300])
            assert bases(send(connection, topic, {0: 0}, max_wait_ms=0).responses[0].partitions[0]) == []
            assert [look_up(node, topic, timestamp).offset for timestamp in (OLD + HOUR_MS, MAX_TIMESTAMP, EARLIEST)] == [300, 399, 0]
            assert look_up(node, topic, OLD).error_code == KAFKA_STORAGE_ERROR
            node_bucket.stop()
            wait_for_storage_error(connection, topic, 0)
            remote, local = send(connection, topic, {0: 0, 1: 300}, max_wait_ms=600_000).responses[0].partitions
            assert (remote.error_code, bases(local)) == (KAFKA_STORAGE_ERROR, [300])
        assert metric(node.scrape(), "hanzo_store_errors_total", task="read") > 0
    finally:
        node_bucket.start()
    assert consume(node, topic, 2) == dict.fromkeys((0, 1), expected(range(400)))


def test_the_status_says_what_a_hung_store_keeps_it_from_checking(node, node_bucket):
    topic = tiered_topic(node, "unchecked", remote=100)
    node.wait_for_coordinator("unchecked")
    with node.connect() as connection:
        offsets = [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": 0, "committed_metadata": ""}]}]
        response = connection.ask("OffsetCommit", 5, group_id="unchecked", generation_id_or_member_epoch=-1, member_id="", topics=offsets)
        assert response.topics[0].partitions[0].error_code == 0
    node.expect_complaint("the object store .* (is unavailable|did not respond)")
    try:
        node_bucket.hang()
        [unchecked] = json.loads(node.command("cluster", "status", "--output", "json", "--timeout", "60s"))["not_seen"]
        assert unchecked == f"whether groups are about to lose records of partition {topic}-0: KAFKA_STORAGE_ERROR of the object store"
    finally:
        node_bucket.start()
    wait_for(lambda: not status(node)["not_seen"], SECONDS, "the status is complete")
    node.command("groups", "delete", "unchecked")


def test_a_reader_puts_a_missing_manifest_back(node, node_bucket):
    topic = tiered_topic(node, "missing-manifest", remote=100)
    key = objects(node, node_bucket, topic, "/manifest")[-1]
    intact = node_bucket.read(key)
    node.expect_complaint(f"{re.escape(key)} .* it was rebuilt")
    node_bucket.delete(key)

    assert consume(node, topic) == {0: expected(range(200))}
    assert node_bucket.read(key) == intact


@pytest.mark.parametrize(("pattern", "fault"), [(".log", "damaged"), (".log", "missing")])
def test_a_bad_object_gives_one_message_and_a_finding(node, node_bucket, pattern, fault):
    topic = tiered_topic(node, f"{fault}-{pattern[1:]}", remote=100)
    [key] = objects(node, node_bucket, topic, pattern)[-1:]
    intact, message = node_bucket.read(key), f"read of {topic}-0 failed: the object {key} .*{fault}"
    node.expect_complaint(re.escape(key))
    if fault == "damaged":
        node_bucket.damage(key)
    else:
        node_bucket.delete(key)

    def findings() -> list[str]:
        return [problem["message"] for problem in status(node)["problems"] if topic in problem["message"]]

    with node.connect() as connection:
        wait_for_storage_error(connection, topic, 0)
        assert look_up(node, topic, OLD).error_code == KAFKA_STORAGE_ERROR
        assert bases(fetch(connection, topic, 100)) == [100]
        [finding] = findings()
        assert re.search(message, finding), finding
        wait_for(lambda: re.search(message, node.brokers[1].log_tail(1000)), SECONDS, "the warning")
        assert len([line for line in node.brokers[1].log_lines() if re.search(message, line)]) == 1
        node_bucket.write(key, intact)
        assert bases(fetched(connection, topic, 0)) == [0]
    wait_for(lambda: not findings(), SECONDS, "the finding ends")


def test_the_batches_around_a_damaged_one_are_readable_and_the_console_says_what_is_missing(node, node_bucket):
    topic = tiered_topic(node, "one-bad-batch", remote=500)
    [key] = [key for key in objects(node, node_bucket, topic, ".log") if value(250) in node_bucket.read(key)]
    node.expect_complaint(f"read of {topic}-0 failed: .* the batch at offset 200 ")
    node_bucket.damage(key, node_bucket.read(key).index(value(250)))
    with node.connect() as connection:
        assert bases(fetched(connection, topic, 100)) == [100]
        wait_for_storage_error(connection, topic, 200)
        assert consume(node, topic, offset=300) == {0: expected(range(300, 600))}
        result = api(node, 1).get(f"/topics/{topic}/messages?order=oldest&from=200")
        assert result["missing_partitions"] == [0] and "KAFKA_STORAGE_ERROR" in result["missing"][0]["what"], result


def test_the_fetch_rate_limits_downloads_and_can_be_raised(node):
    topic = tiered_topic(node, "rate", remote=1000)
    key = "remote.log.manager.fetch.max.bytes.per.second"

    def set_rate(rate: str | None) -> None:
        config = {"name": key, "config_operation": 0 if rate else 1, "value": rate}
        resource = {"resource_type": 4, "resource_name": "", "configs": [config]}
        assert connection.ask("IncrementalAlterConfigs", 1, resources=[resource], validate_only=False).responses[0].error_code == 0

    with node.connect() as connection:
        try:
            set_rate("1")
            assert bases(fetched(connection, topic, 0))[0] == 0
            data = fetch(connection, topic, 900)
            assert (data.error_code, bases(data)) == (0, [])
        finally:
            set_rate(None)
        assert bases(fetched(connection, topic, 900)) == [900]


def test_tiered_records_count_against_a_consumer_quota(cluster):
    user = cluster.new_user()
    cluster.allow(user, "--operation", "read", "--topic", "events")
    with cluster.connect() as connection:
        entry = {
            "entity": [{"entity_type": "user", "entity_name": user}],
            "ops": [{"key": "consumer_byte_rate", "value": 1000.0, "remove": False}],
        }
        assert connection.ask("AlterClientQuotas", 1, entries=[entry], validate_only=False).entries[0].error_code == 0
    cluster.sync()
    with cluster.connect(cluster.leader_of("events"), user) as connection:
        wait_for(lambda: send(connection, "events", {0: 0}).throttle_time_ms > 0, SECONDS, "the consumer is throttled")


def test_the_archive_reads_records_that_are_only_in_the_store(node, node_bucket):
    topic = tiered_topic(node, "archived", remote=1500)
    node.command("topics", "alter", topic, "--config", "hanzo.archive=jsonl", "--config", "hanzo.archive.interval.ms=1000")

    def archived() -> list[tuple[int, bytes]]:
        lines = [line for key in node_bucket.keys(f"archive/{topic}/") for line in gzip.decompress(node_bucket.read(key)).splitlines()]
        return [(record["offset"], record["value"].encode()) for record in map(json.loads, lines)]

    wait_for(lambda: len(archived()) >= 1600, SECONDS, "everything is archived", every=0.2)
    assert archived() == expected(range(1600))


def test_lag_and_retention_margins_of_a_group_in_the_store(brokers):
    topic = tiered_topic(brokers, "lagging", remote=1500)
    brokers.command("topics", "alter", topic, "--config", f"retention.bytes={100 * MIB}")
    brokers.wait_for_coordinator("behind")
    with brokers.connect(brokers.coordinator("behind")) as connection:
        offsets = [{"name": topic, "partitions": [{"partition_index": 0, "committed_offset": 100, "committed_metadata": ""}]}]
        response = connection.ask("OffsetCommit", 5, group_id="behind", generation_id_or_member_epoch=-1, member_id="", topics=offsets)
        assert response.topics[0].partitions[0].error_code == 0

    def sample(name: str) -> float:
        return wait_for(lambda: samples(brokers.scrape(), f"kafka_consumer_group_{name}", group="behind"), SECONDS, name)[0]

    earliest = time.time() - (OLD + 100) / 1000
    assert earliest - 1 <= sample("lag_seconds") <= time.time() - OLD / 1000
    assert (sample("lag"), sample("lost_records")) == (1500, 0)
    assert 22 * 3600 < sample("retention_margin_seconds") < 24 * 3600 + 2
    # The segment of offset 100 has at most 1 MiB, and the later ones count once.
    assert 500_000 < 100 * MIB - sample("retention_margin_bytes") < 1_500_000


def test_the_console_shows_both_tiers(brokers):
    number = brokers.non_owner("events")
    console = api(brokers, number)
    topic = console.get("/topics/events")
    [log, _] = [partition["log"] for partition in topic["partition_list"]]
    assert (topic["records"], log["start"], log["tiered"]["local_start"]) == (2 * (REMOTE + LOCAL), 0, REMOTE)
    assert REMOTE * 1000 < log["tiered"]["remote_bytes"] == topic["remote_bytes"] / 2 < REMOTE * 1100
    assert log["tiered"]["total_bytes"] == log["tiered"]["remote_bytes"] + log["bytes"]

    def page(path: str) -> str:
        request = urllib.request.Request(brokers.http_url(number) + path, headers=brokers.http_headers())
        with urllib.request.urlopen(request, timeout=SECONDS, context=brokers.tls) as response:
            return response.read().decode()

    assert "Remote size" in page("/topics/events")
    result = console.get("/topics/events/messages?partition=1&from=1234&limit=2")
    assert ([record["offset"] for record in result["records"]], result["missing"]) == ([1234, 1233], [])
    lines = page("/topics/events/messages?partition=0&file=jsonl&order=oldest").splitlines()
    assert [json.loads(line)["offset"] for line in lines] == list(range(REMOTE + LOCAL))
    code, preview = console.ask("POST", "/topics/events/delete", {})
    assert code == 200 and "up to 6,200 records (6.3 MB)" in json.dumps(preview), preview


def test_the_command_line_shows_both_tiers(brokers):
    offsets = json.loads(brokers.command("topics", "offsets", "events", "--output", "json"))
    assert offsets[0] == {"partition": 0, "earliest": 0, "latest": REMOTE + LOCAL, "earliest_local": REMOTE, "latest_tiered": REMOTE - 1}
    assert brokers.command("topics", "offsets", "events").splitlines()[0].split()[-2:] == ["EARLIEST-LOCAL", "LATEST-TIERED"]
    assert re.search(r"size 6.3 MB: 20\d KB local, 6.1 MB in the object store\n", brokers.command("topics", "describe", "events"))


def test_kafka_get_offsets_and_ours_agree(node, tmp_path):
    ours = tmp_path / "kafka-get-offsets.sh"
    ours.symlink_to(release_binary().resolve())
    arguments = ["--bootstrap-server", node.bootstrap, "--topic-partitions", "events:0", "--time"]
    offsets = {"earliest": 0, "earliest-local": REMOTE, "latest-tiered": REMOTE - 1, "earliest-pending-upload": REMOTE, str(OLD + 7): 7}
    assert {name: run([ours, *arguments, name]) for name in offsets} == {name: f"events:0:{offset}\n" for name, offset in offsets.items()}
    assert kafka_tool("get-offsets", *arguments, "latest-tiered") == f"events:0:{REMOTE - 1}\n"
    consumed = kafka_tool("console-consumer", *arguments[:2], "--topic=events", "--partition=0", "--offset=2998", "--max-messages=3")
    assert [line.strip() for line in consumed.splitlines()] == [f"record {offset}." for offset in (2998, 2999, 3000)]
