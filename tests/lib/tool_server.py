"""Kafka's own tools without a JVM each: `ToolServer` keeps one running and hands it a command at a time (java/ToolServer.java)."""

import functools
import select
import struct
import subprocess
from dataclasses import dataclass
from pathlib import Path

from lib.broker import REPOSITORY, TOOLS
from lib.process import JAVA

CLASSES = TOOLS / "java" / "classes"
SECONDS = 180
# In place of a status, if the tool has called System.exit.
JVM_ENDS = -(2**31)


@dataclass(frozen=True)
class Ran:
    status: int
    output: str
    errors: str


class ToolServer:
    """The tools of one version of Kafka; `home` is where setup/kafka or setup/kafka37 put its jars."""

    def __init__(self, home: Path = TOOLS / "kafka", table: Path = REPOSITORY / "tests/setup/kafka/tools.txt"):
        rows = (line.split() for line in table.read_text().splitlines() if line and not line.startswith("#"))
        self.classes = {row[0]: row[1] for row in rows}
        jars = (home / "classpath").read_text().strip().removeprefix('-cp "').removesuffix('"')
        archive = [f"-XX:SharedArchiveFile={home}/tools.jsa"] if (home / "tools.jsa").exists() else []
        self.log = (home / "tool-server.log").open("ab")
        logging = f"-Dlog4j2.configurationFile={TOOLS}/kafka/log4j2.properties"
        self.command = [*JAVA, *archive, logging, "-cp", f"{jars}:{CLASSES}", "ToolServer"]
        self._start()

    def _start(self) -> None:
        self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log)

    def run(self, tool: str, *arguments: str, stdin: str = "") -> Ran:
        """`run("kafka-topics", "--list", ...)`. A tool that hangs ends the JVM."""
        fields = [text.encode() for text in (self.classes[tool], stdin, *arguments)]
        request = struct.pack(">i", len(fields)) + b"".join(struct.pack(">i", len(field)) + field for field in fields)
        self.process.stdin.write(request)
        self.process.stdin.flush()
        response = select.poll()
        response.register(self.process.stdout, select.POLLIN)
        if not response.poll(SECONDS * 1000):
            self.stop()
            raise TimeoutError(f"{tool} {' '.join(arguments)}: not done after {SECONDS} s")

        status, output, errors = self._integer(), self._text(), self._text()
        if status == JVM_ENDS:
            self.process.communicate(timeout=SECONDS)
            status = self.process.returncode
            self._start()
        return Ran(status, output, errors)

    def stop(self) -> None:
        self.process.kill()
        self.process.wait(10)
        self.log.close()

    def _integer(self) -> int:
        return struct.unpack(">i", self._bytes(4))[0]

    def _text(self) -> str:
        return self._bytes(self._integer()).decode(errors="replace")

    def _bytes(self, count: int) -> bytes:
        read = self.process.stdout.read(count)
        assert len(read) == count, f"the JVM of the tools ended with {self.process.wait(10)}"
        return read


@functools.cache
def shared_server() -> ToolServer:
    """The JVM of the running test file, started at its first use."""
    return ToolServer()


def stop_shared_server() -> None:
    """Call it after each test file: a client that a tool left open would connect to the next file's brokers."""
    if shared_server.cache_info().currsize:
        shared_server().stop()
        shared_server.cache_clear()
