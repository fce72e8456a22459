"""The production cluster, and one plain node with the same interface. docs/contributors/testing.md describes both."""

import base64
import ssl
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from confluent_kafka.admin import AdminClient

from lib.broker import WithVariables, release_binary, wait_for
from lib.certificates import Certificates
from lib.cluster import Cluster
from lib.coordinator import wait_for_coordinator
from lib.rest import Rest
from lib.wire import Connection

ADMIN = "admin"
# These log in with PLAIN, and have no ACLs until a test adds some.
USERS = ("alice", "bob", "prometheus")
_SPARE_USERS = tuple(f"user-{number}" for number in range(1, 41))
_PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"
_SECONDS = 60


def password(user: str) -> str:
    return f"{user}-secret"


class Deployment(Cluster):
    """What a test needs of either deployment. `broker` is a node id; `user` is ignored where there are no logins."""

    replication_factor = 1
    scheme = "http"

    def __init__(
        self, directory: Path, count: int, settings: dict[str, str], kind: type[WithVariables], listeners: dict[str, str] | None = None
    ):
        super().__init__(directory, count, settings, listeners, kind=lambda _: kind)
        self.directory = directory

    # Clients

    def client(self, user: str = ADMIN, broker: int | None = None) -> dict:
        """Settings for confluent-kafka."""
        return {"bootstrap.servers": self.brokers[broker].bootstrap if broker else self.bootstrap}

    def admin(self, user: str = ADMIN) -> AdminClient:
        return AdminClient({**self.client(user), "log_level": 0})

    def connect(self, broker: int | None = None, user: str = ADMIN) -> Connection:
        connection = Connection(self.brokers[broker or self.running()[-1]].bootstrap, _SECONDS, self.tls)
        return connection.log_in(user, password(user)) if self.tls else connection

    def properties(self, user: str = ADMIN) -> Path:
        """A file for `--command-config`. It names neither brokers nor a registry."""
        path = self.directory / f"{user}.properties"
        if not path.exists():
            path.touch(0o600)
            path.write_text(self._properties(user))
        return path

    def _properties(self, user: str) -> str:
        return ""

    def flags(self, user: str = ADMIN, broker: int | None = None) -> list[str]:
        """What connects `hanzo-stream` to one broker."""
        bootstrap = self.brokers[broker or self.running()[-1]].bootstrap
        return ["--bootstrap-server", bootstrap, "--command-config", str(self.properties(user))]

    def _run(self, arguments: tuple, broker: int | None, user: str = ADMIN, stdin: str = "") -> subprocess.CompletedProcess[str]:
        command = [release_binary(), *arguments, *self.flags(user, broker)]
        return subprocess.run(command, check=False, input=stdin, capture_output=True, text=True, timeout=120)

    def http_headers(self, user: str | None = ADMIN) -> dict[str, str]:
        if not (self.tls and user):
            return {}
        return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password(user)}".encode()).decode()}

    def http_url(self, broker: int) -> str:
        return f"{self.scheme}://{self.brokers[broker].host}:{self.brokers[broker].http_port}"

    def scrape(self, broker: int | None = None) -> str:
        """`/metrics` of one broker, or of all running brokers joined."""
        if broker is None:
            return "".join(self.scrape(number) for number in self.running())
        request = urllib.request.Request(f"{self.http_url(broker)}/metrics", headers=self.http_headers())
        with urllib.request.urlopen(request, timeout=_SECONDS, context=self.tls) as response:
            return response.read().decode()

    def registry_url(self, broker: int | None = None) -> str:
        node = self.brokers[broker or self.registry_broker()]
        return f"{self.scheme}://{node.host}:{node.registry_port}"

    def registry_broker(self) -> int:
        """The default broker for registry requests: in a cluster, the one without a replica of `_schemas`."""
        return 1

    def rest(self, user: str | None = ADMIN, broker: int | None = None) -> Rest:
        return Rest(self.registry_url(broker), self.http_headers(user), self.tls)

    def registry_client(self, user: str = ADMIN, broker: int | None = None) -> dict:
        """Settings for Confluent's SchemaRegistryClient."""
        return {"url": self.registry_url(broker)}

    # Placement

    def running(self) -> list[int]:
        return [number for number, broker in self.brokers.items() if broker.is_alive()]

    def _metadata(self, topic: str, broker: int | None = None) -> dict:
        with self.connect(broker) as connection:
            [found] = connection.ask("Metadata", 12, topics=[{"name": topic}], allow_auto_topic_creation=False).topics
        return {partition.partition_index: partition for partition in found.partitions}

    def _view(self, number: int, topic: str) -> dict[int, tuple[int, list[int]]]:
        return {index: (found.leader_id, sorted(found.isr_nodes)) for index, found in self._metadata(topic, number).items()}

    def leader_of(self, topic: str, partition: int = 0) -> int:
        def find() -> int:
            found = self._metadata(topic).get(partition)
            return max(found.leader_id, 0) if found else 0

        return wait_for(find, _SECONDS, f"{topic}-{partition} has a leader")

    def non_owner(self, topic: str, partition: int = 0) -> int:
        """A running broker without a replica of the partition; failing that a follower, or the only node."""
        found = wait_for(lambda: self._metadata(topic).get(partition), _SECONDS, f"{topic}-{partition} exists")
        return min(self.running(), key=lambda number: (number in found.replica_nodes, number == found.leader_id))

    def coordinator(self, group: str) -> int:
        def find() -> int:
            with self.connect() as connection:
                return max(connection.ask("FindCoordinator", 3, key=group, key_type=0).node_id, 0)

        return wait_for(find, _SECONDS, f"{group} has a coordinator")

    def wait_for_coordinator(self, group: str) -> None:
        """Until the group's coordinator has loaded its offsets."""
        number = self.coordinator(group)
        self.sync()
        with self.connect(number) as connection:
            wait_for_coordinator(connection, group)

    def create_topic(
        self, name: str, partitions: int = 1, replicas: int | None = None, config: dict[str, str] | None = None, avoid: int | None = None
    ) -> str:
        """Returns once every broker knows the topic. In a cluster, broker `avoid` gets no replica."""
        replicas = replicas or self.replication_factor
        topic = {"name": name, "num_partitions": partitions, "replication_factor": replicas, "assignments": []}
        topic["configs"] = [{"name": key, "value": value} for key, value in (config or {}).items()]
        if avoid and (others := [number for number in self.brokers if number != avoid]):
            rows = [[others[(index + step) % len(others)] for step in range(replicas)] for index in range(partitions)]
            assignments = [{"partition_index": index, "broker_ids": row} for index, row in enumerate(rows)]
            topic |= {"num_partitions": -1, "replication_factor": -1, "assignments": assignments}
        with self.connect() as connection:
            [result] = connection.ask("CreateTopics", 7, topics=[topic], timeout_ms=_SECONDS * 1000).topics
        assert result.error_code == 0, result
        self.sync()
        return name

    # Logs

    def expect_complaint(self, pattern: str) -> None:
        for broker in self.brokers.values():
            broker.expect_complaint(pattern)

    def unexpected_complaints(self) -> list[str]:
        return [f"node {number}: {line}" for number, broker in self.brokers.items() for line in broker.unexpected_complaints()]

    def complaints_since_start(self) -> list[str]:
        """In a cluster, without those of the start: a node warns when the others take long to come up."""
        return self.unexpected_complaints()


