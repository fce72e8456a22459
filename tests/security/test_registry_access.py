"""Which registry callers need a login, and what their request bodies may cost."""

import base64
import json
import re
import select
import socket
import ssl
import urllib.request
from contextlib import ExitStack, suppress

import pytest

from lib.broker import wait_for
from lib.hosts import Hosts
from lib.rest import Rest
from lib.vitals import MIB, Vitals

SCHEMA = {"schema": "{}", "schemaType": "JSON"}
REQUESTS = [
    ("GET", "/subjects", None),
    ("GET", "/schemas/ids/1", None),
    ("GET", "/associations/resources/-/orders", None),
    ("POST", "/subjects/orders-value/versions", SCHEMA),
    ("DELETE", "/subjects/orders-value?permanent=true", None),
]
LOGIN = "Basic " + base64.b64encode(b"alice:alice-secret-5521").decode()
PLAIN = {
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "sasl.jaas.config": 'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="alice-secret-5521";',
}


def launch(broker, listeners: dict[str, str], registry: str = "http://127.0.0.1") -> None:
    """Starts a broker with only these listeners, given as protocol and host. The first is the inter-broker listener."""
    ports = dict(zip(listeners, broker.ports.values(), strict=False))
    bound = ",".join(f"{protocol}://{host}:{ports[protocol]}" for protocol, host in listeners.items())
    broker.settings |= {
        "listeners": f"{bound},CONTROLLER://127.0.0.1:{broker.controller_port}",
        "advertised.listeners": ",".join(f"{protocol}://127.0.0.1:{port}" for protocol, port in ports.items()),
        "listener.security.protocol.map": ",".join([*(f"{protocol}:{protocol}" for protocol in listeners), "CONTROLLER:PLAINTEXT"]),
        "inter.broker.listener.name": next(iter(listeners)),
        "hanzo.registry.listener": f"{registry}:{broker.registry_port}",
    }
    # These configurations are unsafe on purpose.
    broker.expect_complaint("WARN")
    broker.launch()
    wait_for(lambda: "schema registry on" in broker.log_tail() or not broker.is_alive(), 60, broker.log_tail)
    assert broker.is_alive(), broker.log_tail()


def statuses(rest: Rest) -> set[int]:
    return {rest.ask(*request)[0] for request in REQUESTS}


@pytest.mark.parametrize("own_key", [False, True])
def test_a_broker_that_requires_certificates_requires_them_for_schemas(own_broker, certificates, trusting, own_key):
    broker = own_broker({**certificates.pem_settings(), "ssl.client.auth": "required"})
    if own_key:
        broker.settings["listener.name.registry.ssl.client.auth"] = "required"
    launch(broker, {"SSL": "127.0.0.1"}, "https://127.0.0.1")
    url = f"https://127.0.0.1:{broker.registry_port}"
    certified = ssl.create_default_context(cafile=certificates.authority.pem_file)
    certified.load_cert_chain(certificates.client().pem_file)
    assert Rest(url, {}, certified).register("orders-value", {}) == 1
    if own_key:
        with pytest.raises(OSError):
            Rest(url, {}, trusting).ask("GET", "/subjects")
    else:
        assert statuses(Rest(url, {}, trusting)) == statuses(Rest(url, {"Authorization": LOGIN}, trusting)) == {401}


def test_a_registry_without_tls_does_not_bypass_certificates(own_broker, certificates):
    broker = own_broker({**certificates.pem_settings(), "ssl.client.auth": "required"})
    launch(broker, {"SSL": "127.0.0.1"})
    assert statuses(Rest(broker.registry)) == {403}
    assert "hanzo.registry.listener=https://" in Rest(broker.registry).refused("GET", "/subjects")[2]
    broker.kill()
    broker.settings["listener.name.registry.ssl.client.auth"] = "required"
    broker.expect_complaint("client certificates need TLS")
    broker.launch()
    assert broker.process.wait(60) == 2 and "client certificates need TLS" in broker.log_tail()


@pytest.fixture(scope="module")
def hosts():
    with Hosts(1) as network:
        yield network


