"""The commands of docs/tutorial.md run as they stand, in one shell, and print what the page says.

The sandbox has its own ports and no network, so the Python packages come from tests/setup, in the versions that the page installs.
"""

import os
import re
import shlex
from dataclasses import dataclass
from pathlib import Path

import pytest

from lib import analytics
from lib.broker import REPOSITORY, TOOLS, release_binary
from lib.prometheus import PROMETHEUS
from lib.sandbox import Sandbox

PAGE = (REPOSITORY / "docs/tutorial.md").read_text()
INSTALL = "python3 -m venv venv\nvenv/bin/pip install "
END_OF_STEP = "--- end of step"
# A failure prints the logs of the programs in the background.
PROLOGUE = """
exec 2>&1
trap '[ $? -eq 0 ] || tail -n 20 ./*.log' EXIT
page_shows() { curl -sSf --user "admin:$(cat admin.password)" "$1" | grep -oF "$2"; }
"""


@dataclass(frozen=True)
class Step:
    commands: str
    # Lines of its output, in which `...` matches any text.
    expected: list[str]

    def missing_from(self, output: str) -> list[str]:
        def is_printed(line: str) -> bool:
            pattern = ".*".join(map(re.escape, line.split("...")))
            return re.search(f"^{pattern}$", output, re.MULTILINE) is not None

        return [line for line in self.expected if not is_printed(line)]


def steps() -> list[Step]:
    """The page's blocks with their output, and a visit for each row in the table of console pages."""
    block = r"^```sh\n((?s:.*?))^```\n(?:\n```text\n((?s:.*?))^```\n)?"
    row = r"^\| (http://\S+) \|.*`(.+)`"
    found = []
    for commands, output, url, shown in re.findall(f"{block}|{row}", PAGE, re.MULTILINE):
        if url:
            found.append(Step(f"retry page_shows {url} {shown}\n", [shown]))
        elif commands.startswith(INSTALL):
            found.append(Step(f"ln -s {shlex.quote(str(TOOLS / 'analytics'))} venv\n", []))
        else:
            found.append(Step(commands, output.splitlines()))
    return found


def environment(directory: Path) -> dict[str, str]:
    """The page's prerequisites."""
    (directory / "bin").mkdir()
    (directory / "bin/hanzo-stream").symlink_to(release_binary().resolve())
    (directory / "tmp").mkdir()
    [sdk] = TOOLS.glob("posthog/python-8/lib/*/site-packages")
    path = f"{directory}/bin:{PROMETHEUS}:{os.environ['PATH']}"
    return analytics.ENVIRONMENT | {"PATH": path, "PYTHONPATH": str(sdk), "TMPDIR": str(directory / "tmp")}


def test_the_page_installs_the_tested_versions():
    [packages] = re.findall(f"{re.escape(INSTALL)}(.+)\n```", PAGE)
    pins = "".join((REPOSITORY / "tests/setup" / name).read_text() for name in ("posthog/python-8.txt", "analytics/requirements.txt"))
    assert packages.split() == re.findall(r"^(?:posthog|chdb-core)==.+", pins, re.MULTILINE)


def test_the_commands_print_what_the_page_says(request, tmp_path):
    if request.config.getoption("--kafka") or request.config.getoption("--bootstrap"):
        pytest.skip("the commands start this repository's binary")
    run = steps()
    assert sum(bool(step.expected) for step in run) == PAGE.count("```text") + PAGE.count("| http://") > 0
    script = PROLOGUE + "".join(f"{step.commands}echo; echo {END_OF_STEP}\n" for step in run) + "jobs -r"
    with Sandbox(tmp_path) as sandbox:
        sandbox.environment = environment(tmp_path)
        done = sandbox.run(script)

    *outputs, rest = done.stdout.split(f"{END_OF_STEP}\n")
    for step, output in zip(run, outputs, strict=False):
        assert step.missing_from(output) == [], f"{step.commands}\n{output}"
    assert len(outputs) == len(run), f"{run[len(outputs)].commands}\n{rest}{done.stderr}"
    assert rest == "", "programs still run"
    assert list((tmp_path / "tmp").iterdir()) == [], "files are left"
