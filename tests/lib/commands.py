"""Runs command-line clients: Kafka's own tools and kcat. A warning on stderr fails the test, as a failing command does."""

import re
import subprocess
from pathlib import Path

from lib import secrets
from lib.tool_server import Ran, shared_server

_WARNING = re.compile(r"\b(WARN|ERROR|FATAL)\b|Exception")


class CommandFailed(AssertionError):
    """The command's exit status, or what it complained of."""


def run(arguments: list[str | Path], stdin: bytes | str = b"", seconds: float = 180, status: int = 0, complaints: str | None = None) -> str:
    """Runs a command to its end and returns its stdout.

    `status` is the exit status it must have; `complaints` a pattern of the warnings it may print.
    """
    if isinstance(stdin, str):
        stdin = stdin.encode()
    shown = " ".join(Path(word).name if isinstance(word, Path) else word for word in arguments)
    try:
        done = subprocess.run(arguments, input=stdin, capture_output=True, timeout=seconds)
    except subprocess.TimeoutExpired as expired:
        raise CommandFailed(f"{shown}: not done after {seconds} s\n{_text(expired.stdout)}\n{_text(expired.stderr)}") from None
    return _checked_output(shown, Ran(done.returncode, _text(done.stdout), _text(done.stderr)), status, complaints)


def _checked_output(shown: str, ran: Ran, status: int, complaints: str | None) -> str:
    output, errors = ran.output, ran.errors
    if leaks := secrets.leaks([*output.splitlines(), *errors.splitlines()]):
        raise CommandFailed(f"{shown}: it prints passwords\n" + "\n".join(leaks))
    if ran.status != status:
        raise CommandFailed(f"{shown}: exit status {ran.status}, expected {status}\n{output}\n{errors}")
    if status == 0:
        for line in errors.splitlines():
            if _WARNING.search(line) and not (complaints and re.search(complaints, line)):
                raise CommandFailed(f"{shown}: {line}")
    return output


def _text(output: bytes | None) -> str:
    return (output or b"").decode(errors="replace")


def kafka_tool(name: str, *arguments: str, stdin: str = "", status: int = 0, complaints: str | None = None) -> str:
    """`kafka_tool("topics", "--list", ...)` runs Kafka's `kafka-topics.sh --list ...` in the test file's JVM, and checks it as `run` does."""
    tool = f"kafka-{name}"
    return _checked_output(" ".join([tool, *arguments]), shared_server().run(tool, *arguments, stdin=stdin), status, complaints)


def kcat(bootstrap: str, *arguments: str, **options) -> str:
    return run(["kcat", "-b", bootstrap, *arguments], **options)
