"""`adopt --undo` with share groups. test_transactions.py takes one from Apache Kafka and back."""

import pytest

from adopt.test_adopt import adopt, kafka_data, node  # noqa: F401
from lib.router import Router
from lib.share_groups import SETTINGS, ShareGroup

pytestmark = pytest.mark.timeout(600)


def test_undo_refuses_share_groups_that_kafka_3_cannot_serve(kafka_data, tmp_path):  # noqa: F811
    data = kafka_data("3.7.2")
    assert "feature share.version 0 becomes 2" in adopt(data).stdout
    broker = node(tmp_path / "node", data)
    broker.settings |= SETTINGS
    for change, status in ((lambda group: group.reset({0: 0}), 2), (ShareGroup.delete, 0)):
        broker.start()
        with Router.of_address(broker.bootstrap) as router:
            assert change(ShareGroup(router, "workers", "ledger")).error_code == 0
        broker.stop()
        done = adopt(data, "--undo")
        assert (done.returncode, "share groups: workers;" in done.stdout + done.stderr) == (status, status != 0), done
