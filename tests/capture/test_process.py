"""`hanzo-stream capture`, and what capture does when its broker, its topics or its memory are missing."""

import json
import resource
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from urllib.parse import urlsplit

import pytest

from lib import capture
from lib.broker import release_binary, wait_for
from lib.capture import DEAD_LETTERS, TEAM, TOKEN, TOPIC, CaptureProcess, Tail, event, request, run_sdk, send
from lib.health import status
from lib.process import properties

BROKER_SETTINGS = capture.SETTINGS
MIB = 1 << 20
HEALTH = b"GET /healthz HTTP/1.1\r\nHost: a\r\n\r\n"


@pytest.fixture
def node(shared_one_node):
    if not shared_one_node.running():
        shared_one_node.start()
    return shared_one_node


@pytest.fixture
def topic(node, topic_name) -> str:
    return node.create_topic(topic_name())


def connect(stack: ExitStack, url: str, data: bytes) -> socket.socket:
    connection = stack.enter_context(socket.create_connection(("127.0.0.1", urlsplit(url).port), timeout=120))
    connection.sendall(data)
    return connection


def post_head(length: int) -> bytes:
    return b"POST /batch HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n" % length


def test_the_topic_is_never_created_and_may_be_replaced(node):
    url = capture.broker_url(node.brokers[1])
    refused = send(url, [event(), event("")])
    assert (refused.status, refused.headers["Retry-After"]) == (503, "10")
    assert ("capture-topic-missing", TOPIC) in [(problem["kind"], problem["name"]) for problem in status(node)["problems"]]
    assert not {TOPIC, DEAD_LETTERS} & node.admin().list_topics(timeout=60).topics.keys()
    node.create_topic(TOPIC)
    valid, invalid = event(), event("")
    assert send(url, [valid, invalid]).status == 200
    assert (Tail(node).ids(), Tail(node, DEAD_LETTERS).ids()) == ([valid["uuid"]], [invalid["uuid"]])
    node.command("topics", "delete", TOPIC, "--yes")
    node.create_topic(TOPIC)
    assert send(url, [valid]).status == 200
    assert Tail(node).ids() == [valid["uuid"]]


def test_an_sdk_outlasts_a_stopped_broker_and_a_stalled_client_gets_408(node, topic, tmp_path):
    """One test, because both take over ten seconds."""
    sent = [event() for _ in range(10)]
    with CaptureProcess(node, tmp_path, {"hanzo.capture.topic": topic}) as process, ExitStack() as stack, ThreadPoolExecutor() as threads:
        assert send(process.url, sent[:1]).status == 200
        node.kill()
        stalled = connect(stack, process.url, post_head(100) + b"{")
        sdk = threads.submit(run_sdk, "python-8", process.url, sent[1:], max_retries=10)
        refused = send(process.url, [event()])
        assert (refused.status, refused.headers["Retry-After"]) == (503, "10")
        assert request(process.url, "/healthz", method="GET").status == 200
        wait_for(lambda: f"cannot write to topic {topic}" in process.output(), 60, "the reason is logged")
        wait_for(lambda: process.metric("hanzo_capture_requests_total", status=503) >= 2, 60, "the SDK gets 503 too")
        node.start()
        assert sdk.result() == []
        assert stalled.makefile("rb").read().startswith(b"HTTP/1.1 408 ")
    assert set(Tail(node, topic).ids()) >= {each["uuid"] for each in sent}


