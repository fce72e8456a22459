"""`--stages`: the CPU that each kind of thread spends on a batch, and the rate at which that kind would be the limit."""

import json
import shutil
import statistics
import tempfile
import time
from collections import Counter
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from pathlib import Path

from .brokers import Brokers, Setup, touch_memory
from .contestants import Contestants
from .report import markdown
from .runner import say
from .volume.bulk import Connection
from .volume.pod import uploads

BATCH_BYTES, PARTITIONS = 16_000, 16
# Every replica, and the store, keeps a round in memory.
ROUND_BYTES = 400_000_000
LARGE_CORES = 32
LEADER, FOLLOWER = 0, 1


@dataclass(frozen=True)
class Stage:
    title: str
    node: int
    # The start of the threads' names.
    prefixes: tuple[str, ...]
    # That can work on it at once with LARGE_CORES: crates/broker/src/node/pools.rs.
    threads: int


CONNECTION, APPEND = ("tokio-",), ("append-",)
ALONE = [
    Stage("One producer's connection", LEADER, CONNECTION, 1),
    Stage("Append threads", LEADER, APPEND, 16),
    Stage("The journal of one log directory", LEADER, ("flusher-journal",), 1),
]
REPLICATED = [
    Stage("Leader: connections", LEADER, CONNECTION, LARGE_CORES),
    Stage("Leader: append threads", LEADER, APPEND, 16),
    Stage("Leader: store threads, for the backup", LEADER, ("store",), 16),
    Stage("Follower: the fetchers of one leader", FOLLOWER, CONNECTION, 4),
    Stage("Follower: append threads", FOLLOWER, APPEND, 16),
    Stage("Follower: the journal of one log directory", FOLLOWER, ("flusher-journal",), 1),
]


def thread_nanoseconds(pid: int) -> Counter[str]:
    """By the threads' names."""
    spent: Counter[str] = Counter()
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):
            spent[(thread / "comm").read_text().strip()] += int((thread / "schedstat").read_text().split()[0])
    return spent


def microseconds(brokers: Brokers, stages: list[Stage], seconds: float) -> list[float]:
    """For each batch, in one round. The first node leads every partition, so that the others only follow."""
    topic = f"stages_{time.monotonic_ns()}"
    with closing(Connection(brokers.plaintext[LEADER])) as connection:
        connection.create_topic(topic, PARTITIONS, [node + 1 for node in range(brokers.setup.nodes)])
    brokers.await_writable(topic, PARTITIONS)
    touch_memory()

    before = {node: thread_nanoseconds(process.pid) for node, process in brokers.processes.items()}
    flags = ["--partitions", PARTITIONS, "--batch-bytes", BATCH_BYTES, "--record-bytes", 1000, "--bytes-max", ROUND_BYTES]
    batches = json.loads(brokers.light("produce", "--topic", topic, *flags, "--seconds", seconds))["bytes"] / BATCH_BYTES
    if brokers.setup.has_metrics:
        await_uploads(brokers, batches * BATCH_BYTES)
    used = {node: thread_nanoseconds(process.pid) - before[node] for node, process in brokers.processes.items()}

    return [sum(ns for name, ns in used[stage.node].items() if name.startswith(stage.prefixes)) / 1e3 / batches for stage in stages]


def await_uploads(brokers: Brokers, size: float) -> None:
    deadline = time.monotonic() + uploads.TIMEOUT_SECONDS
    while uploads.scrape(brokers)["backup_mb"] * 1e6 < size:
        if time.monotonic() > deadline:
            raise RuntimeError("the continuous backup has not uploaded the round's records")
        time.sleep(0.1)


def one_round(contestants: Contestants, stages: list[Stage]) -> list[float]:
    with ExitStack() as cleanup:
        directory = Path(tempfile.mkdtemp(prefix="compare-stages-", dir="/dev/shm"))
        cleanup.callback(shutil.rmtree, directory)
        setup = Setup(parent=directory)
        if stages is REPLICATED:
            launcher, store_settings = cleanup.enter_context(uploads.new_bucket(is_light=True))
            settings = (*store_settings, "hanzo.backup.continuous=true")
            setup = Setup(nodes=3, settings=settings, has_metrics=True, launcher=launcher, parent=directory)

        brokers = cleanup.enter_context(closing(contestants.brokers("hanzo", setup)))
        brokers.start()
        return microseconds(brokers, stages, contestants.options.seconds)


def table(contestants: Contestants, title: str, stages: list[Stage]) -> str:
    rounds = []
    for _ in range(contestants.options.rounds):
        rounds.append(one_round(contestants, stages))
        say(f"  {title}: {', '.join(f'{spent:.1f}' for spent in rounds[-1])} µs")

    rows = []
    for stage, spent in zip(stages, map(statistics.median, zip(*rounds, strict=True)), strict=True):
        # A stage that other threads have nearly bypassed limits nothing.
        rates = [f"{threads * BATCH_BYTES / spent:,.0f}" if spent >= 0.1 else "–" for threads in (1, stage.threads)]
        rows.append([stage.title, f"{spent:.1f}", rates[0], str(stage.threads), rates[1]])
    return markdown([title, "CPU µs/batch", "MB/s for each thread", f"Threads with {LARGE_CORES} cores", "Ceiling, MB/s"], rows)


def main(contestants: Contestants) -> None:
    tables = [table(contestants, "One broker", ALONE), table(contestants, "Three replicas", REPLICATED)]
    print("\n\n".join([*tables, f"{contestants.conditions(['hanzo'], 'batches of 16 KB', 'logs in memory')}."]))
