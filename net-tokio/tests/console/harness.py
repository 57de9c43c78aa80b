"""Starts brokers and stores on loopback, and reads their consoles as an operator does."""

import contextlib
import os
import shutil
import signal
import subprocess
import urllib.request
from collections.abc import Iterator, Mapping
from pathlib import Path

from broker_process import BrokerProcess, free_port
from playwright.sync_api import Page
from servers import ENVIRONMENT, wait_until


class Broker(BrokerProcess):
    def __init__(self, binary: str, work: Path, *options: str, environment: Mapping[str, str] | None = None) -> None:
        self.binary = binary
        self.address = f"127.0.0.1:{free_port()}"
        self.http = f"127.0.0.1:{free_port()}"
        places = ["--listen", self.address, "--console", self.http, "--data", str(work / self.address)]
        command = [binary, "serve", *places, "-o", "group.initial.rebalance.delay.ms=0", *options]
        super().__init__(command, work / f"{self.address}.log", {**ENVIRONMENT, **(environment or {})})

    def run(self, line: str, stdin: bytes = b"") -> str:
        command = [self.binary, *line.split(), "--bootstrap", self.address]
        return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, check=True).stdout.decode()

    def first_page(self, path: str) -> str:
        """Requests a page throughout the broker's start, and returns the first successful response."""
        pages: list[bytes] = []

        def request() -> bool:
            with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{self.http}{path}") as response:
                pages.append(response.read())
            return bool(pages)

        wait_until(f"the broker serves {path}", request)
        return pages[0].decode()

    def signal(self, number: signal.Signals) -> None:
        self.process.send_signal(number)


class Console:
    """A browser tab with the console of one broker."""

    def __init__(self, page: Page, broker: Broker) -> None:
        self.page = page
        self.broker = broker

    def open(self, path: str) -> str:
        self.page.goto(f"http://{self.broker.http}{path}")
        return self.text()

    def text(self) -> str:
        """Returns the text of the page, including that of closed `details` elements."""
        return " ".join((self.page.text_content("main") or "").split())

    def wait_for(self, path: str, *texts: str) -> str:
        try:
            wait_until(f"{path} has {texts}", lambda: self.open(path) and all(it in self.text() for it in texts))
        except AssertionError as error:
            error.add_note(self.text())
            raise
        return self.text()

    def rows(self) -> list[list[str]]:
        script = "rows => rows.map(row => [...row.cells].map(cell => cell.textContent))"
        rows: list[list[str]] = self.page.eval_on_selector_all("tbody tr", script)
        return rows

    def click(self, link: str) -> bool:
        """Follows a link, and returns whether the page has it."""
        found = self.page.get_by_role("link", name=link, exact=True)
        if not found.count():
            return False
        with self.page.expect_navigation():
            found.first.click()
        return True

    def search(self, topic: str, fields: Mapping[str, str]) -> None:
        self.open(f"/records?name={topic}")
        for label, value in fields.items():
            self.page.get_by_label(label, exact=True).fill(value)
        with self.page.expect_navigation():
            self.page.get_by_role("button", name="Show").click()

    def all_rows(self, link: str) -> list[list[str]]:
        """Returns the rows of this page and of all that a link leads to."""
        rows = self.rows()
        while self.click(link):
            rows += self.rows()
        return rows


@contextlib.contextmanager
def minio(work: Path) -> Iterator[dict[str, str]]:
    """Yields the environment of a broker that uses s3://verdict."""
    (work / "minio/verdict").mkdir(parents=True)
    address = f"127.0.0.1:{free_port()}"
    offline = {"MINIO_UPDATE": "off", "MINIO_CALLHOME_ENABLE": "off", "MINIO_BROWSER": "off"}
    command = ["minio", "server", "--quiet", "--address", address, str(work / "minio")]

    def is_ready() -> bool:
        with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{address}/minio/health/cluster"):
            return True
        return False

    with BrokerProcess(command, work / "minio.log", {**os.environ, **offline}):
        wait_until("MinIO is ready", is_ready)
        keys = {"AWS_ACCESS_KEY_ID": "minioadmin", "AWS_SECRET_ACCESS_KEY": "minioadmin"}
        yield {"AWS_ENDPOINT": f"http://{address}", "AWS_ALLOW_HTTP": "true", "AWS_REGION": "us-east-1", **keys}


def chromium() -> str:
    found = shutil.which("chromium") or shutil.which("google-chrome")
    assert found, "cannot find Chromium"
    return found
