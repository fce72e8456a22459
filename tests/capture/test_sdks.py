"""PostHog's real SDKs, unchanged. The topic validates every envelope against the standard's schema."""

import json
import secrets

import pytest

from lib import capture
from lib.broker import TOOLS, wait_for
from lib.capture import DEAD_LETTERS, SERVER_SDKS, TEAM, Tail, event, run_sdk

BROKER_SETTINGS = capture.SETTINGS | {"hanzo.capture.static": str(TOOLS / "posthog/node_modules/posthog-js/dist")}
# Node 5 compresses by default.
OPTIONS = {"python-7": {"gzip": True}, "python-8": {"capture_compression": "deflate"}, "node-6": {"captureCompression": "gzip"}}


@pytest.fixture(scope="module")
def events(shared_one_node) -> Tail:
    capture.create_validated_topics(shared_one_node)
    return Tail(shared_one_node)


@pytest.fixture
def url(shared_one_node, events):
    events.records()
    yield capture.broker_url(shared_one_node.brokers[1])
    assert shared_one_node.unexpected_complaints() == []


@pytest.mark.parametrize("sdk", SERVER_SDKS)
def test_a_server_sdk_delivers_every_event(sdk, url, events):
    sent = [event(properties={"number": number, "name": "Zoë 🎩", "half": "\ud83d", "$set": {"plan": "pro"}}) for number in range(250)]
    assert run_sdk(sdk, url, sent, **OPTIONS.get(sdk, {})) == []
    found = {envelope["id"]: envelope for envelope in events.envelopes()}
    assert found.keys() == {each["uuid"] for each in sent}
    for each in sent:
        envelope = found[each["uuid"]]
        data = envelope["data"]
        assert (envelope["team_id"], data["event"], data["distinct_id"], "sent_at" in data) == (TEAM, "signed_up", "user-1", True)
        assert (each["properties"] | {"half": "\ufffd"}).items() <= data["properties"].items()


@pytest.mark.parametrize("sdk", SERVER_SDKS)
def test_ai_events_are_stored_also_with_a_long_prompt(sdk, url, events):
    sent = [event("$ai_generation", properties={"$ai_input": "why? " * count, "$window_id": "w"}) for count in (1, 400_000)]
    assert run_sdk(sdk, url, sent) == []
    found = {each["id"]: (len(each["data"]["properties"]["$ai_input"]), each["data"]["window_id"]) for each in events.envelopes()}
    assert found == {each["uuid"]: (len(each["properties"]["$ai_input"]), "w") for each in sent}


def test_an_sdk_that_names_itself_only_in_a_header(url, events):
    assert run_sdk("python-7", url, [event()], capture_mode="v1") == []
    properties = events.envelopes()[0]["data"]["properties"]
    assert (properties["$lib"], properties["$lib_version"][:2]) == ("posthog-python", "7.")


def test_the_second_protocol_reports_a_dropped_event_to_the_sdk(shared_one_node, url, events):
    valid, invalid = event(), event(properties={"deep": json.loads("[" * 70 + "]" * 70)})
    assert len(run_sdk("python-8", url, [invalid, valid])) == 1
    assert events.ids() == [valid["uuid"]]
    assert Tail(shared_one_node, DEAD_LETTERS).ids() == [invalid["uuid"]]


def test_an_ai_event_that_exceeds_the_topic_is_stored_without_its_prompt(url, events):
    sent = event("$ai_generation", properties={"$ai_input": secrets.token_urlsafe(1_500_000), "$ai_input_tokens": 7})
    assert run_sdk("python-8", url, [sent]) == []
    envelope = events.envelopes()[-1]
    assert (envelope["id"], envelope["data"]["properties"]["$ai_input_tokens"]) == (sent["uuid"], 7)


@pytest.mark.parametrize("script", ["/sdk.js", "{url}/static/array.js"], ids=["bundle", "snippet"])
def test_a_browser_sends_from_another_origin_until_its_page_closes(script, url, events):
    found = {}

    def is_complete() -> bool:
        assert driver.poll() is None, "the driver of the browser has ended"
        found.update({envelope["data"]["event"]: envelope["data"] for envelope in events.envelopes()})
        return found.keys() >= {"$pageview", "$autocapture", "$identify", "cut", "$exception", "leaving", "$pageleave"}

    with capture.browsing(url, script.format(url=url)) as driver:
        wait_for(is_complete, 180, lambda: f"every event of the page, not only {sorted(found)}", every=0.3)
    assert found["$autocapture"]["properties"]["$el_text"] == "Buy"
    person = found["$identify"]["properties"]
    assert (found["$identify"]["distinct_id"], person["$set"]["plan"], person["$set_once"]["first_plan"]) == ("ada", "pro", "free")
    assert found["cut"]["properties"]["text"] == "\ufffd"
    assert found["leaving"]["session_id"] == found["leaving"]["properties"]["$session_id"]
    assert found["leaving"]["properties"]["$unset"] == ["trial"]
