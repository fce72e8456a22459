"""The generated sections of docs/benchmarks.md."""

from dataclasses import dataclass, replace

from .clients import ROOT

PATH = ROOT / "docs" / "benchmarks.md"
BEGIN, END = "<!-- {}: written by benches/compare -->\n", "<!-- end -->\n"
# Starts a remark on one measurement, which is not part of the row's title.
NOTE = " (the wait ended"


@dataclass(frozen=True)
class Table:
    """The first heading is the table's title, and the first cell of a row is the row's."""

    caption: str
    headings: list[str]
    rows: list[list[str]]

    def markdown(self) -> str:
        head, *rows = (f"| {' | '.join(cells)} |" for cells in (self.headings, *self.rows))
        return "\n".join([head, "|---" * len(self.headings) + "|", *rows, "", self.caption])


def markdown(tables: list[Table]) -> str:
    return "\n\n".join(table.markdown() for table in tables)


def read_tables(section: str) -> list[Table]:
    paragraphs = PATH.read_text().partition(BEGIN.format(section))[2].partition(END)[0].strip().split("\n\n")
    tables = []
    for text, caption in zip(paragraphs, paragraphs[1:], strict=False):
        if text.startswith("|"):
            headings, _, *rows = (line[2:-2].split(" | ") for line in text.splitlines())
            tables.append(Table(caption, headings, rows))
    return tables


def merged(new: list[Table], old: list[Table]) -> list[Table]:
    """New rows replace old rows of the same title. Rows share a table only if they were measured under the same conditions."""
    measured = {(table.headings[0], row[0].partition(NOTE)[0]) for table in new for row in table.rows}
    kept = [replace(one, rows=[row for row in one.rows if (one.headings[0], row[0].partition(NOTE)[0]) not in measured]) for one in old]
    tables: dict[tuple[str, ...], Table] = {}
    for table in (*new, *kept):
        tables.setdefault((table.caption, *table.headings), replace(table, rows=[])).rows.extend(table.rows)
    return [table for table in tables.values() if table.rows]


def replace_section(name: str, title: str, content: str) -> None:
    """Replaces a generated section of the page, or appends it."""
    begin, text = BEGIN.format(name), PATH.read_text()
    if begin not in text:
        text += f"\n## {title}\n\n{begin}{END}"
    before, rest = text.split(begin)
    PATH.write_text(f"{before}{begin}{content}\n{END}{rest.split(END, 1)[1]}")
