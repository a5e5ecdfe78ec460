"""The oracle's rule for the same weights (VD7), written from the specification.

It leaves out the limit of 64 variants that give keys, which no generated model comes near.
"""

import re
from collections import defaultdict
from dataclasses import dataclass
from functools import cache
from hashlib import sha256

_DESCRIPTIVE = re.compile(
    r"(readme|license|licence|notice|copying)(\.[a-z]+)?"
    r"|.*\.(md|rst|pdf|png|jpg|jpeg|gif|svg|webp)"
    r"|config\.json|generation_config\.json|mlmodel|conda\.yaml|python_env\.yaml|requirements\.txt"
    r"|\.gitattributes|\.gitignore",
    re.IGNORECASE,
)
_EXTENSION = re.compile(
    r"safetensors|gguf|ggml|llamafile|bin|pt|pth|ckpt|onnx|ort|h5|hdf5|keras|msgpack|ot|npy|npz|pb|tflite|engine|plan"
    r"|mlmodel|caffemodel|pdparams|pdiparams|params|nemo|mar|pkl|pickle|joblib|dill|sav|skops|ubj|cbm"
)
_AUXILIARY = re.compile(
    r"optimizer|scheduler|rng_state(_?\d+)?|.*imatrix|(.*[._-])?(args|scaler|vectorizer|preprocessor)"
)
_STANDARD_STEM = re.compile(r"(consolidated|([a-z_]+_)?model)([._-].*)?")
_COMPONENT_WORDS = ("mmproj", "encoder", "vocoder", "vae", "tokenizer", "safety_checker")


def is_descriptive(name):
    """Return whether a file only describes a model (VD1)."""
    return bool(_DESCRIPTIVE.fullmatch(name.rpartition("/")[2]))


def _name_variant(name):
    """Step 3."""
    name = re.sub(r"-\d+-of-\d+", "", name.lower())
    name = re.sub(r"consolidated\.\d+", "consolidated", name)
    return re.sub(r"\.onnx[._]data(_?\d+)?$", ".onnx", name)


def _split(variant):
    stem, _, extension = variant.rpartition("/")[2].rpartition(".")
    return stem, extension


def _has_weights_name(variant):
    """Step 4."""
    stem, extension = _split(variant)
    return bool(stem and _EXTENSION.fullmatch(extension)) and not _AUXILIARY.fullmatch(stem)


def _is_component(variant):
    """Step 5."""
    return any(word in variant for word in _COMPONENT_WORDS) or bool(re.search(r"\d_dense/", variant))


def _is_standard(variant):
    """Step 6."""
    stem, extension = _split(variant)
    is_standard = extension in ("gguf", "llamafile") or bool(_STANDARD_STEM.fullmatch(stem))
    return _has_weights_name(variant) and is_standard


@dataclass(frozen=True)
class Digests:
    """`files` are all files' digests under one algorithm, and `variants` those of the weights files by variant."""

    files: set
    variants: dict

    def _select(self, is_wanted=lambda _name: True):
        return {digest for name, digests in self.variants.items() if is_wanted(name) for digest in digests}

    @property
    def weights_files(self):
        return self._select()

    @property
    def components(self):
        return set() if all(map(_is_component, self.variants)) else set(filter(_is_component, self.variants))

    def reach(self, other):
        ours, theirs, components = self.weights_files, other.weights_files, self.components
        whole = [digests for name, digests in self.variants.items() if _is_standard(name) and name not in components]
        distinctive = self._select(lambda name: name not in components)
        if ours and any(digests <= other.files for digests in (*whole, distinctive)):
            return True
        return theirs <= ours and bool(theirs & distinctive)


@dataclass(frozen=True)
class Weights:
    """`by_algorithm` has the `Digests` of the files under each algorithm."""

    roots: set
    by_algorithm: tuple = ()

    @property
    def keys(self):
        return self.roots | {min(digests) for each in self.by_algorithm for digests in each.variants.values()}

    @property
    def files(self):
        return {digest for each in self.by_algorithm for digest in each.files}

    @property
    def weights_files(self):
        return {digest for each in self.by_algorithm for digest in each.weights_files}

    def join(self, other):
        return Weights(self.roots | other.roots, (*self.by_algorithm, *other.by_algorithm))

    def reach(self, other):
        """Return whether these weights, as A, reach the other ones, as B."""
        if not self.keys & other.keys:
            return False
        has_files = any(ours.reach(theirs) for ours in self.by_algorithm for theirs in other.by_algorithm)
        return bool(self.roots & other.roots) or has_files


def list_digests(contents):
    """Return each listed file's SHA-256 and BLAKE3 by its name. It may have no BLAKE3."""
    return {name: (digest, dict(contents.blake3).get(name)) for name, digest in contents.files}


def is_bound_by_blake3(contents):
    return all(blake3 for _, blake3 in list_digests(contents).values())


def differ(one, other):
    """Return whether two files differ in a digest that both have."""
    return any(ours and theirs and ours != theirs for ours, theirs in zip(one, other, strict=True))


def confirms(one, other):
    """Return whether some contents have all files of the others, also by the digest that binds those (VD1)."""
    ours, binding = list_digests(one), int(is_bound_by_blake3(other))
    return all(
        name in ours and not differ(ours[name], digests) and ours[name][binding]
        for name, digests in list_digests(other).items()
    )


def covers(pin, other):
    """Return whether a pin has the files of another body (VD8)."""
    ours, theirs = pin.contents, other.contents
    if ours.manifest or theirs.manifest:
        return ours.manifest == theirs.manifest
    lacking = {name for name, _ in ours.files} - {name for name, _ in theirs.files}
    is_same_commit = getattr(pin, "commit", None) is not None and pin.commit == getattr(other, "commit", None)
    return confirms(ours, theirs) and (is_same_commit or not lacking)


def weigh_root(root):
    """Return weights of which only the content root is known."""
    return Weights({root})


@cache
def weigh(contents):
    """Return the roots, files and variants of a `record.Contents`."""
    roots = {contents.root or contents.manifest, *(root for _, root in contents.variants)} - {None}
    files = list_digests(contents)
    named = [name for name in files if _has_weights_name(_name_variant(name))]
    as_text = [name for name in files if _split(name.lower()) in (("model", "json"), ("model", "txt"))]
    others = [name for name in files if not is_descriptive(name)]
    unknown = [name for name in others if not _AUXILIARY.fullmatch(_split(name.lower())[0])]
    weights_names, by_algorithm = named or as_text or unknown or others, []
    for algorithm in range(2):
        digests = {name: both[algorithm] for name, both in files.items() if both[algorithm]}
        variants = defaultdict(set)
        for name in filter(digests.get, weights_names):
            variants[_name_variant(name)].add(digests[name])
        if digests and len(digests) == len(files) and not weights_names and contents.root is None:
            roots.add(sha256(b"".join(sorted(digests.values()))).digest())
        by_algorithm.append(Digests(set(digests.values()), dict(variants)))
    return Weights(roots, tuple(by_algorithm))
