"""Every broker's console shows the whole cluster, with TLS, SASL, ACLs and a broker down, and says what it lacks."""

import json
import struct
import time
from collections.abc import Callable

import pytest
from confluent_kafka import Consumer
from jsonschema import Draft202012Validator

from lib.batch import Batch
from lib.broker import wait_for
from lib.console import console_of
from lib.console_cluster import DOWN, SECONDS, STRANDED, UP, api, append, commit, logged_in, place, take_down
from lib.produce import produce
from lib.production import ADMIN
from lib.router import Partition, Router
from lib.transactional import TransactionalProducer
from lib.wire import framed, request_header

pytestmark = pytest.mark.timeout(600)
BROKER_SETTINGS = {"group.initial.rebalance.delay.ms": "0", "transaction.state.log.num.partitions": "4"}
FORWARDED_REQUEST, FORWARDED_QUERY = 72, 73
UNKNOWN_SERVER_ERROR, NOT_ENOUGH_REPLICAS, CLUSTER_AUTHORIZATION_FAILED = -1, 19, 31
# Partitions 0 to 2 with one replica each, none of them on the broker that is down.
SPREAD = [[broker] for broker in UP]


def expect(cluster, path: str, view: Callable, expected, user: str = ADMIN, brokers=UP) -> None:
    """Waits until `view` of this path's JSON is as expected on each broker."""
    for broker in brokers:
        last = []

        def is_expected(broker=broker, last=last) -> bool:
            status, body = api(cluster, broker, user).ask("GET", path)
            last[:] = [view(body) if status == 200 else status, body]
            return last[0] == expected

        wait_for(is_expected, SECONDS, lambda broker=broker, last=last: f"{path} on broker {broker} is {expected}: {last}", every=0.2)


def fields(*names: str) -> Callable:
    return lambda body: tuple(body[name] for name in names)


def missing(body: dict) -> list[str]:
    return [part["what"] for part in body["missing"]]


def outages(body: dict) -> str:
    return " ".join(problem["what"] for problem in body["problems"] if problem["is_outage"])


def test_a_topic_with_one_replica_is_complete_on_every_broker(degraded):
    place(degraded, "spread", SPREAD)
    for partition in range(3):
        append(degraded, "spread", partition, [b"x"] * 100 * (partition + 1))
    expect(degraded, "/topics/spread", fields("records", "unknown_partitions", "missing"), (600, 0, []))
    expect(
        degraded,
        "/topics/spread",
        lambda body: [partition["log"] and partition["log"]["end"] for partition in body["partition_list"]],
        [100, 200, 300],
    )
    expect(degraded, "/topics?q=spread", lambda body: [(row["records"], row["bytes"] > 600) for row in body["rows"]], [(600, True)])
    expect(
        degraded,
        "/history?topic=spread",
        lambda body: ([track["name"] for track in body["tracks"]], missing(body)),
        (["records_in_per_second"], []),
    )


def test_an_offline_partition_is_named_as_missing(degraded):
    said = [f"Records, sizes and rates are missing for {STRANDED}-2: no leader."]
    expect(
        degraded,
        f"/topics/{STRANDED}",
        lambda body: (*fields("records", "offline", "unknown_partitions")(body), missing(body)),
        (30, 1, 1, said),
    )
    commit(degraded, "stranded-readers", STRANDED, dict.fromkeys(range(4), 4))
    said = [f"The lag is unknown for {STRANDED}-2: no leader."]
    expect(degraded, "/groups/stranded-readers", lambda body: (body["lag"], body["unknown_partitions"], missing(body)), (18, 1, said))
    expect(degraded, "/overview", lambda body: (body["brokers_down"], f"offline: {STRANDED}-2" in outages(body)), ([DOWN], True))
    expect(
        degraded,
        "/cluster",
        lambda body: [(row["is_up"], row["is_fenced"]) for row in body["brokers"]],
        [(n != DOWN, n == DOWN) for n in range(1, 5)],
    )
    expect(
        degraded,
        "/cluster",
        lambda body: ([found["broker"] for found in body["log_dirs"]], [part["broker"] for part in body["missing"]]),
        (list(UP), [DOWN]),
    )


