"""A pytest plugin that prints the wall and CPU time of each test file, with `--file-times`.

The kernel adds a program's CPU time to its parent's when it ends. A file's brokers end in the teardown of its last test, so they count.
"""

import os
from collections import Counter

import pytest


def pytest_addoption(parser):
    parser.addoption("--file-times", action="store_true", help="print the wall and CPU time of each test file")


def pytest_configure(config):
    if config.getoption("--file-times"):
        config.pluginmanager.register(FileTimes())


def cpu_seconds() -> float:
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


class FileTimes:
    def __init__(self):
        self.wall = Counter()
        self.cpu = Counter()
        self.reported_cpu = 0.0

    def pytest_collection_finish(self):
        self.reported_cpu = cpu_seconds()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(self):
        """Runs in the test's lane. The report carries the figure to the process that prints."""
        report = yield
        report.cpu_seconds = cpu_seconds() - self.reported_cpu
        self.reported_cpu += report.cpu_seconds
        return report

    def pytest_runtest_logreport(self, report):
        self.wall[report.fspath] += report.duration
        # The report of a lane that crashed has none.
        self.cpu[report.fspath] += getattr(report, "cpu_seconds", 0)

    def pytest_terminal_summary(self, terminalreporter):
        if not self.wall:
            return
        terminalreporter.write_sep("=", "seconds per test file")
        terminalreporter.write_line("   wall     CPU")
        for path, wall in self.wall.most_common():
            terminalreporter.write_line(f"{wall:7.1f} {self.cpu[path]:7.1f}  {path}")
