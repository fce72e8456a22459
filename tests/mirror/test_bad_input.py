"""Mistakes of the operator, and a source that loses data: each is named, and the mirror keeps its records."""

import re
import shutil

import pytest

from lib import health
from lib import mirror as m
from lib.broker import wait_for
from lib.metrics import metric
from lib.mirror import SECONDS, mirror
from lib.produce import delete_records
from lib.zookeeper_kafka import ZooKeeperKafka


def mirror_three_records(source, target) -> None:
    m.write(source, "events", "abc")
    mirror(target, "start", "events")
    m.catch_up(target)


def test_start_refuses_what_it_cannot_mirror(source, target, tmp_path):
    assert "hanzo.mirror.source.file is not set" in source.refusal("mirror", "start", "--all")
    assert "it does not exist in the source" in target.refusal("mirror", "start", "typo")
    m.write(target, target.create_topic("events"), "x")
    assert "it already has records here" in target.refusal("mirror", "start", "events")
    file = m.write_source_file(tmp_path / "source.properties", target)
    assert "is this cluster" in target.refusal("mirror", "start", "--all")
    file.unlink()
    assert str(file) in target.refusal("mirror", "start", "--all")
    assert m.states(target) == {}
    assert m.write(target, "events", "y") == [1]


def test_wrong_credentials_and_missing_acls_are_named(own_production, target, tmp_path):
    source = own_production()
    source.start()
    m.write(source, source.create_topic("events"), "abc")
    file = m.write_source_file(tmp_path / "source.properties", source, "mallory")
    refusal = target.refusal("mirror", "start", "events")
    assert "authentication failed" in refusal and "mallory-secret" not in refusal

    m.write_source_file(file, source, "alice")
    assert "the mirror's user needs" in target.refusal("mirror", "start", "events")
    source.allow("alice", "--cluster", "--group", "*", "--operation", "Describe")
    source.allow("alice", "--topic", "events", "--operation", "Describe", "--operation", "DescribeConfigs")
    assert "has no authorizer" in target.refusal("mirror", "start", "events")
    mirror(target, "skip", "acls")
    assert "the mirror's user needs Read" in target.refusal("mirror", "start", "events")
    source.allow("alice", "--topic", "events", "--operation", "Read")
    mirror(target, "start", "events")
    m.catch_up(target)
    m.assert_equal(source, target, "events")

    # The commands themselves need ACLs.
    assert source.run("mirror", "status", user="alice").returncode == 0
    for user, *command in (("bob", "status"), *(("alice", name, "events") for name in ("start", "promote", "demote"))):
        done = source.run("mirror", *command, user=user)
        assert done.returncode == 1 and "authoriz" in done.stderr.lower(), done

    mirror(target, "promote", "events", "--force")
    source.command("acls", "add", "--deny", "--principal", "User:alice", "--topic", "events", "--operation", "All")
    m.wait_for_finding(target, "mirror-waiting", "late records in the source would go unnoticed")


def test_a_deleted_source_topic_fails_the_mirror(source, target):
    mirror_three_records(source, target)
    admin = source.admin()
    admin.delete_topics(["events"])["events"].result(SECONDS)
    m.write(source, source.create_topic("events"), "uvwxyz")
    m.wait_for_finding(target, "mirror-failed", "deleted in the source")
    assert m.values(target, "events") == list("abc")
    assert m.write(target, "events", "x") == ["POLICY_VIOLATION"]
    assert "mirror-failed" in [problem["kind"] for problem in health.status(target)["problems"]]
    assert metric(target.scrape(), "hanzo_mirror_problems", kind="mirror-failed") == 1
    mirror(target, "promote", "events", "--force")
    assert m.write(target, "events", "d") == [3]


