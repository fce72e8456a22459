"""Tools and compiled dependencies are cached outside the checkout by their pins, and a run does without the cache."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from runner.test_runner import TESTS, run

INSTALLER = """#!/usr/bin/env bash
source "$(dirname "$0")/lib.sh"
is_installed tool "$repository/pin" && exit 0
say installing
touch "$home/${FAILS:+partial-}file"
[ -z "${FAILS:-}" ]
mark_installed
"""
MANIFEST = """[package]
name = "stream-sample"
version = "0.1.0"
edition = "2024"

[dependencies]
upstream = { path = "../upstream" }

[workspace.dependencies]
"""


@pytest.fixture
def checkout(tmp_path):
    """Makes checkouts that have only the scripts: `checkout(name)`."""

    def make(name: str, pin: str = "1") -> Path:
        setup = tmp_path / name / "tests" / "setup"
        setup.mkdir(parents=True)
        for script in ("lib.sh", "dependencies", "prune"):
            shutil.copy(TESTS / "setup" / script, setup)
        (setup / "tool").write_text(INSTALLER)
        (setup / "tool").chmod(0o755)
        (tmp_path / name / "pin").write_text(pin)
        return tmp_path / name

    return make


def setup(checkout: Path, script: str, *arguments: str, status: int = 0, **variables: str) -> str:
    variables = {"HANZO_STREAM_CACHE": str(checkout.parent / "cache"), "CARGO_TARGET_DIR": "target", **variables}
    actual, output = run(checkout / "tests/setup" / script, *arguments, **variables)
    assert actual == status, output
    return output


def test_a_tool_is_installed_once_for_each_pin(checkout):
    first, second, other = checkout("first"), checkout("second"), checkout("other", pin="2")
    assert ["installing" in setup(each, "tool") for each in (first, second, other, first)] == [True, False, True, False]
    shutil.rmtree(first)
    assert (second / ".tools/tool/file").exists() and (second / ".tools/tool").resolve() != (other / ".tools/tool").resolve()


def test_an_interrupted_installation_and_a_lost_cache_are_installed_again(checkout, tmp_path):
    here = checkout("here")
    setup(here, "tool", status=1, FAILS="yes")
    assert "installing" in setup(here, "tool") and not (here / ".tools/tool/partial-file").exists()
    shutil.rmtree(tmp_path / "cache")
    assert "installing" in setup(here, "tool") and (here / ".tools/tool/file").exists()


def test_a_cache_that_cannot_be_created_is_done_without(checkout):
    here = checkout("here")
    assert "using .tools/cache" in setup(here, "tool", HANZO_STREAM_CACHE="/dev/null/cache")
    assert (here / ".tools/tool/file").resolve().is_relative_to(here.resolve())


def test_only_entries_that_are_not_used_are_pruned(checkout, tmp_path):
    used, unused = checkout("used"), checkout("unused", pin="2")
    for each in (used, unused):
        setup(each, "tool")
    (tmp_path / "cache" / "not-ours").mkdir()
    for path in (tmp_path / "cache").iterdir():
        os.utime(path, (0, 0))
    setup(used, "tool")
    setup(used, "prune")
    assert [path.exists() for path in (used / ".tools/tool", unused / ".tools/tool", tmp_path / "cache/not-ours")] == [True, False, True]


def test_another_checkout_compiles_only_its_own_crates(checkout, tmp_path):
    """The dependency's name ends as the names of our own crates begin."""
    (tmp_path / "upstream/src").mkdir(parents=True)
    (tmp_path / "upstream/Cargo.toml").write_text('[package]\nname = "upstream"\nversion = "1.0.0"\nedition = "2024"\n')
    (tmp_path / "upstream/src/lib.rs").write_text("pub const ONE: u8 = 1;\n")
    checkouts = [checkout(name) for name in ("first", "second")]
    # The second checkout's source is older than the first one's build, and differs.
    for each in checkouts:
        (each / "src").mkdir()
        (each / "src/main.rs").write_text(f'fn main() {{ println!("{each.name} {{}}", upstream::ONE); }}\n')
        (each / "Cargo.toml").write_text(MANIFEST)
        subprocess.run(["cargo", "generate-lockfile", "--offline", "--quiet"], cwd=each, check=True)
    for each, compiles_dependency in zip(checkouts, (True, False), strict=True):
        setup(each, "dependencies", "restore")
        status, output = run("cargo", "run", "--offline", cwd=each, CARGO_TARGET_DIR="target")
        assert status == 0 and f"{each.name} 1" in output and ("Compiling upstream" in output) == compiles_dependency, output
        setup(each, "dependencies", "save")
