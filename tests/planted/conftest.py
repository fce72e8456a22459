import subprocess

import pytest

from lib.broker import REPOSITORY


@pytest.fixture(scope="session")
def binary(request) -> str:
    """The broker that can have the bugs."""
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("bugs can be planted in this repository's broker only")
    built = subprocess.run([REPOSITORY / "tests" / "setup" / "planted"], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert built.returncode == 0, built.stderr
    return built.stdout.strip()
