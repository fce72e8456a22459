"""Client telemetry (KIP-714) for bare requests: subscriptions, and payloads in OpenTelemetry's protobuf encoding."""

import struct

from lib.batch import uvarint
from lib.router import error_name
from lib.wire import Connection

CLIENT_METRICS_RESOURCE = 16


def subscribe(connection: Connection, name: str, **configs: str) -> str:
    """Replaces the subscription, or deletes it if there are no `configs`. Returns the name of the error."""
    values = {key: configs.get(key.replace(".", "_")) for key in ("metrics", "match", "interval.ms")}
    entries = [{"name": key, "config_operation": int(value is None), "value": value} for key, value in values.items()]
    resource = {"resource_type": CLIENT_METRICS_RESOURCE, "resource_name": name, "configs": entries}
    return error_name(connection.ask("IncrementalAlterConfigs", 1, resources=[resource]).responses[0].error_code)


def push(connection: Connection, instance, metrics: bytes = b"", **fields):
    """`instance` is a response to GetTelemetrySubscriptions."""
    ids = {"client_instance_id": instance.client_instance_id, "subscription_id": instance.subscription_id}
    return connection.ask("PushTelemetry", 0, metrics=metrics, **ids | fields)


def field(number: int, content: bytes) -> bytes:
    return uvarint(number << 3 | 2) + uvarint(len(content)) + content


def _point(value: float, attributes: dict[str, str]) -> bytes:
    pairs = (field(7, field(1, key.encode()) + field(2, field(1, text.encode()))) for key, text in attributes.items())
    return field(1, b"\x21" + struct.pack("<d", value) + b"".join(pairs))


def gauge(name: str, value: float, attributes: dict[str, str] | None = None) -> bytes:
    return field(1, name.encode()) + field(5, _point(value, attributes or {}))


def delta(name: str, value: float) -> bytes:
    """A monotonic sum with delta temporality."""
    return field(1, name.encode()) + field(7, _point(value, {}) + b"\x10\x01\x18\x01")


def payload(*metrics: bytes) -> bytes:
    return field(1, field(2, b"".join(field(2, metric) for metric in metrics)))
