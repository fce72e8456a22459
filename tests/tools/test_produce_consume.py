"""`produce` with keys and files, and `consume` with an end, a header filter and a slow reader."""

import base64
import codecs
import json
import select
import subprocess
from contextlib import ExitStack

import pytest
from confluent_kafka import Producer

from lib.broker import release_binary, wait_for
from lib.console_cluster import SECONDS, append, place
from lib.group_members import BareGroup
from lib.router import Router

EPOCH = 1_700_000_000_000
HOUR = 3_600_000


@pytest.fixture
def node(shared_one_node):
    return shared_one_node


def produce(node, topic: str, data: bytes, *flags: str, status: int = 0) -> str:
    command = [release_binary(), "produce", topic, *flags, *node.flags()]
    done = subprocess.run(command, input=data, capture_output=True, timeout=120, check=False)
    assert done.returncode == status, done.stderr
    return done.stderr.decode()


def produce_json(node, topic: str, records: list[dict], *flags: str) -> None:
    produce(node, topic, "\n".join(map(json.dumps, records)).encode(), "--format", "json", *flags)


def stored(node, topic: str) -> list[dict]:
    return [json.loads(line) for line in node.command("consume", topic, "-e", "--format", "json").splitlines()]


def test_a_file_is_one_record_with_every_byte(node, topic_name, tmp_path):
    topic = node.create_topic(topic_name())
    content = codecs.BOM_UTF8 + bytes(range(256)) * 400 + b"\r\n"
    (tmp_path / "file").write_bytes(content)

    assert produce(node, topic, b"", "--key", "a", "--value-file", str(tmp_path / "file")) == ""
    produce(node, topic, content, "--value-file", "-")
    produce(node, topic, b"", "--value-file", "-")
    produce(node, topic, b"1\n2\n", "--key", "b")
    assert "missing" in produce(node, topic, b"", "--value-file", str(tmp_path / "missing"), status=1)
    assert "MESSAGE_TOO_LARGE" in produce(node, topic, content * 120, "--value-file", "-", status=1)
    assert "--format json" in produce(node, topic, b"", "--key", "a", "--format", "json", status=2)

    records = stored(node, topic)
    assert [record["key"] for record in records] == ["a", None, None, "b", "b"]
    assert [base64.b64decode(record["value_base64"]) for record in records[:2]] == [content, content]
    assert [record["value"] for record in records[2:]] == ["", "1", "2"]


def test_files_as_editors_save_them(node, topic_name):
    topic = node.create_topic(topic_name())
    keyed = ("--key-separator", ":")

    assert produce(node, topic, "\ufeffa:1\r\nb:\ufeff2\r3\r\n".encode(), *keyed) == ""
    assert produce(node, topic, codecs.BOM_UTF8) == ""
    assert "only CR line ends" in produce(node, topic, b"c:1\rd:2\r", *keyed)
    assert "UTF-16" in produce(node, topic, "e:1\n".encode("utf-16"), *keyed, status=2)

    assert [(record["key"], record["value"]) for record in stored(node, topic)] == [("a", "1"), ("b", "\ufeff2\r3"), ("c", "1\rd:2")]


def test_tombstones_reach_the_keys_that_librdkafka_wrote(node, topic_name):
    topic = node.create_topic(topic_name(), 7)
    keys = [f"clé-{number}" for number in range(100)]
    producer = Producer(node.client())
    for key in keys:
        producer.produce(topic, "value", key)
    assert producer.flush(SECONDS) == 0

    produce_json(node, topic, [{"key": key, "value": None} for key in keys], "--partitioner", "librdkafka")

    records = stored(node, topic)
    assert len(records) == 200
    assert len({(record["key"], record["partition"]) for record in records}) == 100

    produce_json(node, topic, [{"key": "", "value": None}], "--partitioner", "librdkafka")
    assert [record["partition"] for record in stored(node, topic) if record["key"] == ""] == [0]


