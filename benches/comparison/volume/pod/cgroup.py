"""A CPU limit as Kubernetes sets it: a quota of a cgroup, v1 or v2."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

PERIOD_US = 100_000
# A pod is guaranteed its CPU. With the default weight, the whole broker would compete like one of the clients' threads.
WEIGHT_IN_THREADS = 8


@dataclass(frozen=True)
class Cgroup:
    path: Path
    is_v2: bool

    @property
    def launcher(self) -> tuple[str, ...]:
        """Joins before the exec, because a broker sizes its thread pools by the quota."""
        return ("sh", "-c", 'echo $$ > "$0" && exec "$@"', str(self.path / "cgroup.procs"))

    def limit(self) -> None:
        """To one CPU."""
        if self.is_v2:
            self._write({"cpu.max": f"{PERIOD_US} {PERIOD_US}", "cpu.weight": 100 * WEIGHT_IN_THREADS})
        else:
            self._write({"cpu.cfs_period_us": PERIOD_US, "cpu.cfs_quota_us": PERIOD_US, "cpu.shares": 1024 * WEIGHT_IN_THREADS})

    def lift(self) -> None:
        self._write({"cpu.max": "max"} if self.is_v2 else {"cpu.cfs_quota_us": -1})

    def throttled_periods(self) -> int:
        counters = dict(line.split() for line in (self.path / "cpu.stat").read_text().splitlines())
        return int(counters["nr_throttled"])

    def _write(self, values: dict[str, object]) -> None:
        for name, value in values.items():
            (self.path / name).write_text(str(value))


def cpu_hierarchy(mounts: str) -> Cgroup:
    """The root whose children have the CPU controller. `mounts` is the content of /proc/mounts."""
    for _, directory, kind, options, *_ in map(str.split, mounts.splitlines()):
        if kind == "cgroup" and "cpu" in options.split(","):
            return Cgroup(Path(directory), is_v2=False)
        if kind == "cgroup2" and "cpu" in Path(directory, "cgroup.subtree_control").read_text().split():
            return Cgroup(Path(directory), is_v2=True)
    raise RuntimeError("--pod needs the cpu controller of cgroups: with v2, write +cpu to /sys/fs/cgroup/cgroup.subtree_control")


@contextmanager
def new_cgroup() -> Iterator[Cgroup]:
    """Its processes must end within the block."""
    root = cpu_hierarchy(Path("/proc/mounts").read_text())
    cgroup = Cgroup(root.path / f"compare-pod-{os.getpid()}", root.is_v2)
    cgroup.path.mkdir()
    try:
        cgroup.limit()
        yield cgroup
    finally:
        cgroup.path.rmdir()
