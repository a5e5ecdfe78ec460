"""Group a release's weights files into variants, by name alone, because an absent file has nothing else.

Only well-known names make a variant that another one can replace. Any other weights file may be a part of the model,
such as a classification head, which a loader would silently initialise at random.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property

from glasslog_artifacts.file_names import split_suffix
from glasslog_artifacts.files.file_roles import is_training_state
from glasslog_artifacts.weights.reading_versions import ReadingVersion, newest_version

NATIVE, OTHER = "native", "other"  # the families that transformers, PEFT or diffusers load; unknown names
MODEL = "model"

_INDEX = re.compile(r"(?P<stem>.*)\.(?P<suffix>\w+)\.index(?P<variant>\.[\w-]+)?\.json", re.DOTALL)
_NUMBER = re.compile(r"-\d+-of-\d+|(?<=consolidated)\.\d\d")
_COMPANION = re.compile(
    r"(?<=\.onnx)[._]data(?:_\d+)?\Z|(?<=\.mlpackage)/.*|(?<=\.safetensors)\.safetensors\Z", re.DOTALL
)
_NATIVE = re.compile(
    r"(?P<stem>(?:pytorch_|diffusion_pytorch_|adapter_)?model)(?P<variant>\.[\w-]+)?\.(?P<suffix>safetensors|bin)"
)
_LOADED_BY = {
    ("model", "safetensors"): "transformers",
    ("pytorch_model", "bin"): "transformers",
    ("adapter_model", "safetensors"): "peft",
    ("adapter_model", "bin"): "peft",
    ("diffusion_pytorch_model", "safetensors"): "diffusers",
    ("diffusion_pytorch_model", "bin"): "diffusers",
}
_GGUF_PART = re.compile(r"mmproj|(?<![a-z])(?:lora|adapter|vae|encoder|decoder|vocoder)(?![a-z])")
_QUANTIZATION = re.compile(r"(?:\A|[._-])(?:(?:ud-)?[it]?q\d\w*|b?fp?(?:16|32)|mxfp4\w*)(?![a-z0-9])")
_PRECISION = re.compile(r"[._-](?:b?fp?\d+|q?u?int\d|q\d|bnb4|quant|o[1-4]\Z|\d+bits?).*", re.DOTALL)


@dataclass(frozen=True)
class Variant:
    """The files of one copy of some weights: one file, or shards with their index, or a graph with its data.

    ``name`` is the file's name without shard numbers, and ``folder`` is empty or ends with a slash.
    """

    folder: str
    name: str
    is_sharded: bool
    files: tuple[str, ...]
    version: ReadingVersion

    @cached_property
    def data_files(self) -> tuple[str, ...]:
        """The files without the shard index, which a download of all JSON files brings along."""
        return tuple(name for name in self.files if not _INDEX.fullmatch(name))

    @cached_property
    def loader(self) -> tuple[str, str, str] | None:
        """The folder, library and ``variant=`` argument with which this file is a default; None if it never is."""
        found = _NATIVE.fullmatch(self.name)
        library = found and _LOADED_BY.get((found["stem"], found["suffix"]))
        return (self.folder, library, found["variant"] or "") if found and library else None

    @property
    def precedence(self) -> tuple[bool, bool]:
        """The order in which a loader tries its defaults: safetensors first, and a single file before shards."""
        return not self.name.endswith(".safetensors"), self.is_sharded

    @cached_property
    def family(self) -> str:
        """``NATIVE``, the format of an export, or ``OTHER``."""
        if self.loader is not None:
            return NATIVE
        found = self.version.export_names.fullmatch(self.name)
        return OTHER if found is None else found["suffix"] or found["framework"] or re.split(r"[._]", self.name)[0]

    @property
    def is_auxiliary(self) -> bool:
        """Whether the name says that this is only a part of a model, such as a GGUF projector."""
        return self.family == "gguf" and _GGUF_PART.search(self.name.lower()) is not None

    @cached_property
    def part(self) -> str:
        """What the weights are for. Variants of one family replace each other only if this is the same."""
        if self.loader is not None:
            return "adapter" if self.loader[1] == "peft" else MODEL
        stem = self.name.rpartition(".")[0].lower()
        if self.family in ("gguf", "llamafile"):
            return _QUANTIZATION.sub("", stem)
        return _PRECISION.sub("", stem) if self.family in ("onnx", "ort", "tflite", "openvino") else MODEL


def is_weights_file(name: str, version: ReadingVersion | None = None) -> bool:
    """Return whether a file's name suggests that it holds weights, or is a shard index.

    The default is the newest reading version. For the files of a logged attestation, pass that attestation's version.
    """
    version = version or newest_version()
    whole = _name_whole(name)
    last, suffix = split_suffix(whole)
    if not suffix or is_training_state(last):
        return False
    return version.may_be_weights(whole, version.formats) or version.export_names.fullmatch(last) is not None


def list_variants(names: Iterable[str], version: ReadingVersion) -> list[Variant]:
    """Return the variants among some files."""
    groups: dict[tuple[str, bool], list[str]] = {}
    for name in sorted(name for name in names if is_weights_file(name, version)):
        is_sharded = bool(_INDEX.fullmatch(name) or _NUMBER.search(name))
        groups.setdefault((_name_whole(name), is_sharded), []).append(name)
    variants: list[Variant] = []
    for (whole, is_sharded), files in groups.items():
        folder, slash, name = whole.rpartition("/")
        variants.append(Variant(folder + slash, name, is_sharded, tuple(files), version))
    return variants


def find_defaults(variants: Iterable[Variant]) -> dict[tuple[str, str, str], Variant]:
    """Return the variant that each loader opens unless it is told otherwise, by ``Variant.loader``."""
    defaults: dict[tuple[str, str, str], Variant] = {}
    for variant in sorted(variants, key=lambda variant: variant.precedence):
        if variant.loader is not None:
            defaults.setdefault(variant.loader, variant)
    return defaults


def _name_whole(name: str) -> str:
    """Return the name that all files of one variant share."""
    if (index := _INDEX.fullmatch(name)) is not None:
        return f"{index['stem']}{index['variant'] or ''}.{index['suffix']}"
    whole = _COMPANION.sub("", _NUMBER.sub("", name))
    return re.sub(r"(openvino_\w+)\.xml\Z", r"\1.bin", whole)
