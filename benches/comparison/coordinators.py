"""The table of transactions and consumer groups (`benches/compare --coordinators`): one broker of each, with default settings."""

import argparse
import asyncio
import os
import re
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial

from . import report
from .brokers import Brokers, Setup
from .clients import Figures, Generator, compiled, output
from .contestants import Contestants, turns
from .coordinator_clients import Connection, Group, host_and_port
from .runner import say, undisturbed

METHOD = """\
Transactions: 16 producers without a client library write one 1 KB event to each of two of 16 partitions, and abort every tenth transaction.
They retry CONCURRENT_TRANSACTIONS after 1 ms. Fetch: 1 MiB at a time from a cached backlog of such transactions with 16 KB batches.
Members join within 2 s, and send heartbeats at the broker's interval until each owns its share. Memory of initialised ids: growth of
hanzo-stream's resident set, and of Kafka's live heap."""
MEMBERS, GROUP_PARTITIONS, IDS, BACKLOG_TRANSACTIONS = 500, 1000, 100_000, 4000
SETUP = Setup(kafka_settings=("transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1"))

# The runs of each contestant, by the title of the row.
Table = dict[str, dict[str, list[float]]]


def memory_mib(broker: Brokers) -> float:
    if broker.binary:
        return broker.resident_mib()
    # Kafka's heap has a fixed size. The histogram collects garbage first, and ends with the total.
    histogram = output("jcmd", broker.processes[0].pid, "GC.class_histogram")
    return int(re.findall(r"^Total +\d+ +(\d+)", histogram, re.MULTILINE)[0]) / 2**20


def start_producers(broker: Brokers, mode: str, topic: str = "transactions", partitions: int = 16, events: int = 1) -> Generator:
    program, topic = compiled("transaction_load", "-pthread"), broker.topic(partitions, topic)
    generator = Generator(program, *host_and_port(broker.bootstrap), f"{mode}-{topic}", mode, topic, partitions, events)
    generator.await_ready()
    return generator


