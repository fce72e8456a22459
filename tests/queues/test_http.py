"""Queues over HTTP, with each request on another broker."""

import re
import shlex
import subprocess
import sys
import textwrap
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from lib.batch import Batch
from lib.broker import REPOSITORY, wait_for
from lib.metrics import samples
from lib.production import OneNode, deployed
from lib.queues import ACCEPT, LOCK, RELEASE, SETTINGS, TAKES_DEAD_LETTERS, Queue, Worker, dead_letters_to, queues_of, serve_http_queues
from lib.router import SECONDS, Router

one_node = pytest.mark.parametrize("deployment", ["one_node"], indirect=True)
OK, STALE = (200, ["ok"]), (409, ["stale"])


def test_every_action_and_stale_receipts(deployment, make_queue):
    topic = deployment.create_topic("failed", config=TAKES_DEAD_LETTERS)
    queue = make_queue(dead_letters_to(topic), subscribes=False)
    queue.produce(Batch([b"one", b"\xff", None], keys=[b"k", None, None], headers=[(b"trace", b"7")]))
    worker = Worker(deployment, queue)
    first, second, third = worker.acquire(10)
    expected = {"topic": queue.topic, "partition": 0, "offset": 0, "key": "k", "value": "one", "delivery_count": 1}
    assert first == first | expected | {"headers": [{"key": "trace", "value": "7"}]}
    assert (second["value_base64"], third["value"]) == ("/w==", None)
    assert worker.post("acquire", {"wait_ms": 0}) == (200, {"records": [], "lock_ms": 600_000})
    described = deployment.command("groups", "describe", queue.name)
    assert "http@127.0.0.1" in described and first["receipt"][-16:] not in described

    assert [worker.act(action, first) for action in ("renew", "accept", "accept", "renew")] == [OK, OK, STALE, STALE]
    assert worker.act("release", first, second) == (409, ["stale", "ok"])
    (again,) = worker.acquire()
    assert (again["offset"], again["delivery_count"]) == (1, 2)
    assert [worker.act("accept", second), worker.act("reject", again)] == [STALE, OK]

    queue.configure({LOCK: "1000"})
    assert worker.act("renew", third) == OK
    queue.configure({LOCK: "600000"})
    (expired,) = worker.acquire()
    assert [worker.act("accept", third), worker.act("accept", expired)] == [STALE, OK]
    queue.await_finished()
    assert [letter.value for letter in queue.read_topic(topic)] == [b"\xff"]


def test_long_polls_get_each_record_of_every_leader_once(deployment, make_queue):
    queue = make_queue(partitions=3, subscribes=False)
    worker = Worker(deployment, queue)
    with ThreadPoolExecutor(6) as pool:
        polls = [pool.submit(worker.acquire) for _ in range(6)]
        wait_for(lambda: [start for start, _ in queue.offsets().values()] == [0] * 3, SECONDS, "the workers wait")
        for partition in range(3):
            queue.produce(2, partition=partition)
        records = [record for poll in polls for record in poll.result()]
    assert len({(record["partition"], record["offset"]) for record in records}) == len(records) == 6
    assert worker.act("accept", *records) == (200, ["ok"] * 6)
    deployment.command("topics", "alter", queue.topic, "--partitions", "4", "--yes")
    queue.produce(1, partition=3)
    assert [record["partition"] for record in worker.acquire()] == [3]


def test_workers_and_share_consumers_are_one_group(deployment, make_queue):
    queue = make_queue()
    queue.assignment("consumer", 1)
    queue.produce(2)
    member, worker = queue.member("consumer"), Worker(deployment, queue)
    assert member.take(1) == [(0, 0, 1)]
    assert worker.act("release", *worker.acquire(5)) == OK
    assert member.take() == [(1, 1, 2)]
    member.settle((0, 1, RELEASE, ACCEPT))
    assert [(record["offset"], record["delivery_count"]) for record in worker.acquire(5)] == [(0, 2)]


@one_node
def test_records_beyond_the_size_of_a_response_count_no_delivery(deployment, make_queue):
    queue = make_queue(topic_config={"max.message.bytes": "4000000"})
    queue.produce(Batch([b"x" * size for size in (1_500_000, 400_000, 400_000, 400_000)]))
    worker = Worker(deployment, queue)
    for offsets in ([0], [1, 2], [3]):
        assert [(record["offset"], record["delivery_count"]) for record in worker.acquire(10)] == [(offset, 1) for offset in offsets]


@one_node
def test_bad_requests(deployment, make_queue):
    queue = make_queue({"share.renew.acknowledge.enable": "false"}, subscribes=False)
    worker = Worker(deployment, queue)
    assert queue.consumers.commit("", -1).error_code == 0
    for action, body, code, text in [
        ("acquire", None, 40902, "not a share group"),
        ("acquire", b"{", 400, "not JSON"),
        ("acquire", [], 422, "JSON object"),
        ("acquire", {"max_records": 0}, 422, "from 1 to 1000"),
        ("acquire", {"wait_ms": 30_001}, 422, "from 0 to 30000"),
        ("acquire", {"wait": 1}, 422, "unknown field"),
        ("accept", {}, 422, "receipts"),
        ("accept", {"receipts": ["0/0/a-member"]}, 422, "receipts[0] is not a receipt"),
        ("accept", {"receipts": [f"0/{2**63 - 1}/http@"]}, 422, "not a receipt"),
        ("accept", {"receipts": ["0/0/http@", "9/0/http@"]}, 40901, "stale"),
        ("accept", {"receipts": [""] * 1001}, 422, "at most 1000"),
        ("renew", {"receipts": []}, 422, "share.renew.acknowledge.enable"),
        ("commit", {}, 404, "the routes are"),
    ]:
        _, response = worker.post(action, body)
        assert response["error_code"] == code and text in response["message"], (action, body, response)
    assert worker.post("acquire", Origin="http://localhost")[0] == 403
    queue.topic = "missing"
    assert Worker(deployment, queue).post("acquire")[1]["error_code"] == 40401


