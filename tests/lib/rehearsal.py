"""Records in a tiered topic, and copies of the node that has them."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from lib import archive
from lib.committed import read_committed
from lib.object_store import Directory
from lib.production import Deployment, OneNode, deployed
from lib.router import Partition

# Only the open segment stays on the disk.
TIERED = {"remote.storage.enable": "true", "segment.bytes": "1048576", "local.retention.bytes": "1"}
_OWN_KEYS = ("node.id", "controller.quorum.voters")


def fill(deployment: Deployment, topic: str, name: str, count: int = 3) -> list[bytes]:
    """Produces records of which each closes the segment of the one before it."""
    values = [f"{name} {number}".encode() + b"." * 600_000 for number in range(count)]
    archive.send(deployment, topic, values)
    return values


def read(deployment: Deployment, topic: str) -> list[bytes | None]:
    return read_committed(deployment.client(), Partition(topic, 0))


@contextmanager
def beside(node: OneNode, path: Path, with_disk: bool = False) -> Iterator[OneNode]:
    """A node with the same keys and other ports, not started."""
    with deployed(OneNode(path, {key: value for key, value in node.brokers[1].settings.items() if key not in _OWN_KEYS})) as other:
        if with_disk:
            shutil.copytree(node.brokers[1].data, other.brokers[1].data, dirs_exist_ok=True)
        yield other


def copy_store(store: Directory, path: Path) -> Directory:
    return Directory(shutil.copytree(store.path, path))
