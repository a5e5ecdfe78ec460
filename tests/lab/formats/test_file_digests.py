"""Imports that are compared with a folder: by digest alone, with Windows paths, and with nothing to compare."""

from __future__ import annotations

import json
from hashlib import sha256, sha512
from pathlib import Path

import pytest

from glasslog_host.errors import OperatingError
from glasslog_lab.formats.autodetect import ImportOptions, import_data
from glasslog_lab.formats.import_result import Imported
from glasslog_lab.formats.sigstore import TrustedSigners

CONTENT = b"a,b\n1,2\n"
SHA256 = {"alg": "SHA-256", "content": sha256(CONTENT).hexdigest()}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "data").mkdir()
    (tmp_path / "data/rows.csv").write_bytes(CONTENT)
    (tmp_path / "README.md").write_text("other content")
    return tmp_path


def load(document: dict[str, object], folder: Path | None) -> Imported:
    return import_data(json.dumps(document).encode(), "document", ImportOptions(trust=TrustedSigners(), folder=folder))


def bom(kind: str, **fields: object) -> dict[str, object]:
    return {"bomFormat": "CycloneDX", "specVersion": "1.6", "components": [{"type": kind, "name": "m", **fields}]}


def croissant(path: str) -> dict[str, object]:
    file = {"@type": "cr:FileObject", "@id": "f", "contentUrl": path, "sha256": SHA256["content"]}
    return {
        "@context": {
            "@vocab": "https://schema.org/",
            "sc": "https://schema.org/",
            "cr": "http://mlcommons.org/croissant/",
        },
        "@type": "sc:Dataset",
        "name": "d",
        "conformsTo": "http://mlcommons.org/croissant/1.0",
        "distribution": [file],
    }


@pytest.mark.parametrize("kind", ["machine-learning-model", "data"])
def test_component_with_only_a_digest_is_found_in_the_folder(folder: Path, kind: str) -> None:
    imported = load(bom(kind, hashes=[{"alg": "SHA-512", "content": sha512(CONTENT).hexdigest()}]), folder)
    (file,) = (imported.models or imported.datasets)[0].files
    assert (file.name, file.size, file.is_rehashed, imported.notes) == ("data/rows.csv", len(CONTENT), True, ())


def test_digest_that_no_file_has_is_reported(folder: Path) -> None:
    other = {"alg": "SHA-512", "content": sha512(b"other").hexdigest()}
    imported = load(bom("machine-learning-model", hashes=[SHA256, other]), folder)
    assert imported.models[0].files == ()
    assert "no file in the folder has its digest" in imported.notes[0]


def test_bill_of_software_alone_says_that_it_has_no_model() -> None:
    assert "no model and no dataset" in load(bom("library"), None).notes[0]


def test_windows_paths_are_read(folder: Path) -> None:
    assert load(croissant("data\\rows.csv"), folder).datasets[0].files[0].is_rehashed
    files = [{"type": "file", "name": "data\\rows.csv", "hashes": [SHA256]}]
    assert load(bom("data", components=files), folder).datasets[0].files[0].is_rehashed


@pytest.mark.parametrize("path", ["..\\rows.csv", "data\\..\\..\\rows.csv", "C:\\data\\rows.csv", "\\\\host\\rows.csv"])
def test_windows_paths_stay_inside_the_folder(folder: Path, path: str) -> None:
    with pytest.raises(OperatingError, match="IMPORT-11"):
        load(croissant(path), folder)
