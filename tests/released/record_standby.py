"""Records a pair of clusters after a switch: `target` is the primary, and `source` has rejoined as its standby. test_standby.py opens them.

    cd tests && ../.tools/python/bin/python -m released.record_standby COMMIT
"""

import tempfile
from pathlib import Path

from lib import mirror, released
from lib.console_cluster import append, commit
from lib.production import OneNode
from released.record_cluster import ENDINGS
from released.record_features import SNAPSHOTS, end, source_and_target

ACL = ("--principal", "User:billing", "--topic", "orders", "--operation", "Read")
GROUP_KEY = "share.auto.offset.reset"


def switch(primary: OneNode, standby: OneNode) -> None:
    """The two change roles, without loss."""
    mirror.mirror(primary, "demote", "--all")
    mirror.mirror(standby, "promote", "--all")
    mirror.mirror(primary, "start", "--all", "--rejoin")


def role_view(node: OneNode) -> dict:
    status = mirror.status(node)
    return {key: status[key] for key in ("role", "epoch", "skipped")}


def record_standby(directory: Path, release: Path, ending: str) -> None:
    with source_and_target(directory, SNAPSHOTS[ending]) as (source, target):
        append(source, source.create_topic("orders"), 0, [b"before the switch"])
        commit(source, "billing", "orders", {0: 1})
        source.command("acls", "add", *ACL)
        source.command("configs", "alter", "--group", "workers", "--set", f"{GROUP_KEY}=earliest")
        mirror.mirror(target, "start", "--all", "--skip", "quotas")
        mirror.catch_up(target)
        switch(source, target)
        append(target, "orders", 0, [b"after the switch"])
        mirror.catch_up(source)
        facts = {"standby": role_view(source), "primary": role_view(target)}
        for node, peer in ((source, target), (target, source)):
            end(node, ending)
            files = [path for path in node.brokers[1].data.rglob("*") if path.is_file()]
            assert not [path for path in files if peer.bootstrap.encode() in path.read_bytes()], "a test would connect to this address"
        released.save(release / f"standby-{ending}", directory, ["source/node-1/data", "target/node-1/data"], facts)


def main() -> None:
    release = released.select_for_recording()
    for ending in ENDINGS:
        with tempfile.TemporaryDirectory() as directory:
            record_standby(Path(directory), release, ending)


if __name__ == "__main__":
    main()
