"""A stream processor with Quix Streams: keeps what is long enough and counts it for each team, in a state of its own.

Arguments: bootstrap, input, output, a directory for the state, after how many results it ends (0: never). Run by .tools/quix.
A sixth argument selects exactly-once. It is a number after whose result the program stalls, with its transaction open.
"""

import sys
import threading

from quixstreams import Application

bootstrap, source, target, directory, count, *stall_after = sys.argv[1:]
exactly_once = {
    "processing_guarantee": "exactly-once",
    # Each run has a new transactional id, so the transaction of a killed run ends only by its timeout.
    "producer_extra_config": {"transaction.timeout.ms": 20_000},
    "consumer_extra_config": {"session.timeout.ms": 10_000},
}

application = Application(
    broker_address=bootstrap,
    consumer_group=f"{source}-counter",
    auto_offset_reset="earliest",
    state_dir=directory,
    commit_interval=0.5,
    loglevel="WARNING",
    **(exactly_once if stall_after else {}),
)


def counted(value: dict, state) -> dict:
    seen = state.get("seen", 0) + 1
    state.set("seen", seen)
    return {"team": value["team"], "number": value["number"], "seen": seen}


frame = application.dataframe(application.topic(source, key_deserializer="str", value_deserializer="json"))
frame = frame[frame["number"] % 3 != 0].apply(counted, stateful=True)
frame.to_topic(application.topic(target, key_serializer="str", value_serializer="json"))
frame.update(lambda result: threading.Event().wait() if [str(result["number"])] == stall_after else None)
application.run(count=int(count), timeout=60 if int(count) else 0)
