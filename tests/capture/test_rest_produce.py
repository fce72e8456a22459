"""Produce over the v2 route of Confluent's REST Proxy, through a broker that has no replica of the topic."""

import base64
import json
import os
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from lib.broker import wait_for
from lib.metrics import metric
from lib.ports import free_port
from lib.production import ADMIN, OneNode, ProductionCluster
from lib.rest import Rest

JSON = "application/vnd.kafka.json.v2+json"
BINARY = "application/vnd.kafka.binary.v2+json"


class Site:
    """A deployment whose first broker has the REST listener."""

    def __init__(self, deployment):
        self.deployment = deployment
        self.url = f"{deployment.scheme}://127.0.0.1:{free_port()}"
        deployment.brokers[1].settings["hanzo.rest.listener"] = self.url

    def rest(self, user: str | None = ADMIN, content_type: str = JSON) -> Rest:
        return Rest(self.url, {**self.deployment.http_headers(user), "Content-Type": content_type}, self.deployment.tls)

    def topic(self, name: str, partitions: int = 1, config: dict[str, str] | None = None) -> str:
        return self.deployment.create_topic(name, partitions, config=config, avoid=1)

    def produce(self, topic: str, records: list[dict], user: str = ADMIN, content_type: str = JSON) -> list[dict]:
        status, response = self.rest(user, content_type).ask("POST", f"/topics/{topic}", {"records": records})
        assert status == 200 and len(response["offsets"]) == len(records), response
        return response["offsets"]

    def stored(self, topic: str, partition: int = 0) -> dict[int, tuple[bytes | None, bytes | None]]:
        """Key and value by offset."""
        consumer = Consumer({**self.deployment.client(), "group.id": "rest", "enable.auto.commit": False, "enable.partition.eof": True})
        consumer.assign([TopicPartition(topic, partition, 0)])
        records = {}
        while not (message := consumer.poll(60)).error():
            records[message.offset()] = (message.key(), message.value())
        consumer.close()
        assert message.error().name() == "_PARTITION_EOF", message.error()
        return records

    def metric(self, name: str, **labels: object) -> float:
        return metric(self.deployment.scrape(1), name, **labels)


def run(kind, tmp_path_factory):
    site = Site(kind(tmp_path_factory.mktemp(kind.__name__)))
    try:
        site.deployment.start()
        yield site
    finally:
        site.deployment.kill()
    for node in site.deployment.brokers.values():
        node.check_secrets()
        assert not [line for line in node.log_lines() if "panicked at" in line], node.log_tail()


@pytest.fixture(scope="module")
def plain(tmp_path_factory):
    yield from run(OneNode, tmp_path_factory)


@pytest.fixture(scope="module")
def secured(tmp_path_factory):
    yield from run(ProductionCluster, tmp_path_factory)


@pytest.fixture(params=["plain", "secured"])
def site(request):
    return request.getfixturevalue(request.param)


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def test_json_is_stored_as_its_text(site, topic_name):
    topic, before = site.topic(topic_name()), site.metric("hanzo_rest_records_total", result="committed")
    body = b'{"records": [{"key": "ana", "value": {"total": 1.10, "note": "a b"}}, {"key": 7, "value": null}, {"value": [1, 2]}]}'
    status, response = site.rest(content_type=f"{JSON}; charset=utf-8").ask("POST", f"/topics/{topic}", body)
    offsets = [{"partition": 0, "offset": offset, "error_code": None, "error": None} for offset in range(3)]
    assert (status, response) == (200, {"offsets": offsets, "key_schema_id": None, "value_schema_id": None})
    assert site.stored(topic) == {0: (b'"ana"', b'{"total":1.10,"note":"a b"}'), 1: (b"7", None), 2: (None, b"[1,2]")}
    assert site.metric("hanzo_rest_records_total", result="committed") == before + 3


def test_escapes_in_json_keys_are_normalized(plain, topic_name):
    topic = plain.topic(topic_name())
    keys = {
        r'"caf\u00e9"': '"café"',
        '"café"': '"café"',
        r'{"\u007a":1.10,"a":["\/\u000a\u0022\\","\ud83d","\ud83d\ude00"]}': r'{"z":1.10,"a":["/\n\"\\","\ud83d","😀"]}',
    }
    records = ",".join(f'{{"key":{key},"value":{key}}}' for key in keys)
    assert plain.rest().ask("POST", f"/topics/{topic}", f'{{"records":[{records}]}}'.encode())[0] == 200
    assert list(plain.stored(topic).values()) == [(stored.encode(), sent.encode()) for sent, stored in keys.items()]


def test_schema_fields_may_be_null(plain, topic_name):
    body = ONE | dict.fromkeys(("key_schema", "key_schema_id", "value_schema", "value_schema_id"))
    assert plain.rest().ask("POST", f"/topics/{plain.topic(topic_name())}", body)[0] == 200


