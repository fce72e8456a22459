"""A planned promotion finds a key that the source has deleted, and that has remained in the mirror (issue 138)."""

from lib import mirror as m
from lib.broker import wait_for
from lib.mirror import SECONDS, mirror

ERASED = b"erased\x1b[31m"
PROMOTE = ("mirror", "promote", "--quiet-time", "1s", *m.TIMEOUT)


def keys(cluster) -> set[bytes]:
    return {key for _, _, key, *_ in m.records(cluster, "users")}


def set_policy(source, policy: str) -> None:
    source.command("topics", "alter", "users", "--yes", "--config", f"cleanup.policy={policy}")


def keep_a_deleted_key(source, target) -> None:
    """The source compacts `users` only while the mirror is down, so the mirror sees no reason to copy it again."""
    config = {"delete.retention.ms": "1", "segment.ms": "1", "min.cleanable.dirty.ratio": "0"}
    m.write(source, source.create_topic("users", config=config), [(ERASED, "a"), ("kept", "b")])
    mirror(target, "start", "users", "events")
    m.catch_up(target)

    target.stop()
    set_policy(source, "compact")
    m.write(source, "users", [(ERASED, None)])
    wait_for(lambda: m.write(source, "users", [("filler", "c")]) and ERASED not in keys(source), SECONDS, "the tombstone is gone")
    set_policy(source, "delete")
    target.start()
    m.catch_up(target)

    set_policy(source, "compact")
    wait_for(lambda: any(it.get("is_compacted") for it in m.status(target)["topics"]), SECONDS, "the policy is copied", every=0.2)
    assert ERASED in keys(target)


def test_promote_refuses_a_deleted_key_until_the_topic_is_copied_again(source, target):
    keep_a_deleted_key(source, target)

    for command in (("mirror", "promote", "--dry-run"), PROMOTE):
        refusal = target.refusal(*command, "users", "events")
        assert "users: partition 0: a key's last value is absent in the source" in refusal
        assert "mirror start TOPIC" in refusal
        assert "erased" in refusal
        assert "\x1b" not in refusal
    assert m.states(target) == {"events": "mirroring", "users": "mirroring"}

    # Only the selected topics count.
    target.command(*PROMOTE, "events")

    target.command("topics", "delete", "users", "--yes")
    mirror(target, "start", "users")
    target.command(*PROMOTE, "users")
    assert m.states(target)["users"] == "promoted"
    assert keys(target) == {b"kept", b"filler"}


def test_no_verify_promotes_with_the_key(source, target):
    keep_a_deleted_key(source, target)

    target.command(*PROMOTE, "users", "--no-verify")
    assert m.states(target)["users"] == "promoted"
    assert ERASED in keys(target)


def test_only_force_promotes_a_compacted_topic_without_its_source(source, target):
    m.write(source, source.create_topic("users", config={"cleanup.policy": "compact"}), [("kept", "a")])
    mirror(target, "start", "users")
    m.catch_up(target)
    source.kill()

    refusal = target.refusal("mirror", "promote", "users", "--timeout", "2s")
    assert "verifying compacted topics" in refusal
    assert "--force" in refusal
    assert m.states(target) == {"users": "mirroring"}

    forced = target.run("mirror", "promote", "users", "--force")
    assert forced.returncode == 0, forced.stderr
    assert "cannot verify the keys of users" in forced.stderr
