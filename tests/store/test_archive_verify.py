"""`archive verify`: what it finds in a changed archive, what it leaves unproven, and its digest file."""

import gzip
import hashlib
import json
import re
import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest
from confluent_kafka import Producer

from lib.archive import ARCHIVED, archived, send, wait_for_group_offset
from lib.broker import release_binary, wait_for
from lib.object_store import Directory, ObjectStore
from lib.production import Deployment, OneNode, ProductionCluster, deployed
from lib.secrets import STORE_ENVIRONMENT
from lib.tiered import first_local_offset

DAY_MS = 86_400_000
NOON = 1_764_590_400_000  # 2025-12-01T12:00:00Z
SETTINGS = {
    "log.retention.check.interval.ms": "100",
    "log.cleaner.backoff.ms": "100",
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "100",
    "hanzo.backup.interval.ms": "0",
}
KEPT = ARCHIVED | {"retention.ms": "-1"}
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0", "max.compaction.lag.ms": "1"}
COMPLETE, DIFFERENT, UNPROVEN = 0, 5, 6
LOG, DIGEST = "matches-log", "matches-digest"


@dataclass
class Archive:
    """The archive of one topic."""

    deployment: Deployment
    store: ObjectStore
    topic: str
    digests: Path

    def create(self, config: dict[str, str] | None = None, partitions: int = 1) -> None:
        self.deployment.create_topic(self.topic, partitions, config=KEPT | (config or {}))

    def write(self, day: int, count: int, end: int, key: str | None = None) -> None:
        """Adds one object, and waits until the archive has reached `end`."""
        # One batch, so that the archive sees all records at once.
        producer = Producer({**self.deployment.client(), "linger.ms": 60_000, "log_level": 0})
        producer.list_topics(self.topic, 60)
        for number in range(count):
            producer.produce(self.topic, f"day {day} record {number}", key, partition=0, timestamp=NOON + day * DAY_MS)
        assert producer.flush(60) == 0
        self.wait(end)

    def fill(self) -> list[str]:
        """Creates the topic with 310 records in the objects of three days, and returns their keys."""
        self.create()
        for day, count, end in [(0, 100, 100), (1, 100, 200), (2, 110, 310)]:
            self.write(day, count, end)
        return self.keys()

    def wait(self, end: int) -> None:
        wait_for_group_offset(self.deployment, self.topic, end)

    def keys(self) -> list[str]:
        return self.store.keys(f"archive/{self.topic}/")

    def edit(self, key: str, change: Callable[[list[bytes]], list[bytes]]) -> None:
        lines = gzip.decompress(self.store.read(key)).splitlines(keepends=True)
        self.store.write(key, gzip.compress(b"".join(change(lines))))

    def configure(self, **config: str) -> None:
        for key, value in config.items():
            self.deployment.command("configs", "alter", "--topic", self.topic, "--set", f"{key.replace('_', '.')}={value}", "--yes")

    def log_offsets(self) -> list[int]:
        printed = self.deployment.run("consume", self.topic, "-e", "--read-committed", "--show", "offset").stdout
        return [int(re.findall(r"\d+", line)[0]) for line in printed.splitlines()]

    def expire_log(self) -> None:
        self.configure(retention_ms="1")

        def is_empty() -> bool:
            [offsets] = json.loads(self.deployment.command("topics", "offsets", self.topic, "-o", "json"))
            return offsets["earliest"] == offsets["latest"]

        wait_for(is_empty, 60, "retention has emptied the log", every=0.1)
        self.configure(retention_ms="-1")

    def run(self, *flags: str | Path, **options) -> subprocess.CompletedProcess[str]:
        config = self.digests.with_name("server.properties")
        config.write_text("".join(f"{key}={value}\n" for key, value in self.store.settings().items()))
        return self.deployment.run("archive", "verify", self.topic, "--config", str(config), *map(str, flags), **options)

    def report(self, status: int, *flags: str | Path, **options) -> dict:
        done = self.run(*flags, "--output", "json", **options)
        assert done.returncode == status, done.stdout + done.stderr
        report = json.loads(done.stdout)
        assert report["status"] == {COMPLETE: "complete", DIFFERENT: "different", UNPROVEN: "unproven"}[status]
        return report

    def verify(self, status: int, *flags: str | Path, **options) -> list[tuple[int, int, str]]:
        ranges = self.report(status, *flags, **options)["ranges"]
        return [(found["first_offset"], found["last_offset"], found["status"]) for found in ranges]

    def with_digests(self, status: int, *flags: str) -> list[tuple[int, int, str]]:
        return self.verify(status, "--digests", self.digests, *flags)

    def differences(self, *flags: str | Path) -> list[str]:
        return [found["detail"] for found in self.report(DIFFERENT, *flags)["ranges"] if found["status"] == "different"]


