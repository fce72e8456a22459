"""Pods that get each other's address while DNS lags."""

import json

from lib.broker import wait_for
from lib.manifests import KUBERNETES, container, render

WRONG_NODE = "leads to another node"


def test_swapped_addresses_heal_with_dns(network):
    objects = render(KUBERNETES / "overlays/three-brokers")
    container(objects)["env"].append({"name": "KAFKA_KRAFT_CLUSTER_ID", "value": "new"})
    network.apply(objects)
    network.wait_until_ready()

    def run(command: str):
        return network.pods[0].exec("hanzo-stream", *command.split())

    def has_three_voters() -> bool:
        return all("kafka_quorum_voters 3" in network.curl(f"http://{network.address(pod)}:8080/metrics")[1] for pod in network.pods)

    def wait_until_healthy() -> None:
        wait_for(lambda: run("cluster status --check").returncode == 0, 120, lambda: run("cluster status"), every=0.3)

    kcat = ("kcat", "-b", "insights-kafka-0.insights-kafka.hanzo.svc", "-t", "orders")
    wait_for(lambda: has_three_voters() and " 3 brokers:" in network.client(*kcat, "-L").stdout, 120, network.logs, every=0.2)
    assert run("topics create orders --partitions 3").returncode == 0
    wait_until_healthy()

    with network.stale_names():
        assert [network.pods[pod].stop() for pod in (1, 2)] == [0, 0]
        network.swap_addresses(1, 2)
        network.apply(objects, 1, 2)
        wait_for(lambda: all(WRONG_NODE in pod.log() for pod in network.pods.values()), 120, network.logs)
        wait_for(lambda: (status := run("cluster status").stdout) and "--unclean" not in status, 120, lambda: run("cluster status"))
    network.wait_until_ready()
    wait_until_healthy()
    assert "but node.id is" not in network.logs()
    for partition in "012":
        assert network.client(*kcat, "-P", "-p", partition, stdin="one\n").returncode == 0


def test_capture_leaves_a_broker_that_took_the_address_of_its_leader(network):
    def start() -> None:
        for pod in (0, 1):
            variables = {
                "KAFKA_KRAFT_CLUSTER_ID": "new",
                "KAFKA_CFG_NODE_ID": str(pod),
                "KAFKA_CFG_LISTENERS": "PLAINTEXT://:9092,CONTROLLER://:9094",
                "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@voter0:9094,1@voter1:9094",
            }
            network.run(pod, f"kafka{pod}", variables)
        network.wait_until_ready("http", 0, 1)
        for pod in (0, 1):
            wait_for(lambda pod=pod: " 2 brokers:" in network.client("kcat", "-Lb", f"voter{pod}").stdout, 120, network.logs, every=0.2)

    def post() -> int:
        event = json.dumps({"api_key": "phc_1", "event": "signed_up", "distinct_id": "ada"})
        return network.curl(f"http://{network.address(2)}:3000/e/", "--json", event)[0]

    names = {f"{name}{pod}": pod for name in ("kafka", "voter") for pod in (0, 1)}
    network.publish(names)
    start()
    assert network.pods[0].exec("hanzo-stream", "topics", "create", "events_plugin_ingestion").returncode == 0
    network.publish(names | {"kafka0": 1, "kafka1": 0})
    variables = {"KAFKA_CFG_HANZO_CAPTURE_LISTENER": ":3000", "KAFKA_CFG_HANZO_CAPTURE_TOKENS": "phc_1:7"}
    network.run(2, "capture", variables, ["capture", "--bootstrap-server", "kafka0:9092"])
    assert wait_for(post, 120, network.logs) == 503
    network.publish(names)
    wait_for(lambda: post() == 200, 120, network.logs)
