"""`topics stats`, with DuckDB as the oracle: it gets the records that the test has produced, and never sees the broker."""

import json
import os
import random
import re
import subprocess
import textwrap
import time
from collections.abc import Iterator
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path

import pytest
from confluent_kafka import Producer

from lib.analytics import duckdb_in
from lib.archive import send
from lib.broker import REPOSITORY, release_binary, wait_for
from lib.production import Deployment
from lib.terminal import Terminal

HOUR_MS, DAY_MS = 3_600_000, 86_400_000
MIDNIGHT = 1_772_323_200_000  # 2026-03-01T00:00:00Z
DAY = ("--at", "2026-03-01", "--before", "2026-03-02")
IN_DAY = f"time BETWEEN {MIDNIGHT} AND {MIDNIGHT + DAY_MS - 1}"
KEPT = {"retention.ms": "-1"}
FIGURES = ["records", "bytes", "min_size", "mean_size", "max_size", "oldest_timestamp", "newest_timestamp", "summed_records"]

# `cost` is the number's literal: DuckDB's JSON functions would round it to a double.
TABLE = """
CREATE TABLE records AS SELECT *, try_cast(value AS JSON) AS json,
    row_number() OVER (PARTITION BY partition ORDER BY id) - 1 AS position,
    coalesce(strlen(key), 0) + coalesce(strlen(value), 0) + coalesce(strlen('source') + strlen(source), 0) AS size,
    try_cast(regexp_extract(value, '"cost":"?([^",}]*)', 1) AS DECIMAL(38, 18)) AS cost
FROM read_json('records.jsonl', columns = {id: 'INT', partition: 'INT', time: 'BIGINT', key: 'TEXT', value: 'TEXT', source: 'TEXT'});
"""
AGGREGATES = "count(*), sum(size), min(size), round(avg(size)), max(size), min(time), max(time), count(cost), coalesce(sum(cost), 0)"
GROUPINGS = {
    "key": "key",
    "header:source": "source",
    "field:data.model": "json->>'$.data.model'",
    "field:/team": "json->>'$.team'",
    "hour": "strftime(date_trunc('hour', epoch_ms(time)), '%Y-%m-%dT%H:%M:%SZ')",
    "day": "strftime(epoch_ms(time), '%Y-%m-%d')",
    "month": "strftime(epoch_ms(time), '%Y-%m')",
}


@dataclass
class Usage:
    """A topic, and the directory in which DuckDB finds the same records."""

    topic: str
    directory: Path

    def query(self, name: str, where: str = "true", order: str = "1") -> list[list]:
        rows = duckdb_in(self.directory, f"{TABLE} SELECT {name}, {AGGREGATES} FROM records WHERE {where} GROUP BY 1 ORDER BY {order}")
        return [[*row[:-1], Decimal(row[-1])] for row in rows]


@pytest.fixture
def node(shared_one_node):
    return shared_one_node


@pytest.fixture(scope="module")
def usage(shared_one_node, tmp_path_factory) -> Usage:
    rng = random.Random(7)
    records = [random_record(rng, number) for number in range(3000)]
    directory = tmp_path_factory.mktemp("usage")
    (directory / "records.jsonl").write_text("".join(json.dumps(record) + "\n" for record in records))

    topic = shared_one_node.create_topic("usage", 3, config=KEPT)
    arguments = [
        {
            "partition": record["partition"],
            "timestamp": record["time"],
            "key": record["key"],
            "value": record["value"],
            "headers": [("source", record["source"])] if record["source"] else [],
        }
        for record in records
    ]
    send(shared_one_node, topic, arguments)
    return Usage(topic, directory)


def random_record(rng: random.Random, number: int) -> dict:
    """Records span three days, and are up to two hours out of order."""
    long_number = f"{rng.randrange(-(10**15), 10**15)}.{rng.randrange(10**18):018}"
    cost = rng.choice([long_number, f'"{long_number}"', "0.1", "0.2", "25e-4", str(rng.randrange(1000)), "null", '"free"', "true"])
    model = rng.choice(['"zen-7b"', '"zen-72b"', '"李"', '"null"', "null"])
    value = f'{{"team":{rng.randrange(5)},"data":{{"model":{model},"cost":{cost}}},"pad":"{"x" * rng.randrange(200)}"}}'
    return {
        "id": number,
        "partition": rng.randrange(3),
        "time": MIDNIGHT - DAY_MS + number * 86_400 + rng.randrange(2 * HOUR_MS),
        "key": rng.choice([None, "", "hot", "hot", f"team_{rng.randrange(40)}"]),
        "value": rng.choices([value, "not json", "{}", None], [20, 1, 1, 1])[0],
        "source": rng.choice([None, "web", "import"]),
    }


