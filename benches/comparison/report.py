"""Results as Markdown tables: a figure of hanzo-stream, that of a rival, and their ratio."""

import statistics
from dataclasses import dataclass

from .loads import LOADS
from .results import Result

NAMES = {"hanzo": "hanzo-stream", "kafka": "Kafka", "baseline": "Baseline", "never": "With `never`"}
HEADINGS = {
    "mb_per_second": "MB/s",
    "cpu_us": "CPU µs/event",
    "p50_ms": "p50 ms",
    "p99_ms": "p99 ms",
    "p999_ms": "p99.9 ms",
    "disk_kb": "KB/event",
    "writes_per_second": "Disk requests/s",
    "deferred_writes": "Deferred writes",
    "completed_fetches": "Fetches that stopped waiting",
    "median_delay_s": "Median broker, s",
    "longest_delay_s": "Worst broker, s",
    "start_ms": "Start-up ms",
    "private_mib": "Private MiB",
    "idle_mib": "Resident MiB",
    "cpu_s_per_gb": "CPU s/GB",
    "value": "Result",
}
SECTIONS = {
    "failover": ("Longest delay to a consumer", ["median_delay_s", "longest_delay_s"]),
    "produce": ("Produce, flat out", ["mb_per_second", "cpu_us"]),
    "latency": ("Latency", ["p50_ms", "p99_ms", "cpu_us"]),
    "disk": ("Written to disk", ["disk_kb", "writes_per_second"]),
    "consume": ("Consume", ["mb_per_second", "cpu_us"]),
    "start": ("Start-up and idle memory", ["start_ms", "private_mib", "idle_mib"]),
}


@dataclass(frozen=True)
class Row:
    """`key` selects it among the rows of the result."""

    title: str
    result: Result
    key: str

    def values(self, contestant: str, figure: str) -> list[float]:
        return self.result.values(contestant, self.key, figure)


def number(value: float | None) -> str:
    if value is None:
        return "–"
    return f"{value:,.0f}" if value >= 30 or value == int(value) else f"{value:.1f}" if value >= 2 else f"{value:.2f}"


def median(values: list[float]) -> str:
    return number(statistics.median(values) if values else None)


def details(result: Result) -> str:
    """Every figure of every run."""
    lines = []
    for row in result.rows():
        for name in result.runs:
            values = {heading: result.values(name, row, figure) for figure, heading in HEADINGS.items() if figure != "cpu_s_per_gb"}
            cells = (f"{heading} {' '.join(map(number, runs))}" for heading, runs in values.items() if any(runs))
            lines.append(f"  {name + row:8} | {' | '.join(cells)}")
    return "\n".join(lines)


def ratio(ours: list[float], theirs: list[float]) -> str:
    """The ratio of the medians, then the lowest and highest ratio within a round."""
    if not (ours and theirs and all(theirs)):
        return "–"
    middle = statistics.median(ours) / statistics.median(theirs)
    rounds, digits = [one / other for one, other in zip(ours, theirs, strict=True)], 0 if middle >= 30 else 2 if middle >= 0.1 else 3
    spread = f" ({min(rounds):.{digits}f}–{max(rounds):.{digits}f})" if len(rounds) > 1 else ""
    return f"**{middle:.{digits}f}**{spread}"


def markdown(headings: list[str], rows: list[list[str]]) -> str:
    head, *lines = (f"| {' | '.join(cells)} |" for cells in (headings, *rows))
    return "\n".join([head, "|---" + "|--:" * (len(headings) - 1) + "|", *lines])


def table(title: str, figures: list[str], rows: list[Row], rivals: list[str]) -> str:
    headings, lines = [title], [[row.title] for row in rows]
    for figure in figures:
        headings += [HEADINGS[figure], *(text for rival in rivals for text in (NAMES[rival], "Ratio"))]
        for line, row in zip(lines, rows, strict=True):
            ours = row.values("hanzo", figure)
            line.append(median(ours))
            for rival in rivals:
                line += [median(row.values(rival, figure)), ratio(ours, row.values(rival, figure))]
    return markdown(headings, lines)


def rows_of(section: str, results: list[Result]) -> list[Row]:
    chosen = (result for result in results if LOADS[result.name].section == section)
    return [Row(LOADS[result.name].title + key, result, key) for result in chosen for key in result.rows()]


def tables(results: list[Result], rivals: list[str]) -> str:
    sections = ((title, figures, rows_of(section, results)) for section, (title, figures) in SECTIONS.items())
    return "\n\n".join(table(title, figures, rows, rivals) for title, figures, rows in sections if rows)
