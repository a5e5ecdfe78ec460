"""A pinned base: a public model cited by repository, commit and content root, without an attestation (Q13)."""

from __future__ import annotations

import re
from typing import NamedTuple

from glasslog.predicates.values import TENSORS, Resource

_GIT_COMMIT = "gitCommit"
_PURL = re.compile(r"pkg:huggingface/((?:[\w.-]{1,96}/)?[\w.-]{1,96})@([0-9a-f]{40})", re.ASCII)


class PinnedBase(NamedTuple):
    """A base model cited by Hugging Face ``repository``, hexadecimal ``commit`` and content ``root``."""

    repository: str
    commit: str
    root: bytes

    @property
    def purl(self) -> str:
        """The base model's package URL."""
        return f"pkg:huggingface/{self.repository}@{self.commit}"

    def __str__(self) -> str:
        """Return the repository and the abbreviated commit."""
        return f"{self.repository}@{self.commit[:12]}"


def pin_base(repository: str, commit: str, root: bytes) -> Resource:
    """Return the reference to a pinned base, for ``TrainingRun.parent`` or ``Model.base_model``.

    Raises:
        ValueError: ``repository`` is not ORG/NAME, or ``commit`` is not a full commit hash.
    """
    purl = PinnedBase(repository, commit, root).purl
    if not _PURL.fullmatch(purl):
        raise ValueError(f"{repository}@{commit} is not a Hugging Face repository with a full commit hash")
    return Resource(name=repository, uri=purl, digest={TENSORS: root, _GIT_COMMIT: bytes.fromhex(commit)})


def read_pin(resource: Resource | None) -> PinnedBase | None:
    """Return the base model that a reference pins; None unless it has a content root and consistent commit hashes."""
    if resource is None or resource.uri is None or resource.digest is None:
        return None
    found, root = _PURL.fullmatch(resource.uri), resource.digest.get(TENSORS)
    if found is None or not isinstance(root, bytes) or resource.digest.get(_GIT_COMMIT) != bytes.fromhex(found[2]):
        return None
    return PinnedBase(found[1], found[2], root)
