"""Capture's routes, encodings, envelopes and dead letters, with raw requests to one broker."""

import base64
import gzip
import json
import socket
import time
import uuid
import zlib
from datetime import datetime, timedelta
from urllib.parse import quote, urlsplit

import pytest
import zstandard

from lib import capture
from lib.broker import wait_for
from lib.capture import DEAD_LETTERS, TEAM, TOKEN, TOPIC, V1, Tail, event, headers_of, request, send
from lib.health import http_get, status
from lib.metrics import metric

BROKER_SETTINGS = capture.SETTINGS | {"hanzo.capture.trusted.proxies": "2"}
BEARER = {"Authorization": f"Bearer {TOKEN}"}
MIB = 1 << 20


@pytest.fixture(scope="module")
def node(shared_one_node):
    capture.create_validated_topics(shared_one_node)
    yield shared_one_node
    assert shared_one_node.unexpected_complaints() == []


@pytest.fixture(scope="module")
def url(node) -> str:
    return capture.broker_url(node.brokers[1])


@pytest.fixture(scope="module")
def tails(node) -> tuple[Tail, Tail]:
    return Tail(node), Tail(node, DEAD_LETTERS)


@pytest.fixture
def events(tails) -> Tail:
    tails[0].records()
    return tails[0]


@pytest.fixture
def letters(tails) -> Tail:
    tails[1].records()
    return tails[1]


def test_an_event_becomes_the_envelope(url, events):
    sent = event(distinct_id=7, timestamp="2020-01-01T01:00:00+01:00", properties={"$session_id": "s", "n": "N"}, **{"$set": {"a": 1}})
    body = json.dumps({"api_key": TOKEN, "sent_at": "2020-01-01T00:00:10Z", "batch": [sent]}).replace('"N"', "1.10")
    before = time.time()
    response = request(url, "/batch/", body)
    assert (response.status, response.json()) == (200, {"status": 1})
    [record] = events.records()
    envelope, arrival_ms = json.loads(record.value()), record.timestamp()[1]
    assert record.key() == TEAM.encode() and int(before * 1000) <= arrival_ms <= time.time() * 1000
    expected_time = datetime(1970, 1, 1) + timedelta(milliseconds=arrival_ms - 10_000)
    assert envelope == {
        "schema": "hanzo.stream.v1", "id": sent["uuid"], "type": "insights.event.captured", "source": "insights-capture",
        "timestamp": expected_time.isoformat(timespec="milliseconds") + "Z", "team_id": TEAM,
        "data": {
            "event": "signed_up", "distinct_id": "7", "properties": {"$session_id": "s", "n": 1.1, "$set": {"a": 1}},
            "session_id": "s", "ip": "127.0.0.1", "sent_at": "2020-01-01T00:00:10.000Z",
        },
    }  # fmt: skip
    assert b'"n":1.10' in record.value()


def test_every_route_and_shape_of_the_first_protocol(url, events):
    bare = {"event": "e", "properties": {"token": TOKEN, "distinct_id": "d"}}
    paths = [path + slash for path in ("/e", "/i/v0/e", "/batch", "/capture", "/track") for slash in ("", "/")]
    for path in paths:
        for body in (bare, [bare], {"api_key": TOKEN, "batch": [bare]}):
            assert request(url, f"{path}?ip=0", body).status == 200, (path, body)
    ids = set(events.ids())
    assert len(ids) == 3 * len(paths) and {uuid.UUID(found).version for found in ids} == {7}


def test_every_encoding(url, events):
    text = json.dumps(event("é>>>???", api_key=TOKEN)).encode()
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    cases = [
        ("", gzip.compress(text), {"Content-Type": "text/plain"}),
        ("", gzip.compress(text), {"Content-Encoding": "gzip"}),
        ("", zlib.compress(text), {"Content-Encoding": "deflate"}),
        ("", zstandard.compress(text), {"Content-Encoding": "zstd"}),
        ("?compression=base64", base64.b64encode(text), {}),
        ("", "data=" + quote(base64.b64encode(text), safe=""), form),
        ("", text, form),
        ("", iter([text[:10], text[10:]]), {}),
    ]
    for query, body, headers in cases:
        assert request(url, f"/e/{query}", body, headers).status == 200, (body, headers)
    assert [envelope["data"]["event"] for envelope in events.envelopes()] == ["é>>>???"] * len(cases)


