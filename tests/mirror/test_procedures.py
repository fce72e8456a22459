"""The procedures of docs/standby.md, with their commands as they are written there."""

import itertools
import json
import os
import re
import shutil
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from confluent_kafka import Producer

from lib import mirror as m
from lib.batch import Batch
from lib.broker import REPOSITORY, release_binary, wait_for
from lib.mirror import SECONDS, mirror
from lib.produce import produce
from lib.production import OneNode, deployed
from lib.rest import Rest

# Longer than the quiet time of a migration from Apache Kafka.
LULL_MS = 11_000
NOT_LEADER_OR_FOLLOWER = 6


@pytest.fixture
def pair(tmp_path) -> Iterator[tuple[OneNode, OneNode]]:
    a, b = (OneNode(tmp_path / own, m.mirror_settings(tmp_path / f"{other}.source")) for own, other in ("ab", "ba"))
    with deployed(a), deployed(b):
        for name, node in (("a", a), ("b", b)):
            m.write_source_file(tmp_path / f"{name}.source", node)
            node.start()
        m.write(a, a.create_topic("orders"), ["first"])
        m.commit(a, "billing", "orders", 1)
        for command in commands("standby", "## Set up"):
            run(command, a, b)
        yield a, b


def commands(page: str, heading: str) -> list[str]:
    section = (REPOSITORY / f"docs/{page}.md").read_text().partition(f"{heading}\n")[2].partition("\n#")[0]
    found = re.findall(r"^ {4,}\$ (.*)", section.replace("\\\n", ""), re.MULTILINE)
    assert found, heading
    return found


def run(command: str, a: OneNode, b: OneNode, status: int = 0) -> str:
    shell = ["bash", "-o", "pipefail", "-c", command.replace("a:9092", a.bootstrap).replace("b:9092", b.bootstrap)]
    environment = {"PATH": f"{release_binary().parent}:{os.environ['PATH']}", "HOME": str(a.directory)}
    done = subprocess.run(shell, check=False, env=environment, capture_output=True, text=True, timeout=SECONDS)
    assert done.returncode == status, (command, done.stdout, done.stderr)
    return done.stdout + done.stderr


def printed_commands(output: str) -> list[str]:
    return re.findall(r"^  (hanzo-stream .*)", output, re.MULTILINE)


class Writes:
    """Records for one cluster, and its response to each. They are sent without librdkafka, which retries NOT_LEADER_OR_FOLLOWER even
    with `retries=0`, and reports only the last error."""

    def __init__(self, cluster: OneNode):
        self._offsets: dict[str, int] = {}
        self.not_leader: list[str] = []
        self._numbers = itertools.count()
        self._cluster = cluster

    @property
    def acknowledged(self) -> list[str]:
        """In the order of their offsets. Two threads send, and may see their responses in another."""
        return sorted(self._offsets, key=self._offsets.get)

    def send(self) -> None:
        value = f"record-{next(self._numbers)}"
        with self._cluster.connect() as connection:
            response = produce(connection, "orders", Batch([value.encode()]).encode())
        if not response.error_code:
            self._offsets[value] = response.base_offset
        elif response.error_code == NOT_LEADER_OR_FOLLOWER:
            self.not_leader.append(value)

    @contextmanager
    def continuously(self, is_busy: bool) -> Iterator[None]:
        ended = threading.Event()

        def send_all() -> None:
            while is_busy and not ended.wait(0.005):
                self.send()

        thread = threading.Thread(target=send_all)
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()


def pause(cluster: OneNode, millis: int) -> None:
    """Until this cluster has compared itself with its source so long after the call. Without mirrors there is nothing to wait for."""
    began = m.status(cluster)

    def has_passed() -> bool:
        return (m.status(cluster)["checked_timestamp"] or 0) > began["timestamp"] + millis

    if began["all"]:
        wait_for(has_passed, SECONDS, "the lull has passed", every=0.5)


@pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "busy"])
def test_a_switch_loses_nothing_with_a_pause_and_a_write_between_its_steps(pair, is_busy):
    a, b = pair
    writes = Writes(a)
    preview, *steps = commands("standby", "## Switch without loss")
    assert [step.split()[2] for step in steps] == ["demote", "promote", "start"]
    with writes.continuously(is_busy):
        assert "not demoted yet" in run(preview, a, b)
        for step in steps:
            pause(b, LULL_MS if "demote" in step and not is_busy else 0)
            writes.send()
            run(step, a, b)
    assert writes.acknowledged and m.values(b, "orders") == ["first", *writes.acknowledged]
    assert m.committed(b, "billing", "orders") == 1
    m.write(b, "orders", ["after"])
    assert m.catch_up(a)["problems"] == []
    m.assert_equal(b, a, "orders")


