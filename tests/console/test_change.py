"""What people change in the console, in a real browser: each change shows first what it does."""

import functools
import json
import re
import urllib.parse

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from lib.broker import wait_for
from lib.console import console_of
from lib.console_cluster import SECONDS


@pytest.fixture(scope="module")
def served(console):
    console.degrade()
    return console


@pytest.fixture(scope="module")
def chromium(served):
    browser = served.browser()
    yield browser
    browser.close()


@pytest.fixture
def browser(chromium):
    yield chromium
    assert chromium.troubles() == []


def post(console, path: str, body, **headers):
    """JSON for a dict, a form for a text."""
    is_json = isinstance(body, dict)
    data = json.dumps(body) if is_json else body
    kind = "application/json" if is_json else "application/x-www-form-urlencoded"
    status, _, text = console.request(path, data.encode(), {"Content-Type": kind, **headers})
    return status, json.loads(text) if is_json else text


def create(browser, name: str, **fields) -> None:
    browser.open("/create-topic")
    browser.fill("#name", name)
    for field, value in fields.items():
        browser.fill(f"#{field}", value)
    browser.click("main button")
    browser.click("text=Create the topic")
    assert browser.url().endswith(f"/topics/{name}"), browser.text()
    # Other brokers open their partitions a moment later.
    wait_for(lambda: "Partial result" not in browser.text(), SECONDS, browser.text)


def send(browser, topic: str, value: str, key: str = "") -> None:
    browser.open(f"/topics/{topic}/send")
    browser.fill("#value", value)
    browser.fill("#key", key)
    browser.click("main button")
    assert "One record for partition" in browser.text()
    browser.click("text=Produce the record")


def test_a_topic_is_created_and_its_first_record_seen(browser, served):
    browser.open("/topics")
    browser.click("text=Create a topic")
    browser.fill("#name", "no such name!")
    browser.fill("#partitions", "3")
    browser.click("main button")
    text = browser.text()
    assert "no such name!" in text or browser.inputValue("#name") == "no such name!", text
    assert browser.inputValue("#partitions") == "3"
    browser.fill("#name", "first")
    browser.fill("#configuration", "retention.ms=7d")
    browser.click("main button")
    assert f"Partitions: 3, replication factor: {served.deployment.replication_factor}." in browser.text() and "604800000 (7d)" in browser.text()
    assert "first" not in AdminClient(served.client()).list_topics(timeout=SECONDS).topics
    browser.click("text=Create the topic")
    assert "retention.ms" in browser.text()
    send(browser, "first", '{"n": 12345678901234567890}', "k")
    assert "12345678901234567890" in browser.text() and browser.url().endswith("/topics/first/messages")


def test_a_configuration_shows_what_it_deletes(browser):
    create(browser, "short")
    send(browser, "short", "x")
    browser.open("/topics/short/configuration")
    field = "[name='key.retention.ms']"
    assert "Default: 7\xa0d" in browser.text(f".keys > div:has({field})") and "Whether backups have the topic's records" in browser.text()
    assert browser.inputValue(field) == "" and browser.audit() == []
    browser.fill(field, "0")
    browser.click("main button")
    text = browser.text()
    assert "retention.ms: 604800000 (7d) → 0" in text and "The new retention deletes up to 1 record " in text, text
    browser.click("text=Change the configuration")
    assert "Nothing was changed" not in browser.text(), "the browser asks for the name"
    browser.fill("#confirm", "short")
    browser.click("text=Change the configuration")
    assert browser.url().endswith("/topics/short")
    browser.open("/topics/short/configuration")
    assert browser.inputValue(field) == "0"
    browser.click("main button")
    assert "Nothing changes" in browser.text()
    browser.fill(field, "never")
    browser.click("main button")
    assert browser.inputValue(field) == "never" and "retention.ms" in browser.text("p.warning")
    browser.fill(field, "")
    browser.click("main button")
    assert "retention.ms: 0 → 604800000 (7d), the default" in browser.text()
    browser.click("text=Back to the form")
    assert browser.inputValue(field) == ""
    browser.click("main button")
    browser.click("text=Change the configuration")
    assert "7\xa0d" in browser.text(".figure:has-text('Retention')")


def test_deleting_asks_for_the_name(browser):
    create(browser, "gone")
    browser.click("text=Delete")
    browser.click("main button")
    assert "Deleting topic gone deletes 0 records." in browser.text()
    browser.fill("#confirm", "other")
    browser.click("text=Delete the topic")
    assert "Nothing was changed" in browser.text()
    browser.fill("#confirm", "gone")
    browser.click("text=Delete the topic")
    assert browser.url().endswith("/topics") and "gone" not in browser.text()
    assert "no such topic" in browser.open("/topics/gone", 404)


def test_a_group_is_moved_and_moved_back(browser, served):
    create(browser, "read", partitions="1")
    for number in range(5):
        send(browser, "read", str(number))
    settings = {**served.client(), "group.id": "readers", "enable.auto.commit": False}
    consumer = Consumer(settings)
    consumer.commit(offsets=[TopicPartition("read", 0, 4)], asynchronous=False)
    browser.open("/groups/readers/offsets")
    browser.check("[value=by]")
    browser.fill("[name=by]", "-3")
    browser.click("main button")
    assert "3 consumed again" in browser.text(), browser.text()

    def committed() -> int:
        (position,) = consumer.committed([TopicPartition("read", 0)], SECONDS)
        return position.offset

    assert committed() == 4
    browser.click("button:text('Reset offsets')")
    assert committed() == 1
    browser.click("text=Undo")
    browser.click("button:text('Reset offsets')")
    assert committed() == 4
    consumer.subscribe(["read"])
    wait_for(lambda: consumer.poll(0.1) or consumer.assignment(), SECONDS, "the consumer has joined")
    browser.open("/groups/readers/offsets")
    browser.check("[value=earliest]")
    browser.click("main button")
    assert "Stop its consumers, and try again" in browser.text()
    consumer.close()


