"""Tidy, the Python checks and the cached build find the same sources with a repository and without one."""

import subprocess

import pytest

from runner.test_runner import TESTS, run

SOURCES = [".gitignore", "src/lib.rs"]
OTHERS = ["data/meta.properties", "my build/.rustc_info.json", "my build/debug/generated.rs"]
CHECKOUTS = {
    "clone": ("git init --quiet && git add src", {}),
    "archive": ("true", {}),
    "archive in a repository that ignores it": ("git init --quiet .. && echo '*' >../.gitignore", {}),
    "another user's clone": ("git init --quiet", {"GIT_TEST_ASSUME_DIFFERENT_OWNER": "true"}),
}


@pytest.mark.parametrize(("script", "variables"), CHECKOUTS.values(), ids=CHECKOUTS)
def test_only_sources_are_listed(tmp_path, script, variables):
    checkout = tmp_path / "my sources"
    for name in SOURCES + OTHERS:
        (checkout / name).parent.mkdir(parents=True, exist_ok=True)
        (checkout / name).touch()
    (checkout / ".gitignore").write_text("/data\n")
    subprocess.run(script, shell=True, cwd=checkout, check=True)

    status, output = run(TESTS / "setup/list-sources", checkout, **variables)
    assert (status, sorted(output.split("\0")[:-1])) == (0, SOURCES)