@pytest.mark.parametrize("deployment", ["production"], indirect=True)
def test_logins_acls_and_the_quota(deployment, make_queue):
    queue, user = make_queue(subscribes=False), deployment.new_user()
    queue.produce(Batch([b"x" * 50_000] * 2))
    assert Worker(deployment, queue, user=None).post("acquire")[0] == 401
    worker = Worker(deployment, queue, user, brokers=[1])
    for noun, name in (("group", queue.name), ("topic", queue.topic)):
        for action in ("acquire", "accept"):
            assert worker.post(action) == (403, {"error_code": 40301, "message": f"User:{user} may not Read the {noun} {name}"})
        deployment.allow(user, f"--{noun}", name, "--operation", "Read")
    deployment.command("configs", "alter", "--user", user, "--set", "consumer_byte_rate=100")
    (record,) = worker.acquire(2)
    assert worker.post("acquire", {"wait_ms": 0})[0] == 429
    assert worker.act("accept", record) == OK


def test_a_stop_ends_long_polls_and_queues_are_off_by_default(tmp_path):
    with deployed(OneNode(tmp_path, SETTINGS)) as node, ThreadPoolExecutor() as pool:
        serve_http_queues(node)
        node.start()
        with queues_of(node) as make_queue:
            worker = Worker(node, make_queue())
        poll = pool.submit(worker.acquire)
        wait_for(lambda: samples(node.scrape(), "hanzo_share_locked_records"), SECONDS, "the worker waits")
        node.stop()
        assert poll.result() == []
        del node.brokers[1].settings["hanzo.rest.queues"]
        node.start()
        status, response = worker.post("acquire")
        assert status == 404 and "hanzo.rest.queues=true" in response["message"]


def test_receipts_and_delays_survive_clean_restarts(tmp_path):
    with deployed(OneNode(tmp_path, SETTINGS)) as node:
        serve_http_queues(node)
        node.start()
        with queues_of(node) as make_queue:
            queue = make_queue()
            queue.produce(4)
        worker = Worker(node, queue)
        delayed, accepted, renewed = worker.acquire(3)
        assert worker.post("release", {"receipts": [delayed["receipt"]], "delay_ms": 3_600_000})[0] == 200
        for _ in range(2):
            node.stop()
            node.start()
        wait_for(lambda: "(2 locked, 1 in backoff)" in node.run("queues", "describe", queue.topic).stdout, SECONDS, "they are counted")
        wait_for(lambda: worker.act("renew", renewed)[0] != 503, SECONDS, "the queue is loaded")
        assert [worker.act("accept", accepted), worker.act("renew", renewed)] == [OK, OK]
        assert [record["offset"] for record in worker.acquire(4)] == [3]
    assert node.unexpected_complaints() == []


@pytest.mark.parametrize("page", ["http-queues.md", "queues.md"])
@pytest.mark.parametrize("own_deployment", [OneNode], indirect=True)
def test_the_manuals_queue_and_worker(own_deployment, page):
    """Two workers, whose tasks together take longer than a lock lasts."""
    deployment = own_deployment(SETTINGS | {"group.share.record.lock.duration.ms": "5000"})
    serve_http_queues(deployment)
    deployment.start()
    manual = (REPOSITORY / "docs" / "queues.md").read_text().replace("\\\n", "")
    create, *commands = [shlex.split(line) for line in re.findall(r"^ +\$ hanzo-stream (.*)", manual, re.MULTILINE)]
    deployment.command(*create)
    (code,) = re.findall(r"```python\n(.*?)```", (REPOSITORY / "docs" / page).read_text(), re.DOTALL)
    assert len(code.splitlines()) <= 10 or page != "http-queues.md"
    code = textwrap.dedent(code).replace("localhost:9092", deployment.bootstrap)
    handler = """
        import time
        def handle(value):
            time.sleep(0.5)
            print(value, flush=True)
            if value == "bad":
                raise ValueError(value)
    """
    code = textwrap.dedent(handler) + code.replace("http://localhost:8082", deployment.brokers[1].settings["hanzo.rest.listener"])
    tasks = [b"%02d" % number for number in range(12)]
    with Router(deployment.connect, [1]) as router, ExitStack() as stack:
        queue = Queue(router, "workers", "tasks", deployment.connect, deployment.sync)
        queue.configure({"share.delivery.count.limit": "2"})
        queue.produce(Batch([b"bad", *tasks]))
        workers = [stack.enter_context(subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE)) for _ in range(2)]
        try:
            queue.await_finished()
        finally:
            for worker in workers:
                worker.kill()
        assert sorted(b"".join(worker.stdout.read() for worker in workers).split()) == [*tasks, b"bad", b"bad"]
    # The last one resets the group, which needs the killed members to have expired.
    for command in commands if page == "http-queues.md" else commands[:-1]:
        deployment.command(*command)
