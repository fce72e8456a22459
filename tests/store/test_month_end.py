"""`consume` and `topics stats` on a range that only the archive still has, and what they say when it is incomplete."""

import csv
import io
import json
import re
import shlex
from dataclasses import dataclass

import pytest
from confluent_kafka import Producer

from lib.archive import ARCHIVED, send, wait_for_group_offset
from lib.broker import REPOSITORY, wait_for
from lib.object_store import Directory
from lib.production import OneNode, deployed

DAY_MS = 86_400_000
MARCH = 1_772_323_200_000  # 2026-03-01T00:00:00Z
APRIL = MARCH + 31 * DAY_MS
MONTH = ("--at", "2026-03-01", "--before", "2026-04-01")
KEPT = ARCHIVED | {"retention.ms": "-1"}
PARTIAL = 6


@dataclass
class Site:
    node: OneNode
    store: Directory
    config: str

    @property
    def archive(self) -> tuple[str, ...]:
        return ("--archive", "--config", self.config)

    def stats(self, topic: str, *flags: str, status: int = 0) -> dict:
        done = self.node.run("topics", "stats", topic, *flags, "-o", "json")
        assert done.returncode == status, done.stdout + done.stderr
        return json.loads(done.stdout)

    def fill(self, topic: str) -> None:
        """Offsets 0 to 7 are only archived: two each on 28 February, and on 1, 2 and 3 March. The log has 8 and 9."""
        self.node.create_topic(topic, config=KEPT)
        send(self.node, topic, [usage(org, "0.1", MARCH + day * DAY_MS) for day in range(-1, 3) for org in ("a", "=b")])
        wait_for_group_offset(self.node, topic, 8)
        self.node.command("topics", "purge", topic, "--yes")
        send(self.node, topic, [usage("a", "100", APRIL), usage("a", "0.02", APRIL - 1)])
        wait_for_group_offset(self.node, topic, 10)


def usage(org: str, cost: str, timestamp: int) -> dict:
    value = f'{{"type":"llm.usage.completed","org_id":"{org}","data":{{"cost_usd":{cost},"tokens":3}}}}'
    return {"value": value, "key": b"\xff" + org.encode(), "headers": [("h", b"\xfe"), ("none", None)], "timestamp": timestamp}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    store = Directory(tmp_path_factory.mktemp("store"))
    config = tmp_path_factory.mktemp("config") / "server.properties"
    config.write_text("".join(f"{key}={value}\n" for key, value in store.settings().items()))
    with deployed(OneNode(tmp_path_factory.mktemp("node"), {"hanzo.backup.interval.ms": "0"} | store.settings())) as node:
        node.start()
        yield Site(node, store, str(config))


def test_the_recipe_of_the_manual_closes_a_month(site):
    site.fill("llm_usage")
    [command] = re.findall(r"\$ hanzo-stream (topics stats (?:.*\\\n)*.*) > ", (REPOSITORY / "docs/archive.md").read_text())
    words = [site.config if word == "server.properties" else word for word in shlex.split(command.replace("\\\n", ""))]

    rows = csv.DictReader(io.StringIO(site.node.command(*words)))

    assert [(row["org_id"], row["records"], row["sum(data.cost_usd)"]) for row in rows] == [("'=b", "3", "0.3"), ("a", "4", "0.32")]


def test_a_cut_range_is_partial_until_the_archive_is_read(site, topic_name):
    topic = topic_name()
    site.fill(topic)

    cut = site.stats(topic, *MONTH, status=PARTIAL)
    assert (cut["status"], cut["total"]["records"]) == ("partial", 1)
    assert cut["gaps"] == [{"partition": 0, "first_offset": 0, "last_offset": 7}]
    done = site.node.run("consume", topic, *MONTH)
    assert (done.returncode, len(done.stdout.splitlines())) == (0, 1)
    assert "warning: the result may be partial" in done.stderr

    sums = ("--sum", "data.cost_usd", "--sum", "data.tokens")
    whole = site.stats(topic, *site.archive, "--by", "month", "--by", "field:org_id", *sums, "--sort", "sum", "--top", "2")
    assert (whole["status"], whole["gaps"], whole["notes"], whole["group_count"]) == ("complete", [], [], 5)
    assert [[name["name"] for name in group["names"]] for group in whole["groups"]] == [["2026-04", "a"], ["2026-03", "a"]]
    assert [(found["path"], found["sum"]) for found in whole["total"]["sums"]] == [("data.cost_usd", "100.82"), ("data.tokens", "30")]


@pytest.mark.parametrize("keeps_a_record", [False, True])
def test_a_purged_range_is_partial_although_retention_covers_it(site, topic_name, keeps_a_record):
    topic = site.node.create_topic(topic_name(), config={"retention.ms": str(400 * DAY_MS)})
    send(site.node, topic, ["gone"])
    site.node.command("topics", "purge", topic, "--yes")
    if keeps_a_record:
        send(site.node, topic, ["kept"])

    cut = site.stats(topic, "--at", "1h", status=PARTIAL)
    assert (cut["status"], cut["total"]["records"]) == ("partial", int(keeps_a_record))
    assert cut["gaps"] == [{"partition": 0, "first_offset": 0, "last_offset": 0}]


