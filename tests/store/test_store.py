"""The object store itself: its keys, its owner, and one clear message for each way in which it can be wrong."""

import json
import os
import re
import ssl
import subprocess
import urllib.request
from contextlib import suppress
from pathlib import Path

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from lib.backups import NOT_CONTINUOUS
from lib.broker import release_binary, wait_for
from lib.certificates import Certificates
from lib.health import status, wait_for_problems
from lib.metrics import metric
from lib.object_store import ENVIRONMENT, SECRET_KEY

CHECK = "check=create-if-absent"


def restart_with(node, settings: dict[str, str], **variables: str):
    """Gives the store to a node that has a cluster. A first start would require the store to be readable."""
    node.brokers[1].settings |= NOT_CONTINUOUS | settings
    node.brokers[1].variables = variables
    node.brokers[1].restart()
    return node


def check_errors(node) -> float:
    return metric(node.scrape(), "hanzo_store_errors_total", task="check")


def wait_until_used(*brokers) -> None:
    for broker in brokers:
        wait_for(lambda broker=broker: any("using the object store" in line for line in broker.log_lines()), 60, broker.log_tail)


def assert_one_problem(node, kind: str, name: str, message: str) -> None:
    """After several attempts, the log and `cluster status` each have the message once, and clients are served."""
    wait_for(lambda: check_errors(node) >= 3, 60, node.brokers[1].log_tail)
    (problem,) = wait_for_problems(node, [(kind, name)])["problems"]
    assert message in problem["message"]
    (warning,) = wait_for(node.unexpected_complaints, 60, "a warning")
    assert message in warning
    assert_serves(node)


def assert_serves(node) -> None:
    errors = []
    producer = Producer(node.client())
    producer.produce("local", b"value", partition=0, on_delivery=lambda error, _: errors.append(error))
    assert (producer.flush(60), errors) == (0, [None])
    consumer = Consumer({**node.client(), "group.id": "local", "enable.auto.commit": False})
    consumer.assign([TopicPartition("local", 0, 0)])
    assert consumer.poll(60).value() == b"value"
    consumer.close()


def test_a_cluster_claims_an_empty_store_once(own_deployment, bucket):
    # Of the brokers that race for the object, the winner is told that it failed.
    bucket.fail_after_storing(containing="/cluster")
    deployment = own_deployment(NOT_CONTINUOUS | bucket.settings())
    deployment.start()
    wait_until_used(*deployment.brokers.values())
    found = wait_for_problems(deployment, [])
    assert json.loads(bucket.read("cluster")) == {"cluster_id": found["cluster_id"], "generation": 0}
    assert f"the object store is {bucket.url}" in [note["message"] for note in found["notes"]]
    assert 'hanzo_store_lag_seconds{task="tier"} 0' in deployment.scrape()
    assert not [line for line in deployment.unexpected_complaints() if "object store" in line]


def test_without_a_store_it_has_no_thread_and_no_series(start_node):
    node = start_node({})
    assert not re.findall(r"^hanzo_store_.*", node.scrape(), re.M)
    threads = set()
    for name in Path(f"/proc/{node.brokers[1].pid}/task").glob("*/comm"):
        with suppress(OSError):  # it has just ended
            threads.add(name.read_text().strip())
    assert "controller" in threads and "store" not in threads


@pytest.mark.parametrize(
    ("variables", "code"),
    [({"AWS_SECRET_ACCESS_KEY": "wrong-secret-1"}, "SignatureDoesNotMatch"), ({"AWS_SESSION_TOKEN": "wrong-token-1"}, "InvalidTokenId")],
)
def test_wrong_credentials(start_node, bucket, variables, code):
    node = restart_with(start_node({}), bucket.settings(), **variables)
    assert_one_problem(node, "store-denied", bucket.url, f"denies access (HTTP 403 {code})")
    assert bucket.keys() == []


def test_a_missing_bucket_is_used_once_it_exists(start_node, minio):
    bucket = minio.bucket(create=False)
    node = start_node(NOT_CONTINUOUS | bucket.settings())
    assert_one_problem(node, "store-missing", bucket.url, f"the bucket of the object store {bucket.url} does not exist")
    with urllib.request.urlopen(node.http_url(1), timeout=60) as overview:
        assert f"{bucket.url} does not exist" in overview.read().decode()
    bucket.create()
    wait_until_used(node.brokers[1])
    wait_for_problems(node, [])


def test_a_missing_directory_is_not_created(start_node, directory):
    directory.stop()
    node = start_node(NOT_CONTINUOUS | directory.settings())
    assert_one_problem(node, "store-missing", directory.url, "is missing: create or mount it")
    assert not directory.path.exists()
    directory.start()
    wait_until_used(node.brokers[1])


