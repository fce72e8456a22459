"""Standard error is a pipe, and whoever should read it does not: the broker serves and stops all the same, and says later what is missing."""

import re
import subprocess
import threading

import pytest

from lib import probe
from lib.broker import wait_for
from lib.wire import Connection, framed, request_header
from .conftest import create_topic

API_VERSIONS = 18
# Of some 250 bytes in the log each: more than the pipe and the broker's queue hold together.
REQUESTS = 8000


@pytest.fixture
def unread(request, own_broker):
    """A broker that writes a line for each request, and its process, whose standard error nobody reads yet."""
    if request.config.getoption("--kafka"):
        pytest.skip("the log of this repository's binary")
    broker = own_broker({"hanzo.log.level": "info,request=debug"})
    process = subprocess.Popen(broker.command(), stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, cwd=broker.directory)
    try:
        probe.wait_until_serving(broker.bootstrap, 60, lambda: process.poll() is None)
        with Connection(broker.bootstrap, 30) as connection:
            for _ in range(REQUESTS // 50):
                connection.send_raw(framed(request_header(API_VERSIONS, 0)) * 50)
                for _ in range(50):
                    connection.receive_frame()
        yield broker, process
    finally:
        process.kill()
        process.wait(10)
        process.stderr.close()


def test_the_broker_works_and_stops_while_nobody_reads_its_log(unread, topic_name):
    broker, process = unread
    with Connection(broker.bootstrap, 30) as connection:
        create_topic(connection, topic_name())
    process.terminate()
    assert process.wait(30) == 0


def test_an_audit_event_that_nobody_has_read_survives_a_kill(unread, topic_name):
    broker, process = unread
    topic = topic_name()
    with Connection(broker.bootstrap, 30) as connection:
        # A confirmation of the first event would be committed before the last topic.
        for name in (topic, topic_name(), topic_name()):
            create_topic(connection, name)
    process.kill()
    process.wait(10)

    broker.start()
    wait_for(lambda: any(f'action=CreateTopics what="topic {topic} ' in line for line in broker.log_lines()), 60, broker.log_tail)


def test_lines_that_were_dropped_are_counted_once_somebody_reads(unread):
    _, process = unread
    lines: list[str] = []
    reader = threading.Thread(target=lambda: lines.extend(line.decode() for line in process.stderr), daemon=True)
    reader.start()
    # A broker that stops waits only a second for its reader.
    wait_for(lambda: any("log lines were dropped" in line for line in lines[-100:]), 60, "the count of dropped lines")
    process.terminate()
    assert process.wait(30) == 0
    reader.join(10)
    answered = sum("request completed" in line for line in lines)
    said = [re.search(r"WARN +(\d+) log lines were dropped", line) for line in lines]
    dropped = sum(int(found[1]) for found in said if found)
    assert dropped > 0
    assert answered + dropped >= REQUESTS, f"{answered} lines and {dropped} dropped"
    assert lines[-1].endswith("\n"), "the end is there, whole"
