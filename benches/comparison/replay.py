"""A new consumer reads a backlog from its start, again and again."""

import os
from collections.abc import Callable
from contextlib import closing
from functools import partial

from .brokers import Brokers, touch_memory
from .clients import EVENT_BYTES
from .target import Rows, Run, Target, repeated

BACKLOG_BYTES, PARTITIONS = 800_000_000, 4


def evict(brokers: Brokers, topic: str) -> None:
    """Drops the topic's segments, and nothing else, from the page cache."""
    segments = list(brokers.directory.glob(f"data-*/{topic}-*/*.log"))
    if not segments:
        raise RuntimeError(f"{topic} has no segments to evict")
    for path in segments:
        with open(path, "rb") as file:
            os.fdatasync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    touch_memory(BACKLOG_BYTES)


def age(brokers: Brokers, _: str) -> None:
    """hanzo-stream trusts cached data for five minutes after each write or read. A restart ends that at once; Kafka has no such state."""
    if brokers.binary:
        brokers.stop()
        brokers.start()


def replay(prepare: Callable[[Brokers, str], None], target: Target) -> Run:
    brokers, size = target.brokers, BACKLOG_BYTES // (20 if target.is_quick else 1)
    topic = target.cleanup.enter_context(brokers.temporary_topic(PARTITIONS))
    brokers.light("produce", "--topic", topic, "--partitions", PARTITIONS, "--in-flight", 32, "--seconds", 600, "--bytes-max", size)
    os.sync()

    def one_pass() -> Rows:
        prepare(brokers, topic)
        with closing(target.rdkafka(f"read,{topic},{PARTITIONS},1")) as consumer:
            consumer.await_ready()
            return {"": brokers.measure(partial(consumer.run, 0, size // EVENT_BYTES))}

    return partial(repeated, one_pass)