def stats(deployment: Deployment, topic: str, *flags: str, broker: int | None = None) -> dict:
    return json.loads(deployment.command("topics", "stats", topic, *flags, "-o", "json", broker=broker))


def rows(objects: list[dict], name: str) -> list[list]:
    return [[found.get(name), *(found[figure] for figure in FIGURES), Decimal(found["sum"])] for found in objects]


def counts(report: dict) -> dict:
    return {group["name"]: group["records"] for group in report["groups"]}


@pytest.mark.parametrize("by", GROUPINGS)
def test_partitions_and_groups_equal_duckdbs(node, usage, by):
    report = stats(node, usage.topic, "--by", by, "--sum", "data.cost", "--top", "1000", "--sort", "name")

    assert rows([report["total"]], "name") == usage.query("NULL")
    assert rows(report["partitions"], "partition") == usage.query("partition")
    assert rows(report["groups"], "name") == usage.query(GROUPINGS[by], order="1 NULLS FIRST")
    assert (report["estimate"], report["group_count"]) == (False, len(report["groups"]))
    assert report["notes"] == [f"records without a number at data.cost: {3000 - report['total']['summed_records']} of 3000"]


@pytest.mark.parametrize(("order", "column"), [("records", 2), ("bytes", 3), ("sum", 10)])
def test_the_largest_groups_come_first(node, usage, order, column):
    report = stats(node, usage.topic, "--sum", "data.cost", "--sort", order)

    assert rows(report["groups"], "name") == usage.query("key", order=f"{column} DESC, 1 NULLS FIRST LIMIT 10")


SELECTIONS = {
    " ".join(DAY): IN_DAY,
    "--at 2026-03-01 --until 2026-03-01T23:59:59.999Z --scan-to-end": IN_DAY,
    "--text zen-72b": "value LIKE '%zen-72b%'",
    "--at 2026-03-02": f"time >= {MIDNIGHT + DAY_MS}",
    "-p 0,2 --offset 100 --until-offset 499": "partition != 1 AND position BETWEEN 100 AND 499",
    "--offset -50": "id IN (SELECT id FROM records QUALIFY row_number() OVER (PARTITION BY partition ORDER BY id DESC) <= 50)",
    "-p 1 --key hot -n 25": "id IN (SELECT id FROM records WHERE partition = 1 AND key = 'hot' ORDER BY id LIMIT 25)",
    "--tail 1000": "id IN (SELECT id FROM records ORDER BY time DESC LIMIT 1000)",
    "--header source=web --where team>=2 --where data.model=zen-7b": (
        "source = 'web' AND (json->>'$.team')::INT >= 2 AND (json->>'$.data.model') = 'zen-7b'"
    ),
    "--from-beginning -e --read-committed --decode": "true",
}


@pytest.mark.parametrize("flags", SELECTIONS)
def test_ranges_and_filters_select_what_duckdb_does(node, usage, flags):
    report = stats(node, usage.topic, *flags.split(), "--sum", "data.cost", "--top", "1000", "--sort", "name")

    assert rows(report["groups"], "name") == usage.query("key", SELECTIONS[flags], "1 NULLS FIRST")


def test_late_records_are_counted(node, topic_name):
    topic = node.create_topic(topic_name(), config=KEPT)
    times = [MIDNIGHT] + [MIDNIGHT + 2 * DAY_MS] * 1500 + [MIDNIGHT + 1]
    send(node, topic, [{"value": "v", "timestamp": timestamp} for timestamp in times])

    whole = stats(node, topic, *DAY)

    assert (whole["total"]["records"], whole["estimate"], whole["notes"]) == (2, False, [])


def test_at_says_when_the_log_no_longer_reaches_back_to_it(node, topic_name):
    topic = node.create_topic(topic_name(), config=KEPT)
    send(node, topic, ["deleted"], timestamp=MIDNIGHT)
    node.command("topics", "purge", topic, "--yes")
    send(node, topic, [{"value": "kept", "timestamp": MIDNIGHT + age} for age in (HOUR_MS, DAY_MS)])

    done = node.run("topics", "stats", topic, *DAY)
    assert done.returncode == 6
    assert f"the log no longer has offsets 0 to 0 of {topic}-0" in done.stdout
    assert stats(node, topic, "--at", "2026-03-02")["notes"] == []


