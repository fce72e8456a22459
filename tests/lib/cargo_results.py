"""`cargo_results.py PREFIX COMMAND...` reads the output of COMMAND, a `cargo test`, and appends to three files for tests/run.

PREFIX.counts gets the numbers of passed and failed tests, PREFIX.failed the names of the failed ones, and PREFIX.repeat their command.
"""

import re
import shlex
import sys
from dataclasses import dataclass


@dataclass
class Program:
    passed: int
    failed: list[str]
    # Cargo's options that select it, such as `--test log`. Only known if it has failed.
    package: str
    target: str

    @property
    def has_crashed(self) -> bool:
        return bool(self.target) and not self.failed


def parse_program(output: str) -> Program:
    # A test that starts its own program again prints the child's summary too, so only the last one counts.
    passed = re.findall(r"^test result: .* (\d+) passed;", output, re.M)
    lists = re.findall(r"^failures:\n((?:    .+\n)+)\ntest result: ", output, re.M)
    rerun = re.search(r"^error: \w+ failed, to rerun pass `(?:-p (\S+) )?(.+)`", output, re.M)

    failed = [line.strip() for line in lists[-1].splitlines()] if lists else []
    package, target = rerun.groups("") if rerun else ("", "")
    return Program(int(passed[-1]) if passed else 0, failed, package, target)


def repeating(program: Program, command: list[str]) -> str:
    # Without `-p`, with which Cargo would resolve other features and compile again.
    target = program.target.split()
    if target and target[0] not in command:
        command = [*command, *target]

    # rustdoc splits a filter at spaces, which every name of a doc test has.
    if program.failed and program.target != "--doc":
        command = [*command, "--", "--exact", *program.failed]
    return shlex.join(command)


def main() -> None:
    prefix, *command = sys.argv[1:]
    output = re.sub(r"\x1b\[[0-9;]*m", "", sys.stdin.buffer.read().decode(errors="replace"))
    programs = map(parse_program, re.split(r"^(?:     Running|   Doc-tests) ", output, flags=re.M))

    with open(f"{prefix}.counts", "a") as counts, open(f"{prefix}.failed", "a") as failed, open(f"{prefix}.repeat", "a") as repeat:
        for program in programs:
            names = [f"{program.package} {program.target} (crashed)".strip()] if program.has_crashed else program.failed
            print(program.passed, len(names), file=counts)
            if names:
                print(*names, sep="\n", file=failed)
                print(repeating(program, command), file=repeat)


if __name__ == "__main__":
    main()
