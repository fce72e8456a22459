"""The message browser reads every partition from any broker, in both orders, and says what it could not read."""

import http.client
import json
import urllib.error
import urllib.parse
import urllib.request

import pytest
from confluent_kafka import Producer

from lib.broker import wait_for
from lib.browser import Browser
from lib.console_cluster import SECONDS, STRANDED, UP, api, logged_in, place, take_down
from lib.production import ADMIN
from lib.router import Router
from lib.transactional import TransactionalProducer

pytestmark = pytest.mark.timeout(400)

EPOCH = 1_700_000_000_000
KEEP = {"retention.ms": "-1"}
USAGE_RECORDS = 120
HOSTILE = "</td><script>document.title='owned'</script>\u202e"


def fill(cluster, topic: str, records: list[tuple[int, str]]) -> None:
    """Produces (partition, value) pairs with rising timestamps."""
    errors = []
    producer = Producer({**cluster.client(), "enable.idempotence": True, "log_level": 0})
    for number, (partition, value) in enumerate(records):
        producer.produce(topic, value, partition=partition, timestamp=EPOCH + number, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(2 * SECONDS) == 0 and not any(errors), errors


def usage(cluster, topic: str) -> str:
    cluster.create_topic(topic, 4, replicas=1, config=KEEP)
    properties = {"$browser": "Firefox"}
    events = [{"n": n, "data": {"model": f"zen-{7 if n % 2 else 70}b", "properties": properties}} for n in range(USAGE_RECORDS)]
    # Runs of different lengths, so that the partitions have to be merged by time.
    fill(cluster, topic, [(n * n // 7 % 4, json.dumps(event)) for n, event in enumerate(events)])
    return topic


def pages(cluster, broker: int, topic: str, user: str = ADMIN, **parameters) -> list[dict]:
    """All pieces of a search."""
    pieces, cursor = [], ""
    while cursor is not None:
        query = urllib.parse.urlencode({**parameters, "cursor": cursor})
        pieces.append(api(cluster, broker, user).get(f"/topics/{topic}/messages?{query}"))
        cursor = pieces[-1]["cursor"]
    return pieces


def records_of(pieces: list[dict]) -> list[dict]:
    return [record for piece in pieces for record in piece["records"]]


def numbers(pieces: list[dict]) -> list[int]:
    return [json.loads(record["value"]["text"])["n"] for record in records_of(pieces)]


def download(cluster, broker: int, topic: str, user: str = ADMIN, **parameters):
    query = urllib.parse.urlencode({"file": "jsonl", **parameters})
    url = f"{cluster.http_url(broker)}/api/v1/topics/{topic}/messages?{query}"
    return urllib.request.urlopen(urllib.request.Request(url, headers=cluster.http_headers(user)), timeout=2 * SECONDS, context=cluster.tls)


def refusal(cluster, broker: int, topic: str, **parameters) -> tuple[int, str]:
    with pytest.raises(urllib.error.HTTPError) as raised:
        download(cluster, broker, topic, **parameters)
    with raised.value as response:
        return response.code, json.load(response)["error"]


def values(response) -> list[str]:
    with response:
        return [json.loads(line)["value"] for line in response.read().splitlines()]


def browser_at(cluster, broker: int, user: str = ADMIN) -> Browser:
    return logged_in(cluster, broker, user) if cluster.tls else Browser(cluster.http_url(broker))


def test_every_broker_pages_through_all_partitions_in_both_orders(deployment, topic_name):
    topic, everything = usage(deployment, topic_name()), list(range(USAGE_RECORDS))
    for broker in deployment.running():
        assert numbers(pages(deployment, broker, topic, limit=25)) == everything[::-1]
        assert numbers(pages(deployment, broker, topic, limit=25, order="oldest")) == everything
    broker = deployment.non_owner(topic)
    assert numbers(pages(deployment, broker, topic, order="oldest", since=EPOCH + 50, until=EPOCH + 59, limit=4)) == everything[50:60]
    assert [json.loads(value)["n"] for value in values(download(deployment, broker, topic, order="oldest"))] == everything
    for order, offsets in [("newest", [2, 1]), ("oldest", [2, 3])]:
        page = api(deployment, broker).get(f"/topics/{topic}/messages?partition=0&from=2&limit=2&order={order}")
        assert [record["offset"] for record in page["records"]] == offsets


def test_filters_are_understood_or_explained(deployment, topic_name):
    topic = usage(deployment, topic_name())
    broker = deployment.non_owner(topic)
    combined = "data.model != zen-70b and data.properties.$browser"
    for where in ["data.model==zen-7b", "data.model='zen-7b'", '$.data.model = "zen-7b"', combined]:
        assert numbers(pages(deployment, broker, topic, where=where, order="oldest")) == list(range(1, USAGE_RECORDS, 2)), where
    status, response = api(deployment, broker).ask("GET", f"/topics/{topic}/messages?where=data.model:zen-7b")
    assert status == 400 and "data.model=zen-7b" in response["faults"][0]["reason"], response
    assert "the field data.modle is in none" in pages(deployment, broker, topic, where="data.modle=zen-7b")[0]["hint"]
    (record,) = records_of(pages(deployment, broker, topic, where="n=3", columns="data.model, n,absent,data.properties"))
    assert record["fields"] == ["zen-7b", "3", None, '{"$browser":"Firefox"}']


def test_a_download_from_300_partitions_has_every_record(deployment, topic_name):
    topic = deployment.create_topic(topic_name(), 300, replicas=1, config=KEEP)
    fill(deployment, topic, [(number % 300, str(number)) for number in range(3000)])
    broker = deployment.non_owner(topic)
    assert sorted(map(int, values(download(deployment, broker, topic)))) == list(range(3000))
    assert [record["partition"] for record in records_of(pages(deployment, broker, topic, text="2999"))] == [299]


def test_values_that_a_filter_cannot_read_are_reported(deployment, topic_name):
    topic = deployment.create_topic(topic_name(), config=KEEP)
    fill(deployment, topic, [(0, "\0\0\0\x7f\x7f\x02"), (0, '{"n": 1}')])
    broker = deployment.non_owner(topic)
    last = pages(deployment, broker, topic, where="n=1")[-1]
    assert (last["found"], last["skipped"]) == (1, 1) and "partition 0 offset 0" in last["notes"][0], last
    with download(deployment, broker, topic, where="n=1") as response:
        lines = [json.loads(line) for line in response.read().splitlines()]
    assert [(line["value"], "problem" in line) for line in lines] == [('{"n": 1}', False), ("\0\0\0\x7f\x7f\x02", True)]


def test_the_table_shows_columns_labels_and_highlighted_json(deployment, topic_name):
    with Router(deployment.connect, list(deployment.brokers)) as router:
        router.create_internal_topics()
        (partition,) = router.create_topic(topic := topic_name(), 1, deployment.replication_factor)
        # A transaction coordinator rejects a topic that it does not know yet.
        deployment.sync()
        for name, commits in [("committed", True), ("aborted", False), ("open", None)]:
            producer = TransactionalProducer(router, f"{topic}-{name}")
            producer.must(producer.init)
            producer.must(producer.produce, partition, json.dumps({"name": name, HOSTILE: HOSTILE}, ensure_ascii=False).encode())
            if commits is not None:
                producer.must(producer.end, commits)
                producer.describe()
    broker = deployment.non_owner(topic)

    def states() -> list:
        return [record.get("transaction") for record in records_of(pages(deployment, broker, topic, uncommitted="true"))]

    wait_for(lambda: states() == ["unstable", "aborted", None], SECONDS, states)
    browser = browser_at(deployment, broker)
    try:
        browser.open(f"/topics/{topic}/messages")
        assert "committed" in browser.text(".record:nth-child(1):last-child")
        assert "Reading stopped at an open transaction in partition 0 at offset 4." in browser.text("#open-transactions")
        browser.click("#open-transactions a")
        browser.waitForURL("**uncommitted=true")
        assert "open transaction" in browser.text(".record:nth-child(1)") and "aborted transaction" in browser.text(".record:nth-child(2)")
        assert "transaction" not in browser.text(".record:nth-child(3)")
        assert browser.getAttribute(".record .row-actions a", "href") == f"/topics/{topic}/send?source=0:4"
        for link, address in [(".suggestions a:has-text('owned')", "**columns=*"), ("th[aria-sort] a", "**order=oldest")]:
            browser.click(link)
            browser.waitForURL(address)
        assert browser.text(".record .permalink") == "0" and "owned" in browser.text(".record td:nth-child(5)")
        assert not browser.isVisible(".record .json-key")
        browser.click(".record summary")
        assert browser.isVisible(".record .json-key") and '\n  "name": "committed",\n' in browser.text(".record .whole")
        assert "\u202e" not in browser.text() and "owned" not in browser.title()
        for scheme in ("dark", "light"):
            browser.emulateMedia({"colorScheme": scheme})
            assert browser.audit() == [], scheme
        assert browser.troubles() == []
    finally:
        browser.close()


def test_records_of_other_brokers_need_the_users_permissions(production, topic_name):
    topic, user = usage(production, topic_name()), production.new_user()
    production.allow(user, "--operation", "describe", "--topic", topic)
    assert refusal(production, 4, topic, user=user)[0] == 403
    production.allow(user, "--operation", "read", "--topic", topic)
    assert len(values(download(production, 4, topic, user=user))) == USAGE_RECORDS
    request = urllib.request.Request(f"{production.http_url(4)}/topics/{topic}/messages", headers=production.http_headers(user))
    with urllib.request.urlopen(request, timeout=SECONDS, context=production.tls) as response:
        page = response.read().decode()
    assert "zen-7b" in page and "Edit and resend" not in page


def test_an_offline_partition_is_named_by_pages_searches_and_downloads(degraded):
    available = sorted(f"{partition}-{offset}" for partition in (0, 1, 3) for offset in range(10))
    for broker in UP:
        pieces = pages(degraded, broker, STRANDED, limit=7)
        assert sorted(record["value"]["text"] for record in records_of(pieces)) == available
        assert all(piece["missing_partitions"] == [2] and "Partition 2 of" in piece["missing"][0]["what"] for piece in pieces)
    status, error = refusal(degraded, 4, STRANDED)
    assert status == 503 and "Partition 2 of stranded is missing" in error, error
    response = download(degraded, 4, STRANDED, partial="true")
    assert response.headers["Hanzo-Missing-Partitions"] == "2" and "stranded.partial.jsonl" in response.headers["Content-Disposition"]
    assert sorted(values(response)) == available
    assert len(values(download(degraded, 4, STRANDED, partition=0))) == 10


def test_a_download_survives_a_failover_and_breaks_off_without_a_partition(own_production):
    cluster = own_production()
    cluster.start()
    topic = place(cluster, "interrupted", [[1], [4]], KEEP)
    # The newest records fill every buffer, so the broker has not read the oldest when broker 4 is killed.
    bulk = [(0, "x" * 900_000)] * 80
    fill(cluster, topic, [(1, "lost"), *bulk])
    replicated = place(cluster, "replicated", [[1, 2], [4, 2]], KEEP | {"min.insync.replicas": "1"})
    fill(cluster, replicated, [(1, "saved"), *bulk])
    with download(cluster, 1, topic) as broken, download(cluster, 1, replicated) as complete:
        take_down(cluster, 4)
        assert values(complete)[len(bulk) :] == ["saved"]
        with pytest.raises(http.client.IncompleteRead) as raised:
            broken.read()
    lines = raised.value.partial.splitlines()
    assert len(lines) == len(bulk) + 1 and "Partition 1 of interrupted is missing" in json.loads(lines[-1])["error"], lines[-1][:200]
