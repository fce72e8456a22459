"""Runs the chosen loads against the chosen contestants in interleaved rounds, and saves each load's results."""

import argparse
import fnmatch
import os
import signal
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from typing import TypeVar

from . import report
from .brokers import CPUS, DELAY_US, Brokers, pin
from .clients import BUILD, KAFKA, ROOT, Generator, Programs, output, python_package
from .loads import LOADS, NEVER, Load, Rows, Target, produce
from .results import Result, Runs

CONTESTANTS = ("hanzo", "never", "baseline", "kafka")
STOLEN_SHARE_MAX, ATTEMPTS = 0.05, 3
T = TypeVar("T")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("the default table")
    group.add_argument("--loads", type=load_names, default="*", help=f"names or patterns, separated by commas: {', '.join(LOADS)}")
    group.add_argument("--contestants", help=f"of {','.join(CONTESTANTS)}; default: hanzo, kafka, and baseline if given")
    group.add_argument("--baseline", type=Path, metavar="BINARY", help="an earlier hanzo-stream to measure in the same run")
    group.add_argument("--binary", type=Path, help="measure this hanzo-stream; run neither cargo nor the Kafka installer")
    group.add_argument("--light", type=Path, metavar="BINARY", help="benches/light, if it is not in target/release")
    group.add_argument("--commit", help="the commit that --binary was built from")
    group.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a broker setting of the measured build")
    group.add_argument("--results", type=Path, default=BUILD / "results", metavar="DIR", help="where each load's runs are saved")
    group.add_argument("--report", action="store_true", help="measure nothing: print, or --write, the saved results")


