"""tests/run hunt, with a Cargo whose test programs only record their calls, and fail on request."""

import json
import os
import shutil
import signal
import sys
from pathlib import Path

import pytest

from runner.test_runner import TESTS

CORE = str(max(os.sched_getaffinity(0)))
LEDGER = "ledger::the_rules_hold_in_virtual_time"

# For the seed $SEED, it runs $ACTION.
PROGRAM = r"""#!/usr/bin/env bash
seeds=${STREAM_LEDGER_SEEDS:-$STREAM_TWIN_SEEDS}
cores=$(sed -n 's/^Cpus_allowed_list:\s*//p' /proc/self/status)
echo "$2 $seeds${STREAM_TWIN_PLAIN:+ plain} on $cores" >>"$CHECKOUT/jobs"
fail() { echo "$1"; echo 'a step'; echo 'test result: FAILED. 0 passed; 1 failed'; exit 101; }
if ((${seeds%..*} <= ${SEED:--1} && ${SEED:--1} < ${seeds#*..})); then eval "$ACTION"; fi
echo 'test result: ok. 1 passed; 0 failed'
"""


@pytest.fixture
def hunt(start, tmp_path):
    for name in ("lib/hunt.py", "setup/test-programs"):
        shutil.copy(TESTS / name, tmp_path / "tests" / name)

    (tmp_path / "out").mkdir()
    messages = []
    for target in ("embedded", "twin"):
        program = tmp_path / "out" / f"{target}-12ab"
        program.write_text(PROGRAM)
        program.chmod(0o755)
        messages.append(json.dumps({"executable": str(program)}, separators=(",", ":")))
    (tmp_path / "messages").write_text("\n".join(messages))

    def hunt(arguments: str, **variables: str):
        (tmp_path / "jobs").write_text("")
        hook = {"HOOKED": "cargo test*", "HOOK": 'cat "$CHECKOUT/messages"'}
        done = start("hunt", "--cores", CORE, *arguments.split(), **hook | variables)
        return done, [line.removesuffix(f" on {CORE}") for line in (tmp_path / "jobs").read_text().splitlines()]

    return hunt


def test_each_seed_and_case_runs_once_on_the_chosen_core(hunt, tmp_path):
    done, jobs = hunt("--first 70 --seeds 2 --cases 1500", STREAM_TWIN_PLAIN="1")
    assert sorted(jobs) == [
        "a_log_equals_its_twin 1070..1570",
        "a_log_equals_its_twin 70..1070",
        f"{LEDGER} 70..71",
        f"{LEDGER} 71..72",
    ]
    assert done.status == 0, done.lines

    results = [line.split(" in ")[0] for line in done.lines[1:]]
    assert sorted(results[:-2]) == [
        "ledger 70: passed",
        "ledger 71: passed",
        "twin 1070..1570: passed",
        "twin 70..1070: passed",
    ]
    assert results[-2:] == ["ledger: 2 seeds passed, 0 failed,", "twin: 1500 cases passed, 0 failed,"]
    assert [path.read_text().splitlines() for path in (tmp_path / ".tools/hunt/70").iterdir()] == [done.lines]


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("--seeds 1", [f"{LEDGER} 5..6"]),
        ("--cases 2 --plain", ["a_log_equals_its_twin 5..7 plain"]),
        ("--seeds 1 --plain --time 1h --only ledger", ["ledger::the_rules_hold_with_plain_faults 5..6"]),
    ],
)
def test_only_the_selected_test_is_compiled_and_run(hunt, arguments, expected):
    done, jobs = hunt(f"--first 5 {arguments}")
    assert jobs == expected
    assert [call.count("--test ") for call in done.matching("^cargo test .*--release")] == [1]


def test_the_time_ends_a_hunt_whose_seeds_are_fresh(hunt):
    first_jobs = set()
    for _ in range(2):
        done, jobs = hunt("--time 1s")
        assert done.status == 0, done.lines
        first_jobs.add(jobs[0])
    assert len(first_jobs) == 2


@pytest.mark.parametrize(
    ("arguments", "action", "line", "summary", "command"),
    [
        (
            "--seeds 3",
            """fail 'seed 6: Some("rule 1")'""",
            "ledger 6: FAILED: rule 1",
            "2 seeds passed",
            "STREAM_LEDGER_SEEDS=6..7 ",
        ),
        (
            "--cases 9 --plain",
            "fail 'twin: seed 6 failed: it differs'",
            "twin 6: FAILED: it differs",
            "8 cases passed",
            "STREAM_TWIN_PLAIN=1 STREAM_TWIN_SEEDS=6..7 tests/cargo test --release --test twin"
            " -- --exact a_log_equals_its_twin",
        ),
        (
            "--cases 9",
            "echo a step; exit 9",
            "twin 5..14: FAILED: no result, and exit status 9",
            "0 cases",
            "STREAM_TWIN_SEEDS=5..14 ",
        ),
        (
            "--seeds 2",
            "echo a step; exit 0",
            "ledger 6: FAILED: no result, and exit status 0",
            "1 seeds",
            "STREAM_LEDGER_SEEDS=6..7 ",
        ),
    ],
)
def test_a_failure_keeps_its_trace_and_its_command(hunt, tmp_path, arguments, action, line, summary, command):
    done, _ = hunt(f"--first 5 --output kept {arguments}", SEED="6", ACTION=action)
    assert done.status == 1
    assert line in done.lines
    assert summary in done.lines[-1]

    [kept] = [path for path in (tmp_path / "kept").iterdir() if path.is_dir()]
    assert "a step" in (kept / "trace").read_text()
    assert (kept / "command").read_text().startswith(command)


def test_a_job_that_hangs_is_a_failure(hunt):
    done, _ = hunt("--first 5 --seeds 1", SEED="5", ACTION="sleep 100", TEST_HUNT_JOB_SECONDS="0.2")
    assert done.status == 1
    assert "ledger 5: FAILED: no result within 0.2 s" in done.lines


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interruption_ends_the_jobs_and_prints_the_counts(hunt, tmp_path, number):
    action = f'echo $$ >"$CHECKOUT/pid"; kill -{int(number)} $PPID; exec sleep 100'
    done, _ = hunt("--first 5 --seeds 3", SEED="6", ACTION=action)
    assert done.status == 130
    assert done.lines[-2].startswith("ledger: 1 seeds passed, 0 failed")
    assert not Path("/proc", (tmp_path / "pid").read_text().strip()).exists()


def test_a_compile_error_ends_the_hunt(hunt):
    done, jobs = hunt("--seeds 1", FAILS="cargo test*")
    assert (done.status, done.lines[-1], jobs) == (1, "tests/run hunt: the tests did not compile", [])


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--time 20", "expected a time such as 90s, 20m or 8h, not '20'"),
        ("--seeds 0", "expected a number from 1 to"),
        (f"--first {sys.maxsize}", "expected a number from 0 to"),
        ("--cores 1-0", "expected cores such as 0,2-5, not '1-0'"),
        ("--cores 9999", "core 9999 is not among"),
        ("--only twin --seeds 5", "use --cases"),
        ("--only ledger --cases 5", "use --seeds"),
        ("--output calls/below", "cannot write to calls/below"),
        ("wire", "unrecognized arguments: wire"),
    ],
)
def test_a_bad_argument_is_refused_before_anything_compiles(hunt, arguments, message):
    done, _ = hunt(arguments)
    assert (done.status, done.calls) == (2, [])
    assert message in done.lines[-1]
