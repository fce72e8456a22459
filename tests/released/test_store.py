"""A `file://` store of a release, with tiered segments, an archive and a backup: it serves its node, and restores it without the disk.

    cd tests && ../.tools/python/bin/python -m released.record_node COMMIT
"""

import pytest

from lib import archive, backups, released
from lib.broker import wait_for
from lib.committed import read_committed
from lib.health import wait_for_problems
from lib.object_store import Directory
from lib.production import OneNode, deployed
from lib.quorum import digests
from lib.router import SECONDS, Partition
from lib.tiered import first_local_offset
from released.record_node import store_settings, store_view

AUDIT_LOG = Partition("audit_log", 0)
WITH_CLAIMS = [recording for recording in released.having("store") if recording.parent.name != "7c5f953"]


@pytest.fixture(params=released.having("store"), ids=lambda recording: recording.parent.name)
def recorded(request, tmp_path) -> dict:
    return released.load(request.param, tmp_path)


@pytest.fixture
def store(recorded, tmp_path) -> Directory:
    return Directory(tmp_path / "store")


@pytest.fixture
def node(store, tmp_path):
    """Not started yet."""
    with deployed(OneNode(tmp_path, store_settings(store))) as node:
        yield node
        node.stop()
    assert node.unexpected_complaints() == []


def check_that_it_goes_on(node: OneNode, store: Directory, recorded: dict) -> None:
    """New records follow the release's in the archive, in tiered storage and in the next backup."""
    old_values, end = read_committed(node.client(), AUDIT_LOG), recorded["seen"]["ends"]["audit_log-0"]["latest"]
    old_objects = {key: store.read(key) for key in store.keys("archive/")}
    new_values = [b"new %d" % number + b"." * 100_000 for number in range(12)]
    for value in new_values:
        archive.send(node, "audit_log", [value])
    lines = archive.wait_for_archived(store, "audit_log", len(recorded["archived"]) + len(new_values))
    assert [line["offset"] for line in lines] == [*recorded["archived"], *range(end, end + len(new_values))]
    assert {key: store.read(key) for key in old_objects} == old_objects
    wait_for(lambda: first_local_offset(node.brokers[1], "audit_log") > end, SECONDS, "a new segment is only in the store")
    backups.wait_for_backup(node)

    backups.lose_volume(node.brokers[1])
    assert "warning" not in backups.run(node.brokers[1], "restore")
    node.start()
    assert read_committed(node.client(), AUDIT_LOG) == old_values + new_values


def test_its_node_serves_both_tiers(node, store, recorded):
    assert first_local_offset(node.brokers[1], "audit_log") > 0
    node.start()
    assert store_view(node) == recorded["seen"]
    check_that_it_goes_on(node, store, recorded)


def test_restore_needs_only_the_store(node, store, recorded):
    broker = node.brokers[1]
    backups.lose_volume(broker)
    assert "the backup is intact" in backups.run(broker, "restore", "--dry-run")
    report = backups.run(broker, "restore")
    assert "clicks" in report and "warning" not in report
    node.start()
    restored, expected = store_view(node), recorded["seen"]
    # A backup has the records of tiered and compacted topics. Other topics continue empty, at their former end.
    assert restored["ends"].pop("clicks-0") == {"earliest": 10, "latest": 10}
    assert (restored["records"].pop("clicks-0")[0], restored["committed"].pop("clicks-0")) == (0, 0)
    for section in ("ends", "records", "committed"):
        del expected[section]["clicks-0"]
    assert restored == expected
    check_that_it_goes_on(node, store, recorded)


@pytest.mark.parametrize("recorded", WITH_CLAIMS, indirect=True, ids=lambda recording: recording.parent.name)
def test_its_claim_is_renewed_only_while_the_store_has_the_same_token(node, store):
    newest = max(store.keys("claims/0/"))
    token = store.read(newest)
    # As if a copy of the cluster had made this claim.
    store.write(newest, token[::-1])
    before = digests(store.path)
    node.expect_complaint("nothing is written")
    node.start()
    wait_for_problems(node, [("store-owner", store.url)])
    node.stop()
    assert digests(store.path) == before

    store.write(newest, token)
    node.start()
    backups.wait_for_backup(node)
    assert max(store.keys("claims/0/")) > newest
