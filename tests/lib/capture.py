"""Capture under test: in brokers or as its own process, raw requests, PostHog's real SDKs, and the records that arrive."""

import json
import os
import re
import ssl
import subprocess
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPMessage, HTTPSConnection
from pathlib import Path
from urllib.parse import urlsplit

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, TopicPartition

from lib.broker import REPOSITORY, TOOLS, Broker, release_binary, wait_for
from lib.metrics import metric
from lib.ports import free_port
from lib.process import Process
from lib.production import ADMIN, Deployment

TOPIC, DEAD_LETTERS, USER = "events_plugin_ingestion", "dead_letter", "insights-capture"
TOKEN, TEAM = "phc_test", "team_1"
V1 = "/i/v1/analytics/events"
# For `BROKER_SETTINGS`; `broker_url` finds the port.
SETTINGS = {"hanzo.capture.listener": "127.0.0.1:0", "hanzo.capture.tokens": f"{TOKEN}:{TEAM}"}
SERVER_SDKS = ("python-7", "python-8", "node-5", "node-6")
_SDKS = REPOSITORY / "tests/capture/sdks"
_SECONDS = 120


def enable_capture(deployment: Deployment) -> dict[int, str]:
    """Gives each broker of a deployment that has not started a capture port, with TLS in production. Returns the URLs by node id."""
    urls = {number: f"{deployment.scheme}://{broker.host}:{free_port()}" for number, broker in deployment.brokers.items()}
    for number, url in urls.items():
        deployment.brokers[number].settings |= SETTINGS | {"hanzo.capture.listener": url}
    return urls


def broker_url(broker: Broker) -> str:
    def urls() -> list[str]:
        return re.findall(r"capture on (\S+),", "\n".join(broker.log_lines()))

    return wait_for(urls, _SECONDS, "capture has started")[-1]


class CaptureProcess(Process):
    """`with CaptureProcess(deployment, directory) as capture:` runs `hanzo-stream capture`, logged in as `user`."""

    def __init__(
        self, deployment: Deployment, directory: Path, settings: dict[str, str] | None = None, user: str = ADMIN, config: Path | None = None
    ):
        self.http_port = free_port()
        own = {"hanzo.capture.listener": f"http://127.0.0.1:{free_port()}", "hanzo.http.listener": f"127.0.0.1:{self.http_port}"}
        settings = ({} if config else SETTINGS) | own | (settings or {})
        self.url = settings["hanzo.capture.listener"]
        command = [release_binary(), "capture", "--bootstrap-server", deployment.bootstrap, "--command-config", deployment.properties(user)]
        command += ["--config", config] if config else []
        command += [f"--set={key}={value}" for key, value in settings.items()]
        super().__init__(command, directory / f"capture-{self.http_port}.log")
        try:
            self.wait_until(lambda: "metrics and health on" in self.output(), _SECONDS, "capture has started")
        except BaseException:
            self.kill()
            raise

    def metric(self, name: str, **labels: object) -> float:
        return metric(request(f"http://127.0.0.1:{self.http_port}", "/metrics", method="GET").body.decode(), name, **labels)


@dataclass
class Response:
    status: int
    headers: HTTPMessage
    body: bytes

    def json(self):
        return json.loads(self.body)


def request(
    url: str, path: str, body=None, headers: dict[str, str] | None = None, method: str = "POST", tls: ssl.SSLContext | None = None
) -> Response:
    """A dict or a list is sent as JSON, and an iterator in chunks."""
    address = urlsplit(url).netloc
    is_tls = url.startswith("https")
    connection = HTTPSConnection(address, timeout=_SECONDS, context=tls) if is_tls else HTTPConnection(address, timeout=_SECONDS)
    try:
        connection.request(method, path, json.dumps(body).encode() if isinstance(body, dict | list) else body, headers or {})
        response = connection.getresponse()
        return Response(response.status, response.headers, response.read())
    finally:
        connection.close()


def event(name: str = "signed_up", **members) -> dict:
    return {"event": name, "distinct_id": "user-1", "uuid": str(uuid.uuid4()), **members}


