"""Deliver queued alerts to a webhook, a command or the terminal, each in a thread of its own (MN10)."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Callable, Mapping
from contextlib import closing
from pathlib import Path
from threading import Event, Thread

from glasslog_api.monitor.outbox import Outbox, Queued
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import describe_os_error
from glasslog_host.http.http_client import ConnectionPool
from glasslog_host.http.http_messages import TEMPORARY, HttpResponse, NoResponseError
from glasslog_host.keys.key_files import read_private_file
from glasslog_host.shell_commands import split_words
from glasslog_host.text_files import quote

type Sink = Callable[[Queued], str | None]
"""A function that delivers an alert, and returns the reason if that failed."""

DELIVERY_SECONDS = 30.0
_PAUSE_SECONDS_MAX = 60.0
_RETRY_AFTER_SECONDS_MAX = 3_600.0  # so that a wrong header cannot silence alerts for longer
_FAILURES_MAX = 3  # in a row, after which the sink is taken to be down
_BATCH = 256
_STANDARD_ERROR = 2
_URL = re.compile(r"https?://(?:[\w.-]+|\[[0-9a-fA-F:]+\])(?::\d{1,5})?(?:[/?][!-~]*)?")
_HEADER = re.compile(r"([\w-]+): *([ -~]+)")


def read_webhook(path: Path) -> Sink:
    """Return a sink that posts to the URL in a private file, with the headers on its other lines.

    No message quotes the file, because the URL's path is often the secret.

    Raises:
        OperatingError: MONITOR-05, the file is malformed; FILE-01, KEY-02 or KEY-04.
    """
    try:
        url, *lines = read_private_file(path).strip().splitlines() or [""]
    except OperatingError as error:
        step = error.next_step if error.code == "KEY-02" else None
        raise OperatingError(error.code, error.fact, step) from error
    if not _URL.fullmatch(url := url.strip()):
        refuse("MONITOR-05", f"the first line of {path} is not an http or https URL without a login")
    headers = {"content-type": "application/json"}
    for line in filter(str.strip, lines):
        if (header := _HEADER.fullmatch(line.strip())) is None:
            refuse("MONITOR-05", f"a line after the URL in {path} is not an HTTP header")
        headers[header[1].lower()] = header[2]

    return _Webhook(url, headers).post


class _Webhook:
    """A webhook, which gets no request before the time that its last Retry-After named."""

    def __init__(self, url: str, headers: Mapping[str, str]) -> None:
        self._url, self._headers = url, headers
        self._resume_at = 0.0

    def post(self, alert: Queued) -> str | None:
        """Deliver an alert, and return the reason if that failed. A short Retry-After is waited for, once."""
        for _ in range(2):
            pause = self._resume_at - time.monotonic()
            if pause > DELIVERY_SECONDS:
                break
            time.sleep(max(0.0, pause))
            try:
                response = self._send(alert)
            except NoResponseError as error:
                return _describe_failure(error)
            if response.status not in TEMPORARY or response.retry_after is None:
                return None if response.is_success else f"it answered {response.status}"
            self._resume_at = time.monotonic() + min(response.retry_after, _RETRY_AFTER_SECONDS_MAX)
        return "it asked for a pause (Retry-After)"

    def _send(self, alert: Queued) -> HttpResponse:
        headers, ends = {**self._headers, "idempotency-key": alert.id}, time.monotonic() + DELIVERY_SECONDS
        with closing(ConnectionPool(self._url, is_secret=True)) as pool:
            return pool.send(None, size_max=4096, headers=headers, body=alert.line.encode(), ends=ends)


def _describe_failure(error: NoResponseError) -> str:
    if not isinstance(error.__cause__, OSError):  # other causes may quote the response, and that may repeat the request
        return "its response is not valid HTTP"
    fact, step = error.explain()
    return describe_os_error(error.__cause__) if step is None else f"{fact}. Next: {step}"


def read_command(line: str) -> Sink:
    """Return a sink that runs a command without a shell, with the alert on its standard input.

    Raises:
        OperatingError: MONITOR-06, the command is malformed or its program is not found.
    """
    try:
        words = split_words(line)
    except ValueError as error:
        raise OperatingError("MONITOR-06", f"the command cannot be split into words: {str(error).lower()}") from error
    program = shutil.which(words[0]) if words else None
    if program is None:
        refuse("MONITOR-06", f"{quote(words[0] if words else '')} is not an executable program")
    words[0] = program  # Windows would not find a .cmd file by its bare name

    def run(alert: Queued) -> str | None:
        try:
            process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=_STANDARD_ERROR, start_new_session=True)  # noqa: S603 - the user's own command
        except OSError as error:
            return f"it cannot be started: {describe_os_error(error)}"
        with process:
            try:
                process.communicate(f"{alert.line}\n".encode(), DELIVERY_SECONDS)
            except subprocess.TimeoutExpired:
                if os.name == "posix":
                    os.killpg(process.pid, signal.SIGKILL)
                process.kill()
                return f"it ran for more than {DELIVERY_SECONDS:g} seconds"
        return f"it exited with status {process.returncode}" if process.returncode else None

    return run


class Delivery(Thread):
    """A thread that empties one sink's queue when ``wake`` is set, and retries failures after growing pauses.

    With ``is_last`` set, it ends after its next attempt. An exception ends it too, and is kept in ``error``.
    """

    def __init__(self, name: str, sink: Sink, outbox: Outbox, note: Callable[[str], None]) -> None:
        super().__init__(name=name, daemon=True)
        self.wake, self.is_last, self.delivered = Event(), False, 0
        self.error: BaseException | None = None
        self._sink, self._outbox, self._note = sink, outbox, note

    def run(self) -> None:
        """Deliver alerts until told to end."""
        pause = 0.0
        failure: str | None = None
        try:
            while True:
                self.wake.clear()
                is_last, before = self.is_last, failure
                failure = self._deliver()
                if failure != before:
                    told = "works again" if failure is None else f"failed, and its alerts are kept: {failure}"
                    self._note(f"The {self.name} {told}")
                if is_last:
                    return
                pause = 0.0 if failure is None else min(max(1.0, 2 * pause), _PAUSE_SECONDS_MAX)
                self.wake.wait(pause or None)
        except BaseException as error:  # noqa: BLE001 - the main thread raises it
            self.error = error

    def _deliver(self) -> str | None:
        """Try each queued alert once, unless the sink seems to be down, and return the last failure."""
        failure, failed, in_a_row = None, set[int](), 0
        while queued := [each for each in self._outbox.list_queued(self.name, _BATCH) if each.number not in failed]:
            for alert in queued:
                reason = self._sink(alert)
                self._outbox.settle(self.name, alert, is_delivered=reason is None)
                if reason is None:
                    self.delivered, in_a_row = self.delivered + 1, 0
                    continue
                failed.add(alert.number)
                failure, in_a_row = reason, in_a_row + 1
                if in_a_row == _FAILURES_MAX:
                    return failure
        return failure
