"""Runs fresh seeds of the ledger and fresh twin cases, and keeps the trace and the command of each failure.

Both get the same time, until a limit is reached. Without --time, only a test with a count runs. Without any limit,
it runs for ten minutes. The exit status is 1 if anything has failed, and otherwise 130 after an interruption.
"""

import argparse
import os
import random
import re
import shlex
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

CHECKOUT = Path(__file__).resolve().parents[2]
DEFAULT_SECONDS = 600
SECONDS_PER_UNIT = {"s": 1, "m": 60, "h": 3600}
# Above CI's seeds, and far enough below those that the ledger reserves for excluded combinations.
FRESH_SEEDS = range(10_000_000, 8_000_000_000)
# The tests parse a seed as 64 bits, and the sum of two such numbers has to fit.
NUMBER_MAX = 2**62
# A twin case takes about as long as the start of its program.
CASES_PER_JOB = 1000
# A job takes a few seconds, so one that reaches this hangs.
JOB_SECONDS_MAX = float(os.environ.get("TEST_HUNT_JOB_SECONDS", 600))
POLL_SECONDS = 0.02
REASON_CHARACTERS_MAX = 200


@dataclass
class Test:
    """The ledger or the twin, and how far the hunt has come with it."""

    name: str
    unit: str
    # Cargo's integration test, and the test's name in it.
    target: str
    function: str
    seeds_variable: str
    variables: dict[str, str]
    # Matches the line of a failure, with its seed and its reason.
    failure_pattern: str
    seeds_per_job: int
    count: int | None

    started: int = 0
    passed: int = 0
    failed: int = 0
    seconds: float = 0.0

    def environment(self, seeds: range) -> dict[str, str]:
        return self.variables | {self.seeds_variable: f"{seeds.start}..{seeds.stop}"}

    def command(self, seeds: range) -> str:
        variables = [f"{name}={value}" for name, value in self.environment(seeds).items()]
        return shlex.join(
            [*variables, "tests/cargo", "test", "--release", "--test", self.target, "--", "--exact", self.function]
        )

    def describe(self, seeds: range) -> str:
        return f"{self.name} {seeds.start}" if len(seeds) == 1 else f"{self.name} {seeds.start}..{seeds.stop}"


@dataclass
class Job:
    """One process on one core."""

    test: Test
    seeds: range
    process: subprocess.Popen[bytes]
    output: Path
    started: float

    def kill(self) -> None:
        # The ledger runs each seed in a child.
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()


