"""`tests/run --stress`: runs pytest several times beside busy loops, and pauses its processes at random.

Pausing pytest pauses the clients inside it; its descendants are the brokers and the other clients. No other process gets a signal.
"""

import argparse
import os
import random
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

# Pauses are spread evenly over the orders of magnitude between these. The longest is below every session timeout of the tests.
PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 0.01, 1.0
GAP_SECONDS_MAX = 0.6
# Ends with its parent, even if that is killed.
BUSY_LOOP = "import os, sys\nwhile os.getppid() == int(sys.argv[1]): sum(range(100_000))"
NO_TESTS_COLLECTED = 5


def descendants(pid: int) -> list[int]:
    found = []
    with suppress(OSError):  # a process or a thread has just ended
        for children in Path(f"/proc/{pid}/task").glob("*/children"):
            for child in map(int, children.read_text().split()):
                found += [child, *descendants(child)]
    return found


def status(pid: int) -> dict[str, str]:
    lines = Path(f"/proc/{pid}/status").read_text(errors="replace").splitlines()
    return {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}


def is_stopped(pid: int) -> bool:
    return status(pid)["State"].startswith("T")


def has_pending_stop(pid: int) -> bool:
    return bool(int(status(pid)["ShdPnd"], 16) & 1 << (signal.SIGSTOP - 1))


def pause(pid: int, seconds: float) -> bool:
    """Returns whether it did. Tests stop and trace processes too, and such a process is left to its test."""
    with suppress(ProcessLookupError, FileNotFoundError):
        before = status(pid)
        if before["State"][0] in "TtZ" or before["TracerPid"] != "0" or has_pending_stop(pid):
            return False
        os.kill(pid, signal.SIGSTOP)
        try:
            time.sleep(seconds)
        finally:
            # A SIGSTOP that reaches a stopped process stays pending: then it is the test's.
            if not (is_stopped(pid) and has_pending_stop(pid)):
                os.kill(pid, signal.SIGCONT)
        return True
    return False


def resume_nsenter(pids: list[int]) -> None:
    """`nsenter --pid` stops itself when its child is stopped, and does not continue with it."""
    for pid in pids:
        with suppress(ProcessLookupError, FileNotFoundError):
            if status(pid)["Name"] == "nsenter" and is_stopped(pid):
                os.kill(pid, signal.SIGCONT)


@contextmanager
def busy_loops() -> Iterator[None]:
    """One for each CPU."""
    loops = [subprocess.Popen([sys.executable, "-c", BUSY_LOOP, str(os.getpid())]) for _ in os.sched_getaffinity(0)]
    try:
        yield
    finally:
        for loop in loops:
            loop.kill()
            loop.wait()


def run_with_pauses(command: list[str], chance: random.Random) -> tuple[int, int]:
    """The exit status, and the number of pauses."""
    pauses = 0
    with subprocess.Popen(command) as tests:
        try:
            while True:
                with suppress(subprocess.TimeoutExpired):
                    return tests.wait(chance.uniform(0, GAP_SECONDS_MAX)), pauses
                seconds = PAUSE_SECONDS_MIN * (PAUSE_SECONDS_MAX / PAUSE_SECONDS_MIN) ** chance.random()
                pauses += pause(chance.choice([tests.pid, *descendants(tests.pid)]), seconds)
                resume_nsenter(descendants(tests.pid))
        except BaseException:
            # As Ctrl-C: pytest stops its brokers.
            tests.send_signal(signal.SIGINT)
            raise


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, required=True)
    parser.add_argument("pytest", nargs="+", help="its arguments, after --")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(128 + signal.SIGTERM))
    with busy_loops():
        for number in range(1, options.runs + 1):
            command = [sys.executable, "-m", "pytest", "--timing=exclude", *options.pytest]
            exit_status, pauses = run_with_pauses(command, random.Random())
            if exit_status == NO_TESTS_COLLECTED:
                print("stress: no test was selected; tests marked `timing` are left out", file=sys.stderr)
                return 1
            print(f"stress: run {number} of {options.runs} {'FAILED' if exit_status else 'passed'}, with {pauses} pauses", flush=True)
            if exit_status:
                return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