@pytest.fixture(scope="module")
def node_and_store(tmp_path_factory):
    store = Directory(tmp_path_factory.mktemp("store"))
    with deployed(OneNode(tmp_path_factory.mktemp("node"), SETTINGS | store.settings())) as node:
        node.start()
        yield node, store


@pytest.fixture
def archive(node_and_store, topic_name, tmp_path) -> Archive:
    node, store = node_and_store
    return Archive(node, store, topic_name(), tmp_path / "digests")


def write_transactions(archive: Archive) -> Producer:
    """Offsets 0 and 4 are committed, 2 is aborted, 1, 3 and 5 are markers, and 6 is in an open transaction."""
    producer = Producer({**archive.deployment.client(), "transactional.id": archive.topic, "compression.type": "zstd", "log_level": 0})
    producer.init_transactions(60)
    for number, end in enumerate([producer.commit_transaction, producer.abort_transaction, producer.commit_transaction, None]):
        producer.begin_transaction()
        producer.produce(archive.topic, b"\xff value", f"key {number}", partition=0, headers=[("h", b"\xfe"), ("none", None)])
        assert producer.flush(60) == 0
        if end:
            end(60)
    archive.wait(6)
    return producer


def test_a_deleted_object_and_a_removed_line_are_found(archive):
    first, second, _ = archive.fill()
    assert archive.verify(COMPLETE) == [(0, 309, LOG)]

    archive.store.delete(first)
    archive.edit(second, lambda lines: lines[:57] + lines[58:])

    assert len(archived(archive.store, archive.topic)) == 209
    assert archive.verify(DIFFERENT) == [(0, 99, "different"), (100, 199, "different"), (200, 309, LOG)]
    assert [found["object"] for found in archive.report(DIFFERENT)["ranges"]] == [None, second.removeprefix("archive/"), None]
    table = archive.run().stdout
    assert re.search(r"0 +0 +99 +0 +different +100 missing records, the first at offset 0\n", table)
    assert re.search(r"0 +100 +199 +99 +different +1 missing record, at offset 157\n", table)
    assert table.endswith("has DIFFERENCES\n")


def test_changes_at_the_end_and_within_a_record_are_found(archive):
    first, second, third = archive.fill()
    archive.edit(first, lambda lines: lines[:-1])
    archive.edit(second, lambda lines: [line.replace(b'record 7"', b'record 8"') for line in lines])
    archive.store.delete(third)

    assert archive.differences() == [
        "1 missing record, at offset 99",
        "1 altered record, at offset 107",
        "110 missing records, the first at offset 200",
    ]


def test_damaged_repeated_and_foreign_objects_are_findings(archive):
    first, second, third = archive.fill()
    archive.store.write(first, archive.store.read(first)[:-20])
    copy, foreign = second.replace("2025-12-02", "2025-12-09"), f"archive/{archive.topic}/date=2025-12-03/extra.jsonl.gz"
    archive.store.write(copy, archive.store.read(second))
    archive.store.write(foreign, archive.store.read(third))
    archive.store.write(f"archive/{archive.topic}/README.txt", b"no query reads this")

    problems = {f"archive/{found['key']}": found["problem"] for found in archive.report(DIFFERENT)["bad_objects"]}

    assert problems.pop(first).startswith("is damaged")
    assert problems == {copy: "overlaps an earlier object; repeated offsets: 100", foreign: "has a name that no broker writes"}
    assert archive.verify(DIFFERENT) == [(0, 99, "different"), (100, 309, LOG)]


