"""The README's commands, and `cargo test`, pass on the last commit in surroundings that no developer has.

Each case compiles everything. With `--lanes 1 -- -s` it prints the memory and the disk that the commands take.
"""

import os
import pwd
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from lib.broker import REPOSITORY
from surroundings.container import Container

UNKNOWN_USER = max({*range(54_000, 55_000)} - {entry.pw_uid for entry in pwd.getpwall()})
START_BROKER = """
cargo run --locked -- server &
until curl --noproxy '*' --silent --fail http://localhost:8080/readyz; do kill -0 $!; sleep 1; done
"""
USE_BROKER = """
cargo run --locked -- topics create orders
echo first record | cargo run --locked -- produce orders
cargo run --locked -- consume orders --from-beginning -n 1
refusal=$(cargo run --quiet --locked -- server --data-dir /tmp/second 2>&1) || echo "the second broker exits with $?: $refusal"
kill $!
wait $!
"""


def root_in_a_foreign_clone(directory: Path) -> Container:
    """A shallow clone that the host has mounted, with this machine's Rust and Python."""
    subprocess.run(["git", "clone", "--quiet", "--depth=1", REPOSITORY.as_uri(), directory / "clone"], check=True)
    subprocess.run(["localedef", "--inputfile=de_DE", "--charmap=UTF-8", directory / "de_DE.UTF-8"], check=True)

    python = os.path.dirname(os.path.realpath(sys.executable))
    variables = {"HOME": "/mnt/home", "LOCPATH": "/mnt", "LC_ALL": "de_DE.UTF-8", "TZ": "<-0930>9:30"}
    return Container(directory, "clone", user=0, cpus=2, python=python, variables=variables)


def unknown_user_in_an_archive(directory: Path) -> Container:
    """The newest Python. The user's home is not writable, and the locale is not installed."""
    archive = subprocess.check_output(["git", "archive", "--prefix=my sources/", "HEAD"], cwd=REPOSITORY)
    subprocess.run(["tar", "--extract"], input=archive, cwd=directory, check=True)

    variables = {"HOME": "/", "LANG": "tr_TR.UTF-8", "TZ": "<+1345>-13:45", "WITHOUT_IPV6": "yes"}
    variables |= {"CARGO_TARGET_DIR": "my build", "RUST_TEST_THREADS": "32"}
    return Container(directory, "my sources", user=UNKNOWN_USER, cpus=1, python="/mnt/newest/bin", variables=variables)


def run_and_measure(container: Container, name: str, script: str) -> str:
    output = container.run(script)
    print(f"{name}: {output.splitlines()[-1]}, disk: {container.disk_bytes() / 1e9:.1f} GB")
    return output


@pytest.mark.timeout(4 * 3600)
@pytest.mark.parametrize("prepare", [root_in_a_foreign_clone, unknown_user_in_an_archive])
def test_the_first_commands_pass(tmp_path, prepare):
    container = prepare(tmp_path)
    subprocess.run(["chown", "--recursive", f"{UNKNOWN_USER}:{UNKNOWN_USER}", tmp_path], check=True)
    container.run("cargo fetch --locked && tests/setup/smoke/install", downloads=True)

    lines = run_and_measure(container, "cargo run", START_BROKER + USE_BROKER).splitlines()
    assert "first record" in lines
    assert [line for line in lines if line.startswith("warning")] == []
    assert any(line.startswith("the second broker exits with 2") and "9092" in line for line in lines), lines[-20:]

    # The first command's broker holds the default ports meanwhile.
    for command in ("tests/run", "cargo test"):
        output = run_and_measure(container, command, START_BROKER + command)
        assert output.count("could not compare schedules") == 1

    required = container.run("! STREAM_COMPARE_SCHEDULES=yes cargo test --test embedded a_seed_repeats_its_trace")
    assert "could not compare schedules" in required
    # pytest would keep these gigabytes for three more runs.
    shutil.rmtree(tmp_path)
