"""Operators find, name and abort transactions: with our commands, with Kafka's kafka-transactions, and with our link of that name."""

import json
import re

import pytest

from lib.broker import release_binary, wait_for
from lib.commands import run
from lib.rest import Rest
from lib.router import GROUP, Coordinator, Partition, Router, error_name
from lib.transactional import TransactionalProducer

SECONDS = 90
# Without verification, a producer can write to a partition that its coordinator does not know of.
UNVERIFIED = {"transaction.partition.verification.enable": "false"}


@pytest.fixture
def router(deployment):
    with Router(deployment.connect, list(deployment.brokers)) as router:
        router.create_internal_topics()
        yield router


def begin(router: Router, name: str, *partitions: Partition, timeout_ms: int = 600_000) -> TransactionalProducer:
    """A producer whose open transaction has a record in each of the partitions."""
    producer = TransactionalProducer(router, name, timeout_ms)
    producer.must(producer.init)
    for partition in partitions:
        producer.must(producer.produce, partition, name.encode())
    return producer


def end(producer: TransactionalProducer, commit: bool) -> None:
    producer.must(producer.end, commit)
    producer.describe()


def hang(router: Router, name: str, partition: Partition) -> TransactionalProducer:
    producer = begin(router, name, timeout_ms=1000)
    producer.must(producer.produce, partition, b"hanging", version=11)
    return producer


def commit(router: Router, group: str, partition: Partition, offset: int) -> None:
    topics = [{"name": partition.topic, "partitions": [{"partition_index": partition.number, "committed_offset": offset}]}]
    fields = {"group_id": group, "generation_id_or_member_epoch": -1, "member_id": "", "topics": topics}
    result = router.query(lambda: router.ask(Coordinator(GROUP, group), "OffsetCommit", 7, **fields).topics[0].partitions[0])
    assert error_name(result.error_code) == "NONE"


def as_json(deployment, *words: str):
    return json.loads(deployment.command(*words, "--output", "json"))


def gauges(deployment, topic: str) -> dict[tuple[str, int], float]:
    samples = re.findall(rf'^hanzo_open_transaction_(\w+){{topic="{topic}",partition="(\d+)"}} (\S+)$', deployment.scrape(), re.MULTILINE)
    found = {(name, int(partition)): float(value) for name, partition, value in samples}
    assert len(found) == len(samples), "only leaders report"
    return found


