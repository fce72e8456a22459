"""`plan` and `apply` fail for a password that differs from the stored one, and only `--set-passwords` replaces it."""

import json
from pathlib import Path

from lib.production import ProductionCluster
from lib.scram import Scram, handshake, say
from lib.wire import Connection

OLD, NEW = "the-old-password", "the-new-password"


def apply_users(cluster: ProductionCluster, directory: Path, *users: str) -> Path:
    """Creates the users with the password OLD, and returns their catalog."""
    for user in users:
        (directory / user).write_text(OLD)
    catalog = directory / "users.yaml"
    catalog.write_text(json.dumps({"credentials": [{"username": user, "password_file": user} for user in users]}))
    cluster.command("apply", catalog)
    return catalog


def accepts(cluster: ProductionCluster, user: str, secret: str) -> bool:
    scram = Scram(user, secret)
    with Connection(cluster.brokers[1].bootstrap, 60, cluster.tls) as connection:
        challenge = say(handshake(connection, scram.mechanism), scram.first())
        return say(connection, scram.final(challenge.auth_bytes.decode())).error_code == 0


def test_only_set_passwords_replaces_a_password_that_differs(production, tmp_path):
    catalog = apply_users(production, tmp_path, "changed", "same")
    assert "the cluster matches" in production.command("apply", catalog, "--set-passwords")

    (tmp_path / "changed").write_text(NEW)
    for command in (["plan"], ["plan", "--detailed-exitcode"], ["apply", "--yes"]):
        done = production.run(*command, catalog)
        assert done.returncode == 1
        assert "~ user changed: password differs" in done.stdout
        assert "~ user same" not in done.stdout
        assert "--set-passwords" in done.stderr
        assert NEW not in done.stdout + done.stderr
    assert accepts(production, "changed", OLD)

    applied = json.loads(production.command("apply", catalog, "--set-passwords", "--output", "json"))
    assert [change["name"] for change in applied["changes"]] == ["changed"]
    assert accepts(production, "changed", NEW)
    assert "the cluster matches" in production.command("plan", catalog, "--detailed-exitcode")


def test_a_leaked_password_does_not_return_through_a_missing_mechanism(production, tmp_path):
    catalog = apply_users(production, tmp_path, "leaked")
    (tmp_path / "new").write_text(NEW)
    production.command("users", "delete", "leaked")
    production.command("users", "create", "leaked", "--password-file", tmp_path / "new", "--mechanism", "256", "--iterations", "8192")
    before = production.command("users", "list", "leaked")

    assert production.run("apply", catalog, "--yes").returncode == 1
    assert production.command("users", "list", "leaked") == before

    (tmp_path / "leaked").write_text(NEW)
    assert "~ user leaked: password for SCRAM-SHA-512\n" in production.command("apply", catalog)


def test_a_password_that_cannot_be_compared_is_named(production, tmp_path):
    catalog = apply_users(production, tmp_path, "unknown")
    reader = production.new_user()
    production.allow(reader, "--cluster", "--operation", "Describe,DescribeConfigs")
    without_alter = production.run("plan", catalog, "--only", "users", user=reader)

    (tmp_path / "unknown").unlink()
    without_file = production.run("apply", catalog, "--only", "users")

    for done, reason in ((without_alter, "that needs Alter"), (without_file, "the declared password cannot be read")):
        assert done.returncode == 0, done.stderr
        assert f"the passwords of unknown were not compared: {reason}" in done.stdout
        assert "the cluster matches" not in done.stdout
