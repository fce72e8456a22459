"""Avro decimals are exact numbers in input, in filters and on pages, and stay base64 for scripts."""

import base64
import html
import io
import json
import random
import subprocess
from decimal import Decimal
from urllib.parse import urlencode

import fastavro
import pytest

from lib.broker import release_binary
from lib.console import console_of

MONEY = {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}
WIDE = {"type": "fixed", "name": "Wide", "size": 32, "logicalType": "decimal", "precision": 76, "scale": 38}
# A double cannot tell them apart.
LARGE = "12345678901234567890.01"
LARGER = "12345678901234567890.02"
AMOUNTS = ["-300.00", "-0.05", "0.00", "100.00", "295.99", LARGE, LARGER]


@pytest.fixture
def node(shared_one_node):
    return shared_one_node


def record(**fields) -> dict:
    return {"type": "record", "name": "Payment", "fields": [{"name": name, "type": of} for name, of in fields.items()]}


def topic_with(node, name: str, schema: dict) -> str:
    node.rest().register(f"{name}-value", schema, "AVRO")
    return node.create_topic(name)


def produce(node, topic: str, *lines: str, status: int = 0) -> str:
    done = node.run("produce", topic, "--schema", stdin="\n".join(lines))
    assert done.returncode == status, done.stderr
    return done.stderr


def consume(node, topic: str, *flags: str) -> list[str]:
    return node.command("consume", topic, "-e", *flags).splitlines()


def payments(*amounts: str) -> list[str]:
    return [f'{{"amount":{amount}}}' for amount in amounts]


def test_another_library_reads_the_same_numbers(node, topic_name, seed):
    schema = record(note="string", amount=["null", MONEY], wide=WIDE, more={"type": "array", "items": "Wide"})
    topic = topic_with(node, topic_name(), schema)
    rng = random.Random(seed)
    pairs = [(edge, edge) for edge in (0, 1, 127, 128, 129, 255, 256, 32768, 10**9)] + [(10**30 - 1, 10**76 - 1)]
    pairs += [(rng.randrange(10 ** rng.randint(1, 30)), rng.randrange(10 ** rng.randint(1, 76))) for _ in range(100)]
    lines = []
    for cents, units in pairs:
        for sign in (1, -1):
            amount = Decimal(f"{sign * cents}e-2")
            wide = Decimal(f"{sign * units}e-38")
            lines.append(rf'{{"note":"\"-1\\","amount":{amount:f},"wide":{wide:f},"more":[{wide:f}]}}')

    assert produce(node, topic, *lines) == ""

    assert consume(node, topic, "--decimals") == lines
    printed = node.command("consume", topic, "-e", "--format", "json").strip().split("\n")
    for line, stored in zip(lines, map(json.loads, printed), strict=True):
        value = stored["value"].encode() if "value" in stored else base64.b64decode(stored["value_base64"])
        assert fastavro.schemaless_reader(io.BytesIO(value[5:]), schema) == json.loads(line, parse_float=Decimal)


def test_a_selector_does_not_copy_a_long_key_for_each_field(node, topic_name):
    topic = topic_with(node, topic_name(), record(amount=MONEY, counts={"type": "map", "values": {"type": "array", "items": "int"}}))
    produce(node, topic, json.dumps({"amount": 1, "counts": {"k" * 100_000: [1] * 20_000}}))

    # The copies would take 2 GB.
    limited = ["prlimit", f"--data={2**30}", release_binary(), "consume", topic, "-b", node.brokers[1].bootstrap, "-e"]
    found = subprocess.check_output([*limited, "--where", "$.counts.*[?@ > 0]"], timeout=120)
    assert len(found.splitlines()) == 1


def test_filters_compare_exactly(node, topic_name):
    topic = topic_with(node, topic_name(), record(amount=MONEY))
    produce(node, topic, *payments(*AMOUNTS))

    for where, expected in [
        ("amount>100", AMOUNTS[4:]),
        ("amount<-0.05", ["-300.00"]),
        ("amount<0.001", AMOUNTS[:3]),
        ("amount=-0", ["0.00"]),
        ("amount=1e2", ["100.00"]),
        (f"amount={LARGE}", [LARGE]),
        (f"amount>{LARGE}", [LARGER]),
        ("amount>1,000", []),
        ('amount>"100"', []),
        ("amount=c58=", ["295.99"]),
        ("$[?@ > 100]", AMOUNTS[4:]),
        (f"$[?@ > {LARGE}]", [LARGER]),
        (f"$[?{LARGE} == @]", [LARGE]),
        ("$[?@ > -0.0500000000000000000001 && @ < 1e-400]", ["-0.05", "0.00"]),
        ("$[?@ > 99.9999999999999999999 && @ < 295.9900000000000000001]", ["100.00", "295.99"]),
        ("$[?@ == 'c58=']", ["295.99"]),
        ("$[?@ > 100]=c58=", ["295.99"]),
    ]:
        assert consume(node, topic, "--decimals", "--where", where) == payments(*expected), where
        found = console_of(node).api().get(f"/topics/{topic}/messages?" + urlencode({"where": where, "order": "oldest"}))
        assert [AMOUNTS[message["offset"]] for message in found["records"]] == expected, where
    assert consume(node, topic, "--decode", "--where", "amount=295.99") == payments('"c58="')

    for where, read_as in [("amount>1,000", 'amount > "1,000"'), (f"amount={LARGE}5", f"amount = {LARGE}5")]:
        assert f"read as {read_as}; one record has -300.00 there" in node.run("consume", topic, "-e", "--where", where).stderr


