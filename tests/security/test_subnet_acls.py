"""An ACL's host can be a subnet (KIP-1276). The clients here connect from 127.0.0.1."""


import pytest

from lib import mirror
from lib.broker import wait_for
from lib.production import OneNode, deployed
from lib.router import SECONDS
from lib.wire import Connection
from security.test_starting_node import OPEN

ALLOW, DENY = 3, 2
HOSTS = {"127.0.0.0/8": True, "127.0.0.9/24": True, "127.000.000.001/32": True, "0.0.0.0/0": True, "127.0.1.0/24": False, "::/0": False}


def is_allowed(bootstrap: str, topic: str) -> bool:
    with Connection(bootstrap) as connection:
        return connection.ask("Metadata", 12, topics=[{"name": topic}], allow_auto_topic_creation=False).topics[0].error_code != 29


def add(node: OneNode, topic: str, host: str, *flags: str) -> str:
    done = node.run("acls", "add", "--principal", "User:*", "--operation", "All", "--topic", topic, "--host", host, *flags)
    assert done.returncode == 0, done.stderr
    return done.stderr


def wait_for_line(node: OneNode, *parts: str) -> None:
    broker = node.brokers[1]
    wait_for(lambda: any(all(part in line for part in parts) for line in broker.log_lines()), SECONDS, broker.log_tail)


def test_subnets_allow_and_deny(own_broker):
    """It also runs with --kafka."""
    broker = own_broker(OPEN)
    broker.start()
    acls = []
    expected = {}
    for number, (host, matches) in enumerate(HOSTS.items()):
        acls += [(f"allow-{number}", host, ALLOW), (f"deny-{number}", "*", ALLOW), (f"deny-{number}", host, DENY)]
        expected |= {f"allow-{number}": matches, f"deny-{number}": not matches}

    common = {"resource_type": 2, "resource_pattern_type": 3, "principal": "User:*", "operation": 2}
    creations = [{**common, "resource_name": topic, "host": host, "permission_type": permission} for topic, host, permission in acls]
    with Connection(broker.bootstrap) as connection:
        assert {result.error_code for result in connection.ask("CreateAcls", 3, creations=creations).results} == {0}
    wait_for(lambda: not is_allowed(broker.bootstrap, "allow-5"), SECONDS, "the ACLs are in force")
    assert {topic: is_allowed(broker.bootstrap, topic) for topic in expected} == expected


def test_a_mirrored_deny_denies(tmp_path):
    source_file = tmp_path / "source.properties"
    target = OneNode(tmp_path / "target", OPEN | mirror.mirror_settings(source_file))
    with deployed(OneNode(tmp_path / "source", OPEN)) as source, deployed(target):
        mirror.write_source_file(source_file, source)
        source.start()
        target.start()
        source.create_topic("orders")
        add(source, "denied", "*")
        add(source, "denied", "127.0.0.0/8", "--deny")
        mirror.mirror(target, "start", "--all")
        wait_for_line(target, "DENY", "127.0.0.0/8")
        assert not is_allowed(target.bootstrap, "denied")


@pytest.mark.parametrize("host", ["client.example", "10.0.0.0/33", "::1"])
def test_a_host_that_matches_nobody_gets_a_warning(tmp_path, host):
    warning = f"the host '{host}' matches no client"
    (tmp_path / "acls.yaml").write_text(f"acls: [{{principal: alice, deny: [READ], topic: orders, host: '{host}'}}]")
    with deployed(OneNode(tmp_path, OPEN)) as node:
        node.start()
        assert warning in node.command("plan", tmp_path / "acls.yaml")
        assert warning in add(node, "orders", host, "--deny")
        wait_for_line(node, "WARN", warning)