def test_groups_are_found_on_every_broker(degraded, long_run):
    place(degraded, "consumed", SPREAD)
    for partition in range(3):
        append(degraded, "consumed", partition, [b"x"] * 10)
    groups = [f"team-{number}" for number in range(8)]
    assert len({degraded.coordinator(group) for group in groups}) > 1
    for number, group in enumerate(groups):
        commit(degraded, group, "consumed", dict.fromkeys(range(3), number))
    lags = {group: 3 * (10 - number) for number, group in enumerate(groups)}
    expect(degraded, "/groups?q=team-", lambda body: {row["group"]: row["lag"] for row in body["rows"]}, lags)
    expect(degraded, "/topics/consumed", lambda body: {row["group"]: row["lag"] for row in body["readers"]}, lags)
    expect(degraded, "/find?q=team-", fields("groups", "missing"), (groups, []))
    expect(degraded, "/groups/nobody", fields(), 404)
    if long_run:  # A busy broker samples its groups rarely.
        expect(degraded, "/history?group=team-0", lambda body: [track["values"][-1] for track in body["tracks"]][:1], [30])

    consumer = Consumer({**degraded.client(), "group.id": "live", "client.id": "reader", "enable.auto.commit": False, "log_level": 0})
    try:
        consumer.subscribe(["consumed"])
        wait_for(lambda: consumer.poll(0.1) or consumer.assignment(), SECONDS, "the member has its partitions")

        def view(body: dict):
            return [member["client_id"] for member in body["members"]], [(row["committed"], row["end"]) for row in body["positions"]]

        expect(degraded, "/groups/live", view, (["reader"], [(None, 10)] * 3))
        assert "is caught up" not in console_of(degraded).request("/groups/live")[2]
    finally:
        consumer.close()


def test_other_brokers_report_only_what_the_user_may_see(degraded):
    user = degraded.new_user()
    for topic in ("public", "secret"):
        place(degraded, topic, SPREAD)
        append(degraded, topic, 2, [b"x"] * 5)
        for group in ("open-group", "closed-group"):
            commit(degraded, group, topic, {2: 1})
    expect(degraded, "/overview", lambda body: body["bytes_in"] > 0, True, brokers=[4])
    expect(degraded, "/overview", fields("messages_in", "bytes_in", "bytes_out"), (0, 0, 0), user, brokers=[4])
    degraded.allow(user, "--operation", "describe", "--topic", "public", "--group", "open-group")
    expect(degraded, "/topics", lambda body: [(row["name"], row["records"]) for row in body["rows"]], [("public", 5)], user)
    expect(degraded, "/groups", lambda body: [(row["group"], row["lag"]) for row in body["rows"]], [("open-group", 4)], user)
    expect(degraded, "/overview", fields("log_dirs", "topics", "groups"), ([], 1, 1), user)
    for path in ("/overview", "/topics/public", "/groups/open-group", "/find?q=e", "/dead-letters", "/transactions"):
        shown = json.dumps(api(degraded, 4, user).get(path))
        assert not [name for name in ("secret", "closed-group", STRANDED) if name in shown], (path, shown)


def node_message(cluster, user: str, kind: int, content: bytes) -> tuple[int, bytes]:
    """The error code, and the rest of the response."""
    size = len(content) + 1
    assert 128 <= size < 1 << 14, "its size takes two bytes"
    body = struct.pack(">iBbBB", 2, 1, kind, size & 127 | 128, size >> 7) + content + b"\0"
    with cluster.connect(1, user) as connection:
        connection.send_raw(framed(request_header(10_000, 0, flexible=True) + body))
        response = connection.receive_frame()
    return struct.unpack_from(">h", response, 5)[0], response[7:]


def envelope(user: str, address: str, request: bytes) -> bytes:
    caller = {"principal": f"User:{user}", "address": f"{address}:4711", "listener": "HTTP", "metadata_offset": 0}
    return json.dumps(caller).encode().ljust(128) + b"\n" + request


