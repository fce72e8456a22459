"""Values in the text of `/metrics`."""

import re


def samples(text: str, name: str, /, **labels: object) -> list[float]:
    """The values of the series that have at least these labels. `text` may be the scrapes of several brokers."""
    found = re.findall(rf"^{re.escape(name)}(?:\{{(.*)\}})? (\S+)$", text, re.MULTILINE)
    return [float(value) for given, value in found if all(f',{label}="{wanted}"' in f",{given}" for label, wanted in labels.items())]


def metric(text: str, name: str, /, **labels: object) -> float:
    """The value of the only such series."""
    values = samples(text, name, **labels)
    assert len(values) == 1, f"{name} {labels} has the samples {values}"
    return values[0]