@pytest.mark.parametrize(("spacing_ms", "status"), [(1, 6), (12 * HOUR_MS, 0)], ids=["late", "steady"])
def test_a_late_first_record_does_not_hide_a_cut(node, topic_name, spacing_ms, status):
    topic = node.create_topic(topic_name(), config=KEPT)
    send(node, topic, ["deleted"], timestamp=MIDNIGHT if status else MIDNIGHT - DAY_MS)
    node.command("topics", "purge", topic, "--yes")
    times = [MIDNIGHT - 1] + [MIDNIGHT + 12 * HOUR_MS + index * spacing_ms for index in range(150)]
    send(node, topic, [{"value": "kept", "timestamp": timestamp} for timestamp in times])

    done = node.run("topics", "stats", topic, *DAY)
    assert done.returncode == status, done.stdout + done.stderr


def test_a_compacted_topic_says_that_old_versions_count(node, topic_name):
    topic = node.create_topic(topic_name(), config={"cleanup.policy": "compact"})

    [note] = stats(node, topic)["notes"]
    assert "old versions" in note


def test_only_committed_records_count(deployment, topic_name):
    topic = deployment.create_topic(topic_name())
    producer = Producer({**deployment.client(), "transactional.id": topic, "compression.type": "zstd", "log_level": 0})
    producer.init_transactions(60)
    for key, end in [("committed", producer.commit_transaction), ("aborted", producer.abort_transaction), ("open", None)]:
        producer.begin_transaction()
        producer.produce(topic, "0.1", key)
        assert producer.flush(60) == 0
        if end:
            end(60)

    def report() -> dict:
        return stats(deployment, topic, "--sum", "$", broker=deployment.non_owner(topic))

    wait_for(lambda: counts(report()), 60, "the commit marker is written")
    blocked = report()
    assert counts(blocked) == {"committed": 1}
    assert blocked["notes"] == ["an open transaction ends the log, so its records and later ones are not counted (partitions 0)"]

    producer.commit_transaction(60)
    wait_for(lambda: not report()["notes"], 60, "the transaction has ended")
    assert (counts(report()), report()["total"]["sum"]) == ({"committed": 1, "open": 1}, "0.2")


def test_read_on_the_topic_is_all_that_it_needs(production, topic_name):
    user, topic = production.new_user(), production.create_topic(topic_name())
    send(production, topic, ["secret"])
    production.allow(user, "--topic", topic, "--operation", "Describe")
    denied = production.run("topics", "stats", topic, user=user)
    assert (denied.returncode, denied.stdout) == (1, "")
    assert "TOPIC_AUTHORIZATION_FAILED" in denied.stderr

    production.allow(user, "--topic", topic, "--operation", "Read")
    assert "records 1," in production.run("topics", "stats", topic, user=user).stdout
    assert json.loads(production.run("topics", "stats", topic, "-o", "json", user=user).stdout)["unreplayed_dead_letters"] is None


def test_dead_letters_are_unknown_while_their_topic_is(production, topic_name):
    user, letters = production.new_user(), production.create_topic(topic_name())
    topic = production.create_topic(f"{letters}-source", config={"hanzo.dead.letter.topic": letters})
    for name in (topic, letters, "dead_letter"):
        production.allow(user, "--topic", name, "--operation", "Read")

    def report() -> dict:
        return json.loads(production.run("topics", "stats", topic, "-o", "json", user=user).stdout)

    unknown = report()
    assert unknown["unreplayed_dead_letters"] is None
    assert any("which dead-letter topic it has" in note for note in unknown["notes"])

    production.allow(user, "--topic", topic, "--operation", "DescribeConfigs")
    assert report()["unreplayed_dead_letters"] == 0


