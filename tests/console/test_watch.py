"""What the console says of the last hours, of groups that are behind, of clients, and of what is wrong."""

import html
import re
import socket
import threading
import time
from contextlib import ExitStack, contextmanager, suppress

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from lib.broker import WithVariables, wait_for
from lib.certificates import SERVER
from lib.console import check_layout, console_of
from lib.console_cluster import SECONDS
from lib.production import Deployment, ProductionCluster, deployed
from lib.rest import Rest

MARKUP = "<img src=x onerror=alert(1)>\u202e"
HOUR_MS = 3_600_000
PAGES = ["/", "/groups", "/groups/slow", "/clients", "/history?hours=6"]


def rebalance_until(stopped: threading.Event, deployment) -> None:
    """A member that joins its group and leaves it again, without end."""
    with deployment.connect(deployment.coordinator("restless")) as connection:
        while not stopped.wait(0.5):
            joined = connection.ask(
                "JoinGroup", 3, group_id="restless", session_timeout_ms=10_000, rebalance_timeout_ms=10_000, member_id="",
                protocol_type="consumer", protocols=[{"name": "range", "metadata": b""}],
            )  # fmt: skip
            # The first requests may come before the coordinator is there.
            if joined.error_code == 0:
                connection.ask("LeaveGroup", 2, group_id="restless", member_id=joined.member_id)


@contextmanager
def restless_group(deployment):
    stopped = threading.Event()
    thread = threading.Thread(target=rebalance_until, args=(stopped, deployment))
    thread.start()
    try:
        yield
    finally:
        stopped.set()
        thread.join(20)


def fill(console, began: int) -> None:
    """1,200 records that were an hour old at `began` and are kept for 75 minutes, of which a group has read 200."""
    console.deployment.create_topic("orders", config={"retention.ms": str(75 * 60_000)})
    producer = Producer({**console.client(), "client.id": MARKUP, "enable.idempotence": True})
    for number in range(1200):
        producer.produce("orders", str(number), timestamp=began * 1000 - HOUR_MS)
    assert producer.flush(SECONDS) == 0
    console.deployment.wait_for_coordinator("slow")
    consumer = Consumer({**console.client(), "group.id": "slow", "client.id": "reader"})
    consumer.commit(offsets=[TopicPartition("orders", 0, 200)], asynchronous=False)
    consumer.close()


def connect_without_tls(port: int) -> None:
    with socket.create_connection(("127.0.0.1", port)) as client, suppress(ConnectionResetError):
        client.sendall(b"no TLS")
        assert client.recv(1) == b""


@pytest.fixture(scope="module")
def began() -> int:
    return int(time.time())


@pytest.fixture(scope="module")
def consoles(tmp_path_factory, began):
    """One node and a cluster with a bit of everything that can be wrong. They run at the same time, because history takes time."""
    node = Deployment(tmp_path_factory.mktemp("node"), 1, {"ssl.keystore.type": "PEM"}, WithVariables, {"CLIENTS": "SSL"})
    cluster = ProductionCluster(tmp_path_factory.mktemp("cluster"))
    authority = cluster.certificates.authority
    expiring = authority.issue("expiring", usages=(SERVER,), days=(-1, 12.5))
    with ExitStack() as stack:
        for deployment in (cluster, node):
            stack.enter_context(deployed(deployment))
            deployment.brokers[1].settings["ssl.keystore.location"] = str(expiring.pem_file)
            deployment.start()
            console = console_of(deployment)
            console.degrade()
            stack.enter_context(restless_group(deployment))
            fill(console, began)
            connect_without_tls(deployment.brokers[1].ports["CLIENTS"])
        yield {"one_node": console_of(node), "one_down": console_of(cluster)}


@pytest.fixture(scope="module", params=["one_node", "one_down"])
def watched(request, consoles):
    return consoles[request.param]


@pytest.fixture(scope="module")
def chromium(watched):
    browser = watched.browser()
    yield browser
    browser.close()


@pytest.fixture
def browser(chromium):
    yield chromium
    assert chromium.complaints() == []


@pytest.fixture
def api(watched) -> Rest:
    return watched.api()


def test_a_lag_has_a_time(browser, api, began):
    (slow,) = [group for group in api.get("/groups")["rows"] if group["group"] == "slow"]
    assert slow["lag"] == 1000 and 3600 <= slow["age_seconds"] <= 3600 + time.time() - began, slow
    assert slow["age_seconds"] + slow["kept_seconds"] == pytest.approx(75 * 60), slow
    assert api.get("/groups?sort=-behind")["rows"][0]["group"] == "slow"
    assert re.search(r"\b6\d min", browser.open("/groups?sort=-behind"))
    text = browser.open("/groups/slow")
    assert "Retention deletes the oldest unread record in" in text, text