class Comparison:
    def __init__(self, options: argparse.Namespace, brokers: dict[str, Brokers]) -> None:
        self.options, self.brokers = options, brokers
        self.durable = {name: broker for name, broker in brokers.items() if name != "never"}
        self.table: Table = {}

    def record(self, name: str, figures: Figures) -> None:
        say(f"  {name}: {'; '.join(f'{row} {report.number(value)}' for row, value in figures.items())}")
        for row, value in figures.items():
            self.table.setdefault(row, {}).setdefault(name, []).append(value)

    def alternate(self, runs: dict[str, Callable[[], Figures]]) -> None:
        for name in turns(list(runs), self.options.rounds):
            os.sync()
            self.record(name, undisturbed(runs[name]))

    def warm_seconds(self, name: str, share: float) -> float:
        return float(self.options.warm_seconds * share) if name == "kafka" else 0.5

    def transactional_ids(self) -> None:
        """First, while hanzo-stream has no freed memory to reuse."""
        count = IDS // 20 if self.options.quick else IDS
        for name, broker in self.durable.items():
            with closing(start_producers(broker, "ids")) as producers:
                before = memory_mib(broker)
                producers.run(600, count)
                self.record(name, {f"{count:,} transactional ids, MiB": memory_mib(broker) - before})

    def transactions(self, mode: str, title: str) -> None:
        def run(broker: Brokers, producers: Generator) -> Figures:
            before = broker.cpu()
            figures = producers.run(self.options.seconds, sys.maxsize)
            cpu_us = (broker.cpu() - before) * 1e6 / figures["count"]
            return {f"Transactions/s, {title}": figures["count"] / figures["seconds"], f"CPU µs/transaction, {title}": cpu_us}

        with ExitStack() as cleanup:
            clients = {name: cleanup.enter_context(closing(start_producers(broker, mode))) for name, broker in self.brokers.items()}
            for name, producers in clients.items():
                producers.run(self.warm_seconds(name, 0.5), sys.maxsize)
            self.alternate({name: partial(run, self.brokers[name], producers) for name, producers in clients.items()})

    def fetches(self) -> None:
        def run(broker: Brokers, connection: Connection, passes: list[list[bytes]], seconds: float) -> Figures:
            """The isolation levels take turns, so that both see the same machine."""
            cpu, size, deadline = [0.0, 0.0], [0, 0], time.monotonic() + seconds
            while time.monotonic() < deadline:
                for level, requests in enumerate(passes):
                    before = broker.cpu()
                    size[level] += sum(len(connection.request(request)) for request in requests)
                    cpu[level] += broker.cpu() - before
            uncommitted, committed = (cpu[level] * 1e12 / size[level] for level in (0, 1))
            figures = {"Fetch CPU µs/MB, `read_uncommitted`": uncommitted, "Fetch CPU µs/MB, `read_committed`": committed}
            return figures | {"`read_committed` in % of `read_uncommitted`": 100 * committed / uncommitted}

        with ExitStack() as cleanup:
            runs: dict[str, Callable[[], Figures]] = {}
            for name, broker in self.durable.items():
                with closing(start_producers(broker, "version-2", "backlog", 4, 16)) as producers:
                    producers.run(600, BACKLOG_TRANSACTIONS // 10 if self.options.quick else BACKLOG_TRANSACTIONS)
                connection = cleanup.enter_context(closing(Connection(broker.bootstrap)))
                passes = [connection.fetch_requests(broker.topic(4, "backlog"), 4, level) for level in (False, True)]
                run(broker, connection, passes, self.warm_seconds(name, 0.2))
                runs[name] = partial(run, broker, connection, passes, self.options.seconds)
            self.alternate(runs)

    def members(self) -> None:
        async def settle(broker: Brokers, interval_seconds: float | None = None) -> Figures:
            group = Group(broker.bootstrap, broker.topic(GROUP_PARTITIONS), GROUP_PARTITIONS, MEMBERS, interval_seconds)
            before, started = broker.cpu(), time.monotonic()
            await group.settle(join_seconds=2)
            title = f"{MEMBERS} members settle on {GROUP_PARTITIONS:,} partitions"
            figures = {f"{title}, CPU ms": (broker.cpu() - before) * 1e3, f"{title}, s": time.monotonic() - started}
            await group.leave()
            return figures

        def run(broker: Brokers) -> Figures:
            return asyncio.run(settle(broker))

        for name, broker in self.durable.items():
            broker.light("served", "--topic", broker.topic(GROUP_PARTITIONS), "--partitions", GROUP_PARTITIONS)
            deadline = time.monotonic() + self.warm_seconds(name, 0.4)
            while time.monotonic() < deadline:
                asyncio.run(settle(broker, interval_seconds=0.2))
        self.alternate({name: partial(run, broker) for name, broker in self.durable.items()})


def markdown(table: Table, rivals: list[str]) -> str:
    headings = ["", report.NAMES["hanzo"], *(text for rival in rivals for text in (report.NAMES[rival], "Ratio"))]
    lines = []
    for row, runs in table.items():
        ours, others = runs.get("hanzo", []), [runs.get(rival, []) for rival in rivals]
        lines.append([row, report.median(ours), *(text for one in others for text in (report.median(one), report.ratio(ours, one)))])
    return report.markdown(headings, lines)


def main(contestants: Contestants) -> None:
    options, names = contestants.options, contestants.names
    with ExitStack() as cleanup:
        brokers = {}
        for name in names:
            broker = brokers[name] = cleanup.enter_context(closing(contestants.brokers(name, SETUP)))
            broker.start()
            with closing(Connection(broker.bootstrap)) as connection:
                connection.create_internal_topics()
        comparison = Comparison(options, brokers)
        comparison.transactional_ids()
        comparison.transactions("old", "old protocol")
        comparison.transactions("version-2", "version 2")
        comparison.fetches()
        comparison.members()
    print(f"{contestants.conditions(names)} (memory: one run).\n\n{markdown(comparison.table, contestants.rivals)}\n\n{METHOD}")
