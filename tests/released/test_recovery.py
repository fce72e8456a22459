"""A continuous backup of a release restores its node and its topics, and a hole stays one. record_recovery.py recorded them."""

import json

import pytest

from lib import backups, released
from lib.committed import read_committed
from lib.console_cluster import append
from lib.object_store import Directory
from lib.produce import fetch
from lib.production import OneNode, deployed
from lib.router import Partition, Router, error_name
from released.record_node import client_view
from released.record_recovery import BATCHES, HOLE_SETTINGS, ORDERS, continuous_settings, restore_lost_volume, wait_for_hole

DELETED = Partition("deleted", 0)


@pytest.fixture(params=released.having("continuous"), ids=lambda recording: recording.parent.name)
def recorded(request, tmp_path) -> dict:
    return released.load(request.param, tmp_path)


@pytest.fixture
def node(recorded, tmp_path):
    """Not started yet."""
    with deployed(OneNode(tmp_path, continuous_settings(Directory(tmp_path / "store")))) as node:
        yield node
    assert node.unexpected_complaints() == []


def test_its_store_alone_restores_the_tail_and_the_deleted_topic(node, recorded):
    restore_lost_volume(node)
    assert client_view(node) == recorded["seen"]
    assert read_committed(node.client(), ORDERS) == [b"in the checkpoint", b"in the tail"]

    node.command("topics", "restore", "deleted")
    assert read_committed(node.client(), DELETED) == [b"read", b"unread"]
    assert client_view(node)["configs"]["deleted"]["max.message.bytes"] == "5000"
    with Router.of_address(node.bootstrap) as router:
        assert router.committed_offset("billing", DELETED) == ("NONE", 1)


def test_its_node_uploads_the_pending_purge_and_continues_the_backup(node, recorded):
    node.start()
    assert client_view(node) == recorded["seen"]
    assert "just before its purge" in node.command("topics", "restore", "purged", "--as", "before")
    append(node, "restored", 0, [b"new"])
    append(node, *ORDERS, [b"new"])
    backups.wait_for_tail(node)

    restore_lost_volume(node)
    assert read_committed(node.client(), ORDERS) == [b"in the checkpoint", b"in the tail", b"new"]
    assert read_committed(node.client(), Partition("restored", 0)) == [b"read", b"unread", b"new"]
    assert read_committed(node.client(), Partition("before", 0)) == [b"purged"]


@pytest.mark.parametrize("recording", released.having("hole"), ids=lambda recording: recording.parent.name)
def test_no_consumer_skips_its_hole_until_the_loss_is_accepted(recording, tmp_path):
    recorded = released.load(recording, tmp_path)
    intact = BATCHES[0] + BATCHES[2]
    with deployed(OneNode(tmp_path, HOLE_SETTINGS)) as node:
        node.expect_complaint("offsets 10 to 19 are missing.*partition=orders-0")
        node.start()
        append(node, *ORDERS, [b"new"])
        with node.connect() as connection:
            errors = [error_name(fetch(connection, "orders", offset).error_code) for offset in (9, 10, 19, 20)]
        assert errors == ["NONE", "KAFKA_STORAGE_ERROR", "KAFKA_STORAGE_ERROR", "NONE"]
        assert read_committed(node.client(), Partition("accepted", 0)) == intact
        listed = node.command("cluster", "set-aside")
        assert [name in listed for name in recorded["set_aside"]] == [True, True]

        wait_for_hole(node, "orders")
        report = json.loads(node.command("cluster", "accept-loss", "orders-0", "--yes", "--output", "json"))
        assert [(hole["first"], hole["last"]) for hole in report["holes"]] == [(10, 19)]
        assert read_committed(node.client(), ORDERS) == [*intact, b"new"]
    assert node.unexpected_complaints() == []
