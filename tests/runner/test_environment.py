"""The variables of the user's shell do not reach the tests."""

import sys

import pytest

from lib import secrets
from runner.test_runner import TESTS, run

SHELL = dict.fromkeys(("DB_PASSWORD_FILE", "KAFKA_OPTS", "HANZO_STREAM_PROFILE", "AWS_REGION", "http_proxy", "LC_ALL"), "from-the-shell")
SAMPLE = """
import subprocess
from lib import environment

INHERITED = subprocess.check_output(["env"], text=True)

def test_it():
    assert "from-the-shell" not in INHERITED
    assert "SOAK_ROUNDS=7" in INHERITED
    assert [name for name, value in environment.for_downloads().items() if value == "from-the-shell"] == ["http_proxy"]
"""


@pytest.mark.parametrize("lanes", [0, 1])
def test_programs_inherit_only_the_listed_variables(tmp_path, lanes):
    (tmp_path / "test_sample.py").write_text(SAMPLE)
    command = [sys.executable, "-m", "pytest", "-p", "conftest", f"-n{lanes}"]
    status, output = run(*command, cwd=tmp_path, PYTHONPATH=str(TESTS), SOAK_ROUNDS="7", **SHELL)
    assert status == 0, output


def test_only_the_file_of_a_secret_is_read(tmp_path):
    (tmp_path / "password").write_text("mounted-4711\n")
    # Not even root can open a name of this length.
    secrets.plant({}, {"KAFKA_CLIENT_PASSWORDS_FILE": str(tmp_path / "password"), "LOG_FILE": "x" * 300})
    assert secrets.leaks(["it is mounted-4711"])
