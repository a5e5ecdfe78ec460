"""Chromium as a reader uses it, and a plain web server whose files a test can change."""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Generator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, Locator, Page, expect, sync_playwright

from glasslog.crypto.signed_note import Note
from glasslog.errors import ProtocolError
from support.waiting import PATIENCE
from support.web_server import Reply, serve

PATIENCE_MS = 1000 * PATIENCE
_WITHOUT = (
    # For each window, even an unseen one, Chromium loads pages of its own for the address bar: a second of work.
    "WebUIOmniboxPopup,WebUIOmniboxAimPopup,WebUIOmniboxFullPopup,"
    # This list takes the place of Playwright's, and so repeats it.
    "AimEnabled,AvoidCorsURLLoaderRestartOnRedirect,AvoidUnnecessaryBeforeUnloadCheckSync,"
    "DestroyProfileOnBrowserClose,HttpsFirstBalancedModeAutoEnable,HttpsUpgrades,LensOverlay,MediaRouter,"
    "NetworkTimeServiceQuerying,OptimizationHints,PaintHolding,PreconnectToSearch,"
    "SuppressFullscreenFromUnfocusedView,ThirdPartyStoragePartitioning"
)


@contextmanager
def launch() -> Generator[Browser]:
    """Give the system's Chromium, or the one that GLASSLOG_CHROMIUM names."""
    path = os.environ.get("GLASSLOG_CHROMIUM") or shutil.which("chromium") or shutil.which("chromium-browser")
    if path is None:
        pytest.skip("no Chromium: apt-get install chromium, or set GLASSLOG_CHROMIUM")
    expect.set_options(timeout=PATIENCE_MS)
    with sync_playwright() as playwright:
        options = ["--disable-gpu", "--disable-quic", f"--disable-features={_WITHOUT}"]
        browser = playwright.chromium.launch(executable_path=path, args=options)
        try:
            yield browser
        finally:
            browser.close()


@dataclass
class Host:
    """Serves ``folder``, but for what is ``changed``: other bytes, or None for a file that is gone."""

    folder: Path
    address: str = ""
    changed: dict[str, bytes | None] = field(default_factory=dict[str, bytes | None])
    asked: list[str] = field(default_factory=list[str])
    fallback: bytes | None = None
    """The web page with which some servers answer every unknown path."""

    def answer(self, target: str, _: int) -> Reply:
        name = target[1:] or "index.html"
        path = self.folder / name
        body = self.changed.get(name, path.read_bytes() if path.is_file() else None)
        if body is None and self.fallback:
            name, body = "index.html", self.fallback
        kind = "text/html; charset=utf-8" if name.endswith(".html") else "application/octet-stream"
        headers = {"content-type": kind, "access-control-allow-origin": "*", "cache-control": "no-store"}
        return Reply(404 if body is None else 200, body or b"", headers)


_FOLDERS: dict[str, Path] = {}  # of the sites that are being served, by address
_HOUR_SECONDS = 3_600
_LOG_SIGNATURE_BYTES = 64  # a cosignature also has a time


@contextmanager
def host(folder: Path) -> Generator[Host]:
    served = Host(folder)
    with serve(served.answer) as (address, served.asked):
        served.address = f"{address}/"
        _FOLDERS[served.address] = folder
        try:
            yield served
        finally:
            del _FOLDERS[served.address]


def write_clock_script(address: str) -> str:
    """Return JavaScript that reads a log with a fixed date an hour after it was signed, whatever today's date is."""
    folder = Path.from_uri(address).parent if address.startswith("file:") else _FOLDERS.get(address)
    signed_at = None if folder is None else _read_signing_time(folder)
    offset = 0.0
    if signed_at is not None and not 0 <= time.time() - signed_at <= _HOUR_SECONDS:
        offset = signed_at + _HOUR_SECONDS - time.time()
    return f"window.Date.now = () => Math.round(performance.timeOrigin + performance.now() + {1_000 * offset})"


