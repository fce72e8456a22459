"""The README's first command builds a broker without planted bugs, and the default run reuses its crates. Nothing is compiled here."""

import subprocess

import pytest

from lib import environment
from lib.broker import REPOSITORY


def crates(*options: str) -> set[str]:
    """Each crate with its features. Cargo compiles a crate again if these differ, and every crate above it."""
    command = ["cargo", "tree", "--locked", "--color=never", "--prefix=none", "--format={p} [{f}]", *options]
    tree = subprocess.check_output(command, cwd=REPOSITORY, env=environment.for_downloads(), text=True, timeout=170)
    return {line.removesuffix(" (*)") for line in tree.splitlines() if line}


@pytest.fixture(scope="module")
def broker_crates() -> set[str]:
    return crates("--package=stream-server", "--edges=no-dev")


def test_the_broker_has_no_planted_bugs(broker_crates):
    [types] = (crate for crate in broker_crates if crate.startswith("stream-types "))
    assert types.endswith(" []")


def test_the_tests_add_no_feature_to_the_brokers_crates(broker_crates):
    assert broker_crates - crates() == set(), "put the test's dependency behind one of the test_features of tests/setup/cached-build.sh"
