"""Records are judged where they arrive: what does not fit is refused, or moved away without disturbing its producer."""

import json

import pytest
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import NewTopic

USAGE = {
    "type": "object",
    "required": ["team_id", "tokens"],
    "properties": {"team_id": {"type": "integer"}, "tokens": {"type": "integer", "minimum": 0}},
}


def create(deployment, topic: str, **config: str) -> str:
    names = {name.replace("_", "."): value for name, value in config.items()}
    admin = deployment.admin()
    # The leader, which validates, has no replica of the schemas.
    leader = deployment.registry_broker()
    replicas = sorted(deployment.brokers, key=lambda number: number != leader)[: deployment.replication_factor]
    admin.create_topics([NewTopic(topic, 1, replica_assignment=[replicas], config=names)])[topic].result(30)
    deployment.sync()
    return topic


def usage(team: int, tokens) -> bytes:
    return json.dumps({"team_id": team, "tokens": tokens}).encode()


def send(deployment, topic: str, records: list[tuple[str, bytes]], **settings) -> list[str | None]:
    """Sends everything in one batch; what each record heard."""
    answers: list[str | None] = [None] * len(records)
    producer = Producer({**deployment.client(), "linger.ms": 60_000, "client.id": "gateway", **settings})
    # With a known leader the records wait together, until the flush.
    producer.list_topics(topic, timeout=60)
    for index, (key, value) in enumerate(records):

        def heard(error, _, index=index):
            answers[index] = error.name() if error else "stored"

        producer.produce(topic, value, key, on_delivery=heard)
    assert producer.flush(60) == 0
    return answers


def read(deployment, topic: str, count: int) -> list:
    deployment.sync()
    consumer = Consumer({**deployment.client(), "group.id": f"reader-{topic}", "auto.offset.reset": "earliest", "enable.partition.eof": True})
    consumer.assign([TopicPartition(topic, 0, 0)])
    messages = []
    try:
        while True:
            message = consumer.poll(60)
            assert message is not None, f"{len(messages)} of {count}"
            if message.error():
                break
            messages.append(message)
    finally:
        consumer.close()
    assert len(messages) == count, [message.value() for message in messages]
    return messages


@pytest.mark.parametrize("codec", ["none", "lz4", "zstd"])
def test_bad_records_become_dead_letters_and_the_rest_is_stored(deployment, topic_name, codec):
    letters = f"{topic_name('letters')}"
    topic = create(deployment, topic_name(), hanzo_validation="dead_letter", hanzo_dead_letter_topic=letters, hanzo_validation_key="team_id")
    deployment.rest().register(f"{topic}-value", USAGE)
    records = [("1", usage(1, 10)), ("1", usage(1, "ten")), ("2", usage(2, 3)), ("3", usage(4, 5)), ("5", b"no JSON"), ("6", usage(6, 7))]
    answers = send(deployment, topic, records, **{"enable.idempotence": True, "compression.type": codec})
    assert answers == ["stored"] * 6, "the producer is not disturbed"
    stored = read(deployment, topic, 3)
    assert [(message.offset(), message.key()) for message in stored] == [(0, b"1"), (2, b"2"), (5, b"6")]
    moved = read(deployment, letters, 3)
    assert [message.value() for message in moved] == [records[1][1], records[3][1], records[4][1]]
    assert {message.key() for message in moved} == {topic.encode()}
    headers = dict(moved[0].headers())
    assert headers["dead_letter.topic"] == topic.encode() and headers["dead_letter.key"] == b"1"
    assert headers["dead_letter.path"] == b"/tokens" and headers["dead_letter.client_id"] == b"gateway"
    assert b"equal" in dict(moved[1].headers())["dead_letter.error"], "the key is not the team's"
    assert send(deployment, topic, records[:1], **{"enable.idempotence": True}) == ["stored"]


def test_a_whole_batch_of_bad_records_does_not_stop_its_producer(deployment, topic_name):
    topic = create(deployment, topic_name(), hanzo_validation="dead_letter")
    deployment.rest().register(f"{topic}-value", USAGE)
    producer = Producer({**deployment.client(), "enable.idempotence": True, "linger.ms": 0})
    for value in [usage(1, "x"), usage(2, 2), usage(3, "x"), usage(4, 4)]:
        producer.produce(topic, value)
        assert producer.flush(30) == 0
    assert [json.loads(message.value())["team_id"] for message in read(deployment, topic, 2)] == [2, 4]


