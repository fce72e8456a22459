"""Tests of the tests: a broker with a bug in its own code, and the test that has to find it.

All bugs share one binary, built with the cargo feature `planted`; a variable of its environment chooses one (bugs.py lists them).
"""

import os
import re
import subprocess
import sys

import pytest

from lib.broker import REPOSITORY
from planted.bugs import BUGS

TESTS = REPOSITORY / "tests"

pytestmark = pytest.mark.timeout(3600)


def run(binary: str, tests: set[str], bug: str = "") -> tuple[int, str]:
    """The exit status and the output of pytest over these tests."""
    environment = {**os.environ, "HANZO_STREAM_BINARY": binary, "HANZO_STREAM_PLANTED": bug}
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "--quiet", *sorted(tests)],
        env=environment, cwd=TESTS, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace",
    )  # fmt: skip
    return done.returncode, done.stdout


@pytest.mark.parametrize("bug", BUGS, ids=lambda bug: bug.name)
def test_the_bug_is_found(binary, long_run, bug):
    if not (bug.always or long_run):
        pytest.skip("looked for with --long")
    status, output = run(binary, {bug.test}, bug.name)
    assert status == pytest.ExitCode.TESTS_FAILED, f"{bug.test} does not find {bug.name!r}: exit status {status}\n{output}"
    assert re.search(bug.says, output), f"{bug.test} fails, but not by {bug.name!r}\n{output}"


def test_without_a_bug_the_same_tests_pass(binary, long_run):
    status, output = run(binary, {bug.test for bug in BUGS if bug.always or long_run})
    assert status == pytest.ExitCode.OK, output
