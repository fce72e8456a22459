"""Copies of a cluster meet on one object store, and only one of them writes (docs/backup.md)."""

import json
import shutil
from concurrent.futures import ThreadPoolExecutor

import pytest

from lib import archive, released
from lib.audit import changes
from lib.backups import NOT_CONTINUOUS, SETTINGS, lose_volume, manifests, run, wait_for_backup
from lib.broker import wait_for
from lib.health import status, wait_for_problems
from lib.object_store import Directory
from lib.production import OneNode, deployed
from lib.quorum import digests
from lib.rehearsal import TIERED, beside, copy_store, fill, read
from lib.tiered import first_local_offset, wait_until_tiered
from released.record_node import store_settings

pytestmark = pytest.mark.timeout(300)
ARCHIVED = {"hanzo.archive": "jsonl", "hanzo.archive.interval.ms": "1000"}


def refusal(node: OneNode, store) -> str:
    """Waits until the store's writer is the node's only problem."""
    node.expect_complaint("nothing is written")
    return wait_for_problems(node, [("store-owner", store.url)])["problems"][0]["message"]


def restore(node: OneNode, *flags: str) -> str:
    lose_volume(node.brokers[1])
    report = run(node.brokers[1], "restore", *flags)
    node.start()
    return report


@pytest.mark.parametrize("is_running", [False, True], ids=["stopped", "running"])
def test_a_rehearsal_on_a_snapshot_leaves_the_store_alone(node_on, directory, tmp_path, is_running):
    node = node_on(directory, **{"hanzo.backup.retention.ms": "0", "log.retention.check.interval.ms": "100"})
    values = fill(node, node.create_topic("events", config=TIERED | ARCHIVED), "before")
    wait_for(lambda: first_local_offset(node.brokers[1], "events") == 2, 60, "two segments are only in the store")
    wait_for_backup(node)
    with beside(node, tmp_path / "copy") as copy:
        if is_running:
            with node.frozen(1):
                shutil.copytree(node.brokers[1].data, copy.brokers[1].data, dirs_exist_ok=True)
        else:
            node.stop()
            shutil.copytree(node.brokers[1].data, copy.brokers[1].data, dirs_exist_ok=True)
            node.start()
        values += fill(node, "events", "after")
        wait_for_backup(node)
        with node.frozen(1):
            before = digests(directory.path)
            run(copy.brokers[1], "restore", "--in-place")
            copy.start()
            assert values[:3] + fill(copy, "events", "rehearsal") == read(copy, "events")
            copy.command("topics", "delete", "events", "--yes")
            assert "`hanzo-stream backup takeover`" in refusal(copy, directory)
            assert "another copy of this cluster" in copy.refusal("backup", "now")
            copy.stop()
            assert digests(directory.path) == before
    wait_for_backup(node)
    assert read(node, "events") == values
    restore(node)
    assert read(node, "events") == values


def test_of_identical_copies_one_writes_until_the_other_takes_over(node_on, store, tmp_path):
    node = node_on(store)
    common = fill(node, node.create_topic("events", config=TIERED), "common", 1)
    wait_for_backup(node)
    node.stop()
    with beside(node, tmp_path / "copy", with_disk=True) as copy:
        with ThreadPoolExecutor() as threads:
            list(threads.map(OneNode.start, (node, copy)))
        [loser] = wait_for(lambda: [one for one in (node, copy) if "store-owner" in str(status(one)["problems"])], 60, "one reports it")
        winner = node if loser is copy else copy
        won, lost = common + fill(winner, "events", "winner"), common + fill(loser, "events", "loser")
        wait_until_tiered(winner, "events", 2)
        moment = json.loads(winner.command("backup", "now", "--output", "json"))["time"]
        assert "nothing was changed" in winner.command("backup", "takeover")
        refusal(loser, store)

        # Both have tiered the same offsets in the same leader epoch afterwards.
        assert "would take over" in loser.command("backup", "takeover", "--dry-run")
        assert "has taken over" in loser.command("backup", "takeover")
        assert [len(changes(cluster, "TakeOverStore")) for cluster in (winner, loser)] == [0, 1]
        wait_until_tiered(loser, "events", 2)
        wait_for_backup(loser)
        wait_for_problems(loser, [])
        assert "a copy took the store over" in refusal(winner, store)
    for flags, expected in (((), lost), (("--at", moment), won)):
        restore(node, "--clone", *flags)
        assert read(node, "events") == expected


