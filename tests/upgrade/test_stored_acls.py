"""An ACL with an empty host, which the last release accepted, still loads."""

from lib import released
from lib.broker import wait_for
from lib.wire import Connection


def test_a_stored_acl_without_a_host_loads_and_can_be_deleted(own_broker):
    broker = own_broker({key: released.SETTINGS[key] for key in ("authorizer.class.name", "super.users")})
    broker.binary, broker.seconds_to_start = released.BINARY, 60
    broker.start()
    allow_read = {"operation": 3, "permission_type": 3}
    acl = {"resource_type": 2, "resource_name": "t", "resource_pattern_type": 3, "principal": "User:x", "host": ""}
    with Connection(broker.bootstrap, 60) as connection:
        assert connection.ask("CreateAcls", 3, creations=[acl | allow_read]).results[0].error_code == 0
    broker.binary = None
    warning = "the host '' matches no client"
    broker.expect_complaint(warning)
    broker.restart()
    wait_for(lambda: any(warning in line for line in broker.log_lines()), 60, "the broker warns of the ACL")
    same = {"resource_type_filter": 2, "resource_name_filter": "t", "pattern_type_filter": 3, "principal_filter": None, "host_filter": ""}
    with Connection(broker.bootstrap, 60) as connection:
        [result] = connection.ask("DeleteAcls", 3, filters=[same | allow_read]).filter_results
    assert [found.host for found in result.matching_acls] == [""]