def test_clients_are_known_by_what_they_say_and_do(browser, watched, api):
    clients = {client["client_id"]: client for client in api.get("/clients")["rows"]}
    reader, producer = clients["reader"], clients[MARKUP]
    user = "User:admin" if watched.is_cluster else "User:ANONYMOUS"
    assert (reader["software"], reader["address"], reader["user"]) == ("confluent-kafka-python", "127.0.0.1", user), reader
    assert any(use["name"] == "OffsetCommit" and use["requests"] == 1 for use in reader["apis"]), reader
    assert any(use["name"] == "Produce" and use["requests"] > 0 for use in producer["apis"]), producer
    text = browser.open("/clients")
    assert MARKUP[:-1] in text and "U+202E" in text and "the client does not speak TLS" in text, text
    guest = Consumer({**watched.client(), "group.id": "guest", "client.id": "guest"})
    guest.list_topics(timeout=SECONDS)
    # Between its first connection and the one that it keeps it may have none.
    wait_for(lambda: any(row["connections"] for row in api.get("/clients?q=guest")["rows"]), SECONDS, browser.text)
    browser.open("/clients?q=guest")
    guest.close()
    wait_for(lambda: "disconnected" in browser.text("tbody"), SECONDS, browser.text)


def test_what_is_wrong_is_said_with_a_command_that_works(browser, watched, api, tmp_path):
    expected = [
        r"Group slow is about to lose records of topic orders: it has not read 1000, .* at \d{4}-\d\d-\d\d \d\d:\d\d, in \d+ min\.",
        r"Group restless rebalances frequently: \d+ times in the last 5 minutes",
        r"Connection rejected for a client at 127\.0\.0\.1 on broker 1: the client does not speak TLS\.",
        r"The certificate of listener \w+ on broker 1( \(and \d more\))? expires at .*, in 12 d\.",
    ]
    text = wait_for(lambda: "rebalances frequently" in (shown := browser.open("/")) and shown, SECONDS, browser.text, every=1)
    found = [re.search(what, text) for what in expected]
    assert all(found) and [match.start() for match in found] == sorted(match.start() for match in found), text
    for problem in api.get("/overview")["problems"]:
        command = html.unescape(problem["command"])
        done = watched.shell(command, tmp_path)
        assert done.returncode == 0 and done.stdout, (command, done.stderr)


def test_the_last_hours_are_drawn(browser, watched, api, began):
    def tracks_of(broker: int) -> dict[str, list]:
        past = watched.at(broker).api().get("/history")
        assert past["step_seconds"] == 10, past
        return {track["name"]: track["values"] for track in past["tracks"]}

    # A broker charts the groups that it coordinates and the partitions that it leads.
    coordinator, leader = watched.deployment.coordinator("slow"), watched.deployment.leader_of("orders")
    wait_for(lambda: tracks_of(coordinator)["lag_records"][-1:] == [1000], SECONDS, lambda: tracks_of(coordinator), every=0.5)
    tracks = tracks_of(leader)
    # The records fall into at most two steps. Every step also has those of the restless group, if this broker coordinates it.
    assert sum(sorted(value or 0 for value in tracks["records_in_per_second"])[-2:]) * 10 == pytest.approx(1200, rel=0.1), tracks
    assert tracks["produce_p99_seconds"] and tracks["disk_free_bytes"][-1] > 0
    lag, age = api.get("/history?group=slow&hours=6")["tracks"]
    assert lag["values"][-1] > 0 and 3600 <= age["values"][-1] <= 3601 + time.time() - began, age
    # Cookies do not depend on the port, so the session holds there too.
    assert browser.status(f"{watched.at(leader).url}/cluster/brokers/{coordinator}") == 200
    text = browser.text()
    assert "1,000 records now, peak 1,000 records at" in text and "since the broker started at" in text, text
    assert browser.text(".plot:has-text('Consumer lag') .value-axis").split() == ["1,000", "500", "0"]
    browser.click("text=6 hours")
    assert browser.url().endswith(f"/{coordinator}?hours=6")
    assert "1,000 records now" in browser.open("/groups/slow?hours=24")
    assert "No data for this topic" in browser.open("/history?topic=nothing")


def test_the_history_of_a_group_needs_all_of_its_topics(consoles):
    console = consoles["one_down"]
    cluster, user = console.deployment, console.deployment.new_user()
    cluster.allow(user, "--operation", "describe", "--group", "slow")
    wait_for(lambda: console.api().get("/groups/slow")["growth"] is not None, SECONDS, "the group has a trend", every=0.5)
    past = console.api(user).get("/history?group=slow")
    assert past["tracks"] == [] and "Describe on every topic" in past["missing"][0]["what"], past
    assert console.api(user).get("/groups/slow")["growth"] is None
    cluster.allow(user, "--operation", "describe", "--topic", "orders")
    past = console.api(user).get("/history?group=slow")
    assert 1000 in past["tracks"][0]["values"] and past["missing"] == [], past


@pytest.mark.parametrize("page", PAGES)
def test_every_page_fits_its_window_and_can_be_read(browser, watched, page):
    browser.open(page)
    check_layout(browser, watched)
