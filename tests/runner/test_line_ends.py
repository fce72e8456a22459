"""A checkout has the committed bytes, whatever Git is told about line ends."""

import subprocess

import pytest

from lib.broker import REPOSITORY


def git(*arguments: str, stdin: bytes = b"") -> bytes:
    return subprocess.check_output(["git", "-c", "core.autocrlf=true", *arguments], cwd=REPOSITORY, input=stdin, timeout=170)


def test_autocrlf_changes_no_file(tmp_path):
    git("checkout-index", "--all", f"--prefix={tmp_path}/")

    changed = []
    for line in git(f"--work-tree={tmp_path}", "ls-files", "--eol").decode().splitlines():
        committed, checked_out, *_, path = line.split()
        if committed.removeprefix("i/") != checked_out.removeprefix("w/"):
            changed.append(path)
    assert changed == []


@pytest.mark.parametrize("directory", ["tests/fuzz/corpus/frames", "tests/adopt/fixtures", "tests/released/next", "crates/config/testdata"])
def test_a_new_fixture_keeps_its_carriage_returns(directory):
    stored = git("hash-object", "--stdin", f"--path={directory}/new", stdin=b"a\r\n")
    assert stored == git("hash-object", "--stdin", "--no-filters", stdin=b"a\r\n")
