"""`cluster check` fails on clusters whose clients cannot work, or whose nodes would not come back from a restart."""

import json
import os
import shutil
import subprocess

import pytest

from lib.broker import HanzoStream, wait_for
from lib.certificates import replace_file
from lib.console_cluster import api
from lib.hosts import Hosts
from lib.ports import free_port
from lib.production import ADMIN, ProductionCluster, password

pytestmark = pytest.mark.timeout(400)
# Those that a cluster of the tests fails, or that could. Skipping `certificates` would skip its problems too.
UNMET = "racks,backup,retention,disk-forecast,metrics"
# Root reads any file.
AS_OWNER = ("setpriv", "--bounding-set=-dac_override,-dac_read_search") if os.geteuid() == 0 else ()


def failures(cluster: ProductionCluster, skip: str = UNMET, user: str = ADMIN) -> dict[str, str]:
    """The messages of each item that does not pass, as broker 1 is asked."""
    done = cluster.run("cluster", "check", "--output", "json", "--skip", skip, broker=1, user=user)
    found = {
        item["name"]: "\n".join(finding["message"] for finding in item["findings"])
        for item in json.loads(done.stdout)["items"]
        if item["state"] in ("warning", "unknown")
    }
    assert done.returncode == (1 if found else 0), done
    return found


def wait_for_failures(cluster: ProductionCluster, expected: dict[str, str], **options) -> None:
    """Until exactly these items fail, each with this text."""
    found: dict[str, str] = {}

    def matches() -> bool:
        nonlocal found
        found = failures(cluster, **options)
        return found.keys() == expected.keys() and all(text in found[name] for name, text in expected.items())

    wait_for(matches, 90, lambda: f"{expected}, but found {found}", every=0.5)


@pytest.fixture
def cluster(own_production, tmp_path):
    """Broker 4 has its own key store, `node.pem`, and its own configuration file."""
    cluster = own_production({"ssl.keystore.location": str(tmp_path / "shared.pem")})
    # The usual one expires too soon for the checklist.
    lasting = cluster.certificates.authority.issue("lasting", days=(-1, 90)).pem_file
    shutil.copy(lasting, tmp_path / "shared.pem")
    last = cluster.brokers[4]
    shutil.copy(lasting, tmp_path / "node.pem")
    last.settings["ssl.keystore.location"] = str(tmp_path / "node.pem")
    (tmp_path / "server.properties").touch()
    command = last.command
    last.command = lambda: [*AS_OWNER, *command(), "--config", str(tmp_path / "server.properties")]

    cluster.start()
    cluster.create_topic("orders", 4)
    wait_for_failures(cluster, {})
    return cluster


def relaunch(cluster: ProductionCluster, settings: dict[str, str]) -> None:
    """Broker 4, without waiting for a login to work."""
    last = cluster.brokers[4]
    last.stop()
    last.settings |= settings
    last.launch()


def test_a_broker_that_clients_cannot_use_is_named_with_its_address(cluster):
    last = cluster.brokers[4]
    address, advertised = last.bootstrap, last.listener_settings()["advertised.listeners"]

    # Nothing listens on the controller port of this broker.
    closed = f"{last.host}:{last.controller_port}"
    relaunch(cluster, {"advertised.listeners": advertised.replace(address, closed)})
    wait_for_failures(cluster, {"reachable": f"broker 4: cannot connect to {closed}", "health": "is unreachable"})
    wait_for_failures(cluster, {}, skip=f"{UNMET},reachable")

    key = "listener.name.clients.plain.sasl.jaas.config"
    relaunch(cluster, {"advertised.listeners": advertised, key: last.settings[key].replace(password(ADMIN), "another-one")})
    wait_for_failures(cluster, {"reachable": f"broker 4: {address}: PLAIN authentication failed", "health": "of broker 4"})


