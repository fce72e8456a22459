"""docs/production-machines.md on three guests and a fourth that joins later, with SSH, MinIO and Prometheus."""

from contextlib import ExitStack

import pytest

from lib.broker import REPOSITORY, release_binary
from lib.guest import Guest
from lib.prometheus import PROMETHEUS
from lib.recipe import assert_succeeded, start_bucket, start_page
from lib.sandbox import ADDRESS, Sandbox

NUMBERS = (1, 2, 3, 4)
HOSTS = "127.0.0.1 localhost\n" + "".join(f"{ADDRESS}{number} kafka-{number}\n" for number in NUMBERS)
LOG_IN_WITH_PLAIN = """
    sed 's/SCRAM-SHA-512/PLAIN/; s/scram.Scram/plain.Plain/' ~/orders/billing.properties >~/plain.properties
    hanzo-stream consume orders --from-beginning --exit-at-end --command-config ~/plain.properties | grep -x invoice
"""
WAIT_FOR_RENEWAL = """
    for host in kafka-1 kafka-2 kafka-3; do
      until [ "$(openssl s_client -connect $host:9092 </dev/null 2>&1 | openssl x509)" = "$(openssl x509 -in ~/orders/$host/node.pem)" ]; do
        sleep 1
      done
    done
"""
SCRAPE_NEW_BROKER = """
    kill -HUP %prometheus
    hanzo-stream topics describe orders --command-config ~/orders/admin.properties | grep -E '\\b4,|,4\\b'
"""


@pytest.mark.timeout(3000)
def test_the_page_runs_as_written(package, tmp_path_factory):
    directory = tmp_path_factory.mktemp("three")
    with ExitStack() as stack:
        sandbox = stack.enter_context(Sandbox(directory))
        guests = [stack.enter_context(Guest(directory / str(number), sandbox=sandbox, number=number)) for number in NUMBERS]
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
            "PLAIN": LOG_IN_WITH_PLAIN,
            "production renew": WAIT_FOR_RENEWAL,
            "reassign --spread": SCRAPE_NEW_BROKER,
        }
        recipe = start_page(sandbox, "production-machines.md", "cd ~/clone; PATH=~/bin:$PATH", after)
        recipe.child.wait(2400)

        print(guests[0].journal())
        assert_succeeded(recipe)