def test_archived_records_are_printed_as_the_log_had_them(site, topic_name):
    topic = site.node.create_topic(topic_name(), config=KEPT)
    tombstone = {"value": None, "key": "", "timestamp": MARCH + 1}
    send(site.node, topic, [usage("é", "1", MARCH), tombstone, {"value": b"\x80", "timestamp": MARCH}])
    wait_for_group_offset(site.node, topic, 3)
    logged = site.node.command("consume", topic, "-e", "--output", "json")
    assert [json.loads(line)["offset"] for line in logged.splitlines()] == [0, 1, 2]

    assert site.node.command("consume", topic, *site.archive, "--output", "json") == logged
    site.node.command("topics", "purge", topic, "--yes")
    assert site.node.command("consume", topic, *site.archive, "--output", "json") == logged

    site.node.command("topics", "delete", topic, "--yes")
    site.node.create_topic(topic)
    assert site.node.command("consume", topic, *site.archive) == "", "the objects are those of another topic id"


def test_transactions_within_an_object_leave_no_gap(site, topic_name):
    node = site.node
    topic = node.create_topic(topic_name(), config={"retention.ms": "-1"})
    producer = Producer({**node.client(), "transactional.id": topic, "log_level": 0})
    producer.init_transactions(60)
    for value, end in [("a", producer.commit_transaction), ("aborted", producer.abort_transaction), ("b", producer.commit_transaction)]:
        producer.begin_transaction()
        producer.produce(topic, value, timestamp=MARCH)
        assert producer.flush(60) == 0
        end(60)
    wait_for(lambda: node.command("consume", topic, "-e").split() == ["a", "b"], 60, "the last marker is written")

    node.command("configs", "alter", "--topic", topic, "--set", "hanzo.archive=jsonl", "--set", "hanzo.archive.interval.ms=100")
    wait_for_group_offset(node, topic, 6)
    node.command("topics", "purge", topic, "--yes")

    assert node.command("consume", topic, *site.archive).split() == ["a", "b"]
    assert site.stats(topic, *site.archive, *MONTH)["gaps"] == []


def test_a_missing_object_is_a_gap_and_a_damaged_one_an_error(site, topic_name):
    topic = topic_name()
    site.fill(topic)
    keys = site.store.keys(f"archive/{topic}/")

    def objects_of(day: str) -> list[str]:
        return [key for key in keys if f"date={day}" in key]

    for key in objects_of("2026-02-28"):
        site.store.delete(key)
    assert site.stats(topic, *site.archive, "--at", "2026-03-02")["status"] == "complete"

    for key in objects_of("2026-03-02"):
        site.store.delete(key)
    report = site.stats(topic, *site.archive, "--at", "2026-03-01T00:00:01Z", status=PARTIAL)
    assert report["gaps"] == [{"partition": 0, "first_offset": 4, "last_offset": 5}]
    assert f"offsets 4 to 5 of {topic}-0" in site.node.run("consume", topic, *site.archive).stderr

    site.store.write(objects_of("2026-03-03")[0], b"no gzip")
    done = site.node.run("topics", "stats", topic, *site.archive)
    assert (done.returncode, done.stdout) == (1, "")
    assert "is damaged" in done.stderr


def test_dead_letters_of_the_range_count_until_they_are_replayed(site, topic_name):
    node, topic = site.node, topic_name()
    node.rest().register(f"{topic}-value", {"type": "object"}, "JSON")
    node.create_topic("dead_letter")
    node.create_topic(topic, config=KEPT | {"hanzo.validation": "dead_letter"})
    send(node, topic, [{"value": value, "timestamp": time} for value, time in [("{}", MARCH), ("1", MARCH), ("2", APRIL), ("{}", APRIL)]])
    wait_for_group_offset(node, topic, 4)

    def verified() -> int:
        return json.loads(node.command("archive", "verify", topic, "--config", site.config, "-o", "json"))["unreplayed_dead_letters"]

    report = site.stats(topic, *MONTH)
    assert (report["unreplayed_dead_letters"], verified()) == (1, 2)
    assert report["notes"][0].startswith("1 dead letter of this range")

    node.run("dead-letters", "replay", "--topic", topic, "--group", "too-early")
    assert len(node.command("consume", "dead_letter", "-e").splitlines()) == 4, "both have failed again"
    assert (site.stats(topic, *MONTH)["unreplayed_dead_letters"], verified()) == (1, 2)

    node.command("configs", "alter", "--topic", topic, "--delete", "hanzo.validation")
    node.command("dead-letters", "replay", "--topic", topic)
    assert (site.stats(topic, *MONTH)["unreplayed_dead_letters"], verified()) == (0, 0)


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--archive", "hanzo.store.url"),
        ("--config server.properties", "--archive"),
        ("--archive --tail 1", "--tail"),
        ("--until 2026-03-31", "--before=2026-04-01 to include that day, or --before=2026-03-31"),
    ],
)
@pytest.mark.parametrize("command", ["consume", "topics stats"])
def test_wrong_usage_is_explained(site, command, flags, message):
    done = site.node.run(*command.split(), "llm_usage", *flags.split())

    assert (done.returncode, done.stdout) == (2, "")
    assert message in done.stderr
