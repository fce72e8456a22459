"""The client examples on the console's overview work as they are shown, with a token and with a password.

The password is for PLAIN, because the SCRAM of Debian's kcat is too old for Kafka 4.
"""

import html
import os
import re
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from lib.broker import release_binary, wait_for
from lib.drivers import DRIVERS, PYTHON, TOOLS
from lib.environment import for_downloads
from lib.identity_provider import IdentityProvider
from lib.process import CLIENT_JAVA

SECONDS = 180
# The Go example is a fragment. The blank names use the imports that only one mechanism needs.
GO = """package main
import ("context"; "fmt"; "os"; "github.com/twmb/franz-go/pkg/kgo"
    "github.com/twmb/franz-go/pkg/sasl/oauth"; "github.com/twmb/franz-go/pkg/sasl/plain")
var _, _, _ = os.Getenv, oauth.Auth{}, plain.Auth{}
func main() {
%s
if err != nil { panic(err) }
for { client.PollFetches(context.Background()).EachRecord(func(record *kgo.Record) { fmt.Println(string(record.Value)) }) }
}"""


@pytest.fixture
def provider():
    provider = IdentityProvider()
    yield provider
    provider.server.shutdown()


def commands(shown: dict[str, str], directory: Path, bootstrap: str) -> dict[str, list]:
    """Each has a group of its own, so that all read the same record."""
    shown = {name: text.replace("my-service", f"example-{number}") for number, (name, text) in enumerate(shown.items())}
    (directory / "java.properties").write_text(shown["Java, Spring"].replace("/path/to/token", str(directory / "token")))
    (directory / "main.go").write_text(GO % shown["Go"])
    build = ["go", "build", "-o", directory / "go", directory / "main.go"]
    subprocess.run(build, cwd=DRIVERS / "go", env=for_downloads(), check=True, timeout=SECONDS)
    java = [*CLIENT_JAVA, f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file://{directory}/token"]
    java += [f"@{TOOLS}/java/classpath", "org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", bootstrap]
    return {
        "Command line": ["bash", "-ec", shown["Command line"].replace("\nhanzo-stream consume", "\nexec hanzo-stream consume")],
        "Python": [PYTHON, "-u", "-c", shown["Python"]],
        "Node.js": ["node", "-e", shown["Node.js"]],
        "Go": [directory / "go"],
        "Java, Spring": [*java, "--topic", "orders", "--command-config", "java.properties", "--max-messages", "1"],
    } | ({"kcat": ["bash", "-c", f"exec {shown['kcat']} -u"]} if "kcat" in shown else {})


@pytest.mark.parametrize("mechanism", ["OAUTHBEARER", "SCRAM-SHA-512,PLAIN"])
def test_every_example_reads_a_record(own_broker, provider, mechanism, tmp_path):
    settings = {"sasl.enabled.mechanisms": mechanism, "group.initial.rebalance.delay.ms": "0"}
    if mechanism == "OAUTHBEARER":
        settings |= {"sasl.oauthbearer.jwks.endpoint.url": provider.url, "sasl.oauthbearer.expected.audience": "kafka"}
        settings |= {"sasl.oauthbearer.expected.issuer": "tests"}
    broker = own_broker(settings, listeners={"CLIENTS": "SASL_PLAINTEXT"})
    broker.start()
    for arguments in (["topics", "create", "orders", "--partitions", "1"], ["users", "create", "me", "--password-file", "-"]):
        # The option before the subcommand is as good as after it.
        subprocess.run([release_binary(), "-b", broker.bootstrap, *arguments], input=b"secret", check=True, timeout=SECONDS)
    login = f"Bearer {provider.token()}" if mechanism == "OAUTHBEARER" else "Basic bWU6c2VjcmV0"
    request = urllib.request.Request(f"http://127.0.0.1:{broker.http_port}/", headers={"Authorization": login})
    with urllib.request.urlopen(request, timeout=SECONDS) as response:
        examples = re.findall(r'<details name="client".*?<summary>(.*?)</summary>.*?<code>(.*?)</code>', response.read().decode(), re.S)
    shown = {name: html.unescape(text) for name, text in examples}
    assert all(broker.address("CLIENTS") in text for text in shown.values()), shown
    assert ("kcat" in shown) == (mechanism != "OAUTHBEARER"), "kcat cannot be given a token"
    (tmp_path / "token").write_text(provider.token())
    (tmp_path / "hanzo-stream").symlink_to(release_binary().resolve())
    variables = {"TOKEN": provider.token(), "NODE_PATH": str(DRIVERS / "node/node_modules")}
    variables = os.environ | variables | {"PATH": f"{tmp_path}:{os.environ['PATH']}"}

    def run(name: str, command: list) -> str:
        log = tmp_path / f"{name}.log"
        with log.open("w") as output, subprocess.Popen(command, cwd=tmp_path, env=variables, stdout=output, stderr=output) as process:
            try:
                wait_for(lambda: process.poll() is not None or "hello" in log.read_text(), SECONDS, log.read_text)
                assert "hello" in log.read_text(), name
            finally:
                process.kill()
        return name

    runs = commands(shown, tmp_path, broker.address("CLIENTS"))
    with ThreadPoolExecutor(len(runs)) as pool:
        assert list(pool.map(run, runs, runs.values())) == list(shown)
