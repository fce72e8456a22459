"""Kafka's `kafka-share-groups` works, and a link to our binary prints the same."""

import subprocess

from lib.broker import release_binary
from lib.commands import run
from lib.router import Router
from lib.share_groups import SETTINGS, ShareGroup

BROKER_SETTINGS = SETTINGS
# Flags, and a part of the output.
CALLS = (
    ("--list", "busy"),
    ("--list --state", "Stable"),
    ("--list --state empty", "idle"),
    ("--describe --group idle", "START-OFFSET"),
    ("--describe --all-groups --verbose", "LEADER-EPOCH"),
    ("--describe --group busy --members", "tasks:0,1"),
    ("--describe --group busy --members --verbose", "MEMBER-EPOCH"),
    ("--describe --group idle --members", ""),
    ("--describe --group busy --state", "Stable"),
    ("--describe --group busy --state --verbose", "GROUP-EPOCH"),
    ("--describe --group classic", "is a classic group"),
    ("--reset-offsets --group idle --all-topics --to-latest --dry-run", "NEW-OFFSET"),
    ("--reset-offsets --group idle --topic tasks:0 --to-offset 3 --execute", "NEW-OFFSET"),
    ("--reset-offsets --group idle --topic tasks --to-earliest --execute", "NEW-OFFSET"),
    ("--reset-offsets --group idle --topic tasks --to-current --export --dry-run", "tasks,0,2"),
    ("--reset-offsets --group busy --topic tasks --to-earliest --execute", ""),
    ("--delete-offsets --group idle --topic tasks", "Successful"),
    ("--delete-offsets --group idle --topic tasks --topic unknown", "no offsets"),
    ("--delete-offsets --group busy --topic tasks", "has members"),
    ("--delete --group idle", "successful"),
    ("--delete --group idle --group busy --group classic", "not a share group"),
)


def test_the_link_does_what_kafkas_tool_does(broker, tools, tmp_path):
    link = tmp_path / "kafka-share-groups.sh"
    link.symlink_to(release_binary().resolve())
    server = ["--bootstrap-server", broker.bootstrap]

    def kafkas(flags: str) -> tuple[int, str]:
        done = tools.run("kafka-share-groups", *server, *flags.split())
        return done.status, done.output

    def ours(flags: str) -> tuple[int, str]:
        done = subprocess.run([link, *server, *flags.split()], check=False, capture_output=True, text=True, timeout=120)
        return done.returncode, done.stdout

    with Router.of_address(broker.bootstrap) as router:
        router.create_topic("tasks", 2)
        run([release_binary(), "produce", "tasks", "--partition", "0", *server], stdin="task\n" * 10)
        idle, busy, classic = (ShareGroup(router, name, "tasks") for name in ("idle", "busy", "classic"))
        busy.assignment("worker", 2)
        classic.consumers.commit("", -1)
        results = {kafkas: {}, ours: {}}
        for tool, outcomes in results.items():
            for flags, expected in CALLS:
                idle.reset({0: 2, 1: 0})
                idle.store(5, 6)
                status, output = tool(f"{flags} --timeout 60000")
                assert expected in output, (flags, output)
                outcomes[flags] = status, sorted(output.splitlines()), idle.offsets()
    different = {flags: (outcome, results[kafkas][flags]) for flags, outcome in results[ours].items() if outcome != results[kafkas][flags]}
    assert not different, str(different)
