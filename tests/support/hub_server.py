"""A small Hugging Face Hub on loopback, which the real ``huggingface_hub`` client downloads from.

    @pytest.fixture
    def hub(tmp_path): yield from serve_hub(tmp_path / "hub-cache")

While it runs, the client of this process and its children uses it, with an empty cache and no token.
"""

from __future__ import annotations

import json
import re
from collections.abc import Generator
from dataclasses import dataclass, field
from hashlib import sha1
from http.server import BaseHTTPRequestHandler
from importlib import import_module
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import pytest

from support.web_server import run_server

_API = re.compile(r"/api/(?:models/)?(?P<repository>.+?)(?:/(?P<what>revision|tree)/(?P<revision>[^/]+))?")
_FILE = re.compile(r"/(?P<repository>.+?)/resolve/(?P<revision>[^/]+)/(?P<name>.+)")


@dataclass
class Hub:
    """Repositories are named ``ORG/NAME`` or ``datasets/ORG/NAME``. ``downloads`` lists the files that were sent."""

    cache: Path
    patch: pytest.MonkeyPatch
    revisions: dict[str, dict[str, str]] = field(default_factory=dict)
    commits: dict[str, dict[str, bytes]] = field(default_factory=dict)
    gated: set[str] = field(default_factory=set)
    downloads: list[str] = field(default_factory=list)

    def push(self, repository: str, folder: Path, branch: str = "main") -> str:
        """Commit the files of a folder to a branch, and return the commit."""
        paths = sorted(path for path in folder.rglob("*") if path.is_file())
        files = {path.relative_to(folder).as_posix(): path.read_bytes() for path in paths}
        commit = sha1(f"{repository} {len(self.commits)}".encode()).hexdigest()
        self.commits[commit] = files
        self.revisions.setdefault(repository, {}).update({branch: commit, commit: commit})
        return commit

    def configure(self, **settings: str | bool) -> None:
        """Set variables such as ``HF_HUB_OFFLINE``, also in the client, which reads them only when imported."""
        constants = import_module("huggingface_hub.constants")
        for name, value in settings.items():
            self.patch.setenv(name, str(value))
            self.patch.setattr(constants, "ENDPOINT" if name == "HF_ENDPOINT" else name, value)
        if (endpoint := settings.get("HF_ENDPOINT")) is not None:
            template = "/{repo_id}/resolve/{revision}/{filename}"
            self.patch.setattr(constants, "HUGGINGFACE_CO_URL_TEMPLATE", f"{endpoint}{template}")
            self.patch.setattr(import_module("huggingface_hub.hf_api").api, "endpoint", endpoint)


class _Handler(BaseHTTPRequestHandler):
    hub: Hub

    def do_GET(self) -> None:
        path = urlsplit(self.path).path
        found = _API.fullmatch(path) or _FILE.fullmatch(path)
        asked = {} if found is None else {key: unquote(value) for key, value in found.groupdict().items() if value}
        if (revisions := self.hub.revisions.get(asked.get("repository", ""))) is None:
            self._send(401, b"{}", {"X-Error-Code": "RepoNotFound"})  # as the Hub answers without a token
        elif (commit := revisions.get(asked.get("revision", "main"))) is None:
            self._send(404, b"{}", {"X-Error-Code": "RevisionNotFound"})
        elif asked.get("what") == "tree":
            files = self.hub.commits[commit].items()
            tree = [{"type": "file", "path": name, "size": len(data), "oid": _oid(data)} for name, data in files]
            self._send(200, json.dumps(tree).encode(), {})
        elif "name" not in asked:
            self._send(200, json.dumps({"id": asked["repository"], "sha": commit}).encode(), {})
        elif asked["repository"] in self.hub.gated:
            self._send(401, b"{}", {"X-Error-Code": "GatedRepo"})
        elif (data := self.hub.commits[commit].get(asked["name"])) is None:
            self._send(404, b"{}", {"X-Error-Code": "EntryNotFound"})
        else:
            self.hub.downloads += [asked["name"]] if self.command == "GET" else []
            self._send(200, data, {"X-Repo-Commit": commit, "ETag": f'"{_oid(data)}"'})

    do_HEAD = do_GET  # noqa: N815 - the base class's name

    def _send(self, status: int, body: bytes, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in (headers | {"Content-Length": str(len(body))}).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    def log_message(self, *_: Any, **__: Any) -> None:
        pass


def _oid(data: bytes) -> str:
    return sha1(b"blob %d\0" % len(data) + data).hexdigest()


def serve_hub(cache: Path) -> Generator[Hub]:
    """Run the Hub; the client's cache is the folder ``cache``."""
    with pytest.MonkeyPatch.context() as patch:
        hub = Hub(cache, patch)
        handler = type("Handler", (_Handler,), {"hub": hub})
        with run_server(handler) as address:
            patch.setenv("NO_PROXY", "127.0.0.1")
            hub.configure(
                HF_ENDPOINT=address, HF_HUB_CACHE=str(cache), HF_HUB_OFFLINE=False,
                HF_HUB_DISABLE_IMPLICIT_TOKEN=True, HF_HUB_DISABLE_TELEMETRY=True, HF_HUB_DISABLE_XET=True,
            )  # fmt: skip
            yield hub
