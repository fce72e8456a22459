"""Searching, following, reading and taking away the records of a topic, as people do it in a browser and scripts over HTTP."""

import csv
import io
import json
import time
import urllib.parse
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

from lib.broker import wait_for
from lib.console import check_layout
from lib.console_cluster import SECONDS

HOUR = 3_600_000
# Larger than what a browser counts to.
LARGE = 9_007_199_254_740_993
MANY = 150_000
# Timestamps are relative to the fixture `now`.
ORDERS = [
    {"value": '{"team_id": 7, "items": [{"price": 3}]}', "key": "a", "timestamp": -3 * HOUR},
    {"value": '{"team_id": 8, "items": []}', "key": "b", "timestamp": -2 * HOUR, "headers": {"source": "app", "n": "1"}},
    {"value": "plain <b>text</b> café", "key": "a", "timestamp": -HOUR, "headers": {"source": "job"}},
    {"value": "=HYPERLINK(1)", "timestamp": 0},
]
# A path that walks through these again and again takes its time.
NESTED = "[" * 100 + "]" * 100
SLOW = "$..*..*..*=1"
MEASURE = 'syntax = "proto3"; message Measure { int64 id = 1; string unit = 2; }'
READING = """{"type": "record", "name": "Reading", "fields": [{"name": "id", "type": "long"}, {"name": "note", "type": ["null", "string"]}]}"""


@pytest.fixture(scope="module")
def now(console) -> int:
    """Not the time of the import: in a full run that is half an hour ago, and searches such as `since=90m` go by the clock."""
    return int(time.time() * 1000)


@pytest.fixture(scope="module")
def filled(console, now):
    settings = console.client()
    topics = [("orders", 1), ("many", 3), ("readings", 1), ("measures", 1), ("nested", 1), ("mixed", 1), ("large", 2), ("live", 2), ("empty", 1)]
    admin = AdminClient(settings)
    for created in admin.create_topics([NewTopic(name, partitions) for name, partitions in topics]).values():
        created.result(SECONDS)
    console.deployment.sync()
    producer = Producer({**settings, "queue.buffering.max.messages": 2 * MANY, "compression.type": "none", "enable.idempotence": True})
    for order in ORDERS:
        producer.produce("orders", **order | {"timestamp": now + order["timestamp"]})
        producer.flush(SECONDS)
    producer.produce("many", "a needle", partition=1)
    producer.flush(SECONDS)
    for number in range(MANY):
        producer.produce("many", f"hay {number} {'x' * 90}", partition=number % 3)
    for block in range(20):
        for _ in range(100):
            producer.produce("mixed", "x" * 1000, timestamp=now - block % 2 * 3 * HOUR)
        producer.flush(SECONDS)
    for number in range(60):
        producer.produce("large", "x" * 700_000, partition=number % 2)
    producer.flush(SECONDS)
    for _ in range(5000):
        producer.produce("nested", NESTED)
    registry = SchemaRegistryClient(console.deployment.registry_client())
    registry.register_schema("readings-value", Schema(READING, "AVRO"))
    serialize = AvroSerializer(registry, READING, conf={"auto.register.schemas": False})
    for note in ["first", None]:
        producer.produce("readings", serialize({"id": LARGE, "note": note}, SerializationContext("readings", MessageField.VALUE)))
    measure = registry.register_schema("measures-value", Schema(MEASURE, "PROTOBUF"))
    # The first message of the schema: field 1 is 300, field 2 is "kg".
    producer.produce("measures", b"\0" + measure.to_bytes(4, "big") + b"\0" + b"\x08\xac\x02\x12\x02kg")
    assert producer.flush(SECONDS) == 0
    console.degrade()
    return console


@pytest.fixture(scope="module")
def chromium(filled):
    browser = filled.browser()
    yield browser
    browser.close()


@pytest.fixture
def browser(chromium):
    yield chromium
    assert chromium.complaints() == []


