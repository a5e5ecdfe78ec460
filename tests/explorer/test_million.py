"""The first answer for a dropped file in a log of a million entries: through a slow line, from a plain server."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path
from statistics import median

import pytest
from playwright.sync_api import Browser

from explorer.browser import read
from explorer.indexed_logs import main as make_long_log
from glasslog_explorer.page import make_page

LINE = {"offline": False, "latency": 50, "downloadThroughput": 20_000_000 // 8, "uploadThroughput": 20_000_000 // 8}
ROUNDS = 5
SCANNED_WITHOUT_INDEX = 65_536  # the last entries of a log, which the page reads directly
# By the page's own clock, which begins with the request for it.
TIMING = """
addEventListener("change", () => { window.dropped = performance.now() }, true);
new MutationObserver(() => { if (document.querySelector(".file-answer h2")) window.answered ??= performance.now() })
    .observe(document, {childList: true, subtree: true});
"""


def measure(browser: Browser, address: str, model: Path) -> tuple[float, float, int, int]:
    """Return the seconds from the address, and from the drop, to the answer; and all bytes and requests until then."""
    with read(browser) as reader:
        page, sizes = reader.page, list[int]()
        tools = page.context.new_cdp_session(page)
        tools.send("Network.enable")
        tools.send("Network.emulateNetworkConditions", LINE)
        tools.on("Network.loadingFinished", lambda event: sizes.append(event["encodedDataLength"]))
        page.add_init_script(TIMING)
        page.goto(address, wait_until="domcontentloaded")
        page.locator(".drop input").set_input_files(model)
        page.wait_for_function("() => window.answered")
        dropped, answered = page.evaluate("[dropped / 1000, answered / 1000]")
        assert "“needle-7B”" in reader.told
        assert "lacks the required signatures" not in reader.status.inner_text()
        return answered, answered - dropped, sum(sizes), len(sizes)


def look_without_index(browser: Browser, address: str, model: Path, entries: int) -> None:
    """A server that hides the index of a long log cannot make the page say that the log lacks a model."""
    with read(browser) as reader:
        reader.page.route("**/index/**", lambda route: route.fulfill(status=404))
        reader.open(address)
        reader.drop(model)
        if entries < SCANNED_WITHOUT_INDEX:
            assert "“needle-7B”" in reader.told
            return
        assert "Nothing was found, but not all of the log was searched." in reader.told
        assert "and are missing from this page." in reader.status.inner_text()


@pytest.mark.parametrize("entries", [8_192, pytest.param(1_000_000, marks=pytest.mark.soak)])
def test_the_first_answer_takes_under_two_megabytes(browser: Browser, tmp_path: Path, entries: int) -> None:
    """The browser has seen nothing, and the file is dropped as soon as the page stands. Nothing is compressed."""
    folder = Path(os.environ.get("GLASSLOG_LONG_LOG") or tmp_path) / str(entries)  # to keep it from run to run
    if not (folder / "genesis").exists():
        make_long_log(folder, entries)
    policy, genesis = ((folder / name).read_text() for name in ("policy", "genesis"))
    origin = (folder / "site" / "checkpoint").read_text().partition("\n")[0]
    (folder / "site" / "index.html").write_bytes(make_page(policy, bytes.fromhex(genesis), origin))
    serving = [sys.executable, "-u", "-m", "http.server", "0", "--bind", "127.0.0.1", "--protocol", "HTTP/1.1"]
    with subprocess.Popen(serving, cwd=folder / "site", stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as server:
        try:
            assert server.stdout is not None
            (address,) = re.findall(r"http://[^)]+", server.stdout.readline().decode())
            rounds = [measure(browser, address, folder / "model.safetensors") for _ in range(ROUNDS)]
            look_without_index(browser, address, folder / "model.safetensors", entries)
        finally:
            server.terminate()
    whole, answering, size, requests = map(median, zip(*rounds, strict=True))
    print(f"{whole:.2f} s from the address, {answering:.2f} s from the drop, {size} bytes, {requests} requests")  # noqa: T201 - the result
    assert size < 2_000_000
