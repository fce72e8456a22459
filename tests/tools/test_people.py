"""Our own command line as people use it: at a terminal, in pipes, and for several clusters."""

import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from lib.broker import release_binary, wait_for
from lib.terminal import Terminal


@pytest.fixture
def hanzo(bootstrap):
    """Runs a command against the broker and returns what it prints."""

    def run(*arguments: str, stdin: str = "", status: int = 0, **environment: str) -> str:
        variables = {**os.environ, "HANZO_STREAM_BOOTSTRAP": bootstrap, **environment}
        done = subprocess.run([release_binary(), *arguments], input=stdin, capture_output=True, text=True, timeout=60, env=variables)
        assert done.returncode == status, f"{arguments}: {done.stdout}{done.stderr}"
        return done.stderr if status else done.stdout

    return run


@pytest.fixture
def at_terminal(bootstrap):
    def start(*arguments: str, columns: int = 80) -> Terminal:
        return Terminal([release_binary(), *arguments], columns, {"HANZO_STREAM_BOOTSTRAP": bootstrap})

    return start


def records(text: str) -> list[tuple]:
    read = [json.loads(line) for line in text.splitlines()]
    return sorted((record["timestamp"], record["key"] or "", json.dumps([record.get("value"), record.get("value_base64"), record["headers"]])) for record in read)


def test_a_topic_is_copied_in_one_pipe(hanzo, topic_name):
    source, copy = topic_name("source"), topic_name("copy")
    for name in (source, copy):
        hanzo("topics", "create", name, "--partitions", "3")
    by_hand = [{"key": str(n % 7), "value": {"n": n}, "timestamp": 1_700_000_000_000 + n} for n in range(50)]
    by_hand += [{"key": "gone", "value": None}, {"value_base64": "/wA=", "headers": [{"key": "h", "value": "x"}, {"key": "n", "value": None}]}]
    hanzo("produce", source, "--format", "json", stdin="\n".join(map(json.dumps, by_hand)))
    whole = hanzo("consume", source, "-e", "--format", "json")
    hanzo("produce", copy, "--format", "json", stdin=whole)
    copied = records(hanzo("consume", copy, "-e", "--format", "json"))
    assert len(copied) == 52 and copied == records(whole)


def test_a_bad_line_is_named_and_those_before_it_are_kept(hanzo, topic_name):
    topic = topic_name()
    hanzo("topics", "create", topic)
    told = hanzo("produce", topic, "--format", "json", stdin='{"value": "kept"}\n{"vaule": 1}\n', status=2)
    assert "stopped before line 2 of standard input: it has no \"value\"" in told
    assert hanzo("consume", topic, "-e") == "kept\n"


def test_what_is_refused_is_told_with_its_lines(hanzo, topic_name):
    topic = topic_name()
    hanzo("topics", "create", topic, "--config", "max.message.bytes=1000")
    lines = ["small", "x" * 2000, "small"]
    told = hanzo("produce", topic, "--batch-size", "100", stdin="\n".join(lines), status=1)
    assert "of 3 records were stored; the others are in lines 2 to 3" in told or "the other one is line 2" in told, told
    assert "MESSAGE_TOO_LARGE" in told
    # The line that means nothing is not all that is wrong.
    compacted = topic_name("compacted")
    hanzo("topics", "create", compacted, "--config", "cleanup.policy=compact")
    told = hanzo("produce", compacted, "--format", "json", stdin='{"value": "no key"}\nrubbish\n', status=1)
    assert "0 of 1 records were stored; the other one is line 1" in told and "stopped before line 2" in told and "INVALID_RECORD" in told


def test_a_member_that_fails_leaves_its_group(hanzo, topic_name):
    topic, group = topic_name(), topic_name("group")
    hanzo("topics", "create", topic)
    with ThreadPoolExecutor(1) as threads:
        consuming = threads.submit(hanzo, "consume", topic, "--group", group, status=1)
        wait_for(lambda: (group, "Stable") in {(one["group"], one["state"]) for one in json.loads(hanzo("groups", "list", "--output", "json"))}, 60, "it reads")
        hanzo("topics", "delete", topic, "--yes")
        assert "UNKNOWN_TOPIC" in consuming.result(60)
    hanzo("groups", "delete", group)


