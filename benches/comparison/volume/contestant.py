"""A broker on its own volume, with its topics and producers."""

import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from itertools import count
from typing import TypeVar

from ..brokers import Brokers
from ..clients import EVENT_BYTES, Generator
from .bulk import Connection, Offsets, ProduceError, produce_request
from .device import Volume

BACKLOG_TOPICS = [f"backlog_{number}" for number in range(4)]
BACKLOG_PARTITIONS = 4
BACKLOG_BATCH_EVENTS = 16
TIMEOUT_SECONDS = 180
TOPIC_NUMBERS = count()
T = TypeVar("T")


@dataclass(frozen=True)
class Contestant:
    """Two contestants that differ only in `syncs_each_batch`, a topic setting, share their broker and its volume."""

    brokers: Brokers
    volume: Volume
    backlog_mb: int
    syncs_each_batch: bool = False

    @property
    def backlog_end_offset(self) -> int:
        events = self.backlog_mb * 10**6 // EVENT_BYTES // len(BACKLOG_TOPICS) // BACKLOG_PARTITIONS
        return events - events % BACKLOG_BATCH_EVENTS

    def start(self) -> None:
        self.brokers.launch()
        self._retry(Connection.api_versions)

    def connect(self) -> closing[Connection]:
        return closing(Connection(self.brokers.bootstrap))

    def write_backlog(self) -> None:
        for topic in BACKLOG_TOPICS:
            self._create(topic, BACKLOG_PARTITIONS)
        requests = [produce_request(topic, range(BACKLOG_PARTITIONS), BACKLOG_BATCH_EVENTS) for topic in BACKLOG_TOPICS]
        with self.connect() as connection:
            list(connection.produce(requests * (self.backlog_end_offset // BACKLOG_BATCH_EVENTS), in_flight_max=64))
        self.volume.evict_segments()

    def configure_backlog(self) -> None:
        change = ["--config", "flush.messages=1"] if self.syncs_each_batch else ["--delete-config", "flush.messages"]
        for topic in BACKLOG_TOPICS:
            self.brokers.admin("topics", "alter", topic, *change)

    @contextmanager
    def temporary_topics(self, *partitions: int) -> Iterator[list[str]]:
        """Waits for the removal of their files, because the next round needs the space."""
        topics = [f"events_{next(TOPIC_NUMBERS)}" for _ in partitions]
        for topic, size in zip(topics, partitions, strict=True):
            self._create(topic, size)
        yield topics
        # If the broker has ended, this fails at once and shows its log. The deletion would wait for its timeout.
        self._retry(Connection.api_versions)
        self.brokers.admin("topics", "delete", *topics, "--yes")
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while any(any(self.volume.path.glob(f"*/{topic}-*")) for topic in topics):
            if time.monotonic() > deadline:
                raise RuntimeError(f"the files of {', '.join(topics)} were not removed")
            time.sleep(0.02)

    @contextmanager
    def producers(self, topics: list[str], partitions: int, rate: int, *settings: str) -> Iterator[Generator]:
        """One of the standard's producers for each entry of `topics`, connected. They share the rate, and 0 is flat out."""
        clients = (f"produce,{topic},{partitions},{rate // len(topics)}" for topic in topics)
        arguments = ["--abandon", "socket.nagle.disable=true", "log_level=2", *settings, *clients]
        with closing(Generator.rdkafka(self.brokers.bootstrap, *arguments, is_old=True)) as generator:
            generator.await_ready()
            yield generator

    def await_serving(self, topic: str, partitions: int) -> Offsets:
        """Until each partition has acknowledged a record and returned it in a fetch. Returns the offsets of those records."""

        def probe(connection: Connection) -> Offsets:
            [written] = connection.produce([produce_request(topic, range(partitions), 1)], in_flight_max=1)
            following = connection.fetch(topic, written)
            if any(following[partition] == written[partition] for partition in range(partitions)):
                raise RuntimeError(f"{topic} did not return an acknowledged record")
            return written

        return self._retry(probe)

    def await_rejection(self, topic: str, code: int) -> None:
        """Until a record that has no key and matches no schema gets this error."""

        def probe(connection: Connection) -> None:
            try:
                list(connection.produce([produce_request(topic, [0], 1)], in_flight_max=1))
            except ProduceError as error:
                if error.code != code:
                    raise
            else:
                raise RuntimeError(f"{topic} accepted an invalid record")

        self._retry(probe)

    def _create(self, topic: str, partitions: int) -> None:
        settings = ["--config", "retention.bytes=-1", *(["--config", "flush.messages=1"] if self.syncs_each_batch else [])]
        self.brokers.admin("topics", "create", topic, "--partitions", partitions, *settings)
        self.await_serving(topic, partitions)

    def _retry(self, attempt: Callable[[Connection], T]) -> T:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            try:
                with self.connect() as connection:
                    return attempt(connection)
            except (OSError, RuntimeError) as error:
                if time.monotonic() > deadline or self.brokers.processes[0].poll() is not None:
                    raise RuntimeError(f"{error}\n{(self.brokers.directory / 'log').read_text()[-2000:]}") from None
                time.sleep(0.02)