@contextmanager
def deployed(deployment: Deployment) -> Iterator[Deployment]:
    """Kills the brokers afterwards, and fails if one has panicked or logged a password."""
    try:
        yield deployment
    finally:
        deployment.kill()
    for node in deployment.brokers.values():
        node.check_secrets()
        assert not [line for line in node.log_lines() if "panicked at" in line], node.log_tail()


class OneNode(Deployment):
    """One node without TLS, logins or ACLs."""

    def __init__(self, directory: Path, settings: dict[str, str] | None = None):
        super().__init__(directory, 1, settings or {}, WithVariables)


class _SecuredNode(WithVariables):
    """Every listener needs TLS and a login. `bootstrap` is the listener CLIENTS."""

    seconds_to_start = _SECONDS
    tls: ssl.SSLContext

    def __init__(self, directory: Path, settings: dict[str, str], listeners: None = None):
        super().__init__(directory, settings, listeners={"INTERNAL": "SASL_SSL"})
        self.ports = {"CLIENTS": self.port, "INTERNAL": self.ports["INTERNAL"]}
        self.protocols = dict.fromkeys(self.ports, "SASL_SSL")
        self.settings.setdefault("hanzo.http.listener", f"https://{self.host}:{self.http_port}")
        self.settings.setdefault("hanzo.registry.listener", self.registry)

    @property
    def registry(self) -> str:
        return f"https://{self.host}:{self.registry_port}"

    def start(self) -> None:
        def serves() -> bool:
            assert self.is_alive(), f"the broker exited:\n{self.log_tail()}"
            with suppress(OSError), Connection(self.bootstrap, 5, self.tls) as connection:
                brokers = connection.log_in(ADMIN, password(ADMIN)).ask("Metadata", 12, topics=[]).brokers
                return self.port in [broker.port for broker in brokers]
            return False

        self.launch()
        wait_for(serves, self.seconds_to_start, lambda: f"the broker serves:\n{self.log_tail()}")
        self.has_served = True


