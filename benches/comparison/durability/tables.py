"""A section as Markdown: a table of medians with their ranges, and one of ratios."""

import statistics

from .. import report
from ..results import Result
from .sections import IOPS, Row

NAMES = {
    "never": "`never`",
    "auto": "`auto`",
    "always": "`always`",
    "kafka": "Kafka",
    "single": "One broker",
    "auto-slow": "`auto`, slow follower",
    "baseline": "Baseline",
    "baseline-never": "Baseline `never`",
    "baseline-always": "Baseline `always`",
    "baseline-slow": "Baseline, slow follower",
}
HEADINGS = report.HEADINGS | {IOPS: "Write IOPS", "isr_size": "ISR size after a round"}
# These explain the other figures, and get no ratio.
EXPLANATORY = (IOPS, "isr_size")
# The first contestant is divided by the sum of the others.
RATIOS = [
    ("never", "kafka"),
    ("auto", "kafka"),
    ("always", "kafka"),
    ("auto", "never"),
    ("always", "never"),
    ("auto", "never", "single"),
    ("auto-slow", "auto"),
    ("auto", "baseline"),
    ("never", "baseline-never"),
    ("always", "baseline-always"),
    ("baseline-slow", "baseline"),
]

Measured = list[tuple[Row, Result]]


def section(title: str, measured: Measured) -> str:
    # The rows with a slow follower have other columns.
    healthy = [(row, result) for row, result in measured if not row.slow_sync_us]
    slow = [(row, result) for row, result in measured if row.slow_sync_us]

    tables = [table(group) for group in (healthy, slow) if group for table in (medians, ratios)]
    return "\n\n".join([f"### {title}", *filter(None, tables)])


def medians(measured: Measured) -> str:
    names = [name for name in NAMES if any(name in result.runs for _, result in measured)]
    lines = [
        [row.title, HEADINGS[figure], *(median_and_range(result.values(name, "", figure)) for name in names)]
        for row, result in measured
        for figure in row.figures
    ]
    return report.markdown(["Load", "Figure", *(NAMES[name] for name in names)], lines)


def ratios(measured: Measured) -> str:
    """Empty if the contestants have no ratio."""
    columns = [names for names in RATIOS if any(result.runs.keys() >= set(names) for _, result in measured)]
    if not columns:
        return ""

    lines = [
        [row.title, HEADINGS[figure], *(ratio(result, figure, *names) for names in columns)]
        for row, result in measured
        for figure in row.figures
        if figure not in EXPLANATORY
    ]
    return report.markdown(["Ratios", "Figure", *(ratio_heading(*names) for names in columns)], lines)


def ratio(result: Result, figure: str, ours: str, *others: str) -> str:
    if not result.runs.keys() >= {ours, *others}:
        return "–"
    rounds = zip(*(result.values(name, "", figure) for name in others), strict=True)
    return report.ratio(result.values(ours, "", figure), [sum(values) for values in rounds])


def ratio_heading(ours: str, *others: str) -> str:
    divisor = " + ".join(NAMES[name] for name in others)
    return f"{NAMES[ours]} / ({divisor})" if len(others) > 1 else f"{NAMES[ours]} / {divisor}"


def median_and_range(values: list[float]) -> str:
    if not values:
        return "–"
    median = three_digits(statistics.median(values))
    return f"{median} ({three_digits(min(values))}–{three_digits(max(values))})" if len(values) > 1 else median


def three_digits(value: float) -> str:
    """`report.number` would round away a change of a few percent in a latency below 1 ms."""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
