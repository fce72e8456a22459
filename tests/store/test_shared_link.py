"""All requests share one slow link to the bucket (docs/reference/object-storage.md). The tests count bytes, not seconds."""

import re

import pytest

from lib import archive, store_check
from lib.backups import CONTINUOUS, lose_volume, run, wait_for_tail
from lib.broker import wait_for
from lib.health import status
from lib.metrics import metric
from lib.object_store import ENVIRONMENT
from lib.old_topic import MIB
from lib.s3_gateway import UNANSWERED
from lib.uploads import SLOW_DOWN, append_events

pytestmark = pytest.mark.timeout(300)
ONLY_THE_TAIL = CONTINUOUS | {"hanzo.backup.interval.ms": "1000000000000"}
# Four transfers of 8 MiB that share this link take longer than this timeout.
LINK_BYTES_PER_SECOND = 2e6
SHORT_TIMEOUT = {"hanzo.store.request.timeout.ms": "10000"}
BACKLOG_MEBIBYTES = 34


def backed_up(node):
    node.expect_complaint("object store")
    archive.send(node, node.create_topic("events"), [b"first"])
    node.command("backup", "now")
    wait_for_tail(node)
    return node


def test_a_backlog_is_sent_once_although_each_upload_outlasts_the_timeout(node_on, bucket):
    node = backed_up(node_on(bucket, **ONLY_THE_TAIL, **SHORT_TIMEOUT))
    bucket.refuse(lambda _: SLOW_DOWN)
    archive.send(node, "events", [b"second"])
    wait_for(lambda: metric(node.scrape(), "hanzo_store_errors_total", task="backup") > 0, 60, "the tail is stuck")
    append_events(node, BACKLOG_MEBIBYTES)

    uplink, _ = bucket.share_link(LINK_BYTES_PER_SECOND)
    bucket.start()
    wait_for_tail(node)
    assert uplink.carried_bytes < 1.3 * BACKLOG_MEBIBYTES * MIB


def test_a_restore_downloads_once_although_each_download_outlasts_the_timeout(node_on, bucket):
    node = backed_up(node_on(bucket, **ONLY_THE_TAIL))
    append_events(node, BACKLOG_MEBIBYTES)
    node.command("backup", "now")
    lose_volume(node.brokers[1])

    # A dry run reads every object too, and takes half as long.
    _, wide = bucket.share_link(1e12)
    run(node.brokers[1], "restore", "--dry-run")
    _, narrow = bucket.share_link(LINK_BYTES_PER_SECOND)
    # Not even one piece alone would arrive in this time.
    assert "the backup is intact" in run(node.brokers[1], "restore", "--dry-run", "--set", "hanzo.store.request.timeout.ms=3500")
    assert BACKLOG_MEBIBYTES * MIB * 0.99 < narrow.carried_bytes < 1.3 * wide.carried_bytes


def test_the_status_names_a_link_that_is_slower_than_the_producers(node_on, bucket):
    node = backed_up(node_on(bucket, **ONLY_THE_TAIL))
    bucket.share_link(200e3)

    def explanation() -> re.Match[str] | None:
        append_events(node, 0.3)
        return re.search(r"slower than the producers: it carries ([\d.]+) kB/s, and they write [\d.]+ [kM]B/s", str(status(node)))

    carried = float(wait_for(explanation, 120, lambda: status(node), every=0.3)[1])
    assert 50 < carried < 300
    assert "did not respond" not in str(status(node))
    bucket.share_link(None)


@pytest.mark.parametrize("target", ["/backup/data/", "partNumber=2"], ids=["tail", "part"])
def test_a_large_upload_that_hangs_is_sent_again_long_before_its_timeout(node_on, bucket, target):
    node = backed_up(node_on(bucket, **ONLY_THE_TAIL, **{"hanzo.store.request.timeout.ms": "600000"}))
    losses = iter([UNANSWERED])

    def lose_one(request):
        return next(losses, None) if target in request.path and int(request.headers.get("content-length", 0)) > MIB // 8 else None

    bucket.refuse(lose_one)
    node.command("topics", "alter", "events", "--config", "remote.storage.enable=true", "--config", f"segment.bytes={12 * MIB}")
    append_events(node, 16)

    wait_for_tail(node)
    wait_for(lambda: [key for key in bucket.keys("tier/") if key.endswith(".log")], 90, "a segment is tiered")
    assert next(losses, None) is None


def test_a_proxy_of_the_environment_carries_the_requests(bucket):
    assert store_check.findings(bucket.settings(direct=True), ENVIRONMENT | {"HTTP_PROXY": bucket.endpoint}) == {}
    assert ("PUT", True) in {(method, path.startswith(bucket.direct_endpoint)) for method, path in bucket.requests}
