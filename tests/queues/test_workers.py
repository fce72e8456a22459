"""Workers that leave, wait in crowds, lose their permissions, or outlast their leader."""

import json
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from urllib.parse import quote, urlsplit

import pytest

from lib.broker import wait_for
from lib.metrics import samples
from lib.production import OneNode, deployed, password
from lib.queues import SETTINGS, Member, Queue, Worker, acquired, error_of, queues_of, serve_http_queues
from lib.rest import Rest
from lib.router import SECONDS

one_node = pytest.mark.parametrize("deployment", ["one_node"], indirect=True)
in_cluster = pytest.mark.parametrize("deployment", ["production"], indirect=True)
OK = (200, ["ok"])


def rest_url(deployment, broker: int = 1) -> str:
    return deployment.brokers[broker].settings["hanzo.rest.listener"]


def checks(deployment, queue: Queue) -> float:
    return sum(samples(deployment.scrape(), "hanzo_share_partition_checks_total", group=queue.name))


def begin_poll(deployment, queue: Queue) -> socket.socket:
    """At broker 1, which leads nothing in a cluster."""
    url = urlsplit(rest_url(deployment))
    connection = socket.create_connection((url.hostname, url.port), SECONDS)
    if url.scheme == "https":
        connection = deployment.tls.wrap_socket(connection, server_hostname=url.hostname)
    body = json.dumps({"wait_ms": 30_000})
    headers = deployment.http_headers() | {"Host": url.netloc, "Content-Length": len(body)}
    head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    connection.sendall(f"POST /queues/{quote(queue.name)}/{queue.topic}/acquire HTTP/1.1\r\n{head}\r\n{body}".encode())
    return connection


def load(deployment, queue: Queue) -> float:
    """Returns the checks so far."""
    assert Worker(deployment, queue, brokers=[1]).acquire(wait_ms=0) == []
    return checks(deployment, queue)


def test_a_closed_connection_ends_its_poll(deployment, make_queue):
    queue = make_queue()
    before = load(deployment, queue)
    with ExitStack() as stack:
        for _ in range(8):
            stack.enter_context(begin_poll(deployment, queue))
        wait_for(lambda: checks(deployment, queue) >= before + 8, SECONDS, "the workers wait")
    wait_for(lambda: sum(samples(deployment.scrape(1), "hanzo_rest_requests_total", status=408)) >= 8, SECONDS / 4, "their polls end")
    queue.produce(10)
    assert [record["delivery_count"] for record in Worker(deployment, queue).acquire(10)] == [1] * 10


@one_node
@pytest.mark.parametrize("kind", ["http", "sessions"])
def test_a_task_wakes_one_of_many_workers(deployment, make_queue, kind):
    queue, crowd, tasks = make_queue(), 40, 5
    before = load(deployment, queue)
    with ThreadPoolExecutor(crowd) as pool:
        if kind == "http":
            polls = [pool.submit(Worker(deployment, queue).acquire) for _ in range(crowd)]
        else:
            members = [queue.member() for _ in range(crowd)]
            polls = [pool.submit(member.fetch, max_wait_ms=30_000, max_records=1, share_acquire_mode=1) for member in members]
        # A session looks before and after it has joined the line.
        wait_for(lambda: checks(deployment, queue) >= before + crowd * (1 if kind == "http" else 2), SECONDS, "all wait")
        before = checks(deployment, queue)
        for count in range(1, tasks + 1):
            queue.produce(1)
            wait_for(lambda count=count: sum(poll.done() for poll in polls) == count, SECONDS, "one more has a task")
        cost = checks(deployment, queue) - before
        queue.produce(crowd - tasks)
        assert all(len(poll.result() if kind == "http" else acquired(poll.result())) == 1 for poll in polls)
    assert cost < crowd


def test_headers_on_produce_and_a_delay_on_release(deployment, make_queue):
    queue = make_queue({"hanzo.share.retry.backoff.ms": "300000"})
    rest, worker = Rest(rest_url(deployment), deployment.http_headers(), deployment.tls), Worker(deployment, queue)
    headers = [{"key": "trace", "value": "a1"}, {"key": "raw", "value_base64": "/w=="}, {"key": "none", "value": None}]
    body = {"records": [{"value": 1, "headers": headers}, {"value": 2}]}
    assert rest.ask("POST", f"/topics/{queue.topic}", body, {"Content-Type": "application/vnd.kafka.json.v2+json"})[0] == 200
    first, second = worker.acquire(2)
    assert first["headers"] == headers
    for action, fields in (("accept", {"delay_ms": 1}), ("release", {"reason": "x"}), ("release", {"delay_ms": 10**9})):
        assert worker.post(action, {"receipts": [first["receipt"]], **fields})[0] == 422
    assert worker.post("release", {"receipts": [first["receipt"]], "delay_ms": 600_000})[0] == 200
    assert worker.post("release", {"receipts": [second["receipt"]], "delay_ms": 1})[0] == 200
    assert [record["offset"] for record in worker.acquire(2)] == [1]


@in_cluster
def test_receipts_survive_a_preferred_election(deployment, make_queue):
    queue = make_queue()
    queue.produce(3)
    worker = Worker(deployment, queue)
    first, second = worker.acquire(2)
    deployment.lead(queue.topic, 5 - deployment.leader_of(queue.topic))
    assert worker.act("accept", first) == OK
    assert [record["offset"] for record in worker.acquire(3)] == [2]
    assert worker.act("renew", second) == OK


