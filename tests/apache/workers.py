"""Runs test methods of Apache Kafka in JVMs whose servers are our stand-ins (java/standin/Worker.java)."""

import os
import queue
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from lib.broker import TOOLS, release_binary

HERE = Path(__file__).resolve().parent
JARS = TOOLS / "apache-jars" / "lib"
MODULES = ("kafka_2.13", "kafka-server", "kafka-storage", "kafka-tools")
SECONDS_FOR_A_CASE = 150
JAVA = [
    "java", "-Xms256M", "-Xmx1G", "-XX:+ExitOnOutOfMemoryError", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
    "-XX:ReservedCodeCacheSize=128M", f"@{TOOLS}/apache/classpath",
]  # fmt: skip
# These make an RSA key for each of their many producers, which takes minutes without the optimising compiler.
OPTIMISED = "kafka.api.SslProducerSendTest.testCloseWithZeroTimeout"
# The JVM has only loopback, and is the first process of its namespace: when it ends, the kernel kills every node that it started.
UNSHARE = ["unshare", "--map-root-user", "--net", "--uts", "--pid", "--mount-proc", "--fork", "--kill-child"]


@dataclass(frozen=True)
class Result:
    case: str
    # passed, failed, panicked or skipped
    outcome: str
    message: str = ""
    seconds: float = 0.0


def discover() -> list[str]:
    """Every test method that runs against a cluster, as CLASS.METHOD."""
    jars = [jar for module in MODULES for jar in JARS.glob(f"{module}-[0-9]*-test.jar")]
    assert len(jars) == len(MODULES), "run tests/setup/apache/install"
    return subprocess.run([*JAVA, "standin.Discovery", *jars], check=True, stdout=subprocess.PIPE, text=True, timeout=600).stdout.split()


class Jvm:
    def __init__(self, directory: Path, is_optimised: bool):
        self.is_optimised = is_optimised
        self.logs = directory / "logs"
        scratch = directory / "tmp"
        for path in (self.logs, scratch):
            path.mkdir(parents=True, exist_ok=True)
        properties = {
            "standin.binary": release_binary().resolve(), "standin.logs": self.logs, "java.io.tmpdir": scratch,
            "log4j2.configurationFile": TOOLS / "kafka" / "log4j2.properties", "java.net.preferIPv4Stack": "true",
        }  # fmt: skip
        command = [*UNSHARE, sys.executable, HERE / "isolate.py", scratch, *JAVA, "-ea"]
        # The stand-in's views have another mock maker than the tests. With two, an internal assertion of Mockito fails in some JVMs.
        command += ["-da:org.mockito.internal.util.MockUtil"]
        command += ["-XX:TieredStopAtLevel=4"] if is_optimised else []
        # The verifier would load a Kerberos server, which is not installed, for every test of SASL.
        command += ["-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"]
        # Mockito cannot attach itself to the first process of a namespace.
        command += [f"-javaagent:{jar}" for jar in JARS.glob("byte-buddy-agent-*.jar")]
        command += [*(f"-D{key}={value}" for key, value in properties.items()), "standin.Worker"]
        environment = {name: value for name, value in os.environ.items() if not name.startswith(("KAFKA_", "AWS_"))}
        with open(self.logs / "jvm.log", "ab") as log:
            self.process = subprocess.Popen(
                command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, errors="replace"
            )
        self.events: queue.SimpleQueue[list[str]] = queue.SimpleQueue()
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def _read(self) -> None:
        for line in self.process.stdout:
            if len(fields := line.rstrip("\n").split("\t")) == 3:
                self.events.put(fields)
        self.events.put(["lost", "", "the JVM exited; see jvm.log"])

    def order(self, line: str) -> None:
        # If the JVM has exited, the next event says so.
        with suppress(BrokenPipeError):
            print(line, file=self.process.stdin, flush=True)

    def next_event(self, seconds: float) -> list[str]:
        try:
            return self.events.get(timeout=seconds)
        except queue.Empty:
            return ["lost", "", f"no result within {seconds} s"]

    def move_logs(self, destination: Path | None) -> None:
        """Empties the logs. They are kept in the destination, if there is one."""
        if destination:
            shutil.copytree(self.logs, destination, dirs_exist_ok=True)
        os.truncate(self.logs / "jvm.log", 0)
        for path in self.logs.glob("node-*"):
            path.unlink()

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        self.reader.join()
        self.process.stdout.close()
        with suppress(BrokenPipeError):
            self.process.stdin.close()


class Lane:
    """One JVM at a time. It is replaced when a case hangs, ends it, or leaves threads behind."""

    def __init__(self, directory: Path):
        self.directory = directory
        self.jvm: Jvm | None = None

    def run(self, method: str) -> list[Result]:
        results: dict[str, Result] = {}
        is_optimised = method.startswith(OPTIMISED)
        if self.jvm and self.jvm.is_optimised != is_optimised:
            self.close()
        while True:
            jvm = self.jvm = self.jvm or Jvm(self.directory, is_optimised)
            jvm.order(" ".join([method, *(case.removeprefix(method) for case in results)]))
            ending = self._collect(jvm, method, results)
            if ending != "done":
                self.close()
            has_failed = any(result.outcome != "passed" for result in results.values())
            jvm.move_logs(self.directory.parent / "failed" / method if has_failed else None)
            if ending != "lost" or method in results:
                return list(results.values()) or [Result(method, "failed", "it has no cases")]

    def _collect(self, jvm: Jvm, method: str, results: dict[str, Result]) -> str:
        running, started = method, time.monotonic()
        while True:
            event, case, message = jvm.next_event(SECONDS_FOR_A_CASE)
            if event in ("done", "spoiled"):
                return event
            if event == "started":
                running, started = case, time.monotonic()
            elif event == "lost":
                results[running] = Result(running, "failed", message, time.monotonic() - started)
                return event
            else:
                results[case] = Result(case, event, message, time.monotonic() - started)
                running = method

    def close(self) -> None:
        if self.jvm:
            self.jvm.kill()
        self.jvm = None


def run(methods: Iterable[str], directory: Path, jvms: int, report: Callable[[Result], None] = lambda _: None) -> list[Result]:
    """The results of all cases of these methods. The logs of a method with a case that did not pass stay in directory/failed."""
    waiting = list(methods)[::-1]
    results: list[Result] = []
    lock = threading.Lock()

    def work(number: int) -> None:
        lane = Lane(directory / f"jvm-{number}")
        try:
            while True:
                with lock:
                    if not waiting:
                        return
                    method = waiting.pop()
                for result in lane.run(method):
                    with lock:
                        results.append(result)
                        report(result)
        finally:
            lane.close()

    with ThreadPoolExecutor(jvms) as pool:
        try:
            list(pool.map(work, range(jvms)))
        finally:
            with lock:
                waiting.clear()
    return results
