"""A node that has not loaded the ACLs admits only super users and the other nodes, although a missing ACL would allow everything."""

import select
import shutil
from contextlib import suppress

import pytest

from lib.broker import WithVariables, wait_for
from lib.certificates import Certificates
from lib.console_cluster import api
from lib.production import ADMIN, Deployment, deployed, password
from lib.proxy import Visitor
from lib.router import SECONDS
from lib.wire import Connection

OPEN = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow.everyone.if.no.acl.found": "true"}
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
CLUSTER_AUTHORIZATION_FAILED = 31
FORGED = {"resource_type": 2, "resource_name": "forged", "resource_pattern_type": 3, "principal": "User:*", "host": "*"}
FORGED |= {"operation": 2, "permission_type": 3}
QUORUM = [{"topic_name": "__cluster_metadata", "partitions": [{"partition_index": 0}]}]


def controller_logins(own: str, *others: str) -> dict[str, str]:
    users = " ".join(f'user_{user}="{password(user)}"' for user in (own, *others))
    return {"listener.name.controller.plain.sasl.jaas.config": f'{PLAIN} username="{own}" password="{password(own)}" {users};'}


def connect_to_controller(cluster: Deployment, number: int, user: str = ADMIN) -> Connection:
    def connect() -> Connection | None:
        with suppress(ConnectionRefusedError):
            return Connection(f"127.0.0.1:{cluster.brokers[number].controller_port}", SECONDS, cluster.tls)

    connection = wait_for(connect, SECONDS, cluster.brokers[number].log_tail)
    return connection.log_in(user, password(user)) if cluster.tls else connection


def assert_denied_at_last(connection: Connection, request: int) -> None:
    # On a slow machine, the node gives up first, and closes the connection.
    with suppress(ConnectionError):
        assert connection.receive("CreateAcls", 3, request).results[0].error_code == CLUSTER_AUTHORIZATION_FAILED


@pytest.mark.parametrize("disk", ["kept", "empty"])
def test_users_wait_for_the_acls_and_a_super_user_needs_no_quorum(own_production, disk):
    # The nodes' own user is no super user.
    cluster = own_production(OPEN | {"super.users": f"User:{ADMIN}"} | controller_logins("controller", ADMIN, "alice"))
    Deployment.start(cluster)
    cluster.allow("controller", "--principal", "User:node", "--cluster", "--operation", "ClusterAction")
    cluster.kill()
    if disk == "empty":
        shutil.rmtree(cluster.brokers[3].data)
    cluster.brokers[3].launch()

    def get(path: str, user: str | None):
        return Visitor(cluster.tls).request(cluster.http_url(3) + path, headers=cluster.http_headers(user))

    with connect_to_controller(cluster, 3, "alice") as alice, connect_to_controller(cluster, 3) as admin:
        for path in ("/", "/api/v1/cluster", "/metrics"):
            refused = get(path, "alice")
            assert (refused.status, refused.headers["Retry-After"]) == (503, "1"), path
            assert get(path, ADMIN).status == 200, path
        assert api(cluster, 3, "alice").ask("POST", "/acls", {})[0] == 503
        assert get("/healthz", None).status == 200
        assert admin.ask("DescribeQuorum", 0, topics=QUORUM).error_code == 0

        request = alice.send("CreateAcls", 3, creations=[FORGED])
        cluster.start(1, 2, 4)
        assert_denied_at_last(alice, request)

    wait_for(lambda: get("/", "alice").status == 200, SECONDS, "the node admits ordinary users")
    assert get("/metrics", "alice").status == 403
    assert "forged" not in cluster.command("acls", "list")


@pytest.mark.parametrize("roles", ["broker,controller", "controller"])
def test_on_a_plaintext_listener_only_the_requests_of_nodes_pass(tmp_path, roles):
    with deployed(Deployment(tmp_path, 3, OPEN, WithVariables)) as cluster:
        node = cluster.brokers[3]
        if roles == "controller":
            listener = f"CONTROLLER://127.0.0.1:{node.controller_port}"
            node.settings |= {"process.roles": roles, "listeners": listener, "advertised.listeners": listener}
        node.launch()
        cluster.start(1, 2)
        cluster.wait_for_quorum(1, 2, 3)
        cluster.command("acls", "add", "--principal", "User:ANONYMOUS", "--cluster", "--operation", "ClusterAction,Describe", broker=1)
        cluster.kill()
        shutil.rmtree(node.data)
        node.launch()

        with connect_to_controller(cluster, 3) as client, connect_to_controller(cluster, 3) as other:
            request = client.send("CreateAcls", 3, creations=[FORGED])
            assert other.ask("ApiVersions", 0).error_code == 0
            assert select.select([client.socket], [], [], 0)[0] == []
            cluster.start(1, 2)
            assert_denied_at_last(client, request)
            assert other.ask("DescribeQuorum", 0, topics=QUORUM).error_code == 0
        assert "forged" not in cluster.command("acls", "list", broker=1)


@pytest.mark.parametrize("client_auth", ["required", "none"])
def test_nodes_recognize_their_own_certificate(tmp_path, client_auth):
    certificates = Certificates(tmp_path / "certificates")
    settings = OPEN | certificates.pem_settings() | {"ssl.keystore.location": str(certificates.authority.issue("node").pem_file)}
    settings |= {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL", "ssl.client.auth": client_auth}
    settings["ssl.principal.mapping.rules"] = "RULE:^.*$/a-node/"
    with deployed(Deployment(tmp_path, 3, settings, WithVariables)) as cluster:
        cluster.start()
        assert "healthy" in cluster.command("cluster", "status", "--wait")


def test_a_voter_with_another_principal_is_named_and_joins_as_a_super_user(tmp_path):
    settings = OPEN | {"listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT"}
    settings |= {"sasl.enabled.mechanisms": "PLAIN", "sasl.mechanism.controller.protocol": "PLAIN"}
    with deployed(Deployment(tmp_path, 2, settings, WithVariables)) as cluster:
        for number, node in cluster.brokers.items():
            node.settings |= controller_logins(f"voter-{number}", f"voter-{3 - number}")
            node.launch()
        first = cluster.brokers[1]
        wait_for(lambda: any("User:voter-2" in line and "super.users" in line for line in first.log_lines()), SECONDS, first.log_tail)

        cluster.kill()
        for node in cluster.brokers.values():
            node.settings["super.users"] = "User:voter-1;User:voter-2"
        cluster.start()
