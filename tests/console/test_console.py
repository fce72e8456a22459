"""What people see in the console, in a real browser: with the script and without it, whatever clients wrote."""

import json
import re
import shlex
import shutil
import urllib.error
import urllib.request
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from lib.broker import wait_for
from lib.console import check_layout
from lib.console_cluster import DOWN, SECONDS

MARKUP = "</pre><script>document.title='owned'</script><img src=x onerror=alert(1)>"
TURNED = "admin\u202egnp.exe"
LARGE = "x" * 5_000_000
PAGES = ["/", "/topics", "/topics/events", "/topics/events/messages", "/groups", f"/groups/{'a%3Cb%3E%20%E2%80%AE'}", "/cluster", "/find?q=e"]
PAGES += ["/create-topic", "/schemas", "/register-schema", "/access", "/access/User%3Aalice", "/topics/events/configuration", "/topics/events/send", "/topics/events/purge"]
GROUP = "a<b> \u202e"


@pytest.fixture(scope="module")
def filled(console):
    """A broker with records that would like to be more than text, and a group that has read some of them."""
    settings = console.client()
    topics = [NewTopic("events", 3, config={"retention.ms": "86400000"}), NewTopic("large", 1, config={"max.message.bytes": "6000000"})]
    topics += [NewTopic(f"many-{number:03}", 1) for number in range(120)]
    admin = AdminClient(settings)
    for created in admin.create_topics(topics).values():
        created.result(SECONDS)
    console.deployment.sync()
    producer = Producer({**settings, "message.max.bytes": 6_000_000})
    for value in ["first", MARKUP, TURNED, '{"id": 12345678901234567890}', b"\xff\x00\x01", None]:
        producer.produce("events", value, key="k", partition=0, headers={"<i>name": MARKUP})
    producer.produce("large", LARGE)
    assert producer.flush(SECONDS) == 0
    console.degrade()
    # It stays a member without polling, however long the tests take.
    settings["max.poll.interval.ms"] = 3_600_000
    consumer = Consumer({**settings, "group.id": GROUP, "client.id": MARKUP, "auto.offset.reset": "earliest", "enable.auto.commit": False})
    consumer.subscribe(["events"])
    message = consumer.poll(SECONDS)
    consumer.commit(message=message, asynchronous=False)
    yield console
    consumer.close()


@pytest.fixture(scope="module")
def chromium(filled):
    browser = filled.browser()
    yield browser
    browser.close()


@pytest.fixture
def browser(chromium):
    yield chromium
    assert chromium.complaints() == []


def get(console, path: str, **headers):
    status, _, text = console.request(path, headers=headers)
    return status, text


def get_plain(broker, path: str, **headers):
    request = urllib.request.Request(f"http://127.0.0.1:{broker.http_port}{path}", headers=headers)
    try:
        with urllib.request.urlopen(request, timeout=20) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()


@pytest.mark.parametrize("page", PAGES)
def test_every_page_fits_its_window_and_can_be_read(browser, filled, page):
    browser.open(page)
    check_layout(browser, filled)


def expected_problems(console) -> list[str]:
    """The overview warns of a disk with less than a tenth free, also if that is the test machine's."""
    usage = shutil.disk_usage(console.node.data)
    disks = len(console.deployment.running()) if usage.free < usage.total // 10 else 0
    full = ["is nearly full"] * disks
    # The certificates of tests last 30 days.
    return [f"Broker {DOWN} is down", *full, "The certificate of listener"] if console.is_cluster else full


def wait_for_expected_problems(console) -> int:
    """Returns their number. In a cluster, a connection that a starting or killed broker broke off may be one more."""
    expected, problems = expected_problems(console), []

    def are_expected() -> bool:
        problems[:] = [problem["what"] for problem in console.api().get("/overview")["problems"]]
        found = [what for what in problems if not (console.is_cluster and "for a client at" in what)]
        return len(found) == len(expected) and all(part in what for part, what in zip(expected, found))

    wait_for(are_expected, SECONDS, lambda: problems, every=0.5)
    return len(problems)