def test_the_last_records_of_all_partitions_together(hanzo, topic_name):
    topic = topic_name()
    hanzo("topics", "create", topic, "--partitions", "4")
    lines = [json.dumps({"key": str(n), "value": f"{n} {'even' if n % 2 == 0 else 'odd'}", "timestamp": 1_700_000_000_000 + n}) for n in range(200)]
    hanzo("produce", topic, "--format", "json", stdin="\n".join(lines))
    assert hanzo("consume", topic, "--tail", "5", "-e") == "195 odd\n196 even\n197 odd\n198 even\n199 odd\n"
    # A key that is rare makes it look further back.
    assert hanzo("consume", topic, "--tail", "1", "-e", "--key", "3") == "3 odd\n"
    assert len(hanzo("consume", topic, "--tail", "1000", "-e").splitlines()) == 200


def test_several_topics_and_patterns(hanzo, topic_name):
    stem = topic_name("many")
    for ending in ("a", "b", "c"):
        hanzo("topics", "create", f"{stem}.{ending}")
        hanzo("produce", f"{stem}.{ending}", stdin=f"{ending}\n")
    assert sorted(hanzo("consume", f"{stem}*", "-e").split()) == ["a", "b", "c"]
    assert sorted(hanzo("consume", f"{stem}.a", f"{stem}.c", "-e", "--show", "topic").splitlines()) == [f"{stem}.a\ta", f"{stem}.c\tc"]
    assert sorted(hanzo("consume", f"{stem}.?", "--group", stem, "--from-beginning", "-n", "3").split()) == ["a", "b", "c"]
    assert "no topic matches the pattern 'nothing-*'" in hanzo("consume", "nothing-*", "-e", status=2)
    assert "--partition needs one topic" in hanzo("consume", f"{stem}*", "-e", "--partition", "0", status=2)


def test_the_list_of_topics_says_what_is_in_them(hanzo, topic_name):
    topic = topic_name("listed")
    hanzo("topics", "create", topic, "--partitions", "2")
    hanzo("produce", topic, stdin="x" * 2000 + "\n" + "y\n" * 9)
    hanzo("consume", topic, "--group", topic, "--from-beginning", "-n", "1")
    (row,) = [line.split() for line in hanzo("topics", "list").splitlines() if line.startswith(topic)]
    assert row[1:4] == ["2", "1", "10"] and row[5] == "KB" and 2 <= float(row[4]) < 4, row
    assert "__consumer_offsets" not in hanzo("topics", "list") and "__consumer_offsets" in hanzo("topics", "list", "--internal")
    # What scripts read has always had them.
    assert "__consumer_offsets" in [found["name"] for found in json.loads(hanzo("topics", "list", "--output", "json"))]
    assert hanzo("topics", "list", "nothing*").startswith("no topic has such a name")


def test_durations_and_sizes_as_people_write_them(hanzo, topic_name):
    topic = topic_name()
    hanzo("topics", "create", topic, "--config", "retention.ms=7d", "--config", "retention.bytes=41GB")
    shown = hanzo("topics", "describe", topic)
    assert "retention.ms=604800000 (7d)" in shown and "retention.bytes=41000000000 (41 GB)" in shown
    assert "retention.ms" in hanzo("topics", "alter", topic, "--config", "retention.ms=soon", status=1)


def test_a_topic_is_deleted_when_somebody_says_yes(hanzo, at_terminal, topic_name):
    topic = topic_name("precious")
    hanzo("topics", "create", topic)
    for answer, status in (("n", 1), ("", 1), ("y", 0)):
        terminal = at_terminal("topics", "delete", topic, columns=200)
        terminal.wait_for(f"delete topic {topic} with every record? [y/N] ")
        assert topic in hanzo("topics", "list")
        terminal.type(answer + "\n")
        assert terminal.finish() == status
    assert topic not in hanzo("topics", "list")


