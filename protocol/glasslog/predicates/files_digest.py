"""Identify a model that has no content root, such as a joblib file or a SavedModel, by its files (verdict.md, VD1).

The *files digest* is computed from an attestation's subjects and is never logged, so it also identifies the models that
earlier releases attested. Readers use it wherever they would use the content root.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from hashlib import sha256

from glasslog.predicates.base import Predicate, Subject
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import Model

_DOMAIN = b"glasslog/model-files/v1"

# Files that describe a model. They are left out so that a new model card does not make withdrawn weights look new.
# Other JSON and text files stay in, because XGBoost and LightGBM store their models in them.
_DESCRIPTION = re.compile(
    r"(readme|licen[cs]e|notice|copying)(\.[a-z]+)?"
    r"|.*\.(md|rst|pdf|png|jpe?g|gif|svg|webp)"
    r"|(generation_)?config\.json|mlmodel|(conda|python_env)\.yaml|requirements\.txt|\.git(attributes|ignore)",
    re.ASCII | re.IGNORECASE | re.DOTALL,
)


def is_description(name: str) -> bool:
    """Return whether a file only describes a model, such as its card, its licence or its configuration."""
    return _DESCRIPTION.fullmatch(name.rpartition("/")[2]) is not None


def list_weight_files(subjects: Sequence[Subject]) -> list[bytes]:
    """Return the sorted SHA-256 digests of the files that may hold the weights; none if there is a content root."""
    if any(TENSORS in subject.digest for subject in subjects):
        return []
    every, weights = set[bytes](), set[bytes]()
    for subject in subjects:
        digest = subject.digest.get("sha256")
        if isinstance(digest, bytes):
            every.add(digest)
            if not is_description(subject.name):
                weights.add(digest)
    return sorted(weights or every)


def digest_files(subjects: Sequence[Subject]) -> bytes | None:
    """Return the files digest of a model or release with these subjects; None if it has a content root or no file.

    For a single weights file it is that file's SHA-256, which users can compute and search for.
    """
    digests = list_weight_files(subjects)
    if len(digests) > 1:
        return sha256(_DOMAIN + b"".join(digests)).digest()
    return digests[0] if digests else None


def find_files_digest(predicate: Predicate | None, subjects: Sequence[Subject]) -> bytes | None:
    """Return an attestation's files digest; None unless it is a model or release without a root of version 2."""
    return digest_files(list_identifying_files(predicate, subjects))


def list_identifying_files(predicate: Predicate | None, subjects: Sequence[Subject]) -> Sequence[Subject]:
    """Return the subjects of which an attestation's files digest is made; none if it has no files digest.

    A model with a ``reading`` and only its own root had no root under version 2. Earlier attestations know those
    weights by their files digest, so it has that identity as well (K23).
    """
    if predicate is None or predicate.NAME not in ("model", "release"):
        return ()
    files = [subject for subject in subjects if TENSORS not in subject.digest]
    has_later_root = isinstance(predicate, Model) and None not in (predicate.reading, predicate.content_root)
    return files if len(subjects) - len(files) <= int(has_later_root) else ()
