"""A bar chart of throughput and broker CPU as ratios to Apache Kafka."""

import re
from html import escape

from .document import NOTE, Table

WIDTH, TOP, ROW_HEIGHT, BAR_WIDTH, RATIO_MAX = 920, 48, 20, 195, 3
# The column, its heading, and the left edge of its bars.
PANELS = [("MB/s", "Throughput (higher is better)", 420), ("CPU µs/event", "Broker CPU (lower is better)", 670)]
BETTER, WORSE = "#2f7ed8", "#d9822b"


def text(x: float, y: float, content: str, attributes: str = "") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" {attributes}>{escape(content.replace("`", ""))}</text>'


def bars(cells: dict[str, str], y: int) -> list[str]:
    """A bar ends at RATIO_MAX; its label has the full ratio."""
    shapes = []
    for column, _, left in PANELS:
        if not (bold := re.search(r"\*\*([\d.]+)\*\*", cells.get(column, ""))):
            continue
        ratio, is_throughput = float(bold[1]), column == "MB/s"
        width = BAR_WIDTH * min(ratio, RATIO_MAX) / RATIO_MAX
        colour = BETTER if (ratio >= 1) == is_throughput else WORSE
        shapes.append(f'<rect x="{left}" y="{y - 11}" width="{width:.0f}" height="13" fill="{colour}"/>')
        shapes.append(text(left + max(width, BAR_WIDTH / RATIO_MAX) + 5, y, f"{ratio:.2f}"))
    return shapes


def svg(tables: list[Table]) -> str:
    """Drawn from the page's tables, which may come from several measurements."""
    shapes, y, title = [], TOP, ""
    for table in tables:
        for row in table.rows:
            cells = dict(zip(table.headings, row, strict=True))
            if not bars(cells, y):
                continue
            if title != table.headings[0]:
                title = table.headings[0]
                shapes.append(text(12, y + 2, title, 'font-weight="bold"'))
                y += ROW_HEIGHT
            shapes += [text(24, y, row[0].partition(NOTE)[0]), *bars(cells, y)]
            y += ROW_HEIGHT
    for _, heading, left in PANELS:
        x = left + BAR_WIDTH // RATIO_MAX
        shapes += [text(left, 22, heading, 'font-weight="bold"'), text(x, TOP - 4, "Kafka = 1", 'text-anchor="middle"')]
        shapes.append(f'<path d="M{x} {TOP}V{y - 10}" stroke="#222" stroke-dasharray="3"/>')
    root = f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {y}" font-family="sans-serif" font-size="12" fill="#222">'
    return "\n".join([root, f'<rect width="{WIDTH}" height="{y}" fill="#fff"/>', *shapes, "</svg>\n"])
