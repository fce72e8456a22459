"""The console and the command line select the same records, and an export has all of them."""

import csv
import io
import json
from urllib.parse import urlencode

import pytest

from lib.archive import send
from lib.broker import wait_for
from lib.console import Console, console_of
from lib.console_cluster import SECONDS

SEVEN = 1_772_348_400_000  # 2026-03-01T07:00:00Z
MINUTE = 60_000
HOUR = {"since": "2026-03-01T06:00:00Z", "before": "2026-03-01T07:00:00Z"}
KEPT = {"retention.ms": "-1"}


@pytest.fixture(scope="module")
def console(shared_one_node) -> Console:
    return console_of(shared_one_node)


@pytest.fixture(scope="module")
def late(console) -> str:
    """Two records of the hour, of which one is far behind those of the next, and between the samples of a page."""
    topic = console.deployment.create_topic("late", config=KEPT)
    later = [("later", SEVEN + 6 * MINUTE)] * 2000
    for records in ([("first", SEVEN - 1), ("on the hour", SEVEN)], [*later, ("late", SEVEN - 5 * MINUTE), *later[:3]]):
        send(console.deployment, topic, [{"value": value, "timestamp": timestamp} for value, timestamp in records])
    return topic


@pytest.fixture(scope="module")
def browser(console):
    browser = console.browser()
    yield browser
    browser.close()


def get(console: Console, topic: str, **parameters) -> tuple[int, str]:
    status, _, text = console.request(f"/api/v1/topics/{topic}/messages?{urlencode(parameters)}")
    return status, text


def downloaded(console: Console, topic: str, **parameters) -> list[str]:
    status, text = get(console, topic, file="jsonl", order="oldest", **parameters)
    assert status == 200, text
    return [json.loads(line)["value"] for line in text.splitlines()]


def test_every_export_of_an_hour_has_its_late_records_and_not_the_next_hours_first(console, late):
    flags = ("--at", HOUR["since"], "--before", HOUR["before"])
    assert downloaded(console, late, **HOUR) == ["first", "late"]
    assert console.deployment.command("consume", late, *flags).splitlines() == ["first", "late"]
    assert json.loads(console.deployment.command("topics", "stats", late, *flags, "-o", "json"))["total"]["records"] == 2

    assert downloaded(console, late, until=SEVEN) == ["first", "on the hour", "late"]
    status, text = get(console, late, until="2026-03-01")
    assert status == 400
    assert "before=2026-03-02" in text


def test_a_page_says_that_it_has_stopped_and_can_read_on(console, late):
    stopped = json.loads(get(console, late, **HOUR)[1])
    assert (stopped["stopped_at_time"], stopped["found"]) == (True, 1)

    whole = json.loads(get(console, late, scan_to_end="true", **HOUR)[1])
    assert (whole["stopped_at_time"], whole["found"], whole["notes"]) == (False, 2, [])


def test_text_is_found_where_json_has_escaped_it(console):
    node = console.deployment
    topic = node.create_topic("escaped")
    escaped = json.dumps({"team": "équipe"})
    send(node, topic, [escaped, json.dumps({"team": "equipe"})])

    assert downloaded(console, topic, text="équipe") == [escaped]
    assert node.command("consume", topic, "-e", "--text", "équipe").splitlines() == [escaped]


def test_a_csv_has_decoded_keys_and_marks_what_it_cannot_decode(console):
    node = console.deployment
    topic = node.create_topic("framed")
    node.rest().register(f"{topic}-key", {"type": "string"}, "AVRO")
    assert node.run("produce", topic, "--key-schema", "--key-separator", "|", stdin='"ana"|{"n":1}\n').returncode == 0
    send(node, topic, [b"\0\0\0\x7f\x7f\x02", '{"n":2}'])

    status, text = get(console, topic, file="csv", order="oldest", where="n=1")
    assert status == 200
    match, undecodable = csv.DictReader(io.StringIO(text))
    assert (match["key"], match["problem"]) == ('"ana"', "")
    assert (undecodable["value"], undecodable["value_base64"]) == ("", "AAAAf38C")
    assert "schema" in undecodable["problem"]

    assert downloaded(console, topic, key="ana") == ['{"n":1}']
    assert node.command("consume", topic, "-e", "--decode", "--key", "ana").splitlines() == ['{"n":1}']


def test_a_download_has_the_filter_that_is_typed(console, late, browser):
    browser.open(f"/topics/{late}/messages?text=first&limit=10")
    browser.fill("input[name=text]", "later")

    link = browser.getAttribute("#downloads >> text=CSV", "href")
    rows = csv.DictReader(io.StringIO(console.request(link[link.index("/topics/") :])[2]))
    assert [row["value"] for row in rows] == ["later"] * 2003


def test_follow_keeps_a_mark_where_it_has_dropped_records(console, browser):
    node = console.deployment
    topic = node.create_topic("burst")
    browser.open(f"/topics/{topic}/messages?limit=10")
    send(node, topic, [f"burst {number}" for number in range(30)])
    browser.click("#follow")
    wait_for(lambda: "burst 29" in browser.text(), SECONDS, browser.text)

    send(node, topic, ["afterwards"])
    wait_for(lambda: "afterwards" in browser.text(), SECONDS, browser.text)
    assert "some are not shown here" in browser.text(".records .gap")

    link = browser.getAttribute(".gap a", "href")
    assert "burst 19" in browser.open(link[link.index("/topics/") :])