def test_aborted_records_are_no_gaps_but_must_not_be_archived(archive):
    archive.create()
    producer = write_transactions(archive)
    assert archive.verify(COMPLETE) == [(0, 5, LOG)]

    key = archive.keys()[0]
    archive.edit(key, lambda lines: [lines[0], lines[0].replace(b'"offset":0', b'"offset":2'), *lines[1:]])
    assert archive.differences() == ["1 uncommitted record, at offset 2"]
    producer.abort_transaction(60)


def test_after_retention_only_digests_prove_the_archive(archive):
    archive.create()
    write_transactions(archive).commit_transaction(60)
    archive.wait(8)
    assert archive.with_digests(COMPLETE, "--save") == [(0, 7, LOG)]
    archive.expire_log()
    archive.write(0, 10, 18)

    assert archive.verify(UNPROVEN) == [(0, 7, "unproven"), (8, 17, LOG)]
    assert archive.with_digests(COMPLETE, "--save") == [(0, 7, DIGEST), (8, 17, LOG)]

    # Without the digests, this looks like one more aborted transaction.
    [key] = [key for key in archive.keys() if key.endswith(f"-{0:020}.jsonl.gz")]
    archive.store.delete(key)
    assert archive.verify(UNPROVEN) == [(0, 7, "unproven"), (8, 17, LOG)]
    saved = archive.digests.read_text()
    [difference] = archive.differences("--digests", archive.digests, "--save", "--accept-unproven")
    assert difference.startswith("the saved digest has a record count of")
    assert archive.digests.read_text() == saved


def test_digests_are_those_of_sha256sum_and_only_of_ranges_that_match(archive):
    first, second, third = archive.fill()
    intact = archive.store.read(second)
    archive.edit(second, lambda lines: lines[1:])
    topic_id = archive.report(DIFFERENT, "--digests", archive.digests, "--save")["topic_id"]

    def line(key: str, offsets: str) -> str:
        return f"{topic_id} 0 {offsets} log {hashlib.sha256(gzip.decompress(archive.store.read(key))).hexdigest()}"

    saved = archive.digests.read_text().splitlines()
    assert (saved[3], saved[-2]) == (line(first, "0 99 100 2025-12-01"), line(third, "200 309 110 2025-12-03"))
    assert len(saved) == 6

    archive.store.write(second, intact)
    assert archive.report(COMPLETE, "--digests", archive.digests, "--save")["digests_added"] == 1
    assert archive.digests.read_text().splitlines()[4] == line(second, "100 199 100 2025-12-02")

    archive.expire_log()
    archive.edit(third, lambda lines: [*lines[:-1], lines[-1].replace(b"day 2", b"day 3")])
    assert archive.differences("--digests", archive.digests) == ["the saved digest has other content"]


def test_unproven_ranges_are_saved_only_on_request(archive):
    first, *_ = archive.fill()
    with archive.deployment.connect() as connection:
        wanted = [{"name": archive.topic, "partitions": [{"partition_index": 0, "offset": 150}]}]
        assert connection.ask("DeleteRecords", 2, topics=wanted, timeout_ms=30_000).topics[0].partitions[0].error_code == 0

    for _ in range(2):
        assert archive.with_digests(UNPROVEN, "--save") == [(0, 149, "unproven"), (150, 309, LOG)]
    archive.with_digests(UNPROVEN, "--save", "--accept-unproven")

    assert archive.with_digests(COMPLETE) == [(0, 149, DIGEST), (150, 309, LOG)]
    assert "it was unproven when the digest was saved" in archive.run("--digests", archive.digests).stdout
    archive.edit(first, lambda lines: lines[:5] + lines[6:])
    assert archive.with_digests(DIFFERENT)[0] == (0, 99, "different")


