"""What the console says of the last hours, of groups that are behind, of clients, and of what is wrong."""

import html
import os
import re
import socket
import subprocess
import threading
import time
from contextlib import contextmanager, suppress

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from lib.admin import create_topic
from lib.broker import HanzoStream, release_binary, wait_for
from lib.browser import Browser
from lib.certificates import SERVER, Authority
from lib.rest import Rest
from lib.wire import Connection

MARKUP = "<img src=x onerror=alert(1)>\u202e"
HOUR_MS = 3_600_000
PAGES = ["/", "/groups", "/groups/slow", "/clients", "/history?hours=6"]


def rebalance_until(stopped: threading.Event, bootstrap: str) -> None:
    """A member that joins its group and leaves it again, without end."""
    with Connection(bootstrap) as connection:
        while not stopped.wait(0.5):
            joined = connection.ask(
                "JoinGroup", 3, group_id="restless", session_timeout_ms=10_000, rebalance_timeout_ms=10_000, member_id="",
                protocol_type="consumer", protocols=[{"name": "range", "metadata": b""}],
            )  # fmt: skip
            # The first requests may come before the coordinator is there.
            if joined.error_code == 0:
                connection.ask("LeaveGroup", 2, group_id="restless", member_id=joined.member_id)


@contextmanager
def restless_group(broker):
    stopped = threading.Event()
    thread = threading.Thread(target=rebalance_until, args=(stopped, broker.bootstrap))
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join(20)


def fill(broker) -> None:
    """1,200 records that are an hour old and kept for two minutes more, of which a group has read 200."""
    create_topic(broker.bootstrap, "orders", retention_ms=str(62 * 60_000))
    producer = Producer({"bootstrap.servers": broker.bootstrap, "client.id": MARKUP})
    for number in range(1200):
        producer.produce("orders", str(number), timestamp=int(time.time() * 1000) - HOUR_MS)
    assert producer.flush(30) == 0
    consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "slow", "client.id": "reader"})
    consumer.commit(offsets=[TopicPartition("orders", 0, 200)], asynchronous=False)
    consumer.close()


def connect_without_tls(port: int) -> None:
    with socket.create_connection(("127.0.0.1", port)) as client, suppress(ConnectionResetError):
        client.sendall(b"no TLS")
        assert client.recv(1) == b""


@pytest.fixture(scope="module")
def watched(tmp_path_factory):
    """A broker with a bit of everything that can be wrong while it is open to look at."""
    directory = tmp_path_factory.mktemp("watched")
    certificate = Authority(directory / "certificates").issue("server", usages=(SERVER,), days=(-1, 12.5))
    settings = {
        "ssl.keystore.type": "PEM", "ssl.keystore.location": str(certificate.pem_file), "group.initial.rebalance.delay.ms": "0",
    }  # fmt: skip
    broker = HanzoStream(directory / "broker", settings, listeners={"TLS": "SSL"})
    broker.start()
    try:
        with restless_group(broker):
            fill(broker)
            connect_without_tls(broker.ports["TLS"])
            yield broker
    finally:
        broker.stop()


@pytest.fixture(scope="module")
def chromium(watched):
    browser = Browser(f"http://127.0.0.1:{watched.http_port}")
    yield browser
    browser.close()


@pytest.fixture
def browser(chromium):
    yield chromium
    assert chromium.complaints() == []


@pytest.fixture
def api(watched) -> Rest:
    return Rest(f"http://127.0.0.1:{watched.http_port}/api/v1")


def test_a_lag_has_a_time(browser, api):
    (slow,) = [group for group in api.get("/groups")["rows"] if group["group"] == "slow"]
    assert slow["lag"] == 1000 and 3600 <= slow["age_seconds"] < 3700 and 0 < slow["kept_seconds"] <= 120, slow
    assert api.get("/groups?sort=-behind")["rows"][0]["group"] == "slow"
    assert "60 min" in browser.open("/groups?sort=-behind")
    text = browser.open("/groups/slow")
    assert "Retention deletes the oldest unread record in" in text, text


