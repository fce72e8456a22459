"""Whether a build differs from its baseline. A range cannot tell: it grows with the number of rounds, and an error shrinks."""

import math
import statistics

from .report import HEADINGS, SECTIONS, markdown, rows_of
from .results import Result

# From here on, two standard errors are about a 95 % confidence interval.
ROUNDS_MIN = 10


def mean_ratio(ours: list[float], theirs: list[float]) -> str:
    """The geometric mean of the rounds' ratios, and two standard errors. Bold if it differs from 1 by more than those."""
    if len(ours) < ROUNDS_MIN or not all([*ours, *theirs]):
        return "–"
    logarithms = [math.log(one / other) for one, other in zip(ours, theirs, strict=True)]
    mean, error = statistics.mean(logarithms), 2 * statistics.stdev(logarithms) / math.sqrt(len(logarithms))
    text = f"{math.exp(mean):.2f} ± {math.exp(mean) * error:.2f}"
    return f"**{text}**" if abs(mean) > error else text


def tables(results: list[Result]) -> list[str]:
    compared = [result for result in results if {"hanzo", "baseline"} <= result.runs.keys()]
    repeated = [result for result in compared if len(result.runs["baseline"]) >= ROUNDS_MIN]
    if compared and not repeated:
        return [f"To tell a difference to the baseline from noise, use --rounds {ROUNDS_MIN} or more."]
    found = []
    for section, (title, figures) in SECTIONS.items():
        lines = [
            [row.title, *(mean_ratio(row.values("hanzo", figure), row.values("baseline", figure)) for figure in figures)]
            for row in rows_of(section, repeated)
        ]
        if lines:
            found.append(markdown([f"{title}: mean ratio to the baseline", *(HEADINGS[figure] for figure in figures)], lines))
    return found
