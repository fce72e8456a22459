"""`hanzo.console.hosts` admits the host names of proxies, and bypasses neither a login nor ACLs."""

import base64
import subprocess
import urllib.error
import urllib.request

import pytest

HOSTS = {"hanzo.console.hosts": "Console.example, [fd00::1]"}


def status(broker, host: str, **headers: str) -> int:
    headers = {"Host": host, "X-Forwarded-For": "192.0.2.7", **headers}
    request = urllib.request.Request(f"http://127.0.0.1:{broker.http_port}/api/v1/cluster", headers=headers)
    try:
        with urllib.request.urlopen(request, timeout=30) as response:
            return response.status
    except urllib.error.HTTPError as error:
        with error:
            return error.code


@pytest.mark.parametrize(("address", "refusal"), [("127.0.0.1", 421), ("", 403)])
def test_only_listed_names_are_admitted(own_broker, address, refusal):
    broker = own_broker(HOSTS)
    broker.settings["hanzo.http.listener"] = f"{address}:{broker.http_port}"
    broker.start()
    assert status(broker, "console.example:8443") == status(broker, "[fd00::1]:80") == 200
    assert status(broker, "console.example.other.example") == refusal


def test_a_login_is_still_required(own_broker):
    users = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_ada="of-ada-1";'
    settings = {"sasl.enabled.mechanisms": "PLAIN", "sasl.jaas.config": users, "hanzo.http.metrics.auth": "open"}
    broker = own_broker(HOSTS | settings, listeners={"CLIENTS": "SASL_PLAINTEXT"})
    broker.start()
    assert status(broker, "console.example") == 401
    assert status(broker, "console.example", Authorization="Basic " + base64.b64encode(b"ada:of-ada-1").decode()) == 200


def test_acls_still_apply(own_broker):
    broker = own_broker({**HOSTS, "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"})
    broker.start()
    assert status(broker, "console.example") == 403


@pytest.mark.parametrize("entry", ["*", "https://console.example", "console.example:8080"])
def test_an_entry_must_be_a_host_name(own_broker, entry):
    command = [*own_broker({"hanzo.console.hosts": entry}).command(), "--check"]
    done = subprocess.run(command, check=False, capture_output=True, text=True, timeout=30)
    assert done.returncode == 2 and "is not a host name" in done.stderr
