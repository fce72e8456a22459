"""Results as text and as the tables of docs/benchmarks.md."""

from . import chart
from .clients import ROOT
from .loads import LOADS
from .results import Result

DOCUMENT = ROOT / "docs" / "benchmarks.md"
NAMES = {"hanzo": "hanzo-stream", "kafka": "Kafka", "baseline": "baseline", "never": "hanzo-stream with `never`"}
HEADINGS = {
    "mb_per_second": "MB/s",
    "cpu_us": "CPU µs/event",
    "p50_ms": "p50 ms",
    "p99_ms": "p99 ms",
    "writes_per_second": "Disk writes/s",
    "deferred_writes": "Deferred writes",
    "syncs_per_second": "Syncs/s",
    "completed_fetches": "Fetches that stopped waiting",
    "start_ms": "Start-up ms",
    "idle_mib": "Idle memory MiB",
}
# Kafka does not sync, so a ratio to it would say nothing.
WITHOUT_RATIO = {"writes_per_second", "deferred_writes", "syncs_per_second"}
SECTIONS = {
    "flat": ("Produce, flat out", ["mb_per_second", "cpu_us"]),
    "paced": ("Produce, 5,000 events/s", ["cpu_us", "p50_ms", "p99_ms", "writes_per_second", "deferred_writes"]),
    "read": ("Fetch of a recent backlog", ["mb_per_second", "cpu_us"]),
    "end-to-end": ("Producer to consumer, 5,000 events/s", ["cpu_us", "p50_ms", "p99_ms"]),
    "start": ("Start-up", ["start_ms", "idle_mib"]),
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
            values = {heading: result.values(name, row, figure) for figure, heading in HEADINGS.items()}
            cells = (f"{heading} {' '.join(map(number, runs))}" for heading, runs in values.items() if any(runs))
            lines.append(f"  {name + row:8} | {' | '.join(cells)}")
    return "\n".join(lines)


def cell(result: Result, row: str, figure: str, contestants: list[str]) -> str:
    text = " / ".join(number(result.median(name, row, figure)) for name in contestants)
    ratio = None if figure in WITHOUT_RATIO else result.ratio(row, figure)
    return text if ratio is None else f"{text} (**{ratio:.{2 if ratio >= 0.01 else 3}f}**)"


def tables(results: list[Result]) -> str:
    contestants = [name for name in NAMES if any(name in result.runs for result in results)]
    by_conditions: dict[str, list[str]] = {}
    for result in results:
        by_conditions.setdefault(result.conditions, []).append(f"`{result.name}`")
    lines = [f"{text}: {', '.join(names)}." if len(by_conditions) > 1 else f"{text}." for text, names in by_conditions.items()]
    lines.append(f"Each cell is {' / '.join(NAMES[name] for name in contestants)}, then the **ratio of hanzo-stream to Kafka**.")
    for section, (title, figures) in SECTIONS.items():
        rows = [(result, row) for result in results if LOADS[result.name].section == section for row in result.rows()]
        if rows:
            lines += ["", f"| {title} | {' | '.join(HEADINGS[figure] for figure in figures)} |", "|---" * (len(figures) + 1) + "|"]
        for result, row in rows:
            cells = (cell(result, row, figure, contestants) for figure in figures)
            early = [NAMES[name] for name in contestants if result.median(name, row, "completed_fetches")]
            note = f" (the wait ended before the run: {', '.join(early)})" if early else ""
            lines.append(f"| {LOADS[result.name].title}{row}{note} | {' | '.join(cells)} |")
    return "\n".join(lines)


def replace_section(name: str, title: str, content: str) -> None:
    """Replaces a generated section of the page, or appends it."""
    begin, end = f"<!-- {name}: written by benches/compare -->\n", "<!-- end -->\n"
    text = DOCUMENT.read_text()
    if begin not in text:
        text += f"\n## {title}\n\n{begin}{end}"
    before, rest = text.split(begin)
    DOCUMENT.write_text(f"{before}{begin}{content}\n{end}{rest.split(end, 1)[1]}")


def write(results: list[Result]) -> None:
    if not results:
        raise SystemExit("compare: there are no saved results to write")
    image = DOCUMENT.with_suffix(".svg")
    image.write_text(chart.svg(results, {section: title for section, (title, _) in SECTIONS.items() if section != "start"}))
    content = f"![Throughput and broker CPU relative to Apache Kafka]({image.name})\n\n{tables(results)}"
    if missing := [f"`{name}`" for name in LOADS if all(result.name != name for result in results)]:
        content += f"\n\nNot measured: {', '.join(missing)}."
    replace_section("defaults", "Results", content)
