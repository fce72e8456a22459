"""The mark on users that were created ahead of SASL is in the metadata log, which the previous release must still read."""

from lib import released
from lib.broker import release_binary
from lib.commands import run


def test_the_mark_survives_a_rollback(own_broker):
    old = own_broker({"hanzo.allow.unsecured": "true"})
    old.binary = released.BINARY
    new = own_broker(data=old.data)
    new.expect_complaint("no listener has SASL enabled yet")
    old.start()
    old.stop()
    new.start()
    run(
        [release_binary(), "users", "create", "billing", "--password-file", "-", "--bootstrap-server", new.bootstrap],
        stdin="of-billing-1\n",
    )
    new.stop()
    old.start()
    old.stop()
    new.start()
    new.stop()
