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
POD_BEGIN = "<!-- written by benches/compare --volume --pod -->\n"
POD_FIGURES = {"mb_per_second": 48, "p50_ms": 9, "p99_ms": 20, "cpu_percent": 70, "peak_mib": 90, "consumer_lag": 3, "idle_percent": 10}
POD_FIGURES |= {"cpu_ms_per_mb": 15}
POD_UPLOADS = {"stored_mb": 100, "backup_mb": 200, "backup_lag_seconds": 2, "checkpoint_age_seconds": 3, "store_errors": 0}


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
        for load in ("paced", "replay", "backfill", "four", "flat", "batched", "crash"):
            self.save(load)

    def save(self, load: str, binary: str = "one", rounds_behind: int = 0) -> None:
        rounds = {name: [dict.fromkeys(FIGURES, value) | {"abandoned": 0} for value in VALUES[name]] for name in VALUES}
        for figures in rounds["kafka-sync"][:rounds_behind]:
            figures["abandoned"] = 1
        result = {"name": load, "date": "2026-01-02", "conditions": "some commit", "binary_sha256": binary, "rounds": rounds}
        (self.results / f"{load}.json").write_text(json.dumps(result))

    def save_pod(self, load: str, contestant: str, binary: str = "pod", **changed: float) -> None:
        name = f"pod-{load}-{contestant}"
        figures = POD_FIGURES | {"abandoned": 0} | (POD_UPLOADS if contestant in ("backup", "shipped", "light") else {}) | changed
        result = {"name": name, "date": "2026-01-03", "conditions": "one round", "binary_sha256": binary, "rounds": {contestant: [figures]}}
        (self.results / f"{name}.json").write_text(json.dumps(result))

    def write(self, *flags: str) -> subprocess.CompletedProcess:
        command = [sys.executable, self.path / "benches" / "compare", "--volume", "--report", "--write", "--results", self.path]
        return subprocess.run([*command, *flags], capture_output=True, text=True, check=False)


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
    assert done.returncode == 1 and "batched and crash" in done.stderr
    assert checkout.page.read_text() == PAGE


@pytest.fixture
def with_pod(checkout):
    for load in ("5", "25", "50", "flat", "batched"):
        for contestant in ("hanzo", "kafka", "shipped", "light"):
            checkout.save_pod(load, contestant)
    return checkout


def test_the_pod_leads_the_page_and_shows_what_fell_behind(with_pod):
    (with_pod.results / "crash.json").unlink()
    with_pod.save_pod("50", "kafka", abandoned=1)
    with_pod.save_pod("50", "backup", backup_lag_seconds=float("inf"))

    done = with_pod.write("--pod")
    assert done.returncode == 0, done.stderr
    before, rest = with_pod.page.read_text().split(POD_BEGIN)
    block, after = rest.split(END, 1)
    assert END not in before
    assert PAGE.startswith(before + POD_BEGIN)
    assert PAGE.endswith(END + after)

    brokers, uploads, conditions = block.split("\n\n")
    assert "| 50 MB/s | hanzo-stream | 48 | 9 | 20 | 70 | 15 | 90 | 3 | 10 |\n|  | Kafka | 48 | falls behind | falls behind |" in brokers
    assert "| Flat out | hanzo-stream | 48 | – | – | 70 |" in brokers
    assert "| Flat out, 128 KiB batches | hanzo-stream | 48 | – | – | 70 |" in brokers
    assert "| 50 MB/s | hanzo-stream, backup | 100 | 200 | unknown | 3 | – | – | 0 |" in uploads
    assert conditions == "Measured on 2026-01-03, one round.\n"


def test_the_pod_is_published_only_complete_and_from_one_binary(with_pod):
    (with_pod.results / "pod-25-kafka.json").unlink()
    assert "repeat the run with --contestants kafka --loads 25\n" in with_pod.write("--pod").stderr

    with_pod.save_pod("25", "kafka", binary="another")
    assert "and pod-25-kafka" in with_pod.write("--pod").stderr
    assert with_pod.page.read_text() == PAGE


@pytest.mark.parametrize(
    ("v2_controllers", "quota"),
    [("cpuset io", {"v1/cpu.cfs_quota_us": "100000", "v1/cpu.cfs_period_us": "100000"}), ("cpu io", {"v2/cpu.max": "100000 100000"})],
)
def test_the_quota_goes_to_the_hierarchy_with_the_cpu_controller(tmp_path, v2_controllers, quota):
    for name in ("v1", "v2"):
        (tmp_path / name).mkdir()
    (tmp_path / "v2" / "cgroup.subtree_control").write_text(v2_controllers)
    mounts = f"none {tmp_path}/other cgroup rw,cpuset\nnone {tmp_path}/v2 cgroup2 rw\nnone {tmp_path}/v1 cgroup rw,cpu,cpuacct\n"

    script = f"from comparison.volume.pod.cgroup import cpu_hierarchy; cpu_hierarchy({mounts!r}).limit()"
    subprocess.run([sys.executable, "-c", script], cwd=REPOSITORY / "benches", check=True)
    assert {name: (tmp_path / name).read_text() for name in quota} == quota
