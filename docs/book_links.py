"""An mdBook preprocessor that makes links written for GitHub work in the book.

A README.md becomes its directory's index page. A file or directory outside docs/ that a page links to becomes a page under
repository/, so the book works offline and shows the files of the commit that it was built from.
The design decisions come from their index, so that they are listed only once.
"""

import json
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

DOCS = Path(__file__).resolve().parent
REPOSITORY = DOCS.parent
APPENDIX = "Linked files"
DECISIONS = DOCS / "contributors/adr/README.md"
# A fenced code block, which stays as it is, or the path of a relative link or image.
LINK = re.compile(r'^ *```.*?^ *```|(?P<start>\]\(|\b(?:src|href)=")(?P<path>[^\s:#)"]+)(?=[#)"])', re.MULTILINE | re.DOTALL)

Json = dict[str, Any]


def main() -> None:
    if sys.argv[1:2] == ["supports"]:
        return
    _, book = json.load(sys.stdin.buffer)

    linked: set[Path] = set()
    for chapter in chapters(book["items"]):
        source = DOCS / chapter["path"]
        if source == DECISIONS:
            chapter["sub_items"] = decisions(chapter)
        chapter["path"] = str(book_path(source))
        chapter["content"] = rewrite_links(chapter["content"], source, linked)

    book["items"] += ["Separator", appendix(linked)]
    json.dump(book, sys.stdout)


def chapters(items: list[Any]) -> Iterator[Json]:
    for item in items:
        if "Chapter" in item:
            if item["Chapter"]["path"]:
                yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def decisions(index: Json) -> list[Json]:
    children = []
    for number, (title, name) in enumerate(re.findall(r"^- \[(.+)\]\((.+\.md)\)$", index["content"], re.MULTILINE), start=1):
        source = DECISIONS.with_name(name)
        children.append(new_chapter(title, book_path(source), source.read_text(encoding="utf-8"), [*index["number"], number], []))
    return children


def book_path(source: Path) -> Path:
    """Where a file or directory of the repository is in the book."""
    if not source.is_relative_to(DOCS):
        return Path("repository", str(source.relative_to(REPOSITORY)).removesuffix(".md") + ".md")

    path = source.relative_to(DOCS)
    if source.is_dir():
        return path / "index.md"
    if path.name == "README.md":
        return path.with_name("index.md")
    return path


def rewrite_links(text: str, source: Path, linked: set[Path]) -> str:
    """Points the links of a page into the book, and adds their targets outside docs/ to `linked`."""

    def rewrite(match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]

        target = (source.parent / match["path"]).resolve()
        if not target.exists() or not target.is_relative_to(REPOSITORY):
            # tests/manual reports all broken links together.
            return match[0]

        if not target.is_relative_to(DOCS):
            linked.add(target)
        return match["start"] + os.path.relpath(book_path(target), book_path(source).parent)

    return LINK.sub(rewrite, text)


def appendix(linked: set[Path]) -> Json:
    # These pages can link to further files.
    pages: dict[Path, str] = {}
    while missing := linked - pages.keys():
        for source in missing:
            pages[source] = page_of(source, linked)

    index = f"# {APPENDIX}\n\nThe files of the repository that the manual links to.\n\n"
    children = []
    for number, source in enumerate(sorted(pages), start=1):
        name = str(source.relative_to(REPOSITORY))
        index += f"- [{name}](../{book_path(source)})\n"
        children.append(new_chapter(name, book_path(source), pages[source], [0, number], []))
    return new_chapter(APPENDIX, Path("repository/index.md"), index, [0], children)


def page_of(source: Path, linked: set[Path]) -> str:
    title = f"# `{source.relative_to(REPOSITORY)}`\n\n"
    if source.is_dir():
        # Subdirectories get no link, or one link could pull in the whole repository.
        lines = [f"- {path.name}/" if path.is_dir() else f"- [{path.name}]({source.name}/{path.name})" for path in sorted(source.iterdir())]
        return rewrite_links(title + "\n".join(lines), source, linked)

    text = source.read_text(encoding="utf-8", errors="replace")
    if source.suffix == ".md":
        return rewrite_links(text, source, linked)

    # The fence is longer than any that a doc comment has.
    return f"{title}``````{source.suffix.removeprefix('.') or 'text'}\n{text.rstrip()}\n``````\n"


def new_chapter(name: str, path: Path, content: str, number: list[int], children: list[Json]) -> Json:
    """The sidebar nests chapters by the length of their number."""
    paths = {"path": str(path), "source_path": str(path)}
    return {"Chapter": {"name": name, "content": content, "number": number, "sub_items": children, "parent_names": [], **paths}}


if __name__ == "__main__":
    main()
