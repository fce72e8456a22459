"""The share consumers of Java, franz-go and librdkafka, on the production cluster and with only the ACLs that they need."""

import pytest

from lib import drivers
from lib.batch import Batch
from lib.production import password
from lib.queues import TAKES_DEAD_LETTERS, dead_letters_to, queues_of

BROKER_SETTINGS = {"group.share.heartbeat.interval.ms": "1000", "group.share.min.heartbeat.interval.ms": "1000"}
CLIENTS = [client for client in drivers.CHOSEN if client.name in ("java", "franz-go", "confluent-kafka")]
# Each value says what the driver does with its record.
VALUES = [b"accept"] * 20 + [b"release", b"renew", b"reject", b"accept"]
PARTITIONS, DELIVERIES_MAX = 3, 3


@pytest.mark.parametrize("client", CLIENTS, ids=lambda client: client.name)
def test_records_are_accepted_renewed_released_and_rejected(production, client):
    with queues_of(production) as make_queue:
        topic, user = production.create_topic(f"{client.name}.dlq", config=TAKES_DEAD_LETTERS), production.new_user()
        queue = make_queue(dead_letters_to(topic) | {"share.delivery.count.limit": str(DELIVERIES_MAX)}, PARTITIONS, subscribes=False)
        production.allow(user, "--group", queue.name, "--topic", queue.topic, "--operation", "Read")
        for partition in range(PARTITIONS):
            queue.produce(Batch(VALUES[:10]), Batch(VALUES[10:]), partition=partition)
        expected = [
            (partition, offset, count + 1)
            for partition in range(PARTITIONS)
            for offset, value in enumerate(VALUES)
            for count in range(DELIVERIES_MAX if value == b"release" else 1)
        ]
        security = drivers.Security("SASL_SSL", "PLAIN", user, password(user), production.ca_file)
        assert sorted(drivers.share(client, production.brokers[1].bootstrap, queue.topic, queue.name, len(expected), security)) == expected
        queue.await_finished()
        assert sorted(letter.value for letter in queue.read_topic(topic)) == [b"reject"] * PARTITIONS + [b"release"] * PARTITIONS
