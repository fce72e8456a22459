"""Runs the chosen loads against the chosen contestants in interleaved rounds, and saves each load's results."""

import os
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

from . import baseline, dist, page, report, security
from .brokers import CPUS, Brokers
from .clients import Generator, rdkafka_versions
from .contestants import Contestants, turns
from .loads import LOADS, Load, produce
from .results import Result, Runs, last_published
from .target import Client, Rows, Run, Target

STOLEN_SHARE_MAX, ATTEMPTS = 0.05, 3
# Kafka is warm once its JIT compiler takes less than this share of a core.
COMPILER_SHARE_MAX = 0.1


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def stolen_seconds() -> float:
    """For how long the host of this virtual machine has kept its CPUs waiting."""
    return int(Path("/proc/stat").read_text().split()[8]) / os.sysconf("SC_CLK_TCK")


def undisturbed[T](run: Callable[[], T]) -> T:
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


def until_compiled[T](brokers: Brokers, run: Callable[[], T], runs_max: int) -> list[T]:
    """Repeats a run while the JIT compiler is busy. Throughput alone cannot tell: the compiler takes its core from the clients."""
    results: list[T] = []
    while len(results) < runs_max:
        compiled, started = brokers.compiler_seconds(), time.monotonic()
        results.append(run())
        if brokers.compiler_seconds() - compiled < COMPILER_SHARE_MAX * (time.monotonic() - started):
            break
    return results


