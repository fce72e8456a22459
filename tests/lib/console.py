"""One broker's console as its visitors reach it, on a single node or in a cluster. The fixture `console` gives both."""

import http.client
import json
import os
import subprocess
import urllib.error
import urllib.request
from dataclasses import dataclass, replace
from pathlib import Path

from lib.broker import HanzoStream, release_binary, wait_for
from lib.browser import Browser
from lib.console_cluster import DOWN, SECONDS, api, logged_in, take_down
from lib.production import ADMIN, Deployment
from lib.rest import Rest


@dataclass(frozen=True)
class Console:
    deployment: Deployment
    broker: int

    @property
    def is_cluster(self) -> bool:
        return len(self.deployment.brokers) > 1

    @property
    def node(self) -> HanzoStream:
        return self.deployment.brokers[self.broker]

    @property
    def url(self) -> str:
        return self.deployment.http_url(self.broker)

    def at(self, broker: int) -> Console:
        return replace(self, broker=broker)

    def degrade(self) -> None:
        """In a cluster, kills broker `DOWN`. What was written before then has failed over."""
        if not self.is_cluster:
            return
        self.deployment.coordinator("any-group")
        take_down(self.deployment, DOWN)
        self.deployment.sync()

        # A new leader reports no latest offset until its high watermark has caught up.
        def has_failed_over() -> bool:
            topics = json.loads(self.deployment.command("topics", "list", "--output", "json"))
            return all(topic["records"] is not None for topic in topics) and self.api().get("/groups")["missing"] == []

        wait_for(has_failed_over, SECONDS, "the new leaders and coordinators are ready", every=0.2)

    def client(self, user: str = ADMIN) -> dict:
        """Settings for confluent-kafka."""
        return {**self.deployment.client(user, self.broker), "log_level": 0}

    def api(self, user: str = ADMIN) -> Rest:
        return api(self.deployment, self.broker, user)

    def browser(self) -> Browser:
        """Logged in as the super user, where there are logins. The caller closes it."""
        return logged_in(self.deployment, self.broker) if self.deployment.tls else Browser(self.url)

    def request(
        self, path: str, data: bytes | None = None, headers: dict[str, str] | None = None, method: str | None = None
    ) -> tuple[int, http.client.HTTPMessage, str]:
        """Status, headers and text, as the super user. Follows redirects."""
        request = urllib.request.Request(self.url + path, data, self.deployment.http_headers() | (headers or {}), method=method)
        try:
            with urllib.request.urlopen(request, timeout=SECONDS, context=self.deployment.tls) as response:
                return response.status, response.headers, response.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                return error.code, error.headers, error.read().decode()

    def shell(self, command: str, directory: Path) -> subprocess.CompletedProcess[str]:
        """Runs a command that a page shows, in a directory with the `client.properties` that it may name."""
        for name, target in [("hanzo-stream", release_binary().resolve()), ("client.properties", self.deployment.properties())]:
            if not (directory / name).exists():
                (directory / name).symlink_to(target)
        environment = {**os.environ, "PATH": f"{directory}:{os.environ['PATH']}"}
        return subprocess.run(
            ["bash", "-c", command], cwd=directory, env=environment, capture_output=True, text=True, timeout=SECONDS, check=False
        )


def console_of(deployment: Deployment) -> Console:
    """That of the last broker, which in a cluster is not a controller."""
    return Console(deployment, max(deployment.brokers))


def check_layout(browser: Browser, console: Console) -> None:
    """The open page fits narrow and wide windows, and passes the accessibility audit. A single node covers the dark color scheme."""
    for width in (360, 800, 1400):
        browser.setViewportSize({"width": width, "height": 800})
        assert browser.overflow() <= 0, width
    for scheme in ("light",) if console.is_cluster else ("dark", "light"):
        browser.emulateMedia({"colorScheme": scheme})
        assert browser.audit() == [], scheme
