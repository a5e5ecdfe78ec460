"""Define the format-independent result of an import: extracted facts, source document and verification level.

A document is *declared* by default, *enclosed* if its signature verifies only under a key that it embeds, *signed* if
it verifies under a trusted key, and *rehashed* if the files that it names were also hashed locally. Nothing else counts
as verified (specs/protocol/formats.md, M3).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from hashlib import sha256
from typing import Any

from glasslog.encoding.statement import Statement
from glasslog_lab.strict_json import Json

WEAK_CLAIMS = "digests in it are MD5 or shorter: claims that name nothing; hash the files and attest those"
Digests = Mapping[str, str]  # algorithm name to lowercase hex digest of the correct length


class Checked(StrEnum):
    """The verification level of an import, weakest first."""

    DECLARED = "declared"
    ENCLOSED = "enclosed-key"
    SIGNED = "signed"
    REHASHED = "rehashed"


@dataclass(frozen=True, slots=True)
class Signing:
    """The result of verifying a document's signatures: level, signers and what remains unverified."""

    checked: Checked = Checked.DECLARED
    signers: tuple[str, ...] = ()  # key fingerprints
    identities: tuple[str, ...] = ()
    unchecked: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Original:
    """An imported document's exact bytes, stored by digest outside the log."""

    digest: bytes
    media_type: str
    data: bytes
    name: str

    @classmethod
    def of(cls, data: bytes, media_type: str, name: str) -> Original:
        """Wrap a document's bytes and compute their SHA-256."""
        return cls(sha256(data).digest(), media_type, data, name)


@dataclass(frozen=True, slots=True, kw_only=True)
class FileFact:
    """A file named in a document; ``is_rehashed`` is set if a local copy matched its digests."""

    name: str
    digests: Digests = field(default_factory=dict[str, str])
    size: int | None = None
    uri: str | None = None
    is_rehashed: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Reference:
    """A reference to a model, dataset or other artifact by name, URI or digest."""

    name: str | None = None
    uri: str | None = None
    digests: Digests = field(default_factory=dict[str, str])


@dataclass(frozen=True, slots=True, kw_only=True)
class ModelFacts:
    """Model metadata extracted from a document."""

    name: str
    version: str | None = None
    description: str | None = None
    license: str | None = None
    architecture: str | None = None
    base_models: tuple[Reference, ...] = ()
    base_model_relation: str | None = None
    datasets: tuple[Reference, ...] = ()
    files: tuple[FileFact, ...] = ()
    digests: Digests = field(default_factory=dict[str, str])


@dataclass(frozen=True, slots=True, kw_only=True)
class DatasetFacts:
    """Dataset metadata extracted from a document."""

    name: str
    version: str | None = None
    description: str | None = None
    license: str | None = None
    uri: str | None = None
    files: tuple[FileFact, ...] = ()
    digests: Digests = field(default_factory=dict[str, str])
    derived_from: tuple[Reference, ...] = ()
    languages: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class RunFacts:
    """Metadata of a training run, build or pipeline stage, with RFC 3339 times.

    ``internal`` describes the environment: tags, arguments, paths, host names and user names.
    """

    name: str
    build_type: str
    parameters: Mapping[str, Json] = field(default_factory=dict[str, Json])
    internal: Mapping[str, Json] = field(default_factory=dict[str, Json])
    dependencies: tuple[Reference, ...] = ()
    outputs: tuple[Reference, ...] = ()
    builder: str | None = None
    invocation: str | None = None
    started: str | None = None
    finished: str | None = None
    metrics: Mapping[str, str] = field(default_factory=dict[str, str])


@dataclass(frozen=True, slots=True, kw_only=True)
class EvaluationFacts:
    """An evaluation result extracted from a document; ``value`` is a decimal without exponent."""

    model: Reference
    metric: str
    value: str
    dataset: Reference
    task: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Imported:
    """Everything extracted from one document; ``unchecked`` lists what is unverified, ``notes`` what was ignored.

    Certificate ``identities`` may name people, so they are shown to the user but never published (V4).
    """

    format: str
    checked: Checked = Checked.DECLARED
    evidence: tuple[Original, ...]
    models: tuple[ModelFacts, ...] = ()
    datasets: tuple[DatasetFacts, ...] = ()
    runs: tuple[RunFacts, ...] = ()
    evaluations: tuple[EvaluationFacts, ...] = ()
    subjects: tuple[Reference, ...] = ()  # subjects of a third-party in-toto statement
    statements: tuple[Statement, ...] = ()
    signers: tuple[str, ...] = ()  # key fingerprints
    identities: tuple[str, ...] = ()
    unchecked: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()

    def verdict(self) -> str:
        """Describe the verification level in words."""
        if self.checked is Checked.REHASHED:
            return "signed by a key you gave, and every file hashed here"
        if self.checked is Checked.SIGNED:
            return "signed by a key you gave; the files it names were not hashed here"
        if self.checked is Checked.ENCLOSED:
            return "consistent with a key that it brings itself; whose key that is was not checked"
        return "declared, unverified"


def combine(parts: Sequence[Imported], evidence: Original) -> Imported:
    """Merge the imports of a multi-document file; the result has the weakest verification level among them."""
    order, formats = list(Checked), {part.format for part in parts}

    def join(name: str) -> tuple[Any, ...]:
        return tuple(item for part in parts for item in getattr(part, name))

    facts = ("models", "datasets", "runs", "evaluations", "subjects", "statements")
    labels = ("signers", "identities", "unchecked", "notes")  # deduplicated
    return Imported(
        format=formats.pop() if len(formats) == 1 else "several",
        evidence=(evidence,),
        checked=min((part.checked for part in parts), key=order.index),
        **{name: join(name) for name in facts},
        **{name: tuple(dict.fromkeys(join(name))) for name in labels},
    )
