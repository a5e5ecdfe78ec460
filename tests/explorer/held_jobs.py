"""Keep a worker busy for ever, so that a test can cancel its job without racing against it."""

import time

from playwright.sync_api import expect

from explorer.browser import Reader
from support.waiting import PATIENCE

# The worker does all of the real job. In place of sending the result, it reports half of the work and then spins.
_HOLD = """
const held = %r;
const prelude = `{
    let job;
    addEventListener("message", ({data}) => { job = data?.job });
    const post = postMessage;
    postMessage = (message) => {
        if (job !== "${held}" || !("result" in message)) return post(message);
        post({done: 1, all: 2});
        while (true);
    };
}`;
const create = URL.createObjectURL;
URL.createObjectURL = (blob) =>
    create(blob.type === "text/javascript" ? new Blob([prelude, blob], {type: blob.type}) : blob);
"""


def hold(reader: Reader, job: str) -> None:
    """Call this before the page is opened."""
    reader.page.add_init_script(_HOLD % job)


def cancel_held(reader: Reader, label: str) -> None:
    """Check that the busy job has a label and progress, that the page still takes input, and that Cancel ends it."""
    page = reader.page
    expect(page.get_by_role("progressbar", name=label)).to_have_js_property("position", 0.5)
    expect(page.locator(".task:visible")).to_contain_text(label)
    search = page.get_by_role("searchbox").first
    search.press_sequentially("alive")
    expect(search).to_have_value("alive")

    page.get_by_role("button", name="Cancel").press("Enter")
    expect(page.locator("main")).to_contain_text("Cancelled. There is no result.")
    expect(page.get_by_role("progressbar")).to_have_count(0)
    deadline = time.monotonic() + PATIENCE
    while page.workers:
        assert time.monotonic() < deadline, "the worker still runs"
        page.wait_for_timeout(50)  # Playwright learns of a closed worker only while it is called.
