"""Broker pages, the cluster's charts and the topic list, on the production cluster with a broker down."""

from contextlib import closing

import pytest

from lib import capture
from lib.broker import wait_for
from lib.console import check_layout, console_of
from lib.console_cluster import DOWN, SECONDS, STRANDED, UP, api, append, commit, logged_in, place, take_down
from lib.production import ADMIN, password

pytestmark = pytest.mark.timeout(600)
BROKER_SETTINGS = capture.SETTINGS | {"log.retention.hours": "720"}
DAY = 86_400_000
GROUPS = [f"team-{number}" for number in range(8)]


@pytest.fixture(scope="module")
def cluster(shared_production):
    cluster = shared_production
    cluster.rest().register("orders-value", {"type": "object"})
    place(cluster, "orders", [[1, 2, DOWN]], {"retention.ms": str(14 * DAY)})
    place(cluster, "customers", [[2, 1]], {"cleanup.policy": "compact"})
    place(cluster, STRANDED, [[DOWN], [1], [4]])
    append(cluster, "orders", 0, [b"x"] * 10)
    for number, group in enumerate(GROUPS):
        commit(cluster, group, "orders", {0: number})
    commit(cluster, GROUPS[0], "customers", {0: 0})
    take_down(cluster, DOWN)
    cluster.sync()
    return cluster


@pytest.fixture(scope="module")
def browser(cluster):
    with closing(logged_in(cluster, 4)) as browser:
        yield browser
        assert browser.troubles() == []


def get(cluster, path: str, is_ready=lambda body: not body["missing"], user: str = ADMIN) -> dict:
    rest = api(cluster, 4, user)
    return wait_for(lambda: is_ready(body := rest.get(path)) and body, SECONDS, lambda: rest.get(path), every=0.2)


def await_text(browser, path: str, *texts: str) -> None:
    browser.open(path)
    wait_for(lambda: all(text in " ".join(browser.text().split()) for text in texts), SECONDS, browser.text)


def test_a_broker_is_described_by_another(cluster, browser):
    broker = get(cluster, "/cluster/brokers/2")
    customers, orders, *internal = broker["partitions"]["rows"]
    assert [(row["topic"], row["state"], row["log"]["end"]) for row in (customers, orders)] == [
        ("customers", "leader", 0),
        ("orders", "in_sync", 10),
    ]
    assert internal and broker["replicas"] == 2 + len(internal)
    assert [(found["broker"], found["path"]) for found in broker["log_dirs"]] == [(2, orders["log"]["log_dir"])]
    values = {entry["name"]: entry["value"] for entry in broker["configuration"] if entry["is_set"]}
    assert (values["node.id"], values["log.retention.hours"]) == ("2", "720")
    assert password(ADMIN) not in str(broker) and password("node") not in str(broker)
    browser.open("/cluster")
    browser.click("a:text-is('Broker 2')")
    browser.waitForURL("**/cluster/brokers/2")
    check_layout(browser, console_of(cluster))


def test_a_dead_broker_is_described_from_the_metadata(cluster, browser):
    broker = api(cluster, 4).get(f"/cluster/brokers/{DOWN}")
    rows = [(row["topic"], row["leader"], row["state"], row["log"]) for row in broker["partitions"]["rows"]]
    assert rows[:2] == [(STRANDED, None, "offline", None), ("orders", 1, "offline", None)]
    assert (broker["is_up"], [part["broker"] for part in broker["missing"]]) == (False, [DOWN])
    assert "it is fenced" in browser.open(f"/cluster/brokers/{DOWN}")
    assert [api(cluster, 4).ask("GET", f"/cluster/brokers/{name}")[0] for name in ("9", "-1", "x")] == [404] * 3


def test_a_broker_page_follows_permissions(cluster):
    user = cluster.new_user()
    assert [api(cluster, 4, user).ask("GET", path)[0] for path in ("/cluster/brokers/2", "/history?broker=2")] == [403, 403]
    cluster.allow(user, "--operation", "Describe", "--cluster", "--topic", "orders")
    broker = get(cluster, "/cluster/brokers/2", user=user)
    assert ([row["topic"] for row in broker["partitions"]["rows"]], broker["configuration"]) == (["orders"], [])


def test_the_topic_list_has_groups_lag_retention_and_replicas(cluster, browser):
    def figures(body: dict) -> list[tuple]:
        return [(row["name"], row["groups"], row["lag"], row["replicas"]) for row in body["rows"]]

    expected = [("customers", 1, 0, 2), ("orders", 8, 10, 3), (STRANDED, 0, 0, 1), ("_schemas", 0, 0, 3)]
    rows = get(cluster, "/topics", lambda body: figures(body) == expected)["rows"]
    assert [row["retention"]["ms"] for row in rows] == [None, 14 * DAY, 30 * DAY, None]
    assert [row["name"] for row in api(cluster, 4).get("/topics?internal=yes&sort=name")["rows"]][3:] == ["__consumer_offsets", "_schemas"]
    await_text(browser, "/topics", "8 10 14 d 1 3", "1 0 compacted 1 2")

    user = cluster.new_user()
    cluster.allow(user, "--operation", "Describe", "--topic", "orders", "--group", GROUPS[3])
    [row] = get(cluster, "/topics", lambda body: figures(body) == [("orders", 1, 7, 3)], user)["rows"]
    assert row["retention"] is None


def test_a_topic_page_lists_the_isr_and_offers_a_harmless_command(cluster, browser, tmp_path):
    assert f"0 of 1; last in sync: {DOWN}" in browser.open(f"/topics/{STRANDED}")
    await_text(browser, "/topics/orders", f"2 of 3 (1, 2); out of sync: {DOWN}")
    done = console_of(cluster).shell(browser.text(".command code:has-text('configs')"), tmp_path)
    assert done.returncode == 0 and "retention.ms" in done.stdout, done
    cluster.sync()
    assert get(cluster, "/topics/orders")["retention"]["ms"] == 14 * DAY


def test_the_overview_has_one_line_about_capture(cluster):
    expected = ["Capture runs on brokers 1, 2, 4; their pages count the events."]
    get(cluster, "/overview", lambda body: [note for note in body["notes"] if "capture" in note.lower()] == expected)
    assert "broker 1 captures events on" in str(get(cluster, "/cluster/brokers/1")["notes"])


def test_charts_cover_the_cluster_and_name_the_missing_broker(cluster, browser):
    def latest(query: str, name: str = "records_in_per_second") -> float:
        tracks = api(cluster, 4).get(f"/history{query}")["tracks"]
        return sum(value or 0 for track in tracks if track["name"] == name for value in track["values"][-1:])

    # Every broker takes its samples at its own time, and one may fall between two requests.
    def are_combined() -> bool:
        for partition in (1, 2):
            append(cluster, STRANDED, partition, [b"x"] * partition)
        rates = {broker: latest(f"?broker={broker}") for broker in UP}
        if not (rates[1] and rates[4] and latest("") == rates[4] and latest("?broker=all") == pytest.approx(sum(rates.values()))):
            return False
        return all(
            latest("?broker=all", name) == combine(latest(f"?broker={broker}", name) for broker in UP)
            for name, combine in [("produce_p99_seconds", max), ("disk_free_bytes", min)]
        )

    wait_for(are_combined, 2 * SECONDS, "the cluster's values are those of its brokers combined", every=0.5)
    await_text(browser, "/", "Produce latency", f"The charted values of broker {DOWN} are missing: it is fenced.")
    assert "Fetch latency" not in browser.text()
    assert "it is not registered" in browser.open("/history?broker=9")
    assert api(cluster, 4).ask("GET", "/history?broker=x")[0] == 400