def test_the_transaction_that_blocks_a_group_is_named_with_the_command_that_aborts_it(deployment, router, topic_name):
    topic = topic_name()
    first, second = router.create_topic(topic, 2, deployment.replication_factor)
    deployment.sync()
    end(begin(router, "committed", first), commit=True)
    end(begin(router, "aborted", first), commit=False)
    stuck = begin(router, "stuck", first, second)
    holder = begin(router, "holder")
    holder.must(holder.commit_offset, "pending", second, 1)
    # Offsets of the first partition: 0 committed, 1 marker, 2 aborted, 3 marker, 4 open.
    for group, offset in {"waiting": 1, "behind": 0, "uncommitted": 5}.items():
        commit(router, group, first, offset)

    def blocked_by(group: str) -> list[dict]:
        return as_json(deployment, "groups", "describe", group)[0]["blocked_by"]

    def pending_in(group: str) -> list[dict]:
        return as_json(deployment, "groups", "describe", group)[0]["offsets_pending_in"]

    def notes() -> list[dict]:
        status = as_json(deployment, "cluster", "status")
        return [note for note in status["notes"] if note["kind"] == "open-transaction" and len(note["partitions"]) == 2]

    read = ["consume", topic, "--partition", "0", "--exit-at-end"]
    assert deployment.command(*read, "--read-uncommitted").split() == ["committed", "aborted", "stuck"]
    assert deployment.command(*read, "--read-committed").split() == ["committed"]
    assert deployment.command(*read, "--read-committed", "--tail", "1").split() == ["committed"]
    (listed,) = [
        row for row in as_json(deployment, "cluster", "transactions", "list")["transactions"] if row["transactional_id"] == "stuck"
    ]
    assert (listed["state"], listed["producer_id"], len(listed["partitions"])) == ("Ongoing", stuck.producer_id, 2)
    table = deployment.command("cluster", "transactions", "list")
    assert re.search(rf"^stuck +Ongoing +\d+ (s|min) .* {topic}-0,{topic}-1$", table, re.MULTILINE) and "CompleteCommit" not in table
    assert "CompleteCommit" in deployment.command("cluster", "transactions", "list", "--all")
    assert [row["start_offset"] for row in as_json(deployment, "cluster", "transactions", "describe", "stuck")["partitions"]] == [4, 0]

    (blocker,) = wait_for(lambda: blocked_by("waiting"), SECONDS, "the transaction is old enough to be named", every=0.5)
    command = f"hanzo-stream cluster transactions abort --topic {topic} --partition 0 --start-offset 4"
    assert (blocker["transactional_id"], blocker["abort_command"], blocker["age_ms"] >= 10_000) == ("stuck", command, True)
    assert re.search(rf"the transaction of 'stuck', open for .*: {command}$", deployment.command("groups", "describe", "waiting"))
    (pending,) = wait_for(lambda: pending_in("pending"), SECONDS, "the offsets have been pending for long enough", every=0.5)
    assert (pending["transactional_id"], pending["partitions"], pending_in("waiting")) == ("holder", [f"{topic}-1"], [])
    assert re.search(rf"{topic}-1: .* pending in the transaction of 'holder'", deployment.command("groups", "describe", "pending"))
    assert "fenced the producer of 'holder'" in deployment.command(*pending["abort_command"].split()[1:])
    holder.describe()
    assert router.committed_offset("pending", second) == ("NONE", -1)
    assert blocked_by("behind") == blocked_by("uncommitted") == []
    (note,) = wait_for(notes, SECONDS, "both leaders report the transaction", every=0.5)
    assert note["message"].startswith("transactional id 'stuck': ") and "hanzo-stream cluster transactions abort" in note["message"]
    console = Rest(deployment.http_url(deployment.coordinator("waiting")), deployment.http_headers(), deployment.tls)
    (position,) = console.get("/api/v1/groups/waiting")["positions"]
    assert (position["open_transaction"]["producer_id"], position["open_transaction"]["start_offset"]) == (stuck.producer_id, 4)
    console = Rest(deployment.http_url(deployment.leader_of(topic)), deployment.http_headers(), deployment.tls)
    records = console.get(f"/api/v1/topics/{topic}/messages?partition=0&uncommitted=true")["records"]
    assert {record["offset"]: record.get("transaction") for record in records} == {0: None, 2: "aborted", 4: "unstable"}
    found = gauges(deployment, topic)
    assert (found["start_offset", 0], found["producer_id", 0], found["age_seconds", 0] >= 10) == (4, stuck.producer_id, True)

    assert "no open transaction begins at offset 2" in deployment.refusal(*command.split()[1:-1], "2")
    assert "its state is CompleteCommit" in deployment.refusal("cluster", "transactions", "abort", "committed")
    assert "TRANSACTIONAL_ID_NOT_FOUND" in deployment.refusal("cluster", "transactions", "abort", "unknown")
    assert "fenced the producer of 'stuck'" in deployment.command(*command.split()[1:])
    assert router.retry(lambda: stuck.end(commit=True)) == "PRODUCER_FENCED"
    stuck.describe()  # waits for the markers
    assert [router.end_offset(partition, read_committed=True) for partition in (first, second)] == [6, 2]
    assert deployment.command("consume", topic, "--exit-at-end", "--read-committed").split() == ["committed"]
    assert (blocked_by("waiting"), notes(), gauges(deployment, topic)) == ([], [], {})


