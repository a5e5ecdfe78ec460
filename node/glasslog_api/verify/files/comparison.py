"""The scope and result of a comparison with a release, and the steps that all kinds of comparison share."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property

from glasslog.bundle.model_proof import ModelProof
from glasslog.claims.index.file_listing import find_binding
from glasslog.predicates.field_types import File
from glasslog_api.arguments import OneOrMany, list_values
from glasslog_api.verify.files import difference_causes as causes
from glasslog_api.verify.files.model_files import ModelFiles, Reading, find_main
from glasslog_api.verify.result import Reason
from glasslog_api.verify.search.evidence import Attested
from glasslog_artifacts.files.file_roles import is_document
from glasslog_artifacts.model_layout import SIGNATURE_NAME
from glasslog_artifacts.weights.hashing.file_digests import Digest
from glasslog_artifacts.weights.loader_pointers import Pointers
from glasslog_artifacts.weights.loader_references import LoaderReference
from glasslog_artifacts.weights.model_files import HashedFile
from glasslog_artifacts.weights.reading_versions import ReadingVersion
from glasslog_artifacts.weights.weight_variants import is_weights_file
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote

_SIGNATURE_BYTES_MAX = 16 << 20
_SIGNATURE_TYPE = "application/vnd.dev.sigstore.bundle"


@dataclass(frozen=True, slots=True)
class Scope:
    """How much of a release the caller wants compared. The default is every file."""

    weights_only: bool = False
    is_partial: bool = False
    allowed_missing: tuple[str, ...] = ()

    @classmethod
    def parse(cls, allow_missing: OneOrMany | None, *, weights_only: bool, partial: bool) -> Scope:
        """Return the scope of these options; raises OperatingError VERIFY-06 for an empty pattern."""
        patterns = list_values(allow_missing)
        if "" in patterns:
            refuse("VERIFY-06", "--allow-missing is empty", "give a file's name or a pattern, such as 'tokenizer*'")
        return cls(weights_only, partial or bool(patterns), tuple(patterns))


@dataclass(frozen=True, slots=True)
class Match:
    """The result of comparing a download with a release. It is accepted if there are no ``differences``.

    Attributes:
        differences: What is changed, added or missing.
        files: How many files match; None if only the tensors were compared.
        absent: The released files that are not here and may be absent.
        has_root: Whether the weights here are those that the release's content root and lineage are about.
        notes: What the verdict does not cover.
        references: What the files make a loader fetch from outside the model's folder.
        beside: The further files that were verified with a single file, such as its other shards.
    """

    differences: Sequence[Reason]
    files: int | None = None
    absent: tuple[str, ...] = ()
    has_root: bool = True
    notes: tuple[str, ...] = ()
    references: tuple[LoaderReference, ...] = ()
    beside: tuple[str, ...] = ()


def note_uncovered(sentence: str) -> str:
    """Return the note for something that a model's files name, and that was not verified."""
    return f"{sentence}. This verdict does not cover that."


@dataclass(frozen=True)
class Comparison:
    """A download, a release or a pin, and the files that it lists; none if only an absent manifest has them.

    ``version`` is the attestation's reading version. It decides which tensors and which file names are weights.
    """

    files: ModelFiles
    released: Attested
    proof: ModelProof | None
    scope: Scope
    listed: Mapping[str, File]
    version: ReadingVersion

    @cached_property
    def attested(self) -> dict[str, File]:
        """The released files, by the names under which they are expected here."""
        entries, location = self.files.entries, self.files.location
        if not location.is_folder and len(self.listed) == 1:  # a single file may be renamed
            return dict(zip(entries, self.listed.values(), strict=True))
        return {
            self._spellings[name]
            if name in self._spellings and (is_document(name) or causes.opens_as(location, name, self._spellings[name]))
            else name: file
            for name, file in self.listed.items()
        }

    @cached_property
    def _spellings(self) -> dict[str, str]:
        entries = self.files.entries.keys()
        return causes.pair_spellings(sorted(self.listed.keys() - entries), sorted(entries - self.listed.keys()))

    @property
    def _main(self) -> str | None:
        return find_main(self.released.contents)

    @cached_property
    def _algorithm(self) -> Digest:
        return find_binding(self.listed.values())

    def _read(self, names: Collection[str], digests: Collection[Digest], main: str | None) -> Reading:
        return self.files.read(names, digests, main, self.version)

    def _is_weights_file(self, name: str) -> bool:
        return is_weights_file(name, self.version)

    def _is_attested(self, file: HashedFile, name: str) -> bool:
        return name in self.attested and file.digest[self._algorithm] == self.attested[name].digest.get(self._algorithm)

    @cached_property
    def _has_signature(self) -> bool:
        """Whether the folder has an OpenSSF signature outside the release. It may cover the proof, so it came later."""
        entry = self.files.entries.get(SIGNATURE_NAME)
        if entry is None or entry.problem is not None or SIGNATURE_NAME in self.listed:
            return False
        with suppress(OperatingError, ValueError, RecursionError, TypeError, KeyError):
            bundle = json.loads(self.files.location.read_file(SIGNATURE_NAME, _SIGNATURE_BYTES_MAX) or b"")
            return str(bundle["mediaType"]).startswith(_SIGNATURE_TYPE)
        return False

    def _explain_digest(self, name: str) -> Reason:
        fact = f"{quote(name)} was changed: its {self._algorithm} digest is not the published one"
        return Reason("file-changed", fact, causes.DOWNLOAD_AGAIN, name)

    def _conclude(self, pointers: Pointers, count: int | None, absent: Sequence[str], *, has_root: bool) -> Match:
        kind = self.released.KIND
        step = f"do not load it; ask for a {kind} of a model whose configuration names only its own files"
        problems = [Reason("unverified-pointer", problem.fact, step, problem.file) for problem in pointers.problems]
        followed = {reference.sentence for reference in pointers.references}
        notes = [note_uncovered(sentence) for sentence in pointers.outward if sentence not in followed]
        if self._has_signature and count is not None:
            notes.append(
                f"{SIGNATURE_NAME} is an OpenSSF signature that is not part of the {kind}, and was not checked."
            )
        if not has_root:
            main = "another variant" if self._main is None else f"its file {quote(self._main)}"
            about = (
                "content root, training run and evaluations" if kind == "release" else "content root and fingerprint"
            )
            notes.append(f"The {kind}'s {about} are about {main}, which was not verified.")
        return Match(problems, count, tuple(absent), has_root, tuple(notes), tuple(pointers.references))
