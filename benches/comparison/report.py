"""Results as text and as the tables of docs/benchmarks.md."""

import statistics

from . import chart, document
from .document import Table
from .loads import LOADS
from .results import Result

NAMES = {"hanzo": "hanzo-stream", "kafka": "Kafka", "baseline": "baseline", "never": "hanzo-stream with `never`"}
EMPHASIS = {"kafka": "**", "baseline": "*"}
# The page explains these cells once, above its tables.
USUAL_CONTESTANTS = (["hanzo", "kafka"], ["hanzo", "kafka", "baseline"])
HEADINGS = {
    "mb_per_second": "MB/s",
    "records_per_second": "Acknowledged records/s",
    "cpu_us": "CPU µs/event",
    "p50_ms": "p50 ms",
    "p99_ms": "p99 ms",
    "p999_ms": "p99.9 ms",
    "writes_per_second": "Disk writes/s",
    "deferred_writes": "Deferred writes",
    "syncs_per_second": "Syncs/s",
    "completed_fetches": "Fetches that stopped waiting",
    "start_ms": "Start-up ms",
    "private_mib": "Idle, private MiB",
    "idle_mib": "Idle, resident MiB",
    "cpu_s_per_gb": "CPU s/GB",
    "value": "Result",
}
# Kafka does not sync, so a ratio to it would say nothing.
WITHOUT_RATIO = {"writes_per_second", "deferred_writes", "syncs_per_second"}
SECTIONS = {
    "flat": ("Produce, flat out", ["mb_per_second", "cpu_us"]),
    "paced": ("Produce, 5,000 events/s", ["cpu_us", "p50_ms", "p99_ms", "writes_per_second", "deferred_writes"]),
    "clients-flat": ("Produce by client, flat out", ["mb_per_second", "cpu_us"]),
    "clients-paced": ("Produce by client, 5,000 events/s", ["cpu_us", "p50_ms", "p99_ms"]),
    "round-trip": ("One record from producer to consumer", ["p50_ms", "p99_ms"]),
    "handshake": ("Connect to first Metadata response", ["p50_ms", "p99_ms"]),
    "replay": ("Replay of 800 MB", ["mb_per_second", "cpu_us"]),
    "read": ("Fetch of a recent backlog", ["mb_per_second", "cpu_us"]),
    "share": ("16 Java share consumers", ["records_per_second", "cpu_us"]),
    "end-to-end": ("Producer to consumer, 5,000 events/s", ["cpu_us", "p50_ms", "p99_ms"]),
    "idle": ("One `acks=all` record on three brokers", ["cpu_us", "p50_ms"]),
    "start": ("Start-up", ["start_ms", "private_mib", "idle_mib"]),
    "variants": ("Other setups, flat out on 16 partitions", ["mb_per_second", "cpu_us", "syncs_per_second"]),
}


def number(value: float | None) -> str:
    if value is None:
        return "–"
    return f"{value:,.0f}" if value >= 30 or value == int(value) else f"{value:.1f}" if value >= 2 else f"{value:.2f}"


def details(result: Result) -> str:
    """Every figure of every run."""
    lines = []
    for row in result.rows():
        for name in result.runs:
            values = {heading: result.values(name, row, figure) for figure, heading in HEADINGS.items() if figure != "cpu_s_per_gb"}
            cells = (f"{heading} {' '.join(map(number, runs))}" for heading, runs in values.items() if any(runs))
            lines.append(f"  {name + row:8} | {' | '.join(cells)}")
    return "\n".join(lines)


def ratio(ours: list[float], theirs: list[float], emphasis: str) -> str:
    """The ratio of the medians, then the lowest and highest ratio within a round. Empty if there is none."""
    if not (ours and theirs and all(theirs)):
        return ""
    middle = statistics.median(ours) / statistics.median(theirs)
    rounds, digits = [one / other for one, other in zip(ours, theirs, strict=True)], 2 if middle >= 0.1 else 3
    spread = f" ({min(rounds):.{digits}f}–{max(rounds):.{digits}f})" if len(rounds) > 1 else ""
    return f"{emphasis}{middle:.{digits}f}{emphasis}{spread}"


def with_ratios(text: str, ours: list[float], others: dict[str, list[float]]) -> str:
    ratios = ", ".join(filter(None, (ratio(ours, others.get(name, []), emphasis) for name, emphasis in EMPHASIS.items())))
    return f"{text}: {ratios}" if ratios else text


def legend(contestants: list[str]) -> str:
    return "".join(f", {emphasis}ratio to {NAMES[name]}{emphasis}" for name, emphasis in EMPHASIS.items() if name in contestants)


def cell(result: Result, row: str, figure: str, contestants: list[str]) -> str:
    text = " / ".join(number(result.median(name, row, figure)) for name in contestants)
    others = {name: result.values(name, row, figure) for name in contestants if name != "kafka" or figure not in WITHOUT_RATIO}
    return with_ratios(text, result.values("hanzo", row, figure), others)


def table(result: Result, title: str, figures: list[str], row_prefix: str = "") -> Table:
    contestants, rows = [name for name in NAMES if name in result.runs], []
    for row in result.rows():
        early = [NAMES[name] for name in contestants if result.median(name, row, "completed_fetches")]
        note = f"{document.NOTE} before the run: {', '.join(early)})" if early else ""
        rows.append([f"{row_prefix}{row}{note}", *(cell(result, row, figure, contestants) for figure in figures)])
    caption = f"{result.conditions}."
    if contestants not in USUAL_CONTESTANTS:
        caption += f"\nCells: {' / '.join(NAMES[name] for name in contestants)}{legend(contestants)}."
    return Table(caption, [title, *(HEADINGS[figure] for figure in figures)], rows)


def tables(results: list[Result], earlier: list[Table]) -> list[Table]:
    new = [table(result, *SECTIONS[LOADS[result.name].section], LOADS[result.name].title) for result in results]
    merged = document.merged(new, earlier)
    return [one for title, _ in SECTIONS.values() for one in merged if one.headings[0] == title]


def write(results: list[Result]) -> None:
    """Rows that were not measured stay, with their own conditions."""
    if not results:
        raise SystemExit("compare: there are no saved results to write")
    written, image = tables(results, document.read_tables("defaults")), document.PATH.with_suffix(".svg")
    image.write_text(chart.svg(written))
    content = f"![Throughput and broker CPU relative to Apache Kafka]({image.name})\n\n{document.markdown(written)}"
    document.replace_section("defaults", "Results", content)
