"""A killed cluster of a release starts with its bucket, and the bucket alone restores it. record_cluster_store.py recorded them."""

import pytest

from lib import archive, backups, released
from lib.committed import read_committed
from lib.object_store import Directory
from lib.production import Deployment
from released.record_cluster import client_view, wait_until_in_sync
from released.record_cluster_store import AUDIT_LOG, PADDING, three_nodes_with_store

pytestmark = pytest.mark.timeout(400)

COMMITTED = [b"%d" % number + PADDING for number in range(24) if number % 4 != 1]


@pytest.fixture(params=released.having("cluster-store-*"), ids=lambda recording: f"{recording.parent.name}-{recording.name}")
def recorded(request, tmp_path) -> dict:
    return released.load(request.param, tmp_path)


@pytest.fixture
def cluster(recorded, tmp_path):
    with three_nodes_with_store(tmp_path) as cluster:
        yield cluster


def check_that_the_archive_goes_on(cluster: Deployment, recorded: dict) -> None:
    end = recorded["seen"]["ends"]["audit_log-0"]["latest"]
    archive.send(cluster, AUDIT_LOG.topic, [b"new"])

    lines = archive.wait_for_archived(Directory(cluster.directory / "store"), AUDIT_LOG.topic, len(recorded["archived"]) + 1)
    assert [line["offset"] for line in lines] == [*recorded["archived"], end]
    assert read_committed(cluster.client(), AUDIT_LOG) == [*COMMITTED, b"new"]


def test_its_nodes_start_with_every_record(cluster, recorded):
    cluster.start()
    wait_until_in_sync(cluster)
    assert released.is_migrated(cluster.brokers[1].bootstrap)
    assert client_view(cluster) == recorded["seen"]

    check_that_the_archive_goes_on(cluster, recorded)
    backups.wait_for_tail(cluster)
    cluster.command("cluster", "status", "--wait")


def test_its_bucket_alone_restores_every_record(cluster, recorded):
    backups.lose_volume(*cluster.brokers.values())
    for number in (2, 3):
        del cluster.brokers[number]

    # Without --force, it would watch the store for a running broker.
    backups.run(cluster.brokers[1], "restore", "--force")
    cluster.start()
    assert client_view(cluster) == recorded["seen"]
    check_that_the_archive_goes_on(cluster, recorded)