def get(console, path: str, **parameters):
    """Status, headers and text."""
    return console.request(f"{path}?{urllib.parse.urlencode(parameters, doseq=True)}")


def search(console, topic: str, **parameters) -> dict:
    status, _, text = get(console, f"/api/v1/topics/{topic}/messages", **parameters)
    assert status == 200, text
    return json.loads(text)


@pytest.mark.parametrize(
    ("parameters", "expected"),
    [
        ({"text": "team_id"}, [1, 0]),
        ({"text": "café"}, [2]),
        ({"key": "a"}, [2, 0]),
        ({"header": "source"}, [2, 1]),
        ({"header": "source=app"}, [1]),
        ({"where": "team_id=7"}, [0]),
        ({"where": ["$.items[?@.price > 2]", "team_id"]}, [0]),
        ({"since": "90m"}, [3, 2]),
        ({"until": "90m"}, [1, 0]),
        ({"since": "150m", "until": "30m"}, [2, 1]),
        ({"since": -2 * HOUR, "key": "b"}, [1]),
        ({"since": "1m", "text": "team"}, []),
        ({"from": "1"}, [1, 0]),
    ],
)
def test_records_are_found_by_what_they_have(filled, now, parameters, expected):
    if isinstance(parameters.get("since"), int):
        parameters = parameters | {"since": now + parameters["since"]}
    found = search(filled, "orders", **parameters)
    assert [record["offset"] for record in found["records"]] == expected
    assert found["cursor"] is None and found["notes"] == []


def test_old_records_that_were_sent_again_are_found(filled):
    """Times that go up and down leave no part of the log out."""
    assert len(get(filled, "/topics/mixed/messages", until="2h", file="jsonl")[2].splitlines()) == 1000
    assert len(get(filled, "/topics/mixed/messages", since="2h", file="jsonl")[2].splitlines()) == 1000


@pytest.mark.timing
def test_a_search_goes_through_everything_in_pieces(filled):
    """Each piece is short, none looks at a record twice, and other pages do not wait."""
    found, looked, cursor, pieces = [], 0, "", 0
    while cursor is not None:
        began = time.monotonic()
        piece = search(filled, "many", text="needle", cursor=cursor)
        assert time.monotonic() - began < 5
        assert piece["looked"] + piece["left"] == MANY + 1 and piece["looked"] > looked
        found += [(record["partition"], record["offset"]) for record in piece["records"]]
        looked, cursor, pieces = piece["looked"], piece["cursor"], pieces + 1
    assert (found, looked) == ([(1, 0)], MANY + 1), pieces


def test_every_record_of_several_partitions_can_be_reached(filled):
    offsets, cursor = [], ""
    for _ in range(4):
        page = search(filled, "many", limit=500, cursor=cursor)
        offsets += [(record["partition"], record["offset"]) for record in page["records"]]
        cursor = page["cursor"]
    assert len(set(offsets)) == 2000
    for partition in range(3):
        mine = [offset for number, offset in offsets if number == partition]
        assert mine == list(range(mine[0], mine[0] - len(mine), -1)), partition


def test_the_page_searches_on_by_itself_and_says_how_far_it_is(browser):
    text = browser.open("/topics/many/messages?text=needle&limit=10")
    wait_for(lambda: "Search complete" in browser.text(), SECONDS, browser.text)
    text = browser.text()
    assert "1 found." in text and "150,001 records scanned" in text and "a needle" in text, text
    assert not browser.isVisible("#stop")
    browser.fill("input[name=text]", "no such thing")
    browser.key("Enter")
    wait_for(lambda: "Nothing found." in browser.text(), SECONDS, browser.text)
    assert browser.inputValue("input[name=text]") == "no such thing"
    assert browser.url().endswith("/topics/many/messages?text=no+such+thing&limit=10")


