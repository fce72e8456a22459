"""`tests/run --ci` runs the core and one part of tests/rotation.txt, and no test or failure escapes the rotation."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from lib.rotation import PARTS, read_entries
from runner.test_runner import TESTS, run

ALWAYS = ("kill/", "released/", "smoke/", "wire/", "security/test_authorization.py")
# Its commits are of a day that starts an empty cache at part 1.
FIRST_DAY = 21_000


@pytest.fixture(autouse=True)
def checkout(start, tmp_path):
    """Adds the rotation and its files to the checkout of `start`."""
    for name in ("lib/rotation.py", "rotation.txt", *(entry.path for entry in read_entries())):
        (tmp_path / "tests" / name).parent.mkdir(exist_ok=True)
        shutil.copy(TESTS / name, tmp_path / "tests" / name)
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    commit(tmp_path, FIRST_DAY)
    return tmp_path


def commit(checkout, day: int) -> str:
    git = ["git", "-C", checkout, "-c", "user.name=test", "-c", "user.email=test@localhost"]
    variables = os.environ | {"GIT_COMMITTER_DATE": f"{day * 86_400} +0000", "GIT_CONFIG_GLOBAL": os.devnull}
    subprocess.run([*git, "add", "tests"], check=True)
    subprocess.run([*git, "commit", "--quiet", "--allow-empty", "--message=test"], env=variables, check=True)
    return subprocess.check_output([*git, "rev-parse", "--short", "HEAD"], text=True).strip()


def part_of(done) -> int:
    return int(re.search(r"to repeat it: tests/run --ci --part (\d)", "\n".join(done.lines))[1])


def files_of(part: int) -> list[str]:
    return [entry.path for entry in read_entries() if entry.part == part]


def selection(done, timing: str) -> list[str]:
    """The paths and deselections that a stage gave to pytest."""
    [call] = done.matching(f"pytest .*--timing={timing}")
    return [word for word in call.split()[3:] if word.startswith("--deselect=") or (TESTS / word).exists()]


def collect(timing: str, arguments: list[str]) -> set[str]:
    status, output = run(sys.executable, "-m", "pytest", "--collect-only", "--quiet", f"--timing={timing}", *arguments, cwd=TESTS)
    assert status == 0, output
    return {line for line in output.splitlines() if re.match(r"\w+/test_\w+\.py::", line)}


def selected(tests: set[str], arguments: list[str]) -> set[str]:
    """What `collect` would return, without the seconds that each collection takes."""
    paths = tuple(word + ("::" if word.endswith(".py") else "/") for word in arguments if not word.startswith("--"))
    deselected = tuple(word.removeprefix("--deselect=") for word in arguments if word.startswith("--"))
    return {test for test in tests if test.startswith(paths) and not test.startswith(deselected)}


@pytest.mark.parametrize("timing", ["exclude", "only"])
def test_the_core_and_the_parts_add_up_to_all(start, timing):
    everything = collect(timing, selection(start("--all"), timing))
    selections = [selection(start("--ci"), timing) for _ in PARTS]
    runs = [selected(everything, arguments) for arguments in selections]
    assert runs[0] == collect(timing, selections[0])

    assert set.union(*runs) == everything
    core = set.intersection(*runs)
    assert {test for test in everything if test.startswith(ALWAYS)} <= core
    for part, tests in zip(PARTS, runs, strict=True):
        assert tests - core == selected(everything, selection(start("--part", str(part)), timing)) != set()


def test_ci_has_every_check_of_all(start):
    checks = "^cargo|python-checks|smoke/bin"
    temporary = r"--(counts|failed-list)=\S+"
    ci, full = (sorted(re.sub(temporary, "", call) for call in start(option).matching(checks)) for option in ("--ci", "--all"))
    assert ci == full


def test_the_part_advances_only_after_a_pass(start, checkout):
    assert part_of(start("--ci", FAILS="*--timing=only*")) == 1
    commit(checkout, FIRST_DAY + 1)
    assert part_of(start("--ci", FAILS="cargo clippy*")) == 1
    assert part_of(start("--ci", "--part", "2")) == 2
    assert start("--ci", "--setup").status == 0

    assert [part_of(start("--ci")) for _ in range(4)] == [1, 2, 3, 1]


def test_a_changed_file_runs_until_it_has_passed(start, checkout):
    changed = files_of(3)[0]
    (checkout / "tests" / changed).write_text("changed")

    runs = [start("--ci", FAILS="*pytest*"), start("--ci"), start("--ci")]
    assert [bool(done.matching(f"--deselect={changed}")) for done in runs] == [False, False, True]


@pytest.mark.parametrize("record", [None, "", '{"part": 7, "hashes": {}}'])
def test_without_a_record_the_files_changed_since_the_release_run(start, checkout, record):
    before, after = files_of(3)[:2]
    (checkout / "tests" / before).write_text("changed")
    release = checkout / "tests/released" / commit(checkout, FIRST_DAY)
    release.mkdir(parents=True)
    (release / "interface.json").touch()
    (checkout / "tests" / after).write_text("changed")
    commit(checkout, FIRST_DAY + 1)
    if record is not None:
        (checkout / "cache").mkdir()
        (checkout / "cache/rotation.json").write_text(record)

    done = start("--ci")
    assert part_of(done) == 2
    assert done.matching(f"--deselect={before}")
    assert not done.matching(f"--deselect={after}")


def test_a_run_ends_with_what_it_deferred(start):
    done = start("--ci")
    for part, line in zip((2, 3), done.lines[-4:-2], strict=True):
        assert f"tests/run --part {part} " in line
        assert re.findall(r"\S+\.py", line) == files_of(part)


@pytest.mark.parametrize("arguments", ["wire", "--quick", "--all", "--kafka", "-- -k nothing", "--part 4"])
def test_ci_refuses_another_selection(start, arguments):
    done = start("--ci", *arguments.split())
    assert (done.status, done.calls) == (2, [])


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        ("4 {0}", "1: expected a part"),
        ("1 wire/test_gone.py", "1: there is no file"),
        ("1 {0}\n2 {0} timing", "is listed twice"),
        ("\ufeff1 {0}\r\n", "part 2 has no whole file"),
    ],
)
def test_a_mistake_in_the_list_stops_the_run(start, checkout, lines, message):
    (checkout / "tests/rotation.txt").write_text(lines.format(files_of(1)[0]))
    done = start("--ci")
    assert done.status == 1
    assert message in done.lines[-1]
