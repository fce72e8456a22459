"""Debezium copies PostgreSQL's changes to the production cluster, with the connector and the ACLs of docs/integrations.md."""

import json
import re
import urllib.request
from contextlib import suppress
from pathlib import Path

import pytest

from lib.broker import REPOSITORY, TOOLS
from lib.ports import free_port
from lib.postgres import Postgres
from lib.process import KAFKA_JAVA, Process, properties
from lib.production import ProductionCluster

PAGE = (REPOSITORY / "docs/integrations.md").read_text()
TOPIC = "shop.public.orders"
SECONDS = 180


def start_worker(cluster: ProductionCluster, user: str, url: str, directory: Path) -> Process:
    login = dict(line.split("=", 1) for line in cluster.properties(user).read_text().splitlines())
    settings = properties(directory / "worker.properties", {
        **{prefix + key: value for prefix in ("", "producer.", "consumer.", "admin.") for key, value in login.items()},
        **{f"{kind}.storage.topic": f"connect-{kind}" for kind in ("config", "offset", "status")},
        "bootstrap.servers": cluster.bootstrap,
        "group.id": "connect-workers",
        "key.converter": "org.apache.kafka.connect.json.JsonConverter",
        "value.converter": "org.apache.kafka.connect.json.JsonConverter",
        "offset.storage.partitions": "2",
        "plugin.discovery": "service_load",
        "plugin.path": str(TOOLS / "debezium/plugins"),
        "listeners": url,
    })  # fmt: skip
    return Process([*KAFKA_JAVA, "org.apache.kafka.connect.cli.ConnectDistributed", settings], directory / "worker.log")


def add_connector(worker: Process, url: str, connector: dict[str, str]) -> None:
    request = urllib.request.Request(f"{url}/config", json.dumps(connector).encode(), {"Content-Type": "application/json"}, method="PUT")

    def is_accepted() -> bool:
        # A worker that starts or rebalances refuses.
        with suppress(OSError), urllib.request.urlopen(request, timeout=60):
            return True
        return False

    worker.wait_until(is_accepted, SECONDS, "the worker accepts the connector")


@pytest.mark.long
def test_a_snapshot_and_later_changes_reach_a_sink(own_production, tmp_path):
    cluster = own_production({"auto.create.topics.enable": "false", "group.initial.rebalance.delay.ms": "0"})
    user, url, port, copied = cluster.new_user(), f"http://127.0.0.1:{free_port()}", free_port(), tmp_path / "copied"
    cluster.start()
    for flags in re.findall(r"acls add --principal User:connect (.+)", PAGE):
        cluster.allow(user, *flags.split())
    [documented] = (block for block in re.findall(r"```json\n(.+?)```", PAGE, re.DOTALL) if "io.debezium" in block)
    address = {"database.hostname": "127.0.0.1", "database.port": str(port), "database.dbname": "postgres", "database.user": "test"}
    sink = {
        "connector.class": "org.apache.kafka.connect.file.FileStreamSinkConnector", "file": str(copied), "topics": TOPIC,
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    }  # fmt: skip
    copied.touch()

    def changes() -> list[tuple]:
        """Without repeats, since delivery is at least once, and without the tombstone that follows a deletion."""
        events = [json.loads(line)["payload"] for line in copied.read_text().split("\n")[:-1] if line != "null"]
        return list(dict.fromkeys((event["op"], (event["after"] or {}).get("item")) for event in events))

    with Postgres(replication_port=port) as connect, connect() as database, start_worker(cluster, user, url, tmp_path) as worker:
        database.autocommit = True
        database.execute("CREATE TABLE orders (id int PRIMARY KEY, item text); INSERT INTO orders VALUES (1, 'tea')")
        add_connector(worker, f"{url}/connectors/source", json.loads(documented) | address)
        worker.wait_until(lambda: TOPIC in cluster.command("topics", "list"), SECONDS, "Connect creates the topic")
        cluster.allow(user, "--operation", "read", "--topic", TOPIC)
        add_connector(worker, f"{url}/connectors/sink", sink)
        worker.wait_until(changes, SECONDS, "the snapshot arrives")
        database.execute("INSERT INTO orders VALUES (2, 'rice'); UPDATE orders SET item = 'salt' WHERE id = 2")
        database.execute("DELETE FROM orders WHERE id = 1")
        worker.wait_until(lambda: ("d", None) in changes(), SECONDS, "the deletion arrives")
    assert changes() == [("r", "tea"), ("c", "rice"), ("u", "salt"), ("d", None)]
