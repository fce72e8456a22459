"""Fixed values in the other spellings that Kafka accepts. They are stored in one."""

import subprocess

import pytest

from lib.broker import release_binary


def run(broker, line: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    words = [release_binary(), *line.split(), "--bootstrap-server", broker.bootstrap]
    return subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=60, check=False)


def output(broker, line: str, stdin: str = "") -> str:
    done = run(broker, line, stdin)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


@pytest.mark.parametrize(
    ("given", "stored"),
    [("p1dt1h", "P1DT1H"), ("+PT+1,5S", "PT1.5S"), ("PT1H-5M", "PT3300S"), ("-PT0.5S", None), ("p1y", None), ("pt", None)],
)
def test_a_duration(broker, given, stored):
    configs = "kafka-configs --entity-type groups --entity-name workers"
    done = run(broker, f"{configs} --alter --add-config share.auto.offset.reset=[by_duration:{given}]")
    if stored:
        assert f"=by_duration:{stored} " in output(broker, f"{configs} --describe"), done.stderr
    else:
        assert "it must be earliest, latest or by_duration" in done.stdout + done.stderr


def test_a_list_may_repeat_an_entry(broker):
    output(broker, "topics create repeated --config cleanup.policy=compact,compact")
    configs = "kafka-configs --entity-type topics --entity-name repeated"
    assert "cleanup.policy=compact " in output(broker, f"{configs} --describe")

    output(broker, f"{configs} --alter --add-config cleanup.policy=[delete,compact,delete]")
    assert "cleanup.policy=delete,compact " in output(broker, f"{configs} --describe")
    assert "is empty" in run(broker, "topics create commas --config cleanup.policy=,").stderr


def test_false_in_upper_case_disables_topic_deletion(own_broker):
    broker = own_broker({"delete.topic.enable": "FALSE"})
    broker.start()
    output(broker, "topics create kept")
    assert run(broker, "kafka-topics --delete --topic kept").returncode == 1


def test_the_console_consumers_properties(broker):
    output(broker, "topics create read --partitions 1")
    output(broker, "kafka-console-producer --topic read", "one\ntwo\n")
    consume = "kafka-console-consumer --topic read --max-messages 1 --command-property auto.offset.reset="

    assert output(broker, f"{consume}earliest --group reader --command-property enable.auto.commit=FALSE") == "one\n"
    assert "NoOffsetForPartitionException" in run(broker, f"{consume}none").stderr
    assert "NoOffsetForPartitionException" in run(broker, f"{consume}none --group reader").stderr
    assert output(broker, f"{consume}by_duration:p1d --group reader") == "one\n"
    assert output(broker, f"{consume}none --group reader") == "two\n"
