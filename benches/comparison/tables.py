"""The tables of `--table`: equal durability, many partitions, and three brokers."""

import os
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path

from . import batch_loads, report
from .batch_loads import BatchLoad
from .brokers import NEVER, Brokers, Setup
from .clients import Figures
from .contestants import Contestants, turns
from .results import Result, Runs
from .runner import say, undisturbed
from .target import Rows

TITLES = {
    "never": "Nothing synced: hanzo.flush.policy=never beside Apache Kafka's default",
    "auto": "Synced before each response: hanzo.flush.policy=auto beside Apache Kafka with log.flush.interval.messages=1",
    "tls": "TLS 1.3, nothing synced: hanzo.flush.policy=never beside Apache Kafka's default",
    "partitions": "5,000 partitions: hanzo.flush.policy=auto beside Apache Kafka's default",
    "cluster": "Three brokers: replication factor 3, acks=all, min.insync.replicas=2",
    "memory": "Three brokers in memory",
}
SETUPS = {
    "never": Setup(settings=NEVER),
    "auto": Setup(kafka_settings=("log.flush.interval.messages=1",)),
    "tls": Setup(settings=NEVER, has_tls=True),
    "partitions": Setup(),
    "cluster": Setup(nodes=3),
    "memory": Setup(nodes=3, parent=Path("/dev/shm")),
}
LOAD_FIGURES = ["mb_per_second", "cpu_s_per_gb", "p50_ms", "p99_ms", "p999_ms"]
WARM_RUNS_MAX, STEADY_WITHIN = 12, 0.10


def elapsed_ms(*steps: Callable[[], object]) -> float:
    started = time.monotonic()
    for step in steps:
        step()
    return (time.monotonic() - started) * 1e3


class Comparison:
    def __init__(self, contestants: Contestants, setup: Setup) -> None:
        self.contestants, self.options, self.setup = contestants, contestants.options, setup
        self.loads: Runs = {name: [] for name in contestants.names}
        self.values: Runs = {name: [] for name in contestants.names}
        self.unsteady: list[str] = []

    def record(self, name: str, figures: Figures) -> None:
        say(f"  {name}: {'; '.join(f'{row} {report.number(value)}' for row, value in figures.items())}")
        self.values[name].append({row: {"value": value} for row, value in figures.items()})

    def on_new_brokers(self, measure: Callable[[Brokers], Figures], rounds: int) -> None:
        for name in turns(self.contestants.names, rounds):
            with closing(self.contestants.brokers(name, self.setup)) as brokers:
                self.record(name, measure(brokers))

    def start(self, broker: Brokers) -> Figures:
        start_ms = broker.start()
        time.sleep(self.options.seconds)
        return {"Exec to first response, ms": start_ms, "Idle memory, MiB": broker.resident_mib()}

    def many_partitions(self, broker: Brokers) -> Figures:
        broker.start()
        for number in range(1 if self.options.quick else 10):
            topic = broker.topic(500, f"many{number}")
            broker.await_writable(topic, 500)
            three_batches_each = ["--record-bytes", 100, "--batch-bytes", 300, "--seconds", 30, "--bytes-max", 500 * 900]
            broker.light("produce", "--topic", topic, "--partitions", 500, *three_batches_each)
        figures = {"Clean stop, ms": elapsed_ms(broker.stop), "Clean restart, exec to first response, ms": broker.start()}
        broker.stop(signal.SIGKILL)
        figures["Restart after kill -9, exec to first response, ms"] = broker.start()
        time.sleep(0 if self.options.quick else 30)
        return figures | {"Idle memory, MiB": broker.resident_mib(), "Open files": len(os.listdir(f"/proc/{broker.processes[0].pid}/fd"))}

    def cluster_restarts(self, cluster: Brokers) -> Figures:
        def restart_ms(partitions: int) -> float:
            await_writable = partial(cluster.await_writable, cluster.topic(partitions), partitions)
            await_writable()
            cluster.stop()
            return elapsed_ms(cluster.launch, await_writable)

        cluster.start()
        figures = {"Restart of all three, exec to first record accepted, ms": restart_ms(1)}
        time.sleep(self.options.seconds)
        figures["Idle memory, MiB"] = cluster.resident_mib()
        many = 100 if self.options.quick else 3000
        return figures | {f"Restart with {many:,} partitions, exec to a record in each, ms": restart_ms(many)}

    @contextmanager
    def running(self) -> Iterator[dict[str, Brokers]]:
        with ExitStack() as cleanup:
            running = {}
            for name in self.contestants.names:
                running[name] = cleanup.enter_context(closing(self.contestants.brokers(name, self.setup)))
                running[name].start()
            yield running

    def under_load(self, running: dict[str, Brokers], loads: list[BatchLoad]) -> None:
        for load in loads:
            for name in [] if self.options.quick else running:
                self._warm_up(name, running[name], load)
            for name in turns(list(running), self.options.rounds):
                rows = undisturbed(partial(load, running[name], self.options.seconds))
                say(f"  {name}: {'; '.join(rows)}")
                self.loads[name].append(rows)
        for name, brokers in running.items():
            self.record(name, {"Memory under load, MiB": brokers.resident_mib()})

    def markdown(self) -> str:
        conditions = self.contestants.conditions(self.contestants.names)
        parts = [("Load", self.loads, LOAD_FIGURES), ("Measurement", self.values, ["value"])]
        results = [(title, Result("", conditions, runs), figures) for title, runs, figures in parts]
        rows = [(title, figures, [report.Row(key, result, key) for key in result.rows()]) for title, result, figures in results]
        tables = [report.table(title, figures, some, self.contestants.rivals) for title, figures, some in rows if some]
        note = f"\n\nNot steady after the warm-up: {'; '.join(self.unsteady)}." if self.unsteady else ""
        return "\n\n".join([*tables, f"{conditions}."]) + note

    def _warm_up(self, name: str, brokers: Brokers, load: BatchLoad) -> None:
        """Until two consecutive runs agree. A cluster gets half as many runs of half the length."""
        divisor = 2 if self.setup.nodes > 1 else 1
        last: Rows = {}
        for _ in range(WARM_RUNS_MAX // divisor):
            rows = load(brokers, self.options.warm_seconds / divisor)
            rates = [(last[row]["mb_per_second"], rows[row]["mb_per_second"]) for row in last]
            if rates and all(min(pair) >= (1 - STEADY_WITHIN) * max(pair) for pair in rates):
                return
            last = rows
        self.unsteady.append(f"{next(iter(last))} ({report.NAMES[name]})")


def main(contestants: Contestants) -> None:
    options, name = contestants.options, contestants.options.table
    comparison = Comparison(contestants, SETUPS[name])
    if name == "partitions":
        comparison.on_new_brokers(comparison.many_partitions, options.rounds)
    elif name == "memory":
        with comparison.running() as running:
            comparison.under_load(running, batch_loads.CLUSTER)
    elif name == "cluster":
        comparison.on_new_brokers(comparison.cluster_restarts, 1)
        with comparison.running() as running:
            comparison.under_load(running, batch_loads.CLUSTER)
    else:
        comparison.on_new_brokers(comparison.start, options.rounds)
        with comparison.running() as running:
            comparison.under_load(running, batch_loads.SINGLE if name == "tls" else [*batch_loads.SINGLE, batch_loads.perf_test])
    print(f"## {TITLES[name]}\n\n{comparison.markdown()}")
