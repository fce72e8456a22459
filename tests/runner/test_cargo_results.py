"""What lib/cargo_results.py makes of real Cargo's output."""

import shutil
import subprocess
import sys

from runner.test_runner import TESTS, run

LIBRARY = """
#[cfg(test)] mod own_process;
#[test] fn passes() {}
#[test] fn fails() { panic!() }
#[test] fn fails_in_a_child() { own_process::in_own_process(|| panic!()) }
"""


def test_each_failure_counts_once_and_its_command_repeats_it(tmp_path):
    (tmp_path / "tests").mkdir()
    (tmp_path / "Cargo.toml").write_text('[package]\nname = "sample"\nedition = "2024"\n[lib]\npath = "lib.rs"\n')
    (tmp_path / "lib.rs").write_text(LIBRARY)
    (tmp_path / "tests/ends.rs").write_text("#[test] fn ends() { std::process::exit(9) }")
    shutil.copy(TESTS / "lib/own_process.rs", tmp_path)

    def shell(command: str) -> str:
        return run("sh", "-c", command, cwd=tmp_path, CARGO_TARGET_DIR="target", CARGO_TERM_COLOR="always")[1]

    output = shell("cargo test --no-fail-fast -- --quiet")
    reader = [sys.executable, TESTS / "lib/cargo_results.py", tmp_path / "rust", "cargo", "test"]
    subprocess.run(reader, input=output, text=True, check=True)

    counts, failed, repeat = ((tmp_path / f"rust.{kind}").read_text().splitlines() for kind in ("counts", "failed", "repeat"))
    assert [line for line in counts if line != "0 0"] == ["1 2", "0 1"]
    assert failed == ["fails", "fails_in_a_child", "--test ends (crashed)"]
    assert "0 passed; 2 failed" in shell(repeat[0])
    assert repeat[1:] == ["cargo test --test ends"]
