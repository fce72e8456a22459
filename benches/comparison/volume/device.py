"""The model volume: ext4 on a loop device on the file that block_store.c serves.

Each layer is held only by the one above it, so the kernel releases all of them once ext4 is unmounted.
"""

import ctypes
import fcntl
import os
import struct
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from ..clients import Figures, compiled, output

# From linux/sched.h and linux/loop.h.
CLONE_NEWNS = 0x20000
LOOP_CONFIGURE, LOOP_CTL_ADD, LOOP_CTL_REMOVE = 0x4C0A, 0x4C80, 0x4C81
LO_FLAGS_AUTOCLEAR, LO_FLAGS_DIRECT_IO = 4, 16
# The fields `fd` and `info.lo_flags` of struct loop_config.
LOOP_CONFIG = struct.Struct("=I56xI240x")
# As on network block storage, a completed write is durable, and an operation carries at most 256 KiB.
QUEUE = {"write_cache": "write through", "scheduler": "none", "max_sectors_kb": "256", "read_ahead_kb": "128", "nr_requests": "64"}


@dataclass(frozen=True)
class Limits:
    latency_ms: float
    iops: float
    mb_per_second: float


MODEL = Limits(latency_ms=1, iops=5000, mb_per_second=200)
# The latency stays, because a broker adapts to it.
LIFTED = Limits(latency_ms=MODEL.latency_ms, iops=1e9, mb_per_second=1e9)


def isolate_mounts() -> None:
    """Otherwise a container that starts meanwhile would inherit a volume, and keep its cache warm and its memory allocated."""
    if ctypes.CDLL(None).unshare(CLONE_NEWNS) != 0:
        raise SystemExit("compare: the model volume needs root, to mount file systems")
    output("mount", "--make-rprivate", "/")


class Volume:
    """Mounted at `path` until `cleanup` ends. The model's limits apply only within `measured`."""

    def __init__(self, size_mb: int, cleanup: ExitStack) -> None:
        directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="compare-volume-")))
        self.path = directory / "mount"
        self.path.mkdir()
        image = directory / "image"
        image.touch()
        self.device = cleanup.enter_context(new_loop_device())
        self.sysfs = Path("/sys/block") / self.device.name
        program = compiled("volume/block_store", "-pthread", *output("pkg-config", "--cflags", "--libs", "fuse3").split())
        command = [str(word) for word in (program, image, size_mb * 10**6 // 4096 * 4096, self.path)]
        # Its own process group keeps Ctrl-C away: it has to serve until ext4 is unmounted.
        self.store = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, process_group=0)
        cleanup.callback(self._await_store)
        try:
            self._set(LIFTED)
            loop = cleanup.enter_context(open(self.device, "rb+", buffering=0))
            with open(image, "rb+", buffering=0) as file:
                fcntl.ioctl(loop, LOOP_CONFIGURE, LOOP_CONFIG.pack(file.fileno(), LO_FLAGS_AUTOCLEAR | LO_FLAGS_DIRECT_IO))
        except BaseException:
            self.store.kill()
            self.store.wait()
            raise
        finally:
            detach(image)
        if (self.sysfs / "loop" / "dio").read_text().strip() != "1":
            raise RuntimeError(f"{self.device} has no direct I/O, so the page cache would hide the model's limits")
        for key, value in QUEUE.items():
            (self.sysfs / "queue" / key).write_text(value)
        # Lazy initialisation would write during the runs. The block and journal sizes must not depend on the volume's size.
        extended = "nodiscard,lazy_itable_init=0,lazy_journal_init=0"
        output("mkfs.ext4", "-q", "-b", 4096, "-m", 0, "-N", 16384, "-J", "size=64", "-E", extended, self.device)
        cleanup.callback(detach, self.path)
        output("mount", "-t", "ext4", self.device, self.path)

    @contextmanager
    def measured(self) -> Iterator[Figures]:
        """Applies the model's limits. When the block ends, the figures hold the device's traffic during it."""
        self.sync()
        self._set(MODEL)
        before = self._counters()
        traffic: Figures = {}
        try:
            yield traffic
            traffic |= {name: count - before[name] for name, count in self._counters().items()}
        finally:
            self._set(LIFTED)

    def sync(self) -> None:
        output("sync", "--file-system", self.path)

    def remount(self) -> None:
        """Drops this volume's data and metadata from the page cache."""
        output("umount", self.path)
        output("blockdev", "--flushbufs", self.device)
        output("mount", "-t", "ext4", self.device, self.path)

    def evict_segments(self) -> None:
        """Drops them from the page cache while the broker runs."""
        self.sync()
        for path in self.path.glob("*/*/*.log"):
            with suppress(FileNotFoundError), open(path, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def _counters(self) -> Figures:
        reads, _, read_sectors, _, writes, _, written_sectors, *_ = map(int, (self.sysfs / "stat").read_text().split())
        sizes = {"read_mb": read_sectors * 512 / 1e6, "written_mb": written_sectors * 512 / 1e6}
        return {"operations": reads + writes, "writes": writes, **sizes}

    def _set(self, limits: Limits) -> None:
        assert self.store.stdout
        print(limits.latency_ms / 1e3, limits.iops, limits.mb_per_second * 1e6, file=self.store.stdin, flush=True)
        if not self.store.stdout.readline():
            raise RuntimeError(f"block_store ended with status {self.store.wait()}")

    def _await_store(self) -> None:
        try:
            self.store.communicate(timeout=30)
        except subprocess.TimeoutExpired:
            self.store.kill()
            self.store.wait()


def detach(mount_point: Path) -> None:
    """Unmounts it, if it is mounted. Open files keep working."""
    subprocess.run(["umount", "--lazy", mount_point], stderr=subprocess.DEVNULL, check=False)


@contextmanager
def new_loop_device() -> Iterator[Path]:
    """An existing device would pass the queue's settings on to its next user."""
    with open("/dev/loop-control", "rb") as control:
        number = fcntl.ioctl(control, LOOP_CTL_ADD, -1)
        try:
            yield Path(f"/dev/loop{number}")
        finally:
            fcntl.ioctl(control, LOOP_CTL_REMOVE, number)
