"""Data directories that releases left, and what a broker needs to open one."""

import subprocess
from pathlib import Path

from lib.broker import TOOLS

# Of the last release; tests/setup/released builds it.
BINARY = TOOLS / "released" / "2ddb31d" / "hanzo-stream"

SETTINGS = {
    # The directories have ACLs and users, which nothing is opened without.
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "hanzo.allow.unsecured": "true",
    # What is in them grows older with every run.
    "log.retention.ms": "-1",
    "offsets.retention.minutes": "2147483647",
}


def unpack(release: Path, data: Path) -> None:
    """Copies what the release left to a new directory."""
    data.mkdir(parents=True)
    subprocess.run(["tar", "--extract", "--file", release / "stopped.tar.xz", "-C", data], check=True)
