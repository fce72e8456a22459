"""A pytest plugin that keeps a run from passing by accident.

- A skip, or an expected failure, fails unless it is in `ALLOWED_SKIPS`.
- Only a test marked `timing` is retried, once, and the failed attempt is printed.
- A test marked `long` is skipped without `--long`.
"""

import re

import pytest

# The test's id and the reason that it gives, as regular expressions.
ALLOWED_SKIPS = (
    # The client library lacks the codec.
    (r"clients/test_clients\.py::", r".* has no (snappy|lz4|zstd)\b.*"),
    # The same fixture also runs this test with a reserve.
    (r"faults/test_full_disk\.py::test_groups_go_on_in_the_reserve\[without", "there is no reserve"),
    # UPDATE_DECISIONS rewrites the fixture that this test reads.
    (r"security/test_authorization\.py::", "they are being recorded"),
    # It checks a fixture against Apache Kafka, so it needs --kafka.
    (r"tools/test_keys\.py::", "the record is compared with Apache Kafka only"),
    # Too slow for every run.
    (r"capture/test_production\.py::test_capture_leaves_a_leader_that_hangs", "runs with --long"),
    (r"(adopt/test_undo|faults/test_hostile|planted/test_planted|tools/test_matrix|wire/test_delayed_requests)\.py::", r".* --long"),
    (r"cluster/test_half_alive\.py::", "runs with --long"),
    (r"store/test_archive\.py::", "runs with --long"),
    (r"containers/test_containers\.py::test_a_stock_module\w+\[(java|go|node)", "runs with --long"),
    # It needs Kafka 2.8, which only --long installs.
    (r"mirror/test_bad_input\.py::test_an_old_message_format", "runs with --long"),
    (r"(attached/test_(connect|debezium|flink|quix|spring)|clients/test_transactions)\.py::", "runs with --long"),
)


def pytest_addoption(parser):
    parser.addoption("--timing", choices=("only", "exclude"), help="select or leave out the tests that measure time")
    parser.addoption("--counts", metavar="FILE", help="write the numbers of passed and failed tests there, for tests/run")
    parser.addoption("--failed-list", metavar="FILE", help="with --counts, write the ids of the failed tests there")


def pytest_configure(config):
    config.addinivalue_line("markers", "long: skipped without --long")
    config.addinivalue_line("markers", "timing: measures time, so it runs alone and is retried once")


def pytest_collection_modifyitems(config, items):
    timing, others = [], []
    for item in items:
        if item.get_closest_marker("flaky"):
            raise pytest.UsageError(f"{item.nodeid}: a flaky test is a bug report; only tests marked `timing` are retried")
        if item.parent.get_closest_marker("timing"):
            raise pytest.UsageError(f"{item.nodeid}: mark single tests with `timing`, not a whole file or class")
        if item.get_closest_marker("long") and not config.getoption("--long", False):
            item.add_marker(pytest.mark.skip("runs with --long"))
        (timing if item.get_closest_marker("timing") else others).append(item)
    for item in timing:
        item.add_marker(pytest.mark.flaky(reruns=1))
    if choice := config.getoption("--timing"):
        items[:], deselected = (timing, others) if choice == "only" else (others, timing)
        config.hook.pytest_deselected(items=deselected)


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(item):
    return _fail_unlisted_skip(item.config, (yield))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report(collector):
    return _fail_unlisted_skip(collector.config, (yield))


def pytest_terminal_summary(terminalreporter):
    for report in terminalreporter.stats.get("rerun", []):
        terminalreporter.write_sep("-", f"RETRIED {report.nodeid}")
        terminalreporter.write_line("\n".join(report.longreprtext.splitlines()[-12:]))
    if path := terminalreporter.config.getoption("--counts"):
        _write_counts(terminalreporter, path)


def _write_counts(terminalreporter, path):
    # The controller has the reports of all lanes.
    if hasattr(terminalreporter.config, "workerinput"):
        return
    stats = terminalreporter.stats
    failed = {report.nodeid for outcome in ("failed", "error") for report in stats.get(outcome, [])}
    passed = {report.nodeid for report in stats.get("passed", [])} - failed
    with open(path, "w") as counts:
        print(len(passed), len(failed), file=counts)
    if list_path := terminalreporter.config.getoption("--failed-list"):
        with open(list_path, "w") as names:
            names.writelines(f"{name}\n" for name in sorted(failed))


def _fail_unlisted_skip(config, report):
    # Many tests apply only to a hanzo-stream that they start themselves.
    if not report.skipped or config.getoption("--kafka", False) or config.getoption("--bootstrap", None):
        return report
    if hasattr(report, "wasxfail"):
        reason = f"expected failure: {report.wasxfail}"
        del report.wasxfail
    else:
        reason = report.longrepr[2].removeprefix("Skipped: ")
    if not any(re.match(test, report.nodeid) and re.fullmatch(allowed, reason) for test, allowed in ALLOWED_SKIPS):
        report.outcome = "failed"
        report.longrepr = f"skipped, but not listed in ALLOWED_SKIPS of tests/lib/outcomes.py: {reason}"
    return report
