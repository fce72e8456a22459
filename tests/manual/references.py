"""Finds the pages and sections of the manual that the product names. As a script, it prints those that released-links.txt lacks."""

import re
from pathlib import Path

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[1]
SHIPPED = ("crates/*/src/**/*", "config/**/*", "deploy/**/*")
PAGE = r"(?P<page>docs/[\w/-]+\.md)"
SECTIONS = (
    PAGE + r"#(?P<section>[\w-]+)",  # docs/storage.md#disk-full
    PAGE + r', (?:\\?")?(?P<section>[A-Z][\w ]+)[\\")]',  # docs/kubernetes.md, "Add brokers"
    r'"(?P<section>[A-Z][\w ]+)\\?" in ' + PAGE,  # "Add brokers" in docs/kubernetes.md
)


def github_anchor(heading: str) -> str:
    return re.sub(r"[^\w-]", "", heading.strip().lower().replace(" ", "-"))


def released_links() -> set[str]:
    lines = (HERE / "released-links.txt").read_text().splitlines()
    return {line for line in lines if not line.startswith("#")}


def current_links() -> set[str]:
    links = set()
    for pattern in SHIPPED:
        for path in REPOSITORY.glob(pattern):
            if path.is_file():
                links |= links_in(path.read_text(errors="replace"))
    return links


def links_in(text: str) -> set[str]:
    # Users do not see the comments of Rust and JavaScript.
    text = "\n".join(line for line in text.splitlines() if "docs/" in line and not line.lstrip().startswith("//"))

    links = set(re.findall(PAGE, text))
    for pattern in SECTIONS:
        for match in re.finditer(pattern, text):
            links.add(f"{match['page']}#{github_anchor(match['section'])}")
    return links


if __name__ == "__main__":
    for link in sorted(current_links() - released_links()):
        print(link)