def test_a_search_can_be_stopped_and_go_on(browser):
    browser.open("/topics/nested/messages?" + urllib.parse.urlencode({"where": SLOW}))
    browser.click("#stop")
    wait_for(lambda: "Stopped." in browser.text(), SECONDS, browser.text)
    text = browser.text()
    assert "Nothing found yet" in text and "are left" in text, text
    browser.waitForTimeout(2000)
    assert browser.text() == text
    browser.click("#go-on")
    wait_for(lambda: browser.text("#progress") not in text, SECONDS, browser.text)
    browser.click("#stop")


def test_what_cannot_be_understood_is_told_beside_its_field(browser, filled):
    browser.open("/topics/orders/messages?key=a")
    browser.fill("input[name=where]", "$[<b>")
    browser.fill("input[name=since]", "yesterday")
    browser.key("Enter")
    wait_for(lambda: "since=yesterday" in browser.url(), SECONDS, browser.url)
    browser.waitForLoadState()
    assert "write a path such as" in browser.text("[data-field=where]")
    assert "'yesterday' is not a time" in browser.text("[data-field=since]")
    typed = [browser.inputValue(f"input[name={name}]") for name in ["where", "since", "key"]]
    assert typed == ["$[<b>", "yesterday", "a"]
    status, _, text = get(filled, "/api/v1/topics/orders/messages", until="soon", partition="9")
    assert status == 400 and {fault["field"] for fault in json.loads(text)["faults"]} == {"until", "partition"}, text


def test_new_records_arrive_at_the_top_until_somebody_stops(browser, filled):
    producer = Producer(filled.client())

    def send(value: str, partition: int):
        producer.produce("live", value, partition=partition)
        assert producer.flush(SECONDS) == 0

    browser.open("/topics/live/messages?text=wanted")
    browser.click("#follow")
    for number, value in enumerate(["wanted 1", "other", "wanted 2"]):
        send(value, number % 2)
    wait_for(lambda: "2 new" in browser.text(), SECONDS, browser.text)
    text = browser.text(".records")
    assert text.index("wanted 2") < text.index("wanted 1") and "other" not in text, text
    browser.key("f")
    assert browser.text("#follow") == "Follow"
    send("wanted 3", 0)
    browser.waitForTimeout(2500)
    assert "wanted 3" not in browser.text()


def test_times_are_in_the_zone_of_the_reader(filled, now, monkeypatch):
    monkeypatch.setenv("TZ", "Asia/Kolkata")
    browser = filled.browser()
    try:
        browser.open("/topics/orders/messages?key=b")
        shown = browser.text(".record time")
        assert shown == datetime.fromtimestamp((now + ORDERS[1]["timestamp"]) / 1000, ZoneInfo("Asia/Kolkata")).isoformat(" ", "seconds")[:-6]
        browser.fill("input[name=since]", shown)
        browser.key("Enter")
        wait_for(lambda: "since=" in browser.url(), SECONDS, browser.url)
        browser.waitForLoadState()
        assert "1 found." in browser.text() and "%2B05%3A30" in browser.url(), browser.text()
    finally:
        browser.close()


def test_avro_is_read_by_its_schema(browser, filled):
    text = browser.open("/topics/readings/messages")
    assert f'{{"id":{LARGE},"note":"first"}}' in text and "Avro" in text, text
    browser.key("v")
    wait_for(lambda: "as=json" in browser.url(), SECONDS, browser.url)
    browser.waitForLoadState()
    assert f'{{\n  "id": {LARGE},\n  "note": "first"\n}}' in browser.text()
    assert "00000000" not in browser.text() and "00000000" in browser.open("/topics/readings/messages?as=hex")
    assert browser.text(".record .label") == "hex"
    found = search(filled, "readings", where=f"id={LARGE}", limit=1)["records"]
    assert [record["value"]["text"] for record in found] == [f'{{"id":{LARGE},"note":null}}']


def test_protobuf_is_read_by_its_schema(browser):
    text = browser.open("/topics/measures/messages?where=id%3D300")
    assert '{"id":300,"unit":"kg"}' in text and "Protobuf" in text, text


