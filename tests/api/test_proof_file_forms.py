"""A proof file or a mirror that is hostile, or that arrived in another form: a quick refusal with the true cause."""

import os
import shutil
import subprocess
import threading
import tracemalloc
from base64 import b64encode
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import quote

import pytest

import glasslog
from api.test_verdict import release, scene
from glasslog.bundle.encoding import Bundle, DateProof, PlacedLeaf
from glasslog.bundle.model_proof import DOMAIN, ModelProof
from glasslog.encoding import codec
from glasslog.errors import DecodeError
from glasslog.predicates.base import statement_id
from glasslog.weights.tensor_proofs import LIST_LABEL, decode_list, encode_list
from glasslog.weights.tensors import Tensor
from glasslog_api.publishers.creation import SECRET_PREFIX, decode_secret
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_lab.submission.publisher.folder import SETTINGS_FILE, PublisherFolder
from glasslog_reader.checkpoint_files import read_note_file
from glasslog_reader.log_view import open_lookup
from support.audit_ledger import LAB
from support.command_line import run_cli
from support.published_models import save_model

__all__ = ["scene"]

COUNT = 1 << 20
EMPTY_MAPS = codec.encode_head(4, COUNT) + b"\xa0" * COUNT
LFS_POINTER = b"version https://git-lfs.github.com/spec/v1\noid sha256:" + b"a" * 64 + b"\nsize 9000\n"
QUERY = "credential=K%2F1%2C&Signature=a%7Eb%3D/"
needs_git = pytest.mark.skipif(shutil.which("git") is None, reason="Git is not installed")


def measure_refusal(decode, data):
    """Return the most memory that was in use while the data was refused."""
    tracemalloc.start()
    try:
        with pytest.raises(DecodeError):
            decode(data)
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    "head", [b"", b"\x82" + codec.encode(LIST_LABEL), b"\x82" + codec.encode(LIST_LABEL) + b"\x81\x84\x60\x60"]
)
def test_a_hostile_tensor_list_is_refused_before_it_is_decoded(head):
    assert measure_refusal(decode_list, head + EMPTY_MAPS + codec.encode(bytes(32))) < COUNT // 8


def test_a_tensor_list_with_more_tensors_than_expected_is_refused():
    listed = encode_list([Tensor(name, "F32", (1,), bytes(32)) for name in "ab"])
    assert len(decode_list(listed, count_max=2)) == 2
    with pytest.raises(DecodeError, match="WEIGHTS-03"):
        decode_list(listed, count_max=1)


def test_no_other_field_of_a_proof_takes_much_more_memory_than_its_size():
    leaf = PlacedLeaf(0, b"", b"")
    empty = Bundle(b"", b"", 0, b"", b"", 0, 0, b"", b"", b"", b"", b"", None, b"")
    crowded = replace(empty, entry=bytes(200), date=DateProof(leaf, None, (leaf,) * 30))
    repeated = replace(empty, entry=bytes(300))
    for bundle in (empty, crowded, repeated):
        bundles = [replace(bundle, index=0 if bundle is repeated else index).encode() for index in range(2_000)]
        data = codec.encode([DOMAIN, bytes(32), b"", bundles, b"", []])
        assert measure_refusal(ModelProof.decode, data) < 3 * len(data)
    data = codec.encode([DOMAIN, bytes(32), b"", [{}] * 200_000, bytes(2 * COUNT), []])
    assert measure_refusal(ModelProof.decode, data) < COUNT // 8


def test_reading_a_small_file_does_not_reserve_its_size_limit(tmp_path):
    (tmp_path / "proof").write_bytes(b"small")
    assert measure_refusal(lambda path: ModelProof.decode(read_small(path, 1 << 30)), tmp_path / "proof") < COUNT


def test_a_publishers_deeply_nested_secret_or_settings_have_an_error_code(tmp_path):
    with pytest.raises(OperatingError, match="PUBLISHER-05"):
        decode_secret(SECRET_PREFIX.encode() + b64encode(b"[" * 40_000))
    (tmp_path / SETTINGS_FILE).write_bytes(b"[" * 40_000)
    with pytest.raises(OperatingError, match="PUBLISHER-01"):
        PublisherFolder.read(tmp_path)


def write_proof(scene, folder):
    statements = release(scene, LAB, folder)
    scene.publish()
    with open_lookup(scene.site, scene.policy) as lookup:
        ids = [statement_id(statement) for statement in statements]
        indices = sorted({entry.index for entry in lookup.find(ids)})
        bundles = tuple(Bundle.decode(lookup.bundle(index)) for index in indices)
    Path(folder, "glasslog.proof").write_bytes(ModelProof(ids[-1], bundles).encode())


def verify_offline(scene, folder):
    return run_cli("verify", folder, "--publisher", LAB, "--policy", scene.policy, "--offline", "--json")


