"""The archive on one node: its format, what waits for it, its group, its catalog line, and bad input."""

import base64
import gzip
import json
import random
import re

import pytest
from confluent_kafka import Producer

from lib.analytics import clickhouse, clickhouse_source, duckdb, duckdb_source
from lib.archive import ARCHIVED, archived, group_offset, join, send, values, wait_for_archived, wait_for_group_offset
from lib.backups import NOT_CONTINUOUS
from lib.broker import REPOSITORY, wait_for
from lib.metrics import metric
from lib.object_store import Directory
from lib.produce import EARLIEST, offset_for
from lib.production import OneNode

DAY_MS = 86_400_000
NOON = 1_764_590_400_000  # 2025-12-01T12:00:00Z
SETTINGS = {"log.retention.check.interval.ms": "100", "log.cleaner.backoff.ms": "100", "group.initial.rebalance.delay.ms": "0"}
POLICY_VIOLATION = 44


@pytest.fixture
def start(tmp_path):
    """Starts a node with these settings, and checks its log after the test."""
    nodes = []

    def started(settings: dict[str, str]) -> OneNode:
        nodes.append(OneNode(tmp_path / f"node-{len(nodes)}", SETTINGS | NOT_CONTINUOUS | settings))
        nodes[-1].start()
        return nodes[-1]

    yield started
    for node in nodes:
        node.kill()
    assert [line for node in nodes for line in node.unexpected_complaints()] == []


def status(node: OneNode) -> dict:
    return json.loads(node.run("cluster", "status", "--output", "json").stdout)


def problems(node: OneNode) -> list[str]:
    return [problem["message"] for problem in status(node)["problems"]]


def archive_lag(node: OneNode) -> float:
    return metric(node.scrape(), "hanzo_store_lag_seconds", task="archive")


def log_start(node: OneNode, topic: str) -> int:
    with node.connect() as connection:
        return offset_for(connection, topic, EARLIEST).offset


def delete_records(node: OneNode, topic: str, offset: int) -> int:
    with node.connect() as connection:
        wanted = [{"name": topic, "partitions": [{"partition_index": 0, "offset": offset}]}]
        return connection.ask("DeleteRecords", 2, topics=wanted, timeout_ms=30_000).topics[0].partitions[0].error_code


def test_duckdb_and_clickhouse_query_what_the_topic_had(start, store):
    node = start(store.settings())
    node.create_topic("audit", config={"retention.ms": "-1"})
    events = [{"key": "org_1", "value": json.dumps({"type": kind}), "timestamp": NOON + 123} for kind in ["login", "login", "logout"]]
    odd = [
        {"value": "plain text\né", "timestamp": NOON + DAY_MS, "headers": [("h", b"1"), ("h", b"\xff"), ("none", None)]},
        {"key": b"\xfe", "value": b"\x00\xff", "timestamp": NOON + DAY_MS},
        {"key": "gone", "value": None, "timestamp": NOON},
    ]
    send(node, "audit", events + odd)
    node.command("topics", "alter", "audit", "--config", "hanzo.archive=jsonl", "--config", "hanzo.archive.interval.ms=100")
    lines = wait_for_archived(store, "audit", 6)
    assert [key.split("/")[2] for key in store.keys("archive/audit/")] == ["date=2025-12-01", "date=2025-12-02"]
    assert {**lines[0], "topic_id": ""} == {
        "topic": "audit", "topic_id": "", "partition": 0, "offset": 0, "timestamp": "2025-12-01T12:00:00.123Z",
        "key": "org_1", "key_base64": None, "value": '{"type": "login"}', "value_base64": None, "headers": [],
    }  # fmt: skip
    assert [tuple(header.values()) for header in lines[3]["headers"]] == [("h", "1", None), ("h", None, "/w=="), ("none", None, None)]
    assert values(lines[3:]) == ["plain text\né", None, None]
    assert [base64.b64decode(lines[4][field]) for field in ("key_base64", "value_base64")] == [b"\xfe", b"\x00\xff"]
    assert lines[5]["value_base64"] is None

    expected = [["2025-12-01", "login", 2], ["2025-12-01", "logout", 1], ["2025-12-02", "", 3]]
    kind = "coalesce(try_cast(value AS JSON)->>'type', '')"
    assert duckdb(store, f"SELECT date, {kind}, count(*) FROM {duckdb_source('audit')} GROUP BY ALL ORDER BY ALL") == expected
    kind = "ifNull(JSONExtractString(value, 'type'), '')"
    assert (
        clickhouse(f"SELECT date, {kind}, toInt32(count()) FROM {clickhouse_source(store, 'audit')} GROUP BY ALL ORDER BY ALL") == expected
    )

    wait_for_group_offset(node, "audit", 6)
    wait_for(lambda: metric(node.scrape(), "hanzo_archive_records_total", topic="audit") == 6, 30, "the records are counted")
    assert metric(node.scrape(), "hanzo_archive_objects_total", topic="audit") == 2
    assert metric(node.scrape(), "hanzo_archive_bytes_total", topic="audit") == sum(store.sizes("archive/audit/").values())