@pytest.mark.parametrize(
    ("kind", "inner"),
    # Metadata v1 for all topics, and a query for all topics.
    [(FORWARDED_REQUEST, request_header(3, 1) + struct.pack(">i", -1)), (FORWARDED_QUERY, b'{"topics": "All"}')],
    ids=["request", "query"],
)
def test_a_forwarded_identity_needs_cluster_action_and_is_authorized(degraded, kind, inner):
    peer, user = degraded.new_user(), degraded.new_user()
    error, response = node_message(degraded, peer, kind, envelope(ADMIN, "127.0.0.1", inner))
    assert error == CLUSTER_AUTHORIZATION_FAILED and STRANDED.encode() not in response

    degraded.allow(peer, "--operation", "cluster-action", "--cluster")
    degraded.allow(user, "--operation", "describe", "--topic", STRANDED, "--host", "127.0.0.9")
    for name, address, sees in [(user, "127.0.0.9", True), (user, "127.0.0.1", False), (peer, "127.0.0.9", False)]:
        error, response = node_message(degraded, peer, kind, envelope(name, address, inner))
        assert (error, STRANDED.encode() in response) == (0, sees), (name, address)
    for malformed in (b"x" * 200, envelope(user, "nowhere", inner), envelope(user, "127.0.0.9", b"\xff")):
        assert node_message(degraded, peer, kind, malformed)[0] == UNKNOWN_SERVER_ERROR


def test_a_partition_under_min_isr_is_an_outage(degraded):
    place(degraded, "strict", [[1, DOWN]], {"min.insync.replicas": "2"})

    def is_rejected() -> bool:
        with degraded.connect(1) as connection:
            return produce(connection, "strict", Batch([b"x"]).encode()).error_code == NOT_ENOUGH_REPLICAS

    wait_for(is_rejected, SECONDS, "producers get NOT_ENOUGH_REPLICAS")
    expect(degraded, "/topics/strict", fields("under_min_isr", "offline"), (1, 0))
    # This user sees no offline partition.
    user = degraded.new_user()
    degraded.allow(user, "--operation", "describe", "--topic", "strict")
    expect(degraded, "/overview", lambda body: "under min ISR" in outages(body) and "strict-0" in outages(body), True, user)


def test_dead_letters_are_counted_and_replayed_on_any_broker(degraded):
    rest = degraded.rest(broker=4)
    rest.register("validated-value", {"type": "object", "required": ["id"]})
    place(degraded, "validated.dlq", [[2]])
    place(degraded, "validated", [[1]], {"hanzo.validation": "dead_letter", "hanzo.dead.letter.topic": "validated.dlq"})
    wait_for(
        lambda: degraded.rest(broker=1).ask("GET", "/subjects/validated-value/versions")[0] == 200, SECONDS, "the leader has the schema"
    )
    append(degraded, "validated", 0, [b"{}", b'{"id": 1}', b"{}"])
    expect(
        degraded, "/dead-letters?q=validated", lambda body: [(row["records"], row["sources"]) for row in body["rows"]], [(2, ["validated"])]
    )
    expect(degraded, "/dead-letters/validated.dlq", lambda body: [reason["letters"] for reason in body["reasons"]], [2])
    expect(degraded, "/topics/validated", lambda body: (body["misfits"], len(body["last_misfits"])), (2, 2))
    # A few invalid records are a note, not a problem.
    expect(
        degraded,
        "/overview",
        lambda body: ["for validated failed" in json.dumps(body[key]) for key in ("notes", "problems")],
        [True, False],
    )

    degraded.command("configs", "alter", "--topic", "validated", "--set", "hanzo.validation=off")
    user = degraded.new_user()
    degraded.allow(user, "--operation", "read", "--topic", "validated.dlq")
    status, refused = api(degraded, 4, user).ask("POST", "/dead-letters/validated.dlq/replay", {"execute": True})
    assert status >= 400 and "AUTHORIZATION_FAILED" in refused["error"], refused
    status, effect = api(degraded, 4).ask("POST", "/dead-letters/validated.dlq/replay", {"execute": True})
    assert status == 200 and "Replayed 2 of 2 dead letters." in effect["says"], effect
    # The first batch keeps its three offsets.
    expect(degraded, "/topics/validated", fields("records"), (3 + 2,))


