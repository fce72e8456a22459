"""`topics problems` and `dead-letters`: what did not fit is found, understood and sent back, by somebody who has only the command line."""

import json
import subprocess

import pytest

from lib.broker import release_binary, wait_for
from lib.terminal import Terminal

USAGE = {"type": "object", "required": ["team_id"], "properties": {"tokens": {"type": "integer"}}}
# Tokens may also be a text.
MENDED = {"type": "object", "required": ["team_id"], "properties": {"tokens": {"type": ["integer", "string"]}}}
GOOD, TEN, TWO, NO_TEAM = '{"team_id":1,"tokens":1}', '{"team_id":1,"tokens":"ten"}', '{"team_id":2,"tokens":"two"}', '{"tokens":1}'


class CommandLine:
    def __init__(self, deployment):
        self.deployment, self.flags, self.registry = deployment, deployment.flags(), deployment.rest()

    def run(self, *words: str, status: int = 0, stdin: str = "") -> tuple[str, str]:
        command = [release_binary(), *words, *self.flags]
        done = subprocess.run(command, check=False, input=stdin, capture_output=True, text=True, timeout=120)
        assert done.returncode == status, f"{words}: {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout, done.stderr

    def json(self, *words: str):
        return json.loads(self.run(*words, "--output", "json")[0])

    def read(self, topic: str) -> list[dict]:
        return [json.loads(line) for line in self.run("consume", topic, "--exit-at-end", "--format", "json")[0].splitlines()]

    def mend_schema(self, topic: str) -> None:
        self.registry.ask("PUT", f"/config/{topic}-value", {"compatibility": "NONE"})
        self.registry.register(f"{topic}-value", MENDED)


@pytest.fixture
def cli(deployment) -> CommandLine:
    return CommandLine(deployment)


@pytest.fixture
def judged(cli, topic_name) -> tuple[str, str]:
    """A topic whose schema wants numbers, with three letters of two reasons in a topic of their own."""
    topic, letters = topic_name(), topic_name("letters")
    cli.run("topics", "create", topic, "--config", "hanzo.validation=dead_letter", "--config", f"hanzo.dead.letter.topic={letters}")
    cli.deployment.sync()
    cli.flags = cli.deployment.flags(broker=cli.deployment.non_owner(topic))
    cli.registry.register(f"{topic}-value", USAGE)
    cli.run("produce", topic, "--key-separator", "=", stdin=f"1={GOOD}\n1={TEN}\n2={TWO}\n3={NO_TEAM}\n")
    cli.deployment.sync()
    return topic, letters


def test_problems_of_a_topic_are_shown(cli, judged):
    topic, letters = judged
    told = cli.json("topics", "problems", topic)
    assert told["count"] == 3 and [problem["path"] for problem in told["last"]] == ["", "/tokens", "/tokens"]
    assert {(problem["partition"], problem["client_id"], problem["moved"]) for problem in told["last"]} == {(0, "hanzo-stream", True)}
    table, _ = cli.run("topics", "problems", topic)
    assert '/tokens  "ten" is not of type' in table and "dead letter" in table and "3 records failed validation" in table
    assert "has failed validation" in cli.run("topics", "problems", letters)[0]
    assert "UNKNOWN_TOPIC_OR_PARTITION" in cli.run("topics", "problems", "missing", status=1)[1]


def test_letters_are_counted_and_shown(cli, judged):
    topic, letters = judged
    counted = cli.json("dead-letters", "list", letters)
    assert [(row["topic"], row["reason"], row["letters"]) for row in counted] == [
        (topic, '/tokens: it is not of type "integer"', 2),
        (topic, '"team_id" is a required property', 1),
    ]
    assert len(cli.json("dead-letters", "list", letters, "--reason", counted[0]["reason"], "--topic", topic, "--since", "1h")) == 1
    assert cli.json("dead-letters", "list", letters, "--topic", "another") == []
    assert cli.json("dead-letters", "list", letters, "--since", "2999-01-01") == []
    newest, older = cli.json("dead-letters", "show", letters, "-n", "2")
    assert (newest["value"], newest["key"], older["value"]) == (NO_TEAM, "3", TWO)
    # Where the letters are stands in the configuration of their source.
    text, _ = cli.run("dead-letters", "show", "--topic", topic, "--reason", "ten")
    assert text.startswith(f"{topic}-0  ") and 'reason  /tokens: "ten" is not of type "integer"' in text


def test_letters_pass_once_the_schema_is_mended(cli, judged):
    topic, letters = judged
    before, _ = cli.run("dead-letters", "replay", letters, "--topic", topic, "--dry-run")
    assert "this was a preview" in before
    assert cli.json("dead-letters", "show", letters)[0]["letter_offset"] == 2, "a preview sends nothing"
    cli.mend_schema(topic)
    told, _ = cli.run("dead-letters", "replay", letters, "--topic", topic, "--group", f"{topic}-fixed")
    assert "3 dead letters replayed" in told and "1 failed validation again" in told and '"team_id" is a required property' in told
    stored = cli.read(topic)
    assert [(record["key"], record["value"]) for record in stored] == [("1", GOOD), ("1", TEN), ("2", TWO)]
    assert stored[1]["headers"] == [{"key": "dead_letter.replays", "value": "1"}]
    assert stored[1]["timestamp"] == cli.json("dead-letters", "show", letters, "--reason", "ten")[0]["timestamp"]
    # The group remembers: only the new letter is left, and it comes back twice more.
    for replays in (2, 3):
        done = cli.json("dead-letters", "replay", letters, "--topic", topic, "--group", f"{topic}-fixed")
        assert (done["sent"], done["returned"], done["again"][0]["letters"]) == (1, 1, 1)
        assert cli.json("dead-letters", "show", letters, "-n", "1")[0]["replays"] == replays
    worn, _ = cli.run("dead-letters", "replay", letters, "--topic", topic, "--group", f"{topic}-fixed")
    assert "1 dead letter skipped" in worn and "--force" in worn
    assert cli.json("dead-letters", "replay", letters, "--topic", topic, "--group", f"{topic}-fixed", "--force", "--dry-run")["letters"][0]["letters"] == 1


