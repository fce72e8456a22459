"""az:// on Azurite, and gs:// on a mock of Google's XML API (docs/reference/object-storage.md)."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from lib import archive, old_topic, store_check
from lib.backups import CONTINUOUS, lose_volume, run, wait_for_tail
from lib.broker import REPOSITORY, wait_for
from lib.health import status
from lib.metrics import samples
from lib.other_stores import AZURE_ACCOUNT, AZURE_KEY, PLATFORM_TOKEN, Azurite, GoogleMock
from lib.rehearsal import beside, fill, read

pytestmark = pytest.mark.timeout(300)
SETTINGS = old_topic.SETTINGS | CONTINUOUS | {"hanzo.backup.interval.ms": "1000000000000"}
AZURE = {"AZURE_STORAGE_ACCOUNT_NAME": AZURE_ACCOUNT, "AZURE_STORAGE_ACCOUNT_KEY": AZURE_KEY}


@pytest.fixture(scope="module", params=[Azurite, GoogleMock])
def server(request, tmp_path_factory):
    with request.param(tmp_path_factory.mktemp("server")) as server:
        yield server


@pytest.fixture
def cloud(server):
    return server.bucket()


def problem_kinds(node) -> set[str]:
    return {problem["kind"] for problem in status(node)["problems"]}


def test_store_check_passes(cloud):
    assert store_check.findings(cloud.settings(), cloud.variables) == {}
    assert cloud.keys() == []


def test_tiering_the_archive_the_backup_and_a_restore(start_node, cloud):
    node = start_node(SETTINGS | cloud.settings(), **cloud.variables)
    end = old_topic.create(node, "events", 1, 10)
    old_topic.move_to_store(node, "events")
    node.create_topic("audit", config={"hanzo.archive": "jsonl", "hanzo.archive.interval.ms": "1000"})
    archive.send(node, "audit", [b"login"])
    assert archive.values(archive.wait_for_archived(cloud, "audit", 1)) == ["login"]

    # Both write `latest`, which Google accepts only once a second.
    node.command("backup", "now")
    node.command("backup", "now")
    orders = fill(node, node.create_topic("orders"), "before")
    wait_for_tail(node)
    assert sum(samples(node.scrape(), "hanzo_store_errors_total")) == 0

    # After a crash, the broker reads the headers at the ends of the tail's objects.
    node.kill()
    node.start()
    orders += fill(node, "orders", "after", 1)
    wait_for_tail(node)

    lose_volume(node.brokers[1])
    cloud.delete(max(key for key in cloud.keys("tier/") if "/manifest-" in key))
    assert "warning" not in run(node.brokers[1], "restore", "--force")
    node.start()
    assert read(node, "orders") == orders
    assert len(read(node, "events")) == end


def test_a_second_writer_is_refused(start_node, cloud, tmp_path):
    node = start_node(SETTINGS | cloud.settings(), **cloud.variables)
    node.command("backup", "now")
    node.stop()
    with beside(node, tmp_path / "copy", with_disk=True) as copy:
        copy.brokers[1].variables = cloud.variables
        copy.expect_complaint("object store")
        node.start()
        node.command("backup", "now")

        copy.start()
        wait_for(lambda: "store-owner" in problem_kinds(copy), 60, "the copy is refused")
        node.create_topic("later")
        node.command("backup", "now")


def test_a_missing_bucket_is_not_an_empty_one(start_node, cloud):
    node = start_node(SETTINGS | cloud.settings(), **cloud.variables)
    node.command("backup", "now")
    cloud.remove()
    node.create_topic("later")
    wait_for(lambda: problem_kinds(node) == {"store-missing"}, 60, "the bucket is missed")

    lose_volume(node.brokers[1])
    assert "does not exist" in run(node.brokers[1], "restore", "--if-empty", status=4)
    assert "does not exist" in store_check.run(cloud.settings(), cloud.variables).stdout


def test_a_wrong_key_is_denied(cloud, tmp_path):
    with GoogleMock(tmp_path) as other:
        wrong = AZURE | {"AZURE_STORAGE_ACCOUNT_KEY": "d3Jvbmc=", "GOOGLE_SERVICE_ACCOUNT_KEY": other.key_file.read_text()}
    assert "denies access" in store_check.run(cloud.settings(), wrong).stdout


@pytest.mark.parametrize(
    ("url", "settings", "variables", "message"),
    [
        ("az://c", {}, {}, "AZURE_STORAGE_ACCOUNT_NAME"),
        ("az://c", {}, AZURE | {"AZURE_STORAGE_ACCOUNT_KEY": ""}, "AZURE_STORAGE_ACCOUNT_KEY"),
        ("az://c", {}, AZURE | {"AZURE_STORAGE_ACCOUNT_KEY": "hidden!"}, "in Base64"),
        ("az://c", {}, AZURE | {"AZURE_STORAGE_ACCOUNT_NAME": "a.example/"}, "lower-case letters and digits"),
        ("az://c", {"hanzo.store.encryption": "AES256"}, AZURE, "needs an s3:// store"),
        ("az://c", {"hanzo.archive.url": "gs://b"}, AZURE, "a bucket of the same kind"),
        ("gs://b", {}, {}, "GOOGLE_APPLICATION_CREDENTIALS"),
        ("gs://b", {}, {"GOOGLE_APPLICATION_CREDENTIALS": "absent.json"}, "cannot be read"),
        ("gs://b", {}, {"GOOGLE_SERVICE_ACCOUNT_KEY": '{"type": "authorized_user", "refresh_token": "hidden!"}'}, "not the JSON key"),
        ("gs://b", {"hanzo.store.encryption.kms.key.id": "key", "hanzo.store.credentials": "platform"}, {}, "needs an s3:// store"),
    ],
)
def test_a_wrong_configuration_is_refused_before_any_request(url, settings, variables, message):
    binary, _, _, *flags = store_check.command({"hanzo.store.url": url} | settings)
    done = subprocess.run([binary, "server", "--check", *flags], check=False, env=variables, capture_output=True, text=True, timeout=60)
    assert done.returncode == 2
    assert message in done.stderr
    assert "hidden!" not in done.stderr


def check_with_platform(kind: str, behaviour: str, directory: Path) -> dict:
    command = ["unshare", "--map-root-user", "--net", sys.executable, "-m", "store.platform_identity", kind, behaviour, directory]
    done = subprocess.run(command, check=False, cwd=REPOSITORY / "tests", capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.parametrize(
    ("kind", "issuer"), [("gs", "/computeMetadata/v1/"), ("az-managed", "/managed/token"), ("az-workload", "/tenant/oauth2/v2.0/token")]
)
def test_the_platform_issues_the_token(tmp_path: Path, kind, issuer):
    seen = check_with_platform(kind, "issues", tmp_path)
    assert "does not exist" in seen["output"]
    assert seen["requests"][0]["path"].startswith(issuer)
    assert ("token-of-the-pod" in seen["requests"][0]["body"]) == (kind == "az-workload")
    assert seen["requests"][-1]["authorization"] == f"Bearer {PLATFORM_TOKEN}"


REFUSED_IDENTITIES = {
    "s3-web": "AWS STS has issued no credentials (HTTP 400 InvalidIdentityToken)",
    "s3-pod": "the EKS Pod Identity agent has issued no credentials (HTTP 400 AccessDeniedException)",
    "s3-instance": "the instance metadata service of EC2 has issued no credentials (HTTP 404)",
    "az-workload": "Microsoft Entra ID has issued no credentials (HTTP 400 invalid_client AADSTS700213)",
    "az-managed": "the managed identity endpoint of Azure has issued no credentials (HTTP 400 invalid_request)",
    "gs": "the metadata or OAuth server of Google Cloud has issued no credentials (HTTP 403)",
}


@pytest.mark.parametrize("kind", REFUSED_IDENTITIES)
def test_a_refused_identity_names_the_service_and_its_code(tmp_path: Path, kind):
    output = check_with_platform(kind, "refuses", tmp_path)["output"]
    assert REFUSED_IDENTITIES[kind] in output
    assert "check the URL" not in output
    assert "token-of-the-pod" not in output


def test_the_last_token_is_used_while_its_renewal_fails(tmp_path: Path):
    seen = check_with_platform("gs", "fails-later", tmp_path)
    assert sum(request["path"].startswith("/computeMetadata/") for request in seen["requests"]) > 1
    assert "a broker can use this store" in seen["output"]
