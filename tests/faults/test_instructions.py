"""`benches/instructions` counts what the broker does for a request."""

import subprocess
import sys

import pytest

from lib import strace
from lib.broker import REPOSITORY, release_binary


def test_the_counts_follow_the_work(tmp_path):
    if reason := strace.why_not(tmp_path):
        pytest.skip(reason)

    options = ["--binary", release_binary(), "--requests", "32", "--profiles", tmp_path]
    result = subprocess.run([sys.executable, REPOSITORY / "benches" / "instructions", *options], capture_output=True, text=True)
    assert result.returncode == 0, result.stderr

    rows = {}
    for line in result.stdout.splitlines()[2:]:
        _, case, instructions, allocations, _, calls = line.strip("|").split("|")
        rates = {name: float(rate) for name, rate in map(str.split, calls.split(","))}
        rows[case.strip()] = {"instructions": int(instructions.replace(",", "")), "allocations": float(allocations), **rates}
    assert list(rows) == ["produce-1k", "pipelined-1k", "produce-16k", "fetch"]

    # Background work only adds to a count, so lower bounds also hold on a busy machine.
    for case in ("produce-1k", "produce-16k"):
        assert rows[case]["instructions"] > 5000
        assert rows[case]["allocations"] >= 1
        assert rows[case]["fdatasync"] >= 1

    # Each request has one response. The Fetch's row leaves out that of the Produce which wakes it.
    for case in ("produce-1k", "produce-16k", "fetch"):
        assert rows[case]["writev"] == 1
        assert "totals:" in (tmp_path / f"hanzo-{case}.callgrind").read_text()
