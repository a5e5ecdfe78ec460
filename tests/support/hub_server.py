"""A small Hugging Face Hub on loopback, which the real ``huggingface_hub`` client downloads from and commits to.

    @pytest.fixture
    def hub(tmp_path): yield from serve_hub(tmp_path / "hub-cache")

While it runs, the client of this process and its children uses it, with an empty cache and no token.
"""

from __future__ import annotations

import json
import re
from base64 import b64decode
from collections.abc import Generator
from dataclasses import dataclass, field
from hashlib import sha1, sha256
from http.server import BaseHTTPRequestHandler
from importlib import import_module
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit

import pytest

from support.web_server import Reply, run_server

SILENCE, HANG_UP = 0, -1
_API = re.compile(r"/api/(?:models/)?(?P<repository>.+?)(?:/(?P<what>revision|tree)/(?P<revision>[^/]+))?")
_FILE = re.compile(r"/(?P<repository>.+?)/resolve/(?P<revision>[^/]+)/(?P<name>.+)")
_WRITE = re.compile(r"/api/models/(?P<repository>.+?)/(?P<action>preupload|commit)/(?P<branch>[^/]+)")
_REQUESTS_MODULE = "glasslog_artifacts.hub.hub_requests"
_LFS_SUFFIXES = (".safetensors", ".bin", ".gguf")


