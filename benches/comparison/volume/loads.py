"""The loads on the volume. Each makes one round of so many seconds, and returns its figures."""

import math
import signal
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from itertools import cycle, islice, takewhile

from ..brokers import touch_memory
from ..clients import EVENT_BYTES, Figures
from ..target import UNLIMITED
from .bulk import produce_request
from .contestant import BACKLOG_PARTITIONS, BACKLOG_TOPICS, Contestant

PARTITIONS = 16
RATE, HIGH_RATE = 5000, 50_000
BACKFILL_PARTITIONS, BACKFILL_BATCH_EVENTS = 4, 1000
# The volume has so much room for each second of a round. A round that fills it, through the page cache, ends early.
ROOM_MB_PER_SECOND = 300
WARM_UP_STEP_SECONDS = 10
SECONDS_BEFORE_CRASH = 2

# Runs until a deadline at the latest, and returns the number of its events.
Background = Callable[[float], int]


@dataclass(frozen=True)
class Load:
    """`figures` are those that are published."""

    title: str
    run: Callable[[Contestant, float], Figures]
    figures: tuple[str, ...]
    has_warm_up: bool = True


def warm_up(contestant: Contestant, seconds: float) -> None:
    """For Kafka's JIT compiler, and to grow the journal of hanzo-stream to its full size."""
    steps = math.ceil(seconds / WARM_UP_STEP_SECONDS)
    for _ in range(steps):
        with contestant.temporary_topics(PARTITIONS) as topics, contestant.producers(topics, PARTITIONS, 0) as producer:
            producer.run(seconds / steps, events_max(seconds / steps))


def produce(contestant: Contestant, seconds: float, rate: int, producers: int = 1, settings: tuple[str, ...] = ()) -> Figures:
    with contestant.temporary_topics(PARTITIONS) as topics:
        return measure(contestant, topics * producers, rate, seconds, settings=settings)


def beside_replays(contestant: Contestant, seconds: float) -> Figures:
    def replay(deadline: float, topic: str) -> int:
        offsets = dict.fromkeys(range(BACKLOG_PARTITIONS), 0)
        with contestant.connect() as connection:
            while time.monotonic() < deadline and min(offsets.values()) < contestant.backlog_end_offset:
                offsets = connection.fetch(topic, offsets)
        return sum(offsets.values())

    def replays(deadline: float) -> int:
        with ThreadPoolExecutor(len(BACKLOG_TOPICS)) as threads:
            return sum(threads.map(partial(replay, deadline), BACKLOG_TOPICS))

    contestant.volume.evict_segments()
    with contestant.temporary_topics(PARTITIONS) as topics:
        return measure(contestant, topics, RATE, seconds, replays)


def beside_backfill(contestant: Contestant, seconds: float) -> Figures:
    with contestant.temporary_topics(PARTITIONS, BACKFILL_PARTITIONS) as (topic, backfilled):
        requests = [produce_request(backfilled, [partition], BACKFILL_BATCH_EVENTS) for partition in range(BACKFILL_PARTITIONS)]

        def backfill(deadline: float) -> int:
            fitting = islice(cycle(requests), events_max(seconds) // BACKFILL_BATCH_EVENTS)
            with contestant.connect() as connection:
                responses = connection.produce(takewhile(lambda _: time.monotonic() < deadline, fitting), in_flight_max=5)
                return len(list(responses)) * BACKFILL_BATCH_EVENTS

        return measure(contestant, [topic], RATE, seconds, backfill)


def crash(contestant: Contestant, seconds: float) -> Figures:
    """The broker is killed while it appends to every partition of the backlog."""
    contestant.configure_backlog()
    with contestant.producers(BACKLOG_TOPICS, BACKLOG_PARTITIONS, HIGH_RATE) as producers, contestant.volume.measured():
        producers.begin(2 * SECONDS_BEFORE_CRASH, UNLIMITED)
        time.sleep(min(seconds, SECONDS_BEFORE_CRASH))
        contestant.brokers.stop(signal.SIGKILL)
    contestant.volume.remount()
    with contestant.volume.measured() as traffic:
        started = contestant.brokers.launch()
        for topic in BACKLOG_TOPICS:
            if min(contestant.await_serving(topic, BACKLOG_PARTITIONS).values()) < contestant.backlog_end_offset:
                raise RuntimeError(f"{topic} lost records in the crash")
        elapsed = time.monotonic() - started
    return traffic | {"serving_seconds": elapsed, "iops": traffic["operations"] / elapsed}


def measure(
    contestant: Contestant,
    topics: list[str],
    rate: int,
    seconds: float,
    background: Background | None = None,
    settings: tuple[str, ...] = (),
) -> Figures:
    figures: Figures = {}
    with contestant.producers(topics, PARTITIONS, rate, *settings) as producers:
        touch_memory(min(events_max(seconds) * EVENT_BYTES, 640 << 20))
        compiled = contestant.brokers.compiler_seconds()
        with contestant.volume.measured() as traffic:
            started = time.monotonic()
            producers.begin(seconds, events_max(seconds))
            if background:
                events = background(started + seconds)
                figures["background_mb_per_second"] = events * EVENT_BYTES / 1e6 / (time.monotonic() - started)
                # If the background ended early, undisturbed events would improve the percentiles.
                producers.process.send_signal(signal.SIGUSR1)
            figures |= producers.result()
            elapsed = time.monotonic() - started
    figures["mb_per_second"] = figures["bytes"] / 1e6 / figures["seconds"]
    figures["iops"] = traffic["operations"] / elapsed
    figures["compiler_seconds"] = contestant.brokers.compiler_seconds() - compiled
    return figures | traffic


def events_max(seconds: float) -> int:
    return int(seconds * ROOM_MB_PER_SECOND * 1e6 / EVENT_BYTES)


LATENCY = ("p50_ms", "p99_ms")
BESIDE = (*LATENCY, "background_mb_per_second")
# In the order of a run. The crash is last, because it leaves Kafka's JVM cold.
LOADS = {
    "paced": Load("5,000 events/s", partial(produce, rate=RATE), (*LATENCY, "iops")),
    "replay": Load("5,000 events/s beside four replays from disk", beside_replays, BESIDE),
    "backfill": Load("5,000 events/s beside a backfill", beside_backfill, BESIDE),
    "four": Load("50 MB/s from four producers", partial(produce, rate=HIGH_RATE, producers=4), (*LATENCY, "mb_per_second")),
    "flat": Load("One producer, flat out", partial(produce, rate=0), ("mb_per_second", "iops")),
    "batched": Load(
        "One producer, flat out, `batch.size` 128 KiB", partial(produce, rate=0, settings=("batch.size=131072",)), ("mb_per_second", "iops")
    ),
    "crash": Load("Restart after `kill -9`, cold cache", crash, ("serving_seconds", "read_mb", "written_mb"), has_warm_up=False),
}
