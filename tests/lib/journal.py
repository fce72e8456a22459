"""A log directory's journal, as tests see it from outside."""

import os
import subprocess
from pathlib import Path

from lib.batch import Batch
from lib.broker import Broker, release_binary, wait_for
from lib.produce import produce
from lib.wire import Connection

FILE = "hanzo-journal"
BLOCK = 4096
GUARD = "1-after-hanzo-stream-replay-journal"


def write_until_journaled(broker: Broker, topic: str, value: bytes | None = None) -> None:
    """The broker creates the journal in the background, after the first append."""
    path, value = broker.data / FILE, value or os.urandom(16)
    with Connection(broker.bootstrap, 60) as connection:

        def is_journaled() -> bool:
            assert produce(connection, topic, Batch([value]).encode()).error_code == 0
            return path.exists() and value in path.read_bytes()

        wait_for(is_journaled, 60, "a record in the journal")


def is_guarded(log_dir: Path) -> bool:
    return "version=1" not in (log_dir / "meta.properties").read_text().splitlines()


def replay(log_dir: Path, *options: str, status: int = 0) -> str:
    """Runs `replay-journal` and returns all of its output."""
    command = [release_binary(), "replay-journal", "--data-dir", log_dir, *options]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr
