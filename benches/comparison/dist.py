"""Builds the binary that users get."""

import os
import platform
import subprocess
from pathlib import Path

from .clients import ROOT, TARGET

TRIPLE = f"{platform.machine()}-unknown-linux-gnu"
STATIC: Path = TARGET / TRIPLE / "dist" / "hanzo-stream"


def build() -> None:
    """With the profile and flags of deploy/Dockerfile."""
    command = ["cargo", "build", "--profile", "dist", "--locked", "--quiet", "--target", TRIPLE, "-p", "stream-server"]
    env = os.environ | {"RUSTFLAGS": "-C target-feature=+crt-static"}
    subprocess.run(command, cwd=ROOT, env=env, check=True)
