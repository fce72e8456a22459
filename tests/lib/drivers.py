"""The client drivers (clients/drivers/README.md) as Python objects."""

import base64
import json
import os
import subprocess
import threading
import time
from dataclasses import asdict, dataclass
from pathlib import Path

from lib.broker import TOOLS
from lib.events import Event
from lib.process import CLIENT_JAVA

DRIVERS = Path(__file__).resolve().parents[1] / "clients" / "drivers"
PYTHON = TOOLS / "python" / "bin" / "python"
BOTH_PROTOCOLS = ("classic", "consumer")
EVERY_CODEC = ("none", "gzip", "snappy", "lz4", "zstd")


@dataclass(frozen=True)
class Security:
    """How a driver connects, and as whom."""

    protocol: str
    mechanism: str
    username: str
    password: str
    authority: str


def _environment(security: Security | None, protocol: str = "classic", read_committed: bool = False) -> dict[str, str]:
    variables = {
        "DRIVER_SECURITY": security and json.dumps(asdict(security)),
        "DRIVER_CONSUMER_PROTOCOL": protocol == "consumer" and "1",
        "DRIVER_READ_COMMITTED": read_committed and "1",
    }
    return {**os.environ, **{name: value for name, value in variables.items() if value}}


@dataclass(frozen=True)
class Client:
    """A client library, and what it can do."""

    name: str
    command: tuple[str | Path, ...]
    codecs: tuple[str, ...] = EVERY_CODEC
    idempotent: bool = True
    transactional: bool = True
    # Values of `group.protocol`.
    protocols: tuple[str, ...] = ("classic",)


def _python(name: str, **abilities) -> Client:
    return Client(name, (PYTHON, "-W", "ignore", DRIVERS / f"{name.replace('-', '_')}_driver.py"), **abilities)


def _go(name: str, **abilities) -> Client:
    return Client(name, (TOOLS / "go" / "driver", name), **abilities)


CLIENTS = (
    _python("confluent-kafka", protocols=BOTH_PROTOCOLS),
    _python("kafka-python"),
    _python("aiokafka"),
    Client("java", (*CLIENT_JAVA, f"@{TOOLS}/java/classpath", "Driver"), protocols=BOTH_PROTOCOLS),
    _go("franz-go", protocols=BOTH_PROTOCOLS),
    _go("sarama"),
    _go("kafka-go", idempotent=False, transactional=False),
    _go("confluent-kafka-go", protocols=BOTH_PROTOCOLS),
    # zstd is none of kafkajs's codecs.
    Client("kafkajs", ("node", "--no-deprecation", DRIVERS / "node" / "driver.js"), codecs=("none", "gzip", "snappy", "lz4")),
)  # fmt: skip

# `TEST_CLIENTS=java,sarama` runs the suite `clients` with these only.
_wanted = os.environ.get("TEST_CLIENTS")
CHOSEN = [client for client in CLIENTS if not _wanted or client.name in _wanted.split(",")]
# Broker settings for quick rebalances of KIP-848 groups. Not quicker: librdkafka times a heartbeat out after one interval.
FAST_REBALANCES = {
    "group.consumer.min.heartbeat.interval.ms": "1000",
    "group.consumer.heartbeat.interval.ms": "1000",
    "group.consumer.assignment.interval.ms": "0",
}


@dataclass(frozen=True)
class Record:
    partition: int
    offset: int
    key: bytes | None
    value: bytes | None
    headers: tuple[tuple[str, bytes | None], ...]
    timestamp: int

    @classmethod
    def of(cls, fields: dict) -> "Record":
        headers = tuple((name, _bytes(content)) for name, content in fields["headers"])
        return cls(fields["partition"], fields["offset"], _bytes(fields["key"]), _bytes(fields["value"]), headers, fields["timestamp"])

    @property
    def place(self) -> tuple[int, int]:
        return self.partition, self.offset

    def holds(self, event: Event) -> bool:
        return (self.key, self.value, self.headers, self.timestamp) == (event.key, event.value, event.headers, event.timestamp_ms)


def _bytes(text: str | None) -> bytes | None:
    return None if text is None else base64.b64decode(text)


def _text(data: bytes | None) -> str | None:
    return None if data is None else base64.b64encode(data).decode()


def _run(client: Client, *arguments: str, stdin: str = "", seconds: float = 180, security: Security | None = None) -> list[dict]:
    command = [*client.command, *arguments]
    done = subprocess.run(command, input=stdin.encode(), capture_output=True, timeout=seconds, env=_environment(security))
    assert done.returncode == 0, f"{client.name} {arguments[0]}: exit status {done.returncode}\n{done.stderr.decode(errors='replace')[-3000:]}"
    return [json.loads(line) for line in done.stdout.splitlines()]


def produce(
    client: Client, bootstrap: str, topic: str, events: list[Event], codec: str = "none", idempotent: bool = False,
    security: Security | None = None,
) -> None:  # fmt: skip
    lines = [
        json.dumps({
            "key": _text(event.key), "value": _text(event.value), "timestamp": event.timestamp_ms,
            "headers": [[name, _text(content)] for name, content in event.headers],
        })
        for event in events
    ]  # fmt: skip
    stdin = "".join(line + "\n" for line in lines)
    answers = _run(client, "produce", bootstrap, topic, codec, "1" if idempotent else "0", stdin=stdin, security=security)
    assert answers == [{"produced": len(events)}]


