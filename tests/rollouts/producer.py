"""python producer.py BOOTSTRAP STOP_FILE: writes numbers to `orders` until the file exists, then prints a summary as JSON."""

import json
import sys
import time
from pathlib import Path

from confluent_kafka import Producer

summary = {"sent": 0, "acknowledged": 0, "longest_wait_seconds": 0.0}


def on_delivery(error, message) -> None:
    summary["acknowledged"] += error is None
    summary["longest_wait_seconds"] = max(summary["longest_wait_seconds"], message.latency() or 0)


producer = Producer({"bootstrap.servers": sys.argv[1], "enable.idempotence": True, "log_level": 0})
while not Path(sys.argv[2]).exists():
    producer.produce("orders", key=str(summary["sent"]), value=str(summary["sent"]), on_delivery=on_delivery)
    summary["sent"] += 1
    producer.poll(0)
    time.sleep(0.05)
producer.flush(120)
print(json.dumps(summary))
