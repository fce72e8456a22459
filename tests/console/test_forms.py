"""Forms keep what exists, and do not offer what will be refused."""

import json

import pytest

from lib.console import console_of

BROKER_SETTINGS = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}


@pytest.fixture(scope="module")
def served(shared_one_node):
    return console_of(shared_one_node)


@pytest.fixture(scope="module")
def browser(served):
    browser = served.browser()
    yield browser
    browser.close()


def bill(*fields: dict) -> str:
    return json.dumps({"type": "record", "name": "Bill", "fields": [{"name": "sum", "type": "Money"}, *fields]})


def test_a_new_version_keeps_its_references_and_an_incompatible_one_cannot_be_confirmed(browser, served):
    registry = served.deployment.rest()
    registry.register("money", {"type": "record", "name": "Money", "fields": []}, "AVRO")
    registry.register("bills-value", bill(), "AVRO", references=[{"name": "Money", "subject": "money", "version": 1}])

    browser.open("/schemas/bills-value/register")
    assert browser.inputValue("#uses") == "Money=money:1"
    browser.fill("#schema", bill({"name": "note", "type": "string"}))
    browser.click("main button")
    assert "Incompatible" in browser.text()
    assert "Register the schema" not in browser.text()

    browser.click("text=Back to the form")
    browser.fill("#schema", bill({"name": "note", "type": "string", "default": ""}))
    browser.click("main button")
    browser.click("text=Register the schema")
    assert [reference["subject"] for reference in registry.get("/subjects/bills-value/versions/2")["references"]] == ["money"]


def test_a_number_without_a_unit_and_a_star_in_a_name_get_a_warning(served):
    def warnings(path: str, body: dict) -> str:
        status, effect = served.api().ask("POST", path, body)
        assert status == 200, effect
        return " ".join(effect["warnings"])

    assert "14 milliseconds; for days, write 14d" in warnings("/topics", {"name": "short", "configuration": {"retention.ms": "14"}})
    assert warnings("/topics", {"name": "short", "retention": "14d"}) == ""
    acl = {"principal": "User:app", "operations": "read", "type": "group"}
    assert "The * in app* is no wildcard" in warnings("/access/acls/add", acl | {"name": "app*"})
    assert "no wildcard" not in warnings("/access/acls/add", acl | {"name": "*"})


def test_a_page_with_an_error_is_not_refreshed(served):
    """The script would take its status for a broker that does not respond."""
    topic = served.deployment.create_topic("refused")
    status, _, page = served.request(f"/topics/{topic}/send?source=nonsense")
    assert status == 400, page
    assert "data-live" not in page


def test_a_long_name_leaves_the_other_columns_in_view(browser, served):
    served.deployment.create_topic("n" * 249)
    browser.setViewportSize({"width": 1400, "height": 800})
    browser.open("/topics")
    assert browser.evaluate("document.querySelector('thead th:last-child').getBoundingClientRect().right") <= 1400
