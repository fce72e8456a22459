"""Our own command line: its JSON is what docs/reference/json.md says, and the manual page can be read."""

import json
import re
import subprocess

import pytest

from lib.broker import REPOSITORY, release_binary
from lib.router import Router
from lib.transactional import TransactionalProducer


def run(*arguments: str, stdin: str = "") -> str:
    done = subprocess.run([release_binary(), *arguments], input=stdin, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, f"{arguments}: {done.stderr}"
    return done.stdout


def documented() -> dict[str, object]:
    """The table of docs/reference/json.md: shapes by command."""
    text = (REPOSITORY / "docs" / "reference" / "json.md").read_text()
    for name, shape in re.findall(r"^\| `([A-Z]\w+)` \| `(\{.*\})` \|$", text, re.MULTILINE):
        text = text.replace(f"[{name}]", f"[{shape}]")
    rows = re.findall(r"^\| `([a-z -]+)` \| `([\[{].*[\]}])` \|$", text, re.MULTILINE)
    # An object that may be null gets the key "?".
    rows = [(command, shape.replace("}?", ", ?: null}")) for command, shape in rows]
    return {command: json.loads(re.sub(r"[\w*?]+", r'"\g<0>"', shape)) for command, shape in rows}


TYPES = {"text": str, "number": (int, float), "boolean": bool}


def check(shape, value, place: str) -> None:
    """Fails unless a value has that shape, its fields and no others."""
    if isinstance(shape, list):
        assert isinstance(value, list), place
        for element in value:
            check(shape[0], element, f"{place}[]")
    elif isinstance(shape, dict) and "?" in shape:
        if value is not None:
            check({name: shape[name] for name in shape if name != "?"}, value, place)
    elif isinstance(shape, dict):
        assert isinstance(value, dict), place
        if "*" in shape:
            shape = dict.fromkeys(value, shape["*"])
        needed = {name for name in shape if not name.endswith("?")}
        known = {name.rstrip("?"): shape[name] for name in shape}
        assert needed <= set(value) <= set(known), f"{place}: {sorted(set(value) ^ set(known))}"
        for name, element in value.items():
            check(known[name], element, f"{place}.{name}")
    elif value is None:
        assert shape.endswith("?"), f"{place} is null"
    else:
        kind = TYPES[shape.rstrip("?")]
        assert isinstance(value, kind) and (kind is bool or not isinstance(value, bool)), f"{place}: {value!r} is no {shape}"


# In the order in which they work; a command's row is called as it begins.
COMMANDS = [
    "topics create usage --partitions 2",
    "topics alter usage --config retention.ms=3600000",
    "produce usage --key-separator : --header source=test",
    "consume usage -n 1 --from-beginning --group billing --format json",
    "topics list",
    "topics describe usage",
    "topics offsets usage",
    "topics offsets usage --at 1h",
    "topics problems usage",
    "topics stats usage",
    "topics stats usage --by hour --sum $",
    "topics create dead_letter",
    "produce dead_letter --key-separator : --header dead_letter.topic=usage",
    "dead-letters list",
    "dead-letters show",
    "dead-letters replay --topic usage",
    "groups list",
    "groups describe billing",
    "groups reset-offsets billing --topic usage --to-earliest",
    "queues create tasks --group workers",
    "queues list",
    "queues describe tasks",
    "configs describe --topic usage --all",
    "configs describe --topic usage --all --docs",
    "configs alter --topic usage --set retention.ms=7200000",
    "acls add --principal User:a --operation read --topic t",
    "acls list",
    "acls remove --principal User:a",
    "users create ada --password-file {password}",
    "users list",
    "users delete ada",
    "configs alter --user ada --set producer_byte_rate=1024",
    "configs describe --quotas",
    "plan {catalog}",
    "apply {catalog}",
    "export",
    "schemas register usage-value {schema}",
    "schemas check usage-value {schema}",
    "schemas import {registry} --dry-run",
    "schemas list",
    "schemas list --deleted",
    "schemas get usage-value",
    "schemas get --id 1",
    "schemas delete usage-value --permanent",
    "cluster status",
    "cluster check --skip logins,tls,acls,replicas,backup,retention,disk-forecast,metrics",
    "cluster brokers",
    "cluster quorum",
    "cluster upgrade",
    "cluster transactions list",
    "cluster transactions describe ledger",
    "cluster transactions abort ledger",
    "cluster elect-leaders --topic usage",
    "cluster reassign --replication-factor 1 --dry-run",
    "cluster reassign --by-broker --spread --dry-run",
    "cluster log-dirs",
    "cluster set-aside",
    "perf produce usage --records 100 --record-size 10",
    "perf consume usage --records 100",
    "perf latency usage --records 20",
    "groups delete-offsets billing --topic usage --dry-run",
    "cluster bundle {bundle}",
    "groups delete billing",
    "topics purge usage",
    "topics delete usage",
    "topics create people --config cleanup.policy=compact",
    "produce people --key-separator :",
    "topics erase people --key a --yes",
]


def test_json_is_what_the_table_says(own_broker, tmp_path):
    authorizer = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
    broker = own_broker(authorizer)
    broker.start()
    shapes = documented()
    shown = set()
    password = tmp_path / "password"
    password.write_text("correct-horse")
    catalog = tmp_path / "topics.yaml"
    catalog.write_text("topics: {usage: {retention: 1h}}\n")
    schema = tmp_path / "schema.json"
    schema.write_text('{"type": "object"}')
    with Router.of_address(broker.bootstrap) as router:
        producer = TransactionalProducer(router, "ledger")
        router.create_internal_topics()
        producer.must(producer.init)
        producer.must(producer.produce, *router.create_topic("ledger", 1), b"open")
    copy = broker.data / "hanzo-set-aside/gone-0.kD3m1QfTSlWc0b7xH2pZ9g.1.committed"
    copy.mkdir(parents=True)
    (copy / f"{0:020}.log").write_text("records")
    for command in COMMANDS:
        words = command.format(password=password, catalog=catalog, schema=schema, registry=broker.registry, bundle=tmp_path / "bundle.tar.gz").split()
        row = next(" ".join(words[:count]) for count in (3, 2, 1) if " ".join(words[:count]) in shapes)
        output = [] if "--format" in words else ["--output", "json"]
        stdin = "a:1\nb:2\n" if row == "produce" else ""
        place = ["--registry", broker.registry] if words[0] == "schemas" else ["--bootstrap-server", broker.bootstrap]
        value = json.loads(run(*words, *output, *place, stdin=stdin))
        # One broker has nothing to reassign: the suite cluster looks at that.
        assert value or row == "cluster reassign", f"{command} shows nothing"
        check(shapes[row], value, row)
        shown.add(row)
    assert shown == set(shapes), "a row that no command was compared with"
    broker.stop()


def test_a_field_too_many_or_of_another_type_is_found():
    shape = {"a": "number", "b?": "text?"}
    check(shape, {"a": 1}, "x")
    check(shape, {"a": 1, "b": None}, "x")
    for value in ({"a": True}, {"a": None}, {}, {"a": 1, "c": 1}, [], {"a": 1, "b": 2}):
        with pytest.raises(AssertionError):
            check(shape, value, "x")


@pytest.mark.parametrize("command", [[], ["groups", "reset-offsets"], ["consume"]], ids=" ".join)
def test_manual_pages_render(command):
    page = run("man", *command)
    done = subprocess.run(["groff", "-man", "-Tutf8", "-ww", "-Wbreak"], input=page, capture_output=True, text=True, timeout=30)
    assert (done.returncode, done.stderr) == (0, "")
    assert "hanzo-stream" in done.stdout