class Hunt:
    def __init__(self, options: argparse.Namespace, tests: list[Test], programs: Path) -> None:
        self.options = options
        self.tests = tests
        self.programs = programs
        self.jobs: dict[int, Job] = {}
        self.is_interrupted = False

    def run(self) -> None:
        """Jobs that are running when the time is over go on to their end."""
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            signal.signal(number, self.interrupt)

        deadline = time.monotonic() + (self.options.time or float("inf"))
        try:
            while not self.is_interrupted:
                self.collect_jobs()
                if time.monotonic() < deadline:
                    self.start_jobs()
                if not self.jobs:
                    return
                time.sleep(POLL_SECONDS)
        finally:
            for job in self.jobs.values():
                job.kill()

    def interrupt(self, *_: object) -> None:
        self.is_interrupted = True

    def start_jobs(self) -> None:
        for core in sorted(self.options.cores - self.jobs.keys()):
            unfinished = [test for test in self.tests if test.count is None or test.started < test.count]
            if unfinished:
                self.jobs[core] = self.start_job(min(unfinished, key=lambda test: (test.seconds, test.started)), core)

    def start_job(self, test: Test, core: int) -> Job:
        count = test.seeds_per_job if test.count is None else min(test.seeds_per_job, test.count - test.started)
        first = self.options.first + test.started
        seeds = range(first, first + count)
        test.started += count

        # A variable of the shell would be missing from the command that repeats a failure.
        environment = {name: value for name, value in os.environ.items() if not name.startswith("STREAM_")}
        output = self.programs / f"output-{core}"
        with output.open("wb") as file:
            process = subprocess.Popen(
                [self.programs / test.target, "--exact", test.function],
                env=environment | test.environment(seeds),
                stdin=subprocess.DEVNULL,
                stdout=file,
                stderr=file,
                start_new_session=True,
                preexec_fn=lambda: os.sched_setaffinity(0, {core}),
            )
        return Job(test, seeds, process, output, time.monotonic())

    def collect_jobs(self) -> None:
        for core, job in list(self.jobs.items()):
            seconds = time.monotonic() - job.started
            has_ended = job.process.poll() is not None
            if not has_ended and seconds < JOB_SECONDS_MAX:
                continue

            if not has_ended:
                job.kill()
            del self.jobs[core]
            job.test.seconds += seconds
            self.report(job, seconds, has_ended)

    def report(self, job: Job, seconds: float, has_ended: bool) -> None:
        test = job.test
        output = job.output.read_text(errors="replace")
        # A program that lacks the test exits with 0 too.
        if job.process.returncode == 0 and "test result: ok. 1 passed" in output:
            test.passed += len(job.seeds)
            self.say(f"{test.describe(job.seeds)}: passed in {seconds:.1f} s")
            return

        reasons = {int(seed): reason for seed, reason in re.findall(test.failure_pattern, output, re.M)}
        for seed, reason in reasons.items():
            self.keep_failure(test, range(seed, seed + 1), reason, output)

        if not has_ended:
            self.keep_failure(test, job.seeds, f"no result within {JOB_SECONDS_MAX:g} s", output)
        elif not reasons or "test result: FAILED" not in output:
            self.keep_failure(test, job.seeds, f"no result, and exit status {job.process.returncode}", output)
        else:
            test.passed += len(job.seeds) - len(reasons)

    def keep_failure(self, test: Test, seeds: range, reason: str, output: str) -> None:
        test.failed += 1
        directory = self.options.output / test.describe(seeds).replace(" ", "-")
        directory.mkdir(exist_ok=True)
        (directory / "trace").write_text(output)
        (directory / "command").write_text(f"{test.command(seeds)}\n")

        self.say(f"{test.describe(seeds)}: FAILED: {reason[:REASON_CHARACTERS_MAX]}")
        self.say(f"    trace: {directory / 'trace'}")
        self.say(f"    repeat: {test.command(seeds)}")

    def say(self, line: str) -> None:
        print(line, flush=True)
        with (self.options.output / "results").open("a") as results:
            print(line, file=results)


def duration(text: str) -> int:
    match = re.fullmatch(r"([1-9][0-9]{0,8})([smh])", text)
    if not match:
        raise argparse.ArgumentTypeError(f"expected a time such as 90s, 20m or 8h, not '{text}'")
    return int(match[1]) * SECONDS_PER_UNIT[match[2]]


def number(text: str, lowest: int = 0) -> int:
    if not re.fullmatch(r"[0-9]{1,19}", text) or not lowest <= int(text) <= NUMBER_MAX:
        raise argparse.ArgumentTypeError(f"expected a number from {lowest} to {NUMBER_MAX}, not '{text}'")
    return int(text)


def count(text: str) -> int:
    return number(text, lowest=1)


def cores(text: str) -> set[int]:
    chosen: set[int] = set()
    for part in text.split(","):
        match = re.fullmatch(r"([0-9]{1,4})(?:-([0-9]{1,4}))?", part)
        if not match or int(match[1]) > int(match[2] or match[1]):
            raise argparse.ArgumentTypeError(f"expected cores such as 0,2-5, not '{text}'")
        chosen.update(range(int(match[1]), int(match[2] or match[1]) + 1))

    available = os.sched_getaffinity(0)
    if not chosen <= available:
        raise argparse.ArgumentTypeError(f"core {min(chosen - available)} is not among {list_cores(available)}")
    return chosen


