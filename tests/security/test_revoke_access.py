"""The commands of "Revoke access" in docs/security.md, as they stand there, against clients that are connected."""

import json
import re
import shlex
from contextlib import ExitStack

import pytest

from lib.batch import Batch
from lib.broker import REPOSITORY
from lib.produce import produce
from lib.production import ProductionCluster, password
from lib.proxy import Visitor
from lib.scram import Scram, TokenScram, create_token, is_accepted
from lib.wire import Connection

PAGE = (REPOSITORY / "docs/security.md").read_text()
USER = "reports"
TOKEN_KEY = "delegation.token.secret.key"


class Clients:
    """Connections to broker 4, which leads `orders`."""

    def __init__(self, cluster: ProductionCluster, stack: ExitStack):
        self.cluster = cluster
        self.stack = stack

    def log_in(self, scram: Scram | None = None) -> Connection | None:
        scram = scram or Scram(USER, password(USER))
        connection = self.stack.enter_context(Connection(self.cluster.brokers[4].bootstrap, 60, self.cluster.tls))
        return connection if is_accepted(connection, scram) else None

    def token(self) -> TokenScram:
        return create_token(self.log_in())

    def console(self):
        """Logs in, and returns a function that tells whether the session can see `orders`."""
        visitor = Visitor(self.cluster.tls)
        visitor.log_in(self.cluster.http_url(4), USER, password(USER))
        return lambda: visitor.request(f"{self.cluster.http_url(4)}/api/v1/topics/orders").status == 200


def can_write(connection: Connection) -> bool:
    try:
        error = produce(connection, "orders", Batch([b"order"]).encode()).error_code
    except OSError:
        return False
    assert error in (0, 29)
    return error == 0


def commands(heading: str) -> list[list[str]]:
    section = PAGE.partition(f"# {heading}\n")[2].partition("\n#")[0]
    return [shlex.split(line) for line in re.findall(r"^ +\$ hanzo-stream (.*)", section, re.M)]


def run(cluster: ProductionCluster, command: list[str]) -> str:
    done = cluster.run(*command)
    assert done.returncode == 0, done
    return done.stderr


def restart_all(cluster: ProductionCluster, settings: dict[str, str] | None = None) -> None:
    for number, broker in cluster.brokers.items():
        broker.stop()
        broker.settings |= settings or {}
        cluster.start(number)
    cluster.leader_of("orders")


@pytest.fixture
def start(own_production, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / f"{USER}.password").write_text(password(USER))

    def start(settings: dict[str, str] | None = None) -> tuple[ProductionCluster, Clients]:
        cluster = own_production({TOKEN_KEY: "first-key-of-tokens", **(settings or {})})
        cluster.start()
        assignment = {"num_partitions": -1, "replication_factor": -1, "assignments": [{"partition_index": 0, "broker_ids": [4]}]}
        with cluster.connect() as connection:
            assert connection.ask("CreateTopics", 7, topics=[{"name": "orders", **assignment}]).topics[0].error_code == 0
        if "hanzo.catalog.file" not in (settings or {}):
            cluster.command("users", "create", USER, "--password-file", f"{USER}.password")
        return cluster, Clients(cluster, stack)

    with ExitStack() as stack:
        yield start


def test_a_stored_user_with_a_token_and_a_console_session(start):
    cluster, clients = start()
    cluster.allow(USER, "--producer", "--topic", "orders")
    token = clients.token()
    connections = [clients.log_in(), clients.log_in(token)]
    sees_orders = clients.console()
    assert [*map(can_write, connections), sees_orders()] == [True] * 3

    delete, remove = commands("Revoke access")
    assert run(cluster, delete) == ""
    assert [*map(can_write, connections), sees_orders()] == [False] * 3
    assert (clients.log_in(), clients.log_in(token)) == (None, None)

    assert run(cluster, remove) == ""
    assert USER not in cluster.command("acls", "list")


def test_rights_that_the_user_shares_with_others(start):
    cluster, clients = start()
    cluster.allow("*", "--producer", "--topic", "orders")
    connections = [clients.log_in(), clients.log_in(clients.token())]
    _, remove = commands("Revoke access")
    run(cluster, remove)
    assert list(map(can_write, connections)) == [True, True]

    run(cluster, *commands("Rights that others have too"))
    with cluster.connect(user="alice") as other:
        assert list(map(can_write, [*connections, other])) == [False, False, True]


