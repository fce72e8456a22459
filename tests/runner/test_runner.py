"""tests/run fails when it should: on skips, flaky tests, lint findings, missing prerequisites and a broker that does not start."""

import os
import re
import shutil
import subprocess
import sys

import pytest

from lib.broker import REPOSITORY

TESTS = REPOSITORY / "tests"
FAILS_ONCE = "def test_it(attempts=[]):\n    attempts.append(1)\n    assert len(attempts) > 1\n"


def run(*command, cwd=REPOSITORY, **variables: str) -> tuple[int, str]:
    environment = {**os.environ, "PYTEST_ADDOPTS": "", **variables}
    done = subprocess.run(command, cwd=cwd, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=170)
    return done.returncode, done.stdout


OUTCOMES = {
    "skip": ("def test_it(): pytest.skip('no')", 1, "not listed in ALLOWED_SKIPS"),
    "another test's reason": ("def test_it(): pytest.skip('there is no reserve')", 1, "not listed in ALLOWED_SKIPS"),
    "skipped file": ("pytest.importorskip('not_installed')", 2, "not listed in ALLOWED_SKIPS"),
    "expected failure": ("@pytest.mark.xfail\ndef test_it(): assert False", 1, "expected failure"),
    "flaky": (FAILS_ONCE, 1, "1 failed"),
    "marked flaky": (f"@pytest.mark.flaky\n{FAILS_ONCE}", 4, "a flaky test is a bug report"),
    "timing": (f"@pytest.mark.timing\n{FAILS_ONCE}", 0, "RETRIED test_sample.py::test_it"),
    "timing file": (f"pytestmark = pytest.mark.timing\n{FAILS_ONCE}", 4, "mark single tests"),
}


@pytest.mark.parametrize(("source", "status", "message"), OUTCOMES.values(), ids=OUTCOMES)
def test_skips_and_retries(tmp_path, source, status, message):
    (tmp_path / "test_sample.py").write_text(f"import pytest\n{source}\n")
    actual, output = run(sys.executable, "-m", "pytest", "-p", "lib.outcomes", cwd=tmp_path, PYTHONPATH=str(TESTS))
    assert actual == status and message in output, output


@pytest.mark.parametrize("lanes", [0, 2])
def test_each_test_is_counted_once(tmp_path, lanes):
    fails_in_teardown = "def test_teardown(request): request.addfinalizer(lambda: 1 / 0)\n"
    (tmp_path / "test_sample.py").write_text(f"def test_good(): pass\n{FAILS_ONCE}{fails_in_teardown}")
    run(sys.executable, "-m", "pytest", "-p", "lib.outcomes", "--counts=counts", f"-n{lanes}", cwd=tmp_path, PYTHONPATH=str(TESTS))
    assert (tmp_path / "counts").read_text() == "1 2\n"


@pytest.mark.parametrize("lanes", [0, 2])
def test_a_files_cpu_time_includes_its_programs(tmp_path, lanes):
    busy = [sys.executable, "-c", "import time\nwhile time.process_time() < 1: pass"]
    (tmp_path / "test_busy.py").write_text(f"import subprocess\ndef test_it(request): request.addfinalizer(subprocess.Popen({busy}).wait)")
    (tmp_path / "test_idle.py").write_text("def test_it(): pass")
    _, output = run(sys.executable, "-m", "pytest", "-plib.file_times", "--file-times", f"-n{lanes}", cwd=tmp_path, PYTHONPATH=str(TESTS))
    cpu = {name: float(seconds) for seconds, name in re.findall(r"[\d.]+ +([\d.]+)  test_(\w+)\.py", output)}
    assert cpu["busy"] >= 1 > cpu["idle"], output


def test_a_broker_that_only_exits_2_fails_the_authorization_tests(tmp_path):
    broker = tmp_path / "broker"
    broker.write_text("#!/bin/sh\necho refused\nexit 2\n")
    broker.chmod(0o755)
    command = [sys.executable, "-m", "pytest", "-x", f"--basetemp={tmp_path}/inner", "security/test_authorization.py::test_authorization"]
    status, output = run(*command, cwd=TESTS, HANZO_STREAM_BINARY=str(broker))
    assert status == 1 and "1 error" in output, output


@pytest.mark.parametrize(
    ("tool", "path", "status"),
    [("ruff", "tests/new.py", 1), ("ruff", "benches/new", 1), ("ruff", "benches/validation", 0)]
    + [("mypy", "benches/new", 1), ("mypy", "tests/new.py", 0)],
)
def test_new_python_files_are_checked(tmp_path, tool, path, status):
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    (tmp_path / path).parent.mkdir()
    (tmp_path / path).write_text("#!/usr/bin/env python3\nimport os\n\n\ndef untyped(value):\n    return value\n")
    actual, output = run(TESTS / "python-checks" / "run", tool, cwd=tmp_path)
    assert (actual, f"{path}:" in output) == (status, status == 1), output


def test_missing_prerequisites_are_named_before_anything_runs(tmp_path):
    for program in ("bash", "dirname", "sort"):
        (tmp_path / program).symlink_to(shutil.which(program))
    status, output = run(TESTS / "run", "--all", PATH=str(tmp_path))
    assert status == 2 and all(line.startswith("tests/run needs ") for line in output.splitlines()), output
    for remedy in ("rustup.rs", "maven.apache.org", "adoptium.net", "go.dev", "nodejs.org", "package of venv", "micromamba"):
        assert remedy in output


def test_every_test_file_is_in_a_suite():
    listed = dict(re.findall(r'\[(\w+)\]="(\w+/test_[^"]*)"', (TESTS / "run").read_text()))
    selected = {path for suite in run(TESTS / "run", "--list")[1].split() for path in listed.get(suite, suite).split()}
    files = [path.relative_to(TESTS) for path in TESTS.glob("*/test_*.py")]
    assert files and [path for path in files if not {str(path), str(path.parent)} & selected] == []


@pytest.mark.parametrize("package", ["sim", "fuzz"])
def test_optimised_packages_have_only_integration_tests(package):
    assert [path for path in (TESTS / package / "src").rglob("*.rs") if "#[test]" in path.read_text()] == [], "tests/run would miss them"
