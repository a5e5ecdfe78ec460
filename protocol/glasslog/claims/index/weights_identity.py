"""Decide whether two attestations are about the same weights, whatever their kind and form (verdict.md, VD7).

The rule reads only names and digests that are in the log, so every reader gets the same result without the files. It
does not depend on the model readers, and must not change with them: that would change verdicts on old logs.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from hashlib import sha256

from glasslog.claims.index.file_listing import ALGORITHMS, NO_DOWNLOAD, Listing, LocalFiles
from glasslog.claims.index.typed_attestation import digest_of
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import TENSORS, File, Resource
from glasslog.predicates.files_digest import is_description
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin

WEIGHTS_KEY = "weights"
"""The kind of key under which a claim store finds attestations by ``Weights.keys``."""
WEIGHTS_ROOT_KEY = "weights root"
"""The same for a ``SearchingStore``, if the key is a root and not a file. Every fine-tune mentions its base's root."""
VARIANT = {"role": "variant"}
"""The annotation of an ``evidence`` entry that gives the content root of one variant."""

_VARIANT_KEY, _VARIANT_DOMAIN = "glasslogVariantV1", b"glasslog/variant/v1\0"
_KEYS_MAX = 64  # variants; each costs a search one shard of every range of the index
_FLAGS = re.ASCII | re.IGNORECASE | re.DOTALL
_WEIGHTS_FILE = re.compile(
    r".*\.(safetensors|gguf|ggml|llamafile|bin|pt|pth|ckpt|onnx|ort|h5|hdf5|keras|msgpack|ot|npy|npz|pb|tflite"
    r"|engine|plan|mlmodel|caffemodel|pdparams|pdiparams|params|nemo|mar|pkl|pickle|joblib|dill|sav|skops|ubj|cbm)",
    _FLAGS,
)
# Training state, settings and fitted preprocessors, which are saved in the same formats as weights.
_AUXILIARY = re.compile(
    r"((.*/)?(optimizer|scheduler|rng_state(_\d+)?)|(.*[/._-])?(args|scaler|vectorizer|preprocessor)|.*imatrix)\.\w+",
    _FLAGS,
)
_TEXT_MODEL = re.compile(r"(.*/)?model\.(json|txt)", _FLAGS)  # XGBoost and LightGBM
_SHARD_NUMBER = re.compile(r"-\d+-of-\d+|(?<=consolidated)\.\d\d|(?<=\.onnx)[._]data(_\d+)?\Z", _FLAGS)
_STANDARD_NAME = re.compile(r".*\.(gguf|llamafile)|(.*/)?(([a-z_]+_)?model|consolidated)([._-][^/]*)?\.\w+", _FLAGS)
# Unrelated models share such components byte for byte, as many diffusion pipelines share one text encoder.
_COMPONENT = re.compile(r"mmproj|encoder|vocoder|vae|tokenizer|safety_checker|\d_dense/", _FLAGS)


def name_variant(file: str) -> str:
    """Return the name that a file shares with the other shards, or the external data, of one copy of some weights."""
    return _SHARD_NUMBER.sub("", file)


def cite_variant(file: str, root: bytes) -> Resource:
    """Return the ``evidence`` entry that gives the content root of the variant which begins with this file."""
    return Resource(name=file, digest={TENSORS: root, _VARIANT_KEY: digest_variant(root)}, annotations=dict(VARIANT))


def digest_variant(root: bytes) -> bytes:
    """Return the digest by which a search finds a variant. The root itself would also find every fine-tune of it."""
    return sha256(_VARIANT_DOMAIN + root).digest()


def is_whole_model(variant: str) -> bool:
    """Return whether a variant's name shows that it is a model by itself, which no other file completes."""
    return _is_standard(variant) and not _COMPONENT.search(variant)


def _is_standard(variant: str) -> bool:
    return _is_weights(variant) and bool(_STANDARD_NAME.fullmatch(variant))


def _is_weights(variant: str) -> bool:
    return bool(_WEIGHTS_FILE.fullmatch(variant)) and not _AUXILIARY.fullmatch(variant)


def _select_weights_files(names: Collection[str]) -> list[str]:
    """Return the files that hold a model. Some formats have suffixes that we do not know."""
    contents = [name for name in names if not is_description(name)]
    return (
        [name for name in names if _is_weights(name_variant(name))]
        or [name for name in names if _TEXT_MODEL.fullmatch(name)]
        or [name for name in contents if not _AUXILIARY.fullmatch(name)]
        or contents
    )


@dataclass(frozen=True)
class FileView:
    """A model's files by their digests under one algorithm.

    Attributes:
        variants: The weights files by variant, the largest variant first.
        files: All files.
    """

    variants: Mapping[str, frozenset[bytes]]
    files: frozenset[bytes]

    @cached_property
    def weights_files(self) -> frozenset[bytes]:
        """The files of all variants."""
        return _join(self.variants.values())

    @cached_property
    def main(self) -> Mapping[str, frozenset[bytes]]:
        """The variants that are not components. In a repository of only a cross-encoder or a VAE, that is the model."""
        return {name: files for name, files in self.variants.items() if not _COMPONENT.search(name)} or self.variants

    def reaches(self, other: FileView) -> bool:
        """Return whether withdrawing these files withdraws the other ones too."""
        essential = _join(self.main.values())
        whole_models = [essential, *(files for name, files in self.main.items() if _is_standard(name))]
        if any(files and files <= other.files for files in whole_models):
            return True
        # The other weights may be a selection from these, such as one precision. A mere component does not count.
        return other.weights_files <= self.weights_files and not other.weights_files.isdisjoint(essential)


