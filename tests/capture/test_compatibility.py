"""What PostHog's capture service accepts beyond its usual requests, static files, and how rejections are reported."""

import base64
import json
import socket
import subprocess
from contextlib import ExitStack, suppress
from urllib.parse import quote, urlsplit

import pytest

from lib import capture
from lib.broker import wait_for
from lib.capture import TOKEN, V1, CaptureProcess, Tail, event, request, send
from lib.health import http_get, status
from lib.metrics import metric

MIB = 1 << 20
BROKER_SETTINGS = capture.SETTINGS | {"hanzo.memory.bytes": str(16 * MIB)}
BEARER = {"Authorization": f"Bearer {TOKEN}"}
SPELLINGS = {
    "2025-09-17T14:05:04.805Z": [
        "2025-09-17T17:05:04.805+03", "2025-09-17 14:05:04,805", "2025-09-17 14:05:04.805123 +0000 UTC", "1758117904805",
        "1758117904805000000", "1758117904.805", 1758117904805, "2025-09-17T16:05:04.805+02:00[Europe/Paris]",
    ],
    "2025-09-17T14:05:04.000Z": [
        "2025-09-17 14:05:04+00", "2025-09-17 10:35:04 -03:30", "2025-09-17 06:05:04 PST", "2025-09-17 02:05:04 PM", "1758117904",
        "Wed, 17 Sep 2025 16:05:04 +0200", "17 Sep 2025 14:05:04 GMT", "Wed Sep 17 2025 16:05:04 GMT+0200 (Central European Summer Time)",
        "20250917T140504Z", "09/17/2025 14:05:04", "2025/9/17 14:05:04", "250917 14:05:04", "2025年09月17日14时05分04秒",
    ],
    "2025-09-17T14:05:00.000Z": ["2025-09-17T14:05", "September 17, 2025 at 2:05pm UTC", "9/17/25 2:05 PM", "17 September 2025, 14:05"],
    "2025-09-17T00:00:00.000Z": ["2025-09-17", "2025-09-17 UTC", "2025-Sep-17", "sep. 17, 2025", "09.17.2025", "2025.09.17", "20250917"],
}  # fmt: skip
UNUSABLE = ["yesterday", "17/09/2025", "May 2025", "2025-02-30", "2025-09-17 14:05 IST", "2025-09-17 14:05+25", "9999-01-01", 5, {"a": 1}]


@pytest.fixture(scope="module")
def node(shared_one_node):
    capture.create_validated_topics(shared_one_node)
    return shared_one_node


@pytest.fixture(scope="module")
def url(node) -> str:
    return capture.broker_url(node.brokers[1])


@pytest.fixture
def events(node) -> Tail:
    tail = Tail(node)
    tail.records()
    return tail


def note(node, kind: str) -> str:
    def messages() -> list[str]:
        return [found["message"] for found in status(node)["notes"] if found["kind"] == kind]

    return wait_for(messages, 60, f"the note {kind}", every=0.3)[0]


def get(url: str, path: str, headers: dict[str, str] | None = None) -> capture.Response:
    return request(url, path, None, headers, "GET")


def brotli(content: bytes, window_bits: int = 22) -> bytes:
    script = f"""const {{ BROTLI_PARAM_QUALITY: quality, BROTLI_PARAM_LGWIN: window, BROTLI_PARAM_LARGE_WINDOW: large }} = zlib.constants;
        const params = {{ [quality]: 3, [window]: {window_bits}, [large]: {int(window_bits > 24)} }};
        stream.pipeline(process.stdin, zlib.createBrotliCompress({{ params }}), process.stdout, () => {{}});"""
    return subprocess.run(["node", "-e", script], input=content, capture_output=True, timeout=120, check=True).stdout


def test_timestamps_are_read_or_else_kept_and_counted(node, url, events):
    expected = {spelling: time for time, spellings in SPELLINGS.items() for spelling in spellings}
    assert send(url, [event(timestamp=spelling) for spelling in expected]).status == 200
    assert dict(zip(expected, (envelope["timestamp"] for envelope in events.envelopes()), strict=True)) == expected
    assert send(url, [event(), *(event(timestamp=spelling) for spelling in UNUSABLE)]).status == 200
    found = events.envelopes()
    assert [envelope["data"].get("original_timestamp") for envelope in found] == [None, *UNUSABLE]
    assert len({envelope["timestamp"] for envelope in found}) == 1
    assert metric(node.scrape(), "hanzo_capture_replaced_timestamps_total") == len(UNUSABLE)
    assert f"timestamp: {len(UNUSABLE)};" in note(node, "capture-timestamps")


def test_an_event_can_turn_the_correction_of_skew_off(url, events):
    time = "2020-01-01T00:00:00.000Z"
    members = [{"properties": {"$ignore_sent_at": True}}, *({"options": {"disable_skew_correction": flag}} for flag in (True, False))]
    batch = [event(timestamp=time, **each) for each in members]
    assert request(url, V1, {"batch": batch}, BEARER | {"PostHog-Request-Timestamp": time}).status == 200
    assert [envelope["timestamp"] == time for envelope in events.envelopes()] == [True, True, False]


