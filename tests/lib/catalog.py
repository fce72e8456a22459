"""A production cluster with the users, topics and schemas of the standard's catalog."""

from lib.broker import REPOSITORY
from lib.production import ProductionCluster, password
from lib.workload import NO_REBOOTSTRAP

CATALOG = REPOSITORY / "config" / "topics.yaml"
USERS = ["llm-gateway", "insights-capture", "iam-service", "billing-aggregator", "analytics-ingest", "audit-archiver"]


def start_with_catalog(cluster: ProductionCluster) -> None:
    for broker in cluster.brokers.values():
        broker.settings["hanzo.catalog.file"] = str(CATALOG)
        broker.variables = {f"{user.upper().replace('-', '_')}_PASSWORD": password(user) for user in USERS}
    cluster.start()
    cluster.command("apply", CATALOG, "--only", "schemas,topics", "--yes", "--registry", cluster.registry_url())
    cluster.sync()


def login(cluster: ProductionCluster, user: str) -> dict:
    """Settings for confluent-kafka as one of `USERS`."""
    return {**cluster.client(user), "sasl.mechanism": "SCRAM-SHA-256", "reconnect.backoff.max.ms": 500, **NO_REBOOTSTRAP}
