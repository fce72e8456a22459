"""The cached build never tests stale code. These tests run the real Cargo on a small workspace, through the scripts of tests/run."""

import os
import shutil
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

import pytest

from runner.test_runner import TESTS, run

SCRIPTS = ("lib.sh", "cached-build.sh", "cached-build.toml", "copy-sources", "list-sources", "dependencies")
WORD = "crates/words/src/word.rs"
ASSET = "config/asset.txt"
MANIFEST = """package = { name = "stream-sample", edition = "2024" }
dependencies.stream-words.path = "crates/words"

[workspace]
members = ["crates/*"]

[workspace.dependencies]
"""
SOURCES = {
    ".gitignore": "/.tools\n",
    "Cargo.toml": MANIFEST,
    "src/main.rs": 'fn main() { println!("{} {}", stream_words::word::WORD, include_str!("../config/asset.txt")); }',
    "crates/words/Cargo.toml": 'package = { name = "stream-words", edition = "2024" }',
    "crates/words/src/lib.rs": "pub mod word;",
    WORD: 'pub const WORD: &str = "one";',
    ASSET: "red",
}
EDITED = SOURCES[WORD].replace("one", "two")
CARGO_RUN = "run_cargo run --release --offline --color never"


def in_cached_build(command: str) -> list[str]:
    return ["bash", "-c", f"source tests/setup/cached-build.sh; open_cached_build; {command}; close_cached_build"]


@dataclass
class Checkout:
    path: Path

    def write(self, name: str, text: str) -> None:
        """Every file has one old modification time, so only its content shows a change."""
        file = self.path / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        os.utime(file, (1_000_000, 1_000_000))

    def run(self, command: str = CARGO_RUN, status: int = 0, **variables: str) -> str:
        actual, output = run(*in_cached_build(command), cwd=self.path, **variables)
        assert actual == status, output
        return output

    def start(self, command: str) -> subprocess.Popen:
        pipe = subprocess.PIPE
        return subprocess.Popen(in_cached_build(command), cwd=self.path, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, text=True)

    def clone(self) -> Checkout:
        """Its files are newer than the last build, as those of a fresh clone are."""
        return Checkout(shutil.copytree(self.path, self.path.with_name("clone"), copy_function=shutil.copy))


@pytest.fixture
def checkout(tmp_path, monkeypatch) -> Checkout:
    """A checkout that has been built once."""
    monkeypatch.setenv("HANZO_STREAM_CACHE", str(tmp_path / "cache"))
    checkout = Checkout(tmp_path / "checkout")
    for name, text in SOURCES.items():
        checkout.write(name, text)
    (checkout.path / "tests/setup").mkdir(parents=True)
    for script in SCRIPTS:
        shutil.copy(TESTS / "setup" / script, checkout.path / "tests/setup")
    subprocess.run("cargo generate-lockfile --offline --quiet && git init --quiet && git add .", shell=True, cwd=checkout.path, check=True)

    assert "one red" in checkout.run()
    return checkout


def test_a_fresh_clone_reuses_the_incremental_build(checkout, tmp_path):
    output = checkout.clone().run(CARGO_INCREMENTAL="0", CARGO_TARGET_DIR="elsewhere")
    assert "one red" in output
    assert "Compiling" not in output
    assert list(tmp_path.glob("cache/build-*/tree/target/release/incremental/stream_words-*"))


def test_an_edit_and_its_revert_are_compiled(checkout):
    checkout.write(WORD, EDITED)
    assert "two red" in checkout.run()

    checkout.write(WORD, SOURCES[WORD])
    assert "one red" in checkout.run()


def test_an_embedded_asset_is_compiled_into_its_crate_only(checkout):
    checkout.write(ASSET, "tan")
    output = checkout.run()
    assert "one tan" in output
    assert "Compiling stream-words" not in output


@pytest.mark.parametrize("name", [WORD, ASSET])
def test_a_deleted_file_is_missed(checkout, name):
    (checkout.path / name).unlink()
    assert Path(name).name in checkout.run(status=101)


def test_an_untracked_crate_comes_and_goes(checkout):
    checkout.write("crates/new/Cargo.toml", 'package = { name = "stream-new", edition = "2024" }')
    checkout.write("crates/new/src/lib.rs", "")
    assert "stream-new" in checkout.run("run_cargo check --workspace --offline")

    shutil.rmtree(checkout.path / "crates/new")
    assert "one red" in checkout.run()


def test_an_edit_is_compiled_after_the_clock_was_set_back(checkout, tmp_path):
    tomorrow = time.time() + 86_400
    for path in tmp_path.glob("cache/build-*/tree/**/*"):
        os.utime(path, (tomorrow, tomorrow))
    checkout.write(WORD, EDITED)

    assert "two red" in checkout.run()
    assert "Compiling" not in checkout.run()


def test_another_checkout_waits_and_each_runs_its_own_code(checkout):
    other = checkout.clone()
    other.write(WORD, EDITED)

    with checkout.start(f"echo opened; read; {CARGO_RUN}") as first:
        assert first.stdout.readline() == "opened\n"
        with other.start(CARGO_RUN) as second:
            first_line = second.stdout.readline()
            assert "one red" in first.communicate("\n")[0]
            assert "waiting for another run" in first_line
            assert "two red" in second.communicate()[0]


def test_a_build_above_the_limit_starts_again(checkout, tmp_path):
    [target] = tmp_path.glob("cache/build-*/tree/target")
    left_over = target / "release/incremental/left-over"
    left_over.write_bytes(os.urandom(30_000_000))
    assert "Compiling" not in checkout.run(TEST_BUILD_MEGABYTES="100")

    assert "one red" in checkout.run(TEST_BUILD_MEGABYTES="20")
    assert not left_over.exists()


def test_only_requested_updates_reach_the_checkout(checkout):
    regenerate = f'{CARGO_RUN}; printf tan >"$STREAM_CACHED_BUILD/{ASSET}"'
    checkout.run(regenerate)
    assert (checkout.path / ASSET).read_text() == "red"

    assert "one red" in checkout.run(regenerate, UPDATE_DOCUMENTS="1")
    assert (checkout.path / ASSET).read_text() == "tan"

    assert "edited during the run" in checkout.run(f"{regenerate}; printf mine >{ASSET}", UPDATE_DOCUMENTS="1")
    assert (checkout.path / ASSET).read_text() == "mine"
