"""A C2SP witness as a stranger would write one, from the texts alone; it imports nothing of glasslog.

``python stranger_witness.py STATE NAME ORIGIN LOG_VKEY...`` serves on a free port of loopback until it is ended, and
prints a line of JSON with its address and keys. STATE is a folder: its keys and what it cosigned last outlive it.
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import sys
import time
from base64 import b64decode, b64encode
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.mldsa import MLDSA44PrivateKey

from support.independent_policy import holds

BODY_BYTES_MAX = 10 * 1024


def node(left: bytes, right: bytes) -> bytes:
    return hashlib.sha256(b"\x01" + left + right).digest()


def is_consistent(first: int, second: int, first_root: bytes, second_root: bytes, path: list[bytes]) -> bool:
    """RFC 9162, section 2.1.4.2."""
    if first == second:
        return not path and first_root == second_root
    if not path:
        return False
    if first & (first - 1) == 0:
        path = [first_root, *path]
    fn, sn = first - 1, second - 1
    while fn & 1:
        fn, sn = fn >> 1, sn >> 1
    fr = sr = path[0]
    for value in path[1:]:
        if sn == 0:
            return False
        if fn & 1 or fn == sn:
            fr, sr = node(value, fr), node(value, sr)
            while not fn & 1 and fn:
                fn, sn = fn >> 1, sn >> 1
        else:
            sr = node(sr, value)
        fn, sn = fn >> 1, sn >> 1
    return sn == 0 and fr == first_root and sr == second_root


class Witness:
    def __init__(self, folder: Path, name: str, origin: str, log_keys: list[str]) -> None:
        self.folder, self.name, self.origin, self.log_keys = folder, name, origin, log_keys
        folder.mkdir(exist_ok=True)
        seed = folder / "seed"
        if not seed.exists():
            seed.write_bytes(os.urandom(32))
        self.ed25519 = Ed25519PrivateKey.from_private_bytes(seed.read_bytes())
        self.mldsa44 = MLDSA44PrivateKey.from_seed_bytes(hashlib.sha256(seed.read_bytes()).digest())

    def keys(self) -> list[tuple[int, bytes]]:
        return [(4, self.ed25519.public_key().public_bytes_raw()), (6, self.mldsa44.public_key().public_bytes_raw())]

    def key_id(self, kind: int, key: bytes) -> bytes:
        return hashlib.sha256(f"{self.name}\n".encode() + bytes([kind]) + key).digest()[:4]

    def vkeys(self) -> list[str]:
        return [
            f"{self.name}+{self.key_id(kind, key).hex()}+{b64encode(bytes([kind]) + key).decode()}"
            for kind, key in self.keys()
        ]

    def cosign(self, text: str) -> str:
        now = int(time.time())
        origin, size, root = text.split("\n")[:3]
        names = [bytes([len(word.encode())]) + word.encode() for word in (self.name, origin)]
        span = bytes(8) + int(size).to_bytes(8, "big") + b64decode(root)
        signatures = (
            self.ed25519.sign(f"cosignature/v1\ntime {now}\n{text}".encode()),
            self.mldsa44.sign(b"subtree/v1\n\0" + names[0] + now.to_bytes(8, "big") + names[1] + span),
        )
        lines = ""
        for (kind, key), signature in zip(self.keys(), signatures, strict=True):
            blob = self.key_id(kind, key) + now.to_bytes(8, "big") + signature
            lines += f"\u2014 {self.name} {b64encode(blob).decode()}\n"
        return lines

    def add_checkpoint(self, body: bytes) -> tuple[int, str, str]:
        """What is answered: status, media type, body."""
        head, _, note = body.partition(b"\n\n")
        old, *proof = head.decode("ascii").split("\n")
        old_size = int(old.removeprefix("old "))
        path = [b64decode(line, validate=True) for line in proof]
        text = note.decode().rpartition("\n\n")[0] + "\n"
        origin, stated, encoded = text.split("\n")[:3]
        size, root = int(stated), b64decode(encoded, validate=True)
        if f"old {old_size}" != old or str(size) != stated or len(path) > 63 or old_size > size:
            return 400, "text/plain", "bad request\n"
        if origin != self.origin:
            return 404, "text/plain", "unknown log\n"
        try:
            signed = [key for key in self.log_keys if holds(key, note)]
        except InvalidSignature:
            signed = []
        if not signed:
            return 403, "text/plain", "no signature of a trusted key\n"
        with (self.folder / "lock").open("w") as lock:  # compares and keeps in one step
            fcntl.flock(lock, fcntl.LOCK_EX)
            kept = self.folder / "checkpoint"
            last = (
                kept.read_text().split("\n")
                if kept.exists()
                else ["", "0", b64encode(hashlib.sha256().digest()).decode()]
            )
            if old_size != int(last[1]):
                return 409, "text/x.tlog.size", f"{last[1]}\n"
            if old_size == 0 and path:
                return 422, "text/plain", "a proof from nothing\n"
            if old_size and not is_consistent(old_size, size, b64decode(last[2]), root, path):
                return 422, "text/plain", "bad proof\n"
            cosignatures = self.cosign(text)
            log_lines = "".join(f"{line}\n" for line in note.decode().rpartition("\n\n")[2].splitlines())
            partial = self.folder / "checkpoint.partial"
            partial.write_text(f"{text}\n{log_lines}{cosignatures}")
            partial.replace(kept)
        return 200, "text/plain; charset=utf-8", cosignatures


def make_handler(witness: Witness) -> type[BaseHTTPRequestHandler]:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            length = int(self.headers["content-length"])
            if length > BODY_BYTES_MAX:
                self.close_connection = True
                self.answer(413, "text/plain", "too large\n")
                return
            body = self.rfile.read(length)
            if self.path != "/add-checkpoint":
                self.answer(404, "text/plain", "no such path\n")
                return
            try:
                self.answer(*witness.add_checkpoint(body))
            except ValueError, IndexError:
                self.answer(400, "text/plain", "bad request\n")

        def do_GET(self) -> None:
            kept = witness.folder / "checkpoint"
            if self.path != f"/{hashlib.sha256(witness.origin.encode()).hexdigest()}/checkpoint" or not kept.exists():
                self.answer(404, "text/plain", "nothing here\n")
                return
            self.answer(200, "text/plain; charset=utf-8", kept.read_text())

        def answer(self, status: int, media_type: str, body: str) -> None:
            self.send_response(status)
            self.send_header("content-type", media_type)
            self.send_header("content-length", str(len(body.encode())))
            self.end_headers()
            self.wfile.write(body.encode())

        def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the library's name
            """Say nothing."""

    return Handler


def main() -> None:
    state, name, origin, *log_keys = sys.argv[1:]
    witness = Witness(Path(state), name, origin, log_keys)
    server = ThreadingHTTPServer(("127.0.0.1", 0), make_handler(witness))
    sys.stdout.write(json.dumps({"url": f"http://127.0.0.1:{server.server_port}", "keys": witness.vkeys()}) + "\n")
    sys.stdout.flush()
    server.serve_forever()


if __name__ == "__main__":
    main()
