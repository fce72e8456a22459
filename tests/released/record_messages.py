"""Records what the nodes of a release send each other, with a proxy in front of every listener.

`node-messages.txt` gets requests and their responses: the kind, `request` or `response`, and the body of the NodeMessage with its
unprintable bytes escaped as in a URL. `quorum-messages.txt` gets the content of kind 0 in hex. Unit tests read both.

A second commit names the release that founds the cluster. The files' names then end with its `hanzo.version`, which is raised last.

    cd tests && ../.tools/python/bin/python -m released.record_messages COMMIT [FOUNDER]
"""

import io
import re
import socket
import string
import struct
import tempfile
import threading
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.parse import quote

from lib import archive, backups, mirror, queues, released, streams_group
from lib.broker import WithVariables, wait_for
from lib.delaying_proxy import read_frame
from lib.group_members import BareGroup
from lib.object_store import Directory
from lib.ports import free_port
from lib.production import Deployment, deployed
from lib.proxy import Visitor
from lib.router import SECONDS, Router
from lib.transactional import TransactionalProducer
from released import node_traffic

NODE_MESSAGE = 10_000
QUORUM, COMMAND, COLLECT, QUEUE_ACKNOWLEDGE, READ_SCHEMAS, FORWARDED = 0, 1, 4, 47, 68, 72
KINDS = {*range(8), *range(40, 44), *range(45, 52), *range(64, 79), *range(80, 93), *range(94, 98)}
KINDS |= {*range(100, 104), *range(110, 116), 126, 127}
# node-message-variants.txt has the other commands.
COMMANDS = {"ReportLogs", "CommitManifest", "CommitArchive", "AlterConsoleSession", "ClaimStore", "AlterMirrors", "RestoreTopic"}
SETTINGS = {
    **released.SETTINGS,
    **queues.SETTINGS,
    **streams_group.SETTINGS,
    **backups.SETTINGS,
    "hanzo.cluster.id": "released-cluster",
    "super.users": "User:ANONYMOUS;User:ada",
    # With shorter intervals, four brokers keep a small machine busy while they are idle.
    "log.retention.check.interval.ms": "1000",
    "remote.log.manager.task.interval.ms": "1000",
    "hanzo.backup.interval.ms": "10000",
    "default.replication.factor": "3",
    "hanzo.audit.topic": "trail",
    "hanzo.http.metrics.auth": "required",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.jaas.config": 'org.apache.kafka.common.security.plain.PlainLoginModule required user_ada="only-for-tests";',
}
PAGES = ["overview", "cluster", "clients", "topics", "topics/orders", "topics/orders/messages", "groups", "groups/readers", "transactions"]
PAGES += ["history?topic=orders", "history?group=readers"]
PAGES += ["cluster/brokers/2", "cluster/reassignments", "topics/usage", "topics/numbers", "topics/tasks", "dead-letters"]
PAGES += ["groups/workers", "groups/counter", "groups/billing", "groups/books"]


