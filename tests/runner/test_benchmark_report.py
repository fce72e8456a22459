"""`benches/compare --write` replaces the rows that were measured, and keeps the others with their conditions."""

import json
import shutil
import subprocess
import sys

from lib.broker import REPOSITORY


def test_write_replaces_only_the_measured_rows(tmp_path):
    shutil.copytree(REPOSITORY / "benches", tmp_path / "benches", ignore=shutil.ignore_patterns("*-*", "__pycache__"))
    page = tmp_path / "docs" / "benchmarks.md"
    page.parent.mkdir()
    page.write_text("# Benchmarks\n")

    def write(load: str, conditions: str, **rates: list[int]) -> None:
        runs = {name: [{"": {"mb_per_second": rate}} for rate in values] for name, values in rates.items()}
        (tmp_path / f"{load}.json").write_text(json.dumps({"name": load, "conditions": conditions, "runs": runs}))
        flags = ["--report", "--write", "--loads", load, "--results", tmp_path]
        subprocess.run([sys.executable, tmp_path / "benches" / "compare", *flags], check=True)

    write("flat-16", "Earlier", hanzo=[10], kafka=[40])
    write("flat-160", "Earlier", hanzo=[30], kafka=[40])
    assert page.read_text().count("Earlier") == 1
    write("flat-16", "Later", hanzo=[90, 100, 120], kafka=[50, 50, 40], baseline=[100, 100, 100])

    assert [line for line in page.read_text().splitlines() if line.startswith(("| 16", "Earlier", "Later"))] == [
        "| 16 partitions | 100 / 50 / 100: **2.00** (1.80–3.00), *1.00* (0.90–1.20) | – / – / – |",
        "Later.",
        "| 160 partitions | 30 / 40: **0.75** | – / – |",
        "Earlier.",
    ]
    chart = page.with_suffix(".svg").read_text()
    assert ">2.00<" in chart and ">0.75<" in chart and ">0.25<" not in chart