def test_tokens_follow_the_file_and_a_stop_completes_requests(node, topic, tmp_path):
    config = properties(tmp_path / "capture.properties", {"hanzo.capture.topic": topic, "hanzo.capture.tokens": "phc_old:team_0"})
    with CaptureProcess(node, tmp_path, config=config) as process, ExitStack() as stack:
        assert (send(process.url, [], "phc_old").status, send(process.url, []).status) == (200, 401)
        properties(config, {"hanzo.capture.topic": topic, "hanzo.capture.tokens": f"{TOKEN}:{TEAM}"})
        wait_for(lambda: send(process.url, []).status == 200, 60, "the new token is accepted", every=0.2)
        assert send(process.url, [], "phc_old").status == 401
        sent = event(api_key=TOKEN)
        body = json.dumps(sent).encode()
        connection = connect(stack, process.url, post_head(len(body)).replace(b"Host", b"Expect: 100-continue\r\nHost"))
        responses = connection.makefile("rb")
        assert responses.readline().startswith(b"HTTP/1.1 100 ")
        process.child.terminate()
        wait_for(lambda: "SIGTERM" in process.output(), 60, "it stops")
        connection.sendall(body)
        assert b"HTTP/1.1 200 " in responses.read()
        assert process.child.wait(60) == 0
    assert Tail(node, topic).ids() == [sent["uuid"]]


def test_five_thousand_connections_fit_into_the_budget(node, topic, tmp_path):
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    settings = {"hanzo.capture.topic": topic, "hanzo.memory.bytes": str(256 * MIB)}
    with CaptureProcess(node, tmp_path, settings) as process, ExitStack() as stack:
        before, connections = process.metric("process_resident_memory_bytes"), []
        for _ in range(10):
            opened = [connect(stack, process.url, HEALTH) for _ in range(500)]
            assert all(connection.recv(4096).startswith(b"HTTP/1.1 200 ") for connection in opened)
            connections += opened
        assert process.metric("hanzo_capture_connections") == len(connections) == 5000
        assert process.metric("process_resident_memory_bytes") - before < process.metric("hanzo_capture_memory_bytes") < 160 * MIB
        assert send(process.url, [event()]).status == 200
        assert process.metric("hanzo_capture_evicted_connections_total") == 0


def test_idle_and_slow_clients_do_not_keep_others_out(node, topic, tmp_path):
    settings = {"hanzo.capture.topic": topic, "hanzo.memory.bytes": str(16 * MIB)}
    with CaptureProcess(node, tmp_path, settings) as process, ExitStack() as stack:
        limit = int(process.metric("hanzo_capture_connections_max"))
        idle = [connect(stack, process.url, b"") for _ in range(limit + 50)]
        assert all(connection.recv(1) == b"" for connection in idle[:50]), "the oldest connections are evicted"
        assert send(process.url, [event()]).status == 200
        # Each keeps 256 KiB, and requests share 4 MiB.
        slow = [connect(stack, process.url, post_head(MIB) + b" " * 200_000) for _ in range(40)]
        wait_for(lambda: process.metric("hanzo_capture_requests_total", status=503) >= 31, 60, "all but half of that is released")
        assert send(process.url, [event() for _ in range(100)]).status == 200
        for connection in [*idle, *slow]:
            connection.close()
        wait_for(lambda: process.metric("hanzo_capture_memory_bytes") == 0, 60, "all memory is released")


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--set=hanzo.capture.tokens=phc_a"], "token:team_id"),
        (["--set=hanzo.capture.linger.ms=1001"], "from 0 to 1000"),
        (["--set=hanzo.capture.topic=__consumer_offsets"], "internal topic"),
        (["--set=hanzo.capture.listener=https://127.0.0.1:0"], "ssl.keystore.location"),
        (["--set=hanzo.capture.static=missing"], "give a directory or an https:// URL"),
        (["--set=hanzo.capture.static=ftp://127.0.0.1"], "give an http:// or https:// URL"),
        ([], "hanzo.capture.tokens is not set"),
        (["--set=hanzo.capture.listener=127.0.0.1:1", "--set=hanzo.http.listener=127.0.0.1:1"], "hanzo.http.listener also uses port 1"),
        (["--command-config=missing.properties"], "missing.properties"),
    ],
)
def test_a_wrong_configuration_is_one_line_and_status_2(node, flags, message):
    command = [release_binary(), "capture", "--bootstrap-server", node.bootstrap, "--set=hanzo.capture.listener=127.0.0.1:0", *flags]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, len(done.stderr.splitlines())) == (2, 1) and message in done.stderr, done.stderr