def send(url: str, events: list, token: str = TOKEN, tls: ssl.SSLContext | None = None) -> Response:
    """One batch in the first protocol."""
    return request(url, "/batch/", {"api_key": token, "batch": events}, tls=tls)


def run_sdk(sdk: str, url: str, events: list[dict], ca_file: str | None = None, token: str = TOKEN, **options) -> list[str]:
    """Has one of `SERVER_SDKS` capture events as `event()` makes them, and shut down. Returns the errors that it reported.

    `options` go to the SDK's constructor. Events whose names begin with `$ai_` go through its method for AI events.
    """
    assert urlsplit(url).hostname == "127.0.0.1"
    environment = {"PATH": os.environ["PATH"], "NO_PROXY": "*"}
    if sdk.startswith("python"):
        command = [TOOLS / "posthog" / sdk / "bin/python", _SDKS / "send.py"]
        environment |= dict.fromkeys(("REQUESTS_CA_BUNDLE", "SSL_CERT_FILE"), ca_file) if ca_file else {}
    else:
        command = ["node", _SDKS / "send.js", f"posthog-{sdk}"]
        environment |= {"NODE_PATH": str(TOOLS / "posthog/node_modules")} | ({"NODE_EXTRA_CA_CERTS": ca_file} if ca_file else {})
    task = json.dumps({"host": url, "token": token, "events": events, "options": options})
    done = subprocess.run(command, input=task, env=environment, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout.splitlines()[-1])


@contextmanager
def browsing(url: str, script: str, token: str = TOKEN) -> Iterator[subprocess.Popen]:
    """Has posthog-js in Chromium send from a page of another origin (browse.js). The browser stays open meanwhile."""
    assert urlsplit(url).hostname == "127.0.0.1"
    modules = f"{TOOLS / 'posthog/node_modules'}:{REPOSITORY / 'tests/console/driver/node_modules'}"
    command = ["node", _SDKS / "browse.js", url, token, script]
    with subprocess.Popen(command, env={**os.environ, "NODE_PATH": modules}, stdin=subprocess.PIPE) as driver:
        yield driver


class Tail:
    """Reads a topic from its start; each call returns what has been committed since the last one."""

    def __init__(self, deployment: Deployment, topic: str = TOPIC):
        self.deployment, self.topic = deployment, topic
        self._offsets: dict[int, int] = {}

    def records(self) -> list[Message]:
        settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 10}
        consumer = Consumer({**self.deployment.client(), **settings, "log_level": 0})
        try:
            unread = set(consumer.list_topics(self.topic, _SECONDS).topics[self.topic].partitions)
            consumer.assign([TopicPartition(self.topic, index, self._offsets.get(index, OFFSET_BEGINNING)) for index in unread])
            records = []
            while unread:
                message = consumer.poll(_SECONDS)
                assert message is not None, f"no end of {self.topic}"
                if message.error() is None:
                    records.append(message)
                    self._offsets[message.partition()] = message.offset() + 1
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unread.discard(message.partition())
            return records
        finally:
            consumer.close()

    def envelopes(self) -> list[dict]:
        return [json.loads(record.value()) for record in self.records()]

    def ids(self) -> list[str]:
        return [envelope["id"] for envelope in self.envelopes()]


def create_validated_topics(deployment: Deployment, partitions: int = 2) -> None:
    """Both topics. Capture's has the standard's schema, so an envelope that violates it is missing there."""
    schema = REPOSITORY / "config/schemas/events_plugin_ingestion.json"
    body = {"schemaType": "JSON", "schema": schema.read_text()}
    status, response = deployment.rest().ask("POST", f"/subjects/{TOPIC}-value/versions", body)
    assert status == 200, response
    deployment.create_topic(DEAD_LETTERS)
    deployment.create_topic(TOPIC, partitions, config={"hanzo.validation": "dead_letter", "hanzo.validation.key": "team_id"})


def headers_of(record: Message) -> dict[str, str]:
    """A dead letter's headers, without their prefix."""
    return {name.removeprefix("dead_letter."): value.decode() for name, value in record.headers() if value is not None}