def test_a_truncated_source_fails_the_mirror_even_if_it_has_grown_again(source, target, tmp_path):
    source.create_topic("short")
    source.stop()
    shutil.copytree(source.brokers[1].data, tmp_path / "snapshot")
    source.start()
    m.write(source, "short", "abc")
    mirror(target, "start", "short")
    mirror_three_records(source, target)
    with target.frozen(1):
        source.stop()
        shutil.rmtree(source.brokers[1].data)
        shutil.move(tmp_path / "snapshot", source.brokers[1].data)
        source.start()
        m.write(source, "events", "uvw")
        m.write(source, "events", "xyz")
    wait_for(lambda: set(m.states(target).values()) == {"failed"}, SECONDS, lambda: f"both fail: {m.status(target)}", every=0.2)
    # The comparison of records and the check of the source's history run side by side, and each finds it.
    cause = re.compile("the source was (truncated|restored)")
    assert [bool(cause.search(it["message"])) for it in m.status(target)["problems"] if it["kind"] == "mirror-failed"] == [True, True]
    assert m.values(target, "events") == m.values(target, "short") == list("abc")
    assert target.run("mirror", "verify", "events").returncode == 1
    assert cause.search(target.refusal("mirror", "start", "events"))
    target.run("mirror", "start", "--all")
    assert set(m.states(target).values()) == {"failed"}


def test_records_that_retention_took_first_are_reported(source, target):
    mirror_three_records(source, target)
    target.stop()
    m.write(source, "events", "defg")
    m.write(source, "events", "hi")
    with source.connect() as connection:
        assert delete_records(connection, "events", 7) == (0, 7)
    target.start()
    m.wait_for_finding(target, "mirror-missed-records", "deleted 4 records")
    wait_for(lambda: m.records(target, "events") == m.records(source, "events"), SECONDS, "it continues at the source's start")
    assert metric(target.scrape(), "hanzo_mirror_missed_records_total", topic="events") == 4


def test_an_unreachable_source_changes_no_state(source, target):
    mirror_three_records(source, target)
    source.kill()
    m.wait_for_finding(target, "mirror-source", "cannot read")
    wait_for(lambda: metric(target.scrape(), "hanzo_mirror_lag_seconds", topic="events") > 1, SECONDS, "the lag grows", every=0.2)
    assert target.run("mirror", "promote", "events", "--timeout", "2s").returncode != 0
    wait_for(lambda: m.states(target) == {"events": "mirroring"}, SECONDS, "it is still a mirror")
    source.start()
    m.write(source, "events", "d")
    wait_for(lambda: m.values(target, "events") == list("abcd"), SECONDS, "it continues")


def test_a_topic_that_would_be_left_behind_blocks_the_promotion(source, target):
    m.write(target, target.create_topic(source.create_topic("taken")), "x")
    assert "already has records" in target.refusal("mirror", "start", "--all")
    assert "taken is not mirrored" in target.refusal("mirror", "promote", "--all", "--dry-run")

    # The migration is abandoned.
    mirror(target, "start", "--all", "--except", ".*")
    m.wait_until_healthy(target)
    admin = target.admin()
    admin.delete_topics(["events"])["events"].result(SECONDS)
    mirror(target, "promote", "--all")
    assert not m.status(target)["all"]


def test_a_compacted_partition_that_missed_a_tombstone_is_copied_again(source, target):
    config = {"cleanup.policy": "compact", "delete.retention.ms": "1", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
    m.write(source, source.create_topic("users", config=config), [("erased", "a"), ("kept", "b")])
    mirror(target, "start", "users")
    m.catch_up(target)
    target.stop()
    m.write(source, "users", [("erased", None)])

    def keys(cluster) -> set[bytes]:
        return {key for _, _, key, *_ in m.records(cluster, "users")}

    wait_for(lambda: m.write(source, "users", [("filler", "c")]) and b"erased" not in keys(source), SECONDS, "the tombstone is gone")
    target.start()
    m.catch_up(target)
    assert keys(target) == {b"kept", b"filler"}
    mirror(target, "verify")


@pytest.mark.long
def test_an_old_message_format_fails_its_topic(target, tmp_path):
    with ZooKeeperKafka(tmp_path / "kafka", "2.8.2", 1) as source:
        m.write_source_file(tmp_path / "source.properties", source)
        m.create_topic(source, "ancient", config={"message.format.version": "0.10.2"})
        assert m.write(source, "ancient", "a", **{"enable.idempotence": False}) == [0]
        assert any("has message format 1" in line for line in mirror(target, "start", "ancient")["not_copied"])
        m.wait_for_finding(target, "mirror-failed", "offset 0 has message format 1")
