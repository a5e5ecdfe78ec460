"""Tiny real models, with and without a content root, each in several forms that share weights or files."""

import struct
from dataclasses import dataclass
from functools import cache, cached_property
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

from glasslog.predicates.field_types import TENSORS
from glasslog_artifacts.weights.attestation import make_model
from glasslog_artifacts.weights.manifest import write_manifest
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.variant_roots import cite_variants
from support.weights_files import Given, gguf_pair, gguf_text, make_gguf, make_safetensors
from verdict.record import Contents

FAMILIES = ("tensors", "joblib")
VARIANTS = ("plain", "described", "renamed", "repacked")
_GGUF_STRING = 8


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
                (folder / name).parent.mkdir(exist_ok=True)
                (folder / name).write_bytes(data)
        return folder

    def select(self, names):
        """Return the download that has only these files."""
        positions = "".join(str(position) for position, name in enumerate(sorted(self.files)) if name in names)
        return get_download(f"{self.name}+{positions}")

    @property
    def main(self):
        """The file that `--main` names if there are several models that are not a pipeline: the largest."""
        models = [name for name in self.files if name.endswith((".gguf", ".safetensors"))]
        is_ambiguous = len(models) > 1 and "model_index.json" not in self.files
        return max(models, key=lambda name: len(self.files[name])) if is_ambiguous else None

    @cached_property
    def measured(self):
        with TemporaryDirectory() as parent:
            return measure(self.write(Path(parent)), main=self.main)

    @cached_property
    def _variants(self):
        return tuple((cited.name, cited.digest[TENSORS]) for cited in cite_variants(self.measured))

    @cached_property
    def listed(self):
        """The contents as `publish` attests them."""
        files = tuple((name, sha256(data).digest()) for name, data in sorted(self.files.items()))
        blake3 = tuple(sorted((file.name, file.blake3) for file in self.measured.files))
        return Contents(self.name, self.measured.content_root, files, variants=self._variants, blake3=blake3)

    @cached_property
    def with_manifest(self):
        """The contents as `publish` would attest them if there were too many files to list."""
        files = sorted(make_model(self.measured).files, key=lambda file: file.name)
        manifest = sha256(write_manifest(tuple(files))).digest()
        return Contents(self.name, self.measured.content_root, manifest=manifest, variants=self._variants)


@cache
def get_download(name):
    """Return the download `FAMILY-NUMBER-VARIANT`. Each number has other weights. `+02` keeps only files 0 and 2."""
    whole, _, positions = name.partition("+")
    family, number, variant = whole.split("-")
    files = sorted(_FILE_MAKERS[family](int(number), variant).items())
    return Download(name, dict([files[int(position)] for position in positions] or files))


def _make_tensors(number, part=1, length=2):
    """Return tensors that no other number or part has."""
    return {"weight": Given("F32", (length,), struct.pack(f"<{length}f", number, *[part] * (length - 1)))}


def _make_tensor_files(number, variant):
    """All variants have the same content root. Only `plain` and `renamed` have the same files."""
    metadata = {"format": "pt"} if variant == "repacked" else None
    name = "weights.safetensors" if variant == "renamed" else "model.safetensors"
    configuration = b'{"model_type": "other"}' if variant == "described" else b'{"model_type": "tiny"}'
    return {name: make_safetensors(_make_tensors(number), metadata), "config.json": configuration}


def _make_joblib_files(number, variant):
    """All variants but `repacked` have the same files digest. Only `plain` and `renamed` have the same files."""
    name = "classifier.joblib" if variant == "renamed" else "model.joblib"
    files = {name: f"the coefficients of model {number}".encode() * 4}
    if variant == "described":
        files["README.md"] = b"A classifier."
    if variant == "repacked":
        files["vocabulary.txt"] = b"yes no"  # which unrelated models share
    return files


def _make_gguf_files(number, variant):
    """Each variant has two of three quantizations, or only one. `repacked` has the same tensors in other files."""
    bits = {"plain": (8, 4), "described": (4,), "renamed": (4, 2), "repacked": (8, 4)}[variant]
    pairs = [gguf_pair("general.name", _GGUF_STRING, gguf_text("repacked"))] if variant == "repacked" else []
    stem = "other" if variant == "renamed" else "tiny"
    files = {f"{stem}.Q{each}_0.gguf": make_gguf(_make_tensors(number, each, 8 * each), pairs) for each in bits}
    return files | {"README.md": b"Quantized."}


def _make_pipeline_files(number, variant):
    """All pipelines share one component. `described` and `renamed` have a second precision, beside or instead."""
    metadata = {"format": "pt"} if variant == "repacked" else None
    index = b'{"_class_name": "Tiny", "unet": ["diffusers", "Net"], "vae": ["diffusers", "Coder"]}'
    files = {"model_index.json": index, "vae/diffusion_pytorch_model.safetensors": make_safetensors(_make_tensors(-1))}
    if variant != "renamed":
        files["unet/diffusion_pytorch_model.safetensors"] = make_safetensors(_make_tensors(number, 32, 16), metadata)
    if variant in ("described", "renamed"):
        files["unet/diffusion_pytorch_model.fp16.safetensors"] = make_safetensors(_make_tensors(number, 16, 8))
    return files


def _make_assembly_files(number, variant):
    """A pipeline whose VAE is, byte for byte, the download `tensors-VARIANT-plain`."""
    component = _make_tensor_files(int(variant), "plain")["model.safetensors"]
    return _make_pipeline_files(number, "plain") | {"vae/diffusion_pytorch_model.safetensors": component}


_FILE_MAKERS = {
    "tensors": _make_tensor_files,
    "joblib": _make_joblib_files,
    "gguf": _make_gguf_files,
    "pipeline": _make_pipeline_files,
    "assembly": _make_assembly_files,
}
