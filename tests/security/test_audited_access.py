"""`hanzo.audit.access.topics`: who reads and writes a listed topic is in the audit log, by every route."""

import http.client
import json
import struct
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import closing

import pytest

from lib import capture
from lib.batch import Batch
from lib.broker import release_binary, wait_for
from lib.console import console_of
from lib.console_cluster import SECONDS, append
from lib.metrics import metric, samples
from lib.produce import fetch, produce
from lib.production import ADMIN, OneNode, ProductionCluster, deployed
from lib.queues import Worker, queues_of, serve_http_queues
from lib.rest import Rest
from lib.wire import framed, request_header

TRAIL, MARKS = "trail", "marks"
# `queues_of` numbers its topics through the whole run.
QUEUES = [f"tasks-{number}" for number in range(1000)]
LISTED = [TRAIL, MARKS, capture.TOPIC, "kafka", "replicated", "rest", "browsed", "flooded", *QUEUES]
LOG_RANGE = 76


@pytest.fixture(scope="module")
def cluster(tmp_path_factory) -> Iterator[ProductionCluster]:
    settings = {"hanzo.audit.topic": TRAIL, "hanzo.audit.access.topics": ",".join(LISTED)}
    cluster = ProductionCluster(tmp_path_factory.mktemp("cluster"), settings)
    serve_http_queues(cluster)
    capture.enable_capture(cluster)
    with deployed(cluster):
        cluster.start()
        cluster.create_topic(MARKS)
        yield cluster


def trail(cluster: ProductionCluster) -> list[dict]:
    return [json.loads(line) for line in cluster.run("consume", TRAIL, "--from-beginning", "--exit-at-end").stdout.splitlines()]


def events(cluster: ProductionCluster, topic: str) -> list[dict]:
    """Every event so far about access to the topic. A broker's events are in order, so each one gets a mark."""
    marks = {number: uuid.uuid4().int % 10**15 for number in cluster.running()}
    for number, mark in marks.items():
        console_of(cluster).at(number).api().get(f"/topics/{MARKS}/messages?from={mark}")

    def complete() -> list[dict]:
        found = trail(cluster)
        return found if all(f"from={mark}" in str(found) for mark in marks.values()) else []

    found = wait_for(complete, SECONDS, "the marks are in the audit topic", every=0.2)
    return [event for event in found if event.get("name") == topic and event["event"] != "denied"]


def accesses(cluster: ProductionCluster, topic: str) -> list[tuple[str, str, str]]:
    found = [event for event in events(cluster, topic) if event["event"] == "accessed"]
    return sorted((event["principal"].removeprefix("User:"), event["operation"], event["listener"]) for event in found)


def user_with(cluster: ProductionCluster, topic: str, operation: str, *flags: str) -> str:
    user = cluster.new_user()
    cluster.allow(user, "--topic", topic, "--operation", operation, *flags)
    return user


def test_each_reader_and_writer_is_logged_once(cluster):
    for topic in ("kafka", "unlisted"):
        cluster.create_topic(topic)
    writer = user_with(cluster, "kafka", "Write", "--topic", "unlisted")
    reader = user_with(cluster, "kafka", "Read", "--topic", "unlisted")
    stranger = cluster.new_user()

    for topic in ("kafka", "unlisted") * 3:
        leader = cluster.leader_of(topic)
        with cluster.connect(leader, writer) as connection:
            assert produce(connection, topic, Batch([b"alice@example.com"]).encode()).error_code == 0
        with cluster.connect(leader, reader) as connection:
            assert fetch(connection, topic, 0).records
        with cluster.connect(leader, stranger) as connection:
            assert fetch(connection, topic, 0).error_code != 0
            assert produce(connection, topic, Batch([b"forged"]).encode()).error_code != 0

    # The followers have fetched every record too.
    assert accesses(cluster, "kafka") == sorted([(writer, "WRITE", "CLIENTS"), (reader, "READ", "CLIENTS")])
    assert events(cluster, "unlisted") == []
    assert all(event["from"].startswith("127.0.0.1:") for event in events(cluster, "kafka"))
    log = "\n".join(cluster.brokers[cluster.leader_of("kafka")].log_lines())
    assert f"audit: accessed principal=User:{reader} from=127.0.0.1:" in log
    assert "listener=CLIENTS operation=READ resource=TOPIC name=kafka" in log


