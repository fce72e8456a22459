"""Data directories that releases left, and what a broker needs to open one."""

import gzip
import json
import os
import re
import subprocess
import sys
from pathlib import Path

from lib.broker import REPOSITORY, TOOLS
from lib.cluster import Cluster
from lib.quorum import digests
from lib.wire import Connection

RELEASES = REPOSITORY / "tests" / "released"


def binary(commit: str) -> Path:
    """tests/setup/released builds it."""
    return TOOLS / f"released-{commit}" / "hanzo-stream"


# The only release that this one runs beside, mirrors with and rolls back to.
PREVIOUS = "bc8b93a"
BINARY = binary(PREVIOUS)
# The levels that every start leaves behind. `transaction.version` waits for `cluster upgrade`.
MIGRATED = {"hanzo.version": 6, "group.version": 1, "share.version": 2, "streams.version": 1}

SETTINGS = {
    # The directories have ACLs and users, which nothing is opened without.
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "hanzo.allow.unsecured": "true",
    # What is in them grows older with every run.
    "log.retention.ms": "-1",
    "offsets.retention.minutes": "2147483647",
    "log.roll.hours": "2147483647",
}


def unpack(release: Path, data: Path) -> None:
    """Copies what the release left to a new directory."""
    data.mkdir(parents=True)
    subprocess.run(["tar", "--extract", "--file", release / "stopped.tar.xz", "-C", data], check=True)


def select_for_recording() -> Path:
    """Makes the release that the command line names the binary under test, and returns its folder."""
    if len(sys.argv) not in (2, 3) or not all(binary(commit).exists() for commit in sys.argv[1:]):
        sys.exit("name the commit of a release that `tests/setup/released COMMIT` has built")
    os.environ["HANZO_STREAM_BINARY"] = str(binary(sys.argv[1]))
    (RELEASES / sys.argv[1]).mkdir(exist_ok=True)
    return RELEASES / sys.argv[1]


def founder() -> Path | None:
    """The binary of the command line's second commit."""
    return binary(sys.argv[2]) if len(sys.argv) > 2 else None


def found(cluster: Cluster, founder: Path | None) -> None:
    """Starts a new cluster. If another release founds it, it keeps that release's feature levels."""
    if founder:
        for broker in cluster.brokers.values():
            broker.binary = founder
        cluster.start()
        cluster.stop()
        for broker in cluster.brokers.values():
            broker.binary = None
    cluster.start()


def levels(connection: Connection) -> dict[str, int]:
    features = connection.ask("ApiVersions", 3, client_software_name="tests", client_software_version="1").finalized_features
    return {feature.name: feature.max_version_level for feature in features}


def hanzo_version(cluster: Cluster) -> int:
    with cluster.connect(1) as connection:
        return levels(connection).get("hanzo.version", 0)


def is_migrated(bootstrap: str) -> bool:
    with Connection(bootstrap) as connection:
        return MIGRATED.items() <= levels(connection).items()


def log_digests(data: Path) -> dict[Path, str]:
    """Of the partitions' files, and of the mark of a clean stop."""
    found = digests(data).items()
    return {path: digest for path, digest in found if re.fullmatch(r".+-\d+", path.parent.name) or path.name == ".kafka_cleanshutdown"}


def save(recording: Path, directory: Path, members: list[str], facts: dict) -> None:
    """A recording is an archive of `members`, and a JSON file with what the release's own binary showed to clients."""
    # A store names the URL at which it was last used. A test finds it at another one anyway.
    for path in directory.glob("*/cluster=url"):
        path.write_bytes(path.read_bytes().replace(bytes(directory), b"/recorded"))
    for path in (path for member in members for path in (directory / member).rglob("*") if path.is_file()):
        content = gzip.decompress(path.read_bytes()) if path.suffix == ".gz" else path.read_bytes()
        assert bytes(directory) not in content, f"{path} has a path of this machine"
    recording.with_suffix(".json").write_text(json.dumps(facts, indent=1, sort_keys=True) + "\n")
    # Without boot-id the directories look the same on every machine: as after a reboot.
    tar = ["tar", "--create", "--xz", "--sparse", "--exclude=boot-id", "--file", recording.with_suffix(".tar.xz")]
    subprocess.run([*tar, *members], cwd=directory, check=True)


def having(name: str) -> list[Path]:
    """The recordings of this name or pattern, of every release."""
    found = sorted(path.with_name(path.name.removesuffix(".tar.xz")) for path in RELEASES.glob(f"*/{name}.tar.xz"))
    assert found, f"no release has {name}.tar.xz"
    return found


def load(recording: Path, directory: Path) -> dict:
    """Unpacks a recording, and returns its facts."""
    subprocess.run(["tar", "--extract", "--file", recording.with_suffix(".tar.xz"), "-C", directory], check=True)
    return json.loads(recording.with_suffix(".json").read_text())
