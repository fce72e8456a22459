"""What can happen to a file at rest. The simulator applies the same faults (tests/sim/src/storage)."""

import re
from collections.abc import Callable
from pathlib import Path


def flip_bit(path: Path, position: int, bit: int = 0) -> None:
    with open(path, "r+b") as file:
        file.seek(position)
        changed = file.read(1)[0] ^ (1 << bit)
        file.seek(position)
        file.write(bytes([changed]))


def _flip(path: Path, _older: bytes | None) -> None:
    """In a text file, the last digit of an entry: the file still parses."""
    content = path.read_bytes()
    numbers = list(re.finditer(rb"(?m)^(?!__).* \d+$", content)) if content.isascii() else []
    flip_bit(path, numbers[-1].end() - 1 if numbers else len(content) // 2)


def _older_version(path: Path, older: bytes | None) -> None:
    path.write_bytes(older or b"")


# Each takes the file, and what it held earlier.
FAULTS: dict[str, Callable[[Path, bytes | None], object]] = {
    "flipped bit": _flip,
    "zeros": lambda path, _: path.write_bytes(bytes(path.stat().st_size)),
    "truncated": lambda path, _: path.write_bytes(path.read_bytes()[: path.stat().st_size // 2]),
    "removed": lambda path, _: path.unlink(),
    "older version": _older_version,
}


def failing_reads(paths: list[Path], trace: Path) -> tuple[str, ...]:
    """A prefix for a broker's command: every read of these files fails with EIO. The broker keeps its process id."""
    reads = "read,pread64,preadv2,sendfile"
    selected = [word for path in paths for word in ("-P", str(path))]
    injection = ("-e", f"trace={reads}", "-e", f"inject={reads}:error=EIO")
    return ("strace", "-D", "-f", "-qq", "--seccomp-bpf", "-o", str(trace), *injection, *selected)


def contents(directory: Path) -> dict[Path, bytes]:
    lasting = (path for path in directory.rglob("*") if path.suffix != ".tmp" and path.name != "hanzo-journal")
    return {path: path.read_bytes() for path in lasting if path.is_file()}
