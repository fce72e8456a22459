"""Records a node at `hanzo.version` 4, with a backup and with ACLs for subnets. test_migration.py opens it.

The node is that of 0.6.0's continuous backup. The release that is named adds the ACLs, and leaves the level as it is:

    cd tests && ../.tools/python/bin/python -m released.record_subnet_acl bc8b93a
"""

import tempfile
from pathlib import Path

from lib import released
from lib.object_store import Directory
from lib.production import OneNode, deployed
from released.record_recovery import continuous_settings

SUBNET = "127.0.0.0/8"


def main() -> None:
    release = released.select_for_recording()
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        released.load(released.RELEASES / "10e1386" / "continuous", directory)

        with deployed(OneNode(directory, continuous_settings(Directory(directory / "store")))) as node:
            node.start()
            for topic, host, *flags in (("allowed", SUBNET), ("denied", "*"), ("denied", SUBNET, "--deny")):
                node.command("acls", "add", "--principal", "User:*", "--operation", "All", "--topic", topic, "--host", host, *flags)
            node.command("backup", "now")
            facts = {"hanzo.version": released.hanzo_version(node)}
            node.stop()

        released.save(release / "subnet-acl", directory, ["node-1/data", "store"], facts)


if __name__ == "__main__":
    main()