def test_records_that_were_compacted_since_are_no_finding(archive):
    archive.create(COMPACTED | {"hanzo.archive.interval.ms": "1"})
    for day in range(3):
        archive.write(day, 5, 5 * day + 5, key="same")
    wait_for(lambda: min(archive.log_offsets(), default=0) >= 9, 60, "the first object's records are compacted", every=0.2)

    # The last object matches the log until its records are compacted too.
    found, *rest = archive.report(COMPLETE, "--digests", archive.digests, "--save")["ranges"]
    assert found["status"] == "compacted"
    assert [(other["first_offset"], other["status"]) for other in rest] in [[], [(10, LOG)]]
    assert found["records"] + sum(other["records"] for other in rest) == 15
    assert found["detail"].startswith("records compacted since")
    saved = archive.report(COMPLETE, "--digests", archive.digests)["ranges"][0]
    assert (saved["status"], saved["detail"]) == (DIGEST, "it was unproven when the digest was saved")

    # The log can no longer tell that this line is missing, and must not claim that nothing is.
    archive.edit(archive.keys()[0], lambda lines: lines[:2] + lines[3:])
    edited, *rest = archive.verify(UNPROVEN)
    assert edited == (0, 4, "unproven")
    assert rest in [[(5, 14, "compacted")], [(5, 9, "compacted"), (10, 14, LOG)]]
    assert archive.differences("--digests", archive.digests) == ["the saved digest has a record count of 5"]

    archive.configure(cleanup_policy="delete")
    assert archive.report(UNPROVEN)["ranges"][0]["detail"].startswith("archived records that the log lacks")


def test_markers_are_no_gaps_in_a_compacted_topic(archive):
    archive.create({"cleanup.policy": "compact"})
    producer = write_transactions(archive)

    assert archive.verify(COMPLETE) == [(0, 5, LOG)]
    producer.abort_transaction(60)


def test_offsets_of_dead_letters_are_no_gaps(archive):
    node = archive.deployment
    node.rest().register(f"{archive.topic}-value", {"type": "object"}, "JSON")
    node.create_topic("dead_letter")
    archive.create({"hanzo.validation": "dead_letter"})
    send(node, archive.topic, ["{}", "invalid", "{}"])
    archive.wait(3)

    assert [line["offset"] for line in archived(archive.store, archive.topic)] == [0, 2]
    assert archive.verify(COMPLETE) == [(0, 2, LOG)]


@pytest.mark.parametrize("evidence", ["log", "digests"])
def test_only_a_prefix_that_is_declared_expired_may_be_missing(archive, evidence):
    first, second, _ = archive.fill()
    flags, matches = ((), LOG) if evidence == "log" else (("--digests", archive.digests), DIGEST)
    if evidence == "digests":
        archive.with_digests(COMPLETE, "--save")
        archive.expire_log()

    archive.store.delete(first)
    archive.verify(DIFFERENT, *flags)
    declarations = [("--expired-before", "2025-12-02"), ("--expired-before", "2025-12-02T06:00:00Z"), ("--expired-below", "0:100")]
    for declaration in declarations:
        assert archive.verify(COMPLETE, *flags, *declaration) == [(0, 99, "expired"), (100, 309, matches)]

    archive.store.delete(second)
    for declaration in (declarations[0], declarations[2]):
        assert archive.verify(DIFFERENT, *flags, *declaration) == [(0, 99, "expired"), (100, 199, "different"), (200, 309, matches)]


def test_a_digest_expires_only_with_its_whole_day(archive):
    first, *_ = archive.fill()
    archive.with_digests(COMPLETE, "--save")
    archive.expire_log()
    archive.store.delete(first)

    assert archive.with_digests(DIFFERENT, "--expired-before", "2025-12-01T23:00:00Z") == [(0, 99, "different"), (100, 309, DIGEST)]
    assert "nothing was compared" in archive.run("--digests", archive.digests, "--expired-before", "2026-01-01").stdout


def test_an_object_that_was_moved_to_another_date_is_found(archive):
    _, second, _ = archive.fill()
    archive.with_digests(COMPLETE, "--save")
    moved = second.replace("2025-12-02", "2020-01-01")
    archive.store.write(moved, archive.store.read(second))
    archive.store.delete(second)

    problem = {"key": moved.removeprefix("archive/"), "problem": "had another date when its digest was saved"}
    assert archive.report(DIFFERENT, "--digests", archive.digests)["bad_objects"] == [problem]


def test_a_time_does_not_excuse_a_prefix_of_unknown_age(archive):
    first, second, _ = archive.fill()
    archive.expire_log()
    archive.store.delete(first)
    archive.store.write(second, b"as unreadable as an object in Glacier")

    assert archive.verify(UNPROVEN, "--expired-before", "2025-12-03") == [(0, 199, "expired"), (200, 309, "unproven")]
    archive.store.delete(second)
    assert archive.verify(UNPROVEN, "--expired-before", "2025-11-01") == [(0, 309, "unproven")]