class Runner:
    """hanzo-stream starts afresh for each load. Kafka and the Java client keep running, so that they warm up only once."""

    def __init__(self, contestants: Contestants) -> None:
        self.contestants, self.options = contestants, contestants.options
        self.warm_clients: set[Client] = set()
        self.kafka: Brokers | None = None
        self.java: Generator | None = None

    def close(self) -> None:
        for running in (self.java, self.kafka):
            if running:
                running.close()
        self.java = self.kafka = None
        self.warm_clients.clear()

    def run(self, load: Load, names: list[str]) -> Runs:
        runs: Runs = {name: [] for name in names}
        if not (load.connect and load.has_kafka):
            self.close()
        if not load.connect:
            for name in turns(names, self.options.rounds):
                runs[name].append(self._measure_start(name, load))
            return runs
        with ExitStack() as cleanup:
            brokers = {name: self._running(name, load, cleanup) for name in names}
            had_java = self.java is not None
            targets = {name: Target(brokers[name], cleanup, self._java, load.client, self.options.quick) for name in names}
            clients = {name: self._connect(name, load, target) for name, target in targets.items()}
            if self.java and not had_java:
                clients[names[0]](self.options.warm_seconds / 5)
            if load.is_measured_once:
                return {name: [run(0)] for name, run in clients.items()}
            seconds = self.options.seconds * (1 if self.options.quick else load.length)
            for name, run in clients.items():
                warm_seconds = max(0.2, self.options.warm_seconds / (10 if name == "kafka" else 40))
                until_compiled(brokers[name], partial(run, warm_seconds), 1 if self.options.quick else 5)
                # Only now: the JIT compiler and the creation of topics are not what is measured.
                brokers[name].pin(load.cpus)
            for name in turns(names, self.options.rounds):
                runs[name].append(undisturbed(partial(clients[name], seconds)))
        return runs

    def _running(self, name: str, load: Load, cleanup: ExitStack) -> Brokers:
        if name != "kafka":
            brokers = cleanup.enter_context(closing(self.contestants.brokers(name, load.setup)))
            self._start(brokers, load.cpus)
            return brokers
        if not self.kafka or (self.kafka.setup.nodes, self.kafka.setup.has_hosts) != (load.setup.nodes, load.setup.has_hosts):
            self.close()
            self.kafka = self.contestants.brokers(name, load.setup)
            self._start(self.kafka, CPUS)
        self.kafka.pin(CPUS)
        if (client := Client(is_secure=load.client.is_secure)) not in self.warm_clients:
            # The second listener shares most of its code with the first.
            self._warm_up(self.kafka, client, self.options.warm_seconds / (2 if self.warm_clients else 1))
            self.warm_clients.add(client)
        return self.kafka

    def _connect(self, name: str, load: Load, target: Target) -> Run:
        assert load.connect
        return load.connect(target)

    def _start(self, brokers: Brokers, cpus: frozenset[int]) -> None:
        brokers.start(cpus)
        if brokers.setup.users:
            resources = ["--topic", "events_", "--group", "events_", "--group", "reader", "--prefixed"]
            brokers.admin("acls", "add", "--principal", f"User:{security.USER}", "--producer", "--consumer", *resources)

    def _warm_up(self, kafka: Brokers, client: Client, seconds: float) -> None:
        """Half of the time with consumers, then flat out until the JIT compiler rests."""
        step = seconds / 10
        with ExitStack() as cleanup:
            topic = kafka.new_topic(16)
            Target(kafka, cleanup, self._java, client).rdkafka(f"produce,{topic},16,5000", f"group,{topic},4,1").run(5 * step, sys.maxsize)
        with ExitStack() as cleanup:
            run = produce(16, 0, Target(kafka, cleanup, self._java, client))
            rates = [run(step)[""]["mb_per_second"] for _ in range(3)]
            # A failover does not depend on the last of the compiler's work.
            runs_max = 1 if self.options.quick or kafka.setup.has_hosts else 20
            rates += [rows[""]["mb_per_second"] for rows in until_compiled(kafka, partial(run, step), runs_max)]
        say(f"Kafka's warm-up, MB/s: {' '.join(f'{rate:.0f}' for rate in rates)}")

    def _java(self) -> Generator:
        self.java = self.java or Generator.java()
        return self.java

    def _measure_start(self, name: str, load: Load) -> Rows:
        os.sync()
        with closing(self.contestants.brokers(name, load.setup)) as brokers:
            if brokers.binary:
                # The resident set depends on how the binary came into the page cache. Load it as after a reboot.
                with open(brokers.binary, "rb") as binary:
                    os.posix_fadvise(binary.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                brokers.start()
        with closing(self.contestants.brokers(name, load.setup)) as brokers:
            start_ms = brokers.start()
            time.sleep(self.options.seconds)
            return {"": {"start_ms": start_ms, "private_mib": brokers.private_mib(), "idle_mib": brokers.resident_mib()}}


def timestamp(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def resumable(directory: Path) -> list[Result]:
    """What the last run of --write has measured. A load that succeeded is never repeated, so nobody can choose its figures."""
    if not (saved := last_published(Result.saved(directory))):
        raise SystemExit("compare: there is no run of --write to resume")
    began = saved[0].published_run
    if not dist.STATIC.exists() or timestamp(dist.STATIC.stat().st_mtime) > began:
        raise SystemExit(f"compare: the binary has changed since the run of {began}: start again without --resume")
    return saved


def main(contestants: Contestants) -> None:
    options, failed = contestants.options, []
    results = resumable(options.results) if options.resume else []
    published_run = results[0].published_run if results else timestamp(time.time()) if options.write else ""
    missing = [name for name in options.loads if all(result.name != name for result in results)]
    with closing(Runner(contestants)) as runner:
        for name in [] if options.report else missing:
            load, started = LOADS[name], time.monotonic()
            if not (names := [one for one in contestants.names if one != "kafka" or load.has_kafka]):
                continue
            try:
                measured_with = results[0].conditions if options.resume else contestants.conditions(names, rdkafka_versions())
                result = Result(name, measured_with, runner.run(load, names), published_run)
            except (RuntimeError, OSError) as error:
                say(f"{name} failed: {error}")
                failed.append(name)
                runner.close()
                continue
            results.append(result)
            result.save(options.results)
            say(f"{name} took {time.monotonic() - started:.0f} s\n{report.details(result)}")
    if options.report:
        results = [result for result in Result.saved(options.results) if result.name in options.loads]
    results.sort(key=lambda result: list(LOADS).index(result.name))
    rivals = [name for name in report.NAMES if name != "hanzo" and any(name in result.runs for result in results)]
    conditions = dict.fromkeys(result.conditions for result in results)
    print(report.tables(results, rivals), *baseline.tables(results), *conditions, sep="\n\n")
    if failed:
        advice = ", and --write --resume completes the run" if options.write else ""
        raise SystemExit(f"compare: no results for {', '.join(failed)}; the other loads are saved{advice}")
    if options.write:
        page.write(results)
