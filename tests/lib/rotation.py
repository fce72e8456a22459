"""Decides which entries of tests/rotation.txt a run of `tests/run --ci` defers. It needs only Python's standard library.

The record in the cache has the part that is due, and a hash of each listed file as of the last pass. A run writes the next record
beside its results, and tests/run installs that only if everything passed. So a retry runs the same part and the same changed files.
"""

import argparse
import json
import subprocess
import sys
from dataclasses import asdict, dataclass
from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
PARTS = (1, 2, 3)


@dataclass(frozen=True)
class Entry:
    part: int
    path: str
    only_timing: bool

    def __str__(self) -> str:
        return f"{self.path} timing" if self.only_timing else self.path


@dataclass
class Record:
    part: int
    hashes: dict[str, str]


def read_entries() -> list[Entry]:
    try:
        lines = (TESTS / "rotation.txt").read_text(encoding="utf-8-sig").splitlines()
    except (OSError, UnicodeError) as error:
        sys.exit(f"cannot read tests/rotation.txt: {error}")

    entries = []
    for number, line in enumerate(lines, 1):
        place = f"tests/rotation.txt:{number}"
        match line.partition("#")[0].split():
            case []:
                continue
            case [part, path, *rest] if part in map(str, PARTS) and rest in ([], ["timing"]):
                entry = Entry(int(part), path, only_timing=bool(rest))
            case _:
                sys.exit(f"{place}: expected a part from 1 to {PARTS[-1]}, a test file, and optionally 'timing'")

        if not (TESTS / entry.path).is_file():
            sys.exit(f"{place}: there is no file tests/{entry.path}")
        if any(other.path == entry.path for other in entries):
            sys.exit(f"{place}: {entry.path} is listed twice")
        entries.append(entry)

    for part in PARTS:
        if not any(entry.part == part and not entry.only_timing for entry in entries):
            sys.exit(f"tests/rotation.txt: part {part} has no whole file")
    return entries


def git(*arguments: str) -> list[str]:
    return subprocess.check_output(["git", *arguments], cwd=TESTS, text=True).splitlines()


def current_hashes(entries: list[Entry]) -> dict[str, str]:
    hashes = git("hash-object", "--", *(entry.path for entry in entries))
    return {entry.path: digest for entry, digest in zip(entries, hashes, strict=True)}


def first_record() -> Record:
    """For an empty cache. The last known pass is the newest release, which ran everything.

    The day of the commit picks the part, so that machines which keep no cache do not all run part 1.
    """
    [committed] = git("log", "-1", "--format=%ct")
    part = PARTS[int(committed) // 86_400 % len(PARTS)]

    releases = tuple(path.parent.name for path in TESTS.glob("released/*/interface.json"))
    history = git("rev-list", "HEAD")
    # A shallow clone may have no release.
    last_pass = next((commit for commit in history if commit.startswith(releases)), history[-1])
    files = (line.split(maxsplit=3) for line in git("ls-tree", "-r", last_pass))
    return Record(part, {path: digest for _, _, digest, path in files if path.endswith(".py")})


def load_record(path: Path) -> Record:
    try:
        record = Record(**json.loads(path.read_text()))
        if record.part in PARTS and isinstance(record.hashes, dict):
            return record
    except (FileNotFoundError, TypeError, ValueError):
        pass

    print(f"tests/run: {path} has no record of a pass, so the day of the commit picks the part")
    record = first_record()
    # Saved before any test runs: the commit that fixes a failure may be of another day.
    save_record(record, path)
    return record


def save_record(record: Record, path: Path) -> None:
    path.write_text(json.dumps(asdict(record)))


def plan(record_path: Path, results: Path, chosen_part: int | None) -> None:
    entries = read_entries()
    record = load_record(record_path)
    part = chosen_part or record.part
    hashes = current_hashes(entries)

    others = [entry for entry in entries if entry.part != part]
    changed = [entry for entry in others if record.hashes.get(entry.path) != hashes[entry.path]]
    deferred = [entry for entry in others if entry not in changed]
    (results / "deferred").write_text("".join(f"{entry}\n" for entry in deferred))
    if chosen_part is None:
        save_record(Record(PARTS[part % len(PARTS)], hashes), results / "rotation.json")

    print(f"tests/run: runs the core and part {part} of tests/rotation.txt; to repeat it: tests/run --ci --part {part}")
    if changed:
        print(f"tests/run: also runs what changed since the last pass: {', '.join(map(str, changed))}")
    for other in PARTS:
        if names := [str(entry) for entry in deferred if entry.part == other]:
            print(f"tests/run: defers these, which tests/run --part {other} runs: {', '.join(names)}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("list", help="print the entries of a part").add_argument("part", type=int)
    planning = commands.add_parser("plan", help="write the files deferred and rotation.json into RESULTS")
    planning.add_argument("record", type=Path)
    planning.add_argument("results", type=Path)
    planning.add_argument("part", type=int, nargs="?", help="instead of the part that is due; the rotation does not advance")
    options = parser.parse_args()

    if options.command == "plan":
        plan(options.record, options.results, options.part)
    else:
        print(*(entry for entry in read_entries() if entry.part == options.part), sep="\n")


if __name__ == "__main__":
    main()
