"""Groups that have not committed yet, pending dead letters, and the width of a topic's newest values."""

from contextlib import closing

import pytest
from confluent_kafka import Consumer

from lib.broker import wait_for
from lib.console import check_layout, console_of
from lib.console_cluster import SECONDS, api, append, commit, place


def complete(rest, path: str) -> dict:
    """On a busy machine a slow broker is reported as missing."""

    def get() -> dict | None:
        body = rest.get(path)
        return None if body["missing"] else body

    return wait_for(get, SECONDS, f"{path} is complete")


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_member_that_has_not_committed_is_a_reader(production, topic_name, protocol):
    topic = production.create_topic(topic_name(), 2)
    group = f"new-{protocol}"
    commit(production, "earlier", topic, {0: 0})
    append(production, topic, 0, [b"value"])
    coordinator = production.coordinator(group)
    broker = next(number for number in production.running() if number != coordinator)
    rest = api(production, broker)
    user = production.new_user()
    production.allow(user, "--operation", "Describe", "--topic", topic)

    def readers() -> list[tuple]:
        return [(row["group"], row["partitions"], row["unknown_partitions"]) for row in complete(rest, f"/topics/{topic}")["readers"]]

    def is_previewed() -> bool:
        warnings = rest.ask("POST", f"/topics/{topic}/delete", {})[1]["warnings"]
        return f"These groups consume it, and may have unread records: {group}." in warnings

    settings = {"group.id": group, "group.protocol": protocol, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    with closing(Consumer(production.client() | settings)) as consumer:
        consumer.subscribe([topic])
        assert consumer.poll(SECONDS).value() == b"value"

        assert readers() == [("earlier", 1, 0), (group, 0, 2)]
        assert [row["groups"] for row in complete(rest, f"/topics?q={topic}")["rows"]] == [2]
        assert api(production, broker, user).get(f"/topics/{topic}")["readers"] == []
        wait_for(is_previewed, SECONDS, "the console's preview names the group")
        wait_for(lambda: group in production.run("topics", "delete", topic, "--dry-run").stderr, SECONDS, "the command names it")

        consumer.commit(asynchronous=False)
        assert readers() == [("earlier", 1, 0), (group, 1, 0)]


def test_the_list_counts_pending_dead_letters(production):
    letters = place(production, "letters", [[1, 2]], {"errors.deadletterqueue.group.enable": "true"})
    for source in ("first", "second"):
        production.create_topic(source)
    user = production.new_user()
    production.allow(user, "--operation", "Describe", "--topic", letters)

    def add(source: str, count: int) -> None:
        done = production.run("produce", letters, "--header", f"dead_letter.topic={source}", stdin="{}\n" * count)
        assert done.returncode == 0, done.stderr

    def expect(pending: int | None, viewer: str = "admin", is_upper_bound: bool = False) -> None:
        def listed() -> tuple:
            [row] = api(production, 4, viewer).get(f"/dead-letters?q={letters}")["rows"]
            return row["pending"], row["is_pending_upper_bound"]

        wait_for(lambda: listed() == (pending, is_upper_bound), SECONDS, lambda: f"{pending} are pending, not {listed()}")

    add("first", 2)
    add("second", 3)
    expect(5)
    expect(None, user)

    production.command("dead-letters", "replay", letters, "--topic", "second", "--yes")
    production.allow(user, "--operation", "Describe", "--group", "dead-letters-replay")
    expect(5, user, is_upper_bound=True)
    expect(2)
    add("second", 1)
    expect(3)

    production.command("dead-letters", "replay", letters, "--topic", "first", "--topic", "second", "--yes")
    expect(0)
    assert "Pending" in console_of(production).request("/dead-letters")[2]


def test_values_get_the_free_width(production, topic_name):
    topic = production.create_topic(topic_name())
    append(production, topic, 0, [b"word " * 100])
    console = console_of(production)

    with closing(console.browser()) as browser:
        browser.open(f"/topics/{topic}")
        browser.waitForSelector(".newest")
        check_layout(browser, console)
        value, table = browser.evaluate("['.newest td:last-child code', '.newest'].map(it => document.querySelector(it).clientWidth)")
        assert value > table / 2
