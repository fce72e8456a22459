"""A source that is neither Apache Kafka nor hanzo-stream: it has older versions and no ACLs API, and DescribeLogDirs hangs."""

import socket
import struct
from collections import Counter

from lib import mirror as m
from lib.broker import wait_for
from lib.delaying_proxy import DelayingProxy
from lib.mirror import SECONDS, mirror
from lib.produce import delete_records
from lib.router import Router
from lib.wire import Connection

FETCH, LIST_OFFSETS, OFFSET_FETCH, FIND_COORDINATOR = 1, 2, 9, 10
LIST_GROUPS, API_VERSIONS, DESCRIBE_ACLS, DESCRIBE_LOG_DIRS = 16, 18, 29, 35
NEWEST = {FETCH: 11, LIST_OFFSETS: 4}
# A key, its oldest and newest version, and no tagged fields.
API = struct.Struct(">hhhb")


class OtherBroker(DelayingProxy):
    def __init__(self, upstream_port: int):
        self.requests: Counter[int] = Counter()
        super().__init__(upstream_port)

    def _exchange(self, upstream: socket.socket, request: bytes) -> bytes:
        key, version = struct.unpack_from(">hh", request, 4)
        self.requests[key] += 1
        if version > NEWEST.get(key, version):
            raise OSError("an unsupported version closes the connection")
        if key == DESCRIBE_LOG_DIRS:
            return b""
        response = bytearray(super()._exchange(upstream, request))
        if key == API_VERSIONS:
            for position in range(11, 11 + (response[10] - 1) * API.size, API.size):
                api, oldest, newest, tags = API.unpack_from(response, position)
                API.pack_into(response, position, 9999 if api == DESCRIBE_ACLS else api, oldest, NEWEST.get(api, newest), tags)
            return bytes(response).replace(b"hanzo.version", b"other.version")
        return bytes(response)


def test_versions_are_negotiated_and_the_rest_is_left_out(own_broker, target, tmp_path):
    source = own_broker({"offsets.topic.num.partitions": "1"}, listeners={"PROXIED": "PLAINTEXT"})
    with OtherBroker(source.ports["PROXIED"]) as proxy:
        source.settings["advertised.listeners"] = f"PLAINTEXT://{source.bootstrap},PROXIED://{proxy.address}"
        source.start()
        (tmp_path / "source.properties").write_text(f"bootstrap.servers={proxy.address}\n")
        source.client = lambda: {"bootstrap.servers": source.bootstrap}
        for topic in ("events", "unrelated"):
            m.create_topic(source, topic)
        m.write(source, "events", "ab")
        assert "--skip acls" in target.refusal("mirror", "start", "events")
        assert mirror(target, "start", "events", "--skip", "acls")["topics"][0]["bytes"] is None
        m.catch_up(target)

        target.stop()
        m.write(source, "events", "cd")
        m.write(source, "events", "e")
        with Router.of_address(source.bootstrap) as router, Connection(source.bootstrap) as connection:
            router.create_internal_topics()
            assert delete_records(connection, "events", 4) == (0, 4)
        for number in range(10):
            with m.consumer(source, f"group-{number}") as member:
                member.commit(offsets=[m.TopicPartition("unrelated", 0, 0)], asynchronous=False)
        target.start()
        wait_for(lambda: m.values(target, "events") == ["e"], SECONDS, "it finds the new log start with ListOffsets")
        proxy.requests.clear()
        wait_for(lambda: proxy.requests[LIST_GROUPS] >= 3, SECONDS, "three rounds have begun")
        requests = proxy.requests.copy()
        assert requests[OFFSET_FETCH] + requests[FIND_COORDINATOR] <= requests[LIST_GROUPS] + 1, "one request covers all unrelated groups"