def test_the_front_page_says_whether_it_is_well(browser, filled):
    def headline() -> str:
        # Only the cluster's broker that is down is a problem for `cluster status`.
        count = wait_for_expected_problems(filled) - filled.is_cluster
        warnings = f"{count} warning{'s' * (count > 1)}"
        if filled.is_cluster:
            return f"The cluster needs attention: 1 problem and {warnings}."
        return f"The cluster is healthy, with {warnings}." if count else "The cluster is healthy."

    # A rejected connection stops being a problem after a while.
    wait_for(lambda: headline() in browser.open("/"), SECONDS, browser.text, every=0.5)
    assert filled.node.bootstrap in browser.text()
    assert len(get(filled, "/")[1]) < 150_000


def test_what_clients_wrote_is_text(browser):
    text = browser.open("/topics/events/messages?partition=0")
    assert MARKUP in text and "12345678901234567890" in text and "ff0001" in text, text
    assert "U+202E" in text and "\u202e" not in text, text
    assert browser.title() == "events messages · hanzo-stream"
    assert "a<b> U+202E" in browser.open("/groups")
    assert MARKUP in browser.open(PAGES[5])


def test_times_are_in_the_zone_of_the_reader(browser):
    browser.zone("Asia/Kolkata")
    browser.open("/topics/events/messages")
    written = datetime.fromisoformat(browser.getAttribute("main time", "datetime"))
    shown = browser.textContent("main time")
    browser.zone("")
    assert shown == written.astimezone(ZoneInfo("Asia/Kolkata")).strftime("%Y-%m-%d %H:%M:%S")


def test_a_record_has_an_address(browser):
    browser.open("/topics/events/messages?partition=0")
    browser.click("[aria-label='partition 0 offset 1']")
    browser.waitForURL("**limit=1")
    text = browser.text()
    assert MARKUP in text and "first" not in text, text
    assert "limit=1" in browser.url()
    browser.open("/topics/large/messages")
    browser.click(".record summary")
    assert "the beginning of 5.0 MB" in browser.text()
    browser.click("text=Show more")
    browser.waitForURL("**limit=1")
    text = browser.text()
    assert LARGE[:100_000] in text and len(text) < 200_000 and "the beginning of 5.0 MB" in text
    download = browser.getAttribute("text=Download the whole record", "href")
    [line] = browser.evaluate(f"fetch({json.dumps(download)}).then(response => response.text())").splitlines()
    assert json.loads(line)["value"] == LARGE


def test_pages_are_live(browser, filled):
    browser.open("/topics/many-001")
    assert "Records\n0\n" in browser.text(), browser.text()
    producer = Producer(filled.client())
    producer.produce("many-001", "x")
    producer.flush(SECONDS)
    wait_for(lambda: "Records\nup to 1\n" in browser.text(), SECONDS, browser.text)


def test_keys_find_names_and_change_pages(browser):
    browser.open("/")
    browser.key("/")
    browser.type("many-007")
    browser.key("Enter")
    wait_for(lambda: browser.url().endswith("/topics/many-007"), SECONDS, browser.url)
    browser.waitForLoadState()
    browser.key("g")
    browser.key("t")
    wait_for(lambda: browser.url().endswith("/topics"), SECONDS, browser.url)
    browser.waitForLoadState()
    browser.key("j")
    assert "/topics/events" in browser.focused()
    browser.key("?")
    assert browser.isVisible("#keys")


def test_tables_filter_while_somebody_types_and_sort(browser):
    browser.open("/topics")
    assert "Page 1 of 2" in browser.text()
    browser.fill("main input[type=search]", "many-11")
    wait_for(lambda: "10 of 122" in browser.text(), SECONDS, browser.text)
    browser.click("thead a")
    assert "q=many-11" in browser.url() and "sort=name" in browser.url()