def test_a_client_that_acts_as_a_broker_is_logged(cluster):
    cluster.create_topic("replicated", avoid=4)
    append(cluster, "replicated", 0, [b"value"])
    leader = cluster.leader_of("replicated")
    impostor, repairer, late = cluster.new_user(), cluster.new_user(), user_with(cluster, "*", "Read")
    for user in (impostor, repairer):
        cluster.allow(user, "--cluster", "--operation", "ClusterAction")
    row = {"partition": 0, "current_leader_epoch": -1, "fetch_offset": 1, "last_fetched_epoch": -1, "partition_max_bytes": 1000}
    topics = [{"topic": "replicated", "partitions": [row]}]

    with cluster.connect(leader, impostor) as connection:
        connection.ask("Fetch", 12, replica_id=leader % 3 + 1, max_wait_ms=0, session_epoch=-1, topics=topics)

    with cluster.connect() as connection:
        topic_id = connection.ask("Metadata", 12, topics=[{"name": "replicated"}]).topics[0].topic_id
    with cluster.connect(leader, repairer) as connection:
        wanted = {"partition": 0, "offsets": {"start": 0, "end": 1}, "high_watermark": 1, "surveys": False, "is_copy": True}
        content = json.dumps(wanted | {"topic_id": list(topic_id.bytes)}).encode()
        size = len(content) + 1
        body = struct.pack(">iBbBB", 2, 1, LOG_RANGE, size & 127 | 128, size >> 7) + content + b"\0"
        connection.send_raw(framed(request_header(10_000, 0, flexible=True) + body))
        assert b"value" in connection.receive_frame()

    # A topic that joins a fetch session later.
    with cluster.connect(leader, late) as connection:
        other = [{"topic": MARKS, "partitions": [row]}]
        session = connection.ask("Fetch", 12, replica_id=-1, max_wait_ms=0, session_epoch=0, topics=other).session_id
        assert connection.ask("Fetch", 12, replica_id=-1, max_wait_ms=0, session_id=session, session_epoch=1, topics=topics).error_code == 0

    readers = [user for user, operation, _ in accesses(cluster, "replicated") if operation == "READ"]
    assert readers == sorted([impostor, repairer, late])


def test_the_workers_of_a_queue_are_logged(cluster):
    with queues_of(cluster) as make:
        queue = make()
        queue.produce(4)
        by_kafka, by_http = (user_with(cluster, queue.topic, "Read", "--group", queue.name) for _ in range(2))

        # Broker 1 has no replica.
        assert Worker(cluster, queue, by_http, [1]).acquire()
        assert queue.member(user=by_kafka).take()

    found = accesses(cluster, queue.topic)
    assert [access for access in found if access[0] != ADMIN] == sorted([(by_kafka, "READ", "CLIENTS"), (by_http, "READ", "REST")])


def test_rest_and_capture_are_logged(cluster):
    cluster.create_topic("rest", avoid=1)
    cluster.create_topic(capture.TOPIC, avoid=1)
    writer = user_with(cluster, "rest", "Write")
    cluster.allow(capture.USER, "--topic", capture.TOPIC, "--operation", "Write")
    settings = cluster.brokers[1].settings

    headers = cluster.http_headers(writer) | {"Content-Type": "application/vnd.kafka.json.v2+json"}
    assert Rest(settings["hanzo.rest.listener"], headers, cluster.tls).ask("POST", "/topics/rest", {"records": [{"value": 1}]})[0] == 200
    url = settings["hanzo.capture.listener"]
    wait_for(lambda: capture.send(url, [capture.event()], tls=cluster.tls).status == 200, SECONDS, "capture stores an event")

    assert accesses(cluster, "rest") == [(writer, "WRITE", "REST")]
    assert accesses(cluster, capture.TOPIC) == [(capture.USER, "WRITE", "CAPTURE")]


