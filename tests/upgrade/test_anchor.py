"""0.6.0 restores a backup whose manifest names the objects of earlier chains, and keeps them when those chains expire."""

import pytest

from lib import archive, released
from lib.backups import CONTINUOUS, hold_checkpoints, lose_volume, manifests, objects_of, run, wait_for_tail
from lib.broker import wait_for
from lib.production import OneNode, deployed
from lib.rehearsal import beside, fill, read

OLD = released.binary("10e1386")
SETTINGS = {**CONTINUOUS, "hanzo.backup.interval.ms": "1000000000000", "hanzo.backup.retention.ms": "0"}


@pytest.mark.timeout(300)
def test_0_6_0_restores_an_anchor_and_keeps_its_objects(minio, tmp_path):
    bucket = minio.bucket()
    with deployed(OneNode(tmp_path / "node", SETTINGS | bucket.settings())) as node:
        broker = node.brokers[1]
        broker.binary = OLD
        node.start()
        node.create_topic("orders")
        node.create_topic("changes")
        node.command("backup", "now")
        hold_checkpoints(bucket)
        # More than one piece holds, so that no checkpoint merges all of them.
        values = fill(node, "orders", "0.6.0", 16)
        wait_for_tail(node)

        broker.binary = None
        for number in range(2):
            broker.kill()
            node.start()
            values += fill(node, "orders", f"start {number}")
            wait_for_tail(node)
        broker.kill()
        bucket.start()
        earlier = manifests(bucket)
        named = objects_of(bucket, earlier[-1])[1]
        assert len({key.rpartition("-")[0] for key in named}) == 2, "the anchor names both earlier chains"

        with beside(node, tmp_path / "clone") as clone:
            clone.brokers[1].binary = OLD
            assert "warning" not in run(clone.brokers[1], "restore", "--clone")
            clone.start()
            assert read(clone, "orders") == values

        def have_expired() -> bool:
            archive.send(node, "changes", [b"a change"])
            node.command("backup", "now")
            return not set(earlier) & set(manifests(bucket))

        # The rollback. The first sweep after each start deletes what is left of chains that have ended.
        broker.binary = OLD
        node.start()
        wait_for(have_expired, 60, "the anchors have expired")
        broker.restart()
        assert have_expired()
        assert have_expired()

        lose_volume(broker)
        assert set(named) & set(objects_of(bucket, manifests(bucket)[-1])[1]), "0.6.0 still needs objects of those chains"
        assert "warning" not in run(broker, "restore", "--force")
        node.start()
        assert read(node, "orders") == values
