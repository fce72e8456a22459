"""Builds and drives the load generators."""

import json
import os
import random
import select
import subprocess
from dataclasses import dataclass
from pathlib import Path

SOURCES = Path(__file__).resolve().parent
ROOT = SOURCES.parent.parent
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
BUILD = ROOT / "target" / "compare"
KAFKA = ROOT / ".tools" / "kafka"
EVENT_BYTES, TOKEN_BYTES, EVENTS = 1000, 60, 4096

Figures = dict[str, float]


def output(*command: object) -> str:
    words = [str(word) for word in command]
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(words)}: {done.stderr.strip()}")
    return done.stdout


def python_package(pattern: str) -> Path:
    found = next((ROOT / ".tools" / "python").glob(f"lib/*/site-packages/{pattern}"), None)
    if found is None:
        raise SystemExit("compare: confluent-kafka, which supplies librdkafka, is not installed: run tests/setup/python")
    return found


def is_stale(product: Path, source: Path) -> bool:
    BUILD.mkdir(parents=True, exist_ok=True)
    return not product.exists() or product.stat().st_mtime < source.stat().st_mtime


def compiled(name: str, *flags: object, suffix: str = "") -> Path:
    product, source = BUILD / f"{Path(name).name}{suffix}", SOURCES / f"{name}.c"
    if is_stale(product, source):
        output("cc", "-std=gnu23", "-O2", "-Wall", "-o", product, source, *flags)
    return product


def rdkafka_program(is_old: bool) -> Path:
    """Linked with the system's librdkafka, or with the pinned one of confluent-kafka."""
    if is_old:
        return compiled("rdkafka_load", "-l:librdkafka.so.1", "-pthread", suffix="_old")
    library = python_package("confluent_kafka.libs/librdkafka*")
    return compiled("rdkafka_load", library, f"-Wl,-rpath,{library.parent}", "-pthread")


def rdkafka_versions() -> str:
    old, new = (output(rdkafka_program(is_old), "--version").strip() for is_old in (True, False))
    return f"librdkafka {old} (new: {new})"


def kafka_version() -> str:
    return next((KAFKA / "lib").glob("kafka-clients-*.jar")).stem.removeprefix("kafka-clients-")


def events_file() -> Path:
    """JSON events with repeating field names and random values, which lz4 reduces to about half."""
    path = BUILD / "events"
    if is_stale(path, Path(__file__)):
        source = random.Random(0)
        events = ({f"event_property_{field:02}": source.randbytes(8).hex() for field in range(24)} for _ in range(EVENTS))
        path.write_text("".join(json.dumps(event).ljust(EVENT_BYTES) for event in events))
    return path


def tokens_file() -> Path:
    """The small records in which an LLM's output is streamed."""
    path = BUILD / "tokens"
    if is_stale(path, Path(__file__)):
        source = random.Random(0)
        tokens = ({"stream": source.randbytes(4).hex(), "index": index, "token": source.randbytes(3).hex()} for index in range(EVENTS))
        path.write_text("".join(json.dumps(token).ljust(TOKEN_BYTES) for token in tokens))
    return path


@dataclass(frozen=True)
class Programs:
    """hanzo-stream, which also creates the topics of every broker, and benches/light."""

    hanzo: Path
    light: Path


class Generator:
    """A process that prints "ready", then makes one run for each line of input."""

    def __init__(self, *command: object) -> None:
        self.process = subprocess.Popen([str(word) for word in command], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.is_ready = False

    @staticmethod
    def rdkafka(bootstrap: str, *arguments: str, is_old: bool = False, events: Path | None = None) -> Generator:
        return Generator(rdkafka_program(is_old), events or events_file(), bootstrap, *arguments)

    @staticmethod
    def java() -> Generator:
        return Generator.java_program("JavaLoad", events_file())

    @staticmethod
    def java_program(name: str, *arguments: object) -> Generator:
        if is_stale(BUILD / f"{name}.class", SOURCES / f"{name}.java"):
            output("javac", "-proc:none", "-cp", f"{KAFKA}/lib/*", "-d", BUILD, SOURCES / f"{name}.java")
        flags = ["-Xms512M", "-Xmx512M", "-XX:+UseSerialGC", f"-Dlog4j2.configurationFile={KAFKA}/log4j2.properties"]
        return Generator("java", *flags, "-cp", f"{BUILD}:{KAFKA}/lib/*", name, *arguments)

    def await_ready(self) -> None:
        while not self.is_ready:
            self.is_ready = self._line() == "ready\n"

    def run(self, *words: object) -> Figures:
        self.begin(*words)
        return self.result()

    def begin(self, *words: object) -> None:
        self.await_ready()
        print(*words, file=self.process.stdin, flush=True)

    def ends_within(self, seconds: float) -> bool:
        """Waits at most so long for the end of the run."""
        assert self.process.stdout
        return bool(select.select([self.process.stdout], [], [], max(seconds, 0))[0])

    def result(self) -> Figures:
        return dict(json.loads(self._line()))

    def close(self) -> None:
        if self.process.poll() is None:
            self.process.kill()
            self.process.communicate()

    def _line(self) -> str:
        assert self.process.stdout
        if line := self.process.stdout.readline():
            return str(line)
        raise RuntimeError(f"the load generator ended with status {self.process.wait()}")