def test_a_promotion_that_comes_first_waits_and_a_switch_can_be_called_off(pair):
    a, b = pair
    _, demote, promote, _ = commands("standby", "## Switch without loss")
    [undo] = commands("standby", "### Call a switch off")
    assert "has not confirmed its demotion" in run(f"{promote} --timeout 2s", a, b, status=1)
    with m.consumer(a, "billing") as member:
        member.subscribe(["orders"])
        m.write(a, "orders", ["second"])
        assert m.poll(member, 1) == ["second"]
        run(demote, a, b)
        assert "has members in the source" in run(f"{promote} --timeout 3s", a, b, status=1)
    run(undo, a, b)
    assert m.write(a, "orders", ["third"]) == [2]
    m.catch_up(b)
    assert (m.states(b), m.values(b, "orders")) == ({"orders": "mirroring"}, ["first", "second", "third"])


def transaction(cluster: OneNode, name: str) -> Producer:
    producer = Producer({**cluster.client(), "transactional.id": name, "transaction.timeout.ms": 600_000, "log_level": 0})
    producer.init_transactions(SECONDS)
    producer.begin_transaction()
    return producer


def send(producer: Producer, value: bytes, **fields) -> None:
    producer.produce("orders", value, **fields)
    assert producer.flush(SECONDS) == 0


@pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "busy"])
def test_a_failover_and_the_pipe_bring_every_committed_record_to_the_new_primary(pair, is_busy):
    a, b = pair
    force, preview, rejoin = commands("standby", "## Fail over")
    writes = Writes(a)
    committed, aborted, left_open = (transaction(a, name) for name in ("committed", "aborted", "open"))
    fields = {"key": b"\xff", "headers": [("trace", b"7"), ("empty", None)], "timestamp": m.status(b)["timestamp"] - 60_000}
    with writes.continuously(is_busy):
        for producer, value in ((committed, b"torn"), (aborted, b"aborted"), (left_open, b"open")):
            send(producer, value, **fields)
        m.catch_up(b)
        run(force, a, b)
        writes.send()
        for producer, value in ((committed, b"late"), (aborted, b"aborted"), (left_open, b"open")):
            send(producer, value)
        committed.commit_transaction(SECONDS)
        aborted.abort_transaction(SECONDS)
        m.wait_for_finding(a, "mirror-peer-promoted", "later records are only here")
        assert "to set aside: the records of orders" in run(preview, a, b)
        writes.send()
        [pipe] = printed_commands(run(rejoin, a, b))
    m.catch_up(a)
    assert "torn" not in m.values(b, "orders")

    [copy] = json.loads(a.command("cluster", "set-aside", "--output=json"))
    if not is_busy:
        # This copy has only what B lacks, so the general procedure gives the same.
        [pipe] = [command for command in commands("storage", "## Records that were set aside") if "| hanzo-stream produce" in command]
        pipe = f"cd {copy['path']}/.. && " + re.sub(r"orders-0\.\S+/", f"{copy['name']}/", pipe) + " -b b:9092"
    output = run(pipe, a, b)
    assert "transactions that have no marker in these files (1)" in output
    expected = ["first", "torn", "late", *writes.acknowledged]
    # The leader resigns for the rejoin. As in Kafka, a record that it has appended but not yet acknowledged then gets this error.
    assert sorted(m.values(b, "orders")) in (sorted(expected), sorted(expected + writes.not_leader[:1]))
    [torn] = [record for record in m.records(b, "orders") if record[3] == b"torn"]
    assert (torn[2], torn[4], torn[5][1]) == (fields["key"], fields["headers"], fields["timestamp"])

    _, preview = Rest(a.http_url(1)).ask("POST", "/api/v1/topics/orders/delete", {}, {"Content-Type": "application/json"})
    assert copy["name"] in str(preview["warnings"])
    assert f"may be the only copy: {copy['name']} on broker 1" in a.run("topics", "delete", "orders", "--yes").stderr