def test_clients_are_known_by_what_they_say_and_do(browser, watched, api):
    clients = {client["client_id"]: client for client in api.get("/clients")["rows"]}
    reader, producer = clients["reader"], clients[MARKUP]
    assert (reader["software"], reader["address"], reader["user"]) == ("confluent-kafka-python", "127.0.0.1", "User:ANONYMOUS"), reader
    assert any(use["name"] == "OffsetCommit" and use["requests"] == 1 for use in reader["apis"]), reader
    assert any(use["name"] == "Produce" and use["requests"] > 0 for use in producer["apis"]), producer
    text = browser.open("/clients")
    assert MARKUP[:-1] in text and "U+202E" in text and "the client does not speak TLS" in text, text
    guest = Consumer({"bootstrap.servers": watched.bootstrap, "group.id": "guest", "client.id": "guest"})
    guest.list_topics(timeout=10)
    # Between its first connection and the one that it keeps it may have none.
    wait_for(lambda: any(row["connections"] for row in api.get("/clients?q=guest")["rows"]), 10, browser.text)
    browser.open("/clients?q=guest")
    guest.close()
    wait_for(lambda: "disconnected" in browser.text("tbody"), 10, browser.text)


def test_what_is_wrong_is_said_with_a_command_that_works(browser, watched, api, tmp_path):
    expected = [
        r"Group slow will lose records at \d{4}-\d\d-\d\d \d\d:\d\d, in \d+ s: retention reaches its lag of 1,000\.",
        r"Group restless rebalances frequently: \d+ times in the last 5 minutes",
        r"Connection rejected for a client at 127\.0\.0\.1 on broker \d+: the client does not speak TLS\.",
        r"The certificate of listener TLS on broker \d+ expires at .*, in 12 d\.",
    ]
    text = wait_for(lambda: "rebalances frequently" in (shown := browser.open("/")) and shown, 40, browser.text, every=1)
    found = [re.search(what, text) for what in expected]
    assert all(found) and [match.start() for match in found] == sorted(match.start() for match in found), text
    (tmp_path / "hanzo-stream").symlink_to(release_binary().resolve())
    environment = {**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"}
    for problem in api.get("/overview")["problems"]:
        command = html.unescape(problem["command"])
        done = subprocess.run(["bash", "-c", command], env=environment, capture_output=True, text=True, timeout=30, check=False)
        assert done.returncode == 0 and done.stdout, (command, done.stderr)


def test_the_last_hours_are_drawn(browser, api):
    past = api.get("/history")
    tracks = {track["name"]: track["values"] for track in past["tracks"]}
    assert past["step_seconds"] == 10 and 1000 in tracks["lag_records"], past
    assert sum(value or 0 for value in tracks["records_in_per_second"]) * 10 == pytest.approx(1200, rel=0.1), tracks
    assert tracks["produce_p99_seconds"] and tracks["disk_free_bytes"][-1] > 0
    lag, age = api.get("/history?group=slow&hours=6")["tracks"]
    assert lag["values"][-1] > 0 and 3600 <= age["values"][-1] < 3800, age
    text = browser.open("/")
    assert "1,000 records now, peak 1,000 records at" in text and "since the broker started at" in text, text
    assert browser.text(".plot:has-text('Consumer lag') .value-axis").split() == ["1,000", "500", "0"]
    browser.click("text=6 hours")
    assert browser.url().endswith("/?hours=6")
    assert "1,000 records now" in browser.open("/groups/slow?hours=24")
    assert "No data for this topic" in browser.open("/history?topic=nothing")


@pytest.mark.parametrize("page", PAGES)
def test_every_page_fits_its_window_and_can_be_read(browser, page):
    browser.open(page)
    for width in (360, 800, 1400):
        browser.setViewportSize({"width": width, "height": 800})
        assert browser.overflow() <= 0, width
    for scheme in ("dark", "light"):
        browser.emulateMedia({"colorScheme": scheme})
        assert browser.audit() == [], scheme
