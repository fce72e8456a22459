"""The loads of `--table`: batch sizes and codecs from benches/light, so that the broker is the bottleneck, and Kafka's own tool."""

import json
import os
import re
from collections.abc import Callable
from functools import partial

from .brokers import Brokers, touch_memory
from .clients import KAFKA, Figures, output
from .target import Rows, repeated

BatchLoad = Callable[[Brokers, float], Rows]
SIZES = {"1 MB": 1_000_000, "16 KB": 16_000}
PERF_TEST = "kafka-producer-perf-test 1 KB, 1 partition"
PASS_BYTES_MAX = 6_000_000_000


def produce_and_fetch(titles: list[str], partitions: int, record_bytes: int, flags: list[object], brokers: Brokers, seconds: float) -> Rows:
    """Fetches if there is a second title."""

    def measured(title: str, *arguments: object) -> Rows:
        command = partial(brokers.light, *arguments, "--record-bytes", record_bytes, is_tls=brokers.setup.has_tls)
        return {title: brokers.measure(lambda: dict(json.loads(command())))}

    fetched: Rows = {}

    def one_pass() -> Rows:
        with brokers.temporary_topic(partitions) as topic:
            touch_memory(min(os.sysconf("SC_AVPHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") // 2, int(seconds * 1e9)))
            limits = ["--seconds", seconds + 0.1, "--bytes-max", PASS_BYTES_MAX]
            rows = measured(titles[0], "produce", "--topic", topic, "--partitions", partitions, *flags, *limits)
            if titles[1:] and not fetched:
                fetch = partial(measured, titles[1], "fetch", "--topic", topic, "--bytes-max", PASS_BYTES_MAX // 2)
                fetched.update(repeated(fetch, seconds))
            return rows

    return repeated(one_pass, seconds) | fetched


def flat(size: str, record_bytes: int = 1000, codec: str = "none", is_fetched: bool = False) -> list[BatchLoad]:
    batches = f"{size} batches of {record_bytes} B{'' if codec == 'none' else f', {codec}'}"
    flags = ["--batch-bytes", SIZES[size], "--compression", codec]
    verbs = ["produce", "fetch"] if is_fetched else ["produce"]
    return [
        partial(produce_and_fetch, [f"{verb} {batches}, {spread}" for verb in verbs], partitions, record_bytes, flags)
        for partitions, spread in ((1, "1 partition"), (16, "16 partitions"))
    ]


def paced(size: str, mb_per_second: int) -> BatchLoad:
    """At a rate that every contestant sustains, so that no queue adds to the latency."""
    title = f"{mb_per_second} MB/s in {size} batches of 1000 B, 16 partitions"
    return partial(produce_and_fetch, [title], 16, 1000, ["--batch-bytes", SIZES[size], "--mb-per-second", mb_per_second])


def perf_test(brokers: Brokers, seconds: float) -> Rows:
    """The tool's JVM is cold in every pass."""
    records = int(75_000 * seconds)

    def run(topic: str) -> Figures:
        flags = ["--topic", topic, "--num-records", records, "--record-size", 1000, "--throughput", -1]
        text = output(KAFKA / "bin" / "kafka-producer-perf-test.sh", *flags, "--command-property", f"bootstrap.servers={brokers.bootstrap}")
        units = {"rate": "records/sec", "p50_ms": "ms 50th", "p99_ms": "ms 99th", "p999_ms": "ms 99.9th"}
        figures = {figure: float(re.findall(rf"([\d.]+) {unit}", text)[-1]) for figure, unit in units.items()}
        return figures | {"bytes": records * 1000, "seconds": records / figures["rate"]}

    with brokers.temporary_topic(1) as topic:
        return repeated(lambda: {PERF_TEST: brokers.measure(partial(run, topic))}, seconds)


SINGLE = flat("1 MB", is_fetched=True) + flat("16 KB") + flat("16 KB", 100, is_fetched=True)
SINGLE += flat("16 KB", codec="lz4") + flat("16 KB", codec="zstd")
CLUSTER = [*flat("1 MB"), *flat("16 KB"), paced("1 MB", 80), paced("16 KB", 8)]
