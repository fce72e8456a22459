"""The programs of docs/quickstart.md and then the console, on the unoptimised binary, whose stack frames are the largest."""

import html
import re
import textwrap
import urllib.request

from smoke.clients import SECONDS

from lib.broker import REPOSITORY


def visit_console(url: str) -> set[str]:
    """Follows every link from the overview, once for each path. An error status raises."""
    visited = set()
    links = ["/"]
    while links:
        link = links.pop(0)
        path = link.partition("?")[0]
        if path in visited:
            continue
        visited.add(path)
        with urllib.request.urlopen(url + link, timeout=SECONDS) as response:
            links += map(html.unescape, re.findall(r'<a [^>]*href="(/[^"#]*)', response.read().decode()))
    return visited


def test_the_quick_start_and_the_console(node, capsys):
    page = (REPOSITORY / "docs" / "quickstart.md").read_text()
    node.create_topic("orders", 3)
    for program in re.findall(r"\.py`:\n\n((?: {7}.*\n|\n)+)", page):
        # A busy machine may need longer than a reader would wait.
        patient = re.sub(r"(flush\(|timeout=)\d+", rf"\g<1>{SECONDS}", textwrap.dedent(program))
        exec(patient.replace("localhost:9092", node.bootstrap), {})
    assert capsys.readouterr().out.splitlines() == ["not delivered: 0", "0 0 order 0", "0 1 order 1", "0 2 order 2"]

    [broker] = node.brokers
    assert visit_console(node.http_url(broker)) > {"/topics/orders/messages", "/groups/billing", "/schemas", "/cluster"}
