"""Takes the README's pictures of the console, on a secured cluster under a few minutes of load.

    cd tests && ../.tools/python/bin/python -m console.screenshots [--seconds N] [--all DIRECTORY]

Use a release build on an idle machine, with `TMPDIR` on a disk that is not nearly full. `--all` also
saves every page in full length, for review.
"""

import argparse
import json
import math
import random
import tempfile
import threading
import time
import uuid
from pathlib import Path

from confluent_kafka import Consumer, Producer

from lib.broker import REPOSITORY
from lib.console_cluster import logged_in
from lib.production import ProductionCluster

SEARCH = "/topics/llm_usage/messages?where=data.total_tokens>1500&columns=data.model,data.total_tokens"
README = {"overview": "/", "messages": SEARCH, "group": "/groups/billing-aggregator"}
OTHER_PAGES = """
    /topics /topics/llm_usage /topics/orders/messages /topics/llm_usage/send /topics/llm_usage/configuration /topics/llm_usage/partitions
    /topics/llm_usage/purge /topics/llm_usage/delete /create-topic /groups /groups/billing-aggregator/offsets /transactions /schemas
    /schemas/llm_usage-value /register-schema /dead-letters /dead-letters/dead_letter /dead-letters/dead_letter/replay /clients /history
    /cluster /access /access/User:alice?operation=read&name=orders /find?q=l /login /topics/missing
""".split()
USAGE = {"type": "object", "properties": {"model": {"type": "string"}, "total_tokens": {"type": "integer"}}, "required": ["model"]}
SCHEMA = {"type": "object", "properties": {"org_id": {"type": "string"}, "data": USAGE}, "required": ["org_id", "data"]}
ORGS = ("acme", "globex", "initech", "umbrella", "hooli")


def usage(rng: random.Random, tokens: int | str) -> tuple[str, str]:
    org = rng.choice(ORGS)
    data = {"model": rng.choice(("zen-7b", "zen-32b", "zen-coder")), "total_tokens": tokens, "latency_ms": rng.randrange(80, 2400)}
    key = f"{org}-{rng.randrange(40)}"
    return key, json.dumps({"id": str(uuid.UUID(int=rng.getrandbits(128))), "type": "llm.completion", "org_id": org, "data": data})


def prepare(cluster: ProductionCluster, rng: random.Random) -> None:
    cluster.rest().register("llm_usage-value", SCHEMA)
    cluster.create_topic("llm_usage", 6, config={"hanzo.validation": "dead_letter", "retention.ms": str(14 * 86_400_000)})
    cluster.create_topic("orders", 3)
    cluster.create_topic("customers", 3, config={"cleanup.policy": "compact"})
    cluster.allow("alice", "--consumer", "--topic", "orders", "--group", "shipping")
    producer = Producer({**cluster.client(), "client.id": "llm-gateway"})
    for _ in range(3):
        key, value = usage(rng, "many")
        producer.produce("llm_usage", value, key)
    producer.flush(60)


def produce(cluster: ProductionCluster, rng: random.Random, stopped: threading.Event) -> None:
    producer, began = Producer({**cluster.client(), "client.id": "llm-gateway"}), time.monotonic()
    while not stopped.wait(0.25):
        for _ in range(int(60 + 30 * math.sin((time.monotonic() - began) / 25) + rng.randrange(10))):
            key, value = usage(rng, rng.randrange(20, 4000))
            producer.produce("llm_usage", value, key)
        for _ in range(rng.randrange(8)):
            order = {"order_id": rng.randrange(10**6), "total": rng.randrange(500, 90_000) / 100}
            producer.produce("orders", json.dumps(order), rng.choice(ORGS))
        producer.poll(0)
    producer.flush(60)


def consume(cluster: ProductionCluster, group: str, topic: str, per_second: int, stopped: threading.Event) -> None:
    settings = {"group.id": group, "client.id": group, "auto.offset.reset": "earliest", "auto.commit.interval.ms": 1000}
    consumer = Consumer({**cluster.client(), **settings})
    consumer.subscribe([topic])
    while not stopped.wait(0.25):
        consumer.consume(per_second // 4, 0)
    consumer.close()


def photograph(cluster: ProductionCluster, review: Path | None) -> None:
    browser = logged_in(cluster, 1)
    try:
        browser.setViewportSize({"width": 1280, "height": 860})
        for name, page in README.items():
            browser.open(page)
            browser.screenshot({"path": str(REPOSITORY / f"docs/images/console-{name}.png")})
        if review:
            producer = Producer({**cluster.client(), "transactional.id": "checkout-1"})
            producer.init_transactions(60)
            producer.begin_transaction()
            producer.produce("orders", '{"order_id": 1, "total": 9.5}', "acme")
            producer.flush(60)
            for number, page in enumerate([*README.values(), *OTHER_PAGES]):
                browser.status(browser.origin + page)
                name = page.split("?")[0].replace("/", "-")
                browser.screenshot({"path": str(review / f"{number:02}{name}.png"), "fullPage": True})
    finally:
        browser.close()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=240, help="how long the load runs before the first picture")
    parser.add_argument("--all", type=Path, metavar="DIRECTORY")
    arguments = parser.parse_args()
    rng, stopped = random.Random(1), threading.Event()
    with tempfile.TemporaryDirectory() as directory:
        cluster = ProductionCluster(Path(directory), {"hanzo.cluster.id": "insights"})
        # The tests' certificate expires within a month, which the overview reports.
        certificate = cluster.certificates.authority.issue("broker", days=(-1, 365))
        for broker in cluster.brokers.values():
            broker.settings["ssl.keystore.location"] = str(certificate.pem_file)
        groups = [("billing-aggregator", "llm_usage", 132), ("billing-aggregator", "llm_usage", 132), ("shipping", "orders", 400)]
        threads = [threading.Thread(target=consume, args=(cluster, *group, stopped)) for group in groups]
        threads.append(threading.Thread(target=produce, args=(cluster, rng, stopped)))
        try:
            cluster.start()
            prepare(cluster, rng)
            for thread in threads:
                thread.start()
            time.sleep(arguments.seconds)
            photograph(cluster, arguments.all)
        finally:
            stopped.set()
            for thread in filter(threading.Thread.is_alive, threads):
                thread.join()
            cluster.stop()


if __name__ == "__main__":
    main()