class Recorder:
    """Keeps the smallest exchange of each shape."""

    def __init__(self):
        self.exchanges: dict[tuple, tuple[bytes, bytes]] = {}

    def listen(self, stack: ExitStack, upstream_port: int) -> str:
        """Returns the address of a new proxy."""
        listener = stack.enter_context(socket.create_server(("127.0.0.1", port := free_port())))

        def accept() -> None:
            with suppress(OSError):
                while True:
                    threading.Thread(target=self._serve, args=(listener.accept()[0], upstream_port), daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()
        return f"127.0.0.1:{port}"

    def _serve(self, client: socket.socket, upstream_port: int) -> None:
        requests: dict[bytes, bytes] = {}

        def send_requests(upstream: socket.socket) -> None:
            for frame in frames(client):
                key, _, correlation_id, client_id_length = struct.unpack_from(">hh4sh", frame, 4)
                if key == NODE_MESSAGE:
                    requests[correlation_id] = frame[15 + max(client_id_length, 0) :]
                with suppress(OSError):
                    upstream.sendall(frame)
            with suppress(OSError):
                upstream.shutdown(socket.SHUT_RDWR)

        with suppress(OSError), client, socket.create_connection(("127.0.0.1", upstream_port)) as upstream:
            threading.Thread(target=send_requests, args=(upstream,), daemon=True).start()
            for frame in frames(upstream):
                if request := requests.pop(frame[4:8], None):
                    self._keep(request, frame[9:])
                client.sendall(frame)
            client.shutdown(socket.SHUT_RDWR)

    def _keep(self, request: bytes, response: bytes) -> None:
        kind, content = parse_request(request)
        key = kind, shape(kind, content), response[:2], shape(kind, read_bytes(io.BytesIO(response[2:])), is_response=True)
        self.exchanges[key] = min(self.exchanges.get(key, (request, response)), (request, response), key=lambda pair: len(b"".join(pair)))

    def recorded(self) -> set:
        """The kinds that have succeeded, and the names in the commands."""
        succeeded = [(kind, request) for kind, request, error, _ in list(self.exchanges) if error == b"\0\0"]
        return {kind for kind, _ in succeeded} | {name for kind, request in succeeded if kind == COMMAND for name in request.split()}

    def expect(self, *wanted: int | str) -> None:
        wait_for(lambda: set(wanted) <= self.recorded(), SECONDS, lambda: f"{set(wanted) - self.recorded()} are recorded")

    def distinct(self) -> Iterator[tuple]:
        """The keys, without those whose shapes only combine the parts of others of their kind."""
        covered = set()
        for key in sorted(self.exchanges, key=lambda key: -len(key[1] + key[3])):
            kind, request, error, response = key
            parts = {(kind, error, side, part) for side, text in enumerate((request, response)) for part in text.split(" ")}
            if kind == COMMAND or not parts <= covered:
                covered |= parts
                yield key

    def write(self, release: Path, suffix: str) -> None:
        lines, quorum = [], {}
        for key in sorted(self.distinct()):
            exchange = self.exchanges[key]
            for side, body in zip(("request", "response"), exchange, strict=True):
                lines.append(f"{key[0]} {side} {quote(body, string.punctuation.replace('%', '') + ' ')}\n")
            if key[0] == QUORUM:
                quorum[key[1]] = parse_request(exchange[0])[1].hex() + "\n"
        (release / f"node-messages{suffix}.txt").write_text("".join(lines))
        (release / f"quorum-messages{suffix}.txt").write_text("".join(quorum.values()))


def frames(connection: socket.socket) -> Iterator[bytes]:
    with suppress(OSError):
        while True:
            yield read_frame(connection)


def read_bytes(stream: io.BytesIO) -> bytes:
    """Kafka's COMPACT_BYTES."""
    length = shift = 0
    while (byte := stream.read(1)[0]) & 0x80:
        length, shift = length | (byte & 0x7F) << shift, shift + 7
    return stream.read((length | byte << shift) - 1)


def parse_request(body: bytes) -> tuple[int, bytes]:
    """The kind and the content, which follow the sender's id and address."""
    stream = io.BytesIO(body[4:])
    read_bytes(stream)
    return stream.read(1)[0], read_bytes(stream)


def shape(kind: int, content: bytes, is_response: bool = False) -> str:
    """Equal for contents that differ only in their values."""
    if not content:
        return ""
    if kind == QUORUM:
        # After the version, the cluster id, the sender and the receiver: hello or Raft, and its first field.
        # Version 2 has the founding id before the cluster id.
        start = 1 if content[0] == 1 else 17
        body = start + 44 + int.from_bytes(content[start : start + 4])
        return (content[:1] + content[body : body + 2]).hex()
    if kind in (COLLECT, FORWARDED):
        return "some"
    if kind == READ_SCHEMAS and is_response:
        return "batches" if len(content) > 8 else "none"
    if content in (b"\0", b"\1", b"[]", b"[null]"):
        return content.hex()
    if kind == QUEUE_ACKNOWLEDGE:
        # Its enums are in lower case.
        return " ".join(sorted(set(re.findall(r'"([a-z_]+)"', content.decode()))))
    # Fields, with their values if those are empty and so show no type, and the variants of enums.
    found = re.findall(r'"(\w+)":(null|\[\]|\{\})?|"((?:[A-Z][a-z]+)+)"', content.decode(errors="replace"))
    return " ".join(sorted(set(map("".join, found))))


class ProxiedCluster(Deployment):
    def flags(self, user: str = "", broker: int | None = None) -> list[str]:
        """The command line sends some kinds to its bootstrap server."""
        advertised = self.brokers[broker or self.running()[-1]].settings["advertised.listeners"]
        return ["--bootstrap-server", advertised.split(",")[0].removeprefix("PLAINTEXT://")]


def cluster_behind_proxies(stack: ExitStack, directory: Path, recorder: Recorder) -> Deployment:
    """Three voters, and node 4, which is only a broker."""
    settings = mirror.mirror_settings(directory / "source.properties") | SETTINGS | Directory(directory / "store").settings()
    settings["hanzo.archive.url"] = Directory(directory / "archive").url
    cluster = stack.enter_context(deployed(ProxiedCluster(directory, 4, settings, WithVariables, {"CLIENTS": "SASL_PLAINTEXT"})))
    cluster.replication_factor = 3
    queues.serve_http_queues(cluster)
    voters = ",".join(f"{number}@{recorder.listen(stack, cluster.brokers[number].controller_port)}" for number in (1, 2, 3))
    for number, broker in cluster.brokers.items():
        broker.variables = {"KAFKA_CLIENT_USERS": "ada", "KAFKA_CLIENT_PASSWORDS": "only-for-tests"}
        if number == 4:
            broker.settings |= {"process.roles": "broker", "listeners": broker.listener_settings()["advertised.listeners"]}
        broker.settings["controller.quorum.voters"] = voters
        broker.settings["advertised.listeners"] = f"PLAINTEXT://{recorder.listen(stack, broker.port)},CLIENTS://{broker.address('CLIENTS')}"
    return cluster


def use_every_feature(cluster: Deployment) -> None:
    tiered = {"remote.storage.enable": "true", "segment.bytes": "1048576"}
    cluster.create_topic("orders", 4, config=tiered | archive.ARCHIVED)
    for partition in range(4):
        for _ in range(3):
            archive.send(cluster, "orders", [b"." * 500_000], partition=partition)
        archive.wait_for_group_offset(cluster, "orders", 3, partition=partition)
    with Router(cluster.connect, list(cluster.brokers)) as router:
        router.create_internal_topics()
        group = BareGroup(router, "readers", "orders")
        epoch = group.join("member").member_epoch
        assert [group.commit("member", epoch, partition).error_code for partition in range(4)] == [0] * 4
        # `groups describe` requests the lost records of a group that is behind the log start.
        archive.send(cluster, cluster.create_topic("clicks"), [b"a", b"b", b"c"])
        assert BareGroup(router, "readers", "clicks").commit("member", epoch).error_code == 0
        cluster.command("topics", "purge", "clicks", "--yes")
        producer = TransactionalProducer(router, "open")
        producer.must(producer.init)
        producer.must(producer.produce, *router.create_topic("ledger", 1, 3), b"open")
    for number in cluster.brokers:
        cluster.command("topics", "create", f"created-at-{number}", broker=number)
        cluster.rest(broker=number).register(f"subject-{number}", {"type": "object"})
        for command in (("cluster", "status"), ("cluster", "quorum"), ("groups", "describe", "readers")):
            cluster.command(*command, broker=number)
        visitor, console = Visitor(), cluster.http_url(number)
        visitor.log_in(console, "ada", "only-for-tests")
        assert [visitor.request(f"{console}/api/v1/{page}").status for page in PAGES] == [200] * len(PAGES)
        visitor.log_out(console)


def change_the_quorum(cluster: Deployment, recorder: Recorder) -> None:
    """A crash of all nodes, an empty disk and the removal of a voter."""
    cluster.kill()
    for broker in cluster.brokers.values():
        (broker.data / "hanzo-metadata" / "boot-id").unlink()

    # Without a quorum a node cannot register, and its next process reports that attempt. Only one of the two can be the controller.
    for broker in (cluster.brokers[1], cluster.brokers[2]):
        broker.launch()
        wait_for((broker.data / "hanzo-broker-starts").exists, SECONDS, "the node tries to register")
        broker.kill()

    cluster.brokers[1].launch()
    cluster.brokers[4].launch()
    wait_for(lambda: 6 in recorder.recorded(), SECONDS, "a node without a controller requests the voters")
    cluster.start(2, 3)
    cluster.command("cluster", "status", "--wait")
    backups.lose_volume(cluster.brokers[3])
    cluster.start(3)
    cluster.wait_for_quorum(1, 2, 3)
    cluster.command("cluster", "quorum", "--remove", str(min({1, 2, 3} - {cluster.controller()})), broker=4)


def main() -> None:
    release, recorder = released.select_for_recording(), Recorder()
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        cluster = cluster_behind_proxies(stack, Path(directory), recorder)
        released.found(cluster, founder := released.founder())
        if founder:
            recorder.exchanges.clear()
        suffix = f"-{released.hanzo_version(cluster)}" if founder else ""

        node_traffic.send_all(cluster, recorder.expect)
        use_every_feature(cluster)
        change_the_quorum(cluster, recorder)
        recorder.expect(*KINDS, *COMMANDS, "failed_starts")
        if founder:
            cluster.command("cluster", "upgrade")
            recorder.expect("ReportReplicaLimit")

    # Reports name the log directories.
    recorder.exchanges = {key: tuple(hide(directory, body) for body in pair) for key, pair in recorder.exchanges.items()}
    recorder.write(release, suffix)


def hide(directory: str, body: bytes) -> bytes:
    """Replaces the path with one of the same length."""
    return body.replace(directory.encode(), b"/" + b"d" * (len(directory.encode()) - 1))


if __name__ == "__main__":
    main()
