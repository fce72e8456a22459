"""What only one old release writes stays readable. record_leftovers.py recorded it."""

import time

import pytest

from lib import released
from lib.broker import WithVariables, wait_for
from lib.clock import Clock
from lib.health import status
from lib.produce import EARLIEST, end_offset, offset_for, produce
from lib.production import Deployment, OneNode, deployed
from released.record_leftovers import ALLOW_READ, EXTENT_SETTINGS, Lz4WithoutEndMark, send_sequence
from released.record_node import SETTINGS
from released.test_restart import for_each_recording

INVALID_RECORD = 87


@for_each_recording("acl-without-host")
def test_an_acl_without_a_host_loads_and_can_be_deleted(recording, tmp_path):
    released.load(recording, tmp_path)
    with deployed(OneNode(tmp_path, SETTINGS)) as node:
        node.start()
        log_lines = node.brokers[1].log_lines
        wait_for(lambda: any("the host '' matches no client" in line for line in log_lines()), 60, "the broker warns of the ACL")

        same = {"resource_type_filter": 2, "resource_name_filter": "t", "pattern_type_filter": 3, "principal_filter": None}
        with node.connect() as connection:
            [result] = connection.ask("DeleteAcls", 3, filters=[same | ALLOW_READ | {"host_filter": ""}]).filter_results
        assert [found.host for found in result.matching_acls] == [""]


@for_each_recording("lz4-without-end-mark")
def test_an_lz4_frame_without_its_end_mark_is_read_but_no_longer_accepted(recording, tmp_path):
    recorded = released.load(recording, tmp_path)
    with deployed(OneNode(tmp_path, SETTINGS)) as node:
        node.start()

        assert node.command("consume", "orders", "--from-beginning", "-n", "2").split() == ["first", "second"]
        with node.connect() as connection:
            assert offset_for(connection, "orders", recorded["timestamp_ms"] + 1).offset == 1
            assert produce(connection, "orders", Lz4WithoutEndMark([b"third"]).encode()).error_code == INVALID_RECORD


@pytest.mark.timeout(300)
@for_each_recording("restore-point")
def test_a_replica_that_is_added_after_a_restore_gets_the_restore_point(recording, tmp_path):
    recorded = released.load(recording, tmp_path)
    with deployed(Deployment(tmp_path, 2, SETTINGS, WithVariables)) as cluster:
        restored, added = cluster.brokers.values()
        voter = restored.settings["controller.quorum.voters"].split(",")[0]
        added.settings |= {"process.roles": "broker", "listeners": f"PLAINTEXT://{added.bootstrap}"}
        # A day later, the producer would have expired anyway.
        clock = Clock(tmp_path)
        clock.shift(recorded["time"] - time.time())
        for broker in (restored, added):
            broker.settings["controller.quorum.voters"], broker.variables = voter, clock.variables

        cluster.start()
        cluster.command("cluster", "reassign", "--topic", "orders", "--replication-factor", "2", "--yes")
        cluster.wait_until_in_sync("orders", replicas=2)
        cluster.lead("orders", 2)

        # Sequence 1 stands for a batch that the backup lacks.
        def send_after_gap() -> int:
            return send_sequence(cluster, 2, 2, timestamp_ms=int(recorded["time"] * 1000))

        wait_for(lambda: list(added.data.rglob("orders-0/*.restored")), 60, "broker 2 has the restore point")
        assert cluster.leader_of("orders") == 2
        assert send_after_gap() == 0


@for_each_recording("outdated-extents")
def test_what_a_release_without_extents_has_deleted_is_no_damage(recording, tmp_path):
    released.load(recording, tmp_path)
    with deployed(OneNode(tmp_path, EXTENT_SETTINGS)) as node:
        broker = node.brokers[1]
        node.start()
        with node.connect() as connection:
            assert (offset_for(connection, "orders", EARLIEST).offset, end_offset(connection, "orders")) == (25, 70)
        assert status(node)["problems"] == []
        assert node.unexpected_complaints() == []

        # The segments of both releases are protected again.
        broker.stop()
        (broker.data / "orders-0" / f"{30:020}.log").unlink()
        broker.start()
        assert [found["kind"] for found in status(node)["problems"]] == ["damaged-log"]