def test_a_json_key_passes_the_key_check(site, topic_name):
    topic = site.topic(topic_name(), config={"hanzo.validation": "reject", "hanzo.validation.key": "team_id"})
    site.deployment.rest().register(f"{topic}-value", {"type": "object"})
    results = site.produce(topic, [{"key": key, "value": {"team_id": 'té"'}} for key in ('té"', "other", ['té"'])])
    assert [result["error_code"] for result in results] == [None, 1, 1]


def test_binary_keys_select_the_partition_of_kafka_clients(site, topic_name):
    topic, keys, expected = site.topic(topic_name(), 5), [bytes([255, number]) for number in range(40)], {}
    producer = Producer({**site.deployment.client(), "partitioner": "murmur2"})
    for key in keys:
        producer.produce(topic, b"", key, on_delivery=lambda _, message: expected.update({message.key(): message.partition()}))
    assert producer.flush(60) == 0
    records = [{"key": encoded(key), "value": encoded(b"\0" + key)} for key in keys]
    *by_key, named = site.produce(topic, [*records, {**records[0], "partition": 4}], content_type=BINARY)
    assert ([result["partition"] for result in by_key], named["partition"]) == ([expected[key] for key in keys], 4)
    stored = [site.stored(topic, partition) for partition in range(5)]
    assert [stored[result["partition"]][result["offset"]] for result in by_key] == [(key, b"\0" + key) for key in keys]


def test_concurrent_requests_get_their_own_offsets(site, topic_name):
    topic = site.topic(topic_name())
    requests = [[f"{request}-{index}-{'x' * 600}" for index in range(1 + 13 * request)] for request in range(16)]
    with ThreadPoolExecutor(8) as pool:
        responses = list(pool.map(lambda values: site.produce(topic, [{"value": value} for value in values]), requests))
    stored = site.stored(topic)
    assert [[json.loads(stored[result["offset"]][1]) for result in results] for results in responses] == requests
    assert len(stored) == sum(map(len, requests))


def test_a_rejected_record_fails_alone(site, topic_name):
    topic = site.topic(topic_name(), config={"hanzo.validation": "reject", "max.message.bytes": "2000"})
    site.deployment.rest().register(f"{topic}-value", {"type": "string"})
    too_large = "".join(f"{number * 2654435761 % 2**32:x}" for number in range(2000))
    results = site.produce(topic, [{"value": "a"}, {"value": 1}, {"value": too_large}, {"value": "b", "partition": 1}, {"value": "c"}])
    assert [(result["offset"], result["error_code"]) for result in results] == [(0, None), (None, 1), (None, 1), (None, 1), (1, None)]
    assert "string" in results[1]["error"] and f"{topic}-1" in results[3]["error"], results
    assert site.stored(topic) == {0: (None, b'"a"'), 1: (None, b'"c"')}


def test_a_json_key_does_not_repeat_the_same_key_without_quotes(plain, topic_name):
    topic = plain.topic(topic_name(), config={"hanzo.dedup.id": "key"})
    plain.produce(topic, [{"key": "a"}] * 2)
    plain.produce(topic, [{"key": base64.b64encode(b"a").decode()}], content_type=BINARY)
    assert plain.stored(topic) == {0: (b'"a"', None), 2: (b"a", None)}


def test_an_invalid_record_becomes_a_dead_letter(site, topic_name):
    topic = site.topic(topic_name(), config={"hanzo.validation": "dead_letter", "hanzo.dead.letter.topic": "{topic}.dlq"})
    site.deployment.rest().register(f"{topic}-value", {"type": "string"})
    results = site.produce(topic, [{"value": "a"}, {"value": 1}, {"value": "c"}])
    assert [(result["offset"], result["error_code"]) for result in results] == [(0, None), (1, None), (2, None)]
    assert site.stored(topic) == {0: (None, b'"a"'), 2: (None, b'"c"')}
    site.deployment.sync()
    assert site.stored(f"{topic}.dlq") == {0: (topic.encode(), b"1")}


def test_a_deleted_topic_is_404_and_its_successor_is_written(site, topic_name):
    topic = site.topic(topic_name(), 3)
    site.produce(topic, [{"value": 1, "partition": partition} for partition in range(3)])
    site.deployment.command("topics", "delete", topic, "--yes")
    site.deployment.sync()
    assert site.rest().refused("POST", f"/topics/{topic}", {"records": [{}]}) == (404, 40401, f"the topic {topic} does not exist")
    site.topic(topic)
    results = site.produce(topic, [{"key": key} for key in range(8)])
    assert [(result["partition"], result["offset"]) for result in results] == [(0, offset) for offset in range(8)], results