def _sort_by_size(files: Iterable[File]) -> list[File]:
    by_name = {file.name: file for file in files}  # of a repeated name, `verify` too reads only the last
    return sorted(by_name.values(), key=lambda file: (-file.bytes, file.name))


def _list_digests(listed: Sequence[File | Subject]) -> list[dict[str, bytes]]:
    """Return the files' digests by name, for each algorithm that any file has."""
    found = ({file.name: digest for file in listed if (digest := digest_of(file, each))} for each in ALGORITHMS)
    return list(filter(None, found))


def _list_views(listed: Sequence[File | Subject], absent: Collection[str]) -> list[FileView]:
    by_algorithm, views = _list_digests(listed), list[FileView]()
    # The names decide for all algorithms, or a lone BLAKE3 digest would turn a shared tokenizer into the weights.
    names = set(_select_weights_files({name for digests in by_algorithm for name in digests}))
    for digests in by_algorithm:
        present = {name: digest for name, digest in digests.items() if name not in absent}
        variants = defaultdict[str, frozenset[bytes]](frozenset)
        for name in filter(names.__contains__, present):
            variants[name_variant(name)] |= {present[name]}
        views.append(FileView(dict(variants), frozenset(present.values())))
    return views


def _digest_descriptions(listed: Sequence[File | Subject]) -> list[bytes]:
    """Return the roots of an attestation whose files all only describe a model; none for any other."""
    by_algorithm = _list_digests(listed)
    names = {name for digests in by_algorithm for name in digests}
    complete = () if _select_weights_files(names) else (each for each in by_algorithm if each.keys() == names)
    return [sha256(b"".join(sorted(digests.values()))).digest() for digests in complete]


@dataclass(frozen=True)
class Weights:
    """The identity of the weights in a model attestation, a pin or a download.

    Attributes:
        roots: The digests that identify them by themselves: content roots, and the digest of the list of files.
        views: Their files under each algorithm, as listed and as measured.
        listings: The files that come with them, of which an override must cover one listing; none if they are unknown.
    """

    roots: frozenset[bytes]
    views: Sequence[FileView] = ()
    listings: Sequence[Listing] = field(default=(), compare=False)

    def __hash__(self) -> int:
        """Hash the keys, so that what they find can be cached."""
        return hash(self.keys)

    @classmethod
    def of(cls, contents: Model | Pin, subjects: Sequence[Subject], local: LocalFiles = NO_DOWNLOAD) -> Weights:
        """Return the identity of an attestation's weights, or of a download of them."""
        variants = (each for each in contents.evidence if each.annotations == VARIANT and each.name not in local.absent)
        roots = {digest_of(each, TENSORS) for each in (contents.content_root, *subjects, *variants)}

        # An attestation that was written by hand may have its files only as subjects.
        listed = _sort_by_size(contents.files) or (subjects if contents.manifest is None else ())
        if contents.content_root is None:
            roots |= {digest_of(contents.manifest, "sha256"), local.manifest, *_digest_descriptions(listed)}
        views = _list_views(listed, local.absent)
        listing = Listing.of(contents, local)
        if local.measured:  # what the bytes are counts too, whatever the author has listed
            measured = listing.files.values() if contents.manifest is None else local.measured
            views += (view for view in _list_views(_sort_by_size(measured), local.absent) if view not in views)
        return cls(frozenset(filter(None, roots)), views, [listing] if listing else [])

    def as_base(self, cited: Iterable[Pin] = ()) -> Weights:
        """Return these weights as a base model, whose other files are known only from the pins of a cited commit."""
        return replace(self, listings=[listing for pin in cited if (listing := Listing.of(pin))])

    @cached_property
    def keys(self) -> frozenset[bytes]:
        """The digests by which attestations are paired for a comparison: the roots, and one file of each variant."""
        return self.roots | self.file_keys

    @cached_property
    def file_keys(self) -> frozenset[bytes]:
        """The keys that are digests of files."""
        return frozenset(min(files) for view in self.views for files in list(view.variants.values())[:_KEYS_MAX])

    @property
    def main_keys(self) -> frozenset[bytes]:
        """The keys, without those of the components that unrelated models share."""
        return self.roots | (self.keys & _join(files for view in self.views for files in view.main.values()))

    def reaches(self, other: Weights) -> bool:
        """Return whether withdrawing these weights withdraws the other ones too. A match of any digest is enough."""
        if not self.roots.isdisjoint(other.roots):
            return True
        return any(ours.reaches(theirs) for ours in self.views for theirs in other.views)

    def accepts(self, other: Weights, withdrawn: Weights) -> bool:
        """Return whether pinning these weights again also accepts the other ones, despite a withdrawal (VD8)."""
        if not (self.reaches(other) or other.reaches(self)) or not self.covers(other):
            return False
        # Accepting one variant must not admit another withdrawn one that is beside it.
        pinned = _join(view.files for view in self.views)
        if not (shared_roots := withdrawn.roots & other.roots):
            withdrawn_files = _join(view.weights_files for view in withdrawn.views)
            return all(withdrawn_files & view.files <= pinned for view in other.views)
        has_files = any(view.weights_files and view.weights_files <= pinned for view in other.views)
        return shared_roots <= self.roots or has_files

    def covers(self, other: Weights) -> bool:
        """Return whether the files beside the other weights are these. The reason may be a chat template or code."""
        approved = next(iter(self.listings), Listing())
        return not other.listings or any(map(approved.covers, other.listings))


def _join(sets: Iterable[frozenset[bytes]]) -> frozenset[bytes]:
    return frozenset[bytes]().union(*sets)
