"""What tests/run installs, runs and prints, in a checkout whose cargo, pytest and installers only record their calls."""

import os
import re
import shutil
import sys
import tomllib
from fnmatch import fnmatchcase

import pytest

from runner.test_runner import TESTS, run

TEST_FEATURES = " --features stream-types/planted,stream-rpc/paused-time,stream-schema/avro-oracle"


def test_the_default_run_uses_one_profile_and_one_installer(start):
    done = start()
    assert done.matching("^cargo (?!metadata)") == ["cargo test --locked --no-run", "cargo test --locked --no-fail-fast -- --quiet"]
    assert done.matching("setup/(?!dependencies|prune)") == ["tests/setup/prerequisites smoke/install", "tests/setup/smoke/install "]
    assert done.matching("smoke/bin/python .* binary=/elsewhere/debug/hanzo-stream")
    assert (done.status, done.lines[-2]) == (0, "123 passed, 0 failed")
    assert done.lines[-1].startswith("tests/run --all adds")


def test_the_default_run_needs_only_rust_a_c_compiler_git_and_python(tmp_path):
    for program in ("bash", "dirname", "sort", "find", "xargs", "flock", "grep", "sed"):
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
        (["--all"], "cargo clippy*", "clippy", "609 passed, 1 failed"),
        (["--all"], "*virtual_time*", "ledger", "609 passed, 2 failed"),
        (["ledger"], "*--test twin*", "ledger", "240 passed, 2 failed"),
        (["--all"], "*stream-sim/planted --no-run*", "compile-sim", "609 passed, 1 failed"),
        (["--all"], "*seeds=all", "sim", "609 passed, 2 failed"),
        (["--all"], "*pytest*", "suites smoke timing", "609 passed, 3 failed"),
    ],
)
def test_a_failed_stage_fails_the_run_and_is_counted(start, arguments, fails, stages, count):
    done = start(*arguments, FAILS=fails)
    assert done.status == 1 and count in done.lines, done.lines
    assert done.lines[done.lines.index(count) - 1].endswith(f" s: {stages}")


@pytest.mark.parametrize(
    ("arguments", "fails", "name", "command"),
    [
        ([], "*--no-fail-fast*", "tests::of_20", "cargo test --locked -- --exact tests::of_20"),
        ([], "*pytest*", "suite/test_file.py::test_it[a b]", "HANZO_STREAM_BINARY=*/debug/hanzo-stream *pytest tests/suite/*"),
        ([], "*--no-run*", "compile: see the output above", "tests/run"),
        (["sim"], "*seeds=all", "tests::of_20", "STREAM_SIM_SEEDS=all tests/cargo test *--release * --exact tests::of_20"),
        (["wire", "--seed=7"], "*=exclude*", "suite/test_file.py::test_it[a b]", r"tests/run tests/suite/*a\ b* -- --seed=7"),
        (["--all"], "cargo doc*", "doc: see the output above", "tests/run doc"),
    ],
)
def test_a_failed_run_ends_with_the_failed_tests_and_their_command(start, arguments, fails, name, command):
    lines = start(*arguments, FAILS=fails).lines
    assert f"    {name}" in lines[lines.index("Failed:") :]
    assert fnmatchcase(lines[-1].strip(), command), lines


@pytest.mark.parametrize(("arguments", "is_required"), [([], False), (["rust"], False), (["--all"], True)])
def test_only_a_full_run_requires_that_schedules_are_compared(start, arguments, is_required):
    done = start(*arguments, HOOKED="*--no-fail-fast*", HOOK='test -n "$STREAM_COMPARE_SCHEDULES"')
    assert (done.status == 0) == is_required, done.lines


def test_a_c_compiler_that_cannot_link_is_a_missing_prerequisite(tmp_path):
    (tmp_path / "cc").symlink_to(shutil.which("false"))
    status, output = run(TESTS / "setup/prerequisites", PATH=f"{tmp_path}:{os.environ['PATH']}")
    assert (status, re.findall(r"needs (.+?):", output)) == (2, ["a C compiler"])


def test_some_stage_must_select_a_test(start):
    assert start("wire", FAILS="*--timing=only*", STATUS="5").status == 0
    assert start("wire", FAILS="*pytest*", STATUS="5").status == 1


