"""The platform's data flow as one test: every event that a service writes is counted once at its end, or is a dead letter with its reason.

The gateway, the model gateway, IAM and insights write, each now and then something malformed; the billing aggregator adds usage up, with
a login of its own; a consumer fills PostgreSQL; somebody watches the dead letters. Twice meanwhile a broker is killed: the
only one, or in the production cluster the leaders of the dead letters and of the schemas.
"""

import json
import os
import subprocess
import threading
import time
from collections import Counter

import pytest
from confluent_kafka import Consumer, Producer

from lib.broker import REPOSITORY, TOOLS, wait_for
from lib.events import Generator
from lib.ports import free_port
from lib.postgres import Postgres
from lib.production import password
from lib.workload import NO_REBOOTSTRAP

# Topic, the user who writes it, how many events.
WRITERS = [("llm_usage", "llm-gateway", 3000), ("events_plugin_ingestion", "insights-capture", 3000), ("audit_log", "iam-service", 600)]
USERS = ["llm-gateway", "insights-capture", "iam-service", "billing-aggregator", "analytics-ingest", "audit-archiver"]
GATEWAY_REQUESTS, MALFORMED_EVERY = 3000, 50
GATEWAY_TOPIC = "usage-events"


def login(deployment, user: str) -> dict[str, str]:
    addresses = ",".join(broker.address("CLIENTS") for broker in deployment.brokers.values())
    return {
        "security.protocol": "SASL_PLAINTEXT", **deployment.client(), "bootstrap.servers": addresses, "sasl.mechanism": "SCRAM-SHA-256",
        "sasl.username": user, "sasl.password": password(user), "client.id": user, "reconnect.backoff.max.ms": "500",
        **NO_REBOOTSTRAP,
    }  # fmt: skip


def spoil(event: dict, number: int) -> bytes:
    """One of the ways in which services get it wrong."""
    if number % 3 == 0:
        return json.dumps(event).encode()[:-7]
    if number % 3 == 1:
        return json.dumps({name: value for name, value in event.items() if name != "id"}).encode()
    return json.dumps({**event, "data": "none"}).encode()


