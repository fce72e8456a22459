"""Input as scripts and spreadsheets write it is accepted, or its error names the cause."""

import json
import subprocess

from lib.broker import release_binary


def failing_tool(node, name: str, *arguments) -> str:
    """What the binary prints under the name of one of Kafka's tools."""
    command = [f"kafka-{name}.sh", "--bootstrap-server", node.bootstrap, *arguments]
    done = subprocess.run(command, executable=release_binary(), capture_output=True, text=True, timeout=120, check=False)
    return done.stdout + done.stderr


def test_produce_skips_empty_lines_and_warns_of_seconds(shared_one_node, topic_name):
    node = shared_one_node
    topic = node.create_topic(topic_name(), config={"retention.ms": "-1"})
    milliseconds, seconds = (json.dumps({"value": "v", "timestamp": time}) for time in (1_758_117_904_000, 1_758_117_904))
    done = node.run("produce", topic, "--format", "json", stdin=f"{milliseconds}\n\n{seconds}\n{seconds}\n \r\n")
    assert (done.returncode, done.stderr.count("warning")) == (0, 1), done.stderr
    assert "line 3: timestamp 1758117904 is 1970-01-21" in done.stderr
    assert node.run("produce", topic, "--key-separator", ":", stdin="k:v\n\n").returncode == 0
    assert node.command("consume", topic, "--exit-at-end").split() == ["v"] * 4
    compacted = node.create_topic(topic_name(), config={"cleanup.policy": "compact"})
    refused = node.run("produce", compacted, "--format", "json", stdin=f"\n\n{milliseconds}\n\n")
    assert "0 of 1 records were stored; the other one is line 3" in refused.stderr


def test_a_file_of_offsets(shared_one_node, tmp_path):
    node, file = shared_one_node, tmp_path / "offsets.csv"
    node.wait_for_coordinator("billing")
    for text, cause in {
        "topic,partition,lag\norders,0,1": 'lacks the column "offset"',
        "orders,0,1\norders,1,1.2E+07": 'offset "1.2E+07" is not an integer',
        "orders,0": "2 fields instead of 3",
    }.items():
        file.write_text(text)
        done = node.run("groups", "reset-offsets", "billing", "--from-file", file)
        assert done.returncode == 2 and cause in done.stderr, done.stderr
        assert cause in failing_tool(node, "consumer-groups", "--reset-offsets", "--group", "billing", "--dry-run", "--from-file", file)


def test_a_file_of_offsets_from_a_spreadsheet(shared_one_node, tmp_path):
    node, file = shared_one_node, tmp_path / "offsets.csv"
    node.wait_for_coordinator("billing")
    assert node.run("produce", node.create_topic("saved", 2), "--partition", "0", stdin="a\nb\n").returncode == 0
    for text in (
        "saved;0;1\rsaved;1;0\r",
        "saved\t0\t1\nsaved\t1\t0",
        "sep=;\r\nTopic;Partition;Offset\r\nsaved;0;1\r\nsaved;1;0\r\n",
        "offset,topic,partition\n1,saved,0\n0,saved,1",
    ):
        file.write_bytes(text.encode())
        own = node.command("groups", "reset-offsets", "billing", "--from-file", file, "--export")
        tool = failing_tool(node, "consumer-groups", "--reset-offsets", "--group", "billing", "--dry-run", "--export", "--from-file", file)
        assert own.split() == tool.split() == ["saved,0,1", "saved,1,0"], text
    file.write_text("topic,partition,offset\n")
    assert "offsets.csv has no offsets" in node.run("groups", "reset-offsets", "billing", "--from-file", file, "--execute").stderr


def test_a_reassignment_with_quoted_numbers(shared_one_node, tmp_path):
    file = tmp_path / "plan.json"
    for members, cause in [({"partition": "0"}, 'partition "0" is a string'), ({"replicas": ["1"]}, 'replica "1" is a string')]:
        file.write_text(json.dumps({"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [1]} | members]}))
        assert cause in failing_tool(shared_one_node, "reassign-partitions", "--execute", "--reassignment-json-file", file)
