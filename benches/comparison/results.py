"""The runs of one load, saved as one JSON file."""

import json
import statistics
from dataclasses import asdict, dataclass
from pathlib import Path

from .loads import LOADS
from .target import Rows

# By contestant.
Runs = dict[str, list[Rows]]


@dataclass(frozen=True)
class Result:
    name: str
    conditions: str
    runs: Runs

    @staticmethod
    def saved(directory: Path) -> list["Result"]:
        paths = (directory / f"{name}.json" for name in LOADS)
        return [Result(**json.loads(path.read_text())) for path in paths if path.exists()]

    def save(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        (directory / f"{self.name}.json").write_text(json.dumps(asdict(self), indent=1))

    def rows(self) -> list[str]:
        return list(dict.fromkeys(row for runs in self.runs.values() for run in runs for row in run))

    def values(self, contestant: str, row: str, figure: str) -> list[float]:
        return [run[row][figure] for run in self.runs.get(contestant, []) if figure in run.get(row, {})]

    def median(self, contestant: str, row: str, figure: str) -> float | None:
        values = self.values(contestant, row, figure)
        return statistics.median(values) if values else None