def test_invalid_events_become_dead_letters_beside_their_stored_neighbours(url, events, letters):
    deep = json.loads("[" * 100 + "]" * 100)
    valid = [event(session_id="s", options={"x": True}), event(properties={"half": "\ud83d", "nan": float("nan")})]
    invalid = [event(""), event(distinct_id=None), event(properties={"a": "x" * MIB}), event(properties={"a": deep})]
    headers = BEARER | {"PostHog-Request-Timestamp": "2030-01-01T00:00:00Z"}
    response = request(url, V1, {"created_at": "2001-01-01T00:00:00Z", "batch": [valid[0], *invalid, valid[1]]}, headers)
    results = {key: result["result"] for key, result in response.json()["results"].items()}
    assert results == {sent["uuid"]: "ok" for sent in valid} | {sent["uuid"]: "drop" for sent in invalid}
    stored = events.records()
    first, second = (json.loads(record.value())["data"] for record in stored)
    assert (first["session_id"], first["options"], first["sent_at"]) == ("s", {"x": True}, "2030-01-01T00:00:00.000Z")
    assert second["properties"] == {"half": "\ufffd", "nan": None}
    found = letters.records()
    for sent, letter, error in zip(invalid, found, ["no name", "no distinct_id", "more than 1000000 bytes", "nested"], strict=True):
        told = headers_of(letter)
        assert letter.key() == TOPIC.encode() and sent["uuid"].encode() in letter.value() and error in told["error"]
        assert (told["topic"], told["key"], told["user"]) == (TOPIC, TEAM, "User:insights-capture")
        assert int(told["partition"]) == stored[0].partition()
    assert len(found[2].value()) < MIB < int(headers_of(found[2])["original_bytes"])


def test_an_undecodable_body_is_a_dead_letter_if_its_token_is_known(node, url, events, letters):
    cut = f'{{"api_key":"{TOKEN}","batch":[{{"event":'.encode()
    damaged = gzip.compress(b"{}")[:-4]
    assert request(url, "/batch", b'{"batch":[').status == request(url, "/e", b"").status == 400
    assert request(url, "/batch", cut).status == request(url, V1, damaged, BEARER).status == 400
    assert [letter.value() for letter in letters.records()] == [cut, damaged]
    assert events.records() == []
    assert "not valid gzip" in node.command("dead-letters", "show", "--topic", TOPIC, "--reason", "gzip")


def test_nothing_is_stored_without_a_known_token(url, events, letters):
    batch = {"batch": [event(), event("")]}
    assert request(url, "/batch", batch).status == send(url, batch["batch"], "phc_other").status == 401
    assert request(url, V1, batch).status == request(url, V1, b" " * (4 * MIB), {"Authorization": "Bearer phc_other"}).status == 401
    assert events.records() == letters.records() == []


def test_bodies_are_limited_before_and_during_decompression(url, events):
    largest = json.dumps(event(api_key=TOKEN)).encode().ljust(20 * MIB)
    assert request(url, "/e", gzip.compress(largest, 1)).status == 200
    assert request(url, "/e", largest + b" ").status == request(url, "/e", iter([largest, b" "])).status == 413
    assert request(url, "/e", gzip.compress(largest + b" ", 1)).status == 413
    assert request(url, "/e", zstandard.compress(b" " * (200 * MIB)), {"Content-Encoding": "zstd"}).status == 413
    assert send(url, [1] * 50_001).status == 413
    assert len(events.records()) == 1


def test_a_large_batch_keeps_its_order(url, events):
    batch = [event(properties={"padding": "x" * 300}) for _ in range(3000)]
    response = request(url, V1, {"batch": batch}, BEARER)
    assert list(response.json()["results"]) == events.ids() == [sent["uuid"] for sent in batch]


def test_other_routes_and_cors(url):
    cors = {"Origin": "https://shop.example", "Access-Control-Request-Headers": "content-type,authorization"}
    cases = [
        ("OPTIONS", "/e/", 200), ("GET", "/healthz", 200), ("POST", "/flags/?v=2", 200), ("POST", "/decide", 200),
        ("GET", f"/array/{TOKEN}/config", 200), ("GET", "/array/phc_other/config", 401), ("POST", "/e/", 400),
        ("GET", "/", 404), ("GET", "/metrics", 404), ("GET", "/e/", 400), ("GET", V1, 404), ("POST", "/topics/t", 404),
    ]  # fmt: skip
    for method, path, expected in cases:
        response = request(url, path, None, cors, method)
        names = ("Allow-Origin", "Allow-Headers", "Expose-Headers")
        assert response.status == expected, path
        assert [response.headers[f"Access-Control-{name}"] for name in names] == [*cors.values(), "Retry-After"]
    assert request(url, "/flags", {"token": TOKEN}).json() == {"flags": {}}
    with socket.create_connection(("127.0.0.1", urlsplit(url).port), timeout=60) as connection:
        connection.sendall(b"GET /healthz HTTP/1.1\r\nCookie: ".ljust(16 * 1024, b"x"))
        assert connection.recv(4096).startswith(b"HTTP/1.1 431 ")