def test_each_topic_id_of_a_recreated_topic_is_verified(archive):
    first, *_ = archive.fill()
    archive.with_digests(COMPLETE, "--save")
    archive.deployment.command("topics", "delete", archive.topic, "--yes")
    assert archive.with_digests(COMPLETE) == [(0, 309, DIGEST)]

    archive.create()
    archive.write(5, 20, 20)
    assert sorted(archive.verify(UNPROVEN)) == [(0, 19, LOG), (0, 309, "unproven")]
    assert sorted(archive.with_digests(COMPLETE, "--save")) == [(0, 19, LOG), (0, 309, DIGEST)]
    assert archive.run().stdout.count("(deleted)") == 1

    archive.store.delete(first)
    assert sorted(archive.with_digests(DIFFERENT)) == [(0, 19, LOG), (0, 99, "different"), (100, 309, DIGEST)]


def test_records_that_wait_for_the_archive_are_no_finding(archive):
    archive.create()
    archive.write(0, 10, 10)
    archive.configure(hanzo_archive="off")
    send(archive.deployment, archive.topic, ["not archived"] * 5)
    assert archive.with_digests(COMPLETE, "--save") == [(0, 9, LOG), (10, 14, "pending")]

    archive.deployment.command("groups", "delete-offsets", "hanzo-archive", "--topic", archive.topic)
    assert archive.with_digests(UNPROVEN, "--save", "--accept-unproven") == [(0, 9, LOG), (10, 14, "unproven")]

    archive.configure(hanzo_archive="jsonl")
    archive.wait(15)
    assert archive.with_digests(COMPLETE) == [(0, 14, LOG)]


def test_producers_and_retention_during_a_run_cause_no_difference(archive):
    archive.create({"retention.bytes": "1", "segment.ms": "1", "hanzo.archive.interval.ms": "1"})
    producer = Producer({**archive.deployment.client(), "log_level": 0})

    def produce() -> None:
        for _ in range(300):
            producer.produce(archive.topic, "value")
            assert producer.flush(60) == 0
            time.sleep(0.01)

    with ThreadPoolExecutor() as threads:
        producing = threads.submit(produce)
        while not producing.done():
            done = archive.run("--digests", archive.digests, "--save")
            assert done.returncode in (COMPLETE, UNPROVEN), done.stdout + done.stderr
        producing.result()

    archive.wait(300)
    archive.run("--digests", archive.digests, "--save", "--accept-unproven")
    assert sum(found["records"] for found in archive.report(COMPLETE, "--digests", archive.digests)["ranges"]) == 300


def test_tiered_records_are_compared_too(archive):
    archive.create({"remote.storage.enable": "true", "local.retention.bytes": "1", "segment.bytes": str(1 << 20)})
    send(archive.deployment, archive.topic, [f"{number} " + "x" * 10_000 for number in range(400)])
    archive.wait(400)
    wait_for(lambda: first_local_offset(archive.deployment.brokers[1], archive.topic) > 100, 60, "the first records are only tiered")
    assert archive.verify(COMPLETE) == [(0, 399, LOG)]

    archive.edit(archive.keys()[0], lambda lines: [lines[0].replace(b"xx", b"xy", 1), *lines[1:]])
    assert archive.differences() == ["1 altered record, at offset 0"]


def test_a_damaged_or_foreign_digest_file_is_refused_and_kept(archive):
    archive.fill()
    archive.with_digests(COMPLETE, "--save")
    intact = archive.digests.read_text()
    lines = intact.splitlines(keepends=True)[:-1]

    def sealed(*lines: str) -> str:
        return "".join(lines) + f"end {hashlib.sha256(''.join(lines).encode()).hexdigest()}\n"

    for text, message in [
        ("", "was not written by 'archive verify'"),
        ("bootstrap.servers=localhost:9092\n", "was not written by 'archive verify'"),
        (intact.replace("digests 1", "digests 2"), "has version 2"),
        (intact.replace(" 0 99 100 ", " 0 99 101 "), "is damaged"),
        ("".join(lines), "is damaged"),
        (lines[0], "is damaged"),
        (sealed(*lines, lines[3]), "line 7 overlaps an earlier range"),
        (sealed(*lines[:3], lines[3].replace(" 0 99 ", " 99 0 ")), "line 4 is invalid"),
        (sealed(lines[0], "cluster other\n", *lines[2:]), "belongs to cluster other"),
        (sealed(*lines[:2], "topic other\n", *lines[3:]), "belongs to topic other"),
    ]:
        archive.digests.write_text(text)
        done = archive.run("--digests", archive.digests, "--save")
        assert (done.returncode, done.stdout) == (2, ""), text
        assert message in done.stderr
        assert archive.digests.read_text() == text

    archive.digests.write_bytes(intact.replace("\n", "\r\n").encode("utf-8-sig"))
    assert archive.with_digests(COMPLETE) == [(0, 309, LOG)]


