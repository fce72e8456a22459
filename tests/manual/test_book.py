"""Builds the manual with mdBook, and checks the HTML: its sidebar, links and anchors, and the sections that the product names."""

import re
import subprocess
from collections import Counter
from functools import cache
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

import pytest

from manual.references import REPOSITORY, current_links, github_anchor, links_in, released_links

DOCS = REPOSITORY / "docs"
SOURCES = sorted(set(DOCS.rglob("*.md")) - {DOCS / "SUMMARY.md"})


class Page(HTMLParser):
    def __init__(self):
        super().__init__()
        self.ids = set()
        self.links = set()

    def handle_starttag(self, tag, attributes):
        for name, value in attributes:
            if name == "id":
                self.ids.add(value)
            elif name in ("href", "src") and tag != "base":
                self.links.add(value)


@cache
def parse(path: Path) -> Page:
    page = Page()
    page.feed(path.read_text())
    return page


def html_name(source: Path) -> str:
    return str(source.relative_to(DOCS).with_suffix(".html")).replace("README.html", "index.html")


def github_anchors(source: Path) -> set[str]:
    prose = re.sub(r"^ *```.*?^ *```", "", source.read_text(), flags=re.M | re.S)
    counts = Counter()
    anchors = set()
    for heading in re.findall(r"^#+ (.*)", prose, re.M):
        anchor = github_anchor(re.sub(r"\]\(.*?\)", "", heading))
        anchors.add(f"{anchor}-{counts[anchor]}" if counts[anchor] else anchor)
        counts[anchor] += 1
    return anchors


@pytest.fixture(scope="module")
def book(tmp_path_factory) -> Path:
    directory = tmp_path_factory.mktemp("book")
    command = [REPOSITORY / ".tools/mdbook/bin/mdbook", "build", DOCS, "--dest-dir", directory]
    built = subprocess.run(command, capture_output=True, text=True)

    assert built.returncode == 0, built.stderr
    # For example a <placeholder> outside backticks, which a browser would hide.
    assert not re.search("WARN|ERROR", built.stderr), built.stderr
    return directory


def test_every_page_is_in_the_sidebar(book):
    sidebar = parse(book / "toc.html").links
    missing = [str(source.relative_to(DOCS)) for source in SOURCES if html_name(source) not in sidebar]
    assert not missing, "docs/SUMMARY.md lacks:\n" + "\n".join(missing)


def test_every_link_and_image_has_its_target(book):
    broken = []
    for path in sorted(book.rglob("*.html")):
        for link in sorted(parse(path).links):
            url = urlsplit(link)
            if url.scheme:
                continue

            target = (path.parent / unquote(url.path)).resolve() if url.path else path
            if not target.is_file() or not target.is_relative_to(book):
                broken.append(f"{path.relative_to(book)}: no file {link}")
            elif url.fragment and unquote(url.fragment) not in parse(target).ids:
                broken.append(f"{path.relative_to(book)}: no anchor {link}")
    assert not broken, "\n".join(broken)


def test_every_heading_has_the_same_anchor_as_on_github(book):
    for source in SOURCES:
        assert github_anchors(source) - parse(book / html_name(source)).ids == set(), source


def test_search_covers_the_manual_but_not_the_contributors_pages_or_the_linked_files(book):
    [index] = book.glob("searchindex*.js")
    indexed = set(re.findall(r'"([\w./-]+\.html)#', index.read_text()))
    assert indexed == {html_name(source) for source in SOURCES if not source.is_relative_to(DOCS / "contributors")}


def test_every_design_decision_is_in_their_index(book):
    decisions = {path.with_suffix(".html").name for path in DOCS.glob("contributors/adr/2*.md")}
    assert decisions - parse(book / "contributors/adr/index.html").links == set()


@pytest.mark.parametrize("find_links", [released_links, current_links])
def test_the_sections_that_alerts_and_messages_name_exist(find_links):
    links = find_links()
    assert "docs/storage.md#disk-full" in links

    broken = []
    for link in sorted(links):
        page, _, anchor = link.partition("#")
        source = REPOSITORY / page
        if source not in SOURCES or (anchor and anchor not in github_anchors(source)):
            broken.append(link)
    assert not broken, "\n".join(broken)


@pytest.mark.parametrize("text", ["docs/a.md#add-it", "(docs/a.md, Add it)", r"docs/a.md, \"Add it\"", 'follow "Add it" in docs/a.md.'])
def test_a_section_is_found_by_its_anchor_or_its_title(text):
    assert links_in(text) == {"docs/a.md", "docs/a.md#add-it"}