def test_consume_ends_at_a_time_or_an_offset(node, topic_name):
    topic = node.create_topic(topic_name(), 3, config={"retention.ms": "-1"})
    # The second record is from a producer with a fast clock. The last one arrives long after its time.
    times = [0, HOUR, 2, 4, 3, *[HOUR] * 1000, 1]
    produce_json(node, topic, [{"value": offset, "timestamp": EPOCH + time} for offset, time in enumerate(times)], "-p", "0")
    produce_json(node, topic, [{"value": "other", "timestamp": EPOCH}], "-p", "1")

    for flags, expected in [
        (f"--until {EPOCH + 3}", "0 1005 2 4 other"),
        (f"--before {EPOCH + 3}", "0 1005 2 other"),
        (f"--at {EPOCH + 3} --before {EPOCH + 5}", "3 4"),
        (f"--at {EPOCH + 1} --until {EPOCH + 2}", "1005 2"),
        (f"--until {EPOCH - 1}", ""),
        ("--until-offset 1", "0 1 other"),
        ("-o 2 --until-offset 3", "2 3"),
        ("-p 1 --until-offset 99 --before 2999-01-01", "other"),
        ("-p 1 --until now", "other"),
    ]:
        assert sorted(node.command("consume", topic, *flags.split()).split()) == expected.split(), flags
    for flags in ("--at 1h --until 2h", "-o 2 --until-offset 1", "--until soon", "--until-offset -1", "--until 1h --group g"):
        done = node.run("consume", topic, *flags.split())
        assert done.returncode == 2, flags
        assert "--until" in done.stderr


def test_consume_filters_by_headers(node, topic_name):
    topic = node.create_topic(topic_name())
    produce(node, topic, b"both", "--header", "source=job", "--header", "source=a=b", "--header", "trace=")
    produce(node, topic, b"one", "--header", "source=job")
    produce(node, topic, b"none")

    for flags, expected in [
        ("--header source", "both one"),
        ("--header source=a=b", "both"),
        ("--header source=job --header trace=", "both"),
        ("--header source=jo", ""),
        ("--header source --tail 1", "one"),
    ]:
        assert node.command("consume", topic, "-e", *flags.split()).split() == expected.split(), flags

    assert "no record matched; none has the header 'source:job'" in node.run("consume", topic, "-e", "--header", "source:job").stderr
    assert "none has the header" not in node.run("consume", topic, "-e", "--header", "source", "--key", "other").stderr


def outlast_a_session(cluster, topic: str) -> None:
    """Returns when a silent member has expired, whose session is longer than that of `consume` and than its request timeout."""
    with Router(cluster.connect, cluster.running()) as router:
        group = BareGroup(router, "silent", topic)
        fields = {"group_id": group.name, "member_id": "", "session_timeout_ms": 11_000, "rebalance_timeout_ms": 60_000}
        joined = group.ask("JoinGroup", 3, protocol_type="other", protocols=[{"name": "any", "metadata": b""}], **fields)
        assert joined.error_code == 0

        def has_expired() -> bool:
            return not group.ask("DescribeGroups", 4, lambda response: response.groups[0], groups=[group.name]).members

        wait_for(has_expired, SECONDS, "the silent member expires", every=0.5)


def test_consume_waits_for_a_slow_reader(production, topic_name):
    # The fetch of the empty partition is still in flight when the pipe fills up.
    topic = place(production, topic_name(), [[1, 2], [2, 3], [3, 1]])
    values = [b"%04d" % number * 250 for number in range(3000)]
    for index in range(6):
        append(production, topic, index % 2, values[index * 500 : (index + 1) * 500])
    production.wait_for_coordinator("slow")

    with ExitStack() as stack:
        consumers = []
        for flags in ("-e", "--from-beginning -n 3000", "--from-beginning -n 3000 --group slow"):
            command = [release_binary(), "consume", topic, *flags.split(), "--timeout", "10s", *production.flags()]
            consumer = stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE))
            stack.callback(consumer.kill)
            assert select.select([consumer.stdout], [], [], SECONDS)[0]
            consumers.append(consumer)

        outlast_a_session(production, topic)

        for consumer in consumers:
            output, errors = consumer.communicate(timeout=SECONDS)
            assert consumer.returncode == 0, errors
            assert sorted(output.split()) == values
    assert json.loads(production.command("groups", "describe", "slow", "--output", "json"))[0]["lag"] == 0
