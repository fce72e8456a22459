"""The unit's commands and the offline commands, as their users and on their paths, in a sandbox. The suite machines has real systemd."""

import socket

import pytest

from lib.service import CONFIG, RECORD, STATE, WRITE, installed_service

THREE_VOTERS = "node.id=1\ncontroller.quorum.voters=1@localhost:9094,2@localhost:9194,3@localhost:9294"


@pytest.fixture
def service(tmp_path_factory):
    with installed_service(tmp_path_factory.mktemp("unit")) as service:
        yield service


def test_the_installations_own_cluster_yields_to_log_dirs_and_stays(service):
    service.up()
    service.down()

    service.configure("log.dirs=/media/disk/kafka")
    service.up()
    service.output(f"{WRITE}; test -d /media/disk/kafka/orders-0 -a -d {STATE}/hanzo-metadata")
    service.down()

    service.configure()
    assert "in /media/disk/kafka: mount that disk, or correct log.dirs" in service.failure()

    assert "in /media/disk/kafka: correct log.dirs" in service.refusal(f"hanzo-stream replay-journal --config {CONFIG}")
    service.output(f"rm {RECORD}; hanzo-stream replay-journal --config {CONFIG}")
    service.up()


def test_a_node_of_a_cluster_does_not_start_in_the_state_directory_when_log_dirs_is_missing(service):
    node = [THREE_VOTERS, "hanzo.cluster.id=orders", "listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9094"]
    service.output(f"printf '%s\\n' cluster.id=orders log.dirs=/media/disk/kafka >{RECORD}")
    service.configure(*node)
    assert f"{STATE} is empty, but this service has run cluster orders in /media/disk/kafka" in service.failure()


def test_a_state_directory_in_use_wins_until_it_is_moved(service):
    service.output(f"cp config/server.properties {CONFIG}")
    service.up()
    service.output(f"{WRITE}; test -d {STATE}/orders-0")
    service.down()
    # As 0.7.0 has left it.
    service.output(f"rm -f {RECORD}; chown -R 61234:61234 {STATE}")

    service.configure("log.dirs=/media/data disk")
    assert f"\nlog.dirs={STATE}\n" in service.output(f"hanzo-stream server --check --config {CONFIG}")
    service.up()
    service.assert_kept()
    service.down()

    service.follow(service.broker.output())
    service.up()
    service.assert_kept()
    service.output("test -d '/media/data disk/orders-0'")


def test_a_start_is_reported_to_an_abstract_socket(own_broker):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        # The kernel chooses an abstract name, which begins with a null byte.
        systemd.bind("")
        systemd.settimeout(60)
        broker = own_broker({})
        broker.prefix = ("env", f"NOTIFY_SOCKET=@{systemd.getsockname()[1:].decode()}")
        broker.start()
        assert systemd.recv(4096).startswith(b"READY=1")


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