def test_a_letter_is_sent_once(cli, judged):
    topic, letters = judged
    cli.mend_schema(topic)
    words = ["dead-letters", "replay", "--topic", topic]
    assert "group 'dead-letters-replay' tracks the progress" in cli.run(*words, "--dry-run")[0]
    assert cli.json(*words, "--reason", "ten")["sent"] == 1
    # Whatever they are chosen by, and new letters are not forgotten.
    cli.run("produce", topic, "--key-separator", "=", stdin=f"4={NO_TEAM}\n")
    done = cli.json(*words)
    assert (done["sent_before"], done["sent"], done["again"][0]["letters"]) == (1, 3, 2)
    assert [record["value"] for record in cli.read(topic)] == [GOOD, TEN, TWO]
    told, _ = cli.run(*words, "--reason", "integer")
    assert "2 dead letters skipped: already replayed; --again sends them again" in told
    assert cli.json(*words, "--reason", "integer", "--again")["sent"] == 2
    assert [record["value"] for record in cli.read(topic)] == [GOOD, TEN, TWO, TEN, TWO]
    # A plain offset stands for everything before it.
    cli.run("groups", "reset-offsets", "dead-letters-replay", "--topic", letters, "--to-earliest", "--execute")
    assert cli.json(*words, "--reason", "integer", "--dry-run")["letters"][0]["letters"] == 2
    [found] = cli.json("topics", "describe", letters)
    assert found["configs"]["retention.ms"] == str(14 * 86_400_000)


def test_who_is_killed_in_a_replay_goes_on(cli, judged):
    topic, letters = judged
    count = 20_000
    cli.run("produce", topic, "--key-separator", "=", stdin="".join(f'1={{"team_id":1,"tokens":"{n}"}}\n' for n in range(count)))
    cli.mend_schema(topic)
    words = ["dead-letters", "replay", "--topic", topic, "--reason", "integer", "--yes"]
    # The compressed records take many times the quota's burst, so the replay cannot end before it is killed.
    cli.run("configs", "alter", "--client", "hanzo-stream", "--set", "producer_byte_rate=1500")
    cli.deployment.sync()
    process = subprocess.Popen([release_binary(), *words, *cli.flags], stdout=subprocess.DEVNULL)

    def reached() -> int:
        if "dead-letters-replay" not in [group["group"] for group in cli.json("groups", "list")]:
            return 0
        [group] = cli.json("groups", "describe", "dead-letters-replay")
        return next((row["committed_offset"] for row in group["partitions"] if row["topic"] == letters), 0)

    try:
        wait_for(reached, 60, "a part that is sent", 0.01)
    finally:
        process.kill()
        process.wait(10)
        cli.run("configs", "alter", "--client", "hanzo-stream", "--delete", "producer_byte_rate")
        cli.deployment.sync()
    done = cli.json(*words)
    assert 0 < done["sent_before"] < count and done["sent"] == count + 2 - done["sent_before"]
    sent = [json.loads(record["value"])["tokens"] for record in cli.read(topic)[1:]]
    assert set(sent) == {"ten", "two"} | {str(n) for n in range(count)}, "nothing is lost"
    assert len(sent) == count + 2, "and nothing is sent twice"


def test_good_records_pass_though_others_are_refused(cli, judged):
    topic, _ = judged
    cli.run("configs", "alter", "--topic", topic, "--set", "hanzo.validation=reject")
    cli.deployment.sync()
    cli.mend_schema(topic)
    told, error = cli.run("dead-letters", "replay", "--topic", topic, status=1)
    assert "2 dead letters replayed" in told
    assert error.count("\n") == 1 and "1 of 3 were rejected" in error and "offset 2 of partition 0: " in error and "INVALID_RECORD" in error
    assert len(cli.read(topic)) == 3
    # What was refused is still due.
    assert [row["letters"] for row in cli.json("dead-letters", "replay", "--topic", topic, "--dry-run")["letters"]] == [1]


def test_a_replay_is_confirmed_at_a_terminal(cli, judged):
    topic, letters = judged
    terminal = Terminal([release_binary(), "dead-letters", "replay", letters, "--topic", topic, *cli.flags], columns=120)
    terminal.wait_for(f"replay 3 dead letters to {topic}? [y/N]")
    terminal.type("n\n")
    assert terminal.finish() == 1 and "nothing was changed" in terminal.shown
    assert len(cli.read(topic)) == 1


def test_what_cannot_be_is_told_in_a_line(cli, judged):
    assert "there are no dead letters" in cli.run("dead-letters", "list")[0]
    for words, status, reason in [
        (["dead-letters", "replay"], 2, "--topic"),
        (["dead-letters", "list", "--since", "soon"], 2, "--since"),
        (["dead-letters", "show", "-n", "0"], 2, "--max-letters"),
        (["dead-letters", "list", "missing"], 1, "UNKNOWN_TOPIC_OR_PARTITION"),
    ]:
        assert reason in cli.run(*words, status=status)[1]
