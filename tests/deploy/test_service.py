"""The unit's commands and the offline commands, as their users and on their paths, in a sandbox. The suite machines has real systemd."""

import re
import socket

import pytest

from lib.broker import release_binary
from lib.manifests import DEPLOY
from lib.sandbox import Sandbox

CONFIG = "/etc/hanzo-stream/server.properties"
STATE = "/var/lib/hanzo-stream"
RECORD = "/var/lib/hanzo-stream-service/in-use"
THREE_VOTERS = "node.id=1\ncontroller.quorum.voters=1@localhost:9094,2@localhost:9194,3@localhost:9294"
WRITE = "hanzo-stream topics create orders; echo kept | hanzo-stream produce orders"
INSTALL = f"""
    mkdir -p /run/bin /run/etc /run/work /run/sockets; cp {release_binary()} /run/bin/hanzo-stream
    mount --bind ~/sockets /run/sockets
    mount -t overlay none -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work /etc
    for place in /var/lib /media; do mount -t tmpfs -o mode=755 none $place; done
    rm -rf /etc/hanzo-stream; install -D -m 644 /dev/null {CONFIG}; install -m 600 /dev/null /etc/hanzo-stream/environment
    install -d -o daemon -g daemon {STATE}-service
"""


class Service(Sandbox):
    """Takes the place of systemd, with the user `daemon`."""

    def install(self) -> None:
        (self.directory / "sockets").mkdir()
        (self.directory / "sockets").chmod(0o755)
        self.environment["PATH"] = f"/run/bin:{self.environment['PATH']}"
        self.output(f"umask 022; {INSTALL}")

        self.notifications = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.notifications.bind(str(self.directory / "sockets/n"))
        self.notifications.settimeout(120)
        (self.directory / "sockets/n").chmod(0o666)

    def configure(self, *lines: str) -> None:
        self.output(f"cat >{CONFIG}", "\n".join(lines))

    def launch(self) -> str:
        """Returns the first notification."""
        unit = (DEPLOY / "systemd/hanzo-stream.service").read_text().replace("/usr/local/bin/", "").replace("%S", "/var/lib")
        prepare, start = re.findall(r"^ExecStart(?:Pre)?=\+?(.*)", unit, re.MULTILINE)
        script = f"""
            cd /; umask 077; set -a; . /etc/hanzo-stream/environment; CREDENTIALS_DIRECTORY=/etc/hanzo-stream NOTIFY_SOCKET=/run/sockets/n
            {prepare}; echo $$ >/run/pid; exec setpriv --reuid daemon --regid daemon --clear-groups {start}
        """
        self.broker = self.start(f"broker-{len(self._processes)}", "bash", "-ec", script)
        return self.notifications.recv(4096).decode()

    def up(self) -> None:
        assert self.launch().startswith("READY=1"), self.broker.tail()

    def down(self) -> None:
        self.output("kill $(cat /run/pid)")
        assert self.broker.child.wait(90) == 0, self.broker.tail()

    def failure(self) -> str:
        status = self.launch()
        assert status.startswith("STATUS=")
        assert self.broker.child.wait(60) == 2
        return status

    def follow(self, advice: str) -> None:
        self.output("systemctl() { :; }; " + re.findall(", run: (.*)", advice)[-1])

    def assert_kept(self) -> None:
        assert self.output("hanzo-stream consume orders --from-beginning -n 1") == "kept\n"


@pytest.fixture
def service(tmp_path_factory):
    with Service(tmp_path_factory.mktemp("unit")) as service:
        service.install()
        with service.notifications:
            yield service


def test_the_installations_own_cluster_yields_to_log_dirs_and_stays(service):
    service.up()
    service.down()

    service.configure("log.dirs=/media/disk/kafka")
    service.up()
    service.output(f"{WRITE}; test -d /media/disk/kafka/orders-0 -a -d {STATE}/hanzo-metadata")
    service.down()

    # The unit of 0.7.0.
    assert "cannot be trusted" in service.refusal(f"hanzo-stream server --data-dir {STATE}")
    service.configure()
    assert "in /media/disk/kafka: mount that disk, or correct log.dirs" in service.failure()

    assert "in /media/disk/kafka: correct log.dirs" in service.refusal(f"hanzo-stream replay-journal --config {CONFIG}")
    assert "cannot be trusted" in service.refusal(f"hanzo-stream server --data-dir {STATE}")
    service.output(f"rm {RECORD}; hanzo-stream replay-journal --config {CONFIG}")
    service.up()


