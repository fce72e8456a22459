"""What tests/run installs, runs and prints, in a checkout whose cargo, pytest and installers only record their calls."""

import os
import re
import shutil
import sys
import tomllib
from dataclasses import dataclass

import pytest

from runner.test_runner import TESTS, run

TEST_FEATURES = " --features stream-types/planted,stream-rpc/paused-time,stream-schema/avro-oracle"
# A call that matches $FAILS fails, and one that matches $WAITS lasts until the run has reported progress.
STAND_IN = r"""#!/usr/bin/env bash
call="${0#"$CHECKOUT/bin/"} $*${STREAM_SIM_SEEDS:+ seeds=$STREAM_SIM_SEEDS}${HANZO_STREAM_BINARY:+ binary=$HANZO_STREAM_BINARY}"
echo "$call${KAFKA_OPTS:-}${HANZO_STREAM_PROFILE:-}${AWS_REGION:-}" >>"$CHECKOUT/calls"
status=0
[[ $call != ${FAILS:-} ]] || status=${STATUS:-1}
if [[ $call == ${WAITS:-} ]]; then
  echo '   Compiling slow v1.0.0 (path)'
  until grep -q 'running: .*Compiling slow' "$CHECKOUT/output" || [ "$SECONDS" -gt 120 ]; do sleep 0.05; done
fi
case $call in
  'cargo metadata'*) echo '{"target_directory":"/elsewhere","version":1}' ;;
  *--no-run*) ;;
  'cargo test'*) printf 'test result: ok. %d passed; %d failed; 0 ignored\n' 100 "$status" 20 "$status" ;;
  *--counts=*) [ "$status" -eq 5 ] || echo "3 $status" >"${3#--counts=}" ;;
esac
exit "$status"
"""


@dataclass
class Run:
    status: int
    lines: list[str]
    calls: list[str]

    def matching(self, pattern: str) -> list[str]:
        return [call for call in self.calls if re.search(pattern, call)]


@pytest.fixture
def start(tmp_path):
    installers = [path.relative_to(TESTS.parent) for path in (TESTS / "setup").rglob("*") if path.is_file() and os.access(path, os.X_OK)]
    for name in [*installers, "bin/cargo", "tests/python-checks/run", ".tools/python/bin/python", ".tools/smoke/bin/python"]:
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(STAND_IN)
        (tmp_path / name).chmod(0o755)
    shutil.copy(TESTS / "run", tmp_path / "tests")
    environment = {"CHECKOUT": str(tmp_path), "PATH": f"{tmp_path}/bin:{os.defpath}", "HANZO_STREAM_BINARY": "", "STREAM_SIM_SEEDS": ""}

    def start(*arguments: str, **variables: str) -> Run:
        (tmp_path / "calls").write_text("")
        status, _ = run("sh", "-c", 'tests/run "$@" >output 2>&1', "sh", *arguments, cwd=tmp_path, **environment, **variables)
        return Run(status, *((tmp_path / name).read_text().splitlines() for name in ("output", "calls")))

    return start


def test_the_default_run_uses_one_profile_and_one_installer(start):
    done = start()
    assert done.matching("^cargo (?!metadata)") == ["cargo test --locked --no-run", "cargo test --locked --no-fail-fast -- --quiet"]
    assert done.matching("setup/(?!dependencies|prune)") == ["tests/setup/prerequisites smoke/install", "tests/setup/smoke/install "]
    assert done.matching("smoke/bin/python .* binary=/elsewhere/debug/hanzo-stream")
    assert (done.status, done.lines[-2]) == (0, "123 passed, 0 failed")
    assert done.lines[-1].startswith("tests/run --all adds")


def test_the_default_run_needs_only_rust_a_c_compiler_git_and_python(tmp_path):
    for program in ("bash", "dirname", "sort"):
        (tmp_path / program).symlink_to(shutil.which(program))
    status, output = run(TESTS / "run", PATH=str(tmp_path))
    assert (status, re.findall(r"needs (\D+?)(?::| \d)", output)) == (2, ["Rust", "a C compiler", "git", "Python"])


def test_the_default_run_has_the_versions_of_the_full_run():
    smoke, full = (set(re.findall(r"\S+==\S+", (TESTS / name / "requirements.txt").read_text())) for name in ("setup/smoke", "setup"))
    assert smoke and smoke < full


def test_the_default_run_has_no_timing_test():
    status, output = run(sys.executable, "-m", "pytest", "--collect-only", "--timing=only", "smoke", cwd=TESTS)
    assert status == pytest.ExitCode.NO_TESTS_COLLECTED, output


