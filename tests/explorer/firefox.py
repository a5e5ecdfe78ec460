"""The system's Firefox, driven through its built-in Marionette protocol.

Playwright cannot start a page in Firefox ESR, and Selenium needs a driver program that Debian does not package.
"""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
from base64 import b64decode
from collections.abc import Generator
from contextlib import contextmanager
from io import BufferedRWPair
from pathlib import Path
from typing import Any

import pytest

from explorer.browser import write_clock_script
from support.waiting import PATIENCE, wait_until
from support.web_server import Reply, serve

KEYS = {"Enter": "\ue007", "Tab": "\ue004"}  # WebDriver's codes
_FORGET_STATE = "delete document.querySelector('main').dataset.state"
_READ_STATE = "return document.querySelector('main')?.dataset.state"


class Firefox:
    """One window. A message is its length, a colon, and JSON."""

    def __init__(self, stream: BufferedRWPair) -> None:
        self._stream = stream
        self._receive()  # the greeting
        self._call("NewSession")

    def _receive(self) -> Any:
        length = b""
        while (byte := self._stream.read(1)) != b":":
            assert byte, "Firefox closed the connection"
            length += byte
        return json.loads(self._stream.read(int(length)))

    def _call(self, command: str, **parameters: object) -> Any:
        message = json.dumps([0, 1, f"WebDriver:{command}", parameters]).encode()
        self._stream.write(b"%d:%s" % (len(message), message))
        self._stream.flush()
        _, _, error, result = self._receive()
        assert error is None, error
        return None if result is None else result.get("value")

    def _run(self, script: str, *arguments: object) -> Any:
        return self._call("ExecuteScript", script=script, args=arguments)

    def _find(self, using: str, value: str) -> str:
        (element,) = self._call("FindElement", using=using, value=value).values()
        return element

    def _settle(self) -> str:
        wait_until(lambda: self._run(_READ_STATE) not in (None, "checking"))
        return self._run(_READ_STATE)

    def open(self, address: str, place: str = "") -> str:
        """Load the page again, and return the state that it reaches."""
        self._call("Navigate", url="about:blank")
        self._call("Navigate", url=f"{address}#/{place}")
        self._run(write_clock_script(address))
        return self._settle()

    def resize(self, width: int, height: int) -> None:
        self._call("SetWindowRect", width=width, height=height)

    def evaluate(self, expression: str) -> Any:
        return self._run(f"return {expression}")

    def press(self, *keys: str) -> None:
        """Press keys, which are letters or names in ``KEYS``, wherever the focus is."""
        codes = [KEYS.get(key, key) for key in keys]
        strokes = [{"type": kind, "value": code} for code in codes for kind in ("keyDown", "keyUp")]
        self._call("PerformActions", actions=[{"type": "key", "id": "keyboard", "actions": strokes}])

    @contextmanager
    def turning(self) -> Generator[None]:
        """Wait for the page to which what is done inside leads."""
        self._run(_FORGET_STATE)
        yield
        self._settle()

    def take_screenshot(self, path: Path) -> None:
        path.write_bytes(b64decode(self._call("TakeScreenshot", full=True)))

    def enter(self, selector: str, text: str) -> str:
        """Type into a field, and return the state of the next page. A file field takes one path on each line."""
        self._run(_FORGET_STATE)
        self._call("ElementSendKeys", id=self._find("css selector", selector), text=text)
        return self._settle()

    def follow(self, link: str) -> str:
        self._run(_FORGET_STATE)
        self._call("ElementClick", id=self._find("link text", link))
        return self._settle()

    def read(self, selector: str) -> list[str]:
        """Return the visible text of each matching element."""
        return self._run("return [...document.querySelectorAll(arguments[0])].map((one) => one.innerText)", selector)


def _write_preferences(profile: Path, proxy: str) -> None:
    """Firefox contacts its vendor at start-up, so everything but loopback goes to a proxy that refuses it."""
    preferences: dict[str, object] = {
        "marionette.port": 0,
        "toolkit.legacyUserProfileCustomizations.stylesheets": True,
        "intl.accept_languages": "en-GB, ar-EG",
        "browser.download.folderList": 2,
        "browser.download.dir": str(profile / "downloads"),
        "browser.download.alwaysOpenPanel": False,
        "network.proxy.type": 1,
        "network.proxy.failover_direct": False,
        "network.proxy.allow_bypass": False,
        "network.dns.disabled": True,
        "network.trr.mode": 5,
        "network.captive-portal-service.enabled": False,
        "network.connectivity-service.enabled": False,
    }
    for scheme in ("http", "ssl"):
        preferences[f"network.proxy.{scheme}"] = "127.0.0.1"
        preferences[f"network.proxy.{scheme}_port"] = int(proxy.rpartition(":")[2])
    lines = [f"user_pref({json.dumps(name)}, {json.dumps(value)});\n" for name, value in preferences.items()]
    (profile / "user.js").write_text("".join(lines))
    # Firefox's own toolbar would keep the window wider than a phone.
    (profile / "chrome").mkdir()
    (profile / "chrome/userChrome.css").write_text(
        ":root { min-width: 0 !important } #navigator-toolbox { display: none }"
    )


@contextmanager
def launch_firefox(profile: Path) -> Generator[Firefox]:
    """Start the system's Firefox, or the one that GLASSLOG_FIREFOX names, with a new profile in an empty folder."""
    program = os.environ.get("GLASSLOG_FIREFOX") or shutil.which("firefox-esr") or shutil.which("firefox")
    if program is None:
        pytest.skip("no Firefox: apt-get install firefox-esr, or set GLASSLOG_FIREFOX")
    command = [program, "--headless", "--marionette", "--no-remote", "--profile", profile]
    environment = {**os.environ, "HOME": str(profile), "MOZ_CRASHREPORTER_DISABLE": "1"}
    port_file = profile / "MarionetteActivePort"
    with serve(lambda *_: Reply(403)) as (proxy, _):
        _write_preferences(profile, proxy)
        with subprocess.Popen(command, env=environment) as process:
            try:
                wait_until(lambda: port_file.exists() and port_file.read_text())
                address = ("127.0.0.1", int(port_file.read_text()))
                with (
                    socket.create_connection(address, 3 * PATIENCE) as connection,
                    connection.makefile("rwb") as stream,
                ):
                    yield Firefox(stream)
            finally:
                process.terminate()
