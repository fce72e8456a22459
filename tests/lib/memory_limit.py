"""A memory limit as a container has it: a cgroup, v1 or v2. It needs root."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

MOUNT = Path("/sys/fs/cgroup")


@dataclass(frozen=True)
class MemoryLimit:
    path: Path
    is_v2: bool

    @property
    def prefix(self) -> tuple[str, ...]:
        """Joins before the exec, because the broker reads its limit when it starts."""
        return ("sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self.path / "cgroup.procs"))

    def set(self, limit: int) -> None:
        (self.path / ("memory.max" if self.is_v2 else "memory.limit_in_bytes")).write_text(str(limit))

        # Swap would hide the limit.
        swap = self.path / ("memory.swap.max" if self.is_v2 else "memory.swappiness")
        if swap.exists():
            swap.write_text("0")

    def kills(self) -> int:
        """How many processes the kernel has killed at the limit."""
        lines = (self.path / ("memory.events" if self.is_v2 else "memory.oom_control")).read_text().splitlines()
        return int(dict(line.split() for line in lines)["oom_kill"])


def _parent() -> tuple[Path, bool]:
    """With v1 the test's own cgroup, so that its limit applies too. With v2 one that has processes cannot be a parent."""
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        if "memory" in controllers.split(","):
            own = MOUNT / "memory" / path.lstrip("/")
            return (own if own.is_dir() else MOUNT / "memory"), False

    delegated = (MOUNT / "cgroup.subtree_control").read_text().split()
    assert "memory" in delegated, f"this test needs cgroups: write +memory to {MOUNT}/cgroup.subtree_control"
    return MOUNT, True


@contextmanager
def memory_limit(limit: int) -> Iterator[MemoryLimit]:
    """Its processes must end within the block."""
    parent, is_v2 = _parent()
    cgroup = MemoryLimit(parent / f"hanzo-stream-test-{os.getpid()}", is_v2)
    cgroup.path.mkdir()
    try:
        cgroup.set(limit)
        yield cgroup
    finally:
        cgroup.path.rmdir()