def test_errors_have_their_own_exit_statuses(archive, tmp_path):
    def check(status: int, message: str, *flags: str | Path) -> str:
        done = archive.run(*flags)
        assert done.returncode == status, done.stdout + done.stderr
        assert message in done.stderr
        return done.stdout

    check(2, "does not exist, and")
    archive.create({"hanzo.archive": "off"})
    check(2, "is not archived, and")
    archive.configure(hanzo_archive="jsonl")
    archive.write(0, 1, 1)

    check(2, "does not exist; --save creates it", "--digests", archive.digests)
    check(2, "--digests <FILE>", "--save")
    check(2, "write PARTITION:OFFSET", "--expired-below", "100")
    check(2, "has no partition 1", "--expired-below", "1:0")
    check(2, "given twice", "--expired-below", "0:0,0:1")
    check(2, "ends at offset 1", "--expired-below", "0:2")
    check(2, "is not a time", "--expired-before", "soon")
    check(4, "is missing", "--set", f"hanzo.store.url=file://{tmp_path}/unmounted")
    assert not (tmp_path / "unmounted").exists()
    assert "is complete" in check(1, "saving the digests", "--digests", tmp_path / "unmounted/digests", "--save")

    done = subprocess.run([release_binary(), "archive", "verify", archive.topic], check=False, capture_output=True, text=True, timeout=60)
    assert done.returncode == 2
    assert "hanzo.store.url is not set" in done.stderr


def test_a_login_with_three_permissions_verifies_a_bucket_and_only_reads(minio, tmp_path, monkeypatch):
    for name, value in STORE_ENVIRONMENT.items():
        monkeypatch.setenv(name, value)
    bucket = minio.bucket()
    with deployed(ProductionCluster(tmp_path / "cluster", SETTINGS | bucket.settings())) as cluster:
        cluster.start()
        archive = Archive(cluster, bucket, "audit_log", tmp_path / "digests")
        archive.create(partitions=2)
        write_transactions(archive).commit_transaction(60)
        send(cluster, archive.topic, ["other partition"], partition=1)
        archive.wait(8)
        wait_for_group_offset(cluster, archive.topic, 1, partition=1)

        user, stranger = cluster.new_user(), cluster.non_owner(archive.topic)
        for resource, name, operation in [
            ("--topic", archive.topic, "Read"),
            ("--topic", archive.topic, "DescribeConfigs"),
            ("--group", "hanzo-archive", "Describe"),
        ]:
            denied = archive.run(user=user)
            assert (denied.returncode, denied.stdout) == (1, "")
            assert "AUTHORIZATION_FAILED" in denied.stderr
            cluster.allow(user, resource, name, "--operation", operation)

        seen = len(bucket.requests)
        expected = [(0, 7, LOG), (0, 0, LOG)]
        assert archive.verify(COMPLETE, "--digests", archive.digests, "--save", user=user, broker=stranger) == expected
        assert {method for method, path in bucket.requests[seen:] if "archive" in path} == {"GET"}
        assert archive.report(COMPLETE, user=user, broker=stranger)["unreplayed_dead_letters"] is None

        cluster.kill(cluster.leader_of(archive.topic))
        assert archive.verify(COMPLETE, "--timeout", "60s", user=user, broker=stranger) == expected

        bucket.refuse(lambda request: (403, "AccessDenied") if request.path.endswith(".jsonl.gz") else None)
        denied = archive.run("--timeout", "60s", user=user, broker=stranger)
        assert (denied.returncode, denied.stdout) == (4, "")