def test_avro_decimals_and_protobuf_integers_are_summed_exactly(node, topic_name):
    money = {"type": "bytes", "logicalType": "decimal", "precision": 40, "scale": 2}
    fields = [{"name": "org", "type": "string"}, {"name": "amount", "type": ["null", money]}]
    avro, protobuf = node.create_topic(topic_name("avro")), node.create_topic(topic_name("protobuf"))
    node.rest().register(f"{avro}-value", {"type": "record", "name": "Payment", "fields": fields}, "AVRO")
    node.rest().register(f"{protobuf}-value", 'syntax = "proto3"; message Payment { string org = 1; int64 amount = 2; }', "PROTOBUF")

    for topic, amounts, expected in [
        (avro, ["9" * 38 + ".99", "0.02", "null"], "1" + "0" * 38 + ".01"),
        (protobuf, [str(2**63 - 1)] * 3, str(3 * (2**63 - 1))),
    ]:
        lines = "".join(f'{{"org":"acme","amount":{amount}}}\n' for amount in amounts)
        assert node.run("produce", topic, "--schema", stdin=lines).returncode == 0
        [group] = stats(node, topic, "--by", "field:org", "--sum", "amount", "--where", "org=acme")["groups"]
        assert (group["name"], group["records"], group["sum"]) == ("acme", 3, expected)


def test_odd_keys_and_values_are_counted_and_shown_safely(node, topic_name):
    topic = node.create_topic(topic_name())
    keys = ["x" + "é" * 200 + "1", "x" + "é" * 200 + "2", b"\xff\x00", "\x1b]0;title\x07"]
    values = ['{"n":[1.5,"2",1e-400],"t":["a","b"]}', '{"n":[0.10000000000000000001],"s":"\\ud83d"}', b"\x00\x00\x00\x7f\x7fx", "[" * 5000]
    send(node, topic, [{"key": key, "value": value} for key, value in zip(keys, values, strict=True)])

    done = node.run("topics", "stats", topic, "--sum", "n[]", "-o", "json")
    report = json.loads(done.stdout)
    assert report["total"]["sum"] == "3.60000000000000000001"
    assert "could not be decoded and were counted without their fields: 1" in done.stderr
    names = [(group.get("name", group.get("name_base64")), group["name_truncated"]) for group in report["groups"]]
    assert names == [(keys[3], False), ("x" + "é" * 127, True), ("x" + "é" * 127, True), ("/wA=", False)]
    assert counts(stats(node, topic, "--by", "field:t[]")) == {None: 3, '["a","b"]': 1}
    assert "\x1b" not in node.command("topics", "stats", topic)


