"""`tests/run --stress` finds a test that depends on time, and programs start with default signals."""

import signal
import subprocess
import sys

import pytest

from lib import stress
from lib.broker import wait_for
from runner.test_runner import TESTS, run

# Passes on any machine that runs, but not with a process that is stopped.
NOTICES_PAUSES = """
import signal, time

def test_it():
    continued = []
    signal.signal(signal.SIGCONT, lambda *_: continued.append(True))
    deadline = time.monotonic() + 60
    while not continued and time.monotonic() < deadline:
        time.sleep(0.01)
    assert not continued
"""


@pytest.mark.parametrize(
    ("source", "status", "message"),
    [
        ("def test_it(): pass", 0, "run 2 of 2 passed"),
        (NOTICES_PAUSES, 1, "run 1 of 2 FAILED"),
        ("import pytest\n@pytest.mark.timing\ndef test_it(): pass", 1, "no test was selected"),
    ],
    ids=["sound", "racy", "timing"],
)
def test_it_fails_at_the_first_run_that_fails(tmp_path, source, status, message):
    (tmp_path / "test_sample.py").write_text(source)
    command = [sys.executable, "-m", "lib.stress", "--runs", "2", "--", "-p", "lib.outcomes"]
    actual, output = run(*command, cwd=tmp_path, PYTHONPATH=str(TESTS))
    assert actual == status and message in output, output


def test_a_process_that_a_test_stops_stays_stopped(monkeypatch):
    with subprocess.Popen(["sleep", "600"]) as process:

        def stop_during_the_pause(_: float) -> None:
            monkeypatch.undo()
            wait_for(lambda: stress.is_stopped(process.pid), 60, "it is paused")
            process.send_signal(signal.SIGSTOP)

        try:
            monkeypatch.setattr(stress.time, "sleep", stop_during_the_pause)
            stress.pause(process.pid, 0)
            assert stress.is_stopped(process.pid) and not stress.pause(process.pid, 0) and stress.is_stopped(process.pid)
        finally:
            process.kill()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--stress"], "needs a test file"),
        (["--stress", "tests/wire/test_nothing.py"], "'tests/wire/test_nothing.py' is none"),
        (["--stress", "README.md"], "'README.md' is none"),
        (["wire", "--stress", "wire/test_fetch.py"], "no checks or suites"),
        (["--runs", "2", "wire"], "--runs needs --stress"),
    ],
)
def test_wrong_arguments_are_named(arguments, message):
    status, output = run(TESTS / "run", *arguments)
    assert status == 2 and message in output, output


def test_brokers_get_default_signals_under_nohup(tmp_path):
    test = "faults/test_start_errors.py::test_signals_of_runbooks"
    status, output = run("nohup", sys.executable, "-m", "pytest", f"--basetemp={tmp_path}/inner", test, cwd=TESTS)
    assert status == 0 and "1 passed" in output, output
