"""The results in docs/benchmarks.md, which are those of one complete run."""

from . import chart, report
from .clients import ROOT
from .loads import PUBLISHED
from .results import Result, last_published

PATH = ROOT / "docs" / "benchmarks.md"
BEGIN, END = "<!-- written by benches/compare -->\n", "<!-- end -->\n"


def write(measured: list[Result]) -> None:
    results = [result for result in measured if result.name in PUBLISHED]
    present = {result.name for result in last_published(results)}
    if missing := [name for name in PUBLISHED if name not in present]:
        raise SystemExit(f"compare: {PATH.name} is unchanged, because the last run of --write did not measure {', '.join(missing)}")
    image = PATH.with_suffix(".svg")
    image.write_text(chart.svg(results))
    parts = [f"![Throughput and broker CPU relative to Apache Kafka]({image.name})", report.tables(results, ["kafka"])]
    content = "\n\n".join([*parts, f"Measured on {results[0].conditions}."])
    replace_block(BEGIN, content)


def replace_block(begin: str, content: str) -> None:
    before, rest = PATH.read_text().split(begin)
    PATH.write_text(f"{before}{begin}{content}\n{END}{rest.split(END, 1)[1]}")