def test_each_search_and_download_is_logged_with_its_user(cluster):
    cluster.create_topic("browsed", avoid=4)
    append(cluster, "browsed", 0, [b"alice@example.com"] * 300)
    user, console = user_with(cluster, "browsed", "Read"), console_of(cluster)
    api, path = console.api(user), "/topics/browsed/messages"

    api.get(f"{path}?text=alice")
    cursor = api.get(f"{path}?text=alice")["cursor"]
    # The next piece of that search, and then another search that only claims to be one.
    api.get(f"{path}?text=alice&cursor={cursor}")
    api.get(f"{path}?text=example&since=1h&cursor={cursor}")
    for query in ("file=csv", "file=csv", f"file=jsonl&cursor={cursor}"):
        assert "alice@example.com" in console.request(f"{path}?{query}", headers=cluster.http_headers(user))[2]
    assert console.api(cluster.new_user()).ask("GET", f"{path}?text=alice")[0] == 403

    found = events(cluster, "browsed")
    browsed = [event for event in found if event["event"] != "accessed"]
    assert [(event["event"], event["what"]) for event in browsed] == [
        ("searched", "partition=all filters=text"),
        ("searched", "partition=all filters=text"),
        ("searched", "partition=all since=1h filters=text"),
        ("downloaded", "partition=all file=csv"),
        ("downloaded", "partition=all file=csv"),
        ("downloaded", "partition=all file=jsonl"),
    ]
    assert {event["principal"] for event in browsed} == {f"User:{user}"}
    assert (user, "READ", "HTTP") in accesses(cluster, "browsed")
    assert "alice" not in json.dumps(found)


def test_reading_the_audit_topic_is_one_event(cluster):
    auditor = user_with(cluster, TRAIL, "Read")
    for _ in range(3):
        events(cluster, TRAIL)
        with cluster.connect(cluster.leader_of(TRAIL), auditor) as connection:
            assert fetch(connection, TRAIL, 0).records

    assert accesses(cluster, TRAIL) == [(ADMIN, "READ", "CLIENTS"), (auditor, "READ", "CLIENTS")]


def test_a_flood_is_counted_and_hides_nothing_else(cluster):
    cluster.create_topic("flooded")
    noisy, quiet = (user_with(cluster, "flooded", "Read") for _ in range(2))
    console, path = console_of(cluster), "/api/v1/topics/flooded/messages"

    def dropped() -> int:
        return int(metric(cluster.scrape(console.broker), "hanzo_audit_access_dropped_total"))

    with closing(http.client.HTTPSConnection(console.node.host, console.node.http_port, context=cluster.tls)) as connection:

        def get(user: str, query: str) -> None:
            connection.request("GET", f"{path}?{query}", headers=cluster.http_headers(user))
            response = connection.getresponse()
            body = response.read()
            assert response.status == 200, body

        searches = 0
        while dropped() == 0:
            assert searches < 5000, "nothing is dropped"
            for _ in range(100):
                get(noisy, "text=x")
            searches += 100
        get(quiet, "text=x")
        get(noisy, "file=csv")

    def counted() -> int:
        return sum(event["events"] for event in trail(cluster) if event["event"] == "left_out" and event["principal"] == f"User:{noisy}")

    wait_for(lambda: counted() == dropped(), SECONDS, "the drops are reported", every=0.5)
    found = [(event["principal"].removeprefix("User:"), event["event"]) for event in events(cluster, "flooded")]
    assert found.count((noisy, "searched")) == searches - dropped()
    assert found.count((quiet, "searched")) == 1
    assert found.count((noisy, "downloaded")) == 1
    assert set(samples(cluster.scrape(), "hanzo_audit_dropped_total")) == {0}


def test_without_an_authorizer_or_an_audit_topic_the_log_has_the_events(tmp_path):
    with deployed(OneNode(tmp_path, {"hanzo.audit.access.topics": "kafka"})) as node:
        node.start()
        append(node, node.create_topic("kafka"), 0, [b"value"])
        row = {"partition": 0, "current_leader_epoch": -1, "fetch_offset": 0, "last_fetched_epoch": -1, "partition_max_bytes": 1000}
        with node.connect() as connection:
            connection.ask("Fetch", 12, replica_id=7, max_wait_ms=0, session_epoch=-1, topics=[{"topic": "kafka", "partitions": [row]}])
        node.stop()

        lines = [line for line in node.brokers[1].log_lines() if "audit: accessed principal=User:ANONYMOUS" in line]
        assert [line.split("operation=")[1] for line in lines] == ["WRITE resource=TOPIC name=kafka", "READ resource=TOPIC name=kafka"]


def test_a_pattern_is_refused(tmp_path):
    command = [str(release_binary()), "server", "--check", "--data-dir", str(tmp_path), "--set", "hanzo.audit.access.topics=audit_*"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=SECONDS, check=False)

    assert done.returncode != 0
    assert "give topic names, separated by commas, and no patterns" in done.stderr