def test_refused_records_are_named(deployment, topic_name):
    topic = create(deployment, topic_name(), hanzo_validation="reject")
    assert send(deployment, topic, [("1", usage(1, 1))]) == ["INVALID_RECORD"], "there is no schema yet"
    schema = deployment.rest().register(f"{topic}-value", USAGE)
    assert send(deployment, topic, [("1", usage(1, 1)), ("1", usage(1, -1))]) == ["INVALID_RECORD"] * 2
    framed = b"\0" + schema.to_bytes(4, "big") + usage(1, 2)
    strange = b"\0" + (schema + 100).to_bytes(4, "big") + usage(1, 2)
    assert send(deployment, topic, [("1", framed), ("1", usage(1, 2))]) == ["stored"] * 2
    assert send(deployment, topic, [("1", strange)]) == ["INVALID_RECORD"]
    assert send(deployment, topic, [("1", None)]) == ["stored"], "a tombstone has nothing to judge"
    assert f'hanzo_validation_failed_records_total{{topic="{topic}"}} 3' in deployment.scrape()


def test_producers_wait_while_dead_letters_cannot_be_stored(own_deployment, topic_name):
    deployment = own_deployment({"hanzo.audit.topic": "trail"})
    deployment.expect_complaint("dead letters cannot be written")
    deployment.start()
    topic = create(deployment, topic_name(), hanzo_validation="dead_letter", hanzo_dead_letter_topic="trail")
    deployment.rest().register(f"{topic}-value", USAGE)
    settings = {"message.timeout.ms": 3000, "linger.ms": 2900, "retry.backoff.ms": 100}
    assert send(deployment, topic, [("1", usage(1, 1)), ("1", usage(1, "x"))], **settings) == ["_MSG_TIMED_OUT"] * 2
    read(deployment, topic, 0)
    assert not deployment.complaints_since_start()


@pytest.mark.parametrize("letters", ["{topic}", "__consumer_offsets", "_schemas", "no name"])
def test_dead_letters_go_where_they_can_be_read(deployment, topic_name, letters):
    with pytest.raises(KafkaException, match="hanzo.dead.letter.topic"):
        create(deployment, topic_name(), hanzo_validation="dead_letter", hanzo_dead_letter_topic=letters)


CATALOG = """
naming: {topics: snake_case, groups: kebab-case, except: ["*-changelog"]}
topics: {llm_usage: {}}
"""


def test_only_well_named_and_declared_topics_come_into_being(own_deployment, tmp_path):
    (tmp_path / "catalog.yaml").write_text(CATALOG)
    deployment = own_deployment({"hanzo.catalog.file": str(tmp_path / "catalog.yaml"), "hanzo.catalog.enforce": "registered"})
    deployment.expect_complaint("automatic topic creation was rejected|a new group is rejected")
    deployment.start()
    for name, part in [("llmUsage", '"llm_usage" would be allowed'), ("other", "declare it")]:
        with pytest.raises(KafkaException, match=part) as refused:
            create(deployment, name)
        assert refused.value.args[0].name() == "POLICY_VIOLATION"
    for name in ["llm_usage", "app-1-changelog"]:
        create(deployment, name)
    for group, error in [("Billing_Agg", "INVALID_GROUP_ID"), ("billing-agg", None)]:
        deployment.wait_for_coordinator(group)
        consumer = Consumer({**deployment.client(), "group.id": group})
        try:
            position = [TopicPartition("llm_usage", 0, 0)]
            if error is None:
                consumer.commit(offsets=position, asynchronous=False)
            else:
                with pytest.raises(KafkaException) as refused:
                    consumer.commit(offsets=position, asynchronous=False)
                assert refused.value.args[0].name() == error
        finally:
            consumer.close()
    assert not deployment.complaints_since_start()


def test_the_first_dead_letter_waits_for_its_new_topic(production, topic_name):
    """The topic's leader may learn of it later than the broker that created it. That is a race, hence several rounds."""
    for _ in range(6):
        topic = create(production, topic_name(), hanzo_validation="dead_letter", hanzo_dead_letter_topic=topic_name("letters"))
        production.rest().register(f"{topic}-value", USAGE)
        assert send(production, topic, [("1", usage(1, "x"))], retries=0) == ["stored"]
