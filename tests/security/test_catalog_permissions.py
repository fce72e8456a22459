"""The permissions that `apply` needs, and what it says of those that its file no longer grants."""

import json
import re
import shlex
import subprocess

from lib.broker import REPOSITORY, release_binary
from lib.catalog import CATALOG, USERS
from lib.object_store import Directory
from lib.production import OneNode, deployed, password
from security.test_starting_node import OPEN

GRANTS = re.findall(r"\$ hanzo-stream (acls add --principal User:deploy .*)", (REPOSITORY / "docs/reference/catalog.md").read_text())


def test_the_documented_permissions_apply_the_standards_catalog(own_production, tmp_path, monkeypatch):
    # With a store, the catalog also turns tiering and the archive on.
    cluster = own_production(Directory(tmp_path / "store").settings() | {"remote.log.storage.system.enable": "true"})
    cluster.start()
    for user in USERS:
        monkeypatch.setenv(f"{user.upper().replace('-', '_')}_PASSWORD", password(user))
    for grant in GRANTS:
        cluster.command(*shlex.split(grant.replace("User:deploy", "User:alice")))

    def plan() -> list[dict]:
        return json.loads(cluster.command("plan", CATALOG, "--output=json"))["changes"]

    everything = plan()
    for operation, *resource in [
        ("Create", "--topic", "llm_usage"),
        ("Write", "--topic", "llm_usage"),
        ("AlterConfigs", "--topic", "llm_usage"),
        ("Write", "--topic", "dead_letter"),
        ("Read", "--group", "audit-archive"),
        ("Alter", "--cluster"),
    ]:
        cluster.allow("alice", "--deny", "--operation", operation, *resource)
        done = cluster.run("apply", CATALOG, "--yes", user="alice")
        assert done.returncode == 1
        assert re.search(f"needs {operation} on .*{resource[-1].lstrip('-')}", done.stderr), done.stderr
        assert plan() == everything
        cluster.command("acls", "remove", "--principal", "User:alice", "--deny", "--yes")

    done = cluster.run("apply", CATALOG, "--yes", user="alice")
    assert done.returncode == 0, done
    assert re.fullmatch(r"plan for cluster .*\n", done.stderr), done.stderr
    assert plan() == []

    cluster.allow("bob", "--operation", "Create", "--topic", "*")
    assert cluster.run("topics", "create", "first", user="bob").stdout == "first created\n"
    created = json.loads(cluster.run("topics", "create", "second", "--partitions=2", "--output=json", user="bob").stdout)
    assert (created["partitions"], created["replication_factor"]) == (2, None)


def test_rights_that_left_the_file_are_listed_with_the_command_that_removes_them(tmp_path):
    catalog = tmp_path / "users.yaml"
    with deployed(OneNode(tmp_path, OPEN)) as node:
        node.start()
        catalog.write_text("""
credentials: [{username: billing, read: [orders, shared], groups: ["-it's a group"]}, {username: other, read: [shared]}]
acls:
  - {principal: billing, allow: [WRITE], topic: ord, prefixed: true, host: 10.0.0.0/8}
  - {principal: billing, deny: [READ], topic: shared}
""")
        node.command("apply", catalog, "--yes")
        granted = node.command("acls", "list")

        catalog.write_text("credentials: [{username: billing}]")
        for command in (["plan", "--detailed-exitcode"], ["apply"]):
            output = node.command(*command, catalog)
            assert "the cluster matches" not in output
            assert "another file may grant" in output
            opened = re.findall("without its last ACL, (.*) is open to every user", output)
            assert opened == ["every topic that begins with ord", "group -it's a group", "topic orders"]
        assert node.command("acls", "list") == granted

        for removal in re.findall("to remove it: hanzo-stream (.*)", output):
            subprocess.run([release_binary(), *shlex.split(removal)], check=True)
        left = {(acl["principal"], acl["permission"]) for acl in json.loads(node.command("acls", "list", "--output=json"))}
        assert left == {("User:billing", "DENY"), ("User:other", "ALLOW")}
        assert "the cluster matches" in node.command("apply", catalog)
