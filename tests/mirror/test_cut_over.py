"""The commands around a promotion: schemas from another registry, a group that was used here, and Ctrl-C."""

import json
import signal
import subprocess

from lib import mirror as m
from lib.broker import release_binary, wait_for
from lib.metrics import metric
from lib.mirror import SECONDS, mirror

RECORD = {"type": "record", "name": "Address", "fields": [{"name": "city", "type": "string"}]}
ORDER = {"type": "record", "name": "Order", "fields": [{"name": "address", "type": "Address"}]}
QUICK = ("--quiet-time", "100ms")


def test_schema_ids_block_the_promotion_until_they_are_imported(source, target):
    there, here = source.rest(), target.rest()
    there.register("old-value", '"int"', "AVRO")
    assert there.ask("DELETE", "/subjects/old-value")[0] == 200
    there.register("address", json.dumps(RECORD), "AVRO")
    references = [{"name": "Address", "subject": "address", "version": 1}]
    schema_id = there.register("events-value", json.dumps(ORDER), "AVRO", references=references)
    assert there.ask("PUT", "/config/events-value", {"compatibility": "FULL"})[0] == 200
    m.write(source, "events", [b"\0" + schema_id.to_bytes(4) + b"\x06Ulm"])

    assert "differs (schemas): records name schema ids" in target.command("mirror", "start", "events")
    m.catch_up(target)
    assert "schemas import" in target.refusal("mirror", "promote", "events", "--dry-run")
    assert metric(target.scrape(), "hanzo_mirror_differences", kind="schemas") == 1

    command = ("schemas", "import", source.registry_url(), "--registry", target.registry_url(), "--output=json")
    here.register("mine", '"string"', "AVRO")
    assert "the id 1 is a schema of mine here" in target.refusal(*command)
    assert here.get("/subjects") == ["mine"]
    mirror(target, "demote", "_schemas")
    target.command("topics", "delete", "_schemas", "--yes")
    wait_for(lambda: here.get("/subjects") == [], SECONDS, "the registry is empty again")
    assert [json.loads(target.command(*command))["imported"] for _ in range(2)] == [3, 0]
    for path in ("/subjects", f"/schemas/ids/{schema_id}", "/schemas/ids/1", "/subjects/events-value/versions/1", "/config/events-value"):
        assert here.get(path) == there.get(path)
    assert mirror(target, "promote", "events", *QUICK)["topics"][0]["state"] == "Promoted"
    assert here.register("events-key", '"long"', "AVRO") == schema_id + 1


def test_a_group_is_copied_again_after_a_drill_and_ctrl_c_cancels_a_promotion(source, target):
    m.write(source, "events", "abcdef")
    m.commit(source, "billing", "events", 1)
    mirror(target, "start", "events")
    m.catch_up(target)
    with m.consumer(target, "billing") as member:
        member.subscribe(["events"])
        assert m.poll(member, 2) == list("bc")
        member.commit(asynchronous=False)
        m.commit(source, "billing", "events", 5)
        m.wait_for_finding(target, "mirror-group-split", "mirror resume billing")
        assert "it has members here" in target.refusal("mirror", "resume", "billing")
    assert "no offsets of mirror topics for 'typo'" in target.refusal("mirror", "resume", "typo")
    mirror(target, "resume", "billing")
    assert m.committed(target, "billing", "events") == 5
    assert m.status(target)["problems"] == []

    command = [release_binary(), "mirror", "promote", "events", "--quiet-time", "1h", *m.TIMEOUT, *target.flags()]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as promotion:
        wait_for(lambda: m.states(target) == {"events": "promoting"}, SECONDS, "the promotion waits")
        promotion.send_signal(signal.SIGINT)
        assert "interrupted, and cancelled" in promotion.communicate(timeout=SECONDS)[1]
    assert m.states(target) == {"events": "mirroring"}
    assert target.run("mirror", "skip", "records").returncode == 2
    assert mirror(target, "skip", "group:billing", "users")["skipped"] == ["group:billing", "users"]
    assert mirror(target, "skip", "users", "--undo")["skipped"] == ["group:billing"]
    wait_for(lambda: m.status(target)["groups"] == [], SECONDS, "the group is left out")