def test_no_member_is_dropped_and_none_is_forged(url, events):
    sent = event(window_id="w", session_id=7, ip="192.0.2.1", library="go", properties={"$unset": ["b"]}, **{"$unset": ["a"]})
    of_request = {"created_at": "2020-01-01T00:00:00.000Z", "historical_migration": True}
    assert request(url, V1, {"batch": [sent], **of_request}, BEARER | {"PostHog-Sdk-Info": "posthog-go/1.2"}).status == 200
    assert events.envelopes()[0]["data"] == {
        "event": "signed_up", "distinct_id": "user-1", "window_id": "w", "ip": "127.0.0.1", **of_request,
        "properties": {"$unset": ["a", "b"], "$lib": "posthog-go", "$lib_version": "1.2"},
        "extra": {"session_id": 7, "ip": "192.0.2.1", "library": "go"},
    }  # fmt: skip


def test_legacy_names_and_routes(url, events):
    person = {"$token": TOKEN, "$distinct_id": "ada", "$set": {"a": ">>>???"}}
    text = json.dumps(person | {"event": "$identify"})
    assert request(url, "/engage/", person).status == request(url, "/e", f"[{text}]").status == 200
    for data in (quote(text), base64.b64encode(text.encode()).decode()):
        response = get(url, f"/e?ip=1&data={data}&_=1758117904")
        assert (response.status, response.headers["Cache-Control"]) == (200, "no-store")
    expected = {"event": "$identify", "distinct_id": "ada", "properties": {"$set": person["$set"]}, "ip": "127.0.0.1"}
    assert [envelope["data"] for envelope in events.envelopes()] == [expected] * 4
    script = get(url, f"/array/{TOKEN}/config.js").body.decode()
    program = f"window = {{}}; {script} JSON.stringify(window._POSTHOG_REMOTE_CONFIG.{TOKEN}.config)"
    assert json.loads(subprocess.check_output(["node", "-p", program], timeout=120)) == get(url, f"/array/{TOKEN}/config").json()


def test_brotli_is_decoded_within_the_limits(url, events):
    sent = event(api_key=TOKEN)
    text = json.dumps(sent).encode()
    bodies = [brotli(text), brotli(text)[:-9], brotli(text, window_bits=25), brotli(text.ljust(21 * MIB))]
    assert [request(url, "/batch/", body, {"Content-Encoding": "br"}).status for body in bodies] == [200, 400, 400, 413]
    assert events.ids() == [sent["uuid"]]


def test_only_scripts_of_the_static_directory_are_served(node, tmp_path):
    (tmp_path / "dist/1.2.3").mkdir(parents=True)
    for name in ("dist/array.js", "dist/1.2.3/array.js", "dist/notes.txt", "dist/.hidden.js", "outside.js"):
        (tmp_path / name).write_text(name)
    with CaptureProcess(node, tmp_path, {"hanzo.capture.static": str(tmp_path / "dist")}) as process:
        for path in ("/static/array.js?v=1", "/static/9.9.9/array.js", f"/array/{TOKEN}/array.js"):
            response = get(process.url, path)
            assert (response.body, response.headers.get_content_type()) == (b"dist/array.js", "text/javascript")
        assert get(process.url, "/static/1.2.3/array.js").body == b"dist/1.2.3/array.js"
        cached = {"If-None-Match": response.headers["ETag"]}
        assert get(process.url, "/static/array.js", cached).status == 304
        (tmp_path / "dist/array.js").write_text("newer")
        assert get(process.url, "/static/array.js", cached).body == b"newer"
        for name in ("", "missing.js", "notes.txt", ".hidden.js", "../outside.js", "%2e%2e/outside.js", tmp_path / "outside.js"):
            assert get(process.url, f"/static/{name}").status == 404, name


def test_static_files_are_redirected(node, url, tmp_path):
    with CaptureProcess(node, tmp_path, {"hanzo.capture.static": f"{url}/sdk/"}) as process:
        response = get(process.url, "/static/1.2.3/surveys.js?v=1")
        assert (response.status, response.headers["Location"]) == (302, f"{url}/sdk/1.2.3/surveys.js?v=1")


def test_rejections_are_notes_and_never_fail_the_check(node, url):
    def rejected(reason: str) -> float:
        return metric(node.scrape(), "hanzo_capture_rejected_requests_total", reason=reason)

    responses = [send(url, [event()], "phc_other"), request(url, "/s/$(x)"), get(url, "/static/array.js")]
    assert [response.status for response in responses] == [401, 404, 404]
    node.expect_complaint("capture responds with 503")
    with ExitStack() as stack:
        # Each keeps 1 MiB, and requests share 4 MiB.
        for _ in range(8):
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", urlsplit(url).port), timeout=120))
            with suppress(ConnectionError):
                connection.sendall(b"POST /e HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s" % (MIB, b" " * 600_000))
        wait_for(lambda: metric(node.scrape(), "hanzo_capture_requests_total", status=503), 60, "memory is full")
    assert "capture-failing" not in json.dumps(status(node))
    assert "hanzo.memory.bytes" in note(node, "capture-unavailable")
    node.command("cluster", "status", "--check")
    assert [rejected(reason) for reason in ("unknown_token", "unknown_route", "missing_static_file")] == [1, 1, 1]
    reasons = "1 unknown token (not in hanzo.capture.tokens), 1 unknown route (last: /s/??x?)"
    assert reasons in note(node, "capture-rejections") and "hanzo.capture.static" in note(node, "capture-static")
    wait_for(lambda: reasons in http_get(node.brokers[1], "/")[1], 60, "the console shows the note", every=0.3)
