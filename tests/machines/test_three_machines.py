"""docs/production-machines.md on three guests, with SSH, MinIO and Prometheus."""

from contextlib import ExitStack

import pytest

from lib.broker import REPOSITORY, release_binary
from lib.guest import Guest
from lib.prometheus import PROMETHEUS
from lib.recipe import assert_succeeded, start_bucket, start_page
from lib.sandbox import ADDRESS, Sandbox

HOSTS = "127.0.0.1 localhost\n" + "".join(f"{ADDRESS}{number} kafka-{number}\n" for number in (1, 2, 3))


@pytest.mark.timeout(2400)
def test_the_page_runs_as_written(package, tmp_path_factory):
    directory = tmp_path_factory.mktemp("three")
    with ExitStack() as stack:
        sandbox = stack.enter_context(Sandbox(directory))
        guests = [stack.enter_context(Guest(directory / str(number), sandbox=sandbox, number=number)) for number in (1, 2, 3)]
        start_bucket(sandbox)
        key = sandbox.output(f"""
            cd; ssh-keygen -qt ed25519 -N '' -f key; cat key.pub
            echo '{HOSTS}' >hosts; mount --bind hosts /etc/hosts
            printf '%s\\n' "IdentityFile $PWD/key" "UserKnownHostsFile $PWD/known" 'StrictHostKeyChecking accept-new' >ssh_config
            mount --bind ssh_config /etc/ssh/ssh_config
            mkdir bin clone; ln -s {release_binary()} bin/hanzo-stream; ln -s {PROMETHEUS}/prometheus bin
            ln -s {REPOSITORY}/deploy {package.parents[1]} clone
        """)
        for guest in guests:
            guest.output(f"""
                ip address add {ADDRESS}{guest.number}/24 dev eth0; ip link set eth0 up
                echo '{HOSTS}' >/etc/hosts; hostname kafka-{guest.number}
                echo '/dev/vdb /var/lib/hanzo-stream ext4 defaults 0 0' >/etc/fstab; mount --mkdir /var/lib/hanzo-stream
                mkdir -p ~/.ssh; echo '{key}' >~/.ssh/authorized_keys; systemctl start ssh
            """)

        after = {
            "topics create": "[[ $(firing) != *critical* ]]",
            "systemctl stop": "wait_for_alert KafkaBrokerDown",
        }
        recipe = start_page(sandbox, "production-machines.md", "cd ~/clone; PATH=~/bin:$PATH", after)
        recipe.child.wait(1800)

        print(guests[0].journal())
        assert_succeeded(recipe)