def test_a_claim_survives_a_crash_and_a_write_that_is_reported_as_failed(node_on, bucket):
    node = node_on(bucket)
    node.expect_complaint("is unavailable")
    wait_for_backup(node)
    bucket.fail_after_storing(2, "/claims/")
    node.create_topic("first")
    wait_for_backup(node)
    newest = bucket.keys("claims/")[-1]
    bucket.hang_after_storing("/claims/")
    node.create_topic("second")
    wait_for(lambda: bucket.keys("claims/")[-1] > newest, 60, "the next claim is stored")
    node.kill()
    bucket.stop()
    # Now the claim is only in the metadata log.
    bucket.delete(bucket.keys("claims/")[-1])
    bucket.start()
    node.start()
    wait_for_backup(node)
    assert "first, second" in restore(node)


def test_a_rehearsal_on_a_copy_of_the_bucket_stays_out_of_the_archive(node_on, directory, tmp_path):
    audit = Directory(tmp_path / "audit")
    node = node_on(directory, **{"hanzo.archive.url": audit.url})
    archive.send(node, node.create_topic("events", config=ARCHIVED), ["production"])
    archive.wait_for_group_offset(node, "events", 1)
    wait_for_backup(node)
    node.stop()
    before, copied = (digests(audit.path), digests(directory.path)), copy_store(directory, tmp_path / "copied")
    with beside(node, tmp_path / "rehearsal") as rehearsal:
        rehearsal.brokers[1].settings |= copied.settings()
        restore(rehearsal)
        archive.send(rehearsal, "events", ["rehearsal"])
        assert f"it is the archive of the store {directory.url}" in refusal(rehearsal, audit)
        assert "nothing was changed" in rehearsal.command("backup", "takeover")

        # Its higher generation does not give it the original store either.
        rehearsal.brokers[1].settings |= directory.settings()
        rehearsal.brokers[1].restart()
        refusal(rehearsal, directory)
        rehearsal.stop()
        assert (digests(audit.path), digests(directory.path)) == before

    node.brokers[1].settings |= copy_store(directory, tmp_path / "moved").settings()
    node.start()
    archive.send(node, "events", ["moved"])
    assert "backup takeover --archive" in refusal(node, audit)
    assert "has taken over the archive" in node.command("backup", "takeover", "--archive")
    assert len(changes(node, "TakeOverArchive")) == 1
    assert archive.values(archive.wait_for_archived(audit, "events", 2, prefix="")) == ["production", "moved"]


@pytest.mark.parametrize("way_back", ["takeover", "by hand"])
def test_restore_takes_the_store_of_a_running_cluster_only_by_force(node_on, directory, tmp_path, way_back):
    node = node_on(directory)
    values = fill(node, node.create_topic("events", config=TIERED), "production", 1)
    wait_for_backup(node)
    owner, watch_an_hour = directory.read("cluster"), ("--set", "hanzo.backup.interval.ms=1800000")
    with beside(node, tmp_path / "rehearsal") as rehearsal:
        assert "the cluster is running: broker 1" in run(rehearsal.brokers[1], "restore", *watch_an_hour, status=2)
        assert "the backup is intact" in run(rehearsal.brokers[1], "restore", "--dry-run", *watch_an_hour)
        assert directory.read("cluster") == owner and not rehearsal.brokers[1].data.exists()
        restore(rehearsal, "--force", *watch_an_hour)
        fill(rehearsal, "events", "rehearsal", 5)
        wait_until_tiered(rehearsal, "events", 4)
        wait_for_backup(rehearsal)
    assert "`hanzo-stream backup takeover`" in refusal(node, directory)
    if way_back == "takeover":
        node.command("backup", "takeover")
    else:
        directory.write("cluster", owner)
    values += fill(node, "events", "production again", 1)
    wait_for_backup(node)
    restore(node)
    assert read(node, "events") == values


