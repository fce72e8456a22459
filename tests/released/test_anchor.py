"""A release's backup whose newest chain begins with an anchor is restored, and continued. record_anchor.py recorded it."""


from lib import backups, released
from lib.committed import read_committed
from lib.console_cluster import append
from lib.object_store import Directory
from lib.production import OneNode, deployed
from released.record_anchor import VALUES
from released.record_node import client_view
from released.record_recovery import ORDERS, continuous_settings, restore_lost_volume
from released.test_restart import for_each_recording


@for_each_recording("anchor")
def test_restore_reads_the_chains_before_and_behind_its_anchor(recording, tmp_path):
    recorded = released.load(recording, tmp_path)
    with deployed(OneNode(tmp_path, continuous_settings(Directory(tmp_path / "store")))) as node:
        restore_lost_volume(node)
        assert client_view(node) == recorded["seen"]
        assert read_committed(node.client(), ORDERS) == VALUES
    assert node.unexpected_complaints() == []


@for_each_recording("anchor")
def test_a_broker_continues_the_backup_behind_its_anchor(recording, tmp_path):
    released.load(recording, tmp_path)
    with deployed(OneNode(tmp_path, continuous_settings(Directory(tmp_path / "store")))) as node:
        node.start()
        append(node, *ORDERS, [b"new"])
        backups.wait_for_tail(node)

        restore_lost_volume(node)
        assert read_committed(node.client(), ORDERS) == [*VALUES, b"new"]
    assert node.unexpected_complaints() == []
