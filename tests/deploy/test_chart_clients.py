"""Clients keep their bootstrap address and their namespace when this chart replaces another."""

import json

import pytest

from lib.chart import install, refusal
from lib.manifests import documented, only

EXTRA = "--set listeners.extra.protocol=SASL_PLAINTEXT,sasl.client.users={a},sasl.existingSecret=logins,sasl.everyUserIsAdmin=true"
OPEN = "other namespaces connect without authentication"


def rules(objects: list[dict]) -> list[dict]:
    return only(objects, "NetworkPolicy")["spec"]["ingress"]


def test_an_extra_name_adds_one_service_with_the_client_ports():
    before, _ = install(EXTRA)
    after, notes = install(f"{EXTRA} --set service.extraNames={{kafka,orders,kafka}}")

    [added] = [it for it in after if it not in before]
    assert len(after) == len(before) + 1
    assert (added["kind"], added["metadata"]["name"]) == ("Service", "kafka")
    assert added["spec"]["selector"] == only(after, "StatefulSet")["spec"]["selector"]["matchLabels"]
    assert [port["port"] for port in added["spec"]["ports"]] == [9092, 9093]
    assert "kafka.hanzo.svc:9092" in notes


@pytest.mark.parametrize("selector", [{}, {"matchLabels": {"team": "shop"}}])
def test_other_namespaces_reach_only_the_client_ports(selector):
    before = rules(install(EXTRA)[0])
    after, notes = install(f"{EXTRA} --set-json 'networkPolicy.namespaceSelector={json.dumps(selector)}'")

    [added] = [rule for rule in rules(after) if rule not in before]
    assert added["from"] == [{"namespaceSelector": selector}]
    assert [port["port"] for port in added["ports"]] == [9092, 9093]
    assert OPEN in notes


def test_label_values_are_text():
    values = ["matchLabels.kafka=true", "matchLabels.tier=1"]
    values += [f"matchExpressions[0].{field}" for field in ("key=zone", "operator=In", "values={a,2}")]
    objects, _ = install(" ".join(f"--set networkPolicy.namespaceSelector.{value}" for value in values))

    expression = {"key": "zone", "operator": "In", "values": ["a", "2"]}
    selector = {"matchLabels": {"kafka": "true", "tier": "1"}, "matchExpressions": [expression]}
    assert [{"namespaceSelector": selector}] in [rule["from"] for rule in rules(objects)]


def test_an_empty_selector_needs_set_json():
    assert "--set-json 'networkPolicy.namespaceSelector={}'" in refusal("--set networkPolicy.namespaceSelector={}")


def test_no_release_is_renamed_or_opened():
    flags = "--set fullnameOverride=kafka,service.type=ClusterIP,networkPolicy.allowExternal=true,networkPolicy.namespaceSelector=null"
    objects, notes = install(flags)
    assert objects == install("")[0]
    assert OPEN not in notes


def test_the_manual_saves_the_passwords_and_enables_sasl_first():
    _, save, uninstall, _, first, second = documented("Bitnami's Helm chart", "moving-from-kafka")
    assert save.startswith("kubectl get secret")
    assert uninstall.startswith("helm uninstall")

    secure, admit = (command[command.index("--set") :] for command in (first, second))
    objects, notes = install(f"{secure} {admit}")
    assert "kafka" in [it["metadata"]["name"] for it in objects]
    assert [{"namespaceSelector": {}}] in [rule["from"] for rule in rules(objects)]
    assert "WARNING" not in notes
    assert OPEN in install(admit)[1]


@pytest.mark.parametrize(
    ("value", "message"),
    [
        ('service.extraNames="kafka"', "must be a list"),
        ('service.extraNames=["kafka.shop"]', "is not a Service name"),
        ('service.extraNames=["orders-schema-registry"]', "is another Service"),
        ("networkPolicy.namespaceSelector=[]", "must be a map"),
        ('networkPolicy.namespaceSelector={"team":"shop"}', "put labels under matchLabels"),
    ],
)
def test_a_wrong_value_is_named(value, message):
    assert message in refusal(f"--set-json '{value}'")
