"""A release's chain that ends in an unfinished round with a hole is restored, and continued. record_unfinished_round.py recorded it."""

import pytest

from lib import backups, released
from lib.console_cluster import append
from lib.object_store import Directory
from lib.production import OneNode, deployed
from lib.rehearsal import read
from lib.uploads import SEAL
from released.record_node import client_view
from released.record_recovery import continuous_settings, restore_lost_volume


@pytest.fixture(params=released.having("unfinished-round"), ids=lambda recording: recording.parent.name)
def recorded(request, tmp_path) -> dict:
    return released.load(request.param, tmp_path)


@pytest.fixture
def store(recorded, tmp_path) -> Directory:
    return Directory(tmp_path / "store")


@pytest.fixture
def node(store, tmp_path):
    """Not started yet."""
    with deployed(OneNode(tmp_path, continuous_settings(store))) as node:
        yield node
    assert node.unexpected_complaints() == []


def test_restore_leaves_out_the_round_and_seals_its_hole(node, store, recorded):
    assert set(recorded["behind_hole"]) <= set(store.keys())

    restore_lost_volume(node)
    assert store.read(recorded["hole"]) == SEAL
    assert read(node, "billing") == [b"first", b"second"]
    assert read(node, "events") == [b"first"]

    append(node, "events", 0, [b"new"])
    backups.wait_for_tail(node)
    restore_lost_volume(node)
    assert read(node, "billing") == [b"first", b"second"]
    assert read(node, "events") == [b"first", b"new"]


def test_a_broker_continues_the_backup_with_the_records_of_the_round(node, recorded):
    node.start()
    assert client_view(node) == recorded["seen"]
    append(node, "billing", 0, [b"new"])
    backups.wait_for_tail(node)

    restore_lost_volume(node)
    assert read(node, "billing") == [b"first", b"second", b"new"]
    assert client_view(node)["records"]["events-0"] == recorded["seen"]["records"]["events-0"]


def test_a_missing_object_that_its_heartbeat_vouches_for_is_damage(node, store, recorded):
    backups.lose_volume(node.brokers[1])
    # With the last object gone too, only the heartbeat tells this from a hole.
    for key in (recorded["before_hole"], recorded["behind_hole"][-1]):
        store.delete(key)

    assert recorded["before_hole"] in backups.run(node.brokers[1], "restore", "--force")
    assert recorded["before_hole"] not in store.keys(), "a seal hides the damage"
