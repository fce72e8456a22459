"""`store check` passes on stores that work, and names each defect that a broker would meet only later (docs/object-storage.md)."""

import json
import re
import subprocess
import threading
from xml.etree import ElementTree

import pytest

from lib import archive, store_check
from lib.backups import CONTINUOUS, lose_volume, run, wait_for_tail
from lib.broker import REPOSITORY, wait_for
from lib.object_store import ENVIRONMENT
from lib.other_stores import SeaweedFs
from lib.production import OneNode, deployed
from lib.rehearsal import read
from lib.s3_gateway import UNANSWERED, Listings, Profile
from lib.uploads import HEARTBEAT, heartbeat

pytestmark = pytest.mark.timeout(300)
DENIED, NOT_IMPLEMENTED = (403, "AccessDenied"), (501, "NotImplemented")


def findings(store) -> dict[str, str]:
    return store_check.findings(store.settings(), ENVIRONMENT)


def test_a_store_that_works_passes_and_stays_empty(store, tmp_path):
    config = tmp_path / "server.properties"
    config.write_text("".join(f"{key}={value}\n" for key, value in store.settings().items()))
    done = store_check.run({}, ENVIRONMENT, "--config", config)

    assert (done.returncode, done.stderr) == (0, ""), done.stdout
    one, several, verdict = done.stdout.splitlines()[-3:]
    assert re.fullmatch(r"one request: [\d.]+ ms of latency, [\d.]+ MB/s up, [\d.]+ MB/s down", one)
    assert re.fullmatch(r"several requests: [\d.]+ MB/s up, enough to back up about [\d.]+ MB/s of records", several)
    assert verdict == "a broker can use this store"
    assert store.keys() == []


def test_minio_passes_with_versioning(bucket):
    versioning = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    assert bucket.minio.request("PUT", f"/{bucket.name}?versioning", versioning)[0] == 200
    assert store_check.findings(bucket.settings(direct=True), ENVIRONMENT) == {}


def test_minio_keeps_no_versions_of_the_key_that_the_manual_exempts(node_on, bucket):
    [pattern] = re.findall(r'--excluded-prefixes "(.*?)"', (REPOSITORY / "docs/object-storage.md").read_text())
    excluded = f"<ExcludedPrefixes><Prefix>{pattern}</Prefix></ExcludedPrefixes>"
    versioning = f"<VersioningConfiguration><Status>Enabled</Status>{excluded}</VersioningConfiguration>"
    assert bucket.minio.request("PUT", f"/{bucket.name}?versioning", versioning.encode())[0] == 200

    node = node_on(bucket, **CONTINUOUS)
    archive.send(node, node.create_topic("orders"), [b"one"])
    wait_for(lambda: HEARTBEAT in bucket.keys() and heartbeat(bucket)["count"] >= 5, 60, "several heartbeats")
    node.stop()

    listing = ElementTree.fromstring(bucket.minio.request("GET", f"/{bucket.name}?versions")[1])
    versions = [(entry.findtext("{*}Key"), entry.findtext("{*}VersionId")) for entry in listing.iterfind("{*}Version")]
    assert [version for version in versions if version[1] == "null" or "heartbeat" in version[0]] == [(f"stream/{HEARTBEAT}", "null")]
    assert sum("latest" in key for key, _ in versions) > 1


def test_the_lifecycle_rules_of_the_manual_give_each_object_one_time():
    [block] = re.findall(r"```json\n(.*?)```", (REPOSITORY / "docs/object-storage.md").read_text(), re.DOTALL)
    days = {rule["Filter"]["Prefix"]: rule["NoncurrentVersionExpiration"]["NoncurrentDays"] for rule in json.loads(block)["Rules"]}
    for key in ("tier/a", "backup/a", "archive/a", "claims/0", "cluster", "check=0/large"):
        assert [count for prefix, count in days.items() if f"stream/{key}".startswith(prefix)] == [7 if key == "tier/a" else 1]