def test_all_includes_the_default_run_and_repeats_nothing(start):
    default = start()
    done = start("--all")
    unoptimised = done.matching("^cargo test(?!.*--release)")
    assert unoptimised == done.matching(TEST_FEATURES)
    assert [call.replace(TEST_FEATURES, "") for call in unoptimised] == default.matching("^cargo test")
    assert len(done.matching("smoke/bin/python")) == 1
    work = done.matching("^(?!cargo metadata)")
    assert len(set(work)) == len(work)
    assert done.matching("seeds=all") == done.matching("stream-sim/planted(?! --no-run)") != []
    assert "--timing=only" in done.matching("^cargo|pytest")[-1]
    assert (done.status, done.lines[-1]) == (0, "609 passed, 0 failed")


@pytest.mark.parametrize("arguments", ["--quick", "rust", "unit integration smoke", "--all"])
def test_the_unoptimised_stages_share_one_variant_in_the_cached_build(start, arguments):
    done = start(*arguments.split())
    assert done.matching("^cargo test(?!.*--release)") == done.matching(TEST_FEATURES) != []
    assert {line for line in done.cargo_directories if " ./cache/build-" not in line} <= {"fmt ."}


@pytest.mark.parametrize("arguments", [[], ["--all", "--ordinary"]])
def test_the_default_run_and_a_release_compile_in_the_checkout(start, arguments):
    assert {line.split()[1] for line in start(*arguments).cargo_directories} == {"."}


@pytest.mark.parametrize(("arguments", "is_free"), [("wire", True), ("wire unit", False), ("deploy", False)])
def test_suites_hold_the_cached_build_only_if_cargo_runs_again(start, arguments, is_free):
    done = start(*arguments.split(), HOOKED="*pytest*", HOOK='flock --nonblock "$CHECKOUT"/cache/build-*.lock true')
    assert (done.status == 0) == is_free, done.lines


def test_a_stage_prints_its_own_cpu_time(start):
    done = start("unit", "sim", HOOKED="*--lib*", HOOK="python3 -c 'import time\nwhile time.process_time() < 2.2: pass'")
    cpu = dict(re.findall(r"--- (\w+): passed in \d+ s, (\d+) s of CPU", "\n".join(done.lines)))
    assert int(cpu["unit"]) > int(cpu["sim"])


def test_all_enables_every_feature_that_a_test_requires(start):
    done = start("--all")
    for manifest in TESTS.parent.glob("*/*/Cargo.toml"):
        package = tomllib.loads(manifest.read_text())
        features = [feature for target in package.get("test", []) for feature in target.get("required-features", [])]
        for program in manifest.parent.glob("tests/*/main.rs"):
            features += re.findall(r'cfg\(feature = "(.*)"\)', program.read_text())
        for feature in features:
            assert done.matching(f"--no-fail-fast .*{package['package']['name']}/{feature}"), manifest


def test_the_shell_configures_no_broker_or_client(start):
    done = start(KAFKA_OPTS="leaked", HANZO_STREAM_PROFILE="leaked", AWS_REGION="leaked")
    assert done.status == 0 and not done.matching("leaked")


def test_long_includes_all(start):
    done = start("--long", FAILS="*--example*")
    assert done.matching("cargo clippy") and done.matching("pytest .* wire planted upgrade") and done.matching("--example stream-sim")
    assert done.matching("--test embedded planted::")


@pytest.mark.parametrize(("arguments", "count"), [("--long", 1), ("fallbacks darwin arm64", 1), ("--all", 0)])
def test_long_checks_the_fallbacks_and_the_types_for_macos_and_arm64(start, arguments, count):
    done = start(*arguments.split())
    for call in ("setup/cross", "cargo check .*--target aarch64-apple-darwin", "pytest .* smoke .*fallbacks=yes"):
        assert len(done.matching(call)) == count, call
    assert len(done.matching("cargo check .*--all-targets --target aarch64-unknown-linux-gnu")) == count


def test_setup_runs_no_test(start):
    done = start("--setup", "--all")
    assert done.status == 0 and done.matching("cargo build") and not done.matching("pytest|--no-fail-fast|cargo clippy")


def test_a_suite_installs_only_what_it_needs_and_says_so_first(start):
    wire = start("wire")
    assert wire.matching("setup/(?!copy-sources|dependencies|prune)") == ["tests/setup/prerequisites python", "tests/setup/python "]
    assert wire.lines[0].endswith(": python") and wire.lines[1].endswith("no system packages")
    kcat = start("kcat")
    assert kcat.matching("setup/debian") == ["tests/setup/debian kcat"]
    assert re.search("Debian packages .*: kcat$", kcat.lines[1])


def test_a_stage_in_the_background_shows_progress(start):
    done = start("wire", WAITS="cargo build*", TEST_PROGRESS_SECONDS="0.1")
    assert any("running: build (Compiling slow v1.0.0)" in line for line in done.lines), done.lines
