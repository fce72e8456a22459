"""`benches/compare --volume --write` publishes ranges of one binary, in its own block of the page. Nothing is measured here."""

import json
import shutil
import subprocess
import sys

import pytest

from lib.broker import REPOSITORY

PAGE = (REPOSITORY / "docs" / "benchmarks.md").read_text()
BEGIN, END = "<!-- written by benches/compare --volume -->\n", "<!-- end -->\n"
FIGURES = ["p50_ms", "p99_ms", "mb_per_second", "background_mb_per_second", "iops", "serving_seconds", "read_mb", "written_mb"]
VALUES = {"hanzo": [40, 30, 36], "kafka": [80, 75, 60], "kafka-sync": [4, 5, 3]}


class Checkout:
    def __init__(self, path):
        self.path = path
        self.page = path / "docs" / "benchmarks.md"
        self.results = path / "published"
        shutil.copytree(REPOSITORY / "benches", path / "benches", ignore=shutil.ignore_patterns("compare-*", "__pycache__"))
        (path / "tests").symlink_to(REPOSITORY / "tests")
        self.page.parent.mkdir()
        self.page.write_text(PAGE)
        self.results.mkdir()
        for load in ("paced", "replay", "backfill", "four", "flat", "crash"):
            self.save(load)

    def save(self, load: str, binary: str = "one", rounds_behind: int = 0) -> None:
        rounds = {name: [dict.fromkeys(FIGURES, value) | {"abandoned": 0} for value in VALUES[name]] for name in VALUES}
        for figures in rounds["kafka-sync"][:rounds_behind]:
            figures["abandoned"] = 1
        result = {"name": load, "date": "2026-01-02", "conditions": "some commit", "binary_sha256": binary, "rounds": rounds}
        (self.results / f"{load}.json").write_text(json.dumps(result))

    def write(self) -> subprocess.CompletedProcess:
        command = [sys.executable, self.path / "benches" / "compare", "--volume", "--report", "--write", "--results", self.path]
        return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def test_ranges_replace_only_the_volumes_block_with_defaults_first(checkout):
    checkout.save("paced", rounds_behind=1)
    checkout.save("four", rounds_behind=3)
    done = checkout.write()
    assert done.returncode == 0, done.stderr
    before, rest = checkout.page.read_text().split(BEGIN)
    block, after = rest.split(END)
    assert PAGE.startswith(before + BEGIN) and PAGE.endswith(END + after)
    defaults, syncing, conditions = block.split("\n\n")
    assert "| One producer, flat out | MB/s | 30–40 | 60–80 | **0.40–0.60** |" in defaults
    assert "| One producer, flat out | MB/s | 30–40 | 3–5 | **6–12** |" in syncing
    assert "| 5,000 events/s | p50 ms | 30–40 | 3–5; falls behind in 1 of 3 | – |" in syncing
    assert "| 50 MB/s from four producers | p50 ms | 30–40 | falls behind | – |" in syncing
    assert conditions == "Measured on 2026-01-02, some commit.\n"


def test_a_missing_load_is_named_for_a_repeat(checkout):
    (checkout.results / "crash.json").unlink()
    done = checkout.write()
    assert done.returncode == 1 and "--loads crash" in done.stderr
    assert checkout.page.read_text() == PAGE


def test_results_of_two_binaries_are_not_mixed(checkout):
    checkout.save("crash", binary="another")
    done = checkout.write()
    assert done.returncode == 1 and "flat and crash" in done.stderr
    assert checkout.page.read_text() == PAGE
