"""franz-go's own tests of its package kgo, unchanged, against one broker."""

import os
import re
import subprocess

import pytest

from lib.broker import TOOLS, release_binary, wait_for
from lib.hosts import Hosts

USER, PASSWORD = "franz", "scram-secret-of-franz"
SECONDS = 1200
SETTINGS = {
    "sasl.enabled.mechanisms": "SCRAM-SHA-256",
    "listener.name.scram.scram-sha-256.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;",
    "transaction.state.log.num.partitions": "8",
    # Its share groups begin with a join, and expect a released record back at once.
    "hanzo.share.kafka.defaults": "true",
}
SHARE_GROUPS = {
    "TestConsumeRegexShareSkipsInternal", "TestShareGroup", "TestShareGroupAckOnClose", "TestShareGroupETL", "TestShareGroupOffsetsAdmin",
}  # fmt: skip
# It skips itself unless Produce is advertised from version 3. Like Apache Kafka, we advertise it from 0 for old librdkafka.
OLD_PRODUCE = "TestIssueProduceBrokerTooOldFailsRecords"
# It needs a listener that accepts unsigned OAUTHBEARER tokens, which we do not support (docs/security.md).
UNSIGNED_TOKENS = "TestOAuthAuth"


@pytest.fixture
def hosts():
    """Some of the tests dial fixed ports of localhost, so they run in a network namespace, with the broker."""
    with Hosts(1) as hosts:
        yield hosts


@pytest.mark.timeout(SECONDS + 120)
def test_kgo(hosts, own_broker, tmp_path):
    broker = own_broker(SETTINGS, listeners={"SCRAM": "SASL_PLAINTEXT"})
    broker.prefix = ("ip", "netns", "exec", hosts.host(1))
    broker.expect_complaint("has full access, because there is no authorizer")
    broker.launch()

    def create_user() -> bool:
        assert broker.is_alive(), broker.log_tail()
        command = [*broker.prefix, release_binary(), "users", "create", USER, "--password-env", "PASSWORD"]
        command += ["--bootstrap-server", broker.bootstrap]
        return subprocess.run(command, env=os.environ | {"PASSWORD": PASSWORD}, capture_output=True, timeout=120).returncode == 0

    wait_for(create_user, 120, "the broker creates the SCRAM user", every=0.5)

    variables = {
        "KGO_SEEDS": broker.bootstrap, "KGO_TEST_RF": "1",
        "KGO_TEST_SCRAM_SEEDS": broker.address("SCRAM"), "KGO_TEST_SCRAM": f"{USER}:{PASSWORD}",
    }  # fmt: skip
    # Most of these tests wait for rebalances, not for the CPU.
    command = [*broker.prefix, TOOLS / "franz" / "kgo.test", "-test.v", "-test.parallel=8", f"-test.timeout={SECONDS}s"]
    with open(tmp_path / "kgo.log", "wb") as log:
        done = subprocess.run(
            command, cwd=TOOLS / "franz" / "source", env=os.environ | variables, stdout=subprocess.PIPE, stderr=log, text=True
        )
    (tmp_path / "kgo.out").write_text(done.stdout)

    def named(outcome: str) -> list[str]:
        return re.findall(rf"^ *--- {outcome}: (\S+)", done.stdout, re.MULTILINE)

    print(f"{len(named('PASS'))} tests and subtests passed; skipped: {named('SKIP')}")
    assert (done.returncode, named("FAIL")) == (0, []), f"see kgo.out and kgo.log in {tmp_path}"
    assert {"TestTxnEtl", "TestGroupETL", "TestSCRAMAuth", *SHARE_GROUPS} <= set(named("PASS"))
    assert set(named("SKIP")) <= {OLD_PRODUCE, UNSIGNED_TOKENS}
