"""`glasslog monitor` as a process, and a webhook that receives its alerts."""

import json
import subprocess
import time
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler
from threading import Event

from support.command_line import COMMAND
from support.waiting import PATIENCE
from support.web_server import run_server


class Webhook:
    """`received` has each alert with the time of its arrival. While `is_open` is clear, requests hang and are lost."""

    def __init__(self, path):
        self.path, self.received, self.lost, self.is_open = path, [], [], Event()
        self.is_open.set()

    def find(self, kind):
        return [alert for _, alert in self.received if alert["kind"] == kind]


@contextmanager
def run_webhook(path):
    """Serve a webhook on loopback, and write its file for `--webhook-file` to `path`."""
    webhook = Webhook(path)

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            alert = json.loads(self.rfile.read(int(self.headers["content-length"])))
            assert (self.headers["idempotency-key"], self.headers["authorization"]) == (alert["id"], "Bearer test")
            if not webhook.is_open.is_set():
                webhook.lost.append(alert)
                webhook.is_open.wait(PATIENCE)
                return
            webhook.received.append((time.monotonic(), alert))
            self.wfile.write(b"HTTP/1.0 204 No Content\r\n\r\n")

    with run_server(Handler) as url:
        path.touch(0o600)
        path.write_text(f"{url}/hook\nAuthorization: Bearer test\n")
        try:
            yield webhook
        finally:
            webhook.is_open.set()


@contextmanager
def run_monitor(output, *arguments):
    """Run a command that starts with `monitor`, appending all that it prints to `output`. It is killed at the end."""
    with output.open("ab") as file:
        process = subprocess.Popen([*COMMAND, *map(str, arguments)], stdout=file, stderr=file)
    try:
        yield process
    finally:
        process.kill()
        process.wait()
