"""The standard's six topics with their producers and groups, as config/topics.yaml and config/services.yaml declare them."""

import json
import random
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from .brokers import CPUS, pin
from .clients import BUILD, EVENT_BYTES, EVENTS, ROOT, is_stale
from .target import UNLIMITED, Rows, Run, Target

ONE_CPU = frozenset({min(CPUS)})


@dataclass(frozen=True)
class Topic:
    partitions: int
    rate: int
    producer: str
    event_type: str
    # The members of each group.
    groups: dict[str, int]


TOPICS = {
    "events_plugin_ingestion": Topic(16, 3000, "insights-capture", "insights.event.captured", {"analytics-ingest": 4}),
    "llm_usage": Topic(8, 1000, "llm-gateway", "llm.usage.completed", {"billing-agg": 2, "llm-metrics": 2}),
    "billing_events": Topic(4, 200, "billing-aggregator", "billing.usage.added", {}),
    "audit_log": Topic(4, 200, "iam-service", "iam.auth.login_success", {"audit-archive": 1}),
    "agent_rpc_metering": Topic(8, 590, "bot-gateway", "agent.rpc.metered", {"rpc-billing": 2}),
    "dead_letter": Topic(1, 10, "analytics-ingest", "stream.event.failed", {"dead-letter-monitor": 1}),
}
GROUP_USERS = {group: group for topic in TOPICS.values() for group in topic.groups}
GROUP_USERS |= {"billing-agg": "billing-aggregator", "audit-archive": "audit-archiver"}
USERS = sorted({*GROUP_USERS.values(), *(topic.producer for topic in TOPICS.values())})


def envelope(event_type: str, number: int, source: random.Random) -> str:
    """Has the required fields of every event type. rdkafka_load.c relies on the position and width of `id` and `team_id`."""
    key = f"key-{number:04}"
    data: dict[str, object] = {"event": "$pageview", "distinct_id": key, "user_id": key, "organization_id": key, "billable": True}
    data |= {"agent_id": key, "method": "eth_call", "units": 1, "request_id": source.randbytes(8).hex(), "model": "zen-72b"}
    data |= {"prompt_tokens": number, "completion_tokens": 100, "total_tokens": number + 100, "cost_usd": 0.002}
    data["properties"] = {f"property_{field:02}": source.randbytes(8).hex() for field in range(14)}
    event = {"id": "0" * 16, "team_id": key, "org_id": key, "schema": "hanzo.stream.v1", "type": event_type, "source": "benchmark"}
    text = json.dumps({**event, "timestamp": "2026-01-26T10:30:00Z", "data": data}, separators=(",", ":"))
    assert len(text) <= EVENT_BYTES
    return text.ljust(EVENT_BYTES)


def envelopes_file(event_type: str) -> Path:
    path, source = BUILD / event_type, random.Random(0)
    if is_stale(path, Path(__file__)):
        path.write_text("".join(envelope(event_type, number, source) for number in range(EVENTS)))
    return path


def on_other_cpus(target: Target, arguments: list[str]) -> Run:
    client = target.rdkafka(*arguments)

    def run(seconds: float) -> Rows:
        pin(client.process.pid, CPUS - ONE_CPU or CPUS)
        return {"": target.brokers.measure(partial(client.run, seconds, UNLIMITED))}

    return run


def topology(target: Target) -> Run:
    """Without authentication or validation."""
    arguments = []
    for prefix, topic in TOPICS.items():
        name = target.brokers.topic(topic.partitions, prefix)
        arguments += [f"produce,{name},{topic.partitions},{topic.rate}", *(f"group,{name},{size},1" for size in topic.groups.values())]
    return on_other_cpus(target, arguments)


def as_shipped(target: Target) -> Run:
    """Each service has its own user and the catalog's ACLs. Kafka gets the topics without their schemas."""
    brokers, arguments = target.brokers, []
    if brokers.binary:
        brokers.admin("apply", ROOT / "config" / "topics.yaml", "--only", "schemas,topics", "--registry", f"http://{brokers.registry}")
    else:
        for name, topic in TOPICS.items():
            brokers.admin("topics", "create", name, "--partitions", topic.partitions)
    for catalog in ("topics.yaml", "services.yaml"):
        brokers.admin("apply", ROOT / "config" / catalog, "--only", "acls", "--yes")
    for name, topic in TOPICS.items():
        arguments += [f"@{envelopes_file(topic.event_type)}", f"sasl.username={topic.producer}"]
        arguments += [f"produce,{name},{topic.partitions},{topic.rate}"]
        for group, members in topic.groups.items():
            arguments += [f"sasl.username={GROUP_USERS[group]}", f"group.id={group}", f"group,{name},{members},1"]
    return on_other_cpus(target, arguments)
