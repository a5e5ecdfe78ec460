"""Measure the explorer's "Check my files" against the browser's own SHA-256 over the same bytes.

Run ``PYTHONPATH=tests .venv/bin/python -m system.speed.file_check 1000`` on Linux, with a size in MB. The time
runs from choosing the file to the answer, and includes reading the file, which the browser's SHA-256 does not. It exits
with 1 if a logged model takes over twice as long as that SHA-256, or the page's thread stalls for 200 ms.
"""

import argparse
import re
import sys
import tempfile
from pathlib import Path
from statistics import median

from explorer.browser import host, launch, read
from explorer.published_folders import publish, write_large
from explorer.sites import tell, write_site
from support.claims_ledger import Story

RATIO_MAX, STALL_MS_MAX = 2, 200
# By the page's own clock. A timer that is due every 5 ms shows how long the page's thread did not respond.
TIMING = """
addEventListener("change", () => {
    let last = performance.now();
    const began = last;
    window.timed = {stall: 0};
    const timer = setInterval(() => {
        const now = performance.now();
        timed.stall = Math.max(timed.stall, now - last);
        last = now;
        if (!document.querySelector(".file-answer")) return;
        timed.first ??= now - began;
        if (document.querySelector(".file-answer progress")) return;
        timed.final = now - began;
        clearInterval(timer);
    }, 5);
}, true);
"""
# WebCrypto takes no stream, and an ArrayBuffer at most 2 GiB.
NATIVE = """async (input) => {
    let elapsed = 0;
    for (let at = 0; at < input.files[0].size; at += 2 ** 30) {
        const bytes = await input.files[0].slice(at, at + 2 ** 30).arrayBuffer();
        const began = performance.now();
        await crypto.subtle.digest("SHA-256", bytes);
        elapsed += performance.now() - began;
    }
    return {first: elapsed, final: elapsed, stall: 0};
}"""


def list_processes(browser):
    return browser.new_browser_cdp_session().send("SystemInfo.getProcessInfo")["processInfo"]


def read_peak(process):
    return int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{process['id']}/status").read_text())[0]) * 1024


def measure(browser, address, model, *, is_native):
    """Return seconds to the first and the final answer, the longest stall in ms, CPU seconds and the tab's peak MB."""
    with read(browser) as reader:
        page = reader.page
        reader.open(address, "file")
        page.evaluate(
            "document.body.append(Object.assign(document.createElement('input'), {type: 'file', id: 'bare'}))"
        )
        before = {process["id"]: process["cpuTime"] for process in list_processes(browser)}
        if is_native:
            page.locator("#bare").set_input_files(model)
            timed = page.locator("#bare").evaluate(NATIVE)
        else:
            page.evaluate(TIMING)
            page.locator(".drop input").set_input_files(model)
            page.wait_for_function("() => window.timed?.final", polling=250, timeout=3_600_000)
            timed = page.evaluate("timed")
        processes = list_processes(browser)
        seconds = sum(process["cpuTime"] - before.get(process["id"], 0) for process in processes)
        peak = max(read_peak(process) for process in processes if process["type"] == "renderer")
        assert is_native or ("These are the files of" in reader.told) == (model.parent.name == "logged")
        return timed["first"] / 1000, timed["final"] / 1000, timed["stall"], seconds, peak / 1e6


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("megabytes", type=int)
    parser.add_argument("--rounds", type=int, default=5)
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, launch() as browser:
        place, story = Path(name), Story()
        logged = write_large(place / "logged", given.megabytes) / "model.safetensors"
        unknown = write_large(place / "unknown", given.megabytes, seed=1) / "model.safetensors"
        story.steps.clear()
        publish(story, "large", logged.parent)
        cases = {"crypto.subtle.digest": logged, "a logged model": logged, "an unknown model": unknown}
        with host(write_site(tell(story).world, place / "site")) as site:
            rounds = [
                [measure(browser, site.address, model, is_native=not at) for at, model in enumerate(cases.values())]
                for _ in range(given.rounds)
            ]
    lines = ["| | answer, s | ratio | final answer, s | longest stall, ms | CPU s | peak MB |", "|---" * 7 + "|"]
    native, met = median(row[0][0] for row in rounds), {}
    for case, results in zip(cases, zip(*rounds, strict=True), strict=True):
        first, final, _, seconds, peak = map(median, zip(*results, strict=True))
        stall = max(result[2] for result in results)
        met[case] = first <= RATIO_MAX * native and stall < STALL_MS_MAX
        lines.append(
            f"| {case} | {first:.2f} | {first / native:.2f} | {final:.2f} | {stall:.0f} | {seconds:.1f} | {peak:.0f} |"
        )
    sys.stdout.write("\n".join(lines) + "\n")
    return 0 if met["a logged model"] else 1


if __name__ == "__main__":
    sys.exit(main())