@pytest.mark.parametrize(
    ("listeners", "status"),
    [
        ({"PLAINTEXT": "0.0.0.0"}, 200),
        ({"PLAINTEXT": "{own}"}, 200),
        ({"PLAINTEXT": "127.0.0.1"}, 403),
        ({"SSL": "0.0.0.0"}, 403),
        ({"SSL": "0.0.0.0", "PLAINTEXT": "0.0.0.0"}, 200),
        ({"PLAINTEXT": "0.0.0.0", "SSL": "0.0.0.0"}, 403),
        ({"SASL_PLAINTEXT": "0.0.0.0", "PLAINTEXT": "127.0.0.1"}, 403),
    ],
    ids=["wildcard", "same-address", "loopback", "certificates", "open-for-clients", "open-for-brokers", "sasl"],
)
def test_remote_callers_are_anonymous_only_where_kafka_clients_are(hosts, own_broker, certificates, listeners, status):
    broker = own_broker(PLAIN if "SASL_PLAINTEXT" in listeners else {}, listeners={"SECOND": "PLAINTEXT"})
    if "SSL" in listeners:
        broker.settings |= {**certificates.pem_settings(), "ssl.client.auth": "required"}
    broker.prefix = ("ip", "netns", "exec", hosts.host(1))
    launch(broker, {protocol: host.format(own=hosts.address(1)) for protocol, host in listeners.items()}, "http://0.0.0.0")
    rest = Rest(f"http://{hosts.address(1)}:{broker.registry_port}")
    assert rest.ask("GET", "/subjects")[0] == status
    assert rest.get("/") == {}, "probes need no login"


def test_requests_that_a_local_proxy_relays_need_a_login(own_broker):
    broker = own_broker(PLAIN, listeners={"SECOND": "PLAINTEXT"})
    launch(broker, {"PLAINTEXT": "127.0.0.1", "SASL_PLAINTEXT": "127.0.0.1"}, "http://0.0.0.0")
    assert Rest(broker.registry).get("/subjects") == []
    for headers in ({"Host": "registry.example"}, {"X-Forwarded-For": "192.0.2.7"}):
        assert statuses(Rest(broker.registry, headers)) == {401}


@pytest.fixture
def small(own_broker):
    broker = own_broker({**PLAIN, "hanzo.memory.bytes": str(64 * MIB), "hanzo.http.metrics.auth": "open"})
    launch(broker, {"SASL_PLAINTEXT": "127.0.0.1"})
    Rest(broker.registry, {"Authorization": LOGIN}).register("first", {})
    return broker


def stall(stack: ExitStack, port: int, line: str, count: int, size: int, login: bool = True) -> list[socket.socket]:
    """Begins `count` requests, and sends all but one byte of each body as far as the broker reads it."""
    head = f"{line} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: {size}\r\n"
    head += f"Authorization: {LOGIN}\r\n\r\n" if login else "\r\n"
    clients = [stack.enter_context(socket.create_connection(("127.0.0.1", port))) for _ in range(count)]
    unsent = dict.fromkeys(clients, memoryview(head.encode() + b" " * (size - 1)))
    while unsent and (writable := select.select([], list(unsent), [], 0.3)[1]):
        for client in writable:
            rest = unsent.pop(client)
            with suppress(ConnectionError):
                if rest := rest[client.send(rest, socket.MSG_DONTWAIT) :]:
                    unsent[client] = rest
    return clients


def charged(broker) -> float:
    with urllib.request.urlopen(f"http://127.0.0.1:{broker.http_port}/metrics", timeout=60) as response:
        return float(re.search(r'hanzo_memory_used_bytes\{purpose="requests"\} (\S+)', response.read().decode())[1])


def test_callers_are_authenticated_before_their_bodies_are_read(small):
    with ExitStack() as stack:
        for client in stall(stack, small.registry_port, "POST /subjects/s/versions", 8, MIB, login=False):
            client.settimeout(60)
            assert client.recv(12) == b"HTTP/1.1 401"
        assert charged(small) == 0
    assert Rest(small.registry).ask("POST", "/subjects/s/versions", b" " * (4 * MIB))[0] == 401, "a response, not a reset"


def test_stalled_bodies_delay_no_other_request(small):
    with ExitStack() as stack:
        stalled = stall(stack, small.registry_port, "POST /subjects/s/versions", 32, 100)
        assert Rest(small.registry, {"Authorization": LOGIN}).ask("POST", "/subjects/first", SCHEMA)[0] == 200
        assert not select.select(stalled, [], [], 0)[0], "the response came before any stalled request timed out"


@pytest.mark.parametrize(("port", "line", "count"), [("registry_port", "GET /subjects", 100), ("http_port", "POST /api/v1/topics", 40)])
def test_bodies_are_charged_to_the_memory_budget(small, port, line, count):
    vitals, rest = Vitals(small), Rest(small.registry, {"Authorization": LOGIN})
    with ExitStack() as stack:
        stall(stack, getattr(small, port), line, count, 4 * MIB)
        vitals.check_growth(64)
        wait_for(lambda: charged(small) >= 4 * MIB, 30, "the bodies are charged")
        assert rest.ask("POST", "/subjects/first", SCHEMA)[0] == 200
    wait_for(lambda: charged(small) == 0, 90, "the memory is released")
    body = json.dumps(SCHEMA).encode()
    assert rest.ask("POST", "/subjects/first", body.ljust(4 * MIB))[0] == 200
    assert rest.ask("POST", "/subjects/first", body.ljust(4 * MIB + 1))[0] == 413