def seek(client: Client, bootstrap: str, topic: str, partition: int, time_ms: int, count: int) -> list[Record]:
    """The records from that time on; an empty list when there is none."""
    answers = _run(client, "seek", bootstrap, topic, str(partition), str(time_ms), str(count))
    return [] if answers == [{"offset": -1}] else [Record.of(answer) for answer in answers]


def share(client: Client, bootstrap: str, topic: str, group: str, count: int, security: Security) -> list[tuple]:
    """The partition, offset and delivery count of so many deliveries."""
    return [tuple(delivery) for delivery in _run(client, "share", bootstrap, topic, group, str(count), security=security)]


class Member:
    """A member of a consumer group, in a process of its own."""

    def __init__(
        self, client: Client, bootstrap: str, topic: str, group: str, security: Security | None = None, protocol: str = "classic",
        read_committed: bool = False,
    ):  # fmt: skip
        self._start(client, ["member", bootstrap, topic, group], _environment(security, protocol, read_committed))

    def _start(self, client: Client, arguments: list[str], environment: dict[str, str]) -> None:
        self.client = client
        self.records: list[Record] = []
        self.owns: set[int] = set()
        self.assignments = 0
        self._done = 0
        self._requested = 0
        self._errors: list[str] = []
        self.process = subprocess.Popen(
            [*client.command, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, env=environment
        )
        threading.Thread(target=self._read_answers, daemon=True).start()
        self._error_reader = threading.Thread(target=self._read_errors, daemon=True)
        self._error_reader.start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()

    def _read_answers(self) -> None:
        for line in self.process.stdout:
            fields = json.loads(line)
            if "owns" in fields:
                self.owns = set(fields["owns"])
                self.assignments += 1
            elif "committed" in fields or "done" in fields:
                self._done += 1
            else:
                self.records.append(Record.of(fields))

    def _read_errors(self) -> None:
        for line in self.process.stderr:
            self._errors.append(line.decode(errors="replace").rstrip())

    def places(self) -> set[tuple[int, int]]:
        return {record.place for record in self.records}

    def commit(self, seconds: float = 60) -> None:
        self._request("commit", seconds)

    def _request(self, command: str, seconds: float) -> None:
        self._tell(command)
        self._wait_until_done(seconds, command)

    def _wait_until_done(self, seconds: float, what: str) -> None:
        self._requested += 1
        self.wait_until(lambda: self._done >= self._requested, seconds, what)

    def stop(self, seconds: float = 60) -> None:
        """Leaves the group."""
        self._tell("stop")
        status = self.process.wait(seconds)
        assert status == 0, f"{self.client.name}: exit status {status}\n{self.errors()}"

    def kill(self) -> None:
        self.process.kill()
        self.process.wait(10)

    def _tell(self, command: str) -> None:
        self.process.stdin.write(command.encode() + b"\n")
        self.process.stdin.flush()

    def errors(self) -> str:
        return "\n".join(self._errors[-40:])

    def state(self) -> str:
        running = "" if self.process.poll() is None else f", exit status {self.process.poll()}"
        return f"owns {self.owns} after {self.assignments} changes, {len(self.records)} records{running}"

    def wait_until(self, condition, seconds: float, what) -> None:
        """`what` is a text, or makes one when it is needed."""
        deadline = time.monotonic() + seconds
        while not condition():
            assert self.process.poll() is None, f"{self.client.name} ended by itself\n{self.errors()}"
            if time.monotonic() > deadline:
                what = what() if callable(what) else what
                raise TimeoutError(f"{self.client.name}: not within {seconds} s: {what}; {self.state()}\n{self.errors()}")
            time.sleep(0.02)


class Copier(Member):
    """A member that copies records to another topic in transactions, one step at a time."""

    SECONDS = 60

    def __init__(
        self, client: Client, bootstrap: str, source: str, target: str, group: str, transactional_id: str, security: Security | None = None,
        protocol: str = "classic",
    ):  # fmt: skip
        self._start(client, ["copy", bootstrap, source, target, group, transactional_id], _environment(security, protocol))

    def wait_until_initialized(self) -> None:
        self._wait_until_done(self.SECONDS, "InitProducerId")

    def copy(self, count: int) -> list[Record]:
        """Begins a transaction and leaves it open. Returns the records that were read."""
        before = len(self.records)
        self._request(str(count), self.SECONDS)
        assert len(self.records) == before + count
        return self.records[before:]

    def abort(self) -> None:
        self._request("abort", self.SECONDS)

    def failed_commit(self) -> str:
        """Requests a commit that must fail, and returns the client's error."""
        self._tell("commit")
        status = self.process.wait(self.SECONDS)
        self._error_reader.join(self.SECONDS)
        assert status == 1, f"{self.client.name}: exit status {status}\n{self.errors()}"
        return "\n".join(self._errors)
