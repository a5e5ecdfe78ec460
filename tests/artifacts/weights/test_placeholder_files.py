"""What stands where a file was not fetched is refused by name, and what cannot be read is said to be unread."""

from __future__ import annotations

import io
import tarfile
import zipfile
from pathlib import Path

import pytest

from glasslog_artifacts.weights.attestation import make_model
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.readers.dispatch import FORMATS_2
from glasslog_host.errors import OperatingError
from support.weights_files import make_given, make_npy, make_safetensors

POINTER = b"version https://git-lfs.github.com/spec/v1\noid sha256:" + b"ab" * 32 + b"\nsize 4943162336\n"
PAGE = b'\n<!DOCTYPE html>\n<html lang="de"><head><title>Gr\xc3\xbc\xc3\x9fe</title></head></html>'
ONE = {"a": make_given("U8", (3,))}


def refuse(path: Path, *, as_files: bool = False) -> str:
    with pytest.raises(OperatingError) as caught:
        measure(path, as_files=as_files)
    assert caught.value.code == "FILE-06"
    return str(caught.value)


@pytest.mark.parametrize(
    ("what", "data"),
    [
        ("git lfs pull", POINTER),
        ("git lfs pull", b"\xef\xbb\xbf" + POINTER.replace(b"\n", b"\r\n")),
        ("git annex get", b"/annex/objects/SHA256E-s3--ab.bin\n"),
        ("HTML", PAGE),
        ("HTML", PAGE.decode().encode("utf-16")),
        ("HTML", b"<html>\r\n<head><title>404 Not Found</title></head>"),
        ("XML", b'<?xml version="1.0" encoding="UTF-8"?>\n<Error><Code>AccessDenied</Code></Error>'),
        ("error message", b'{"error": "Invalid credentials in Authorization header"}'),
        ("error message", b'{"message": "Not Found", "documentation_url": "https://docs", "status": "404"}'),
        ("error message", b"Entry not found"),
    ],
)
def test_file_that_was_not_fetched_is_refused_by_what_it_is(tmp_path: Path, what: str, data: bytes) -> None:
    names = ("pytorch_model.bin", "model-00002-of-00002.safetensors", "model.joblib", "model", "config.json")
    for number, name in enumerate(names):
        folder = tmp_path / str(number)
        folder.mkdir()
        (folder / name).write_bytes(data)
        assert what in refuse(folder / name)
        (folder / "model-00001-of-00002.safetensors").write_bytes(make_safetensors(ONE))
        assert name in refuse(folder)


def test_link_of_git_annex_to_what_is_not_there(tmp_path: Path) -> None:
    (tmp_path / "model.bin").symlink_to(".git/annex/objects/Xx/Yy/MD5E-s3--ab.bin/MD5E-s3--ab.bin")
    assert "git annex get" in refuse(tmp_path)


def test_pages_and_messages_that_are_meant_are_digested(tmp_path: Path) -> None:
    files = {
        "index.html": PAGE,
        "README.md": PAGE,
        "config.json": b'{"type": "x"}',
        "errors.json": b'{"errors": []}',
        ".gitkeep": b"",
        "labels.txt": b"cat\ndog not found\n",
    }
    for name, data in files.items():
        (tmp_path / name).write_bytes(data)
    assert len(measure(tmp_path).files) == len(files)
    (tmp_path / "model.bin").write_bytes(PAGE)
    assert len(measure(tmp_path, as_files=True).files) == len(files) + 1
    (tmp_path / "model.bin").write_bytes(POINTER)
    assert "git lfs pull" in refuse(tmp_path, as_files=True)


@pytest.mark.parametrize("kind", ["zip", "npz", "tar", "tar.gz"])
def test_archive_of_what_was_not_fetched_is_refused(tmp_path: Path, kind: str) -> None:
    path = tmp_path / f"model.{kind}"
    members = {"a.npy": make_npy(ONE["a"]), "sub/b.npy": POINTER}
    if kind in {"zip", "npz"}:
        with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as packed:
            for name, data in members.items():
                packed.writestr(name, data)
    else:
        with tarfile.open(path, "w:gz" if kind.endswith("gz") else "w") as archive:
            for name, data in members.items():
                entry = tarfile.TarInfo(name)
                entry.size = len(data)
                archive.addfile(entry, io.BytesIO(data))
    assert f"model.{kind}/sub/b.npy" in refuse(path)


def test_empty_weights_are_refused(tmp_path: Path) -> None:
    (tmp_path / "config.json").write_text("{}")
    for name in ("m.safetensors", "m.bin", "m.onnx", "m.pkl"):
        path = tmp_path / name
        path.touch()
        for place in (path, tmp_path):
            with pytest.raises(OperatingError, match=r"is empty\. Next: download it again"):
                measure(place)
        path.unlink()


@pytest.mark.parametrize(
    ("names", "what"),
    [
        (["variables/variables.index", "saved_model.pb"], "saved_model.pb is a TensorFlow SavedModel"),
        (["d/0", "_CHECKPOINT_METADATA"], "an Orbax checkpoint"),
        (["config.json", "model.joblib"], "model.joblib is a pickle"),
        (["weights.xyz"], "no file is of a format"),
    ],
)
def test_unread_is_not_zero(tmp_path: Path, names: list[str], what: str) -> None:
    for name in names:
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_bytes(b"\x80\x04")
    model = make_model(measure(tmp_path))
    assert (model.tensors, model.parameters, len(model.files)) == (None, None, len(names))
    assert what in FORMATS_2.describe_unread(names)