class Flow:
    """What was written, and what arrived."""

    def __init__(self, deployment):
        self.deployment = deployment
        self.good: dict[str, set[str]] = {topic: set() for topic, _, _ in WRITERS}
        self.malformed: Counter[str] = Counter()
        self.usage: Counter[str] = Counter()
        self.arrived: dict[str, Counter[str]] = {topic: Counter() for topic, _, _ in WRITERS}
        self.letters: dict[tuple, tuple[str, str]] = {}
        self.billed: dict[str, tuple[str, int]] = {}
        self.is_over = threading.Event()
        self.failures: list[str] = []

    def write(self, topic: str, user: str, count: int) -> None:
        producer = Producer({**login(self.deployment, user), "enable.idempotence": True, "compression.type": "lz4", "linger.ms": 20})
        for number, event in enumerate(Generator(seed=len(user)).many(topic, count)):
            value = event.value
            if number % MALFORMED_EVERY == MALFORMED_EVERY - 1:
                self.malformed[topic] += 1
                value = spoil(json.loads(value), number // MALFORMED_EVERY)
            else:
                envelope = json.loads(value)
                self.good[topic].add(envelope["id"])
                if topic == "llm_usage":
                    self.usage[envelope["org_id"]] += envelope["data"]["total_tokens"]
            heard = lambda error, _: self.failures.append(f"{user}: {error}") if error else None
            producer.produce(topic, value, event.key, headers=list(event.headers), on_delivery=heard)
            producer.poll(0)
            time.sleep(0.001)
        assert producer.flush(60) == 0

    def consume(self, settings: dict, group: str, topic: str, handle, finish=lambda: None) -> None:
        """Reads until all is over; `finish` makes lasting what was handled, then it is committed."""
        # A member whose join dies with its coordinator holds up the group for one session timeout.
        settings = {**settings, "session.timeout.ms": 10_000, **NO_REBOOTSTRAP}
        consumer = Consumer({**settings, "group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False})
        consumer.subscribe([topic])
        while not self.is_over.is_set():
            messages = [message for message in consumer.consume(500, timeout=0.2) if not message.error()]
            for message in messages:
                handle(message)
            if messages:
                finish()
                consumer.commit(asynchronous=True)
        consumer.close()

    def count(self, message) -> None:
        self.arrived[message.topic()][json.loads(message.value())["id"]] += 1

    def note_letter(self, message) -> None:
        headers = {name: (value or b"").decode() for name, value in message.headers() if name.startswith("dead_letter.")}
        # A letter may be there twice after a crash; its producer's numbers tell.
        numbers = tuple(headers[f"dead_letter.{name}"] for name in ("topic", "partition", "producer_id", "producer_epoch", "sequence"))
        self.letters[numbers] = (headers["dead_letter.topic"], headers["dead_letter.error"])

    def aggregate(self) -> None:
        """Bills usage by organization. A message that comes again has the same id."""
        own = login(self.deployment, "billing-aggregator")
        producer = Producer({**own, "enable.idempotence": True})

        def bill(message) -> None:
            event = json.loads(message.value())
            organization, tokens = event["org_id"], event["data"]["total_tokens"]
            data = {"organization_id": organization, "billable": True, "total_tokens": tokens}
            billed = {**event, "type": "billing.usage.added", "source": "billing-aggregator", "data": data}
            producer.produce("billing_events", json.dumps(billed), organization)

        self.consume(own, "billing-agg", "llm_usage", bill, lambda: producer.flush(60))

    def note_bill(self, message) -> None:
        event = json.loads(message.value())
        self.billed[event["id"]] = (event["org_id"], event["data"]["total_tokens"])

    def fill_database(self, connect) -> None:
        with connect() as connection:

            def insert(message) -> None:
                event = json.loads(message.value())
                row = (event["request_id"], event["organization_id"], event["billable"])
                connection.execute("INSERT INTO usage VALUES (%s, %s, %s) ON CONFLICT DO NOTHING", row)

            self.consume(self.deployment.client(), "usage-to-postgres", GATEWAY_TOPIC, insert, connection.commit)


def thread(target, *arguments) -> threading.Thread:
    """Ends with the test, however that ends."""
    return threading.Thread(target=target, args=arguments, daemon=True)


def provision(deployment) -> None:
    """Topics, schemas and what happens to events that do not fit, as the catalogs of this repository declare them."""
    # The single node has only one replica to give; the cluster takes the catalogs as they are.
    flags = ["--registry", deployment.registry_url(), *(["--replication", "1"] if len(deployment.brokers) == 1 else [])]
    for catalog in ["topics.yaml", "usage-events.yaml"]:
        deployment.command("apply", REPOSITORY / "config" / catalog, "--only", "schemas,topics", "--yes", *flags)
    deployment.sync()


@pytest.fixture
def deployment(own_deployment):
    deployment = own_deployment({"hanzo.catalog.file": str(REPOSITORY / "config" / "topics.yaml")})
    for broker in deployment.brokers.values():
        broker.variables = {f"{user.upper().replace('-', '_')}_PASSWORD": password(user) for user in USERS}
        if not deployment.tls:
            broker.protocols["CLIENTS"], broker.ports["CLIENTS"] = "SASL_PLAINTEXT", free_port()
            broker.settings["super.users"] = "User:ANONYMOUS"
    deployment.start()
    yield deployment
    deployment.stop()


def test_every_event_is_counted_once_or_is_a_dead_letter(deployment):
    provision(deployment)
    flow = Flow(deployment)
    anybody = deployment.client()
    with Postgres() as connect:
        with connect() as connection:
            connection.execute("CREATE TABLE usage (request_id text PRIMARY KEY, organization text, billable bool)")
        consumers = [
            thread(flow.consume, login(deployment, "analytics-ingest"), "analytics-ingest", "events_plugin_ingestion", flow.count),
            thread(flow.consume, login(deployment, "audit-archiver"), "audit-archive", "audit_log", flow.count),
            thread(flow.consume, anybody, "usage-check", "llm_usage", flow.count),
            thread(flow.consume, anybody, "dead-letter-monitor", "dead_letter", flow.note_letter),
            thread(flow.consume, anybody, "commerce", "billing_events", flow.note_bill),
            thread(flow.aggregate),
            thread(flow.fill_database, connect),
        ]
        command = [TOOLS / "registry" / "gateway", deployment.bootstrap, GATEWAY_TOPIC, str(GATEWAY_REQUESTS), str(MALFORMED_EVERY)]
        command += [f"{key}={value}" for key, value in (deployment.client() | NO_REBOOTSTRAP).items()]
        gateway = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=dict(os.environ))
        writers = [thread(flow.write, *writer) for writer in WRITERS]
        for started in [*consumers, *writers]:
            started.start()
        for topic in ("dead_letter", "_schemas"):
            time.sleep(1.2)
            victim = deployment.leader_of(topic)
            deployment.kill(victim)
            deployment.start(victim)
        for writer in writers:
            writer.join()
        report = json.loads(gateway.communicate(timeout=90)[0])
        assert (gateway.returncode, report["failed"], report["dropped"], flow.failures) == (0, 0, 0, [])

        def rows() -> int:
            with connect() as connection:
                return connection.execute("SELECT count(*) FROM usage").fetchone()[0]

        malformed = flow.malformed + Counter({GATEWAY_TOPIC: len(report["malformed"])})

        def progress() -> dict:
            seen = {topic: len(ids) - len(flow.arrived[topic]) for topic, ids in flow.good.items()}
            return {**seen, "rows": len(report["good"]) - rows(), "letters": malformed.total() - len(flow.letters), "bills": len(flow.good["llm_usage"]) - len(flow.billed)}

        wait_for(lambda: not any(progress().values()), 120, lambda: f"all has arrived but {progress()}")
        flow.is_over.set()
        for consumer in consumers:
            consumer.join()
        with connect() as connection:
            billable = connection.execute("SELECT count(*) FROM usage WHERE billable").fetchone()[0]
    assert billable == report["billable"]
    for topic, ids in flow.good.items():
        assert set(flow.arrived[topic]) == ids, f"{topic}: each good event has arrived, and nothing else"
    billed: Counter[str] = Counter()
    for organization, tokens in flow.billed.values():
        billed[organization] += tokens
    assert billed == flow.usage, "every token is billed once"
    assert Counter(topic for topic, _ in flow.letters.values()) == malformed
    assert all(error for _, error in flow.letters.values()), "each letter says what was wrong"
