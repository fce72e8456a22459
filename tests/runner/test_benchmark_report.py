"""`benches/compare --write` publishes one complete run, without its baseline, and nothing else."""

import json
import os
import platform
import shutil
import subprocess
import sys

import pytest

from lib.broker import REPOSITORY

PAGE = "# Benchmarks\n<!-- written by benches/compare -->\nearlier results\n<!-- end -->\nMethod\n"
RATES = {"hanzo": [90, 100, 120], "kafka": [50, 50, 40], "baseline": [7777, 7777, 7777]}


class Checkout:
    def __init__(self, path):
        self.path, self.page = path, path / "docs" / "benchmarks.md"
        shutil.copytree(REPOSITORY / "benches", path / "benches", ignore=shutil.ignore_patterns("compare-*", "__pycache__"))
        (path / "tests").symlink_to(REPOSITORY / "tests")
        self.page.parent.mkdir()
        self.page.write_text(PAGE)
        listing = [sys.executable, "-c", "from comparison.loads import PUBLISHED; print(*PUBLISHED)"]
        for load in subprocess.check_output(listing, cwd=path / "benches", text=True).split():
            self.save(load, "2026-01-02")

    def save(self, load: str, published_run: str, rates: dict[str, list[int]] = RATES) -> None:
        runs = {name: [{"": {"mb_per_second": rate, "cpu_us": 1000 / rate}} for rate in rates[name]] for name in rates}
        result = {"name": load, "conditions": "some day", "runs": runs, "published_run": published_run}
        (self.path / f"{load}.json").write_text(json.dumps(result))

    def write(self, *flags: str) -> subprocess.CompletedProcess:
        command = [sys.executable, self.path / "benches" / "compare", "--report", "--write", "--results", self.path, *flags]
        return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def test_a_complete_run_replaces_the_results_and_its_baseline_is_only_printed(checkout):
    done = checkout.write()
    assert done.returncode == 0, done.stderr
    page = checkout.page.read_text()
    assert "| One producer | 100 | 50 | **2.00** (1.80–3.00) | 10 | 20 | **0.50** (0.33–0.56) |" in page.splitlines()
    assert "earlier results" not in page and page.count("some day") == 1 and page.endswith("<!-- end -->\nMethod\n")
    assert "7,777" in done.stdout and "7,777" not in page
    chart = checkout.page.with_suffix(".svg").read_text()
    assert ">2.00<" in chart and ">0.50<" in chart


def test_only_a_difference_that_exceeds_the_noise_is_marked(checkout):
    assert "use --rounds 10 or more" in checkout.write().stdout
    for load, ours in (("flat-16", [85, 95]), ("tokens", [60, 135])):
        checkout.save(load, "2026-01-02", {"hanzo": ours * 5, "kafka": [50] * 10, "baseline": [100] * 10})
    lines = checkout.write().stdout.splitlines()
    assert "| One producer | **0.90 ± 0.03** | **1.11 ± 0.04** |" in lines
    assert "| 60-byte records | 0.90 ± 0.24 | 1.11 ± 0.30 |" in lines
    assert "±" not in checkout.page.read_text()


@pytest.mark.parametrize("published_run", [None, "", "2026-01-01"], ids=["missing", "without --write", "of an earlier run"])
def test_a_partial_run_does_not_write_the_page(checkout, published_run):
    if published_run is None:
        (checkout.path / "tls-1.json").unlink()
    else:
        checkout.save("tls-1", published_run)
    done = checkout.write()
    assert done.returncode == 1 and "did not measure tls-1" in done.stderr
    assert checkout.page.read_text() == PAGE


@pytest.mark.parametrize("flags", [["--loads", "flat-16"], ["--quick"], ["--set", "hanzo.flush.policy=never"], ["--binary", "other"]])
def test_write_refuses_options_that_change_the_run(checkout, flags):
    done = checkout.write(*flags)
    assert done.returncode == 2 and f"cannot be used with {flags[0]}" in done.stderr
    assert checkout.page.read_text() == PAGE


def test_a_run_is_resumed_only_with_the_binary_that_began_it(checkout, monkeypatch):
    monkeypatch.delenv("CARGO_TARGET_DIR", raising=False)
    binary = checkout.path / "target" / f"{platform.machine()}-unknown-linux-gnu" / "dist" / "hanzo-stream"
    binary.parent.mkdir(parents=True)
    binary.touch()
    os.utime(binary, (2_000_000_000, 2_000_000_000))
    done = checkout.write("--resume")
    assert done.returncode == 1 and "the binary has changed" in done.stderr
    assert checkout.page.read_text() == PAGE
    os.utime(binary, (0, 0))
    assert checkout.write("--resume").returncode == 0