def test_memory_is_bounded_and_an_estimate_says_so(node, topic_name, tmp_path):
    topic, total = node.create_topic(topic_name()), 900_000
    # One hot key is there from the start. The other was rare when the table was first full.
    keys = ["early" if number % 50 == 0 else f"{number:0100}" for number in range(total)]
    keys[1] = "late"
    keys[total // 2 + 1 :: 50] = ["late"] * len(keys[total // 2 + 1 :: 50])
    assert node.run("produce", topic, "--key-separator", ":", stdin="".join(f"{key}:1\n" for key in keys)).returncode == 0
    (tmp_path / "keys.csv").write_text("\n".join(keys))
    query = "SELECT key, count(*) FROM read_csv('keys.csv', columns = {key: 'TEXT'}, header = false) GROUP BY 1 ORDER BY 2 DESC LIMIT 2"
    exact = dict(duckdb_in(tmp_path, query))

    def run(*flags: str) -> tuple[dict, int]:
        """The report, and the peak of the command's own memory (kB)."""
        command = [release_binary(), "topics", "stats", topic, "-o", "json", *flags, *node.flags()]
        peak = 0
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            while process.poll() is None:
                peak = max([peak, *map(int, re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{process.pid}/status").read_text()))])
                time.sleep(0.005)
            return json.loads(process.communicate()[0]), peak

    (_, peak_of_a_third), (report, peak) = run("-n", str(total // 3)), run()

    assert peak < 1.5 * peak_of_a_third
    assert (report["estimate"], report["group_count"], report["total"]["records"]) == (True, None, total)
    early, late = report["groups"][:2]
    assert (early["name"], early["records"], early["max_uncounted"]) == ("early", exact["early"], 0)
    assert late["records"] < exact["late"] <= late["records"] + late["max_uncounted"]
    table = node.command("topics", "stats", topic, "-n", "150000")
    assert "MAX-UNCOUNTED" in table
    assert "note: the groups are an estimate" in table

    assert node.run("produce", topic, "--key", "largest", stdin="1e6\n").returncode == 0
    by_sum, peak_by_sum = run("--sum", "$", "--sort", "sum", "--top", "3")
    assert {group["name"]: group["sum"] for group in by_sum["groups"]} == {"largest": "1000000"} | {key: str(n) for key, n in exact.items()}
    assert (by_sum["estimate"], by_sum["group_count"]) == (False, len(set(keys)) + 1)
    assert peak_by_sum < 3 * peak


def test_a_terminal_shows_progress(node, usage):
    terminal = Terminal([release_binary(), "topics", "stats", usage.topic, *node.flags()])

    assert terminal.finish() == 0
    assert "/3,000 records" in terminal.shown
    assert node.run("topics", "stats", usage.topic).stderr == ""


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        ("--by value", "write key, hour, day, month, header:NAME or field:JSONPATH"),
        ("--by header:", "write key, hour, day, month, header:NAME or field:JSONPATH"),
        ("--by field:a[", "is not a JSON path"),
        ("--sum a+b", "is not a JSON path"),
        ("--sort sum", "--sum <JSONPATH>"),
        ("--until 1h --before 1h", "--before <TIME>"),
        ("--top -1", "--top"),
        ("-p 3", "has no partition 3"),
        ("--at yesterday", "is not a time"),
        ("--at 1h --until 2h", "swap them"),
    ],
)
def test_wrong_usage_is_explained(node, usage, flags, message):
    done = node.run("topics", "stats", usage.topic, *flags.split())

    assert (done.returncode, done.stdout) == (2, "")
    assert message in done.stderr


def test_missing_and_empty_topics(node, topic_name):
    assert "UNKNOWN_TOPIC_OR_PARTITION" in node.refusal("topics", "stats", topic_name("missing"))

    report = stats(node, node.create_topic(topic_name(), 2), "--sum", "cost")
    assert rows(report["partitions"], "partition") == [[index, 0, 0, None, None, None, None, None, 0, 0] for index in (0, 1)]
    assert report["groups"] == []


def examples_of_the_manual() -> Iterator[tuple[str, str]]:
    """The commands of operations.md, each with its output."""
    text = (REPOSITORY / "docs/operations.md").read_text()
    for command, output in re.findall(r"^    \$ (hanzo-stream topics stats (?:.*\\\n)*.*)\n((?:    [^$].*\n|\n)*)", text, re.MULTILINE):
        yield command, textwrap.dedent(output).strip()


def event(kind: str, org: str, cost: str, timestamp: int, **record) -> dict:
    return {"value": f'{{"type":"{kind}","org_id":"{org}","data":{{"cost_usd":{cost}}}}}', "timestamp": timestamp, **record}


def test_the_examples_of_the_manual_print_what_it_shows(node):
    for topic in ("llm_usage", "billing_events"):
        node.create_topic(topic, 2, config=KEPT)
    used, billed = [], []
    for hour in range(-2, 26):
        for number, cost in enumerate(["0.1", "0.0125", "0.07"], start=1):
            org, timestamp = f"org_{number}", MIDNIGHT + hour * HOUR_MS
            used.append(event("llm.usage.completed", org, cost, timestamp, key=f"team_{number}", partition=number % 2))
            used.append(event("llm.usage.failed", org, cost, timestamp, key=f"team_{number}", partition=number % 2))
            if (hour, org) != (14, "org_2"):
                billed.append(event("billing.usage.added", org, cost, timestamp + 60_000, key=org, partition=number % 2))
    teams = ["team_7"] * 340 + ["team_12"] * 25 + ["team_3"] * 20 + ["team_40"] * 15
    recent = [event("llm.usage.completed", "org_1", "0.1", int(time.time() * 1000), key=team, partition=1) for team in teams]
    send(node, "llm_usage", used + recent)
    send(node, "billing_events", billed)

    variables = {"PATH": f"{Path(release_binary()).parent}:{os.environ['PATH']}", "HANZO_STREAM_BOOTSTRAP": node.bootstrap}
    examples = list(examples_of_the_manual())
    assert len(examples) == 3
    for command, expected in examples:
        printed = subprocess.run(["sh", "-c", command], env=variables, check=True, capture_output=True, text=True, timeout=60).stdout
        if "--at 1h" in command:
            printed, expected = (re.sub(r"\d{4}-\S+Z", "TIME", text) for text in (printed, expected))
        assert printed.strip() == expected
