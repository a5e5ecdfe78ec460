"""Tiny real models, with and without a content root, each in several variants that share weights or files."""

import struct
from dataclasses import dataclass
from functools import cache, cached_property
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

from glasslog_lab._weights.attestation import make_model
from glasslog_lab._weights.manifest import write_manifest
from glasslog_lab._weights.model_digests import measure
from support.weights_files import Given, make_safetensors
from verdict.record import Contents

FAMILIES = ("tensors", "joblib")
VARIANTS = ("plain", "described", "renamed", "repacked")


@dataclass(frozen=True)
class Download:
    name: str
    files: dict[str, bytes]

    def write(self, parent):
        """Return a folder in `parent` with these files, which later calls reuse."""
        folder = parent / self.name
        if not folder.exists():
            folder.mkdir(parents=True)
            for name, data in self.files.items():
                (folder / name).write_bytes(data)
        return folder

    @cached_property
    def measured(self):
        with TemporaryDirectory() as parent:
            return measure(self.write(Path(parent)))

    @cached_property
    def listed(self):
        """The contents as `publish` attests them."""
        files = tuple((name, sha256(data).digest()) for name, data in sorted(self.files.items()))
        return Contents(self.name, self.measured.content_root, files)

    @cached_property
    def with_manifest(self):
        """The contents as `publish` would attest them if there were too many files to list."""
        files = sorted(make_model(self.measured).files, key=lambda file: file.name)
        manifest = sha256(write_manifest(tuple(files))).digest()
        return Contents(self.name, self.measured.content_root, manifest=manifest)


@cache
def get_download(name):
    """Return the download `FAMILY-NUMBER-VARIANT`. Each number has other weights."""
    family, number, variant = name.split("-")
    make_files = _make_tensor_files if family == "tensors" else _make_joblib_files
    return Download(name, make_files(int(number), variant))


def _make_tensor_files(number, variant):
    """All variants have the same content root. Only `plain` and `renamed` have the same files."""
    tensors = {"weight": Given("F32", (2,), struct.pack("<2f", number, 1))}
    metadata = {"format": "pt"} if variant == "repacked" else None
    name = "weights.safetensors" if variant == "renamed" else "model.safetensors"
    configuration = b'{"model_type": "other"}' if variant == "described" else b'{"model_type": "tiny"}'
    return {name: make_safetensors(tensors, metadata), "config.json": configuration}


def _make_joblib_files(number, variant):
    """All variants but `repacked` have the same files digest. Only `plain` and `renamed` have the same files."""
    name = "classifier.joblib" if variant == "renamed" else "model.joblib"
    files = {name: f"the coefficients of model {number}".encode() * 4}
    if variant == "described":
        files["README.md"] = b"A classifier."
    if variant == "repacked":
        files["vocabulary.txt"] = b"yes no"  # which unrelated models share
    return files