def test_a_state_directory_in_use_wins_until_it_is_moved(service):
    service.output(f"cp config/server.properties {CONFIG}")
    service.up()
    service.output(f"{WRITE}; test -d {STATE}/orders-0")
    service.down()
    # As 0.7.0 has left it.
    service.output(f"rm -f {RECORD}; chown -R 61234:61234 {STATE}")

    service.configure("log.dirs=/media/disk")
    assert f"\nlog.dirs={STATE}\n" in service.output(f"hanzo-stream server --check --config {CONFIG}")
    service.up()
    service.assert_kept()
    service.down()

    service.follow(service.broker.output())
    service.up()
    service.assert_kept()
    service.output("test -d /media/disk/orders-0")


@pytest.mark.parametrize("directory", ["/tmp/kafka-logs", "logs"])
def test_a_directory_that_would_not_last_is_not_used(service, directory):
    service.configure(f"log.dirs={directory}")
    service.up()
    service.output(f"{WRITE}; test -d {STATE}/orders-0")
    assert f"log.dirs={directory} is not used" in service.broker.output()


def test_an_unmounted_disk_brings_back_neither_a_new_cluster_nor_the_one_below_it(service):
    service.up()
    service.down()
    service.output(f"mkdir /media/disk; mount --bind /media/disk {STATE}")
    service.up()
    service.down()

    service.output(f"umount {STATE}")
    assert f"{STATE} holds cluster" in service.failure()
    service.output(f"rm -r {STATE}")
    assert f"{STATE} is empty" in service.failure()
    assert f"to start afresh instead, delete {RECORD}" in service.refusal(f"hanzo-stream server --check --config {CONFIG}")

    service.output(f"rm {RECORD}")
    service.up()
    service.output(f"{WRITE}; until test -e {RECORD}; do sleep 0.1; done")


def test_a_node_joins_a_cluster_and_rejoins_it_but_founds_none_after_all_disks_are_gone(service):
    def start_others() -> list:
        flags = f"--config {CONFIG} --set hanzo.http.listener= --set hanzo.registry.listener="
        listeners = "PLAINTEXT://localhost:9$(($0 - 1))92,CONTROLLER://localhost:9$(($0 - 1))94"
        script = f"echo $$ >/run/pid$0; exec hanzo-stream server {flags} --data-dir /media/$0 --set node.id=$0 --set listeners={listeners}"
        return [service.start(f"node-{number}", "bash", "-c", script, number) for number in "23"]

    def wait_until_serving() -> None:
        while b"serving clients" not in (status := service.notifications.recv(4096)):
            assert status.startswith(b"READY=1")

    service.up()
    service.down()
    service.configure(THREE_VOTERS, "hanzo.cluster.id=orders", "listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9094")
    service.follow(service.failure())
    service.up()
    others = start_others()
    wait_until_serving()
    service.output("until [ $(hanzo-stream cluster quorum | grep -c ' voter ') = 2 ]; do sleep 0.2; done")
    service.output("hanzo-stream cluster status --wait 2m")

    service.down()
    service.output(f"rm -r {STATE}")
    service.up()
    wait_until_serving()

    service.output("kill -9 $(cat /run/pid*)")
    for process in [service.broker, *others]:
        process.child.wait(60)
    service.output(f"rm -r {STATE} /media/*")
    service.up()
    start_others()
    assert service.broker.child.wait(120) == 2
    assert "this service has run cluster orders" in service.broker.output()


def test_offline_commands_work_as_the_service_only_with_its_file(service):
    service.configure("hanzo.backup.continuous=true")
    service.output("mkdir /media/store; echo \"KAFKA_CFG_HANZO_STORE_URL='file:///media/store'\" >/etc/hanzo-stream/environment")
    service.output(f"hanzo-stream store check --config {CONFIG}")
    service.up()
    service.output(f"{WRITE}; hanzo-stream backup now --timeout 60s")
    service.down()

    service.output(f"rm -r {STATE}; cp {CONFIG} /run/copy; chmod 600 {CONFIG}")
    assert "hanzo.store.url" in service.refusal("hanzo-stream restore --dry-run --config /run/copy")
    service.output(f"hanzo-stream restore --clone --config {CONFIG} --data-dir /media/clone; test -d /media/clone/orders-0 -a ! -e {STATE}")

    assert f"with the data in {STATE}\n" in service.output("cd /etc/hanzo-stream; hanzo-stream restore --force --config server.* 2>&1")
    assert service.output(f"find {STATE} /media/store -user root; chmod 644 {CONFIG}") == ""
    service.up()
    service.assert_kept()


def test_a_directory_with_other_content_keeps_its_owner(service):
    service.output("mkdir -m 755 /media/shared; touch /media/shared/report")
    service.configure("log.dirs=/media/shared")
    assert "/media/shared" in service.failure()
    assert service.output("find /media/shared ! -user root") == ""