class ProductionCluster(Deployment):
    """Four brokers with replication factor 3, TLS, SASL and ACLs. Nodes 1 to 3 are also controllers."""

    replication_factor = 3
    scheme = "https"

    def __init__(self, directory: Path, settings: dict[str, str] | None = None):
        self.certificates = Certificates(directory / "certificates")
        self.ca_file = str(self.certificates.authority.pem_file)
        self.tls = ssl.create_default_context(cafile=self.ca_file)
        # Tests open thousands of connections, and some machines prefer P-384, which costs several times the CPU.
        self.tls.set_ecdh_curve("prime256v1")
        self._spare_users = iter(_SPARE_USERS)
        self._startup_complaints: set[str] = set()
        super().__init__(directory, 4, self._settings() | (settings or {}), _SecuredNode)
        for broker in self.brokers.values():
            broker.tls = self.tls
            broker.settings["controller.quorum.voters"] = ",".join(broker.settings["controller.quorum.voters"].split(",")[:3])
        last = self.brokers[4]
        last.settings |= {"process.roles": "broker", "listeners": last.listener_settings()["advertised.listeners"]}

    def _settings(self) -> dict[str, str]:
        users = " ".join(f'user_{user}="{password(user)}"' for user in (ADMIN, *USERS, *_SPARE_USERS))
        node, controller = (
            f'{_PLAIN} username="{user}" password="{password(user)}" user_{user}="{password(user)}";' for user in ("node", "controller")
        )
        return {
            **self.certificates.pem_settings(),
            "listener.security.protocol.map": "CLIENTS:SASL_SSL,INTERNAL:SASL_SSL,CONTROLLER:SASL_SSL",
            "inter.broker.listener.name": "INTERNAL",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "sasl.mechanism.inter.broker.protocol": "PLAIN",
            "sasl.mechanism.controller.protocol": "PLAIN",
            "listener.name.clients.plain.sasl.jaas.config": f"{_PLAIN} {users};",
            "listener.name.internal.plain.sasl.jaas.config": node,
            "listener.name.controller.plain.sasl.jaas.config": controller,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            # The quorum must form before any ACL can be read. The inter-broker user has only ClusterAction.
            "super.users": f"User:controller;User:{ADMIN}",
            "default.replication.factor": "3",
            "min.insync.replicas": "2",
            "offsets.topic.num.partitions": "8",
            # A busy test machine must not fence a broker. One that stops, or is killed while connected, is fenced at once.
            "broker.session.timeout.ms": "60000",
        }

    def start(self, *numbers: int) -> None:
        is_new = not any(broker.has_served for broker in self.brokers.values())
        super().start(*numbers)
        if is_new:
            self.allow("node", "--cluster", "--operation", "ClusterAction")
        self._startup_complaints = set(super().unexpected_complaints())

    def complaints_since_start(self) -> list[str]:
        return [line for line in self.unexpected_complaints() if line not in self._startup_complaints]

    def client(self, user: str = ADMIN, broker: int | None = None) -> dict:
        login = {"sasl.mechanism": "PLAIN", "sasl.username": user, "sasl.password": password(user)}
        return {**super().client(user, broker), "security.protocol": "SASL_SSL", "ssl.ca.location": self.ca_file, **login}

    def _properties(self, user: str) -> str:
        return (
            f"security.protocol=SASL_SSL\nssl.truststore.type=PEM\nssl.truststore.location={self.ca_file}\n"
            f'sasl.mechanism=PLAIN\nsasl.jaas.config={_PLAIN} username="{user}" password="{password(user)}";\n'
        )

    def registry_client(self, user: str = ADMIN, broker: int | None = None) -> dict:
        return {"url": self.registry_url(broker), "ssl.ca.location": self.ca_file, "basic.auth.user.info": f"{user}:{password(user)}"}

    def registry_broker(self) -> int:
        if not self._metadata("_schemas"):
            # The first change creates the topic. This one leaves no subject behind and takes no id.
            rest = self.rest(broker=self.running()[-1])
            for method, body in (("PUT", {"compatibility": "NONE"}), ("DELETE", None)):
                status, response = rest.ask(method, "/config/placement", body)
                assert status == 200, response
            self.sync()
        return self.non_owner("_schemas")

    def new_user(self) -> str:
        """A user without ACLs that no other test of this cluster has."""
        return next(self._spare_users)

    def allow(self, user: str, *flags: str) -> None:
        """Runs `acls add` with these flags, and waits until every broker has the ACLs."""
        self.command("acls", "add", "--principal", f"User:{user}", *flags)
