"""A publication early in a long, busy log, and a server that counts the bytes it sends.

``python -m support.long_log PROOF DIR [ENTRIES]`` puts the attestations of a ``glasslog.proof`` into such a log.
"""

from __future__ import annotations

import socket
import sys
from collections.abc import Generator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from threading import Lock

from explorer.indexed_logs import write_long_mirror
from glasslog.bundle.model_proof import ModelProof
from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import TENSORS
from support.claims_ledger import Said, Story, dataset, model, release, run, segment, withdrawal
from support.web_server import run_server

_FIRST, _APART = 1_000, 300  # each attestation of the publication gets an entry bundle of its own
_UNRELATED_EVERY = 500


def read_statements(proof: Path) -> list[bytes]:
    """Return the statements of a model's proof file, in log order."""
    bundles = sorted(ModelProof.decode(proof.read_bytes()).bundles, key=lambda bundle: bundle.index)
    entries = (decode_leaf(bundle.entry) for bundle in bundles)
    return [entry.statement for entry in entries if isinstance(entry, StatementEntry)]


def bury(statements: Sequence[bytes], folder: Path, entries: int = 1_000_000) -> Path:
    """Write a mirror to ``folder / "site"`` with these statements by lab-1.example early in it; return its policy.

    The same lab attests unrelated models, datasets, runs, segments, releases and withdrawals throughout the log, so
    no range of the index can be ruled out by author and type.
    """
    folder.mkdir(parents=True, exist_ok=True)
    story = Story()
    placed = {number: _unrelated(story, number) for number in range(0, entries, _UNRELATED_EVERY)}
    placed |= {_FIRST + position * _APART: statement for position, statement in enumerate(statements)}
    (folder / "policy").write_text(write_long_mirror(folder / "site", placed, entries)["policy"])
    return folder / "policy"


def _unrelated(story: Story, number: int) -> bytes:
    name = f"unrelated {number}"
    makers = (
        model(name),
        dataset(name),
        run(name, name),
        segment(name, name, 1, (1, 2), name, name),
        release,
        withdrawal(name, TENSORS),
    )
    said: Said = makers[number // _UNRELATED_EVERY % len(makers)](story)
    assert isinstance(said, tuple)
    return encode_statement(said[0].statement(Subject(name, {TENSORS: number.to_bytes(32, "big")})))


@dataclass
class Served:
    """A running server. ``replaced`` maps paths to other content, or to None for 404."""

    url: str = ""
    sent: int = 0
    paths: list[str] = field(default_factory=list[str])
    connections: list[socket.socket] = field(default_factory=list[socket.socket])
    replaced: dict[str, bytes | None] = field(default_factory=dict[str, bytes | None])


@contextmanager
def serve_folder(folder: Path, replaced: Mapping[str, bytes | None] | None = None) -> Generator[Served]:
    """Serve a folder on loopback with keep-alive and no compression; ``sent`` counts headers and bodies."""
    served, lock = Served(replaced=dict(replaced or {})), Lock()

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def setup(self) -> None:
            super().setup()
            served.connections.append(self.connection)

        def do_GET(self) -> None:
            name = self.path.lstrip("/")
            body = served.replaced.get(name, (folder / name).read_bytes() if (folder / name).is_file() else None)
            status = "404 Not Found" if body is None else "200 OK"
            response = f"HTTP/1.1 {status}\r\ncontent-length: {len(body or b'')}\r\n\r\n".encode() + (body or b"")
            with lock:
                served.sent += len(response)
                served.paths.append(name)
            self.wfile.write(response)

    with run_server(Handler) as served.url:
        yield served


if __name__ == "__main__":
    bury(read_statements(Path(sys.argv[1])), Path(sys.argv[2]), *map(int, sys.argv[3:]))