def _read_signing_time(folder: Path) -> int | None:
    """Return the time of the newest cosignature on a site's checkpoint; None if it has no readable one."""
    try:
        note = Note.parse((folder / "checkpoint").read_bytes())
    except OSError, ProtocolError:
        return None
    return max((line.time for line in note.lines if len(line.signature) > _LOG_SIGNATURE_BYTES), default=None)


class Reader:
    """One person's browser. ``faults`` are errors of the page's script, and breaches of its content policy.

    Its clock follows the log that it opens, unless a test has set ``has_own_clock``.
    """

    def __init__(self, page: Page) -> None:
        self.page = page
        self.faults: list[str] = []
        self.has_own_clock = False
        page.set_default_timeout(PATIENCE_MS)
        page.on("pageerror", lambda error: self.faults.append(str(error)))
        page.on("console", lambda said: self.faults.append(said.text) if "Security Policy" in said.text else None)

    def open(self, address: str, place: str = "") -> str:
        """Load the page anew, and return the state that it comes to."""
        self.page.goto("about:blank")
        if not self.has_own_clock:
            self.page.add_init_script(write_clock_script(address))
        self.page.goto(f"{address}#/{place}")
        return self.settle()

    def go(self, place: str) -> str:
        """Go to another place of the page that is loaded."""
        with self.turning():
            self.page.evaluate("place => { location.hash = place }", f"#/{place}")
        return self.state

    @contextmanager
    def turning(self) -> Generator[None]:
        """Wait for the page to which what is done inside leads."""
        self.page.evaluate("() => { delete document.querySelector('main').dataset.state }")
        yield
        self.settle()

    def evaluate(self, expression: str) -> Any:
        return self.page.evaluate(expression)

    def press(self, *keys: str) -> None:
        """Press keys, which are letters or names such as ``Tab``, wherever the focus is."""
        for key in keys:
            self.page.keyboard.press(key)

    def take_screenshot(self, path: Path) -> None:
        self.page.screenshot(path=path, full_page=True)

    def settle(self) -> str:
        self.page.wait_for_selector("main[data-state]:not([data-state=checking])")
        return self.state

    def follow(self, name: str, *, role: Any = "link") -> str:
        with self.turning():
            self.page.get_by_role(role, name=name).first.click()
        return self.state

    def drop(self, *files: Path) -> str:
        with self.turning():
            self.page.locator(".drop input").set_input_files(files)
        return self.state

    def drag(self, file: Path) -> str:
        """Let a file go at the page's edge, beside the zone."""
        tools = self.page.context.new_cdp_session(self.page)
        data = {"items": [], "files": [str(file)], "dragOperationsMask": 1}
        with self.turning():
            for step in ("dragEnter", "dragOver", "drop"):
                tools.send("Input.dispatchDragEvent", {"type": step, "x": 20, "y": 200, "data": data})
        return self.state

    def search(self, text: str) -> str:
        self.page.get_by_role("searchbox").first.fill(text)
        with self.turning():
            self.page.keyboard.press("Enter")
        return self.state

    def save(self, button: str, folder: Path) -> Path:
        with self.page.expect_download() as download:
            self.page.get_by_role("button", name=button).first.click()
        path = folder / download.value.suggested_filename
        download.value.save_as(path)
        return path

    @property
    def state(self) -> str:
        return self.page.locator("main").get_attribute("data-state") or ""

    @property
    def status(self) -> Locator:
        """Why verification failed, or warnings that the page may be incomplete."""
        return self.page.locator("main > [role=status]")

    @property
    def mark(self) -> Locator:
        """The log's state in the header. ``text_content`` includes its folded details."""
        return self.page.locator("header .mark")

    @property
    def told(self) -> str:
        """The visible text of everything on the page that comes from the log."""
        return "\n".join(self.page.locator("main [data-verified]").all_inner_texts()).strip()


@contextmanager
def read(browser: Browser, **options: Any) -> Generator[Reader]:
    """Give a browser that has seen nothing. The page's script must not fail in it."""
    with browser.new_context(**{"locale": "en-GB", **options}) as context:
        reader = Reader(context.new_page())
        yield reader
        assert reader.faults == []
