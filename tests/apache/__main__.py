"""`python -m apache PATTERN`, in tests/: runs the methods whose names match, and prints each result as it comes."""

import argparse
import re
import sys
import tempfile
from pathlib import Path

from apache import verdict, workers


def show(result: workers.Result) -> None:
    print(f"{result.outcome:8} {result.seconds:5.1f} s  {result.case}  {result.message}".rstrip(), flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m apache", description="Runs some of Apache Kafka's integration tests.")
    parser.add_argument("pattern", type=re.compile, help="a regular expression that is searched for in CLASS.METHOD")
    parser.add_argument("--jvms", type=int, choices=range(1, 9), default=3, help="how many JVMs run at a time (default 3)")
    arguments = parser.parse_args()
    listed = verdict.not_passing()
    directory = Path(tempfile.mkdtemp(prefix="apache-"))
    results = workers.run(filter(arguments.pattern.search, workers.discover()), directory, arguments.jvms, show)
    outcome = verdict.judge(results, listed, is_complete=False)
    print(*outcome.problems, outcome.summary(), f"The logs of the cases that did not pass are in {directory}/failed", sep="\n")
    return 1 if outcome.problems else 0


if __name__ == "__main__":
    sys.exit(main())
