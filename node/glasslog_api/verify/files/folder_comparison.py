"""Compare a folder with a release, file by file.

The rules for absent files are imported only if a file is absent, so a complete download does not depend on them.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from glasslog.bundle.model_proof import PROOF_BYTES_MAX, PROOF_HEADS
from glasslog.claims.index.typed_attestation import digest_of
from glasslog_api.verify.files import difference_causes as causes
from glasslog_api.verify.files.comparison import Comparison, Match
from glasslog_api.verify.files.model_files import ALL_DIGESTS, Reading, digest_manifest
from glasslog_api.verify.files.tensor_comparison import explain_tensors, has_content_root, is_same_model
from glasslog_api.verify.result import Reason
from glasslog_artifacts.model_layout import SIGNATURE_NAME
from glasslog_artifacts.weights.loader_pointers import check_pointers
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.shell_commands import quote_word
from glasslog_host.text_files import quote

_OPTIONS_SHOWN = 8
_LIKE_A_FILE = re.compile(r"\.(?:json|jinja|model|txt|safetensors|bin|py)|_file")  # loaders search a folder's listing


class FolderComparison(Comparison):
    """The comparison of a folder, or of a release that is a single file."""

    def compare(self) -> Match:
        """Compare every file that is here, and check that those which are absent may be."""
        if not self.listed:
            return self._compare_manifest()
        if (subfolder := self._explain_subfolder()) is not None:
            return Match([subfolder])
        entries, attested = self.files.entries, self.attested
        reasons, absent = list(self._compare_listing()), sorted(attested.keys() - entries.keys())
        present = (attested.keys() & entries.keys()) - {reason.file for reason in reasons}
        orphans = self._list_orphans(present) if absent else set[str]()
        reading = self._read(present - orphans, {self._algorithm, "tensors"}, self._main)
        hashed = (*reading.measured.files, *self._read(orphans, {self._algorithm}, None).measured.files)
        reasons += [self._explain_digest(file.name) for file in hashed if not self._is_attested(file, file.name)]
        if reasons:
            missing = [self._explain_missing(name) for name in self._list_missing(absent, present)]
            found = [*self._explain_other_weights(reading, present), *reasons, *filter(None, missing)]
            return Match(sorted(found, key=lambda reason: (reason.code != "other-model", reason.file is None)))

        has_all_weights = not any(map(self._is_weights_file, absent))
        has_root = has_content_root(self.released, reading.measured, files_match=has_all_weights)
        model_files = reading.measured.model_files
        pointers = check_pointers(self.files.location, present, model_files if self.released.root else ())
        is_same = bool(absent) and is_same_model(self.released, self.proof, reading.measured)
        verified = model_files if is_same else ()
        if absent and (reasons := self._check_absent(absent, present, pointers.targets, verified)):
            return Match(reasons)
        # The lineage is about the content root, so that must be the root of these files unless its own are absent.
        if not has_root and (self._main in present - orphans or has_all_weights):
            return Match(explain_tensors(self.files.location, self.released, self.proof, reading))
        return self._conclude(pointers, len(present), absent, has_root=has_root or is_same)

    def _explain_subfolder(self) -> Reason | None:
        """Return the reason if the files here have the names and sizes of those in one subfolder of the release."""
        entries = self.files.entries
        if not entries or entries.keys() <= self.attested.keys():
            return None
        for folder in sorted({name.rpartition("/")[0] for name in self.listed} - {""}):
            released = (self.listed.get(f"{folder}/{name}") for name in entries)
            if all(file and file.bytes == entry.size for file, entry in zip(released, entries.values(), strict=True)):
                fact = f"this looks like only the subfolder {quote(folder)} of {self.released.title}"
                return Reason("file-missing", fact, "verify the folder above it with --partial, or one weights file")
        return None

    def _compare_listing(self) -> Iterator[Reason]:
        """Yield the files that were added, and those that cannot be the released ones by their kind or size."""
        location = self.files.location
        misspelled = {stored: name for name, stored in self._spellings.items() if name in self.attested}
        for name, entry in self.files.entries.items():
            if name in misspelled:
                yield causes.explain_spelling(location, misspelled[name], name)
            elif name in self.attested:
                yield from filter(None, [causes.explain_difference(location, entry, self.attested[name])])
            elif not (name == SIGNATURE_NAME and self._has_signature) and not self._is_proof_of_only_file(name):
                yield self._explain_added(name)
        yield from self._check_empty_folders()

    def _is_proof_of_only_file(self, name: str) -> bool:
        """Return whether a file is the ``FILE.proof`` that ``publish`` writes beside a model that is a single file."""
        if [name] == [f"{file}.proof" for file in self.attested] and self.files.entries[name].problem is None:
            with suppress(OperatingError):
                return (self.files.location.read_file(name, PROOF_BYTES_MAX) or b"").startswith(PROOF_HEADS)
        return False

    def _explain_added(self, name: str) -> Reason:
        problem = self.files.entries[name].problem
        is_linked_folder = any(released.startswith(f"{name}/") for released in self.attested) if problem else False
        if problem is not None and problem.code == causes.LINK_CODE and is_linked_folder:
            return Reason(causes.LINK_CODE, problem.fact, problem.next_step, name)
        return causes.explain_added(name, self.released.KIND)

    def _check_empty_folders(self) -> Iterator[Reason]:
        for name in filter(_LIKE_A_FILE.search, self.files.list_empty_folders()):
            fact = f"the empty folder {quote(name)} was added, and a loader may mistake it for a file"
            yield Reason("file-added", fact, "remove the folder, and verify again", name)

    def _list_orphans(self, present: Collection[str]) -> set[str]:
        from glasslog_api.verify.files.absent_files import Download

        return Download(self.version, self.attested, present).list_orphans()

    def _list_missing(self, absent: Sequence[str], present: Collection[str]) -> list[str]:
        """Return the absent files to mention beside other differences."""
        from glasslog_api.verify.files.absent_files import Download, is_named

        needed = Download(self.version, self.attested, {*present, *self.files.entries}).list_needed()
        unnamed = (name for name in absent if not is_named(name, self.scope.allowed_missing))
        return [name for name in unnamed if name in needed or not self.scope.is_partial]

    def _explain_missing(self, name: str) -> Reason | None:
        """Return None if another reason covers it: the file has another spelling, or is behind a linked folder."""
        top = self.files.entries.get(name.partition("/")[0])
        if name in self._spellings or (top is not None and top.problem is not None):
            return None
        return Reason("file-missing", f"{quote(name)} is missing", causes.DOWNLOAD_AGAIN, name)

    def _explain_other_weights(self, reading: Reading, present: Collection[str]) -> list[Reason]:
        """Say how the tensors of a refused download differ, unless its weights files are as they were released."""
        location, hashed = self.files.location, {file.name: file for file in reading.measured.files}
        weights = (name for name in self.files.entries if self._is_weights_file(name) or not location.is_folder)
        if all(name in hashed and self._is_attested(hashed[name], name) for name in weights):
            return []
        is_read = reading.measured.content_root is not None and self._main in (None, *present)
        with suppress(OperatingError):
            reading = reading if is_read else Reading(self.files.read_weights(self.released))
            if not has_content_root(self.released, reading.measured, files_match=False):
                found = explain_tensors(location, self.released, self.proof, reading)
                return [reason for reason in found if is_read or reason.code == "other-model"]
        return []

    def _check_absent(
        self, absent: Sequence[str], present: Collection[str], targets: Collection[str], verified: Collection[str]
    ) -> list[Reason]:
        """Return the reasons for absent files, given that all the others match."""
        from glasslog_api.verify.files.absent_files import Download, is_named

        download = Download(self.version, self.attested, present, targets, self._main, verified)
        needed = download.list_needed()
        has_weights = any(map(self._is_weights_file, download.present)) or not any(map(self._is_weights_file, absent))
        if has_weights and download.present:
            needed = {name: why for name, why in needed.items() if not is_named(name, self.scope.allowed_missing)}
        elif not download.present:
            needed = dict.fromkeys(absent, f"no file of the {self.released.KIND} is here")
        count = len(download.present)
        matching = "the file that is present matches" if count == 1 else f"the {count:,} files that are present match"
        if not needed:
            step = f"{matching}; add --partial to accept this download"
        elif has_weights and count:
            named = [f"--allow-missing {quote_word(name)}" for name in sorted(needed)]
            options = " ".join(named) if len(named) <= _OPTIONS_SHOWN else "--allow-missing PATTERN"
            step = f"{matching}; download the missing ones, or if you do not load them, add {options}"
        else:
            step = "do not load it; download the model's weights"
        if self.scope.is_partial:
            return [
                Reason("file-missing", f"{quote(name)} is missing, and {why}", step, name)
                for name, why in needed.items()
            ]
        return [Reason("file-missing", f"{quote(name)} is missing", step, name) for name in absent]

    def _compare_manifest(self) -> Match:
        """Compare the files by their manifest's digest. The log has nothing else for a model with very many files."""
        model, entries = self.released.contents, self.files.entries
        if model.manifest is None:
            fact = f"the attestation of {self.released.title} lists no files"
            refuse("VERIFY-08", fact, "compare its tensors alone with --weights-only")
        self.files.check_links()
        choices = [set(entries), *([entries.keys() - {SIGNATURE_NAME}] if self._has_signature else [])]
        for names in choices if entries and not any(entry.problem for entry in entries.values()) else ():
            reading = self._read(names, ALL_DIGESTS, self._main)
            if digest_manifest(reading.measured) != digest_of(model.manifest, "sha256"):
                continue
            if not has_content_root(self.released, reading.measured, files_match=True):
                return Match(explain_tensors(self.files.location, self.released, self.proof, reading))
            pointers = check_pointers(self.files.location, names, reading.measured.model_files)
            match = self._conclude(pointers, len(names), (), has_root=True)
            return replace(match, differences=[*match.differences, *self._check_empty_folders()])
        if self.released.KIND == "pin":
            fact = f"the files are not exactly those of {self.released.title}, whose pin has only their list's digest"
            step = "download all of its files again, or ask for a pin that --include limits to fewer files"
            return (
                refuse("VERIFY-08", fact, step)
                if self.scope.is_partial
                else Match([Reason("files-differ", fact, step)])
            )
        if self.scope.is_partial:
            fact = f"the list of the files of {self.released.title} is only in its proof file"
            refuse("VERIFY-08", fact, "get its glasslog.proof, and name it with --proof")
        fact = f"a file was changed, added or removed: the list of files is not that of {self.released.title}"
        return Match([Reason("files-differ", fact, "do not load it; with its glasslog.proof, verify names the file")])
