"""The brokers under test, and what a run costs them."""

import mmap
import os
import random
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path

from .clients import EVENT_BYTES, KAFKA, ROOT, Figures, Programs, compiled, output

CPUS = frozenset(os.sched_getaffinity(0))
JAVA = ["java", "-cp", f"{KAFKA}/lib/*"]
# As kafka-server-start.sh sets them.
JVM_FLAGS = ["-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"]
# The fields of slow_sync.c's control file.
DELAY_US, SYNCS = 0, 1


def free_addresses() -> Iterator[str]:
    """Above the ports of the tests, below the ephemeral range."""
    for port in random.sample(range(30000, 32700), 2700):
        with suppress(OSError):
            socket.create_server(("127.0.0.1", port)).close()
            yield f"127.0.0.1:{port}"


def pin(pid: int, cpus: frozenset[int]) -> None:
    for thread in os.listdir(f"/proc/{pid}/task"):
        with suppress(ProcessLookupError):
            os.sched_setaffinity(int(thread), cpus)


def cpu_seconds(pid: int) -> float:
    """From the process's CPU clock (the id that clock_getcpuclockid returns), which is finer than the ticks in /proc."""
    return time.clock_gettime((~pid << 3) | 2)


def touch_memory() -> None:
    """A virtual machine may return free memory to its host. Faulting it back in would be charged to the broker."""
    mmap.mmap(-1, 640 << 20, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | mmap.MAP_POPULATE).close()


class Brokers:
    """One broker or a cluster: of `binary`, or of Apache Kafka if that is None."""

    def __init__(self, programs: Programs, binary: Path | None, nodes: int, settings: tuple[str, ...] = ()) -> None:
        self.programs, self.binary, self.settings = programs, binary, settings
        addresses = free_addresses()
        self.listeners = [(next(addresses), next(addresses)) for _ in range(nodes)]
        self.bootstrap = ",".join(address for address, _ in self.listeners)
        self.directory = Path(tempfile.mkdtemp(prefix="compare-", dir=ROOT / "benches"))
        self.processes: list[subprocess.Popen[bytes]] = []
        self.topics: set[str] = set()
        with open(self.directory / "sync-control", "w+b") as file:
            file.truncate(16)
            self.sync_control = memoryview(mmap.mmap(file.fileno(), 16)).cast("q")

    def start(self, cpus: frozenset[int] = CPUS) -> float:
        """Returns the milliseconds from exec to the first Metadata response."""
        commands = [self._command(node) for node in range(len(self.listeners))]
        if cpus != CPUS:
            commands = [["taskset", "-c", ",".join(map(str, cpus)), *command] for command in commands]
        shim = {"LD_PRELOAD": str(compiled("slow_sync", "-shared", "-fPIC")), "SYNC_CONTROL": str(self.directory / "sync-control")}
        started = time.monotonic()
        with open(self.directory / "log", "w") as log:
            for command in commands:
                self.processes.append(subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=os.environ | shim))
        try:
            self.light("ready", "--brokers", len(commands), "--timeout-ms", 30_000 if self.binary else 180_000)
        except RuntimeError as error:
            raise RuntimeError(f"{error}\n{(self.directory / 'log').read_text()[-2000:]}") from None
        return (time.monotonic() - started) * 1e3

    def close(self) -> None:
        for process in self.processes:
            process.kill()
            process.wait()
        shutil.rmtree(self.directory)

    def light(self, command: str, *arguments: object) -> str:
        return output(self.programs.light, command, "--bootstrap", self.bootstrap, *arguments)

    def topic(self, partitions: int, name: str = "events") -> str:
        """Creates the topic unless an earlier load has, and returns its full name."""
        name = f"{name}_{partitions}"
        if name not in self.topics:
            flags = ["--partitions", partitions, "--bootstrap-server", self.bootstrap, "--timeout", "120s"]
            output(self.programs.hanzo, "topics", "create", name, *flags)
            self.topics.add(name)
        return name

    def resident_mib(self) -> float:
        pages = sum(int(Path(f"/proc/{process.pid}/statm").read_text().split()[1]) for process in self.processes)
        return pages * mmap.PAGESIZE / 2**20

    def measure(self, run: Callable[[], Figures]) -> Figures:
        """The figures of one run. Dirty pages are written out afterwards, so that they do not slow the next broker's run."""
        before, writes_before = self._counters(), self._disk_writes()
        figures = run()
        cpu, syncs = (after - earlier for after, earlier in zip(self._counters(), before, strict=True))
        writes_after = self._disk_writes()
        os.sync()
        if self.binary and self.sync_control[DELAY_US] and not syncs:
            raise RuntimeError(f"no sync of {self.binary} was delayed: it must be linked dynamically and call fdatasync")
        figures["mb_per_second"] = figures["bytes"] / 1e6 / figures["seconds"]
        figures["cpu_us"] = cpu * 1e6 / (figures["bytes"] / EVENT_BYTES)
        figures["syncs_per_second"] = syncs / figures["seconds"]
        if writes_before:
            figures["writes_per_second"] = (writes_after - writes_before) / figures["seconds"]
            figures["deferred_writes"] = self._disk_writes() - writes_after
        return figures

    def _counters(self) -> tuple[float, float]:
        return sum(cpu_seconds(process.pid) for process in self.processes), self.sync_control[SYNCS]

    def _disk_writes(self) -> int:
        """Write requests that the data directory's block device has completed; 0 if it has no such device."""
        device = self.directory.stat().st_dev
        path = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
        return int(path.read_text().split()[4]) if path.exists() else 0

    def _command(self, node: int) -> list[str]:
        address, controller = self.listeners[node]
        is_cluster = len(self.listeners) > 1
        lines = [f"listeners=PLAINTEXT://{address},CONTROLLER://{controller}", "controller.listener.names=CONTROLLER"]
        lines += [f"log.dirs={self.directory}/data-{node}"]
        if is_cluster or not self.binary:
            voters = ",".join(f"{index + 1}@{voter}" for index, (_, voter) in enumerate(self.listeners))
            lines += [f"node.id={node + 1}", f"controller.quorum.voters={voters}", "process.roles=broker,controller"]
        if is_cluster:
            lines += ["default.replication.factor=3", "min.insync.replicas=2"]
        if self.binary:
            lines += ["hanzo.http.listener=", "hanzo.registry.listener=", *self.settings]
            lines += ["hanzo.cluster.id=compare"] if is_cluster else []
        else:
            lines += [f"offsets.topic.replication.factor={len(self.listeners)}"]
        config = self.directory / f"{node}.properties"
        config.write_text("\n".join(lines) + "\n")
        if self.binary:
            return [str(self.binary), "server", "--config", str(config)]
        output(*JAVA, "-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", "format", "-t", "AAAAAAAAAAAAAAAAAAAAEQ", "-c", config)
        return [*JAVA, *JVM_FLAGS, "kafka.Kafka", str(config)]