def test_what_was_typed_can_be_changed(browser):
    create(browser, "typed")
    browser.open("/topics/typed/send")
    browser.fill("#key", "first")
    browser.fill("#value", " two\nlines ")
    browser.click("main button")
    browser.waitForSelector("text=Produce the record")
    browser.goBack()
    assert browser.inputValue("#key") == "first"
    browser.click("main button")
    browser.click("text=Back to the form")
    assert (browser.inputValue("#key"), browser.inputValue("#value")) == ("first", " two\nlines ")


def test_a_record_that_does_not_fit_is_not_said_to_be_there(browser):
    browser.open("/register-schema")
    browser.fill("#subject", "strict-value")
    browser.fill("#schema", '{"required": ["id"]}')
    browser.click("main button")
    browser.click("text=Register the schema")
    assert browser.url().endswith("/schemas/strict-value"), browser.text()
    create(browser, "strict", configuration="hanzo.validation=dead_letter")
    browser.open("/topics/strict/send")
    browser.fill("#value", "{}")
    browser.click("main button")
    assert "does not match schema" in browser.text() and '"id" is a required property' in browser.text(), browser.text()
    browser.selectOption("#format", "text")
    browser.click("main button")
    assert "does not match schema" in browser.text() and browser.inputValue("#format") == "text", browser.text()


def test_dead_letters_go_back(browser, served):
    ask = functools.partial(post, served)
    ask("/api/v1/topics", {"name": "judged", "execute": True})
    ask("/api/v1/schemas/judged-value/register", {"schema": '{"required": ["id"]}', "execute": True})
    ask("/api/v1/topics/judged/configuration", {"configuration": {"hanzo.validation": "dead_letter", "hanzo.dead.letter.topic": "judged.dlq"}, "execute": True})
    served.deployment.sync()
    producer = Producer(served.client())
    for value in ("{}", '{"id": 1}', "{}"):
        producer.produce("judged", value)
    assert producer.flush(SECONDS) == 0
    ask("/api/v1/topics/judged/configuration", {"configuration": {"hanzo.validation": "off"}, "execute": True})
    served.deployment.sync()
    browser.open("/dead-letters")
    browser.click("text=judged.dlq")
    assert "id" in browser.text("tbody"), browser.text()
    browser.click(".actions >> text=Replay")
    browser.click("main button")
    assert "2 dead letters will be replayed" in browser.text(), browser.text()
    browser.click("button:text('Replay dead letters')")
    assert "Replayed 2 of 2 dead letters" in browser.text(), browser.text()
    wait_for(lambda: any("replay of topic judged.dlq records=2" in line for line in served.node.log_lines()), 30, "the replay is audited")
    found = browser.open("/topics/judged/messages")
    assert browser.content().count('<tr class="record"') == 3, found
    status, answer = ask("/api/v1/dead-letters/judged.dlq/replay", {"execute": True})
    assert status == 400 and "already replayed" in answer["error"], answer


def test_json_changes_what_the_pages_change(served):
    wanted = {"name": "by-json", "partitions": 2, "configuration": {"retention.ms": "1h"}}
    status, effect = post(served, "/api/v1/topics", wanted)
    assert (status, effect["is_done"]) == (200, False)
    assert post(served, "/api/v1/topics", {**wanted, "execute": True})[1]["is_done"]
    status, answer = post(served, "/api/v1/topics", {**wanted, "execute": True})
    assert status == 400 and "exists" in answer["error"], answer
    assert post(served, "/api/v1/topics/by-json/send", {"value": "x", "execute": True})[0] == 200
    status, answer = post(served, "/api/v1/topics/by-json/delete", {"execute": True})
    assert status == 400 and "type the name by-json" in answer["error"], answer
    assert post(served, "/api/v1/topics/by-json/delete", {"execute": True, "confirm": "by-json"})[0] == 200
    assert post(served, "/api/v1/cluster", {})[0] == 405
    assert post(served, "/api/v1/topics", "{", **{"Content-Type": "application/json"})[0] == 400
    assert post(served, "/api/v1/topics", "name=x")[0] == 415
    status, answer = post(served, "/api/v1/topics", {"name": "odd", "partitons": 7, "execute": True})
    assert status == 400 and "Unknown parameter partitons" in answer["error"], answer
    status, answer = post(served, "/api/v1/topics/__consumer_offsets/delete", {"execute": True, "confirm": "__consumer_offsets"})
    assert status == 400, answer


def test_other_sites_change_nothing(served):
    form = urllib.parse.urlencode({"name": "evil", "execute": "yes"})
    assert post(served, "/topics", form)[0] == 403
    page = served.request("/create-topic")[2]
    key = re.search(r'name="form_key" value="(\w+)"', page).group(1)
    form += f"&form_key={key}"
    own = served.url
    for headers in [{"Origin": "http://evil.example"}, {"Origin": "null"}, {"Origin": own, "Sec-Fetch-Site": "cross-site"}]:
        assert post(served, "/topics", form, **headers)[0] == 403, headers
    assert "evil" not in AdminClient(served.client()).list_topics(timeout=SECONDS).topics
    assert post(served, "/topics", form, Origin=own)[0] == 200


def test_a_console_that_only_shows(own_deployment):
    deployment = own_deployment({"hanzo.console": "read-only"})
    deployment.start()
    status, answer = post(console_of(deployment), "/api/v1/topics", {"name": "a", "execute": True})
    assert status == 403 and "read-only" in answer["error"]