@dataclass
class Hub:
    """Repositories are named ``ORG/NAME`` or ``datasets/ORG/NAME``. ``downloads`` lists the files that were sent.

    ``large`` has the uploaded LFS objects by SHA-256. While ``is_failing``, every commit gets a server error.
    ``renamed`` maps former names to present ones. ``substituted`` files are sent in place of the listed ones.
    ``statuses`` has the HTTP error with which a repository answers. ``requests`` has the method and the path, without
    the query, of every request.

    ``troubles`` has, for a part of a path, the replies to the next requests for it. The status ``SILENCE`` is no reply,
    and ``HANG_UP`` closes the connection. ``pauses`` lists the waits between attempts, which take no time here.
    """

    cache: Path
    patch: pytest.MonkeyPatch
    revisions: dict[str, dict[str, str]] = field(default_factory=dict)
    commits: dict[str, dict[str, bytes]] = field(default_factory=dict)
    gated: set[str] = field(default_factory=set)
    downloads: list[str] = field(default_factory=list)
    large: dict[str, bytes] = field(default_factory=dict)
    private: set[str] = field(default_factory=set)
    read_only: set[str] = field(default_factory=set)
    is_failing: bool = False
    renamed: dict[str, str] = field(default_factory=dict)
    statuses: dict[str, int] = field(default_factory=dict)
    substituted: dict[str, bytes] = field(default_factory=dict)
    requests: list[tuple[str, str]] = field(default_factory=list)
    troubles: dict[str, list[Reply]] = field(default_factory=dict)
    pauses: list[float] = field(default_factory=list)

    def push(self, repository: str, folder: Path, branch: str = "main") -> str:
        """Commit the files of a folder to a branch, and return the commit."""
        paths = sorted(path for path in folder.rglob("*") if path.is_file())
        return self.commit(
            repository, {path.relative_to(folder).as_posix(): path.read_bytes() for path in paths}, branch
        )

    def read(self, repository: str, branch: str = "main") -> dict[str, bytes]:
        """Return the files of a branch."""
        return self.commits[self.revisions[repository][branch]]

    def commit(self, repository: str, files: dict[str, bytes], branch: str = "main") -> str:
        """Replace the files of a branch, and return the commit."""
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

    def parse_request(self) -> bool:
        if not super().parse_request():
            return False
        path = urlsplit(self.path).path
        self.hub.requests.append((self.command, path))
        replies = next((each for part, each in self.hub.troubles.items() if part in path and each), None)
        if replies is None:
            return True
        reply = replies.pop(0)
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if reply.status == SILENCE:
            self.rfile.read(1)  # returns when the client gives up
        elif reply.status != HANG_UP:
            self._send(reply.status, reply.body, dict(reply.headers))
        return False

    def do_GET(self) -> None:
        path = urlsplit(self.path).path
        if path.endswith("/auth-check/write"):
            is_denied = path.removeprefix("/api/models/").removesuffix("/auth-check/write") in self.hub.read_only
            self._send(403 if is_denied else 200, b"{}", {})
            return
        if path.endswith("/auth-check"):
            is_gated = path.removeprefix("/api/models/").removesuffix("/auth-check") in self.hub.gated
            self._send(401 if is_gated else 200, b"{}", {"X-Error-Code": "GatedRepo"} if is_gated else {})
            return
        found = _API.fullmatch(path) or _FILE.fullmatch(path)
        asked = {} if found is None else {key: unquote(value) for key, value in found.groupdict().items() if value}
        if (status := self.hub.statuses.get(asked.get("repository", ""))) is not None:
            self._send(status, b"{}", {})
            return
        if asked.get("repository") in self.hub.renamed:
            asked["repository"] = self.hub.renamed[asked["repository"]]
        if (revisions := self.hub.revisions.get(asked.get("repository", ""))) is None:
            self._send(401, b"{}", {"X-Error-Code": "RepoNotFound"})  # as the Hub answers without a token
        elif (commit := revisions.get(asked.get("revision", "main"))) is None:
            self._send(404, b"{}", {"X-Error-Code": "RevisionNotFound"})
        elif asked.get("what") == "tree":
            files = self.hub.commits[commit].items()
            tree = [self._describe(name, data) for name, data in files]
            self._send(200, json.dumps(tree).encode(), {})
        elif "name" not in asked:
            name = asked["repository"]
            info = {"id": name, "sha": commit, "gated": name in self.hub.gated, "private": name in self.hub.private}
            self._send(200, json.dumps(info).encode(), {})
        elif asked["repository"] in self.hub.gated:
            self._send(401, b"{}", {"X-Error-Code": "GatedRepo"})
        elif (data := self.hub.commits[commit].get(asked["name"])) is None:
            self._send(404, b"{}", {"X-Error-Code": "EntryNotFound"})
        else:
            self.hub.downloads += [asked["name"]] if self.command == "GET" else []
            self._send(
                200, self.hub.substituted.get(asked["name"], data), {"X-Repo-Commit": commit, "ETag": f'"{_oid(data)}"'}
            )

    do_HEAD = do_GET  # noqa: N815 - the base class's name

    def _describe(self, name: str, data: bytes) -> dict[str, Any]:
        entry = {"type": "file", "path": name, "size": len(data), "oid": _oid(data)}
        if self.hub.large and (digest := sha256(data).hexdigest()) in self.hub.large:
            return entry | {"lfs": {"oid": digest, "size": len(data), "pointerSize": 130}}
        return entry

    def do_PUT(self) -> None:
        data = self.rfile.read(int(self.headers["Content-Length"]))
        self.hub.large[sha256(data).hexdigest()] = data
        self._send(200, b"", {})

    def do_POST(self) -> None:
        path, body = urlsplit(self.path).path, self.rfile.read(int(self.headers["Content-Length"]))
        write = _WRITE.fullmatch(path)
        if write is not None and write["action"] == "commit":
            status, answer = self._commit(write["repository"], write["branch"], [*map(json.loads, body.splitlines())])
        elif write is not None:
            status, answer = 200, {"files": [_choose_mode(file["path"]) for file in json.loads(body)["files"]]}
        else:
            status, answer = self._answer(path, json.loads(body))
        self._send(status, json.dumps(answer).encode(), {"Content-Type": "application/json"})

    def _answer(self, path: str, request: dict[str, Any]) -> tuple[int, object]:
        address = f"http://{self.headers['Host']}"
        if path == "/api/validate-yaml":
            is_valid = "license: not-a-licence" not in request["content"]
            return (200, {}) if is_valid else (400, {"errors": [{"message": '"license" must be one of the list'}]})
        if path == "/api/repos/create":
            repository = f"{request['organization']}/{request['name']}"
            self.hub.commit(repository, {".gitattributes": b"*.safetensors filter=lfs diff=lfs merge=lfs -text\n"})
            if request.get("private") or request.get("visibility") == "private":
                self.hub.private.add(repository)
            return 200, {"url": f"{address}/{repository}"}
        if path.endswith(".git/info/lfs/objects/batch"):
            upload = {"actions": {"upload": {"href": f"{address}/lfs"}}}
            return 200, {"transfer": "basic", "objects": [item | upload for item in request["objects"]]}
        return 404, {}

    def _commit(self, repository: str, branch: str, lines: list[dict[str, Any]]) -> tuple[int, object]:
        head, files = self.hub.revisions[repository][branch], dict(self.hub.read(repository, branch))
        if self.hub.is_failing:
            return 500, {}
        if lines[0]["value"].get("parentCommit", head) != head:
            return 412, {}
        for kind, value in ((line["key"], line["value"]) for line in lines[1:]):
            files[value["path"]] = b64decode(value["content"]) if kind == "file" else self.hub.large[value["oid"]]
        commit = self.hub.commit(repository, files, branch)
        url = f"http://{self.headers['Host']}/{repository}/commit/{commit}"
        return 200, {"commitOid": commit, "commitUrl": url}

    def _send(self, status: int, body: bytes, headers: dict[str, str]) -> None:
        self.send_response(status)
        for name, value in (headers | {"Content-Length": str(len(body))}).items():
            self.send_header(name, value)
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, *_: Any, **__: Any) -> None:
        pass


def _choose_mode(name: str) -> dict[str, Any]:
    return {"path": name, "uploadMode": "lfs" if name.endswith(_LFS_SUFFIXES) else "regular", "shouldIgnore": False}


def _oid(data: bytes) -> str:
    return sha1(b"blob %d\0" % len(data) + data).hexdigest()


def serve_hub(cache: Path) -> Generator[Hub]:
    """Run the Hub; the client's cache is the folder ``cache``."""
    with pytest.MonkeyPatch.context() as patch:
        hub = Hub(cache, patch)
        handler = type("Handler", (_Handler,), {"hub": hub})
        patch.setattr(f"{_REQUESTS_MODULE}.sleep", hub.pauses.append)
        patch.setattr(f"{_REQUESTS_MODULE}._outages", {})
        with run_server(handler) as address:
            patch.setenv("NO_PROXY", "127.0.0.1")
            hub.configure(
                HF_ENDPOINT=address,
                HF_HUB_CACHE=str(cache),
                HF_HUB_OFFLINE=False,
                HF_HUB_DISABLE_IMPLICIT_TOKEN=True,
                HF_HUB_DISABLE_TELEMETRY=True,
                HF_HUB_DISABLE_XET=True,
            )
            yield hub