def test_a_rejoin_of_the_wrong_cluster_changes_nothing(pair):
    a, b = pair
    force, _, rejoin = commands("standby", "## Fail over")
    a.create_topic("empty")
    m.catch_up(b)
    run(force, a, b)
    m.write(a, a.create_topic("later"), "a")
    m.write(a, "empty", "b")
    run(rejoin.replace("a:9092", "b:9092"), a, b, status=1)
    assert m.states(b) == {"orders": "promoted", "empty": "promoted"} and not m.status(b)["all"]
    output = run(rejoin, a, b)
    assert "to set aside: the records of empty that the source does not have (1)" in output
    [pipe] = printed_commands(output)
    run(pipe, a, b)
    assert m.values(b, "empty") == ["b"]


def test_a_standby_that_was_promoted_by_mistake_blocks_a_switch_until_it_mirrors_again(pair):
    a, b = pair
    a.rest().register("orders-value", '"long"', "AVRO")
    m.write(a, a.create_topic("audit", config={"hanzo.deletion.protection": "true"}), "a")
    m.catch_up(b)
    mirror(b, "promote", "--all", "--force")
    b.command("topics", "delete", "orders", "--yes")
    mirror(b, "start", "--all")
    m.write(a, "audit", "bc")
    a.rest().register("audit-value", '"int"', "AVRO")
    preview, *steps = commands("standby", "## Switch without loss")
    assert "is not mirrored, nor excluded" in run(preview, a, b, status=1)
    m.wait_for_finding(b, "mirror-incomplete", "lacks 2 later records")

    b.command("configs", "alter", "--topic", "audit", "--delete", "hanzo.deletion.protection", "--yes")
    mirror(b, "demote", "_schemas")
    b.command("topics", "delete", "audit", "_schemas", "--yes")
    mirror(b, "start", "--all")
    m.wait_until_healthy(b)
    m.catch_up(b)
    for step in (preview, *steps):
        run(step, a, b)
    assert m.values(b, "audit") == list("abc")
    assert b.rest().get("/subjects") == ["audit-value", "orders-value"]


def test_the_oldest_records_stay_on_the_standby_when_repair_log_finds_them_lost(pair):
    a, b = pair
    a.create_topic("large", config={"segment.bytes": "1048576"})
    for letter in "abc":
        m.write(a, "large", [letter * 600_000])
    m.catch_up(b)
    a.stop()
    data = a.brokers[1].data
    for path in data.glob(f"large-0/{0:020}.*"):
        path.unlink()
    command = [word if word != "server" else "repair-log" for word in a.brokers[1].command()]
    repaired = subprocess.run([*command, "large-0"], check=True, capture_output=True, text=True, timeout=SECONDS)
    assert "so that a standby keeps its copy" in repaired.stdout
    a.expect_complaint("offsets 0 to 0|damaged")
    a.start()
    m.wait_for_finding(b, "mirror-last-copy", "offsets 0 to 0 of large-0")
    assert "the source has lost offsets 0 to 0" in b.refusal("mirror", "verify", "large")
    assert [value[0] for value in m.values(b, "large")] == list("abc")


def test_the_printed_command_copies_back_only_what_a_compacted_topic_lacks(pair):
    a, b = pair
    force, _, rejoin = commands("standby", "## Fail over")
    a.create_topic("state", 2, config={"cleanup.policy": "compact"})
    a.rest().register("orders-value", '"long"', "AVRO")
    producer = transaction(a, "aggregator")
    producer.produce("state", "copied", "total", 1)
    producer.commit_transaction(SECONDS)
    producer.begin_transaction()
    producer.produce("state", "torn", "total", 1)
    assert producer.flush(SECONDS) == 0
    m.write(a, "state", [(f"key-{number}", "old") for number in range(100)], 1)
    m.catch_up(b)

    run(force, a, b)
    producer.commit_transaction(SECONDS)
    m.write(a, "state", [(f"late-{number}", "missed") for number in range(5)], 1)
    wait_for(lambda: "missed" in m.values(a, "state"), SECONDS, "the transaction has its marker")
    a.rest().register("late-value", '"int"', "AVRO")
    m.write(b, "state", [(f"key-{number}", "new") for number in range(100)], 1)
    before = m.records(b, "state")

    output = run(rejoin, a, b)
    assert "no command copies _schemas-0 back" in output
    assert "can overwrite newer values" in output
    [pipe] = printed_commands(output)
    run(pipe, a, b)
    added = [(record[0], record[3]) for record in m.records(b, "state")[len(before) :]]
    assert added == [(1, b"torn")] + [(1, b"missed")] * 5
    everything = re.sub(r"--from-offset \d+", "", pipe.partition("|")[0])
    assert len(run(everything, a, b).splitlines()) == 107

    # The command of a second failover leaves the first one's copy alone.
    m.catch_up(a)
    for step in commands("standby", "## Switch without loss")[1:]:
        assert printed_commands(run(step, b, a)) == []
    m.catch_up(b)
    run(force, a, b)
    m.write(a, "state", [("late-0", "again")], 1)
    [step] = mirror(a, "start", "--all", "--rejoin")["copy_back"]
    run(step["command"], a, b)
    assert m.values(b, "state")[len(before) + len(added) :] == ["again"]