def load_names(text: str) -> list[str]:
    patterns = text.split(",")
    if unknown := [pattern for pattern in patterns if not fnmatch.filter(LOADS, pattern)]:
        raise argparse.ArgumentTypeError(f"no load matches {', '.join(unknown)}")
    return [name for name in LOADS if any(fnmatch.fnmatch(name, pattern) for pattern in patterns)]


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def stolen_seconds() -> float:
    """For how long the host of this virtual machine has kept its CPUs waiting."""
    return int(Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK")


def undisturbed(run: Callable[[], T]) -> T:
    """Repeats a run during which the host took the CPUs away. The attempt with the least steal time counts, whatever its figures."""
    attempts: list[tuple[float, T]] = []
    while len(attempts) < ATTEMPTS and all(share > STOLEN_SHARE_MAX for share, _ in attempts):
        stolen, started = stolen_seconds(), time.monotonic()
        figures = run()
        attempts.append(((stolen_seconds() - stolen) / (time.monotonic() - started) / len(CPUS), figures))
    share, figures = min(attempts, key=lambda attempt: attempt[0])
    if share > STOLEN_SHARE_MAX:
        say(f"  the host took {share:.0%} of the CPUs during the best attempt of a run")
    return figures


class Runner:
    """hanzo-stream starts afresh for each load. Kafka and the Java client keep running, so that they warm up only once."""

    def __init__(self, options: argparse.Namespace, release: Path) -> None:
        self.options = options
        self.programs = Programs((options.binary or release / "hanzo-stream").resolve(), (options.light or release / "light").resolve())
        self.binaries = {"hanzo": self.programs.hanzo, "never": self.programs.hanzo, "kafka": None}
        if options.baseline:
            self.binaries["baseline"] = options.baseline.resolve()
        self.contestants = options.contestants.split(",") if options.contestants else [name for name in self.binaries if name != "never"]
        if unknown := set(self.contestants) - set(self.binaries):
            raise SystemExit(f"compare: no contestant {', '.join(unknown)}: choose from hanzo, never, kafka and, with --baseline, baseline")
        self.kafka: Brokers | None = None
        self.java: Generator | None = None

    def close(self) -> None:
        for running in (self.java, self.kafka):
            if running:
                running.close()
        self.java = self.kafka = None

    def run(self, load: Load) -> Runs:
        runs: Runs = {name: [] for name in self.contestants}
        turns = [name for number in range(self.options.rounds) for name in self.contestants[:: -1 if number % 2 else 1]]
        if not load.connect:
            self.close()
            for name in turns:
                runs[name].append(self._measure_start(name, load))
            return runs
        with ExitStack() as cleanup:
            brokers = {name: self._running(name, load, cleanup) for name in self.contestants}
            had_java = self.java is not None
            clients = {name: load.connect(Target(brokers[name], cleanup, self._java)) for name in brokers}
            if self.java and not had_java:
                clients[turns[0]](self.options.warm_seconds / 5)
            for name, run in clients.items():
                run(self.options.warm_seconds / 10)
                # Only now: the JIT compiler and the creation of topics are not what is measured.
                brokers[name].sync_control[DELAY_US] = load.sync_delay_us
                for process in brokers[name].processes:
                    pin(process.pid, load.cpus)
            for name in turns:
                runs[name].append(undisturbed(partial(clients[name], self.options.seconds)))
        return runs

    def conditions(self) -> str:
        options = self.options
        commit = options.commit or ("unknown" if options.binary else output("git", "-C", ROOT, "describe", "--always", "--dirty").strip())
        kafka = next((KAFKA / "lib").glob("kafka-clients-*.jar")).stem.removeprefix("kafka-clients-")
        wheel = python_package("confluent_kafka-*.dist-info").stem.removeprefix("confluent_kafka-")
        parts = [time.strftime("%Y-%m-%d"), f"{len(CPUS)} cores", f"commit {commit}", *options.set, f"Apache Kafka {kafka}"]
        parts += [f"baseline `{options.baseline.name}`"] if options.baseline else []
        return ", ".join([*parts, f"librdkafka of confluent-kafka {wheel}", f"medians of {options.rounds} runs of {options.seconds:g} s"])

    def _brokers(self, name: str, load: Load) -> Brokers:
        settings = (*load.settings, *(NEVER if name == "never" else ()), *(() if name == "baseline" else self.options.set))
        return Brokers(self.programs, self.binaries[name], load.nodes, settings)

    def _running(self, name: str, load: Load, cleanup: ExitStack) -> Brokers:
        if name != "kafka":
            brokers = cleanup.enter_context(closing(self._brokers(name, load)))
            brokers.start(load.cpus)
            return brokers
        if not self.kafka or len(self.kafka.processes) != load.nodes:
            self.close()
            self.kafka = self._brokers(name, load)
            self.kafka.start()
            self._warm_up(self.kafka)
        self.kafka.sync_control[DELAY_US] = 0
        for process in self.kafka.processes:
            pin(process.pid, CPUS)
        return self.kafka

    def _warm_up(self, kafka: Brokers) -> None:
        """Half of --warm-seconds with consumers, then flat out: for the other half, and on while throughput still rises."""
        step = self.options.warm_seconds / 10
        with ExitStack() as cleanup:
            topic = kafka.topic(16, "warm_up")
            Target(kafka, cleanup, self._java).rdkafka(f"produce,{topic},16,5000", f"group,{topic},4,1").run(5 * step, sys.maxsize)
        with ExitStack() as cleanup:
            run = produce(16, 0, Target(kafka, cleanup, self._java))
            rates: list[float] = []
            while len(rates) < 5 or (len(rates) < 15 and max(rates[-2:]) > 1.05 * max(rates[:-2])):
                rates.append(run(step)[""]["mb_per_second"])
        say(f"Kafka's warm-up, MB/s: {' '.join(f'{rate:.0f}' for rate in rates)}")

    def _java(self) -> Generator:
        self.java = self.java or Generator.java()
        return self.java

    def _measure_start(self, name: str, load: Load) -> Rows:
        os.sync()
        with closing(self._brokers(name, load)) as brokers:
            start_ms = brokers.start()
            time.sleep(self.options.seconds)
            return {"": {"start_ms": start_ms, "idle_mib": brokers.resident_mib()}}


def main(options: argparse.Namespace, release: Path) -> None:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    failed = []
    with closing(Runner(options, release)) as runner:
        conditions = runner.conditions()
        for name in [] if options.report else options.loads:
            started = time.monotonic()
            try:
                result = Result(name, conditions, runner.run(LOADS[name]))
            except (RuntimeError, OSError) as error:
                say(f"{name} failed: {error}")
                failed.append(name)
                continue
            result.save(options.results)
            say(f"{name} took {time.monotonic() - started:.0f} s\n{report.details(result)}")
    saved = [result for result in Result.saved(options.results) if result.name not in failed]
    print(report.tables([result for result in saved if result.name in options.loads]))
    if failed:
        raise SystemExit(f"compare: no results for {', '.join(failed)}; the other loads are saved")
    if options.write:
        report.write(saved)
