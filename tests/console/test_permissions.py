"""Pages offer only what the user may do, and tell the user's clients how to connect."""

import html
import re
import shutil
import subprocess

from confluent_kafka import Producer

from lib.broker import release_binary, wait_for
from lib.console_cluster import SECONDS, api, append, commit
from lib.production import ADMIN
from lib.proxy import Visitor

CHANGES = r"create-topic|register-schema|send|configuration|partitions|purge|delete|offsets|register|replay"


def page(cluster, path: str, user: str = ADMIN) -> str:
    reply = Visitor(cluster.tls).request(cluster.http_url(1) + path, None, cluster.http_headers(user))
    assert reply.status == 200, (path, reply)
    return reply.text


def test_pages_link_only_to_actions_that_the_user_may_take(production):
    production.rest().register("orders-value", {"type": "object"})
    production.create_topic("dead_letter")
    production.create_topic("orders", config={"hanzo.validation": "dead_letter"})
    for topic in ("orders", "dead_letter"):
        append(production, topic, 0, [b"{}"])
    commit(production, "billing", "orders", {0: 0})
    viewer, writer = production.new_user(), production.new_user()
    for user in (viewer, writer):
        production.allow(user, "--operation", "describe", "--topic", "*", "--group", "*")
    production.allow(writer, "--operation", "read", "--operation", "write", "--topic", "orders")
    pages = ["/", "/topics", "/topics/orders", "/groups", "/groups/billing", "/schemas", "/schemas/orders-value", "/dead-letters"]

    def offered(user: str, *more: str) -> set[str]:
        text = "".join(page(production, path, user) for path in [*pages, *more])
        return set(re.findall(rf'href="(?:/[\w/-]*)?/({CHANGES}|messages|cluster|clients|access)["?]', text))

    assert offered(viewer) == set()
    assert offered(writer, "/topics/orders/messages") == {"messages", "send", "register", "register-schema"}
    everything = {*CHANGES.split("|"), "messages", "cluster", "clients", "access"} - {"replay"}
    wait_for(lambda: offered(ADMIN) == everything, SECONDS, lambda: offered(ADMIN) ^ everything)


def test_the_command_line_example_works_as_shown(production, tmp_path):
    text = html.unescape(page(production, "/"))
    servers = ",".join(production.brokers[number].bootstrap for number in (1, 2, 3))
    assert f"Bootstrap servers: <code>{servers}</code>" in text and "SASL SCRAM-SHA-512" in text, text
    created = production.run("users", "create", "me", "--password-file", "-", stdin="secret-of-me-2041\n")
    assert created.returncode == 0, created.stderr
    production.allow("me", "--operation", "describe", "--cluster")
    settings = re.search(r"cat > client.properties.*?\nEND\n", text, re.DOTALL).group().replace('"secret"', '"secret-of-me-2041"')
    shutil.copy(production.ca_file, tmp_path / "ca.pem")
    flags = re.search(r"hanzo-stream produce orders (.*)", text).group(1)
    command = ["bash", "-c", f"{settings}{release_binary().resolve()} topics list {flags}"]
    done = subprocess.run(command, cwd=tmp_path, check=False, capture_output=True, text=True, timeout=SECONDS)
    assert done.returncode == 0, done.stderr


def test_any_broker_lists_the_clients_of_all(production):
    production.create_topic("spread", 4)
    producer = Producer({**production.client(), "client.id": "everywhere"})
    for partition in range(4):
        producer.produce("spread", "x", partition=partition)
    assert producer.flush(SECONDS) == 0
    leaders = {production.leader_of("spread", partition) for partition in range(4)}

    def brokers() -> list[set[int]]:
        return [set(row["brokers"]) for row in api(production, 4).get("/clients?q=everywhere")["rows"]]

    wait_for(lambda: len(found := brokers()) == 1 and found[0] >= leaders, SECONDS, brokers)
    assert len(leaders) > 1


def test_deleting_is_offered_where_it_works(production):
    production.registry_broker()
    topic, user = production.create_topic("doomed"), production.new_user()
    production.allow(user, "--operation", "describe", "--topic", topic)
    assert f"/topics/{topic}/delete" not in page(production, f"/topics/{topic}", user)
    production.allow(user, "--operation", "all", "--cluster")
    assert f"/topics/{topic}/delete" in page(production, f"/topics/{topic}", user)
    assert api(production, 1, user).ask("POST", f"/topics/{topic}/delete", {"confirm": topic, "execute": True})[0] == 200
    assert not re.findall(r"/topics/_schemas/(?:delete|purge|partitions)", page(production, "/topics/_schemas"))


def test_json_and_the_page_agree_on_who_may_reset(production):
    topic, user = production.create_topic("rewound"), production.new_user()
    commit(production, "rewinders", topic, {0: 0})

    def offered() -> tuple[bool, bool]:
        return api(production, 1, user).get("/groups/rewinders")["may_reset"], "Reset offsets" in page(
            production, "/groups/rewinders", user
        )

    production.allow(user, "--operation", "read", "--group", "rewinders")
    assert offered() == (False, False)
    production.allow(user, "--operation", "read", "--topic", topic)
    assert offered() == (True, True)
