"""Client telemetry (KIP-714) with bare requests. To record Apache Kafka's responses again:

UPDATE_DECISIONS=1 tests/run --kafka wire -- -k test_telemetry.py
"""

import gzip
import math
import urllib.request
import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from lib.broker import wait_for
from lib.kafka_recording import compare_with_kafka
from lib.metrics import metric, samples
from lib.otlp import delta, gauge, payload, push, subscribe
from lib.router import error_name
from lib.wire import Connection

BYTES_MAX = 500_000
BROKER_SETTINGS = {"telemetry.max.bytes": str(BYTES_MAX), "hanzo.memory.bytes": str(64 << 20)}
GZIP = 1


def get(connection: Connection, instance=None):
    return connection.ask("GetTelemetrySubscriptions", 0, **({"client_instance_id": instance.client_instance_id} if instance else {}))


def steps(connection: Connection) -> Iterator[tuple[str, object]]:
    yield "no subscription", (early := get(connection))
    for match in ("client_id", "colour=red", "client_id=["):
        yield f"match {match}", subscribe(connection, "a", match=match)
    assert subscribe(connection, "a", metrics="other.", match="client_id=wire") == "NONE"
    assert subscribe(connection, "b", metrics="b.", interval_ms="250000", match="client_id=wire-.*,client_source_port=[0-9]+") == "NONE"
    assert subscribe(connection, "c", metrics="c.,b.", interval_ms="280000") == "NONE"
    wait_for(lambda: "c." in get(connection).requested_metrics, 60, "the subscriptions")
    yield "push for a changed subscription", push(connection, early)
    yield "request after that", (instance := get(connection, early))
    assert instance.client_instance_id == early.client_instance_id
    yield "early request", get(connection, instance)
    instance = get(connection)
    yield "first push", push(connection, instance, payload(gauge("b.size", 1)))
    yield "early push", push(connection, instance)
    yield "terminating push", push(connection, instance, terminating=True)
    yield "push after that", push(connection, instance)
    for step, fields in (
        ("zero id", {"client_instance_id": uuid.UUID(int=0)}),
        ("another instance's subscription id", {"client_instance_id": uuid.uuid4()}),
        ("unknown codec", {"compression_type": 9}),
        ("too large", {"metrics": bytes(BYTES_MAX + 1)}),
        ("too large after decompression", {"compression_type": GZIP, "metrics": gzip.compress(bytes(BYTES_MAX + 1))}),
        ("not gzip", {"compression_type": GZIP, "metrics": b"nonsense"}),
        ("empty", {"compression_type": GZIP}),
    ):
        yield step, push(connection, get(connection), **fields)
    assert subscribe(connection, "a", metrics="*") == "NONE"
    wait_for(lambda: "*" in get(connection).requested_metrics, 60, "the subscription")
    yield "all metrics", get(connection)


def summary(response) -> str:
    if isinstance(response, str):
        return response
    if response.error_code or not hasattr(response, "requested_metrics"):
        return error_name(response.error_code)
    names = ("push_interval_ms", "accepted_compression_types", "telemetry_max_bytes", "delta_temporality")
    return " ".join([str(sorted(response.requested_metrics)), *(f"{name}={getattr(response, name)}" for name in names)])


@pytest.fixture(autouse=True)
def _unsubscribe(connection):
    yield
    for name in "abc":
        assert subscribe(connection, name) == "NONE"


@pytest.fixture
def scrape(request, broker, connection):
    """Subscribes to the metrics that begin with `app.`."""
    if request.config.getoption("--kafka"):
        pytest.skip("Apache Kafka leaves this to a plugin")
    assert subscribe(connection, "a", metrics="app.") == "NONE"

    def text() -> str:
        with urllib.request.urlopen(f"http://127.0.0.1:{broker.http_port}/metrics", timeout=60) as response:
            return response.read().decode()

    return text


def test_responses_are_those_of_kafka(request, connection):
    lines = [f"{step} | {summary(response)}" for step, response in steps(connection)]
    compare_with_kafka(request, Path(__file__).with_name("telemetry.txt"), lines)


def test_the_apis_are_advertised_while_a_subscription_exists(connection, scrape):
    def advertised() -> set[int]:
        return {row.api_key for row in connection.ask("ApiVersions", 0).api_keys} & {71, 72}

    assert push(connection, get(connection), payload(gauge("app.size", 1))).error_code == 0
    assert (advertised(), metric(scrape(), "hanzo_client_metric_instances")) == ({71, 72}, 1)
    assert subscribe(connection, "a") == "NONE"
    assert (advertised(), metric(scrape(), "hanzo_client_metric_instances")) == (set(), 0)


def test_deltas_add_up_and_gauges_are_replaced(connection, scrape):
    instance = get(connection)
    first = payload(delta("app.sent", 3), delta("app.idle", 1), gauge("app.size", 9, {"node.id": "1"}), gauge("app.gone", 1))
    assert push(connection, instance, gzip.compress(first), compression_type=GZIP).error_code == 0
    second = payload(delta("app.sent", 4), gauge("app.size", 2.5, {"node.id": "1"}), gauge("app.average", math.nan))
    assert push(connection, instance, second, terminating=True).error_code == 0
    text = scrape()
    assert [metric(text, "hanzo_client_metric_total", name=name, client_id="wire-test") for name in ("app.sent", "app.idle")] == [7, 1]
    assert samples(text, "hanzo_client_metric_value") == samples(text, "hanzo_client_metric_value", tag_node_id="1") == [2.5]


def test_a_truncated_payload_is_rejected_whole(connection, scrape):
    whole = payload(gauge("app.first", 1)) + payload(gauge("app.size", 1, {"key": "value"}))
    for cut in range(1, 30):
        assert error_name(push(connection, get(connection), whole[:-cut]).error_code) == "INVALID_RECORD"
    assert metric(scrape(), "hanzo_client_metric_instances") == 0


def test_series_and_their_memory_are_bounded(connection, scrape):
    before = metric(scrape(), "hanzo_client_metric_dropped_points_total")
    unwanted = [gauge("other.size", 1), gauge("app." * 65, 1), gauge("app.\n", 1), gauge("app.wide", 1, dict.fromkeys("abcdefghi", "x"))]
    many = payload(*unwanted, *(gauge("app.size", 1, {"name": f"{number:0250}"}) for number in range(1010)))
    assert push(connection, get(connection), many).error_code == 0
    text = scrape()
    assert len(samples(text, "hanzo_client_metric_value", name="app.size")) == 1000
    assert metric(text, "hanzo_client_metric_dropped_points_total") - before == 14
    # They may take 2 MiB here.
    for _ in range(7):
        assert push(connection, get(connection), many).error_code == 0
    assert 4000 < len(samples(scrape(), "hanzo_client_metric_value")) < 5000
