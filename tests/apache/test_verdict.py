"""The suite fails when it should."""

from contextlib import suppress
from pathlib import Path

import pytest
from apache import verdict, workers
from apache.workers import Result

from lib.broker import wait_for

LIST = """
jvm: reads a field
    a.Internal.*
    a.Mixed.second[2]
timing: races
    a.Mixed.racy
    a.Internal.new
"""


@pytest.mark.parametrize(
    ("case", "outcome", "counted", "problem"),
    [
        ("a.Mixed.second[1]", "passed", "passed", None),
        ("a.Mixed.second[1]", "failed", "unexpected", "failed: why"),
        ("a.Mixed.second[1]", "skipped", "unexpected", "skipped: why"),
        ("a.Mixed.second[2]", "failed", "jvm", None),
        ("a.Mixed.second[2]", "passed", "unexpected", "take it off"),
        ("a.Internal.any[3]", "passed", "unexpected", "take it off"),
        ("a.Internal.any[3]", "panicked", "unexpected", "panicked: why"),
        ("a.Mixed.racy[1]", "passed", "timing", None),
        ("a.Mixed.racy[1]", "failed", "timing", None),
        ("a.Internal.new", "passed", "timing", None),
    ],
)
def test_a_result_is_compared_with_the_list(case, outcome, counted, problem):
    actual = verdict.judge([Result(case, outcome, "why")], verdict.parse(LIST), is_complete=False)
    assert actual.counts == {counted: 1}
    assert [problem in line for line in actual.problems] == ([True] if problem else [])


def test_a_listed_case_must_exist_and_a_run_must_have_cases():
    problems = verdict.judge([], verdict.parse("jvm: reads a field\n  a.Gone.test\n"), is_complete=True).problems
    assert problems == ["a.Gone.test is in not-passing.txt, but there is no such case", "no case ran"]


@pytest.mark.parametrize("text", ["  a.B.c", "flaky: why\n  a.B.c", "jvm:\n  a.B.c", "jvm: why\n  a.B.c\n  a.B.c", "jvm: why\n  a.*.c"])
def test_a_malformed_list_is_refused(text):
    with pytest.raises(ValueError, match="line"):
        verdict.parse(text)


def test_the_subset_has_no_listed_case():
    listed = verdict.not_passing()
    methods = {name.partition("[")[0] for name in listed}
    assert [method for method in verdict.subset() if method in methods or verdict.entry_of(method, listed)] == []


def processes_that_name(text: str) -> list[str]:
    found = []
    for path in Path("/proc").glob("[0-9]*/cmdline"):
        with suppress(OSError):
            if text in (command := path.read_text(errors="replace")):
                found.append(command)
    return found


def test_a_case_that_hangs_fails_and_leaves_no_process(tmp_path, monkeypatch):
    # It never listens, and ignores SIGTERM.
    binary = tmp_path / "hanging-broker"
    binary.write_text(f"#!/bin/sh\ntrap '' TERM\ntouch {tmp_path}/started\nwhile sleep 1; do :; done\n")
    binary.chmod(0o755)
    monkeypatch.setenv("HANZO_STREAM_BINARY", str(binary))
    next_event = workers.Jvm.next_event

    def impatient(jvm, seconds):
        wait_for(lambda: (tmp_path / "started").exists(), seconds, "the test starts a node")
        return next_event(jvm, 1)

    monkeypatch.setattr(workers.Jvm, "next_event", impatient)
    lane = workers.Lane(tmp_path / "jvm")
    (result,) = lane.run("kafka.server.EdgeCaseRequestTest.testInvalidApiVersionRequest")
    assert (result.outcome, result.message) == ("failed", "no result within 1 s")
    wait_for(lambda: not processes_that_name(str(tmp_path)), 30, "every process has ended")