def test_a_confirmation_is_for_what_the_prompt_showed(hanzo, at_terminal, topic_name):
    topic = topic_name()
    hanzo("topics", "create", topic, "--partitions", "1")
    hanzo("produce", topic, stdin="old\n")
    purge, delete = (at_terminal("topics", verb, topic, columns=200) for verb in ("purge", "delete"))
    purge.wait_for("[y/N] ")
    delete.wait_for("[y/N] ")
    hanzo("produce", topic, stdin="new\n")
    purge.type("y\n")
    assert purge.finish() == 0 and hanzo("consume", topic, "--exit-at-end") == "new\n"
    assert "-- --preview" not in hanzo("topics", "delete", topic, "--preview", status=2)
    hanzo("topics", "delete", topic)
    hanzo("topics", "create", topic)
    delete.type("y\n")
    assert delete.finish() == 1 and "created again" in delete.shown and topic in hanzo("topics", "list")


def test_a_key_that_is_not_there_is_named_before_it_is_set_back(hanzo, at_terminal, topic_name):
    topic = topic_name()
    hanzo("topics", "create", topic, "--config", "retention.ms=7d")
    terminal = at_terminal("configs", "alter", "--topic", topic, "--delete", "retention.m", "--delete", "retention.ms", columns=200)
    terminal.wait_for("note: there is no key 'retention.m'; `configs describe --all` shows the keys of")
    assert terminal.finish() == 0 and terminal.shown.count("note: ") == 1
    assert "retention.ms" not in hanzo("topics", "describe", topic)


def test_a_key_of_all_brokers_is_no_misspelt_one(hanzo):
    """Of them only the keys that are set can be asked for."""
    hanzo("configs", "alter", "--all-brokers", "--set", "log.retention.ms=6d", "--yes")
    assert hanzo("configs", "alter", "--all-brokers", "--delete", "max.connections", "--delete", "log.retention.ms").endswith("altered: 2 keys\n")


def test_habits_and_misspelt_names_are_answered_with_what_to_type(hanzo, at_terminal, topic_name):
    topic = topic_name()
    assert "write the topic's name without --topic" in hanzo("topics", "create", "--topic", topic, status=2)
    hanzo("topics", "create", topic)
    reset = at_terminal("groups", "reset-offsets", "misspelt", "--topic", topic, "--to-earliest", columns=200)
    reset.wait_for("note: there is no group 'misspelt' yet; 'hanzo-stream groups list' lists groups")
    assert reset.finish() == 0
    status = at_terminal("cluster", "status", "--wait", "1ms")
    status.wait_for("state  ")
    assert status.finish() in (0, 1)


def test_an_empty_screen_is_explained(hanzo, at_terminal, topic_name):
    topic = topic_name("quiet")
    hanzo("topics", "create", topic)
    reader = at_terminal("consume", topic, columns=200)
    reader.wait_for(f"waiting for new records of topic '{topic}'; --from-beginning also prints older ones, Ctrl-C ends")
    writer = at_terminal("produce", topic, columns=200)
    writer.wait_for("each line that you type becomes a record")
    writer.type("typed by hand\n\x04")
    assert writer.finish() == 0
    reader.wait_for("typed by hand")
    reader.type("\x03")
    assert reader.finish() == 0


def test_tables_fit_a_terminal(at_terminal, hanzo, topic_name):
    topic = topic_name("wide")
    hanzo("topics", "create", topic)
    for command in (["configs", "describe", "--topic", topic, "--all", "--docs"], ["topics", "list"], ["cluster", "log-dirs", "--partitions"]):
        terminal = at_terminal(*command, columns=80)
        assert terminal.finish() == 0
        assert max(len(line) for line in terminal.shown.splitlines()) <= 80, terminal.shown


def test_a_profile_holds_a_cluster(hanzo, bootstrap, tmp_path):
    folder = tmp_path / "hanzo-stream"
    folder.mkdir()
    (folder / "staging.properties").write_text(f"bootstrap.servers={bootstrap}\n")
    elsewhere = {"XDG_CONFIG_HOME": str(tmp_path), "HANZO_STREAM_BOOTSTRAP": "127.0.0.1:1"}
    assert "brokers" in hanzo("cluster", "status", "--profile", "staging", **elsewhere)
    assert "brokers" in hanzo("cluster", "status", HANZO_STREAM_PROFILE="staging", **elsewhere)
    problem = hanzo("cluster", "status", "--profile", "stagin", status=2, **elsewhere)
    assert "there is no profile 'stagin'" in problem and "there are: staging" in problem