def test_selectors_compare_fields_exactly_and_keep_indexes_and_lengths(node, topic_name):
    topic = topic_with(node, topic_name(), record(v2={"type": "array", "items": MONEY}))
    lines = [f'{{"v2":[{LARGE},{last}]}}' for last in (LARGE, LARGER)]
    produce(node, topic, *lines)

    for where, expected in [
        ("$[?@[0] == @[1]]", lines[:1]),
        ("$[?length($.v2) == 2 && count(@[-2,-1]) > 1.5 && @[0] < @[1]]", lines[1:]),
    ]:
        assert consume(node, topic, "--decimals", "--where", where) == expected, where


def test_input_is_never_rounded_and_a_string_is_base64(node, topic_name):
    topic = topic_with(node, topic_name(), record(amount=["null", MONEY]))
    for amount, error in [
        ("1.005", "/amount: 1.005 has more decimal places than the scale of 2"),
        ("1.0000000000000000000001", "scale of 2"),
        ('{"bytes": 1e-3}', "scale of 2"),
        ("1e28", "28 digits before the point"),
        ("1e-99999999999", "exponent"),
        ('"12.50"', "without quotes"),
    ]:
        assert error in produce(node, topic, *payments(amount), status=2)

    [warning] = produce(node, topic, *payments("1250", '"1250"', '"c58="', "1.500", "125E-1")).splitlines()
    assert 'line 2: in the value at /amount, "1250" is read as base64 and stands for -26587.00' in warning
    assert consume(node, topic, "--decimals") == payments("1250.00", "-26587.00", "295.99", "1.50", "12.50")
    assert '/amount, "" is stored as an empty decimal' in produce(node, topic, *payments('""'))


def test_a_refused_key_is_not_retried_as_base64(node, topic_name):
    topic = node.create_topic(topic_name())
    node.rest().register(f"{topic}-key", MONEY | {"precision": 4}, "AVRO")

    assert "too large" in node.run("produce", topic, "--key-schema", "--key", "1250", stdin="a").stderr
    status, refusal = console_of(node).api().ask("POST", f"/topics/{topic}/send", {"key": "1250", "value": "a"})
    assert status == 400, refusal

    node.run("produce", topic, "--key-schema", "--key", "12.5", stdin="b")
    assert consume(node, topic, "--decimals", "--key", "12.50", "--key-separator", ":") == ["12.50:b"]


def test_doubles_and_invalid_decimals_keep_their_types(node, topic_name):
    topic = topic_with(node, topic_name(), record(amount=[MONEY, "double"], invalid=MONEY | {"scale": 31}))
    produce(node, topic, '{"amount": {"bytes": 295.99}, "invalid": "AQ=="}', '{"amount": 1.5, "invalid": ""}')

    assert consume(node, topic, "--decimals") == ['{"amount":{"bytes":295.99},"invalid":"AQ=="}', '{"amount":1.5,"invalid":""}']
    # Resent as a plain number, the decimal would become a double.
    assert '"bytes": 295.99' in html.unescape(console_of(node).request(f"/topics/{topic}/send?source=0:0")[2])


def test_pages_show_numbers_and_exports_keep_base64(node, topic_name):
    topic = topic_with(node, topic_name(), record(amount=MONEY))
    console = console_of(node)

    def send(amount: str) -> list[str]:
        status, effect = console.api().ask("POST", f"/topics/{topic}/send", {"value": payments(amount)[0], "execute": True})
        assert status == 200, effect
        return effect["warnings"]

    def page(path: str) -> str:
        return html.unescape(console.request(f"/topics/{topic}{path}")[2])

    assert send(LARGE) == send("295.99") == []
    assert "stands for -26587.00" in send('"1250"')[0]

    assert f'"amount":{LARGE}' in page("")
    assert f">{LARGE}</code>" in page("/messages?columns=amount")
    assert f'"amount": {LARGE}' in page("/send?source=0:0")

    search = "/messages?text=295.99&columns=amount"
    [found] = console.api().get(f"/topics/{topic}{search}")["records"]
    assert (found["value"]["text"], found["fields"]) == ('{"amount":"c58="}', ["c58="])
    assert json.loads(page(f"{search}&file=jsonl"))["value"] == '{"amount":"c58="}'
    assert page(f"{search}&file=csv&decimals=false").endswith(',"c58="\r\n')
    assert page(f"{search}&file=csv").endswith(",295.99\r\n")
