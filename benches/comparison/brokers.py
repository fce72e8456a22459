"""The brokers under test, and what a run costs them."""

import mmap
import os
import random
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from . import security
from .clients import EVENT_BYTES, KAFKA, ROOT, Figures, Programs, output
from .volume.device import Volume

sys.path.insert(0, str(ROOT / "tests"))
from lib.hosts import Hosts  # type: ignore[import-not-found]  # noqa: E402

CPUS = frozenset(os.sched_getaffinity(0))
JAVA = ["java", "-cp", f"{KAFKA}/lib/*"]
# As kafka-server-start.sh sets them.
JVM_FLAGS = ["-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"]
NEVER = ("hanzo.flush.policy=never",)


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


def touch_memory(size: int = 640 << 20) -> None:
    """A virtual machine may return free memory to its host. Faulting it back in would be charged to the broker."""
    mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | mmap.MAP_POPULATE).close()


@dataclass(frozen=True)
class Setup:
    """`settings`, `has_registry` and `has_metrics` apply to hanzo-stream only. The metrics are those of the first node.

    `has_tls` adds a listener, which requires SASL if there are `users`. `launcher` is a command that execs the broker's command.
    `has_hosts` gives each node a network namespace, which needs root. `volumes` has one for each node, which holds only its log directory.
    """

    nodes: int = 1
    settings: tuple[str, ...] = ()
    kafka_settings: tuple[str, ...] = ()
    has_tls: bool = False
    users: tuple[str, ...] = ()
    has_registry: bool = False
    has_metrics: bool = False
    has_hosts: bool = False
    launcher: tuple[str, ...] = ()
    parent: Path = ROOT / "benches"
    volumes: tuple[Volume, ...] = ()


