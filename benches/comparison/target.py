"""What a load works with: a contestant's brokers, its clients, and runs made of several passes."""

from collections.abc import Callable
from contextlib import ExitStack, closing
from dataclasses import dataclass

from . import security
from .brokers import Brokers
from .clients import Figures, Generator, tokens_file

# Figures by the suffix of their row's title.
Rows = dict[str, Figures]
Run = Callable[[float], Rows]

UNLIMITED = 1 << 60


@dataclass(frozen=True)
class Client:
    """Which librdkafka connects, and how. `is_secure` means TLS, SASL and ACLs."""

    is_old: bool = True
    has_nagle: bool = False
    is_secure: bool = False
    settings: tuple[str, ...] = ()
    sends_tokens: bool = False


@dataclass(frozen=True)
class Target:
    """A contestant during one load. `cleanup` runs when the load ends."""

    brokers: Brokers
    cleanup: ExitStack
    shared_java: Callable[[], Generator]
    client: Client
    is_quick: bool = False

    def rdkafka(self, *arguments: str) -> Generator:
        address, settings = self.brokers.bootstrap, [f"socket.nagle.disable={str(not self.client.has_nagle).lower()}"]
        if self.client.is_secure:
            address = self.brokers.tls_bootstrap
            settings += security.client_settings(self.brokers.directory)
        events = tokens_file() if self.client.sends_tokens else None
        generator = Generator.rdkafka(address, *settings, *self.client.settings, *arguments, is_old=self.client.is_old, events=events)
        return self.cleanup.enter_context(closing(generator))

    def java(self) -> Generator:
        self.cleanup.callback(self.shared_java().run, "close")
        return self.shared_java()


def repeated(one_pass: Callable[[], Rows], seconds: float) -> Rows:
    """Repeats a pass of a fixed size until every row has been measured for so long."""
    passes = [one_pass()]
    while any(sum(rows[row]["seconds"] for rows in passes) < seconds for row in passes[0]):
        passes.append(one_pass())
    return {row: combined([rows[row] for rows in passes]) for row in passes[0]}


def combined(passes: list[Figures]) -> Figures:
    """Rates are weighted by time, and other figures by size."""
    totals = {figure: sum(one[figure] for one in passes) for figure in ("seconds", "bytes")}
    weights = {figure: "seconds" if figure.endswith("_per_second") else "bytes" for figure in passes[0]}
    return {figure: sum(one[figure] * one[weight] for one in passes) / totals[weight] for figure, weight in weights.items()} | totals
