"""The sections and their rows, in the order of a run."""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from ..loads import CLUSTER, FLAT, NEW, PACED, RATE, Load, round_trip
from ..target import Client, Run, Target
from .disks import Disks, model_volumes, shared_disk, sleeping_disks
from .loads import beside_follower, one_record, produce_in_memory, transaction

POLICIES = ("never", "auto", "always", "baseline", "baseline-never", "baseline-always")
WITH_KAFKA = (*POLICIES, "kafka")
CONTESTANTS = (*WITH_KAFKA, "single")
# Ends the name of a contestant's second cluster, which has a slow follower.
SLOW = "-slow"


@dataclass(frozen=True)
class Row:
    """Its runs are `length` times as long as usual. With `slow_sync_us`, each contestant has a second cluster."""

    title: str
    connect: Callable[[Target], Run]
    figures: tuple[str, ...]
    contestants: tuple[str, ...] = POLICIES
    client: Client = Client()
    length: int = 1
    slow_sync_us: int | None = None

    def names(self, chosen: list[str]) -> list[str]:
        # A broker remembers a slow disk, so one cluster cannot be slow and healthy in turns.
        suffixes = ["", SLOW] if self.slow_sync_us else [""]
        return [name + suffix for name in self.contestants if name in chosen for suffix in suffixes]

    def load(self, names: list[str]) -> Load:
        return Load("durability", self.title, self.connect, CLUSTER, self.client, has_kafka="kafka" in names, length=self.length)


@dataclass(frozen=True)
class Section:
    title: str
    disks: Disks
    rows: dict[str, Row]


def slow_follower(duration: str, sync_us: int, length: int = 1) -> Row:
    title = f"One record, a follower syncs in {duration}"
    return Row(title, beside_follower, ("p50_ms", "p99_ms", "isr_size"), ("auto", "baseline"), length=length, slow_sync_us=sync_us)


STANDARD, STEADY, ONE = "The standard's producer", f"{RATE:,} events/s", "One record, `acks=all`"
DEFAULT_BATCHES = Client(settings=("batch.size=1000000",))
IOPS = "volume_writes_per_second"
# Latencies come before the loads that write gigabytes, which the disk may still be busy with.
SECTIONS = {
    "disk": Section(
        "One real disk",
        shared_disk,
        {
            "paced": Row(STEADY, PACED, ("p99_ms", "cpu_us"), WITH_KAFKA, length=5),
            "ping": Row("One record to a consumer", round_trip, ("p50_ms", "cpu_us"), WITH_KAFKA),
            "flat": Row(STANDARD, FLAT, ("mb_per_second", "cpu_us"), WITH_KAFKA),
            "batches": Row("librdkafka's default batches", FLAT, ("mb_per_second", "cpu_us"), WITH_KAFKA, DEFAULT_BATCHES),
        },
    ),
    "sleep": Section(
        "Independent disks that sync in 1 ms",
        sleeping_disks,
        {
            "one": Row(ONE, one_record, ("p50_ms",), (*POLICIES, "single")),
            "flat": Row(STANDARD, partial(produce_in_memory, 0), ("mb_per_second", "cpu_us")),
            "transaction": Row("A transaction on three partitions", transaction, ("p50_ms",), client=NEW),
            "slow-50ms": slow_follower("50 ms", 50_000),
            # Long enough for the follower to leave the ISR.
            "slow-2s": slow_follower("2 s", 2_000_000, length=3),
        },
    ),
    "volumes": Section(
        "Three model volumes",
        model_volumes,
        {
            "paced": Row(STEADY, partial(produce_in_memory, RATE), ("p99_ms", IOPS), length=5),
            "one": Row(ONE, one_record, ("p50_ms", IOPS)),
            "flat": Row(STANDARD, partial(produce_in_memory, 0), ("mb_per_second", IOPS)),
        },
    ),
}
ROWS = list(dict.fromkeys(name for section in SECTIONS.values() for name in section.rows))
