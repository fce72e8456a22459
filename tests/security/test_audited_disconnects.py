"""A client that disconnects right after its request gets no change past the audit log.

tests/embedded/tests/embedded/audit.rs has the unknown outcomes, the limit and the stop.
"""

import re
import select
from collections.abc import Callable

import pytest

from lib import quorum
from lib.broker import wait_for
from lib.production import ProductionCluster
from lib.router import SECONDS, Router
from security.changes import CHANGES, FORWARDER, TIMEOUT, Change, World
from security.rows import NO_ID
from security.test_generated_requests import API_NAMES

BROKER_SETTINGS = {
    "delegation.token.secret.key": "key-of-the-tokens",
    "transaction.state.log.num.partitions": "4",
    "share.coordinator.state.topic.num.partitions": "4",
    "auto.leader.rebalance.enable": "false",
}
# How long each client waits for its response, in seconds. The last one gets it, so that at least one change takes effect.
PATIENCE = (0, 0, 0.0002, 0.0005, 0.001, 0.002, 0.004, SECONDS)

# These are changed by `test_changes_of_the_membership`.
MEMBERSHIP = {"AddRaftVoter", "RemoveRaftVoter", "UnregisterBroker", "UnregisterController", "UpdateFeatures"}
NOT_TESTED = {
    "AlterReplicaLogDirs": "it is audited in the step that begins it",
    "AddOffsetsToTxn": "a producer's ordinary work",
    "AddPartitionsToTxn": "a producer's ordinary work",
    "DeleteShareGroupState": "brokers send it to each other",
    "InitializeShareGroupState": "brokers send it to each other",
    "WriteShareGroupState": "brokers send it to each other",
}
CHANGING_NAME = re.compile("Add|Alter|Create|Delete|Elect|Expire|Incremental|Init|Remove|Renew|Unregister|Update|Write|.*Delete$")


@pytest.fixture
def world(production):
    with Router(production.connect, list(production.brokers)) as router:
        router.create_internal_topics()
        yield World(production, router)


def disconnect(change: Change, patience: float) -> None:
    with change.send() as connection:
        select.select([connection], [], [], patience)
        if patience == SECONDS:
            # A TLS session ticket makes the socket readable too.
            connection.recv(1)


def events(cluster: ProductionCluster, action: str) -> list[str]:
    """The texts of the admin's events, on all brokers."""
    logs = "".join(broker.log_file.read_text() for broker in cluster.brokers.values())
    return re.findall(rf'audit: changed principal=User:admin .* action={action} what="(.*)"', logs)


def differences(cluster: ProductionCluster, action: str, changes: list[Change]) -> list[str]:
    """Where the cluster and the audit log disagree. An event with an unknown outcome agrees with either state."""
    found, texts = [], events(cluster, action)
    for change in changes:
        own = [text for text in texts if change.mention in text]
        confirmed = [text for text in own if not text.endswith(" outcome=unknown")]
        has_effect = change.has_effect()
        if has_effect and not own:
            found.append(f"{change.mention} has changed without an event")
        if len(confirmed) > has_effect:
            found.append(f"{change.mention} has more events than changes: {confirmed}")
    return found


def test_every_changing_api_has_a_case(world):
    advertised = {API_NAMES.get(api.api_key, "") for api in world.ask("ApiVersions", 0).api_keys}
    changing = {name for name in advertised if CHANGING_NAME.match(name)}
    assert len(changing) > 30
    assert changing - CHANGES.keys() - MEMBERSHIP - NOT_TESTED.keys() == set()


@pytest.mark.parametrize("api", CHANGES)
def test_the_audit_log_has_exactly_the_changes_that_took_effect(world, api):
    action, prepare = CHANGES[api]
    changes = [prepare(world, f"{api}-{number}-of-8") for number in range(len(PATIENCE))]
    assert not any(change.has_effect() for change in changes)

    for change, patience in zip(changes, PATIENCE, strict=True):
        disconnect(change, patience)

    wait_for(changes[-1].has_effect, SECONDS, "the change of the client that has waited takes effect")
    found = []

    def agree() -> bool:
        found[:] = differences(world.cluster, action, changes)
        return not found

    wait_for(agree, 20, lambda: f"the audit log agrees with the cluster: {found}")


def test_changes_of_the_membership(own_production):
    cluster = own_production()
    cluster.start()

    def assert_audited(api: str, version: int, broker: int, text: str, has_effect: Callable[[], bool], **fields) -> None:
        """Each can happen only once, so the client repeats it until it has, and never waits for long."""
        change = Change(World(cluster, None).kafka(api, version, broker, **fields), has_effect, text)

        def attempt() -> bool:
            if not has_effect():
                disconnect(change, 0.0005)
            return has_effect()

        assert not has_effect()
        wait_for(attempt, SECONDS, f"{api} takes effect", every=0.3)
        wait_for(lambda: any(event.startswith(text) for event in events(cluster, api)), 20, f"{api} has its audit event")

    def roles() -> dict[int, str]:
        """Of every node in the quorum, once it has a leader."""
        return wait_for(lambda: {row["node"]: row["role"] for row in quorum.describe(cluster, 1)["replicas"]}, SECONDS, "a leader")

    def is_voter(number: int) -> bool:
        """A removed voter is briefly not listed at all."""
        return roles().get(number, "observer") != "observer"

    def transaction_version() -> int:
        with cluster.connect(FORWARDER) as connection:
            features = connection.ask("ApiVersions", 3, client_software_name="t", client_software_version="1").finalized_features
        return next(feature.max_version_level for feature in features if feature.name == "transaction.version")

    def is_registered(number: int) -> bool:
        with cluster.connect(1) as connection:
            return any(row.broker_id == number for row in connection.ask("DescribeCluster", 2, include_fenced_brokers=True).brokers)

    update = {"feature": "transaction.version", "max_version_level": 1, "upgrade_type": 2}
    lowered = "feature transaction.version level=1"
    assert_audited("UpdateFeatures", 2, FORWARDER, lowered, lambda: transaction_version() == 1, feature_updates=[update], **TIMEOUT)

    voter = {"cluster_id": None, "voter_id": 3, "voter_directory_id": NO_ID}
    assert_audited("RemoveRaftVoter", 0, FORWARDER, "node 3", lambda: not is_voter(3), **voter)
    assert_audited("AddRaftVoter", 0, FORWARDER, "node 3", lambda: is_voter(3), listeners=[], **voter, **TIMEOUT)

    cluster.kill(FORWARDER)
    assert_audited("UnregisterController", 0, 1, "node 4", lambda: FORWARDER not in roles(), controller_id=FORWARDER)
    assert_audited("UnregisterBroker", 0, 1, "broker 4", lambda: not is_registered(FORWARDER), broker_id=FORWARDER)
