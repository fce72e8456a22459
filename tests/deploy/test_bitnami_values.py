"""Values of Bitnami's chart: their broker keys apply with `useBitnamiConfig`, and are named without it."""

import subprocess

import pytest
import yaml

from lib.broker import release_binary
from lib.chart import install, refusal
from lib.manifests import container, environment

STANDARD = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
VALUES = {
    "logRetentionHours": 8760,
    "logRetentionBytes": "_1073741824",
    "maxMessageBytes": 10485760,
    "autoCreateTopicsEnable": False,
    "extraConfig": f"# num.partitions=9\r\nauthorizer.class.name = {STANDARD}\r\n"
    "super.users=User:admin;\\\r\n  User:ops\r\nnum.partitions: 2\r\n",
    "extraConfigYaml": {"log.segment.bytes": 268435456},
    "controller": {
        "extraConfig": "num.partitions=3\nlog.dirs=/elsewhere\nnode.id=7\nlisteners=INTERNAL://:9000\nbroker.rack={{ .Release.Name }}",
        "extraEnvVars": [{"name": "KAFKA_CFG_LOG_ROLL_HOURS", "value": "12"}],
    },
    "broker": {"extraConfig": "log.retention.ms=1"},
}


@pytest.fixture
def flags(tmp_path):
    def write(values: dict, is_applied: bool = True) -> str:
        (tmp_path / "values.yaml").write_text(yaml.safe_dump(values))
        return f"--values {tmp_path / 'values.yaml'} --set useBitnamiConfig={str(is_applied).lower()}"

    return write


def effective(objects: list[dict]) -> dict[str, str]:
    """As the broker reads its arguments and variables."""
    command = [release_binary(), *container(objects)["args"], "--check"]
    checked = subprocess.run(command, env=environment(objects), capture_output=True, text=True, timeout=30, check=False)
    assert checked.returncode == 0, checked.stderr
    return dict(line.split("=", 1) for line in checked.stdout.splitlines() if not line.startswith("#"))


def test_the_keys_reach_the_broker_except_for_listeners_ids_and_directories(flags):
    objects, notes = install(flags(VALUES))
    config = effective(objects)
    expected = {
        "log.retention.hours": "8760",
        "log.retention.ms": "",
        "log.retention.bytes": "1073741824",
        "message.max.bytes": "10485760",
        "auto.create.topics.enable": "false",
        "authorizer.class.name": STANDARD,
        "super.users": "User:admin;User:ops",
        "num.partitions": "3",
        "log.segment.bytes": "268435456",
        "log.roll.hours": "12",
        "broker.rack": "orders",
        "node.id": "0",
    }
    assert {key: config[key] for key in expected} == expected
    assert config["log.dirs"] != "/elsewhere" and config["listeners"].startswith("CLIENT://")
    assert all(f"{key} (controller.extraConfig)" in notes for key in ("listeners", "log.dirs", "node.id")), notes
    assert "have no effect: broker.extraConfig. As in Bitnami's chart, keys under broker need" in notes, notes


def test_without_the_value_nothing_changes_and_each_key_is_named(flags):
    objects, notes = install(flags(VALUES, is_applied=False))
    assert objects == install("")[0]
    for named in ("log.retention.hours (logRetentionHours)", "super.users (extraConfig)", "num.partitions (controller.extraConfig)"):
        assert named in notes, notes
    assert "useBitnamiConfig=true" in notes and "User:admin" not in notes


def test_config_and_variables_win_also_over_a_smaller_unit(flags):
    values = {
        "extraConfig": "log.retention.ms=1\nnum.partitions=2\ncompression.type=gzip",
        "config": {"log.retention.hours": "24"},
        "extraEnvVars": [{"name": "KAFKA_NUM_PARTITIONS", "value": "5"}],
    }
    config = effective(install(flags(values))[0])
    expected = {"log.retention.ms": "", "log.retention.hours": "24", "num.partitions": "5", "compression.type": "gzip"}
    assert {key: config[key] for key in expected} == expected


def test_the_keys_of_dedicated_brokers_win_over_those_of_controllers(flags):
    values = {
        "replicaCount": 3,
        "clusterId": "orders",
        "controller": {"replicaCount": 3, "controllerOnly": True, "extraConfig": "log.retention.hours=1"},
        "broker": {"replicaCount": 3, "overrideConfiguration": {"min.insync.replicas": 1}},
    }
    assert container(install(flags(values))[0])["args"] == ["server", "--set", "min.insync.replicas=1"]


@pytest.mark.parametrize(
    ("values", "said"),
    [
        ({"controller": {"replicaCount": 3}}, "set replicaCount=3"),
        ({"extraConfig": ["log.retention.hours=9999"]}, "not a list"),
        ({"image": {"tag": "3.7.0-debian-12-r0"}}, "remove image"),
        ({"image": {"repository": "bitnamilegacy/kafka"}}, "remove image"),
        ({"controller": {"existingConfigmap": "kafka"}}, "controller.existingConfigmap is not read"),
        ({"controller": {"extraEnvVars": [{"name": "KAFKA_CFG_A", "valueFrom": {"secretKeyRef": {}}}]}}, "move it to extraEnvVars"),
        ({"extraConfig": "ssl.client.auth=required"}, "asks for client certificates"),
    ],
)
def test_what_would_be_lost_is_refused(flags, values, said):
    assert said in refusal(flags(values))
