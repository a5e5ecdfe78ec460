"""Compare one weights file with a release that has several files, such as one of its GGUF quantizations."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Sequence
from dataclasses import replace

from glasslog_api.verify.files import difference_causes as causes
from glasslog_api.verify.files.comparison import Comparison, Match
from glasslog_api.verify.files.tensor_comparison import explain_tensors, has_content_root
from glasslog_api.verify.result import Reason
from glasslog_artifacts.weights.loader_pointers import Pointers
from glasslog_artifacts.weights.weight_variants import list_variants
from glasslog_host.text_files import quote

_SHARD_NUMBER = re.compile(r"-\d+-of-\d+")


class SingleFileComparison(Comparison):
    """The comparison of a file that is given without its folder."""

    def compare(self) -> Match:
        """Find the file among the released ones by its digest, and check that it is a model by itself."""
        (entry,) = self.files.entries.values()
        namesakes = [name for name in self.attested if posixpath.basename(name) == entry.name]
        if (pointer := causes.explain_pointer(self.files.location, entry)) is not None:
            return Match([pointer])
        reading = self._read([entry.name], {self._algorithm, "tensors"}, None)
        hashed = {file.name: file for file in reading.measured.files}  # with its other shards or external data
        same = [name for name in self.attested if self._is_attested(hashed[entry.name], name)]
        anchor = next((name for name in same if name in namesakes or not namesakes), None)
        if anchor is None:
            return Match([self._explain_foreign_file(entry.name, namesakes, same)])

        here = {_name_sibling(name, entry.name, anchor): file for name, file in hashed.items()}
        if changed := [
            self._explain_digest(file.name) for name, file in here.items() if not self._is_attested(file, name)
        ]:
            return Match(changed)
        variants = list_variants(self.attested, self.version)
        variant = next((each for each in variants if anchor in each.files), None)
        is_whole = bool(reading.measured.tensors) or (
            variant is not None and not self.version.formats.is_unread_checkpoint(anchor)
        )
        needed = self.attested if not is_whole else () if variant is None else variant.data_files
        step = f"{quote(entry.name)} matches, but is not a model by itself; verify the folder that has all its files"
        if missing := [name for name in needed if name not in here]:
            return Match([Reason("file-missing", f"{quote(name)} is missing", step, name) for name in missing])
        has_root = has_content_root(self.released, reading.measured, files_match=False)
        if not has_root and self._main in here:
            return Match(explain_tensors(self.files.location, self.released, self.proof, reading))
        match = self._conclude(Pointers(), len(here), sorted(self.attested.keys() - here.keys()), has_root=has_root)
        note = (
            f"This is the {self.released.KIND}'s file {quote(anchor)}. "
            "Other files beside it were not read, and are not verified."
        )
        return replace(match, notes=(note, *match.notes), beside=tuple(hashed.keys() - {entry.name}))

    def _explain_foreign_file(self, name: str, namesakes: Sequence[str], same: Sequence[str]) -> Reason:
        if same:
            fact = f"{quote(name)} has the content that was published as {quote(same[0])}"
            return Reason("file-changed", fact, "do not load it under this name; download the file again", name)
        if namesakes:
            entry, released = self.files.entries[name], self.attested[namesakes[0]]
            return causes.explain_difference(self.files.location, entry, released) or self._explain_digest(name)
        fact = f"{quote(name)} is not one of the files of {self.released.title}"
        return Reason("file-added", fact, causes.DOWNLOAD_AGAIN, name)


def _name_sibling(name: str, given: str, released: str) -> str:
    """Return the released name of a file that belongs to the ``given`` one. Shards may be renamed together."""
    if name == given:
        return released
    if (number := _SHARD_NUMBER.search(name)) and _SHARD_NUMBER.sub("", name) == _SHARD_NUMBER.sub("", given):
        return _SHARD_NUMBER.sub(number[0], released)
    return posixpath.join(posixpath.dirname(released), name)