@pytest.mark.parametrize(
    ("arguments", "fails", "stages", "count"),
    [
        ([], "*setup/smoke/install*", "install", "0 passed, 1 failed"),
        ([], "*--no-run*", "compile", "0 passed, 1 failed"),
        ([], "*--no-fail-fast*", "rust", "123 passed, 2 failed"),
        ([], "*pytest*", "smoke", "123 passed, 1 failed"),
        (["clippy", "unit", "sim"], "cargo test*", "unit sim", "240 passed, 4 failed"),
        (["--all"], "cargo fmt*", "format", "0 passed, 1 failed"),
        (["--all"], "*setup/debian*", "install", "0 passed, 1 failed"),
        (["--all"], "cargo build*", "build", "0 passed, 1 failed"),
        (["--all"], "cargo clippy*", "clippy", "489 passed, 1 failed"),
        (["--all"], "*virtual_time*", "ledger", "489 passed, 2 failed"),
        (["--all"], "*stream-sim/planted --no-run*", "compile-sim", "489 passed, 1 failed"),
        (["--all"], "*seeds=all", "sim", "489 passed, 2 failed"),
        (["--all"], "*pytest*", "suites smoke timing", "489 passed, 3 failed"),
    ],
)
def test_a_failed_stage_fails_the_run_and_is_counted(start, arguments, fails, stages, count):
    done = start(*arguments, FAILS=fails)
    assert done.status == 1 and count in done.lines, done.lines
    assert done.lines[done.lines.index(count) - 1].endswith(f" s: {stages}")


def test_some_stage_must_select_a_test(start):
    assert start("wire", FAILS="*--timing=only*", STATUS="5").status == 0
    assert start("wire", FAILS="*pytest*", STATUS="5").status == 1


def test_all_includes_the_default_run_and_repeats_nothing(start):
    default = start()
    done = start("--all")
    unoptimised = done.matching("^cargo test(?!.*--release)")
    assert unoptimised == done.matching(TEST_FEATURES)
    assert [call.replace(TEST_FEATURES, "") for call in unoptimised] == default.matching("^cargo test")
    assert len(done.matching("smoke/bin/python")) == 1 and len(set(done.calls)) == len(done.calls)
    assert done.matching("seeds=all") == done.matching("stream-sim/planted(?! --no-run)") != []
    assert "--timing=only" in done.matching("^cargo|pytest")[-1]
    assert (done.status, done.lines[-1]) == (0, "489 passed, 0 failed")


def test_the_unoptimised_stages_of_a_run_have_the_same_features(start):
    assert not start("--quick").matching("--features")
    done = start("unit", "integration", "smoke")
    assert done.matching("^cargo test") == done.matching(TEST_FEATURES)


def test_all_enables_every_feature_that_a_test_requires(start):
    done = start("--all")
    for manifest in TESTS.parent.glob("*/*/Cargo.toml"):
        package = tomllib.loads(manifest.read_text())
        for target in package.get("test", []):
            for feature in target.get("required-features", []):
                assert done.matching(f"--no-fail-fast .*{package['package']['name']}/{feature}"), target


def test_the_shell_configures_no_broker_or_client(start):
    done = start(KAFKA_OPTS="leaked", HANZO_STREAM_PROFILE="leaked", AWS_REGION="leaked")
    assert done.status == 0 and not done.matching("leaked")


def test_long_includes_all(start):
    done = start("--long", FAILS="*--example*")
    assert done.matching("cargo clippy") and done.matching("pytest .* wire planted upgrade") and done.matching("--example stream-sim")
    assert done.matching("--test embedded planted::")


def test_setup_runs_no_test(start):
    done = start("--setup", "--all")
    assert done.status == 0 and done.matching("cargo build") and not done.matching("pytest|--no-fail-fast|cargo clippy")


def test_a_suite_installs_only_what_it_needs_and_says_so_first(start):
    wire = start("wire")
    assert wire.matching("setup/(?!dependencies|prune)") == ["tests/setup/prerequisites python", "tests/setup/python "]
    assert wire.lines[0].endswith(": python") and wire.lines[1].endswith("no system packages")
    kcat = start("kcat")
    assert kcat.matching("setup/debian") == ["tests/setup/debian kcat"]
    assert re.search("Debian packages .*: kcat$", kcat.lines[1])


def test_a_stage_in_the_background_shows_progress(start):
    done = start("wire", WAITS="cargo build*", TEST_PROGRESS_SECONDS="0.1")
    assert any("running: build (Compiling slow v1.0.0)" in line for line in done.lines), done.lines