@pytest.mark.parametrize(("owner", "message"), [("other", "belongs to cluster other"), (None, "was restored from the object store")])
def test_the_store_of_another_cluster_or_generation_is_not_changed(start_node, store, owner, message):
    node = start_node({})
    content = json.dumps({"cluster_id": owner or status(node)["cluster_id"], "generation": 1}).encode()
    store.write("cluster", content)
    restart_with(node, store.settings())
    assert_one_problem(node, "store-owner", store.url, message)
    assert (store.keys(), store.read("cluster")) == (["cluster"], content)


def test_a_store_that_ignores_if_none_match_is_not_used(start_node, bucket):
    bucket.ignore_if_none_match()
    node = start_node(NOT_CONTINUOUS | bucket.settings())
    assert_one_problem(node, "store-unsupported", bucket.url, "does not honour create-if-absent")
    assert bucket.keys() == [CHECK]


@pytest.mark.parametrize(("fault", "message"), [("stop", "is unavailable: Connection refused"), ("hang", "did not respond within 100ms")])
def test_a_dead_store_is_reported(start_node, bucket, fault, message):
    getattr(bucket, fault)()
    node = restart_with(start_node({}), bucket.settings() | ({"hanzo.store.request.timeout.ms": "100"} if fault == "hang" else {}))
    assert_one_problem(node, "store-unavailable", bucket.url, message)


def test_a_hung_request_delays_neither_clients_nor_a_restart(start_node, bucket):
    wait_until_used((node := start_node(NOT_CONTINUOUS | bucket.settings())).brokers[1])
    bucket.hang()
    # Far longer than a start and a stop may take.
    node.brokers[1].settings["hanzo.store.request.timeout.ms"] = "3600000"
    for _ in range(2):
        node.brokers[1].stop()
        before = len(bucket.requests)
        node.start()
        wait_for(lambda before=before: len(bucket.requests) > before, 60, "a request hangs")
        assert_serves(node)
    bucket.stop()
    wait_for(lambda: check_errors(node) > 0, 60, "the request fails")
    bucket.start()
    wait_for_problems(node, [])


def test_the_certificate_of_the_store_is_verified(start_node, minio, tmp_path):
    ours, others = Certificates(tmp_path / "ours"), Certificates(tmp_path / "others")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(ours.server.pem_file)
    bucket = minio.bucket(tls=context)
    node = restart_with(start_node({}), bucket.settings(), SSL_CERT_FILE=str(others.authority.pem_file))
    assert_one_problem(node, "store-unavailable", bucket.url, "invalid peer certificate")
    assert bucket.requests == []
    wait_until_used(restart_with(node, {}, SSL_CERT_FILE=str(ours.authority.pem_file)).brokers[1])


S3 = ["hanzo.store.url=s3://bucket/a", "hanzo.store.endpoint=http://127.0.0.1:1"]
REFUSED = {
    "no access key": (S3, {"AWS_ACCESS_KEY_ID": ""}, "AWS_ACCESS_KEY_ID is not set"),
    "no secret key": (S3, {"AWS_SECRET_ACCESS_KEY": ""}, "AWS_SECRET_ACCESS_KEY is not set"),
    "line feed in a key": (S3, {"AWS_SESSION_TOKEN": f"a\n{SECRET_KEY}"}, "not printable ASCII"),
    "scheme": (["hanzo.store.url=ftp://bucket"], {}, "gs://BUCKET/PREFIX or file:///DIRECTORY"),
    "relative path": (["hanzo.store.url=file://store"], {}, "give an absolute path"),
    "keys in the URL": ([f"hanzo.store.url=s3://key:{SECRET_KEY}@bucket"], {}, "it takes no password"),
    "endpoint": ([S3[0], "hanzo.store.endpoint=127.0.0.1:1"], {}, "give https://HOST"),
    "region": ([*S3, "hanzo.store.region=a/b"], {}, "give the name of a region"),
    "archive alone": (["hanzo.archive.url=s3://bucket"], {}, "hanzo.store.url is not set"),
    "archive among segments": ([*S3, "hanzo.archive.url=s3://bucket/a/tier"], {}, "it overlaps"),
}


@pytest.mark.parametrize(("settings", "variables", "message"), REFUSED.values(), ids=REFUSED)
def test_a_wrong_configuration_is_exit_2(tmp_path, settings, variables, message):
    command = [release_binary(), "server", "--check", "--data-dir", tmp_path, *(f"--set={setting}" for setting in settings)]
    environment = {"PATH": os.environ["PATH"], **ENVIRONMENT, **variables}
    done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, len(done.stderr.splitlines())) == (2, 1), done.stderr
    assert message in done.stderr and SECRET_KEY not in done.stdout + done.stderr