def test_dead_letters_in_an_offline_partition_are_missing_and_stop_a_replay(degraded):
    expect(
        degraded,
        f"/dead-letters/{STRANDED}",
        lambda body: (body["records"], missing(body)),
        (30, [f"Dead letters are missing from {STRANDED}-2: no leader."]),
    )
    status, refused = api(degraded, 1).ask("POST", f"/dead-letters/{STRANDED}/replay", {"execute": True})
    assert status == 503 and "Nothing is replayed" in refused["error"], refused


def test_open_transactions_are_listed_on_every_broker(degraded):
    place(degraded, "ledger", [[1, 2, 4]])
    with Router(degraded.connect, list(UP)) as router:
        router.create_internal_topics()
        producers = [TransactionalProducer(router, f"payments-{number}", 600_000) for number in range(4)]
        for producer in producers:
            producer.must(producer.init)
            producer.must(producer.produce, Partition("ledger", 0), b"x")

        def view(body: dict):
            return sorted((row["transactional_id"] or "", row["state"] or "", row["partitions"]) for row in body["rows"]), missing(body)

        expect(degraded, "/transactions", view, ([(f"payments-{number}", "Ongoing", [["ledger", 0]]) for number in range(4)], []))
        for producer in producers[1:]:
            producer.must(producer.end, True)
        expect(degraded, "/transactions", view, ([("payments-0", "Ongoing", [["ledger", 0]])], []))


def test_partial_results_fit_the_openapi_document_and_their_pages(degraded):
    commit(degraded, "paged", STRANDED, {0: 1, 2: 1})
    rest = api(degraded, 4)
    document = rest.get("")
    names = {"topic": STRANDED, "group": "paged", "letters": STRANDED}
    partial = ["/overview", "/topics", "/topics/{topic}", "/groups", "/groups/{group}", "/cluster", "/dead-letters/{letters}"]
    for path in [*partial, "/transactions"]:
        schema = document["paths"][path]["get"]["responses"]["200"]["content"]["application/json"]["schema"]
        expect(degraded, path.format(**names), lambda body: bool(body["missing"]), path in partial, brokers=[4])
        Draft202012Validator({**schema, "components": document["components"]}).validate(rest.get(path.format(**names)))
    browser = logged_in(degraded, 4)
    try:
        for path in ["/", *partial[1:]]:
            assert "Partial result" in browser.open(path.format(**names)), path
        assert "at least 30" in browser.open("/topics")
        assert browser.open("/").lstrip("✕\n ").startswith("Outage")
        browser.setViewportSize({"width": 360, "height": 800})
        for path in ("/", "/transactions"):
            browser.open(path)
            assert (browser.audit(), browser.overflow() <= 0) == ([], True), path
    finally:
        browser.close()


def test_brokers_that_hang_or_die_without_being_fenced(own_production):
    cluster = own_production({"offsets.topic.replication.factor": "1"})
    cluster.start()
    place(cluster, "orders", [[1], [2], [4]])
    group = next(name for name in (f"group-{number}" for number in range(100)) if cluster.coordinator(name) == 4)
    commit(cluster, group, "orders", {0: 0})
    expect(cluster, "/overview", lambda body: (outages(body), body["missing"], body["groups"]), ("", [], 1), brokers=[1])

    with cluster.frozen(4):
        began = time.monotonic()
        assert 4 in [part["broker"] for part in api(cluster, 1).get("/topics/orders")["missing"]]
        assert time.monotonic() - began < 30
        status, body = api(cluster, 1).ask("GET", f"/groups/{group}")
        assert status == 503 and "coordinator is unavailable" in body["error"], body
        assert [part["broker"] for part in api(cluster, 1).get(f"/history?group={group}")["missing"]] == [4]
        for path in ("/groups", "/find?q=group"):
            assert any("Groups may be missing" in said for said in missing(api(cluster, 1).get(path))), path
    expect(cluster, f"/groups/{group}", fields("missing"), ([],), brokers=[1])

    take_down(cluster, 3)
    cluster.kill(2)
    expect(cluster, "/cluster", lambda body: [row["id"] for row in body["brokers"] if not row["is_up"]], [2, 3], brokers=[1, 4])
    expect(
        cluster,
        "/overview",
        lambda body: (body["brokers_down"], body["quorum_leader"], "quorum" in outages(body)),
        ([2, 3], None, True),
        brokers=[1, 4],
    )