def test_only_trusted_proxies_name_the_client(url, events):
    cases = {"6.6.6.6, 203.0.113.7, 10.0.0.1": "203.0.113.7", "[2001:db8::1]:443": "2001:db8::1", '"quoted", 10.0.0.1': None}
    for forwarded in cases:
        assert request(url, "/e", event(api_key=TOKEN), {"X-Forwarded-For": forwarded}).status == 200
    assert [envelope["data"].get("ip") for envelope in events.envelopes()] == list(cases.values())


def test_a_client_need_not_wait_for_its_response(url, events):
    sent = event(api_key=TOKEN)
    body = json.dumps(sent).encode()
    with socket.create_connection(("127.0.0.1", urlsplit(url).port)) as connection:
        connection.sendall(b"POST /e/ HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
    assert wait_for(events.ids, 60, "the event is stored") == [sent["uuid"]]


def test_a_body_is_charged_to_the_memory_of_the_broker_as_it_arrives(node, url):
    def used() -> float:
        return metric(node.scrape(), "hanzo_memory_used_bytes", purpose="requests")

    with socket.create_connection(("127.0.0.1", urlsplit(url).port)) as connection:
        connection.sendall(b"POST /e/ HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s" % (20 * MIB, b" " * (3 * MIB)))
        wait_for(lambda: 3 * MIB <= used() < 8 * MIB, 60, "what has arrived is charged")
    wait_for(lambda: used() < MIB, 60, "it is released")


def test_tokens_change_while_the_broker_runs(node, url, events):
    node.command("configs", "alter", "--all-brokers", "--set", "hanzo.capture.tokens=phc_new:team_2")
    assert (send(url, [event()]).status, send(url, [event()], "phc_new").status) == (401, 200)
    assert [record.key() for record in events.records()] == [b"team_2"]
    for value, problem in [("phc_new", "token:team_id"), ("a:1,a:2", "listed twice")]:
        assert problem in node.refusal("configs", "alter", "--all-brokers", "--set", f"hanzo.capture.tokens={value}")
    node.command("configs", "alter", "--all-brokers", "--delete", "hanzo.capture.tokens")
    assert send(url, [event()]).status == 200


def test_events_that_the_topic_rejects_do_not_harm_their_neighbours(node, url, events, letters):
    node.command("configs", "alter", "--topic", TOPIC, "--set", "max.message.bytes=20000", "--set", "hanzo.validation=reject")
    node.command("configs", "alter", "--topic", DEAD_LETTERS, "--set", "max.message.bytes=20000")
    noise = [base64.b64encode(uuid.uuid4().bytes).decode() for _ in range(3000)]
    valid, large = [event(properties={"noise": noise[index::30]}) for index in range(30)], event(properties={"noise": noise})
    response = request(url, V1, {"batch": [*valid[:7], large, *valid[7:]]}, BEARER)
    assert [key for key, result in response.json()["results"].items() if result["result"] == "drop"] == [large["uuid"]]
    assert events.ids() == [sent["uuid"] for sent in valid]
    [letter] = letters.records()
    assert large["uuid"].encode() in letter.value() and "MESSAGE_TOO_LARGE" in headers_of(letter)["error"]
    node.command("configs", "alter", "--topic", TOPIC, "--delete", "max.message.bytes", "--set", "hanzo.validation=dead_letter")
    node.command("configs", "alter", "--topic", DEAD_LETTERS, "--delete", "max.message.bytes")


def test_metrics_status_and_console_show_capture(node, url):
    def counts() -> list[float]:
        text = node.scrape()
        responses = [metric(text, "hanzo_capture_requests_total", status=code) for code in (200, 401)]
        return responses + [metric(text, "hanzo_capture_events_total", result=result) for result in ("stored", "dead_letter")]

    before = counts()
    assert (send(url, [event(), event(), event("")]).status, send(url, [], "phc_other").status) == (200, 401)
    after = counts()
    assert [now - then for now, then in zip(after, before, strict=True)] == [1, 1, 2, 1]
    line = f"into {TOPIC}: {after[2]:.0f} stored and {after[3]:.0f} dead letters"
    assert line in json.dumps(status(node)) and line in http_get(node.brokers[1], "/")[1]
