"""Capture on the production cluster: TLS, ACLs, a broker without a replica, and a failover."""

import json
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest

from lib import capture
from lib.broker import wait_for
from lib.capture import DEAD_LETTERS, TOPIC, USER, CaptureProcess, Tail, event, headers_of, run_sdk, send
from lib.health import status, wait_for_problems
from lib.ports import free_port


def test_capture_obeys_acls_and_loses_nothing_in_a_failover(own_production, tmp_path):
    cluster = own_production()
    urls = capture.enable_capture(cluster)
    cluster.start()
    cluster.create_topic(DEAD_LETTERS, avoid=4)
    cluster.create_topic(TOPIC, avoid=4)
    assert cluster.non_owner(TOPIC) == 4
    certificate = cluster.certificates.pem_settings()
    listener = {"hanzo.capture.listener": f"https://127.0.0.1:{free_port()}"}
    with CaptureProcess(cluster, tmp_path, certificate | listener, user="alice") as process:
        ports = {USER: urls[4], "alice": process.url}
        check_acls(cluster, ports)
        check_failover(cluster, list(ports.values()))
    assert process.child.returncode == 0


@pytest.mark.long
def test_capture_leaves_a_leader_that_hangs(own_production, tmp_path):
    """Broker 1 leads the partition, and is the first bootstrap server of the process."""
    cluster = own_production({"broker.session.timeout.ms": "6000"})
    urls = capture.enable_capture(cluster)
    cluster.start()
    cluster.create_topic(TOPIC, avoid=4)
    cluster.allow(USER, "--operation", "write", "--topic", TOPIC)
    assert cluster.leader_of(TOPIC) == 1
    with CaptureProcess(cluster, tmp_path) as process:
        ports = (process.url, urls[4])

        def is_accepted() -> bool:
            return [send(url, [event()], tls=cluster.tls).status for url in ports] == [200, 200]

        assert is_accepted()
        with cluster.frozen(1):
            wait_for(is_accepted, 90, "both write to the new leader")


def check_acls(cluster, ports: dict[str, str]) -> None:
    events, letters = Tail(cluster), Tail(cluster, DEAD_LETTERS)
    for user, url in ports.items():
        denied = send(url, [event()], tls=cluster.tls)
        assert (denied.status, denied.headers["Retry-After"]) == (503, "10") and TOPIC not in denied.body.decode()
        if user == USER:
            assert "TOPIC_AUTHORIZATION_FAILED" in json.dumps(wait_for_problems(cluster, [("capture-failing", "4")]))
        cluster.allow(user, "--operation", "write", "--topic", TOPIC)
        valid, invalid = event(), event("")
        assert send(url, [valid, invalid], tls=cluster.tls).status == 503, "the dead letter is not committed"
        assert "capture-failing" not in json.dumps(status(cluster)), "anyone can send an invalid event"
        cluster.allow(user, "--operation", "write", "--topic", DEAD_LETTERS)
        assert send(url, [valid, invalid], tls=cluster.tls).status == 200
        assert events.ids() == [valid["uuid"]]
        assert [headers_of(letter)["user"] for letter in letters.records()] == [f"User:{user}"]
        sent = [event(), event("$ai_generation")]
        assert run_sdk("python-8", url, sent, cluster.ca_file) == []
        assert sorted(events.ids()) == sorted(each["uuid"] for each in sent)
    assert not [problem for problem in status(cluster)["problems"] if problem["kind"].startswith("capture")]


def check_failover(cluster, urls: list[str]) -> None:
    """A request is sent once, so a duplicate would be capture's own."""
    stop, acknowledged = Event(), [[] for _ in urls * 2]

    def keep_sending(url: str, ids: list[str]) -> None:
        while not stop.wait(0.005):
            batch = [event("failover") for _ in range(5)]
            response = send(url, batch, tls=cluster.tls)
            assert response.status in (200, 503)
            ids += [sent["uuid"] for sent in batch] if response.status == 200 else []

    def wait_for_progress() -> None:
        before = [len(ids) for ids in acknowledged]
        wait_for(lambda: all(len(ids) >= count + 25 for ids, count in zip(acknowledged, before, strict=True)), 120, "every client gets 200")

    with ThreadPoolExecutor(len(acknowledged)) as threads:
        senders = [threads.submit(keep_sending, url, ids) for url, ids in zip(urls * 2, acknowledged, strict=True)]
        try:
            wait_for_progress()
            cluster.kill(cluster.leader_of(TOPIC))
            wait_for_progress()
        finally:
            stop.set()
    for sender in senders:
        sender.result()
    stored = [envelope["id"] for envelope in Tail(cluster).envelopes() if envelope["data"]["event"] == "failover"]
    assert len(stored) == len(set(stored))
    for ids in acknowledged:
        own = set(ids)
        assert [found for found in stored if found in own] == ids
