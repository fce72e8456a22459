"""The rounds of each load on the volume: saved as JSON, printed, and published as ranges."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from .. import page
from ..clients import Figures
from ..report import markdown, number
from .loads import LATENCY, LOADS

BEGIN = "<!-- written by benches/compare --volume -->\n"
UNCHANGED = f"compare: {page.PATH.name} is unchanged"
# The titles of each rival's table and column, in the order of the page.
RIVALS = {
    "kafka": ("Default settings", "Kafka"),
    "kafka-sync": ("Equal durability", "Kafka, `flush.messages=1`"),
    "baseline": ("Two builds", "Baseline"),
}
HEADINGS = {
    "serving_seconds": "Seconds until it serves",
    "p50_ms": "p50 ms",
    "p99_ms": "p99 ms",
    "mb_per_second": "MB/s",
    "background_mb_per_second": "Background MB/s",
    "iops": "IOPS",
    "read_mb": "MB read",
    "written_mb": "MB written",
    "seconds": "Seconds",
    "abandoned": "Unacknowledged events",
    "compiler_seconds": "JIT compiler seconds",
}
# These explain the other figures. Kafka's can be close to zero, so they get no ratio.
TRAFFIC = ("iops", "read_mb", "written_mb")


@dataclass(frozen=True)
class Result:
    """`rounds` are by contestant."""

    name: str
    date: str
    conditions: str
    binary_sha256: str
    rounds: dict[str, list[Figures]]

    @staticmethod
    def saved(directory: Path) -> list[Result]:
        paths = (directory / f"{name}.json" for name in LOADS)
        return [Result(**json.loads(path.read_text())) for path in paths if path.exists()]

    def save(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        (directory / f"{self.name}.json").write_text(json.dumps(asdict(self), indent=1))

    def values(self, contestant: str, figure: str) -> list[float]:
        """A round in which the broker fell behind has no latency: that would grow with the round's length."""
        return [figures[figure] for figures in self.rounds[contestant] if not (figure in LATENCY and figures["abandoned"])]

    def cell(self, contestant: str, figure: str) -> str:
        if not (values := self.values(contestant, figure)):
            return "falls behind"
        total = len(self.rounds[contestant])
        return span(values) + (f"; falls behind in {total - len(values)} of {total}" if len(values) < total else "")

    def ratio(self, rival: str, figure: str) -> str:
        ours = self.values("hanzo", figure)
        theirs = self.values(rival, figure)
        if figure in TRAFFIC or not all(theirs) or min(len(ours), len(theirs)) < len(self.rounds[rival]):
            return "–"
        return f"**{span([one / other for one, other in zip(ours, theirs, strict=True)])}**"


def span(values: list[float]) -> str:
    ends = (f"{value:.3f}" if 0 < value < 0.1 else number(value) for value in (min(values), max(values)))
    return "–".join(dict.fromkeys(ends))


def details(figures: Figures) -> str:
    return " | ".join(f"{heading} {number(figures[figure])}" for figure, heading in HEADINGS.items() if figures.get(figure))


def table(results: list[Result], rival: str | None) -> str:
    rows = []
    for result in results:
        load = LOADS[result.name]
        for index, figure in enumerate(load.figures):
            compared = [result.cell(rival, figure), result.ratio(rival, figure)] if rival else []
            rows.append(["" if index else load.title, HEADINGS[figure], result.cell("hanzo", figure), *compared])
    title, *columns = (*RIVALS[rival], "Ratio") if rival else ("Load",)
    return markdown([title, "Figure", "hanzo-stream", *columns], rows)


def tables(results: list[Result]) -> str:
    groups: dict[str | None, list[Result]] = {rival: [result for result in results if rival in result.rounds] for rival in RIVALS}
    groups[None] = [result for result in results if len(result.rounds) == 1]
    dates = " and ".join(sorted({result.date for result in results}))
    conditions = dict.fromkeys(f"Measured on {dates}, {result.conditions}." for result in results)
    return "\n\n".join([*(table(group, rival) for rival, group in groups.items() if group), *conditions])


def publish(results: list[Result]) -> None:
    if missing := [name for name in LOADS if all(result.name != name for result in results)]:
        raise SystemExit(f"{UNCHANGED}, because results are missing: repeat the run with --loads {','.join(missing)}")
    require_one_run(results)
    page.replace_block(BEGIN, tables(results))


def require_one_run(results: list[Result]) -> None:
    groups: dict[tuple[str, str], list[str]] = {}
    for result in results:
        groups.setdefault((result.binary_sha256, result.conditions), []).append(result.name)
    if len(groups) > 1:
        raise SystemExit(f"{UNCHANGED}, because the binary or the options differ between {' and '.join(map(','.join, groups.values()))}")