def test_seaweedfs_passes(tmp_path):
    with SeaweedFs(tmp_path) as server:
        bucket = server.bucket()
        assert store_check.findings(bucket.settings(direct=True), ENVIRONMENT) == {}
        assert bucket.keys() == []


def test_latency_and_occasional_errors_are_no_defect(bucket):
    bucket.respond_like(Profile(throttled=0.03, stalled=0))
    assert findings(bucket) == {}


@pytest.mark.parametrize("key", ["deleted", "replaced", "race-0", "ranges"])
def test_a_write_that_the_store_delays_does_not_outlive_the_cleanup(bucket, key):
    """SeaweedFS queues the losers of a race for seconds, and carries them out even if the client has disconnected."""
    is_cleaned_up = threading.Event()
    first = iter(range(1))

    def delay(request) -> set[str]:
        if re.search(r"prefix=stream%2Fcheck%3D\w+%2F$", request.path):
            is_cleaned_up.set()
        if request.method == "PUT" and request.path.endswith(f"/{key}") and next(first, None) is not None:
            # Only a check that goes on without this write ends the wait early.
            is_cleaned_up.wait(6)
        return set()

    bucket.drop_headers(delay)
    assert findings(bucket) == {}

    bucket.stop()
    assert is_cleaned_up.is_set()
    assert bucket.keys() == []


def test_a_lost_write_is_sent_again(bucket):
    losses = iter([UNANSWERED])
    bucket.refuse(lambda request: next(losses, None) if "if-none-match" in request.headers else None)

    assert findings(bucket) == {}
    assert next(losses, None) is None


REFUSALS = {
    "multipart": (lambda it: "?uploads" in it.path, NOT_IMPLEMENTED, {"multipart": "failed", "abort": "warning"}),
    "delete": (lambda it: it.method == "DELETE", DENIED, {"delete": "failed"}),
    "write": (lambda it: it.method == "PUT", DENIED, {"delete": "failed"}),
    "above 1 MiB": (
        lambda it: int(it.headers.get("content-length", 0)) > 1 << 20,
        (413, ""),
        {"large-put": "failed", "multipart": "failed"},
    ),
    "conditions": (lambda it: "if-none-match" in it.headers, NOT_IMPLEMENTED, {"conditional-create": "failed"}),
    "suffixes": (lambda it: it.headers.get("range", "").startswith("bytes=-"), NOT_IMPLEMENTED, {"ranges": "failed"}),
    "listings": (lambda it: "prefix=" in it.path, DENIED, {"listing": "failed"}),
    "everything": (lambda _: True, DENIED, {"access": "failed"}),
    "abort": (lambda it: it.method == "DELETE" and "uploadId" in it.path, DENIED, {"abort": "warning"}),
    "copy": (lambda it: "x-amz-copy-source" in it.headers, NOT_IMPLEMENTED, {"copy": "warning"}),
    "checksums": (lambda it: it.has_checksum, NOT_IMPLEMENTED, {"checksums": "warning"}),
}


@pytest.mark.parametrize(("is_refused", "error", "expected"), REFUSALS.values(), ids=REFUSALS)
def test_a_refused_request_fails_unless_it_has_a_fallback(bucket, is_refused, error, expected):
    bucket.refuse(lambda request: error if is_refused(request) else None)
    assert findings(bucket) == expected
    assert bucket.keys() == []


@pytest.mark.parametrize(("header", "check"), [("range", "ranges"), ("if-none-match", "conditional-create"), ("x-amz-copy-source", "copy")])
def test_an_ignored_header_fails(bucket, header, check):
    bucket.drop_headers(lambda _: {header})
    assert findings(bucket) == {check: "failed"}


def test_a_cache_that_remembers_a_missing_object_fails(bucket):
    written, cached = set(), set()

    def cache(request):
        if request.method == "PUT":
            written.add(request.path.partition("?")[0])
        elif request.method == "GET" and "?" not in request.path and request.path not in written:
            cached.add(request.path)
        return (404, "NoSuchKey") if request.method == "GET" and request.path in cached else None

    bucket.refuse(cache)
    assert findings(bucket) == {"overwrite": "failed"}