def test_a_user_who_cannot_see_the_transactional_id_does_not_tear_its_transaction(production, topic_name):
    topic, user = topic_name(), production.new_user()
    production.allow(user, "--operation", "read", "--topic", topic)
    production.allow(user, "--operation", "alter", "--cluster")
    with Router(production.connect, list(production.brokers)) as router:
        router.create_internal_topics()
        (partition,) = router.create_topic(topic, 1, 3)
        production.sync()
        producer = begin(router, "hidden", partition)
        abort = ["cluster", "transactions", "abort", "--topic", topic, "--partition", "0", "--start-offset", "0"]
        for command in (abort, [*abort, "--hanging"]):
            done = production.run(*command, user=user)
            assert done.returncode == 1 and "you lack Describe on some transactional ids" in done.stderr, done.stderr
        listed = production.run("cluster", "transactions", "list", user=user)
        assert "Hanging" not in listed.stdout and f"more transactions are open in {topic}-0" in listed.stderr, listed
        end(producer, commit=True)
    assert production.command("consume", topic, "--exit-at-end", "--read-committed").split() == ["hidden"]


def test_a_hanging_transaction_is_a_problem_until_it_is_aborted(own_broker):
    broker = own_broker(UNVERIFIED | {"transaction.max.timeout.ms": "1000"})
    broker.start()

    def ours(*words: str, status: int = 0) -> str:
        return run([release_binary(), *words, "--bootstrap-server", broker.bootstrap], status=status)

    with Router.of_address(broker.bootstrap) as router:
        router.create_internal_topics()
        (partition,) = router.create_topic("orders", 1)
        producer = hang(router, "lost", partition)
        (hanging,) = json.loads(ours("cluster", "transactions", "list", "--output", "json"))["hanging"]
        assert (hanging["topic"], hanging["start_offset"], hanging["producer_id"]) == ("orders", 0, producer.producer_id)
        (problem,) = wait_for(
            lambda: json.loads(ours("cluster", "status", "--output", "json"))["problems"], SECONDS, "a problem", every=0.5
        )
        assert (problem["kind"], problem["partitions"]) == ("late-transaction", ["orders-0"])
        command = problem["message"].split("hanzo-stream ")[1].split()
        assert command[-1] == "--hanging"
        ours(*command[:-1], status=1)
        assert router.end_offset(partition, read_committed=True) == 0
        assert f"hanging: hanzo-stream {' '.join(command)}" in ours("cluster", "transactions", "list")
        ours(*command)
        assert router.end_offset(partition, read_committed=True) == 2
    ours("cluster", "status", "--check")
    assert ours("consume", "orders", "--exit-at-end", "--read-committed") == ""
    broker.stop()


def test_a_remainder_of_markers_and_aborted_records_is_not_about_to_be_lost(own_broker):
    broker = own_broker({"log.retention.bytes": "1"})
    broker.start()
    with Router.of_address(broker.bootstrap) as router:
        router.create_internal_topics()
        (partition,) = router.create_topic("orders", 1)
        end(begin(router, "writer", partition), commit=True)
        end(begin(router, "writer", partition), commit=False)
        commit(router, "finished", partition, 1)
        commit(router, "behind", partition, 0)
    status = [release_binary(), "cluster", "status", "--output", "json", "--bootstrap-server", broker.bootstrap]
    problems = json.loads(run(status))["problems"]
    assert [(problem["kind"], problem["name"]) for problem in problems] == [("group-about-to-lose-records", "behind")]
    broker.stop()