@pytest.mark.parametrize("has_claims", [True, False], ids=["with claims", "as of 0.3.0"])
def test_a_new_cluster_with_the_old_id_and_another_node_id_writes_nothing(node_on, directory, tmp_path, has_claims):
    node = node_on(directory)
    node.create_topic("events")
    wait_for_backup(node)
    node.kill()
    if not has_claims:
        shutil.rmtree(directory.path / "claims")
    before = digests(directory.path)
    with deployed(OneNode(tmp_path / "new", {"hanzo.cluster.id": node.brokers[1].settings["hanzo.cluster.id"], "node.id": "7"})) as new:
        broker = new.brokers[1]
        broker.settings["controller.quorum.voters"] = f"7@{broker.host}:{broker.controller_port}"
        broker.start()
        broker.settings |= SETTINGS | directory.settings()
        broker.restart()
        assert "an earlier cluster with the same id" in refusal(new, directory)
        assert "another cluster with the same cluster id" in new.refusal("backup", "takeover")
        new.stop()
    assert digests(directory.path) == before


def test_a_store_of_0_3_0_gets_claims_at_once_and_refuses_a_stale_copy(tmp_path):
    released.load(next(one for one in released.having("store") if one.parent.name == "7c5f953"), tmp_path)
    store = Directory(tmp_path / "store")
    with deployed(OneNode(tmp_path, store_settings(store))) as node, beside(node, tmp_path / "copy", with_disk=True) as copy:
        node.start()
        wait_for_backup(node)
        copy.start()
        refusal(copy, store)
        assert store.keys("claims/") and node.unexpected_complaints() == []


def test_a_cluster_takes_its_store_back_and_the_commands_need_permissions(own_production, directory):
    cluster = own_production({**SETTINGS, **directory.settings(), "hanzo.backup.interval.ms": "3600000"})
    user = cluster.new_user()
    cluster.start()
    cluster.create_topic("events", 4, config=TIERED)
    cluster.allow(user, "--cluster", "--operation", "Describe")
    taken = json.loads(cluster.command("backup", "now", "--output", "json"))
    assert taken["brokers"] == [1, 2, 3, 4]
    listed = json.loads(cluster.run("backup", "list", "--output", "json", user=user).stdout)
    assert {number for backup in listed for number in backup["brokers"]} == {1, 2, 3, 4}
    for command in (("now",), ("takeover",), ("takeover", "--archive")):
        assert "CLUSTER_AUTHORIZATION_FAILED" in cluster.run("backup", *command, user=user).stderr
    assert "hanzo.archive.url is not set" in cluster.refusal("backup", "takeover", "--archive")

    cluster.expect_complaint("nothing is written")
    directory.write("claims/0/" + "1" * 20, b"of another copy")
    assert "has taken over" in cluster.command("backup", "takeover")
    cluster.command("backup", "now")
    assert all(manifests(directory, 1, number) for number in cluster.brokers)


def test_a_store_with_only_an_archive_names_a_way_on_that_works(start_node, directory):
    node = start_node(NOT_CONTINUOUS | directory.settings())
    archive.send(node, node.create_topic("events", config=ARCHIVED), ["old"])
    archive.wait_for_archived(directory, "events", 1)
    assert "backups are off" in node.refusal("backup", "now")
    lose_volume(node.brokers[1])
    message = run(node.brokers[1], "server", status=2)
    assert "delete `cluster` and `claims/`" in message and "hanzo-stream restore" not in message
    for key in ("cluster", *directory.keys("claims/")):
        directory.delete(key)
    node.start()
    archive.send(node, node.create_topic("events", config=ARCHIVED), ["new"])
    assert sorted(archive.values(archive.wait_for_archived(directory, "events", 2))) == ["new", "old"]