def test_probes_that_have_no_time_left_are_skipped(bucket):
    bucket.refuse(lambda request: UNANSWERED if request.path.endswith(("/replaced", "/ranges")) else None)
    report = json.loads(store_check.run(bucket.settings(), ENVIRONMENT, "--output", "json").stdout)

    checks = {check["name"]: check for check in report["checks"]}
    assert not report["usable"]
    assert checks["overwrite"]["status"] == "failed"
    assert checks["multipart"]["status"] == "skipped"
    assert "not tried" in checks["multipart"]["detail"]


def test_requests_together_are_no_faster_than_their_link(bucket):
    bucket.share_link(8e6)
    report = json.loads(store_check.run(bucket.settings(), ENVIRONMENT, "--output", "json").stdout)
    assert 0 < report["parallel_upload_mb_per_second"] < 9
    assert report["backup_mb_per_second"] == pytest.approx(report["parallel_upload_mb_per_second"] / 2, abs=0.06)


def test_a_condition_that_is_checked_before_the_write_fails(bucket):
    """One create after another is refused here, so the broker's own probe passes."""
    both_have_looked = threading.Barrier(2)
    first_two = iter(range(2))

    def rule(request) -> set[str]:
        if request.method != "PUT" or not request.path.endswith("/race-0") or next(first_two, None) is None:
            return set()
        both_have_looked.wait(20)
        return {"if-none-match"}

    bucket.drop_headers(rule)
    assert findings(bucket) == {"conditional-create": "failed"}


@pytest.mark.parametrize(("ignored", "expected"), [((), {}), (("start-after", "marker"), {"listing": "failed"})])
def test_a_listing_without_tokens_passes_if_it_can_be_continued(bucket, ignored, expected):
    bucket.truncate_listings(Listings(page=2, ignored_parameters=ignored))
    assert findings(bucket) == expected


def test_a_store_that_hangs_or_does_not_exist_fails(bucket, minio, tmp_path):
    assert findings(minio.bucket(create=False)) == {"access": "failed"}
    assert store_check.findings({"hanzo.store.url": f"file://{tmp_path}/absent"}, {}) == {"access": "failed"}
    bucket.hang()
    assert store_check.findings(bucket.settings() | {"hanzo.store.request.timeout.ms": "600000"}, ENVIRONMENT) == {"access": "failed"}


def test_it_touches_only_its_own_objects(bucket):
    done = store_check.run(bucket.settings() | {"hanzo.archive.url": "s3://locked"}, ENVIRONMENT)
    assert "the archive s3://locked is not checked" in done.stdout
    assert len({re.search(r"stream(?:/|%2F)check(?:=|%3D)([0-9a-f]{16})", path)[1] for _, path in bucket.requests}) == 1


def test_neither_a_killed_check_nor_a_running_one_disturbs_a_broker(bucket, tmp_path):
    bucket.hang_after_storing("/large")
    with subprocess.Popen(store_check.command(bucket.settings()), env=ENVIRONMENT, stdout=subprocess.DEVNULL) as killed:
        wait_for(lambda: any(key.endswith("/large") for key in bucket.keys()), 60, "the check has written")
        killed.kill()
    bucket.start()

    with deployed(OneNode(tmp_path, CONTINUOUS | bucket.settings())) as node:
        assert "this is a new cluster" in run(node.brokers[1], "restore", "--if-empty")
        node.start()
        archive.send(node, node.create_topic("orders"), [b"one"])
        assert findings(bucket) == {}
        wait_for_tail(node)

        lose_volume(node.brokers[1])
        assert "warning" not in run(node.brokers[1], "restore", "--force")
        node.start()
        assert read(node, "orders") == [b"one"]


def test_without_a_store_it_is_wrong_usage():
    done = store_check.run({}, {})
    assert done.returncode == 2
    assert "hanzo.store.url is not set" in done.stderr
