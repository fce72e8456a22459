"""Input that the command line used to misreport."""

import subprocess

from lib.broker import release_binary


def run(broker, *arguments, stdin: str = "") -> subprocess.CompletedProcess[str]:
    done = subprocess.run([release_binary(), *arguments, "-b", broker.bootstrap], input=stdin, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    return done


def test_a_line_of_spaces_is_skipped_unless_it_has_the_separator(broker, topic_name):
    topic = topic_name()
    run(broker, "topics", "create", topic)
    for flags, records in [(["--key-separator", ":"], 1), (["--key-separator", "\t"], 2), ([], 3)]:
        assert f'"records": {records},' in run(broker, "produce", topic, "-o", "json", *flags, stdin="a:\tb\n  \n \t \n").stdout


def test_dead_letters_that_consumers_wrote_are_counted(broker, topic_name):
    topic = topic_name()
    run(broker, "topics", "create", topic)
    run(broker, "produce", topic, stdin="one\ntwo\n")
    assert "has 2 records in another format" in run(broker, "dead-letters", "list", topic).stdout


def test_a_key_in_another_letter_case_is_named(broker, tmp_path):
    (tmp_path / "kcat.conf").write_text(f"Bootstrap.Servers={broker.bootstrap}\n")
    listed = run(broker, "topics", "list", "--command-config", tmp_path / "kcat.conf")
    assert "the key Bootstrap.Servers is not understood" in listed.stderr