@in_cluster
def test_records_are_authorized_when_they_are_delivered(deployment, make_queue):
    queue, user = make_queue(), deployment.new_user()
    for noun, name in (("group", queue.name), ("topic", queue.topic)):
        deployment.allow(user, f"--{noun}", name, "--operation", "Read")
    before = load(deployment, queue)
    with ThreadPoolExecutor() as pool:
        poll = pool.submit(Worker(deployment, queue, user).post, "acquire", {"wait_ms": 30_000})
        fetch = pool.submit(queue.member(user=user).fetch, max_wait_ms=30_000)
        wait_for(lambda: checks(deployment, queue) >= before + 5, SECONDS, "both wait")
        deployment.command("acls", "remove", "--principal", f"User:{user}", "--topic", queue.topic, "--operation", "Read", "--yes")
        deployment.sync()
        queue.produce(1)
        assert (poll.result()[0], error_of(fetch.result()), acquired(fetch.result())) == (403, "TOPIC_AUTHORIZATION_FAILED", [])
    assert [record["delivery_count"] for record in Worker(deployment, queue).acquire()] == [1]


@in_cluster
def test_a_deleted_user_gets_no_records_for_its_waiting_polls(deployment, make_queue):
    queue, user = make_queue(), "polling"
    assert deployment.run("users", "create", user, "--password-file", "-", stdin=password(user)).returncode == 0
    for noun, name in (("group", queue.name), ("topic", queue.topic)):
        deployment.allow(user, f"--{noun}", name, "--operation", "Read")
    before = load(deployment, queue)
    with ThreadPoolExecutor() as pool:
        poll = pool.submit(Worker(deployment, queue, user).post, "acquire", {"wait_ms": 30_000})
        fetch = pool.submit(queue.member(user=user).fetch, max_wait_ms=30_000)
        wait_for(lambda: checks(deployment, queue) >= before + 5, SECONDS, "both wait")
        deployment.command("users", "delete", user)
        assert isinstance(fetch.exception(), OSError)

        queue.produce(1)
        assert poll.result()[0] == 401
    assert [record["delivery_count"] for record in Worker(deployment, queue).acquire()] == [1]


@in_cluster
def test_a_changed_password_is_not_remembered(deployment, make_queue):
    queue, user = make_queue(), "leaving"
    assert deployment.run("users", "create", user, "--password-file", "-", stdin=password(user)).returncode == 0
    deployment.sync()
    worker = Worker(deployment, queue, user, brokers=[1])
    assert [worker.post("acquire")[0] for _ in range(2)] == [403, 403]
    deployment.command("users", "delete", user)
    deployment.sync()
    assert worker.post("acquire")[0] == 401


def test_one_connection_cannot_take_all_sessions(tmp_path):
    with deployed(OneNode(tmp_path, SETTINGS | {"group.share.max.share.sessions": "4"})) as node:
        node.start()
        with queues_of(node) as make_queue:
            queue = make_queue()
            greedy = queue.member().connection
            assert [error_of(Member(greedy, queue).fetch()) for _ in range(5)] == ["NONE"] * 4 + ["SHARE_SESSION_LIMIT_REACHED"]
            assert [error_of(queue.member().fetch()) for _ in range(4)] == ["NONE"] * 3 + ["SHARE_SESSION_LIMIT_REACHED"]
            # The refusal does not wait this out: a session may be free long before.
            assert error_of(queue.member().fetch(max_wait_ms=3_600_000)) == "SHARE_SESSION_LIMIT_REACHED"


def test_a_frozen_leader_holds_up_no_other_and_unwritable_state_is_a_503(own_production):
    state = {"share.coordinator.state.topic.num.partitions": "1", "share.coordinator.write.timeout.ms": "3000"}
    state["share.coordinator.state.topic.replication.factor"] = state["share.coordinator.state.topic.min.isr"] = "1"
    cluster = own_production(SETTINGS | state | {"broker.session.timeout.ms": "30000"})
    serve_http_queues(cluster)
    cluster.start()
    with queues_of(cluster) as make_queue:
        queue = make_queue(partitions=3)
        worker = Worker(cluster, queue, brokers=[1])
        queue.produce(13)
        assert len(worker.acquire()) == 1
        assert [cluster.leader_of(queue.topic, index) for index in (0, 2)] == [2, 4]
        with cluster.frozen(4):
            assert [len(worker.acquire()) for _ in range(12)] == [1] * 12
            assert "broker 4 fenced" not in cluster.brokers[1].log_file.read_text(), "they did not wait for the failover"

        # The one replica of the state is on a broker that stops.
        owner, other = cluster.leader_of("__share_group_state"), make_queue()
        if cluster.leader_of(other.topic) == owner:
            cluster.lead(other.topic, 3)
        worker = Worker(cluster, other, brokers=[cluster.leader_of(other.topic)])
        other.produce(2)
        (first,) = worker.acquire()
        cluster.brokers[owner].stop()
        assert worker.act("accept", first) == (503, ["unconfirmed"])
        code, response = worker.post("acquire", {"wait_ms": 0})
        assert code == 503 and "cannot be stored" in response["message"]
        broker = cluster.leader_of(other.topic)
        wait_for(lambda: "its state cannot be stored" in cluster.run("cluster", "status", broker=broker).stdout, SECONDS, "it is a problem")
        cluster.start(owner)
        wait_for(lambda: worker.post("acquire", {"wait_ms": 1000})[1].get("records"), SECONDS, "the queue goes on")