ONE = {"records": [{"value": 1}]}
REFUSED = {
    "not JSON": (b'{"records": [', {}, 400, "not JSON"),
    "not UTF-8": (b'{"records": [{"value": "\xff"}]}', {}, 400, "not JSON"),
    "no records": ({}, {}, 422, "missing field `records`"),
    "empty": ({"records": []}, {}, 422, "records is empty"),
    "too many": ({"records": [{}] * 10_001}, {}, 422, "more than 10000 records"),
    "headers": ({"records": [{"value": 1, "headers": [{"name": "a"}]}]}, {}, 422, "unknown field `name`"),
    "schema": (ONE | {"value_schema_id": 1}, {}, 422, "must be null"),
    "partition": ({"records": [{"partition": "0"}]}, {}, 422, "invalid type"),
    "base64": ({"records": [{"value": "AA=="}, {"key": "?"}]}, {"Content-Type": BINARY}, 422, "records[1].key is not a string in base64"),
    "too large": ({"records": [{"value": "x" * (4 << 20)}]}, {}, 413, "more than 4194304 bytes"),
    "content type": (ONE, {"Content-Type": "application/json"}, 415, JSON),
    "compressed": (ONE, {"Content-Encoding": "gzip"}, 415, "compressed"),
    "web page": (ONE, {"Origin": "http://localhost"}, 403, "web pages"),
}


def test_a_malformed_request_writes_nothing(plain, topic_name):
    topic = plain.topic(topic_name())
    for case, (body, headers, status, message) in REFUSED.items():
        found = plain.rest().refused("POST", f"/topics/{topic}", body, headers=headers)
        assert found[0] == status and message in found[2], (case, found)
    assert plain.rest().refused("GET", f"/topics/{topic}")[:2] == (405, 405)
    assert plain.rest().refused("POST", f"/v3/topics/{topic}", ONE)[:2] == (404, 404)
    assert plain.produce(topic, ONE["records"])[0]["offset"] == 0
    assert plain.metric("hanzo_rest_requests_total", status=422) == 7
    plain.deployment.wait_for_coordinator("rest")
    assert plain.produce("__consumer_offsets", ONE["records"])[0]["error_code"] == 1


def test_the_caller_needs_a_login_and_write(secured, topic_name):
    cluster, topic = secured.deployment, secured.topic(topic_name())
    path, user = f"/topics/{topic}", cluster.new_user()
    secured.produce(topic, [{"value": "admin"}])
    cluster.expect_complaint("authentication.failed")
    assert secured.rest(None).refused("POST", path, ONE)[:2] == (401, 40101)
    wrong = {"Authorization": f"Basic {encoded(f'{ADMIN}:wrong'.encode())}"}
    assert secured.rest().refused("POST", path, ONE, headers=wrong)[:2] == (401, 40101)
    assert secured.rest(user).refused("POST", path, ONE) == (403, 40301, f"User:{user} may not Write the topic {topic}")
    assert secured.rest(user).refused("POST", "/topics/missing", ONE)[0] == 403
    audited = f"denied principal=User:{user} .* listener=REST operation=WRITE"
    wait_for(lambda: re.search(audited, "\n".join(cluster.brokers[1].log_lines())), 60, cluster.brokers[1].log_tail)
    cluster.allow(user, "--topic", topic, "--operation", "write")
    assert secured.produce(topic, [{"value": "user"}], user)[0]["offset"] == 1
    assert secured.stored(topic) == {0: (None, b'"admin"'), 1: (None, b'"user"')}


def test_a_produce_quota_applies(secured, topic_name):
    cluster, topic = secured.deployment, secured.topic(topic_name())
    user = cluster.new_user()
    cluster.command("configs", "alter", "--user", user, "--set", "producer_byte_rate=1")
    cluster.allow(user, "--topic", topic, "--operation", "write")
    records = [{"value": encoded(os.urandom(50_000))}]
    assert secured.produce(topic, records, user)[0]["offset"] == 0
    status, response = secured.rest(user).ask("POST", f"/topics/{topic}", {"records": records})
    [second] = response["offsets"]
    assert (status, second["error_code"], second["error"]) == (503, 2, "the produce quota is exceeded")
    assert secured.produce(topic, [{"value": "admin"}])[0]["offset"] == 1


def test_every_acknowledged_record_survives_the_leader(secured, topic_name):
    cluster, topic, acknowledged = secured.deployment, secured.topic(topic_name()), {}

    def is_acknowledged(value: int) -> bool:
        status, response = secured.rest().ask("POST", f"/topics/{topic}", {"records": [{"value": value}]})
        if status == 503:
            return False
        assert response["offsets"][0]["error"] is None, response
        acknowledged[response["offsets"][0]["offset"]] = (None, b"%d" % value)
        return True

    leader = cluster.leader_of(topic)
    for value in range(6):
        if value == 3:
            cluster.kill(leader)
        wait_for(lambda value=value: is_acknowledged(value), 120, f"record {value} is acknowledged")
    assert len(acknowledged) == 6 and acknowledged.items() <= secured.stored(topic).items()
    cluster.start(leader)