def restore_and_write(a: OneNode, b: OneNode) -> None:
    """A returns to a snapshot, and gives the offsets that it has lost to another record and another schema."""
    data, snapshot = a.brokers[1].data, a.directory / "snapshot"
    a.rest().register("orders-value", '"long"', "AVRO")
    a.stop()
    shutil.copytree(data, snapshot)
    a.start()
    m.write(a, "orders", ["lost"])
    a.rest().register("lost-value", '"int"', "AVRO")
    m.catch_up(b)

    a.stop()
    shutil.rmtree(data)
    snapshot.rename(data)
    run(f"hanzo-stream restore --in-place --data-dir {data}", a, b)
    a.start()
    m.write(a, "orders", ["new"])
    a.rest().register("new-value", '"string"', "AVRO")
    m.wait_for_finding(b, "mirror-failed", "mirror start orders --copy-again")


def test_a_standby_copies_a_restored_primary_again(pair, tmp_path):
    a, b = pair
    resume, save, copy_again = commands("reference/standby", "### Copy a topic again")
    assert "has not failed" in run(copy_again, a, b)
    run(f"{resume} --copy-again", a, b, status=2)
    restore_and_write(a, b)

    assert "mirror start orders --copy-again" in run(resume, a, b, status=1)
    assert '"lost"' in run(f"cd {tmp_path} && {save} && cat orders-on-b.jsonl", a, b)
    assert "to set aside: all of orders (2)" in run(copy_again, a, b)
    run(copy_again.replace("orders", "_schemas"), a, b)
    m.wait_until_healthy(b)
    m.catch_up(b)
    assert m.values(b, "orders") == ["first", "new"]
    assert m.committed(b, "billing", "orders") == 1
    wait_for(lambda: b.rest().ask("GET", "/subjects") == (200, ["new-value", "orders-value"]), SECONDS, "B serves A's schemas")


def test_a_restored_primary_that_rejoins_gets_no_command(pair):
    a, b = pair
    force, _, rejoin = commands("standby", "## Fail over")
    restore_and_write(a, b)
    run(force, a, b)
    output = run(rejoin, a, b)
    assert "no command copies orders-0 back" in output
    assert printed_commands(output) == []


def test_the_dry_run_names_transactional_producers_and_counts_hidden_topics(own_production, target, tmp_path):
    a, b = own_production(), target
    a.start()
    m.write_source_file(tmp_path / "source.properties", a, "alice")
    a.allow("alice", "--cluster", "--group", "*", "--transactional-id", "aggregator", "--operation", "Describe")
    a.allow("alice", "--topic", a.create_topic("orders"), "--operation", "Read", "--operation", "DescribeConfigs")
    mirror(b, "start", "--all", "--skip", "acls", "--except", "_schemas")
    producers = [transaction(a, name) for name in ("aggregator", "secret")]
    for producer in producers:
        send(producer, b"open")
    m.catch_up(b)

    preview, _, promote, _ = commands("standby", "## Switch without loss")
    output = run(preview, a, b)
    assert "'aggregator' (open in orders-0)" in output
    assert re.search(r"producer \d+ \(open in orders-0\)", output)
    assert "may not describe" not in output
    for producer in producers:
        producer.commit_transaction(SECONDS)

    a.create_topic("secret")
    mirror(a, "demote", "--all")
    for command in (preview, f"{promote} --timeout 2s"):
        output = run(command, a, b, status=1)
        assert "may not describe (1)" in output
        assert "secret" not in output
    run(f"{preview} --force", a, b)
    mirror(b, "start", "--all", "--except", "_schemas|sec.*")
    run(promote, a, b)
