"""Captures the events on standard input with PostHog's Python SDK, and prints the errors that it reports."""

import json
import sys

from posthog import Posthog

task = json.load(sys.stdin)
errors = []
client = Posthog(task["token"], host=task["host"], on_error=lambda error, *_: errors.append(str(error)), **task["options"])
for event in task["events"]:
    capture = client.capture_ai if event["event"].startswith("$ai_") else client.capture
    capture(event["event"], distinct_id=event["distinct_id"], properties=event.get("properties"), uuid=event["uuid"])
client.shutdown()
print(json.dumps(errors))