def test_the_manuals_statement_writes_every_record_to_parquet(start, directory):
    node = start(directory.settings())
    node.create_topic("audit_log", config=ARCHIVED | {"retention.ms": "-1"})
    # More plain records than DuckDB samples come before the first one with a key, headers or binary data.
    send(node, "audit_log", [json.dumps({"id": number}) for number in range(25_000)], timestamp=NOON + 123)
    odd = [{"key": b"\xfe", "value": b"\x00\xff", "headers": [("h", b"1"), ("h", b"\xff")]}, {"key": "gone", "value": None}]
    send(node, "audit_log", odd, timestamp=NOON + DAY_MS)
    lines = wait_for_archived(directory, "audit_log", 25_002)

    [statement] = re.findall(r"```sql\n(COPY .*?)```", (REPOSITORY / "docs/archive.md").read_text(), re.DOTALL)
    columns = "* EXCLUDE (date) REPLACE (strftime(timestamp, '%Y-%m-%dT%H:%M:%S.%gZ') AS timestamp)"
    rows = duckdb(directory, f"{statement} SELECT date, {columns} FROM 'audit_log_parquet/*/*.parquet' ORDER BY \"offset\"")

    assert rows == [[line["timestamp"][:10], *line.values()] for line in lines]


def test_only_committed_transactions_are_archived(start, directory):
    node = start(directory.settings())
    node.create_topic("paid", config=ARCHIVED)
    producer = Producer({**node.client(), "transactional.id": "payments", "compression.type": "zstd", "log_level": 0})
    producer.init_transactions(60)
    for value, end in [("aborted", producer.abort_transaction), ("committed", producer.commit_transaction), ("open", None)]:
        producer.begin_transaction()
        producer.produce("paid", value)
        assert producer.flush(60) == 0
        if end:
            end(60)
    send(node, "paid", ["behind the open one"])
    wait_for_group_offset(node, "paid", 4)
    assert values(archived(directory, "paid")) == ["committed"]
    producer.abort_transaction(60)
    wait_for_group_offset(node, "paid", 7)
    assert values(archived(directory, "paid")) == ["committed", "behind the open one"]


