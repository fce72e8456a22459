"""Builds the binary that users get, and a dynamically linked twin for the loads that preload a library."""

import os
import platform
import subprocess
from pathlib import Path

from .clients import ROOT, SOURCES, TARGET

TRIPLE = f"{platform.machine()}-unknown-linux-gnu"
STATIC: Path = TARGET / TRIPLE / "dist" / "hanzo-stream"
DYNAMIC = STATIC.with_name("hanzo-stream-dynamic")


def build() -> None:
    """With the profile and flags of deploy/Dockerfile."""
    command = ["cargo", "rustc", "--profile", "dist", "--locked", "--quiet", "--target", TRIPLE, "-p", "stream-server"]
    command += ["--bin", "hanzo-stream", "--", "-C", f"linker={SOURCES / 'link-twice'}"]
    env = os.environ | {"RUSTFLAGS": "-C target-feature=+crt-static", "DYNAMIC_BINARY": str(DYNAMIC)}
    subprocess.run(command, cwd=ROOT, env=env, check=True)
