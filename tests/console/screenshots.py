"""Takes the pictures of the console for the README and the manual, on a secured cluster under a few minutes of load.

    cd tests && ../.tools/python/bin/python -m console.screenshots [--seconds N] [--all DIRECTORY]

Use a release build on an idle machine, with `TMPDIR` on a disk that is not nearly full. `--all` also
saves every page in full length, light and dark, wide and narrow, and then some with a broker down. It prints the pages that
are wider than their window.
"""

import argparse
import itertools
import json
import math
import random
import re
import tempfile
import threading
import time
import uuid
from contextlib import closing
from pathlib import Path

from confluent_kafka import Consumer, Producer

from lib import capture, mirror, queues, streams_group
from lib.broker import REPOSITORY
from lib.browser import Browser
from lib.console_cluster import DOWN, api, logged_in, place, take_down
from lib.production import OneNode, ProductionCluster, deployed

SEARCH = "/topics/llm_usage/messages?where=data.total_tokens>1500&columns=data.model,data.total_tokens"
README = {"overview": "/", "messages": SEARCH, "group": "/groups/billing-aggregator"}
OTHER_PAGES = """
    /topics /topics/llm_usage /topics/orders/messages /topics/llm_usage/send /topics/llm_usage/configuration /topics/llm_usage/partitions
    /topics/llm_usage/purge /topics/llm_usage/delete /create-topic /groups /groups/billing-aggregator/offsets /transactions /schemas
    /schemas/llm_usage-value /register-schema /dead-letters /dead-letters/dead_letter /dead-letters/dead_letter/replay /clients /history
    /cluster /access /access/User:alice?operation=read&name=orders /find?q=l /login /topics/missing /cluster/brokers/2
    /topics/legacy_invoices /groups/workers:0 /groups/order-totals /topics/llm_usage/replication /cluster/brokers/2/drain
    /cluster/backups /cluster/checklist /cluster/reassignments/throttle /cluster/reassignments/cancel /groups/shipping/copy-offsets
    /groups/shipping/delete-offsets /groups/shipping/delete /schemas/llm_usage-value/delete /schemas/llm_usage-value/compatibility
    /access/acls/add /access/acls/remove /access/quotas/remove /access/quotas/set /access/users/create /access/users/delete
    /access/users/password /cluster/brokers/4/drain#preview /topics/orders/delete#preview
""".split()
DEGRADED_PAGES = f"/ /topics /topics/llm_usage /cluster /cluster/brokers/{DOWN} /cluster/reassignments".split()
WINDOWS = {"wide": {"width": 1280, "height": 910}, "narrow": {"width": 390, "height": 800}}
CLIENT_METRICS_RESOURCE = 16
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
    subscription = {"metrics": "org.apache.kafka.producer.", "interval.ms": "5000"}
    configs = [{"name": name, "config_operation": 0, "value": value} for name, value in subscription.items()]
    with cluster.connect() as connection:
        resource = {"resource_type": CLIENT_METRICS_RESOURCE, "resource_name": "producers", "configs": configs}
        connection.ask("IncrementalAlterConfigs", 1, resources=[resource])
    cluster.create_topic(capture.TOPIC, 3)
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


def photograph_for_readme(browser: Browser) -> None:
    browser.setViewportSize(WINDOWS["wide"])
    for name, page in README.items():
        browser.open(page)
        browser.screenshot({"path": str(REPOSITORY / f"docs/images/console-{name}.png")})


def photograph(browser: Browser, pages: list[str], directory: Path) -> None:
    for number, page in enumerate(pages):
        status = browser.status(browser.origin + page)
        if page.endswith("#preview"):
            browser.click("main .buttons button")
        name = re.sub(r"\W", "-", page.split("?")[0])
        for (window, size), scheme in itertools.product(WINDOWS.items(), ("light", "dark")):
            browser.setViewportSize(size)
            browser.emulateMedia({"colorScheme": scheme})
            browser.screenshot({"path": str(directory / f"{number:02}{name}.{window}.{scheme}.png"), "fullPage": True})
        if (overflow := browser.overflow()) > 0 or status != 200:
            print(f"{page}: status {status}, {overflow} pixels too wide")


def review(cluster: ProductionCluster, source: OneNode, browser: Browser, directory: Path) -> None:
    """Adds a mirror, a share group, a streams group and an open transaction, so that every section has something to show."""
    mirror.write(source, source.create_topic("legacy_invoices"), map(str, range(20)))
    mirror.mirror(cluster, "start", "legacy_invoices")
    producer = Producer({**cluster.client(), "transactional.id": "checkout-1", "transaction.timeout.ms": 900_000})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("orders", '{"order_id": 1, "total": 9.5}', "acme")
    producer.flush(60)
    with queues.queues_of(cluster) as new_queue:
        queue = new_queue()
        queue.join("worker-1")
        queue.produce(5, 20)
        queue.member("worker-1").take(5)
        streams = streams_group.StreamsGroup(queue.router, "order-totals", "orders")
        for member in ("instance-a", "instance-b"):
            streams.join(member)
        streams.settle()
        instance = api(cluster, 1).get("/clients")["instances"][0]["instance_id"]
        photograph(browser, [*README.values(), *OTHER_PAGES, f"/clients?instance={instance}"], directory)
    status, response = api(cluster, 1).ask("POST", "/topics/llm_usage/replication", {"replicas": 4, "throttle": "1kB", "execute": True})
    assert status == 200, response
    place(cluster, "scratch", [[DOWN]])
    take_down(cluster, DOWN)
    photograph(browser, DEGRADED_PAGES, directory / "degraded")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=int, default=240, help="how long the load runs before the first picture")
    parser.add_argument("--all", type=Path, metavar="DIRECTORY")
    arguments = parser.parse_args()
    rng, stopped = random.Random(1), threading.Event()
    with tempfile.TemporaryDirectory() as directory, deployed(OneNode(Path(directory, "source"))) as source:
        source.start()
        settings = mirror.mirror_settings(mirror.write_source_file(Path(directory, "source.properties"), source))
        settings |= capture.SETTINGS | queues.SETTINGS | streams_group.SETTINGS
        cluster = ProductionCluster(Path(directory), settings | {"hanzo.cluster.id": "insights"})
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
            with closing(logged_in(cluster, 1)) as browser:
                photograph_for_readme(browser)
                if arguments.all:
                    review(cluster, source, browser, arguments.all)
        finally:
            stopped.set()
            for thread in filter(threading.Thread.is_alive, threads):
                thread.join()
            cluster.kill()


if __name__ == "__main__":
    main()