def test_nothing_is_deleted_or_compacted_while_the_store_is_away(start, store):
    node = start(store.settings())
    node.expect_complaint("object store")
    expiring = {"retention.ms": "1", "segment.ms": "1"}
    compacted = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0", "max.compaction.lag.ms": "1"}
    for name, config in [
        ("expiring", expiring | ARCHIVED),
        ("compacted", compacted | ARCHIVED),
        ("witness", expiring),
        ("compacted_witness", compacted),
    ]:
        node.create_topic(name, config=config)
    wait_for_group_offset(node, "expiring", 0)
    wait_for(lambda: any("using the object store" in line for line in node.brokers[1].log_lines()), 60, "the store is claimed")
    store.stop()
    versions = ["v1", "v2", "v3"]
    for version in versions:
        for name in ["expiring", "compacted", "witness", "compacted_witness"]:
            send(node, name, [version], key="k")
    # The group only reports: an offset ahead of the archive releases nothing, and is corrected.
    node.command("groups", "reset-offsets", "hanzo-archive", "--topic", "expiring", "--to-latest", "--execute")
    wait_for(lambda: log_start(node, "witness") == 3, 60, "retention has run")
    wait_for(
        lambda: any("compacted_witness" in line and "compacted " in line for line in node.brokers[1].log_lines()), 60, "compaction has run"
    )
    wait_for(lambda: archive_lag(node) > 0 and problems(node), 60, "the outage is reported", every=0.2)
    assert metric(node.scrape(), "hanzo_archive_pending_records", topic="expiring") == 3
    assert delete_records(node, "expiring", 1) == POLICY_VIOLATION
    assert "not archived yet" in node.refusal("topics", "purge", "expiring", "--yes")
    assert "cleanup.policy" not in node.refusal("topics", "purge", "expiring", "--yes")
    assert node.refusal("topics", "purge", "compacted", "--yes").rstrip().endswith("its cleanup.policy does not include delete")
    node.kill()
    node.start()
    send(node, "witness", ["after the restart"])
    wait_for(lambda: log_start(node, "witness") == 4, 60, "retention has run again")
    assert log_start(node, "expiring") == 0
    wait_for_group_offset(node, "expiring", 0)

    store.start()
    assert values(wait_for_archived(store, "expiring", 3)) == versions
    assert values(wait_for_archived(store, "compacted", 3)) == versions
    wait_for(lambda: log_start(node, "expiring") == 3, 60, "retention goes on")
    assert delete_records(node, "expiring", 3) == 0
    wait_for(lambda: archive_lag(node) == 0 and not problems(node), 60, "the outage is over", every=0.2)


def test_after_a_crash_the_object_that_is_there_counts_unless_it_is_damaged(start, bucket):
    node = start(bucket.settings())
    node.expect_complaint("object store|archive of events-0 failed")
    node.create_topic("events", config=ARCHIVED | {"retention.ms": "-1"})
    bucket.hang_after_storing(".jsonl.gz")
    send(node, "events", ["stored, but not committed"], timestamp=NOON)
    wait_for_archived(bucket, "events", 1)
    node.kill()
    [key] = bucket.keys("archive/events/")
    intact = bucket.read(key)
    bucket.write(key, gzip.compress(b"not a record\n"))
    bucket.start()
    node.start()
    send(node, "events", ["later"], timestamp=NOON)
    wait_for(
        lambda: any(f"{key.removeprefix('archive/')} is damaged" in problem for problem in problems(node)),
        60,
        "the damage is reported",
        every=0.2,
    )
    assert bucket.keys("archive/events/") == [key]
    bucket.write(key, intact)
    assert values(wait_for_archived(bucket, "events", 2)) == ["stored, but not committed", "later"]
    assert len(bucket.keys("archive/events/")) == 2
    wait_for(lambda: not problems(node), 60, "the problem is gone", every=0.2)


def test_the_archive_outlasts_its_key_and_its_topic(start, directory, tmp_path):
    elsewhere = Directory(tmp_path / "elsewhere")
    node = start(directory.settings() | {"hanzo.archive.url": elsewhere.url})
    node.create_topic("events", config=ARCHIVED)
    send(node, "events", ["first"])
    wait_for_group_offset(node, "events", 1)
    node.command("topics", "alter", "events", "--config", "hanzo.archive=off")
    send(node, "events", ["while off"])
    node.command("topics", "alter", "events", "--config", "hanzo.archive=jsonl")
    wait_for_group_offset(node, "events", 2)
    node.command("topics", "delete", "events", "--yes")
    node.create_topic("events", config=ARCHIVED)
    send(node, "events", ["second topic"])
    lines = wait_for_archived(elsewhere, "events", 3, prefix="")
    assert sorted((line["offset"], line["value"]) for line in lines) == [(0, "first"), (0, "second topic"), (1, "while off")]
    assert directory.keys("archive/") == []


