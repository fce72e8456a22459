"""A bar chart of throughput and broker CPU as ratios to Apache Kafka."""

import statistics
from html import escape

from .report import SECTIONS, Row, rows_of
from .results import Result

WIDTH, TOP, ROW_HEIGHT, BAR_WIDTH, RATIO_MAX = 920, 48, 20, 195, 3
# The figure, its heading, and the left edge of its bars.
PANELS = [("mb_per_second", "Throughput (higher is better)", 420), ("cpu_us", "Broker CPU (lower is better)", 670)]
BETTER, WORSE = "#2f7ed8", "#d9822b"


def text(x: float, y: float, content: str, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {attributes}>{escape(content.replace("`", ""))}</text>'


def bars(row: Row, y: int) -> list[str]:
    """A bar ends at RATIO_MAX; its label has the full ratio."""
    shapes = []
    for figure, _, left in PANELS:
        ours, kafka = (statistics.median(row.values(name, figure)) for name in ("hanzo", "kafka"))
        ratio, is_throughput = ours / kafka, figure == "mb_per_second"
        width = BAR_WIDTH * min(ratio, RATIO_MAX) / RATIO_MAX
        colour = BETTER if (ratio >= 1) == is_throughput else WORSE
        shapes.append(f'<rect x="{left}" y="{y - 11}" width="{width:.0f}" height="13" fill="{colour}"/>')
        shapes.append(text(left + max(width, BAR_WIDTH / RATIO_MAX) + 5, y, f"{ratio:.2f}"))
    return shapes


def svg(results: list[Result]) -> str:
    shapes, y = [], TOP
    for section in ("produce", "consume"):
        shapes.append(text(12, y + 2, SECTIONS[section][0], 'font-weight="bold"'))
        y += ROW_HEIGHT
        for row in rows_of(section, results):
            shapes += [text(24, y, row.title), *bars(row, y)]
            y += ROW_HEIGHT
    for _, heading, left in PANELS:
        x = left + BAR_WIDTH // RATIO_MAX
        shapes += [text(left, 22, heading, 'font-weight="bold"'), text(x, TOP - 4, "Kafka = 1", 'text-anchor="middle"')]
        shapes.append(f'<path d="M{x} {TOP}V{y - 10}" stroke="#222" stroke-dasharray="3"/>')
    root = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {y}" font-family="sans-serif" font-size="12" fill="#222">'
    return "\n".join([root, f'<rect width="{WIDTH}" height="{y}" fill="#fff"/>', *shapes, "</svg>\n"])