def test_json_has_what_the_pages_have(filled):
    topic = json.loads(get(filled, "/api/v1/topics/events")[1])
    assert (topic["records"], len(topic["partition_list"]), topic["readers"][0]["group"]) == (6, 3, GROUP)
    (group,) = json.loads(get(filled, "/api/v1/groups")[1])["rows"]
    assert (group["group"], group["lag"], group["state"]) == (GROUP, 5, "Stable")
    found = json.loads(get(filled, "/api/v1/topics/events/messages?partition=0&limit=2")[1])["records"]
    assert [(record["offset"], record["value"] and record["value"]["hex"]) for record in found] == [(5, None), (4, "ff0001")]
    wait_for_expected_problems(filled)
    assert get(filled, "/api/v1/topics/nope") == (404, '{"error":"There is no such topic."}\n')
    assert get(filled, "/nowhere")[0] == 404


def test_every_record_can_be_reached(filled):
    """Page by page, whatever the batches are: compressed ones, and large ones of which few fit into one look."""
    for topic, codec, count, value, limit in [("many-002", "lz4", 3000, "x" * 100, 200), ("many-003", "none", 24, "y" * 900_000, 10)]:
        producer = Producer({**filled.client(), "compression.type": codec, "linger.ms": 50})
        for number in range(count):
            producer.produce(topic, f"{number} {value}")
        assert producer.flush(SECONDS) == 0
        found, start = [], ""
        while start != "&from=-1":
            page = json.loads(get(filled, f"/api/v1/topics/{topic}/messages?partition=0&limit={limit}{start}")[1])
            assert page["notes"] == [] and 0 < len(page["records"]) <= limit, page["notes"]
            found += [(record["offset"], int(record["value"]["text"].split()[0])) for record in page["records"]]
            start = f"&from={found[-1][0] - 1}"
        assert found == [(number, number) for number in reversed(range(count))]


def test_commands_that_are_shown_work(filled, tmp_path):
    """In a shell, with the names that clients gave."""
    shown = set()
    for page in ["/topics/events", "/groups", PAGES[5]]:
        for command in re.findall(r"<pre[^>]*><code>(hanzo-stream [^<]*)</code>", get(filled, page)[1]):
            shown.add(command.replace("&amp;", "&").replace("&lt;", "<").replace("&gt;", ">"))
    assert any("reset-offsets" in command for command in shown), shown
    for command in shown:
        if "consume" in command:
            continue
        done = filled.shell(command, tmp_path)
        is_busy = "reset-offsets" in command and r"'a<b> \u202e': NON_EMPTY_GROUP" in done.stderr
        assert done.returncode == 0 or is_busy, (shlex.split(command), done.stderr)


def test_other_sites_and_methods_get_nothing(filled):
    assert get(filled, "/topics", Host="evil.example")[0] == 421
    assert get(filled, "/topics", **{"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "no-cors"})[0] == 403
    assert filled.request("/topics", b"x", method="PUT")[0] == 405


@pytest.mark.parametrize("address", ["0.0.0.0:{port}", "[::]:{port}"])
def test_it_is_closed_where_others_could_look(own_broker, address):
    broker = own_broker()
    broker.settings["hanzo.http.listener"] = address.format(port=broker.http_port)
    broker.start()
    for path in ["/", "/topics", "/login"]:
        status, page = get_plain(broker, path, Host="broker.example")
        assert status == 403 and "No listener has SASL enabled" in page and "hanzo-stream topics list" in page, page
    assert get_plain(broker, "/api/v1/overview", Host="broker.example")[0] == 403
    assert get_plain(broker, "/metrics")[0] == get_plain(broker, "/readyz")[0] == 200


def test_anybody_sees_what_anybody_may(own_broker):
    """On localhost, with ACLs, and clients that need no login."""
    authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
    broker = own_broker({"authorizer.class.name": authorizer, "super.users": "User:admin"})
    broker.start()
    status, page = get_plain(broker, "/cluster")
    assert status == 403 and "User:ANONYMOUS" in page, page
    assert json.loads(get_plain(broker, "/api/v1/topics")[1])["rows"] == []
