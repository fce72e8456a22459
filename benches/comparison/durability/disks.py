"""The disks of each section. Each kind is a function that adds them to a setup, until `cleanup` ends."""

import struct
import subprocess
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from ..brokers import Brokers, Setup
from ..clients import compiled
from ..volume.command import SPARE_MEMORY_MB, SPARE_VOLUME_MB, require_memory
from ..volume.device import Volume

Disks = Callable[[Setup, ExitStack], Setup]

SYNC_US = 1000
# `Delays` of sleeping_sync.c.
DELAYS = struct.Struct("=iii")
DELAYS_FILE = "sync-delays"


def shared_disk(setup: Setup, cleanup: ExitStack) -> Setup:
    return setup


def sleeping_disks(setup: Setup, cleanup: ExitStack) -> Setup:
    directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="compare-durability-", dir="/dev/shm")))
    (directory / DELAYS_FILE).write_bytes(DELAYS.pack(SYNC_US, 0, 0))

    library = compiled("durability/sleeping_sync", "-shared", "-fPIC", suffix=".so")
    launcher = ("env", f"LD_PRELOAD={library}", f"SLEEPING_SYNC_DELAYS={directory / DELAYS_FILE}")
    return replace(setup, parent=directory, launcher=launcher)


def slow_down(brokers: Brokers, node: int, sync_us: int) -> None:
    """Changes one of the `sleeping_disks`."""
    # In place: the brokers have mapped the file, and a truncation would end them with SIGBUS.
    with open(brokers.setup.parent / DELAYS_FILE, "r+b") as file:
        file.write(DELAYS.pack(SYNC_US, sync_us, brokers.processes[node].pid))


def require_dynamic(binary: Path) -> None:
    """A static binary ignores LD_PRELOAD, and its syncs would silently take no time."""
    if "libc.so" not in subprocess.run(["ldd", binary], capture_output=True, text=True, check=False).stdout:
        advice = "use a release build, or --sections disk,volumes"
        raise SystemExit(f"compare: the section sleep needs LD_PRELOAD, and {binary} is not dynamically linked: {advice}")


def model_volumes(setup: Setup, cleanup: ExitStack) -> Setup:
    require_memory(setup.nodes * SPARE_VOLUME_MB + SPARE_MEMORY_MB, "the number of --contestants")
    return replace(setup, volumes=tuple(Volume(SPARE_VOLUME_MB, cleanup) for _ in range(setup.nodes)))
