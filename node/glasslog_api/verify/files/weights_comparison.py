"""Compare only a download's weights with a release, so that they may be resharded or converted (``--weights-only``)."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterator, Sequence

from glasslog_api.verify.files import difference_causes as causes
from glasslog_api.verify.files.absent_files import Download, is_named
from glasslog_api.verify.files.comparison import Comparison, Match
from glasslog_api.verify.files.tensor_comparison import explain_tensors, has_content_root, is_same_model
from glasslog_api.verify.result import Reason
from glasslog_artifacts.files.file_roles import is_document, is_training_state
from glasslog_artifacts.weights.loader_pointers import check_pointers
from glasslog_artifacts.weights.model_files import HashedFile
from glasslog_artifacts.weights.readers.tensor_layout import WEIGHTS, Owner
from glasslog_artifacts.weights.weight_variants import find_defaults, list_variants
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote

_ADAPTER_CONFIGURATION, _CONFIGURATION = "adapter_config.json", "config.json"

_COMPONENT_LISTS = ("modules.json", "model_index.json")
_TEXT_SUFFIXES = (
    ".json",
    ".jsonl",
    ".yaml",
    ".yml",
    ".toml",
    ".cfg",
    ".ini",
    ".txt",
    ".csv",
    ".tsv",
    ".html",
    ".jinja",
    ".py",
    ".sh",
    ".model",
    ".spm",
    ".tiktoken",
    ".codes",
    ".vocab",
    ".sig",
)


class WeightsComparison(Comparison):
    """The comparison of the tensors, and of the files that decide which tensors are loaded."""

    def compare(self) -> Match:
        """Every file that may hold tensors must be a released one, or hold exactly those of the content root."""
        location = self.files.location
        if self.released.root is None:
            fact = f"{self.released.title} was published without readable tensors, so there are no weights to compare"
            refuse("VERIFY-08", fact, "leave out --weights-only")
        reading = self._read(self.files.entries, {self._algorithm, "tensors"}, self._main)
        measured = reading.measured
        unchanged = {file.name for file in measured.files if self._is_attested(file, file.name)}
        weights = self._list_weights(measured.files)
        converted = [file for file in weights if file.name not in unchanged]
        has_root = has_content_root(self.released, measured, files_match=False)
        has_all = all(name in unchanged for name in filter(self._is_weights_file, self.attested))
        if not has_root and (converted or not weights or has_all or self._main in unchanged):
            if reading.error is not None and reading.error.code == "MODEL-01" and converted:
                return Match([self._explain_weights(file.name) for file in converted])
            changed = [name for name in _COMPONENT_LISTS if name in self.attested and name not in unchanged]
            if changed and has_all and not converted:
                return Match([_explain_choice(name, "file-changed") for name in changed])
            return Match(explain_tensors(location, self.released, self.proof, reading))

        data = {name for file in weights if file.name in measured.model_files for name, _ in file.beside}
        if further := [
            file for file in converted if file.name not in data and not self._is_copy(file, measured.model_files)
        ]:
            return Match([self._explain_weights(file.name) for file in further])
        if not location.is_folder:
            return Match([])
        pointers = check_pointers(location, self.files.entries, measured.model_files)
        components = pointers.targets - self.attested.keys()
        is_same = has_root or is_same_model(self.released, self.proof, measured)
        verified = measured.model_files if is_same else ()
        download = Download(
            self.version, self.attested, unchanged, components, self._main, verified, is_converted=has_root
        )
        if reasons := [*self._check_needed_weights(download), *self._check_choice_of_weights(download)]:
            return Match(reasons)
        return self._conclude(pointers, None, (), has_root=is_same)

    def _list_weights(self, files: Sequence[HashedFile]) -> list[HashedFile]:
        """Return the files that may hold tensors. That includes every released file of an unknown kind."""
        external = {name for file in files for name, _ in file.beside}
        return [
            file
            for file in files
            if file.tensors
            or file.hints.unread
            or file.name in external
            or self._is_weights_file(file.name)
            or (file.name in self.attested and not _is_without_weights(file.name))
        ]

    def _is_copy(self, file: HashedFile, model_files: Collection[str]) -> bool:
        """Return whether a file has only the verified tensors, under the names by which a loader looks for them."""
        is_nested = bool(file.metadata.get(WEIGHTS)) and any(
            variant.loader for variant in list_variants([file.name], self.version)
        )
        has_others = any(stored.owner is not Owner.MODEL for stored in file.tensors) or bool(file.hints.arrays)
        released = next(
            (variant for variant in list_variants(self.attested, self.version) if file.name in variant.files), None
        )
        replaces_other = released is not None and self._main not in (None, *released.files)
        return file.name in model_files and not (is_nested or has_others or replaces_other)

    def _explain_weights(self, name: str) -> Reason:
        state, step = "is not a released file", "do not load it; remove the file"
        if name in self.attested:
            state, step = "differs from the released file", causes.DOWNLOAD_AGAIN
        return Reason("file-added", f"{quote(name)} {state}, and may hold other tensors than were released", step, name)

    def _check_needed_weights(self, download: Download) -> Iterator[Reason]:
        for name, why in download.list_needed().items():
            if self._is_weights_file(name) and not is_named(name, self.scope.allowed_missing):
                state = "is here, but" if name in download.present else "is missing or changed, and"
                yield Reason("file-missing", f"{quote(name)} {state} {why}", causes.DOWNLOAD_AGAIN, name)

    def _check_choice_of_weights(self, download: Download) -> Iterator[Reason]:
        """Yield the configuration files that decide which tensors are loaded, unless they are as released."""
        defaults = find_defaults(list_variants({*download.present, *download.verified}, self.version))
        others = {loader for loader, variant in defaults.items() if variant.files[0] not in download.verified}
        deciding = [name for name in self.files.entries if posixpath.basename(name) == _ADAPTER_CONFIGURATION]
        if any(not folder for folder, _, _ in others):  # a base and its adapter are in one folder
            deciding.append(_ADAPTER_CONFIGURATION)
        if ("", "transformers", "") in others:  # the released configuration may point away from these weights
            deciding += [name for name in (*self.attested, *self.files.entries) if name.startswith("config.")]
        if _ADAPTER_CONFIGURATION in deciding:  # transformers takes the base from this folder only if it is configured
            deciding.append(_CONFIGURATION)
        for name in dict.fromkeys(deciding):
            if name not in download.present and (name in self.attested or name in self.files.entries):
                yield _explain_choice(name, "file-changed" if name in self.attested else "file-added")


def _is_without_weights(name: str) -> bool:
    """Return whether a released file is configuration, a tokenizer, code, a document or a trainer's record."""
    return name.endswith(_TEXT_SUFFIXES) or is_document(name) or is_training_state(posixpath.basename(name))


def _explain_choice(name: str, code: str) -> Reason:
    fact = f"{quote(name)} is not as it was released, and it decides which weights are loaded"
    return Reason(code, fact, "do not load it; restore the released file, or remove an added one", name)