def test_members_that_join_later_stop_only_the_report(start, directory):
    node = start(directory.settings())
    node.create_topic("events", config=ARCHIVED)
    member = join(node, "hanzo-archive", "events")
    send(node, "events", ["one"])
    wait_for_archived(directory, "events", 1)
    wait_for(lambda: "archive-group" in [note["kind"] for note in status(node)["notes"]], 60, "the members are reported", every=0.2)
    member.close()
    send(node, "events", ["two"])
    wait_for_group_offset(node, "events", 2)
    wait_for(lambda: "archive-group" not in [note["kind"] for note in status(node)["notes"]], 60, "the note is gone", every=0.2)


def test_the_catalog_archives_audit_log_where_there_is_a_store(start, directory, tmp_path):
    standard = [str(REPOSITORY / "config/topics.yaml"), "--only", "topics", "--replication", "1"]
    own = tmp_path / "own.yaml"
    own.write_text("topics: {orders: {archive: jsonl}}")
    node = start({})
    assert "hanzo.archive" not in node.command("apply", *standard)
    assert "set hanzo.store.url" in node.refusal("apply", str(own))
    assert "set hanzo.store.url" in node.refusal("topics", "alter", "audit_log", "--config", "hanzo.archive=jsonl")

    node.stop()
    node.brokers[1].settings |= directory.settings()
    node.start()
    assert re.search(r"~ topic audit_log: hanzo.archive .*jsonl, hanzo.archive.group .*audit-archive", node.command("apply", *standard))
    assert "hanzo.archive" not in node.command("plan", *standard)
    node.command("apply", str(own))
    wait_for_group_offset(node, "audit_log", 0, "audit-archive")
    exported = json.loads(node.command("export", "--only", "topics", "--output", "json"))["topics"]
    assert (exported["audit_log"]["archive"], exported["orders"]["archive"]) == ({"group": "audit-archive"}, "jsonl")
    assert "internal topic" in node.refusal("topics", "alter", "__consumer_offsets", "--config", "hanzo.archive=jsonl")

    node.stop()
    del node.brokers[1].settings["hanzo.store.url"]
    node.start()
    wait_for(
        lambda: [problem["kind"] for problem in status(node)["problems"]] == ["archive-without-store"], 60, "the missing store is reported"
    )


@pytest.mark.long
def test_the_offsets_of_the_group_never_expire(start, directory):
    node = start(directory.settings() | {"offsets.retention.minutes": "1", "offsets.retention.check.interval.ms": "500"})
    node.create_topic("events", config=ARCHIVED)
    send(node, "events", ["one"])
    wait_for_group_offset(node, "events", 1)
    node.command("topics", "alter", "events", "--config", "hanzo.archive=off")
    node.command("groups", "reset-offsets", "witness", "--topic", "events", "--to-latest", "--execute")
    wait_for(lambda: group_offset(node, "events", "witness") < 0, 180, "an ordinary offset has expired", every=1)
    assert group_offset(node, "events") == 1


@pytest.mark.long
def test_a_full_object_does_not_wait_for_the_interval(start, bucket):
    node = start(bucket.settings())
    node.create_topic("bulk", config={"hanzo.archive": "jsonl", "hanzo.archive.interval.ms": str(DAY_MS), "retention.ms": "-1"})
    wait_for_group_offset(node, "bulk", 0)
    records = [random.Random(number).randbytes(50_000).hex() + "." * 400_000 for number in range(150)]
    send(node, "bulk", records, timestamp=NOON)
    lines = wait_for_archived(bucket, "bulk", 134)
    assert values(lines) == records[: len(lines)]
    sizes = [len(gzip.decompress(bucket.read(key))) for key in bucket.keys("archive/bulk/")]
    assert max(sizes) < (64 << 20) + 501_000
