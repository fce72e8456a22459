"""Brokers append dead letters and read schemas with ClusterAction alone, and outside client quotas."""

from lib.batch import Batch
from lib.broker import wait_for
from lib.console import console_of
from lib.console_cluster import SECONDS, append, place
from lib.produce import fetch

UNKNOWN_TOPIC_OR_PARTITION = 3


def test_a_fetch_error_is_counted_without_a_quota(production):
    user = production.new_user()
    production.allow(user, "--operation", "read", "--topic", "missing")
    with production.connect(1, user) as connection:
        assert fetch(connection, "missing", 0).error_code == UNKNOWN_TOPIC_OR_PARTITION

    def errors() -> list[int]:
        rows = [row for row in console_of(production).api().get("/clients")["rows"] if row["user"] == f"User:{user}"]
        return [use["errors"] for row in rows for use in row["apis"] if use["name"] == "Fetch"]

    wait_for(lambda: errors() == [1], SECONDS, errors)


def test_a_broker_without_schemas_or_dead_letters_validates_under_default_quotas(production):
    outsider = production.registry_broker()
    others = [number for number in production.brokers if number != outsider]
    place(production, "letters", [others])
    config = {"hanzo.validation": "dead_letter", "hanzo.dead.letter.topic": "letters"}
    topic = place(production, "usage", [[outsider, *others[:2]]], config)
    # At this rate, each of the dead letters and schemas below would take hours.
    for entity, rate in ((("--entity-name", "admin"), 10**9), (("--entity-default",), 10)):
        quotas = f"producer_byte_rate={rate},consumer_byte_rate={rate}"
        production.command("kafka-configs", "--alter", "--entity-type", "users", *entity, "--add-config", quotas)
    production.sync()
    rest = production.rest(broker=outsider)
    for number in range(10):
        subject = "usage-value" if number == 0 else f"other-{number}"
        schema_id = rest.register(subject, {"type": "object", "description": str(number) * 100_000})
        assert rest.get(f"/subjects/{subject}/versions/latest")["id"] == schema_id
        append(production, topic, 0, Batch([b"{}", b"x" * 100_000]))
    with production.connect(others[0]) as connection:
        assert fetch(connection, "letters", 0).high_watermark == 10
    assert "healthy" in production.command("cluster", "status", "--check", "--wait", "60s")