def list_cores(chosen: set[int]) -> str:
    return ",".join(map(str, sorted(chosen)))


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="tests/run hunt", description=__doc__, allow_abbrev=False)
    parser.add_argument("--time", type=duration, help="start nothing after this time, such as 90s, 20m or 8h")
    parser.add_argument("--seeds", type=count, metavar="N", help="run at most N seeds of the ledger")
    parser.add_argument("--cases", type=count, metavar="N", help="run at most N twin cases")
    parser.add_argument(
        "--first",
        type=number,
        metavar="SEED",
        default=random.choice(FRESH_SEEDS),
        help="the first seed (default: random)",
    )
    parser.add_argument("--only", choices=("ledger", "twin"), help="run only this test")
    parser.add_argument(
        "--plain", action="store_true", help="draw only crashes, power loss, network faults and full disks"
    )
    parser.add_argument(
        "--cores", type=cores, default=os.sched_getaffinity(0), help="one job on each, such as 0,2-5 (default: all)"
    )
    parser.add_argument(
        "--output", type=Path, metavar="DIRECTORY", help="for the results and failures (default: .tools/hunt/FIRST)"
    )
    options = parser.parse_args()

    if options.only == "twin" and options.seeds:
        parser.error("--seeds counts the ledger's seeds; with --only twin, use --cases")
    if options.only == "ledger" and options.cases:
        parser.error("--cases counts twin cases; with --only ledger, use --seeds")
    if not (options.time or options.seeds or options.cases):
        options.time = DEFAULT_SECONDS

    options.output = options.output or CHECKOUT / ".tools/hunt" / f"{options.first}{'-plain' if options.plain else ''}"
    try:
        options.output.mkdir(parents=True, exist_ok=True)
        (options.output / "results").touch()
    except OSError as error:
        parser.error(f"cannot write to {options.output}: {error.strerror}")
    return options


def select_tests(options: argparse.Namespace) -> list[Test]:
    ledger = Test(
        name="ledger",
        unit="seeds",
        target="embedded",
        function="ledger::the_rules_hold_with_plain_faults"
        if options.plain
        else "ledger::the_rules_hold_in_virtual_time",
        seeds_variable="STREAM_LEDGER_SEEDS",
        variables={},
        failure_pattern=r'^seed (\d+): Some\("(.*)"\)',
        seeds_per_job=1,
        count=options.seeds,
    )
    twin = Test(
        name="twin",
        unit="cases",
        target="twin",
        function="a_log_equals_its_twin",
        seeds_variable="STREAM_TWIN_SEEDS",
        variables={"STREAM_TWIN_PLAIN": "1"} if options.plain else {},
        failure_pattern=r"\btwin: seed (\d+) failed: ?(.*)",
        seeds_per_job=CASES_PER_JOB,
        count=options.cases,
    )
    return [test for test in (ledger, twin) if options.only in (None, test.name) and (options.time or test.count)]


def main() -> int:
    options = parse_options()
    tests = select_tests(options)

    # Beside the results, because /tmp may forbid programs.
    with tempfile.TemporaryDirectory(prefix="programs-", dir=options.output.resolve()) as programs:
        build = [CHECKOUT / "tests/setup/test-programs", programs, *(test.target for test in tests)]
        if subprocess.run(build, stdin=subprocess.DEVNULL).returncode != 0:
            print("tests/run hunt: the tests did not compile", file=sys.stderr)
            return 1

        hunt = Hunt(options, tests, Path(programs))
        hunt.say(f"hunt: from seed {options.first}, on cores {list_cores(options.cores)}; results in {options.output}")
        hunt.run()

    for test in tests:
        hunt.say(f"{test.name}: {test.passed} {test.unit} passed, {test.failed} failed, in {test.seconds:.0f} s")
    if hunt.is_interrupted:
        hunt.say("hunt: interrupted")
    if any(test.failed for test in tests):
        return 1
    return 130 if hunt.is_interrupted else 0


if __name__ == "__main__":
    sys.exit(main())