@pytest.mark.parametrize("is_plain_http", [False, True])
def test_a_value_can_be_copied(browser, is_plain_http):
    browser.open(f"/topics/orders/messages?text={'HYPERLINK' if is_plain_http else 'plain'}")
    if is_plain_http:
        browser.evaluate('void Object.defineProperty(navigator, "clipboard", { value: undefined })')
    # The label changes for only a moment, so the page records it.
    browser.evaluate("""{
        const button = document.querySelector(".copy-value");
        new MutationObserver(() => (window.label ??= button.textContent)).observe(button, { childList: true });
    }""")
    browser.click(".copy-value")
    assert wait_for(lambda: browser.evaluate("window.label ?? null"), SECONDS, "the button's label changes") == "Copied"
    browser.fill("input[name=key]", "")
    browser.focus("input[name=key]")
    browser.key("Control+V")
    assert browser.inputValue("input[name=key]") == ORDERS[3 if is_plain_http else 2]["value"]


def test_what_is_found_can_be_taken_away(filled):
    """As `consume --format json` prints it, and as a table in which nothing is a formula."""
    status, headers, text = get(filled, "/topics/orders/messages", file="jsonl")
    assert (status, headers["Content-Disposition"]) == (200, 'attachment; filename="orders.jsonl"')
    printed = filled.deployment.command("consume", "orders", "--from-beginning", "--exit-at-end", "--format", "json")
    assert text.splitlines() == printed.splitlines()[::-1]
    _, headers, text = get(filled, "/topics/orders/messages", file="csv", since="4h")
    assert headers["Content-Disposition"] == 'attachment; filename="orders.csv"' and text.startswith("\ufeff")
    rows = list(csv.DictReader(io.StringIO(text[1:])))
    assert [row["value"] for row in rows] == ["'=HYPERLINK(1)"] + [order["value"] for order in ORDERS[2::-1]]
    text = get(filled, "/topics/orders/messages", file="csv", since="4h", columns="team_id")[2]
    assert [row["team_id"] for row in csv.DictReader(io.StringIO(text[1:]))] == ["", "", "8", "7"]
    lines = get(filled, "/api/v1/topics/many/messages", file="jsonl", text="hay 1", limit=25_000)[2].splitlines()
    values = {json.loads(line)["value"] for line in lines}
    assert len(lines) == len(values) == 25_000 and all(value.startswith("hay 1") for value in values)


def test_a_file_of_large_records_has_each_of_them_once(filled):
    """A piece ends where it has enough bytes, whatever was found beyond."""
    records = map(json.loads, get(filled, "/topics/large/messages", file="jsonl")[2].splitlines())
    assert sorted((record["partition"], record["offset"]) for record in records) == [(partition, offset) for partition in range(2) for offset in range(30)]


def test_it_works_without_the_script(filled):
    page = get(filled, "/topics/many/messages", limit=10)[2]
    assert "Older →" in page and "hay 149999" in page
    page = get(filled, "/topics/many/messages", text="hay 7", limit=10)[2]
    counts = [page.count('<tr class="record"')]
    # A page whose second of searching ran out has fewer records.
    while len(counts) < 20 and counts.count(10) < 2:
        address = page.split('id="go-on" href="')[1].split('"')[0].replace("&amp;", "&")
        path, _, query = address.partition("?")
        page = get(filled, path, **dict(urllib.parse.parse_qsl(query)))[2]
        counts.append(page.count('<tr class="record"'))
    assert f">{sum(counts)} found so far" in page and counts.count(10) == 2, counts


@pytest.mark.parametrize("page", ["orders/messages?where=%24%5B", "readings/messages?as=json", "orders/messages?partition=0&from=0&limit=1", "empty/messages"])
def test_it_fits_every_window_and_can_be_read(browser, filled, page):
    browser.open(f"/topics/{page}")
    check_layout(browser, filled)