def test_kafkas_tool_and_our_link_print_the_same(own_broker, tools):
    broker = own_broker(UNVERIFIED)
    broker.start()

    def kafkas(*words: str) -> str:
        ran = tools.run("kafka-transactions", "--bootstrap-server", broker.bootstrap, *words)
        assert ran.status == 0, ran
        return ran.output

    def ours(*words: str) -> str:
        return run([release_binary(), "kafka-transactions", "--bootstrap-server", broker.bootstrap, *words])

    def both(*words: str) -> list[dict[str, str]]:
        """The rows, which must be the same but for their order and for durations."""
        tables = []
        for output in (kafkas(*words), ours(*words)):
            headings, *rows = [line.split("\t") for line in output.splitlines()]
            rows = [
                {heading: cell for heading, cell in zip(headings, row, strict=True) if "Duration" not in heading} for row in sorted(rows)
            ]
            tables.append((headings, rows))
        assert tables[0] == tables[1], words
        return [{heading.strip(): cell.strip() for heading, cell in row.items()} for row in tables[0][1]]

    with Router.of_address(broker.bootstrap) as router:
        router.create_internal_topics()
        orders, *others = router.create_topic("orders", 3)
        end(begin(router, "done", orders), commit=True)
        begin(router, "idle")
        producers = [begin(router, "open-1", orders), begin(router, "open-2", orders)]
        for partition in others:
            hang(router, f"lost-{partition.number}", partition)

        assert len(both("list")) == 6
        assert [row["TransactionState"] for row in both("list", "--transactional-id-pattern", "open-.")] == ["Ongoing"] * 2
        assert [
            row["TransactionalId"] for row in both("list", "--transactional-id-pattern", "open-.", "--duration-filter", "86400000")
        ] == []
        assert both("describe", "--transactional-id", "open-1")[0]["TopicPartitions"] == "orders-0"
        assert both("describe", "--transactional-id", "idle")[0]["CurrentTransactionStartTimeMs"] == "None"
        for replica in ([], ["--broker-id", "1"]):
            rows = both("describe-producers", "--topic", "orders", "--partition", "0", *replica)
            assert [row["CurrentTransactionStartOffset"] for row in rows] == ["None", "2", "3"]
        find = ["find-hanging", "--max-transaction-timeout", "0"]
        for scope in (["--broker-id", "1"], ["--topic", "orders"]):
            assert [row["Partition"] for row in both(*find, *scope)] == ["1", "2"]
        assert len(both(*find, "--topic", "orders", "--partition", "2")) == 1

        for tool, partition, producer in zip((kafkas, ours), others, producers, strict=True):
            assert tool("abort", "--topic", "orders", "--partition", str(partition.number), "--start-offset", "0") == ""
            assert router.end_offset(partition, read_committed=True) == 2
            assert tool("forceTerminateTransaction", "--transactionalId", producer.transactional_id) == ""
            assert router.retry(lambda producer=producer: producer.end(commit=True)) == "PRODUCER_FENCED"
            producer.describe()  # waits for the marker
        assert both(*find, "--topic", "orders") == []
        end(begin(router, "last", orders), commit=True)
    console = ["kafka-console-consumer", "--bootstrap-server", broker.bootstrap, "--topic", "orders", "--offset", "earliest"]
    console += ["--partition", "0", "--isolation-level", "read_committed", "--max-messages", "2"]
    assert run([release_binary(), *console]).split() == ["done", "last"]
    run([release_binary(), "kafka-transactions", "--bootstrap-server", broker.bootstrap, "describe", "--transactional-id", "x"], status=1)

    broker.stop()
    log = broker.data / "orders-0" / "00000000000000000000.log"
    markers = re.findall(r"(commit|abort) coordinator-epoch", run([release_binary(), "dump", "--records", log]))
    assert markers == ["commit", "abort", "abort", "commit"]
    index = run([release_binary(), "dump", "--output", "json", log.with_suffix(".txnindex")])
    assert [(entry["first_offset"], entry["last_offset"]) for entry in map(json.loads, index.splitlines())] == [(2, 4), (3, 5)]
    states = run(
        [release_binary(), "dump", "--records", *(path for path in broker.data.glob("__transaction_state-*/*.log") if path.stat().st_size)]
    )
    assert re.search(r'"open-1" Some\(TransactionLogValue .*transaction_status: 1,', states)
