"""Records a backup whose newest chain begins with an anchor, which came with 0.7.0. test_anchor.py opens it.

    tests/setup/minio && cd tests && ../.tools/python/bin/python -m released.record_anchor COMMIT
"""

import gzip
import tempfile
from pathlib import Path

from lib import backups, released
from lib.console_cluster import append, commit
from lib.object_store import Bucket, Minio
from lib.production import OneNode, deployed
from released.record_node import client_view
from released.record_recovery import ORDERS, continuous_settings

VALUES = [b"in the checkpoint", b"in the first chain", b"in the second chain", b"behind the last anchor"]


def download(bucket: Bucket, directory: Path) -> None:
    for key in bucket.keys():
        path = directory / key
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(bucket.read(key))


def record_anchor(directory: Path, release: Path, bucket: Bucket) -> None:
    """It takes a bucket to hold back the checkpoint that follows an anchor. The recording has its objects as files."""
    with deployed(OneNode(directory, continuous_settings(bucket))) as node:
        node.start()
        append(node, node.create_topic(ORDERS.topic), 0, VALUES[:1])
        commit(node, "billing", ORDERS.topic, {0: 1})
        node.command("backup", "now")
        backups.hold_checkpoints(bucket)

        for offset, value in enumerate(VALUES[1:], start=1):
            if not node.running():
                node.start()
            append(node, *ORDERS, [value])
            commit(node, "billing", ORDERS.topic, {0: offset + 1})
            view = client_view(node)
            backups.wait_for_tail(node)
            node.kill()

    assert b'"is_in_tail":true' in gzip.decompress(bucket.read(backups.manifests(bucket)[-1])), "the newest manifest is no anchor"
    download(bucket, directory / "store")
    released.save(release / "anchor", directory, ["node-1/data", "store"], {"seen": view})


def main() -> None:
    release = released.select_for_recording()
    with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryDirectory() as objects, Minio(Path(objects)) as minio:
        record_anchor(Path(directory), release, minio.bucket())


if __name__ == "__main__":
    main()
