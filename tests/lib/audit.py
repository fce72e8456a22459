"""The changes in the brokers' audit logs."""

import re
import uuid

from lib.broker import wait_for
from lib.production import Deployment


def changes(cluster: Deployment, action: str) -> list[str]:
    """The principal and the text of every such event so far, on all running brokers."""
    found = []
    for number in cluster.running():
        # A thread writes the log. Once it has a later event, it has all earlier ones.
        marker = f"audit-{uuid.uuid4().hex}"
        cluster.command("configs", "alter", "--client", marker, "--set", "producer_byte_rate=1000", broker=number)
        broker = cluster.brokers[number]
        wait_for(lambda broker=broker, marker=marker: marker in broker.log_file.read_text(), 60, broker.log_tail)

        found += re.findall(rf'audit: changed principal=(\S+) .* action={action} what="(.*)"', broker.log_file.read_text())
    return [" ".join(event) for event in found]
