"""Every reader of ours gets only committed records by default, says where an open transaction stops it, and marks the others on request."""

import csv
import io
import json
import random
import urllib.request
from dataclasses import dataclass

import pytest

from lib.batch import Batch
from lib.console_cluster import SECONDS, api
from lib.produce import produce
from lib.production import Deployment
from lib.router import Partition, Router
from lib.transactional import TransactionalProducer

pytestmark = pytest.mark.timeout(400)

STOPPED = "reading stopped at an open transaction in {}; its records and later ones are left out"


@pytest.fixture
def router(deployment):
    with Router(deployment.connect, list(deployment.brokers)) as router:
        router.create_internal_topics()
        yield router


def begin(router: Router, partition: Partition, value: str, **batch) -> TransactionalProducer:
    producer = TransactionalProducer(router, f"{partition.topic}-{value}", 600_000)
    producer.must(producer.init)
    producer.must(producer.produce, partition, value.encode(), **batch)
    return producer


def end(producer: TransactionalProducer, commits: bool) -> None:
    producer.must(producer.end, commits)
    # The markers follow the response.
    producer.describe()


def append(cluster: Deployment, partition: Partition, value: str, **batch) -> None:
    with cluster.connect(cluster.leader_of(*partition)) as connection:
        records = Batch([value.encode()], **batch).encode()
        assert produce(connection, partition.topic, records, partition=partition.number).error_code == 0


@dataclass
class Bills:
    """Offsets: 0 aborted, 2 its retry, 4 without a transaction, 5 open, 6 without a transaction."""

    cluster: Deployment
    topic: str
    open: TransactionalProducer

    def consume(self, *flags: str) -> tuple[list[str], str]:
        done = self.cluster.run("consume", self.topic, *flags, broker=self.cluster.non_owner(self.topic))
        assert done.returncode == 0, done.stderr
        return done.stdout.splitlines(), done.stderr

    def get(self, query: str, prefix: str = "/api/v1"):
        url = f"{self.cluster.http_url(self.cluster.non_owner(self.topic))}{prefix}/topics/{self.topic}/messages?{query}"
        request = urllib.request.Request(url, headers=self.cluster.http_headers())
        with urllib.request.urlopen(request, timeout=SECONDS, context=self.cluster.tls) as response:
            return response.read().decode("utf-8-sig"), response.headers

    def page(self, query: str = "") -> dict:
        return json.loads(self.get(query)[0])


@pytest.fixture
def bills(deployment, router, topic_name) -> Bills:
    (partition,) = router.create_topic(topic := topic_name(), 1, deployment.replication_factor)
    deployment.sync()
    end(begin(router, partition, "aborted"), commits=False)
    end(begin(router, partition, "retry"), commits=True)
    append(deployment, partition, "plain")
    still_open = begin(router, partition, "open")
    append(deployment, partition, "later")
    return Bills(deployment, topic, still_open)


def texts(page: dict) -> list[str]:
    return [record["value"]["text"] for record in page["records"]]


def test_consume_stops_at_the_open_transaction_and_says_so(bills):
    note = STOPPED.format(f"{bills.topic}-0 at offset 5")
    for flags in (["-e"], ["-e", "--read-committed"], ["-e", "--tail", "9"], ["--until", "0s"], ["--until-offset", "5"]):
        printed, stderr = bills.consume(*flags)
        assert printed == ["retry", "plain"], flags
        assert stderr.count(note) == 1, flags

    # Nothing that these want is behind the transaction.
    for flags in (["--until-offset", "4"], ["-e", "-n", "2"], ["--from-beginning", "-n", "2", "--group", bills.topic]):
        assert bills.consume(*flags) == (["retry", "plain"], ""), flags

    end(bills.open, commits=True)
    assert bills.consume("-e") == (["retry", "plain", "open", "later"], "")


def test_consume_marks_uncommitted_records_on_request(bills):
    marked = [("aborted", "aborted"), ("retry", None), ("plain", None), ("open", "unstable"), ("later", None)]
    for flags in (["-e"], ["-e", "--tail", "9"], ["--from-beginning", "-n", "5", "--group", bills.topic]):
        printed, stderr = bills.consume("--read-uncommitted", "--format", "json", *flags)
        assert [(line["value"], line.get("transaction")) for line in map(json.loads, printed)] == marked, flags
        assert stderr == ""

    shown, _ = bills.consume("--read-uncommitted", "-e", "--show", "partition")
    assert shown == [f"partition 0\t{mark or '-'}\t{value}" for value, mark in marked]

    # A copy would turn it into a committed record.
    refused = bills.cluster.run("produce", bills.topic, "--format", "json", stdin=printed[0])
    assert refused.returncode != 0
    assert '"transaction" is "aborted"' in refused.stderr
    assert bills.cluster.run("topics", "stats", bills.topic, "--read-uncommitted").returncode == 2


def test_the_imitation_of_kafkas_consumer_keeps_kafkas_default(bills):
    flags = ["--topic", bills.topic, "--partition", "0", "--offset", "0", "--max-messages", "5"]

    assert bills.cluster.command("kafka-console-consumer", *flags).split() == ["aborted", "retry", "plain", "open", "later"]


