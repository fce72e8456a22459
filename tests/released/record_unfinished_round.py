"""Records a backup whose chain ends in an unfinished round with a hole, which came with 0.8.0. test_unfinished_round.py opens it.

    tests/setup/minio && cd tests && ../.tools/python/bin/python -m released.record_unfinished_round COMMIT
"""

import tempfile
from pathlib import Path

from lib import backups, released
from lib.broker import wait_for
from lib.console_cluster import append
from lib.object_store import Bucket, Minio
from lib.production import OneNode, deployed
from lib.router import SECONDS
from lib.uploads import heartbeat, round_with_a_hole
from released.record_anchor import download
from released.record_node import client_view
from released.record_recovery import continuous_settings

# With four uploads in flight, at most so many objects pass a hole.
OBJECTS_BEHIND_HOLE = 3


def record_unfinished_round(directory: Path, release: Path, bucket: Bucket) -> None:
    """The bucket refuses the second object of a round until the broker is killed. The recording has its objects as files."""
    with deployed(OneNode(directory, continuous_settings(bucket))) as node:
        node.start()
        for topic in ("billing", "events"):
            append(node, node.create_topic(topic), 0, [b"first"])
        node.command("backup", "now")
        backups.wait_for_tail(node)
        checkpoints = backups.manifests(bucket)

        uploads, hole = round_with_a_hole(node, bucket, 52)
        wait_for(lambda: len(uploads.stored_after(hole)) == OBJECTS_BEHIND_HOLE, SECONDS, "later objects pass the hole")
        wait_for(lambda: heartbeat(bucket)["next"] == hole, SECONDS, "the heartbeat vouches for the objects before the hole")
        view = client_view(node)
        node.kill()

    bucket.stop()
    assert backups.manifests(bucket) == checkpoints, "a checkpoint has what only the unfinished round should have"
    assert uploads.key(hole) not in bucket.keys()

    download(bucket, directory / "store")
    facts = {"seen": view, "before_hole": uploads.key(hole - 1), "hole": uploads.key(hole)}
    facts["behind_hole"] = [uploads.key(number) for number in uploads.stored_after(hole)]
    released.save(release / "unfinished-round", directory, ["node-1/data", "store"], facts)


def main() -> None:
    release = released.select_for_recording()
    with tempfile.TemporaryDirectory() as directory, tempfile.TemporaryDirectory() as objects, Minio(Path(objects)) as minio:
        record_unfinished_round(Path(directory), release, minio.bucket())


if __name__ == "__main__":
    main()
