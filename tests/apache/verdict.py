"""Compares results with not-passing.txt, the list of the cases that do not pass."""

import re
from collections import Counter
from dataclasses import dataclass, field

from apache.workers import HERE, Result

# A case of these kinds must not pass.
CERTAIN = ("jvm", "wording", "difference", "fault", "disabled")
# A case of this kind may pass, and is never counted as passing.
UNCERTAIN = ("timing",)


@dataclass(frozen=True)
class Reason:
    kind: str
    text: str


def parse(text: str) -> dict[str, Reason]:
    """A line "KIND: TEXT" is the reason of the indented names below it."""
    listed: dict[str, Reason] = {}
    reason = None
    for number, line in enumerate(text.splitlines(), 1):
        name = line.strip()
        if not name or name.startswith("#"):
            continue
        if not line.startswith(" "):
            reason = Reason(*(part.strip() for part in line.partition(":")[::2]))
            if reason.kind not in CERTAIN + UNCERTAIN or not reason.text:
                raise ValueError(f"line {number}: a reason is KIND: TEXT, and the kinds are {', '.join(CERTAIN + UNCERTAIN)}")
        elif reason is None or name in listed or not re.fullmatch(r"[\w.]+(\.\*|\[\d+\])?", name):
            raise ValueError(f"line {number}: {name} has no reason, is listed twice, or is not the name of a case")
        else:
            listed[name] = reason
    return listed


def not_passing() -> dict[str, Reason]:
    return parse((HERE / "not-passing.txt").read_text())


def subset() -> list[str]:
    """The methods that run without --long."""
    return [line for line in (HERE / "subset.txt").read_text().splitlines() if line and not line.startswith("#")]


def entry_of(case: str, listed: dict[str, Reason]) -> str | None:
    """The most specific name under which a case is listed: its own, its method's or its class's."""
    method = case.partition("[")[0]
    return next((name for name in (case, method, method.rpartition(".")[0] + ".*") if name in listed), None)


@dataclass
class Verdict:
    problems: list[str] = field(default_factory=list)
    counts: Counter[str] = field(default_factory=Counter)

    def summary(self) -> str:
        others = ", ".join(f"{kind} {count}" for kind, count in self.counts.most_common() if kind != "passed")
        return f"{self.counts['passed']} of {self.counts.total()} cases pass" + (f"; the others: {others}" if others else "")


def judge(results: list[Result], listed: dict[str, Reason], *, is_complete: bool) -> Verdict:
    """If the results are those of all tests, a listed name that none of them has is a problem too."""
    verdict = Verdict()
    unused = set(listed)
    for result in sorted(results, key=lambda result: result.case):
        entry = entry_of(result.case, listed)
        unused.discard(entry)
        if result.outcome == "panicked" or (entry is None and result.outcome != "passed"):
            verdict.problems.append(f"{result.case} {result.outcome}: {result.message}")
            verdict.counts["unexpected"] += 1
        elif entry is None:
            verdict.counts["passed"] += 1
        elif result.outcome == "passed" and listed[entry].kind in CERTAIN:
            verdict.problems.append(f"{result.case} passes: take it off not-passing.txt ({listed[entry].kind}: {listed[entry].text})")
            verdict.counts["unexpected"] += 1
        else:
            verdict.counts[listed[entry].kind] += 1
    if is_complete:
        verdict.problems += [f"{name} is in not-passing.txt, but there is no such case" for name in sorted(unused)]
    if not results:
        verdict.problems.append("no case ran")
    return verdict
