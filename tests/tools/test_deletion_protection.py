"""`hanzo.deletion.protection` against Kafka's requests, the command line, the catalog and the console."""

from lib.console_cluster import api, append

KEY, POLICY_VIOLATION = "hanzo.deletion.protection", 44


def test_a_protected_topic_stays_until_the_key_is_removed(deployment, tmp_path):
    def apply(topics: str):
        (tmp_path / "topics.yaml").write_text(f"topics: {{{topics}}}")
        return deployment.run("apply", tmp_path / "topics.yaml", "--prune", "--yes")

    assert apply(f"a_scratch: {{}}, ledger: {{config: {{{KEY}: true}}}}").returncode == 0
    append(deployment, "ledger", 0, [b"kept"])
    # Pruning removes neither the key nor, before it fails, another topic.
    assert apply("a_scratch: {}, ledger: {}").returncode == 0
    for refused in (apply("other: {}"), deployment.run("topics", "delete", "ledger"), deployment.run("topics", "purge", "ledger", "--yes")):
        assert refused.returncode == 1 and "POLICY_VIOLATION" in refused.stderr and KEY in refused.stderr, refused
    assert "a_scratch" in deployment.command("topics", "list")
    with deployment.connect(deployment.leader_of("ledger")) as connection:
        [topic] = connection.ask("Metadata", 12, topics=[{"name": "ledger"}]).topics
        [by_id] = connection.ask("DeleteTopics", 6, topics=[{"name": None, "topic_id": topic.topic_id}], timeout_ms=60_000).responses
        records = [{"name": "ledger", "partitions": [{"partition_index": 0, "offset": 1}]}]
        [purged] = connection.ask("DeleteRecords", 2, topics=records, timeout_ms=60_000).topics[0].partitions
    assert by_id.error_code == purged.error_code == POLICY_VIOLATION

    console = api(deployment, deployment.non_owner("ledger"))
    assert console.get("/topics/ledger")["is_deletion_protected"]
    for action in ("delete", "purge"):
        assert KEY in console.ask("POST", f"/topics/ledger/{action}", {})[1]["error"]

    deployment.command("configs", "alter", "--topic", "ledger", "--delete", KEY)
    assert apply("other: {}").returncode == 0
    assert "ledger" not in deployment.command("topics", "list")