def test_every_address_of_the_registry_in_the_client_file_must_serve(cluster, own_broker):
    file = cluster.properties()
    login = file.read_text()
    serving, closed = cluster.registry_url(1), f"https://{cluster.brokers[1].host}:{free_port()}"

    # A client would fall back from a closed address to the next one, and never try a later one.
    for urls in (closed, f"{closed},{serving}", f"{serving},{closed}"):
        file.write_text(f"{login}schema.registry.url={urls}\n")
        wait_for_failures(cluster, {"registry": f"schema registry {closed}: cannot connect"})
    wait_for_failures(cluster, {}, skip=f"{UNMET},registry")

    file.write_text(f"{login}schema.registry.url={serving}\nbasic.auth.user.info=alice:another-one\n")
    wait_for(lambda: "(error 401" in failures(cluster).get("registry", ""), 90, lambda: failures(cluster))

    other = own_broker({"hanzo.cluster.id": "other"})
    other.start()
    file.write_text(f"{login}schema.registry.url={other.registry}\n")
    wait_for_failures(cluster, {"registry": f"{other.registry} belongs to cluster other"})

    file.write_text(f"{login}schema.registry.url={serving},{cluster.registry_url(4)}\n")
    wait_for_failures(cluster, {})


def test_settings_that_differ_are_named_with_their_brokers(cluster):
    same = {"sasl.enabled.mechanisms": "SCRAM-SHA-512, SCRAM-SHA-256,PLAIN", "log.retention.minutes": "10080"}
    relaunch(cluster, same | {"hanzo.audit.topic": "audit"})
    wait_for_failures(cluster, {"settings": "hanzo.audit.topic is not set on brokers 1,2,3, but audit on broker 4"})

    rows = [row for row in api(cluster, 2).get("/cluster/checklist")["findings"] if row["item"] == "settings"]
    assert [(row["state"], row["passes"], row["message"].split()[0]) for row in rows] == [("warning", False, "hanzo.audit.topic")]
    user = cluster.new_user()
    cluster.allow(user, "--cluster", "--operation", "Describe")
    denied = api(cluster, 2, user).get("/cluster/checklist")["findings"]
    assert {row["message"] for row in denied} == {"this needs DescribeConfigs on the cluster"}


def test_a_wrong_address_of_a_voter_fails_before_that_voter_must_lead(cluster):
    last = cluster.brokers[4]
    follower = min({1, 2, 3} - {cluster.controller()})
    voters = last.settings["controller.quorum.voters"].split(",")
    voters[follower - 1] = f"{follower}@{last.host}:{last.controller_port}"
    relaunch(cluster, {"controller.quorum.voters": ",".join(voters)})
    wait_for(lambda: f"voter {follower} in controller.quorum.voters is" in failures(cluster).get("settings", ""), 90, last.log_tail)


def test_voters_that_a_broker_cannot_reach_fail_before_one_of_them_is_elected(cluster):
    last = cluster.brokers[4]
    correct = last.settings["controller.quorum.voters"]
    closed = {follower: f"{last.host}:{free_port()}" for follower in {1, 2, 3} - {cluster.controller()}}
    voters = [f"{number}@{closed[number]}" if number in closed else voter for number, voter in enumerate(correct.split(","), 1)]
    relaunch(cluster, {"controller.quorum.voters": ",".join(voters)})

    expected = [f"broker 4: cannot reach voter {follower}: cannot connect to {address}" for follower, address in closed.items()]

    def names_both() -> bool:
        found = failures(cluster).get("voters", "")
        return all(text in found for text in expected)

    wait_for(names_both, 90, lambda: failures(cluster), every=0.5)
    rows = [row for row in api(cluster, 2).get("/cluster/checklist")["findings"] if row["item"] == "voters"]
    assert [row["state"] for row in rows] == ["warning", "warning"]

    relaunch(cluster, {"controller.quorum.voters": correct})
    wait_for_failures(cluster, {})


class DedicatedController(HanzoStream):
    """It has no listener for clients, so its log shows when it is ready."""

    def start(self) -> float:
        self.launch()
        wait_for(lambda: any("ready: 0 partitions" in line for line in self.log_lines()), 60, self.log_tail)
        return 0.0


