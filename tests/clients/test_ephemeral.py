"""`server --ephemeral`: serves at once on free ports, ends with whoever started it, and leaves nothing behind; and the lines of docs/containers.md."""

import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from lib import probe
from lib.broker import REPOSITORY, TOOLS, release_binary, wait_for
from lib.drivers import DRIVERS, PYTHON
from lib.environment import for_downloads

COMMAND = [release_binary(), "server", "--ephemeral"]
SUITES = Path(__file__).parent / "suites"


@pytest.fixture(autouse=True)
def _own_broker_only(request):
    if request.config.getoption("--bootstrap") or request.config.getoption("--kafka"):
        pytest.skip("it starts a broker of its own")


@pytest.fixture
def start(tmp_path):
    """`start(command)` starts it with `tmp_path` for temporary files; returns the process and the first line that it prints."""
    started: list[subprocess.Popen] = []

    def start(command: list, directory: str = "temporary") -> tuple[subprocess.Popen, str]:
        (tmp_path / directory).mkdir(exist_ok=True)
        with open(tmp_path / "log", "ab") as log:
            environment = {**os.environ, "TMPDIR": str(tmp_path / directory)}
            started.append(subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, text=True))
        return started[-1], started[-1].stdout.readline().strip()

    yield start
    for process in started:
        process.kill()
        process.wait(10)


def left_behind(directory: Path) -> list[str]:
    # While files go, `os.walk` passes over what is missing.
    return [os.path.join(parent, name) for parent, directories, files in os.walk(directory) for name in directories + files]


def wait_until_gone(directory: Path) -> None:
    wait_for(lambda: not left_behind(directory), 60, lambda: f"nothing left in {left_behind(directory)[:5]}")


@pytest.mark.parametrize("end", [signal.SIGTERM, signal.SIGINT, signal.SIGKILL])
def test_nothing_is_left_behind(start, tmp_path, end):
    broker, address = start(COMMAND)
    assert re.fullmatch(r"127\.0\.0\.1:\d+", address), (tmp_path / "log").read_text()
    assert probe.brokers_in_metadata(address, 30) == 1, "it serves once it says where"
    assert left_behind(tmp_path / "temporary")
    broker.send_signal(end)
    assert broker.wait(60) == (-signal.SIGKILL if end == signal.SIGKILL else 0)
    if end == signal.SIGKILL:
        wait_until_gone(tmp_path / "temporary")
    assert not left_behind(tmp_path / "temporary")
    assert broker.stdout.read() == "", "only the address"


def test_it_ends_with_the_process_that_started_it(start, tmp_path):
    # A shell that does something afterwards stays beside the broker.
    parent, address = start(["sh", "-c", '"$@"; true', "sh", *COMMAND])
    parent.kill()
    wait_until_gone(tmp_path / "temporary")
    with pytest.raises(OSError):
        probe.brokers_in_metadata(address)


def test_several_run_side_by_side(start, tmp_path):
    brokers = [start(COMMAND, directory) for directory in ("shared", "shared", "other")]
    assert len({address for _, address in brokers}) == 3
    clusters = {AdminClient({"bootstrap.servers": address}).list_topics(timeout=60).cluster_id for _, address in brokers}
    assert len(clusters) == 3


def test_settings_are_those_of_a_test_unless_somebody_says_otherwise(start):
    _, address = start([*COMMAND, "--set", "num.partitions=3", "--set", "listeners=A://localhost:0,B://127.0.0.1:0", "--set",
                        "listener.security.protocol.map=A:PLAINTEXT,B:PLAINTEXT", "--set", "inter.broker.listener.name=A"])  # fmt: skip
    described = subprocess.run(
        [release_binary(), "configs", "describe", "--broker", "1", "--all", "--output", "json", "--bootstrap-server", address],
        capture_output=True, text=True, timeout=30,
    )  # fmt: skip
    assert described.returncode == 0, described.stderr
    assert '"num.partitions"' in described.stdout and '"group.initial.rebalance.delay.ms"' in described.stdout
    advertised = dict(re.findall(r"([AB])://[a-z0-9.]+:(\d+)", described.stdout.split('"advertised.listeners"')[1].split("}")[0]))
    assert address == f"localhost:{advertised['A']}" and advertised["B"] not in ("0", advertised["A"])


def test_it_takes_no_data_directory(tmp_path):
    refused = subprocess.run([*COMMAND, "--data-dir", tmp_path / "data"], capture_output=True, text=True, timeout=10)
    assert refused.returncode == 2 and "--data-dir" in refused.stderr


def lines_for(language: str) -> str:
    """What docs/containers.md tells people to write."""
    [lines] = re.findall(rf"^```{language}\n(.*?)^```$", (REPOSITORY / "docs" / "containers.md").read_text(), re.MULTILINE | re.DOTALL)
    return lines


def pytest_suite(directory: Path) -> list:
    return [PYTHON, "-m", "pytest", "-q", "-p", "no:cacheprovider", directory / "kafka_suite.py"]


def go_suite(directory: Path) -> list:
    for name in ("go.mod", "go.sum"):
        shutil.copy(DRIVERS / "go" / name, directory)
    return ["go", "test", "-count=1", "."]


def node_suite(directory: Path) -> list:
    (directory / "node_modules").symlink_to(DRIVERS / "node" / "node_modules")
    return ["node", "--test", directory / "kafka.test.mjs"]


def junit_suite(directory: Path) -> list:
    jars = ":".join(str(jar) for jar in sorted((TOOLS / "junit" / "lib").glob("*.jar")))
    # The class path of the Java driver, with JUnit before it.
    [classes] = re.findall(r'-cp "(.*)"', (TOOLS / "java" / "classpath").read_text())
    path = f"{directory}:{jars}:{classes}"
    subprocess.run(["javac", "-cp", path, "-d", directory, directory / "KafkaTest.java"], check=True, timeout=120)
    return ["java", f"-Dlog4j2.configurationFile={TOOLS}/kafka/log4j2.properties", "-cp", path, "org.junit.platform.console.ConsoleLauncher",
            "execute", "--select-class=KafkaTest", "--fail-if-no-tests"]  # fmt: skip


@pytest.mark.parametrize(
    ("language", "file", "comment", "suite"),
    [
        ("python", "kafka_suite.py", "# LINES", pytest_suite), ("go", "kafka_test.go", "// LINES", go_suite),
        ("js", "kafka.test.mjs", "// LINES", node_suite), ("java", "KafkaTest.java", "// LINES", junit_suite),
    ],
    ids=["pytest", "go", "node", "junit"],
)  # fmt: skip
def test_the_lines_for_a_test_suite(tmp_path, language, file, comment, suite):
    directory, temporary, programs = (tmp_path / name for name in ("suite", "temporary", "bin"))
    for each in (directory, temporary, programs):
        each.mkdir()
    (directory / file).write_text((SUITES / file).read_text().replace(comment, lines_for(language)))
    (programs / "hanzo-stream").symlink_to(release_binary())
    environment = {**(for_downloads() if language == "go" else os.environ), "PATH": f"{programs}:{os.environ['PATH']}", "TMPDIR": str(temporary)}
    done = subprocess.run(suite(directory), cwd=directory, env=environment, capture_output=True, text=True, timeout=480)
    assert done.returncode == 0, done.stdout + done.stderr
    wait_for(lambda: not list(temporary.glob("hanzo-stream-*")), 60, "the broker's directory removed")
