"""Run the demo, and make its terminal recording and the explorer's screenshots."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from html import escape
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from io import BytesIO
from itertools import accumulate
from pathlib import Path
from threading import Thread

from PIL import Image, ImageOps
from playwright.sync_api import Page, sync_playwright

from figures.svg import document, tag, text
from glasslog import attest_model
from glasslog_cli.output import fold
from glasslog_trials.demo.cast import BASE

_ARGUMENTS = "demo", "--once", "--keep", "demo"
_COLUMNS, _ROWS, _LINE_HEIGHT, _TOP = 100, 40, 17, 40
_DARK, _LIGHT = "#0d1117", "#e6edf3"
_MONOSPACE = "ui-monospace, Menlo, Consolas, 'DejaVu Sans Mono', monospace"
_PAUSE_MIN, _PAUSE_MAX, _HOLD, _OPENING = 0.15, 1.0, 10.0, 5.0  # seconds
_PAGE_WIDTH, _MARGIN = 1280, 12
_FRAME = "#8c959f"


def record_demo(images: Path) -> None:
    """Write demo.svg and the screenshots into ``images``."""
    chromium = os.environ.get("GLASSLOG_CHROMIUM") or shutil.which("chromium") or shutil.which("chromium-browser")
    if chromium is None:
        sys.exit("Chromium is missing: apt-get install chromium, or set GLASSLOG_CHROMIUM")
    with tempfile.TemporaryDirectory(prefix="glasslog-pictures-") as scratch:
        folder = Path(scratch).resolve()
        (images / "demo.svg").write_text(draw_terminal(list(_run_demo(folder))), "utf-8")
        take_screenshots(folder / "demo", chromium, images)


def _run_demo(folder: Path) -> Iterator[tuple[float, str]]:
    """Yield each line of output, with the seconds since the line before. ``folder`` is shown as the home folder."""
    command = [sys.executable, "-u", "-m", "glasslog_cli", *_ARGUMENTS]
    environment = os.environ | {"PYTHONUTF8": "1"}
    yield 0, f"$ glasslog {' '.join(_ARGUMENTS)}"
    with subprocess.Popen(  # noqa: S603 - our own command
        command, cwd=folder, env=environment, stdout=subprocess.PIPE, encoding="utf-8"
    ) as demo:
        before = time.monotonic()
        for printed in demo.stdout or ():
            pause, before = time.monotonic() - before, time.monotonic()
            # The demo does not wrap in a pipe. A terminal continues a command that is too long on the next row.
            for line in fold(printed.rstrip().replace(str(folder), "~"), _COLUMNS):
                for start in range(0, len(line) or 1, _COLUMNS):
                    yield pause, line[start : start + _COLUMNS]
                    pause = 0
    if demo.returncode:
        sys.exit(f"the demo ended with status {demo.returncode}")


def draw_terminal(lines: Sequence[tuple[float, str]]) -> str:
    """Draw timed lines as a scrolling terminal, animated by CSS. Without animation it shows the last screen."""
    times = list(accumulate(min(max(pause, _PAUSE_MIN), _PAUSE_MAX) for pause, _ in lines))
    total, width, height = times[-1] + _HOLD, 820, _ROWS * _LINE_HEIGHT
    shown = range(1, len(lines) + 1)
    moves = {"scroll": [min(0, _ROWS - count) for count in shown], "cover": list(shown)}
    style = []
    for name, rows in moves.items():
        shifts = [f"{{transform:translateY({row * _LINE_HEIGHT}px)}}" for row in rows]
        frames = "".join(f"{(at - times[0]) / total:.2%}{shift}" for at, shift in zip(times, shifts, strict=True))
        # The negative delay starts the loop on the last screen, for viewers that show only the first frame.
        animation = f"animation:{name} {total:.1f}s step-end {_OPENING - total:.1f}s infinite"
        style += [
            f"#{name}{shifts[-1]}@keyframes {name}{{{frames}}}",
            f"@media (prefers-reduced-motion:no-preference){{#{name}{{{animation}}}}}",
        ]
    printed = [
        tag("text", re.sub("^ | (?= )|(?<= ) ", "\xa0", escape(words, quote=False)), y=_LINE_HEIGHT * row + 13)
        for row, (_, words) in enumerate(lines)
        if words
    ]
    cover = tag("rect", id="cover", width=width, height=height, fill=_DARK)
    screen = tag("g", "\n".join([*printed, cover]), id="scroll", fill=_LIGHT, font_size=13, font_family=_MONOSPACE)
    parts = [
        tag("style", "\n".join(style)),
        text(width / 2, 24, f"{lines[0][1][2:]} (pauses adjusted)", size=12, fill=_FRAME),
        tag("svg", screen, x=16, y=_TOP, width=width - 24, height=height),
    ]
    title = (
        "The glasslog demo in a terminal: labs publish models, a copy is found, one is withdrawn, the log is audited"
    )
    return document(title, width, _TOP + height + 14, parts, _DARK)


class _QuietHandler(SimpleHTTPRequestHandler):
    def log_message(self, *_: object) -> None:
        """Log nothing."""


@contextmanager
def _serve(folder: Path) -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(_QuietHandler, directory=str(folder))) as server:
        Thread(target=server.serve_forever).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/"
        finally:
            server.shutdown()


def take_screenshots(kept: Path, chromium: str, images: Path) -> None:
    """Photograph the explorer of a kept demo: its home page, and the base model's page in light and dark."""
    root = attest_model(BASE.find_folder(kept), cache=False).content_root
    with _serve(kept / "site") as address, sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=["--disable-gpu"])
        page = browser.new_page(viewport={"width": _PAGE_WIDTH, "height": 720}, locale="en-GB")
        page.set_default_timeout(120_000)
        _open(page, address)
        page.get_by_role("link", name=BASE.name).first.wait_for()
        _save(_capture(page, "main"), images / "explorer-home.png")

        _open(page, f"{address}#/model/{root}")
        for suffix in ("", "-dark"):
            page.emulate_media(color_scheme="dark" if suffix else "light")
            _save(_capture(page, ".panel:has(.training)"), images / f"explorer-model{suffix}.png")
        browser.close()


def _open(page: Page, address: str) -> None:
    page.goto("about:blank")
    page.goto(address)
    page.wait_for_selector("main[data-state=checked]")
    page.wait_for_load_state("networkidle")


def _capture(page: Page, last: str) -> Image.Image:
    """Return the page from its top to the end of the element with the selector ``last``."""
    end: float = page.locator(last).evaluate("element => element.getBoundingClientRect().bottom + scrollY")
    whole = Image.open(BytesIO(page.screenshot(full_page=True))).convert("RGB")
    return whole.crop((0, 0, whole.width, min(whole.height, round(end) + _MARGIN)))


def _save(image: Image.Image, path: Path) -> None:
    ImageOps.expand(image, 1, _FRAME).quantize(256, Image.Quantize.MAXCOVERAGE).save(path, optimize=True)