def test_a_cut_link_to_a_dedicated_controller_fails_although_the_settings_agree(own_cluster):
    with Hosts(4) as hosts:
        cluster = own_cluster(count=4, hosts=hosts, kind=lambda number: DedicatedController if number <= 3 else HanzoStream)
        voters = ",".join(cluster.brokers[1].settings["controller.quorum.voters"].split(",")[:3])
        for number, node in cluster.brokers.items():
            node.settings["controller.quorum.voters"] = voters
            if number <= 3:
                listeners = f"CONTROLLER://{node.host}:{node.controller_port}"
                node.settings |= {"process.roles": "controller", "listeners": listeners, "advertised.listeners": ""}
            else:
                node.settings |= {"process.roles": "broker", "listeners": f"PLAINTEXT://{node.bootstrap}"}
        cluster.start()

        def findings() -> str:
            items = json.loads(cluster.run("cluster", "check", "--output", "json", broker=4).stdout)["items"]
            [found] = [item["findings"] for item in items if item["name"] == "voters"]
            return "\n".join(f"{finding['state']}: {finding['message']}" for finding in found)

        def wait_for_finding(text: str) -> None:
            wait_for(lambda: text in findings(), 90, findings, every=0.5)

        wait_for_finding("ok: every node can connect to every voter")
        leader = int(cluster.command("cluster", "quorum", broker=4).split()[1].strip(","))
        first, second = sorted({1, 2, 3} - {leader})

        hosts.cut(4, first)
        wait_for_finding(f"warning: cannot reach voter {first}: ")
        hosts.mend(4, first)

        hosts.cut(first, second)
        wait_for_finding(f"warning: controller {first} cannot reach voter {second}: ")
        hosts.mend(first, second)

        wait_for_finding("ok: every node can connect to every voter")
        cluster.stop()


def test_server_check_refuses_the_data_of_another_node_or_cluster(own_broker):
    broker = own_broker({"hanzo.cluster.id": "orders"})
    broker.start()
    for setting, status, text in (
        ("num.partitions=2", 0, ""),
        ("node.id=7", 2, "not to node 7"),
        ("hanzo.cluster.id=other", 2, "not to other"),
    ):
        done = subprocess.run([*broker.command(), "--check", "--set", setting], capture_output=True, text=True, timeout=60, check=False)
        assert done.returncode == status, done.stderr
        assert text in done.stderr


def test_files_with_which_a_broker_would_not_restart_fail_until_they_are_corrected(cluster, tmp_path):
    store, config = tmp_path / "node.pem", tmp_path / "server.properties"
    good = store.read_bytes()

    store.chmod(0)
    wait_for_failures(cluster, {"restart": "broker 4: a start would fail", "health": "node.pem: it cannot be read"})
    assert 'hanzo_problems{kind="certificate-not-reloaded"} 1' in cluster.scrape(4)
    wait_for_failures(cluster, {}, skip=f"{UNMET},restart")
    store.chmod(0o600)
    wait_for_failures(cluster, {})

    replace_file(store, cluster.certificates.server_elsewhere().pem_file.read_bytes())
    wait_for_failures(cluster, {"restart": "but its certificate is for", "health": "broker 4 keeps its old certificate"})
    replace_file(store, good)
    wait_for_failures(cluster, {})

    config.write_text("num.partitions=many\n")
    wait_for_failures(cluster, {"restart": "num.partitions"})


def test_a_broker_that_started_with_another_certificate_takes_its_own_without_a_restart(cluster, tmp_path):
    store = tmp_path / "node.pem"
    good = store.read_bytes()

    cluster.brokers[4].stop()
    replace_file(store, cluster.certificates.server_elsewhere().pem_file.read_bytes())
    cluster.brokers[4].launch()
    skip = f"{UNMET},logins,tls,acls,replicas,min-isr,voters,certificates"
    wait_for_failures(cluster, dict.fromkeys(("reachable", "health", "settings", "restart"), "its certificate is for"), skip=skip)

    replace_file(store, good)
    wait_for_failures(cluster, {})


def test_missing_rights_on_topics_are_a_note(cluster):
    user = cluster.new_user()
    cluster.allow(user, "--cluster", "--operation", "Describe", "--operation", "DescribeConfigs")
    cluster.allow(user, "--topic", "orders", "--group", "readers", "--operation", "Describe")
    assert cluster.run("produce", "orders", "--partition", "0", stdin="unread\n").returncode == 0
    cluster.command("groups", "reset-offsets", "readers", "--topic", "orders", "--to-earliest", "--execute")

    done = cluster.run("cluster", "check", "--skip", UNMET, user=user)
    assert done.returncode == 0, done
    assert "note     health         could not check consumer lag: TOPIC_AUTHORIZATION_FAILED" in done.stdout