def test_a_leaked_password_and_the_tokens_made_with_it(start, tmp_path):
    cluster, clients = start()
    cluster.allow(USER, "--producer", "--topic", "orders")
    thief, token, sees_orders = clients.log_in(), clients.token(), clients.console()

    (tmp_path / "new.password").write_text("a-new-password")
    run(cluster, *commands("A leaked password"))
    assert (clients.log_in(), sees_orders()) == (None, False)
    assert (can_write(thief), clients.log_in(token)) == (False, None)

    owner = clients.log_in(Scram(USER, "a-new-password"))
    new_token = create_token(owner)
    assert list(map(can_write, [owner, clients.log_in(new_token)])) == [True, True]

    restart_all(cluster, {TOKEN_KEY: "second-key-of-tokens"})
    assert (clients.log_in(token), clients.log_in(new_token)) == (None, None)
    assert can_write(clients.log_in(Scram(USER, "a-new-password")))


def test_a_declared_user(start, tmp_path):
    catalog = tmp_path / "users.yaml"
    catalog.write_text(f"credentials: [{{username: {USER}, password_file: {USER}.password, write: [orders]}}]")
    cluster, clients = start({"hanzo.catalog.file": str(catalog)})
    connection, sees_orders = clients.log_in(), clients.console()

    table = [line.split() for line in cluster.command("users", "list", USER, "admin").splitlines()[1:]]
    assert table == [["admin", "PLAIN", "-", "declared"], [USER, "PLAIN,SCRAM", "-", "declared"]]
    assert json.loads(cluster.command("users", "list", "--output=json")) == []
    listed = json.loads(cluster.command("users", "list", USER, "--output=json", "--include-declared"))
    assert listed == [{"name": USER, "credentials": [], "declared": True}]

    delete, remove = commands("Revoke access")
    for command in ([word for word in remove if word != "--yes"], remove):
        assert re.search("next restart .* hanzo.catalog.file", run(cluster, command))
    assert not can_write(connection)
    replace = ["users", "create", USER, "--password-file", f"{USER}.password"]
    for warning in (run(cluster, replace), run(cluster, delete), cluster.refusal("users", "delete", USER)):
        assert re.search("can still log in .* restart", warning)
    cluster.brokers[1].stop()
    cluster.start(1)
    assert can_write(connection)

    # Another stored password overrides the declared one for SCRAM.
    assert cluster.run("users", "create", USER, "--password-file", "-", stdin="a-new-password").returncode == 0
    assert not can_write(connection)
    run(cluster, delete)
    connection = clients.log_in()
    assert can_write(connection)

    catalog.write_text("credentials: []")
    restart_all(cluster)
    assert (can_write(connection), clients.log_in(), sees_orders()) == (False, None, False)
    assert USER not in cluster.command("acls", "list")


def test_a_super_user(start):
    others = "User:controller;User:admin"
    cluster, clients = start({"super.users": f"{others};User:{USER}"})
    connection, token = clients.log_in(), clients.token()
    run(cluster, *commands("Rights that others have too"))
    assert can_write(connection)

    delete, _ = commands("Revoke access")
    run(cluster, delete)
    assert (can_write(connection), clients.log_in(), clients.log_in(token)) == (False, None, None)


def test_where_resources_without_acls_are_open(start):
    cluster, clients = start({"allow.everyone.if.no.acl.found": "true"})
    allow, deny = commands("If resources without ACLs are open")
    delete, remove = commands("Revoke access")
    with cluster.connect(user="alice") as other:
        connections = [clients.log_in(), other]
        cluster.allow(USER, "--producer", "--topic", "orders")
        assert "topic orders is open to every user, because" in run(cluster, remove)
        assert list(map(can_write, connections)) == [True, True]

        assert "first ACL on topic orders also locks out" in run(cluster, deny)
        assert list(map(can_write, connections)) == [False, False]
        run(cluster, allow)
        assert list(map(can_write, connections)) == [False, True]

    cluster.command("acls", "remove", "--topic", "orders", "--yes")
    assert can_write(connections[0])
    run(cluster, delete)
    assert (can_write(connections[0]), clients.log_in()) == (False, None)
