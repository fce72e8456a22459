"""Counts what all threads of a running process do, with callgrind and strace."""

import re
import subprocess
import time
from collections import Counter
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

ALLOCATORS = {"malloc", "calloc", "realloc", "posix_memalign"}


@dataclass
class Profile:
    instructions: int
    allocations: int


def callgrind_command(directory: Path, callers: int) -> tuple[str, ...]:
    """The prefix of a command. Dump N is written to `directory`/callgrind.N."""
    return (
        "valgrind",
        "--quiet",
        "--tool=callgrind",
        "--instr-atstart=no",
        f"--separate-callers={callers}",
        f"--callgrind-out-file={directory}/callgrind",
    )


def control_callgrind(pid: int, *command: str) -> None:
    subprocess.run(["vgdb", f"--pid={pid}", *command], check=True, capture_output=True, timeout=120)


def parse_profile(lines: Iterable[str]) -> Profile:
    profile = Profile(instructions=0, allocations=0)
    names: dict[str, str] = {}
    current = {"fn": "", "cfn": ""}

    for line in lines:
        # Only a function's first mention has its name. Its callers follow an apostrophe, and a symbol version an at sign.
        if function := re.match(r"(c?fn)=\((\d+)\) ?([^'@\n]*)", line):
            role, number, name = function.groups()
            current[role] = names.setdefault(number, name)
        elif calls := re.match(r"calls=(\d+)", line):
            if current["cfn"] in ALLOCATORS and current["fn"] not in ALLOCATORS:
                profile.allocations += int(calls[1])
        elif line.startswith("totals:"):
            profile.instructions = int(line.split()[1])

    return profile


def count_system_calls(trace: Iterable[str]) -> Counter[str]:
    """A call that strace prints in two parts counts once."""
    return Counter(call[1] for line in trace if (call := re.match(r"\d+ +(\w+)\(", line)))


def wait_until_idle(pid: int) -> None:
    """Waits until every thread sleeps. It checks twice, because a thread can wake one that was already checked."""
    deadline = time.monotonic() + 60
    while not (_is_idle(pid) and _is_idle(pid)):
        if time.monotonic() > deadline:
            raise TimeoutError(f"process {pid} is still busy after a minute")
        time.sleep(0.0002)


def _is_idle(pid: int) -> bool:
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with suppress(FileNotFoundError, ProcessLookupError):  # The thread has just ended.
            if b") S " not in (thread / "stat").read_bytes():
                return False
    return True