@pytest.mark.parametrize(
    ("content", "cause", "cure"),
    [
        (LFS_POINTER, "Git LFS pointer", "git lfs pull"),
        (b"<!doctype html><title>Sign in</title>", "web page", "raw file"),
        (b"<?xml version='1.0'?><Error><Code>AccessDenied</Code></Error>", "XML response", "raw file"),
    ],
)
def test_a_placeholder_for_the_proof_is_named(scene, content, cause, cure):
    write_proof(scene, "model")
    Path("model/glasslog.proof").write_bytes(content)
    done = verify_offline(scene, "model")
    (reason,) = done.json["reasons"]
    assert (done.returncode, reason["code"]) == (1, "invalid-proof")
    assert cause in reason["fact"]
    assert cure in reason["next"]
    assert any(cause in note for note in scene.verify("model").notes)


def git(folder, *words):
    environment = os.environ | {"GIT_CONFIG_GLOBAL": os.devnull, "GIT_CONFIG_NOSYSTEM": "1"}
    identity = ["-c", "user.name=a", "-c", "user.email=a@b.example"]
    subprocess.run(["git", *identity, *words], cwd=folder, env=environment, check=True, capture_output=True)


def clone_as_on_windows(folder, attributes=""):
    git(folder, "init")
    git(folder, "add", ".")
    Path(folder, ".gitattributes").write_text(attributes)
    git(folder, "add", ".gitattributes")
    git(folder, "commit", "-m", "Add the files")
    git(".", "clone", "--config", "core.autocrlf=true", folder, "clone")


@needs_git
def test_a_proof_whose_line_ends_git_converted_has_a_cure_that_works(scene):
    write_proof(scene, "model")
    clone_as_on_windows("model", "* -text\n*.proof text\n")
    (reason,) = verify_offline(scene, "clone").json["reasons"]
    assert "line ends" in reason["fact"]
    assert all(part in reason["next"] for part in ("`* -text`", ".git/info/attributes", '`git checkout -- "*.proof"`'))

    Path("clone/.git/info").mkdir(exist_ok=True)
    Path("clone/.git/info/attributes").write_text("* -text\n")
    Path("clone/glasslog.proof").unlink()
    git("clone", "checkout", "--", "*.proof")
    assert verify_offline(scene, "clone").returncode == 0


@needs_git
def test_a_mirror_whose_line_ends_git_converted_has_a_cure_that_works(scene):
    write_proof(scene, "model")
    clone_as_on_windows("site")
    for command in (
        ["verify", "model", "--publisher", LAB, "--log", "clone"],
        ["audit", "--log", "clone"],
        ["log", "mirror", "sync", "--log", "site", "clone"],
    ):
        done = run_cli(*command, "--policy", scene.policy)
        assert done.returncode == 2, command
        assert "SOURCE-07" in done.stderr, command
        assert "git clone --config core.autocrlf=false" in done.stderr
    assert read_note_file(Path("clone/checkpoint")) == Path("site/checkpoint").read_bytes()

    git(".", "clone", "--config", "core.autocrlf=false", "site", "again")
    assert glasslog.verify("model", publisher=LAB, policy=scene.policy, log="again")
    next(Path("again/tile/entries").rglob("*.p/*")).write_bytes(LFS_POINTER)
    assert "git lfs pull" in run_cli("audit", "--log", "again", "--policy", scene.policy).stderr


class SignedUrls(BaseHTTPRequestHandler):
    """Serves one file to a GET of exactly its signed URL, and redirects to that. All else is denied, as on S3."""

    def do_GET(self):
        status, body, fields = self.server.denied, b"AccessDenied", {}
        if self.path == "/download/m.safetensors":
            status, fields = 302, {"Location": self.server.signed}
        elif self.command == "GET" and self.path == self.server.signed:
            status, body = 200, self.server.content
            if "Range" in self.headers:
                first, last = map(int, self.headers["Range"].removeprefix("bytes=").split("-"))
                status, body = 206, body[first : last + 1]
        self.send_response(status)
        for name, value in {"Content-Length": len(body), **fields}.items():
            self.send_header(name, str(value))
        self.end_headers()
        if self.command == "GET":
            self.wfile.write(body)

    def do_HEAD(self):
        self.do_GET()

    def log_message(self, *_):
        pass


@pytest.mark.parametrize("denied", [403, 400])
def test_a_presigned_url_verifies_against_the_log(scene, denied):
    pytest.importorskip("fsspec")
    pytest.importorskip("aiohttp")
    file = min(save_model(Path("model"), "model").glob("*.safetensors")).rename("m.safetensors")
    scene.release(LAB, file, "m@1", fingerprint=False)
    with ThreadingHTTPServer(("127.0.0.1", 0), SignedUrls) as server:
        server.content, server.denied = file.read_bytes(), denied
        server.signed = f"/{quote('a=b')}/m.safetensors?{QUERY}"
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        address = f"http://127.0.0.1:{server.server_port}"
        try:
            assert scene.verify(address + server.signed)
            assert denied != 403 or scene.verify(f"{address}/download/m.safetensors")
            (reason,) = verify_offline(scene, address + server.signed).json["reasons"]
            assert reason["code"] == "no-proof"
            assert "Signature" not in reason["fact"]
        finally:
            server.shutdown()
