"""A decoded record keeps its type when it is produced again, from the command line and from the console. Paths name no type."""

import html
import json
import re
import urllib.request

import pytest

from lib.batch import Batch
from lib.console_cluster import SECONDS, api
from lib.produce import produce
from lib.production import Deployment

pytestmark = pytest.mark.timeout(400)

USER = [{"name": "user", "type": "string"}]
EVENTS = [{"type": "record", "name": name, "fields": USER} for name in ("Granted", "Revoked")]
AVRO = {"type": "record", "name": "Change", "namespace": "acl", "fields": [{"name": "event", "type": EVENTS}]}
PROTO = 'syntax = "proto3"; package acl; message Granted { string user = 1; } message Revoked { string user = 1; }'
# The schema, the path of the user, a Granted and a Revoked of the user ana, and that Revoked as JSON.
CASES = {
    "AVRO": (AVRO, "event.user", b"\x00\x06ana", b"\x02\x06ana", '{"event":{"acl.Revoked":{"user":"ana"}}}'),
    "PROTOBUF": (PROTO, "user", b"\x00\x0a\x03ana", b"\x02\x02\x0a\x03ana", '{"@type":"acl.Revoked","user":"ana"}'),
}


class Changes:
    """A topic with a Granted at offset 0 and a Revoked at offset 1."""

    def __init__(self, cluster: Deployment, topic: str, schema_type: str):
        self.cluster, self.topic = cluster, cluster.create_topic(topic)
        schema, self.path, granted, revoked, self.revoked_json = CASES[schema_type]
        prefix = b"\0" + cluster.rest().register(f"{topic}-value", schema, schema_type).to_bytes(4)
        self.granted, self.revoked = prefix + granted, prefix + revoked
        with cluster.connect(cluster.leader_of(topic)) as connection:
            assert produce(connection, topic, Batch([self.granted, self.revoked]).encode()).error_code == 0
        self.console = api(cluster, cluster.non_owner(topic))

    def consume(self, *flags: str) -> str:
        return self.cluster.command("consume", self.topic, "-e", "--timeout", "60s", *flags)

    def stored(self) -> list[bytes]:
        return [json.loads(line)["value"].encode() for line in self.consume("--format", "json").splitlines()]

    def page(self, path: str) -> str:
        url = f"{self.cluster.http_url(self.cluster.non_owner(self.topic))}/topics/{self.topic}{path}"
        request = urllib.request.Request(url, headers=self.cluster.http_headers())
        with urllib.request.urlopen(request, timeout=SECONDS, context=self.cluster.tls) as response:
            return response.read().decode()


@pytest.fixture(params=CASES)
def changes(request, deployment, topic_name) -> Changes:
    return Changes(deployment, topic_name(), request.param)


@pytest.mark.parametrize("record_format", ["text", "json"])
def test_a_decoded_copy_has_the_same_bytes(changes, record_format):
    decoded = changes.consume("--decode", "--format", record_format)

    done = changes.cluster.run("produce", changes.topic, "--schema", "--format", record_format, stdin=decoded)
    assert done.returncode == 0, done.stderr
    assert changes.stored() == [changes.granted, changes.revoked] * 2


def test_an_edited_record_keeps_its_type(changes):
    [shown] = re.findall(r'<textarea[^>]* name="value"[^>]*>(.*?)</textarea>', changes.page("/send?source=0:1"), re.DOTALL)

    edit = {"source": "0:1", "value": html.unescape(shown).strip().replace("ana", "ben"), "execute": True}
    status, effect = changes.console.ask("POST", f"/topics/{changes.topic}/send", edit)
    assert status == 200, effect
    assert changes.stored()[2] == changes.revoked.replace(b"ana", b"ben")

    # Editing the name changes the type.
    edit["value"] = changes.revoked_json.replace("Revoked", "Granted")
    assert changes.console.ask("POST", f"/topics/{changes.topic}/send", edit)[0] == 200
    assert changes.stored()[3] == changes.granted

    downloaded = changes.page("/messages?file=jsonl&order=oldest").splitlines()
    assert json.loads(downloaded[1])["value"] == changes.revoked_json


def test_paths_name_no_type(changes):
    where = f"{changes.path}=ana"
    assert changes.consume("--where", where, "--decode").splitlines()[1] == changes.revoked_json
    stats = json.loads(changes.cluster.command("topics", "stats", changes.topic, "--by", f"field:{changes.path}", "--output", "json"))
    assert [group["records"] for group in stats["groups"]] == [2]

    # The form waits until its broker has read the schema.
    changes.page("/send?source=0:1")
    found = changes.console.get(f"/topics/{changes.topic}/messages?where={where}&columns={changes.path}")["records"]
    assert [record["fields"] for record in found] == [["ana"], ["ana"]]
    assert found[0]["value"]["text"] == changes.revoked_json
    assert [record["offset"] for record in changes.console.get(f"/topics/{changes.topic}/messages?text=Revoked")["records"]] == [1]
    assert re.findall(r'columns=([^"&]+)"', changes.page("/messages")) == [changes.path]


def test_keys_of_different_types_are_counted_apart(changes):
    cluster, topic = changes.cluster, changes.cluster.create_topic(f"{changes.topic}-keys")
    lines = [json.dumps({"key": key.decode(), "value": ""}) for key in (changes.granted, changes.revoked)]
    assert cluster.run("produce", topic, "--format", "json", stdin="\n".join(lines)).returncode == 0

    stats = json.loads(cluster.command("topics", "stats", topic, "--by", "key", "--decode", "--output", "json"))
    assert [group["records"] for group in stats["groups"]] == [1, 1]


def test_an_avro_value_that_fits_two_branches_is_refused(deployment, topic_name):
    changes, value = Changes(deployment, topic_name(), "AVRO"), '{"event": {"user": "ana"}}'
    reason = "/event: the value fits acl.Granted and acl.Revoked"

    refused = deployment.run("produce", changes.topic, "--schema", stdin=value)
    assert refused.returncode != 0
    assert reason in refused.stderr
    status, refusal = changes.console.ask("POST", f"/topics/{changes.topic}/send", {"value": value, "execute": True})
    assert status == 400
    assert reason in refusal["error"]
    assert len(changes.stored()) == 2
