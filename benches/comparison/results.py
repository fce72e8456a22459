"""The runs of one load, saved as one JSON file."""

import json
from dataclasses import asdict, dataclass
from pathlib import Path

from .loads import LOADS
from .target import Rows

# By contestant.
Runs = dict[str, list[Rows]]


@dataclass(frozen=True)
class Result:
    """`published_run` is the time at which a run with --write began, and empty for any other run."""

    name: str
    conditions: str
    runs: Runs
    published_run: str = ""

    @staticmethod
    def saved(directory: Path) -> list[Result]:
        paths = (directory / f"{name}.json" for name in LOADS)
        return [Result(**json.loads(path.read_text())) for path in paths if path.exists()]

    def save(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        (directory / f"{self.name}.json").write_text(json.dumps(asdict(self), indent=1))

    def rows(self) -> list[str]:
        return list(dict.fromkeys(row for runs in self.runs.values() for run in runs for row in run))

    def values(self, contestant: str, row: str, figure: str) -> list[float]:
        return [run[row][figure] for run in self.runs.get(contestant, []) if figure in run.get(row, {})]


def last_published(results: list[Result]) -> list[Result]:
    """Those of the last run with --write."""
    latest = max((result.published_run for result in results), default="")
    return [result for result in results if latest and result.published_run == latest]