class Brokers:
    """One broker or a cluster: of `binary`, or of Apache Kafka if that is None."""

    def __init__(self, programs: Programs, binary: Path | None, setup: Setup) -> None:
        self.programs, self.binary, self.setup = programs, binary, setup
        addresses = free_addresses()
        self.plaintext, self.tls, self.controllers = ([next(addresses) for _ in range(setup.nodes)] for _ in range(3))
        self.cleanup = ExitStack()
        self.hosts: Hosts = self.cleanup.enter_context(Hosts(setup.nodes)) if setup.has_hosts else None
        if self.hosts:
            hosts = [self.hosts.address(node + 1) for node in range(setup.nodes)]
            self.plaintext, self.controllers = ([f"{host}:{port}" for host in hosts] for port in (9092, 9093))
        self.bootstrap, self.tls_bootstrap = ",".join(self.plaintext), ",".join(self.tls)
        self.registry = next(addresses) if setup.has_registry else ""
        self.http = next(addresses) if setup.has_metrics else ""
        self.directory = Path(tempfile.mkdtemp(prefix="compare-", dir=setup.parent))
        self.commands: list[list[str]] = []
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.topics: set[str] = set()

    def launch(self, cpus: frozenset[int] = CPUS) -> float:
        """Executes the nodes that are not running, and returns the time at which it did."""
        if not self.commands:
            if self.setup.has_tls:
                security.make_certificates(self.directory)
            self.commands = [self._command(node) for node in range(self.setup.nodes)]
        prefix = [] if cpus == CPUS else ["taskset", "-c", ",".join(map(str, cpus))]
        prefix += self.setup.launcher
        started = time.monotonic()
        with open(self.directory / "log", "a") as log:
            for node, command in enumerate(self.commands):
                if node not in self.processes or self.processes[node].poll() is not None:
                    words = [*(["ip", "netns", "exec", self.hosts.host(node + 1)] if self.hosts else []), *prefix, *command]
                    self.processes[node] = subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        return started

    def start(self, cpus: frozenset[int] = CPUS) -> float:
        """Returns the milliseconds from exec to the first Metadata response."""
        started = self.launch(cpus)
        try:
            self.light("ready", "--brokers", self.setup.nodes, "--timeout-ms", 30_000 if self.binary else 300_000)
        except RuntimeError as error:
            raise RuntimeError(f"{error}\n{(self.directory / 'log').read_text()[-2000:]}") from None
        return (time.monotonic() - started) * 1e3

    def stop(self, how: signal.Signals = signal.SIGTERM) -> None:
        """Keeps the data."""
        for process in self.processes.values():
            process.send_signal(how)
        for process in self.processes.values():
            process.wait(300)

    def close(self) -> None:
        self.stop(signal.SIGKILL)
        self.cleanup.close()
        shutil.rmtree(self.directory)

    def pin(self, cpus: frozenset[int]) -> None:
        for process in self.processes.values():
            pin(process.pid, cpus)

    def light(self, *arguments: object, is_tls: bool = False) -> str:
        address = [self.tls_bootstrap, "--tls-ca", f"{self.directory}/ca.pem"] if is_tls else [self.bootstrap]
        return output(self.programs.light, *arguments, "--bootstrap", *address)

    def admin(self, *arguments: object) -> str:
        """Our own command line serves every contestant: it starts in milliseconds."""
        return output(self.programs.hanzo, *arguments, "--bootstrap-server", self.bootstrap, "--timeout", "120s")

    def topic(self, partitions: int, name: str = "events") -> str:
        """Creates the topic unless an earlier load has, and returns its full name."""
        name = f"{name}_{partitions}"
        if name not in self.topics:
            self.admin("topics", "create", name, "--partitions", partitions, "--config", "retention.bytes=-1")
            self.topics.add(name)
        return name

    def new_topic(self, partitions: int) -> str:
        return self.topic(partitions, f"events_{len(self.topics)}")

    @contextmanager
    def temporary_topic(self, partitions: int) -> Iterator[str]:
        """Has a record in each partition. Waits for the removal of its files, which would slow the next run."""
        topic = self.new_topic(partitions)
        self.await_writable(topic, partitions)
        yield topic
        self.admin("topics", "delete", topic, "--yes")
        deadline = time.monotonic() + 60
        while any(any(self._log_dir(node).glob(f"{topic}-*")) for node in self.processes) and time.monotonic() < deadline:
            time.sleep(0.05)
        os.sync()

    def await_writable(self, topic: str, partitions: int, first: int = 0) -> None:
        self.light("served", "--topic", topic, "--partitions", partitions, "--first", first, "--timeout-ms", 300_000)

    def cpu(self) -> float:
        return sum(cpu_seconds(process.pid) for process in self.processes.values())

    def compiler_seconds(self) -> float:
        """The CPU time of the JVMs' JIT compilers."""
        ticks = 0
        for path in (path for process in self.processes.values() for path in Path(f"/proc/{process.pid}/task").glob("*/stat")):
            with suppress(FileNotFoundError, ProcessLookupError):
                name, _, fields = path.read_text().rpartition(")")
                ticks += sum(map(int, fields.split()[11:13])) if "Compiler" in name else 0
        return ticks / os.sysconf("SC_CLK_TCK")

    def resident_mib(self) -> float:
        """Pages that the nodes of a cluster share count once."""
        return self._memory_mib("Rss" if self.setup.nodes == 1 else "Pss")

    def private_mib(self) -> float:
        """What the kernel cannot reclaim without swap."""
        return self._memory_mib("Anonymous")

    def _memory_mib(self, field: str) -> float:
        texts = (Path(f"/proc/{process.pid}/smaps_rollup").read_text() for process in self.processes.values())
        return sum(int(re.findall(rf"{field}: +(\d+)", text)[0]) for text in texts) / 1024

    def measure(self, run: Callable[[], Figures]) -> Figures:
        """The figures of one run. Dirty pages are written out afterwards, so that they do not slow the next broker's run."""
        before, (writes_before, bytes_before) = self.cpu(), self._disk_writes()
        figures = run()
        cpu = self.cpu() - before
        writes_after, _ = self._disk_writes()
        os.sync()
        events = figures.pop("events", figures["bytes"] / EVENT_BYTES)
        figures["mb_per_second"] = figures["bytes"] / 1e6 / figures["seconds"]
        figures["cpu_us"] = cpu * 1e6 / events
        figures["cpu_s_per_gb"] = cpu * 1e9 / figures["bytes"]
        if writes_before:
            figures["writes_per_second"] = (writes_after - writes_before) / figures["seconds"]
            writes_synced, bytes_synced = self._disk_writes()
            figures["deferred_writes"] = writes_synced - writes_after
            figures["disk_kb"] = (bytes_synced - bytes_before) / 1e3 / events
        return figures

    def _disk_writes(self) -> tuple[int, int]:
        """Write requests that the data directory's block device has completed, and their bytes; 0 if it has no such device."""
        device = self.directory.stat().st_dev
        path = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
        if not path.exists():
            return 0, 0
        fields = path.read_text().split()
        return int(fields[4]), int(fields[6]) * 512

    def _log_dir(self, node: int) -> Path:
        return (self.setup.volumes[node].path if self.setup.volumes else self.directory) / f"data-{node}"

    def _command(self, node: int) -> list[str]:
        setup, is_cluster = self.setup, self.setup.nodes > 1
        listeners = f"PLAINTEXT://{self.plaintext[node]},CONTROLLER://{self.controllers[node]}"
        lines = ["controller.listener.names=CONTROLLER"]
        if setup.has_tls:
            protocol = "SASL_SSL" if setup.users else "SSL"
            listeners += f",{protocol}://{self.tls[node]}"
            lines += [f"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,{protocol}:{protocol}"]
            lines += security.broker_settings(self.directory, setup.users)
        lines += [f"listeners={listeners}", f"log.dirs={self._log_dir(node)}"]
        if is_cluster or not self.binary:
            voters = ",".join(f"{index + 1}@{voter}" for index, voter in enumerate(self.controllers))
            lines += [f"node.id={node + 1}", f"controller.quorum.voters={voters}", "process.roles=broker,controller"]
        if is_cluster:
            lines += ["default.replication.factor=3", "min.insync.replicas=2"]
        if self.binary:
            lines += [f"hanzo.http.listener={'' if node else self.http}", f"hanzo.registry.listener={self.registry}", *setup.settings]
            lines += ["hanzo.cluster.id=compare"] if is_cluster else []
        else:
            lines += [f"offsets.topic.replication.factor={setup.nodes}", "log.segment.delete.delay.ms=500", *setup.kafka_settings]
            lines += [f"share.coordinator.state.topic.{key}={setup.nodes}" for key in ("replication.factor", "min.isr") if setup.nodes == 1]
            lines += ["log.initial.task.delay.ms=500"]
        config = self.directory / f"{node}.properties"
        config.write_text("\n".join(lines) + "\n")
        if self.binary:
            return [str(self.binary), "server", "--config", str(config)]
        output(*JAVA, "-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool", "format", "-t", "AAAAAAAAAAAAAAAAAAAAEQ", "-c", config)
        return [*JAVA, *JVM_FLAGS, "kafka.Kafka", str(config)]
