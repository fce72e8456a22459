import subprocess

import pytest

from lib.broker import REPOSITORY
from lib.environment import for_downloads


@pytest.fixture(scope="session")
def binary(request) -> str:
    """The broker that can have the bugs."""
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("bugs can be planted in this repository's broker only")
    command = [REPOSITORY / "tests" / "setup" / "planted"]
    built = subprocess.run(command, env=for_downloads(), stdin=subprocess.DEVNULL, capture_output=True, text=True)
    assert built.returncode == 0, built.stderr
    return built.stdout.strip()
