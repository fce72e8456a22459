"""What a node and `cluster status` say about health, and nodes with a single role."""

import json
import urllib.error
import urllib.request

from lib.broker import Broker, wait_for
from lib.cluster import Cluster
from lib.metrics import metric


def http_get(broker: Broker, path: str) -> tuple[int, str]:
    """Status and body; the status is 0 while nothing listens."""
    try:
        with urllib.request.urlopen(f"http://{broker.host}:{broker.http_port}{path}", timeout=30) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()
    except OSError as error:
        return 0, str(error)


def is_ready(broker: Broker) -> bool:
    return http_get(broker, "/readyz")[0] == 200


def wait_until_ready(*brokers: Broker) -> None:
    wait_for(lambda: all(map(is_ready, brokers)), 90, lambda: f"ready: {[http_get(broker, '/readyz') for broker in brokers]}", every=0.02)


def gauge(broker: Broker, name: str) -> float:
    return metric(http_get(broker, "/metrics")[1], name)


def status(cluster: Cluster, broker: int | None = None) -> dict:
    return json.loads(cluster.command("cluster", "status", "--output", "json", broker=broker))


def wait_for_problems(cluster: Cluster, expected: list[tuple[str, str]], broker: int | None = None) -> dict:
    """The first complete status whose problems have exactly these kinds and names."""

    def matching() -> dict | None:
        found = status(cluster, broker)
        problems = [(problem["kind"], problem["name"]) for problem in found["problems"]]
        return found if problems == expected and not found["not_seen"] else None

    return wait_for(matching, 60, lambda: f"{expected} in {status(cluster, broker)}", every=0.3)


def wait_for_voters(cluster: Cluster, count: int) -> None:
    running = [broker for broker in cluster.brokers.values() if broker.is_alive()]
    wait_for(lambda: all(gauge(broker, "kafka_quorum_voters") == count for broker in running), 60, f"{count} voters", every=0.2)


def split_roles(cluster: Cluster, voters: int, are_dedicated: bool = False) -> None:
    """The first nodes are the voters, and with `are_dedicated` no brokers. The others are brokers only."""
    listed = ",".join(cluster.brokers[1].settings["controller.quorum.voters"].split(",")[:voters])
    for number, broker in cluster.brokers.items():
        clients, _, controller = broker.listener_settings()["listeners"].rpartition(",")
        broker.settings["controller.quorum.voters"] = listed
        if number > voters:
            broker.settings |= {"process.roles": "broker", "listeners": clients}
        elif are_dedicated:
            broker.settings |= {"process.roles": "controller", "listeners": controller, "advertised.listeners": ""}