def test_the_console_stops_at_the_open_transaction_and_says_so(bills):
    first = bills.page()
    assert texts(first) == ["plain", "retry"]
    assert first["open_transactions"] == [{"partition": 0, "offset": 5}]
    assert texts(bills.page("order=oldest")) == ["retry", "plain"]
    assert texts(bills.page("text=aborted")) == []
    assert bills.page("from=4")["open_transactions"] == []

    lines, headers = bills.get("file=jsonl")
    assert [json.loads(line)["value"] for line in lines.splitlines()] == ["plain", "retry"]
    assert headers["hanzo-open-transactions"] == "0"
    rows = list(csv.DictReader(io.StringIO(bills.get("file=csv")[0])))
    assert [row["value"] for row in rows] == ["plain", "retry"]
    assert "transaction" not in rows[0]

    # Follow gets what was held back.
    end(bills.open, commits=True)
    followed = bills.page(f"after={first['after']}")
    assert texts(followed) == ["later", "open"]
    assert followed["open_transactions"] == []
    assert "hanzo-open-transactions" not in bills.get("file=csv")[1]


def test_the_console_marks_uncommitted_records_on_request(bills):
    query, marks = "uncommitted=true&order=oldest", ["aborted", None, None, "unstable", None]

    assert [record.get("transaction") for record in bills.page(query)["records"]] == marks
    assert [json.loads(line).get("transaction") for line in bills.get(f"{query}&file=jsonl")[0].splitlines()] == marks
    rows = csv.DictReader(io.StringIO(bills.get(f"{query}&file=csv&columns=total")[0]))
    assert [row["transaction"] or None for row in rows] == marks
    assert rows.fieldnames[-2:] == ["transaction", "total"]


def test_resending_an_uncommitted_record_gets_a_warning(bills):
    console = api(bills.cluster, bills.cluster.non_owner(bills.topic))

    previews = [console.ask("POST", f"/topics/{bills.topic}/send", {"source": f"0:{offset}"})[1] for offset in (0, 2, 5)]
    assert ["is not committed" in "".join(preview["warnings"]) for preview in previews] == [True, False, True]


def test_only_committed_dead_letters_are_listed_and_replayed(deployment, router, topic_name):
    target = deployment.create_topic(topic_name("target"))
    (partition,) = router.create_topic(letters := topic_name("letters"), 1, deployment.replication_factor)
    deployment.sync()
    headers = [(b"dead_letter.topic", target.encode()), (b"dead_letter.error", b"failed")]
    end(begin(router, partition, "aborted", headers=headers), commits=False)
    end(begin(router, partition, "committed", headers=headers), commits=True)
    still_open = begin(router, partition, "open", headers=headers)
    append(deployment, partition, "later", headers=headers)
    note = STOPPED.format(f"{letters}-0 at offset 4")

    shown = deployment.run("dead-letters", "show", letters, "--output", "json")
    assert [letter["value"] for letter in json.loads(shown.stdout)] == ["committed"]
    assert note in shown.stderr
    counted = api(deployment, deployment.non_owner(letters)).get(f"/dead-letters/{letters}")
    assert [reason["letters"] for reason in counted["reasons"]] == [1]
    assert note in counted["missing"][0]["what"]

    replayed = deployment.run("dead-letters", "replay", letters, "--topic", target)
    assert replayed.returncode == 0, replayed.stderr
    assert note in replayed.stderr
    assert deployment.command("consume", target, "-e").split() == ["committed"]

    # The progress has not passed what was undecided.
    end(still_open, commits=True)
    deployment.command("dead-letters", "replay", letters, "--topic", target)
    assert deployment.command("consume", target, "-e").split() == ["committed", "open", "later"]


def test_interleaved_transactions_are_read_as_they_ended(deployment, router, topic_name, seed):
    """The records are large, so that transactions span the 1 MiB of a Fetch."""
    draw = random.Random(seed)
    partitions = router.create_topic(topic := topic_name(), 2, deployment.replication_factor)
    deployment.sync()
    producers = [TransactionalProducer(router, f"{topic}-{number}", 600_000) for number in range(3)]
    for producer in producers:
        producer.must(producer.init)

    pending: dict[str, list[int]] = {}
    outcomes: dict[int, str | None] = {}

    def decide(producer: TransactionalProducer) -> None:
        commits = draw.random() < 0.5
        end(producer, commits)
        outcomes.update(dict.fromkeys(pending.pop(producer.transactional_id), None if commits else "aborted"))

    for number in range(80):
        producer = draw.choice(producers)
        producer.must(producer.produce, draw.choice(partitions), str(number).ljust(100_000).encode())
        pending.setdefault(producer.transactional_id, []).append(number)
        if draw.random() < 0.3:
            decide(producer)
    for producer in producers:
        if producer.transactional_id in pending:
            decide(producer)

    def consume(*flags: str) -> list[tuple[int, str | None]]:
        lines = map(json.loads, deployment.command("consume", topic, "-e", "--format", "json", *flags).splitlines())
        return sorted((int(line["value"]), line.get("transaction")) for line in lines)

    assert consume("--read-uncommitted") == sorted(outcomes.items())
    assert consume() == [(number, mark) for number, mark in sorted(outcomes.items()) if mark is None]
