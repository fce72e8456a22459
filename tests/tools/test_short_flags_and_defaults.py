"""Short flags mean what they do in kcat and rpk; `export` keeps broker-wide defaults; `apply` is brief about what it keeps."""

import json

import pytest

from lib.broker import release_binary
from lib.commands import run


def command_line(broker):
    return lambda words, **options: run([release_binary(), *words.split(), "-b", broker.bootstrap, "--timeout", "60s"], **options)


def test_short_flags(broker):
    hanzo = command_line(broker)
    created = json.loads(hanzo("topics create short -p 3 -r 1 -o json"))
    assert (created["partitions"], created["replication_factor"]) == (3, 1)
    for partition, lines in enumerate(["a\nb\n", "c\nd\n", "e\nf\n"]):
        hanzo(f"produce short -p {partition}", stdin=lines)
    for flags, values in {"-p 1 -o 1": "d", "-o beginning": "abcdef", "-p 0,2 -o start": "abef", "-o -1": "bdf", "-o end": ""}.items():
        assert sorted(hanzo(f"consume short -e --output table {flags}").split()) == list(values), flags
    hanzo("consume short -o json", status=2)


@pytest.mark.parametrize(("hours", "retention", "millis"), [("720", "30d", "2592000000"), ("-1", "forever", "-1")])
def test_export_keeps_broker_wide_defaults(own_broker, broker, tmp_path, hours, retention, millis):
    origin = own_broker({"log.retention.hours": hours, "log.segment.bytes": "2000000"})
    origin.start()
    source, target = command_line(origin), command_line(broker)
    source("configs alter --all-brokers --set message.max.bytes=5000000")
    source(f"topics create {retention}")
    source("topics create own --config retention.ms=1d")
    topics = json.loads(source("export --only topics -o json"))["topics"]
    assert topics[retention] == {"partitions": 1, "replication": 1, "retention": retention, "config": {"max.message.bytes": "5000000"}}
    assert topics["own"]["retention"] == "1d"
    file = tmp_path / "topics.yaml"
    file.write_text(source("export --only topics"))
    assert source(f"plan {file} --prune --detailed-exitcode") == f"nothing to do: the cluster matches {file}\n"
    target(f"apply {file}")
    [applied] = json.loads(target(f"topics describe {retention} -o json"))
    assert applied["configs"] == {"retention.ms": millis, "max.message.bytes": "5000000"}


def test_apply_counts_what_is_undeclared_and_plan_lists_it(own_broker, tmp_path):
    node = own_broker({})
    node.start()
    hanzo = command_line(node)
    for topic in "abc":
        hanzo(f"topics create {topic} --config segment.ms=1h")
    file = tmp_path / "topics.yaml"
    file.write_text("topics: {a: {}}")
    plan = f"hanzo-stream plan {file} --bootstrap-server={node.bootstrap}"
    assert hanzo(f"apply {file}").splitlines() == [
        f"not declared, and kept: 2 topics, settings of 1 topic; '{plan}' has the list",
        f"nothing to do: the cluster matches {file}",
    ]
    assert "- topic b" in hanzo(f"plan {file}")
    assert len(json.loads(hanzo(f"apply {file} -o json"))["undeclared"]) == 3

    for empty in ("", "topics: {}"):
        file.write_text(empty)
        assert hanzo(f"apply {file}").splitlines()[-2:] == [
            f"note: {file} declares nothing",
            f"nothing to do, because {file} is empty: is it the right file?",
        ]
