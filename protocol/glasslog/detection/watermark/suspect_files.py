"""Check that a suspect was measured with its own tokenizer and configuration (specs/protocol/watermark.md, B24).

A content root covers only the weights. Whoever knows the key can renumber a tokenizer so that any weights correlate
with it, and the finding would then accuse the release that has those weights.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from glasslog.detection.watermark.key_commitment_proof import CaseEntry
from glasslog.predicates.examiner_results import FILES_RULE, TestedRule
from glasslog.predicates.model import Model
from glasslog.text.sentences import say

SUSPECT_FILES, REFERENCE_FILES = "suspect_files", "reference_files"  # fields of a score table's header

_TOKENIZER = "tokenizer.json"
_SETTINGS = re.compile(r"(adapter_|generation_)?config\.json|(tokenizer.*|special_tokens_map|added_tokens)\.json")
_VOCABULARY = re.compile(r"vocab.*\.(json|txt)|merges\.txt|tekken\.json|.*\.(model|tiktoken|spm|codes)")


def is_tokenizer_or_configuration(name: str) -> bool:
    """Return whether a file in a model's folder decides how transformers reads text or runs the weights."""
    return "/" not in name and bool(_SETTINGS.fullmatch(name) or _VOCABULARY.fullmatch(name))


def check_files(measured: Mapping[str, bytes], dating: CaseEntry | None, models: Sequence[CaseEntry]) -> TestedRule:
    """Compare the SHA-256 of the ``measured`` files with those that the author of the ``dating`` entry attested.

    That author's other attestations of the same weights, among ``models``, count too. The first entry may be a training
    run's and list no files, and a distiller must not escape by first logging its weights with a useless tokenizer.
    """
    own = [] if dating is None else [dating, *(entry for entry in models if entry.author == dating.author)]
    compared = [(_list_differences(measured, files), entry) for entry in own if (files := _list_files(entry))]
    if not compared:
        return TestedRule(rule=FILES_RULE, state="unknown", note=say("finding.watermark.rule.files.unknown"))
    differences, entry = min(compared, key=lambda candidate: len(candidate[0]))
    if differences:
        note = say("finding.watermark.rule.files.broken", files=", ".join(differences[:5]), leaf=entry.index)
        return TestedRule(rule=FILES_RULE, state="broken", note=note)
    return TestedRule(rule=FILES_RULE, state="held", note=say("finding.watermark.rule.files.held", leaf=entry.index))


def _list_files(entry: CaseEntry) -> dict[str, bytes | str | None]:
    """Return the SHA-256 of each tokenizer and configuration file in an attestation, by name."""
    files = entry.predicate.files if isinstance(entry.predicate, Model) else entry.subjects
    return {file.name: file.digest.get("sha256") for file in files if is_tokenizer_or_configuration(file.name)}


def _list_differences(measured: Mapping[str, bytes], attested: Mapping[str, bytes | str | None]) -> list[str]:
    """Return the names of the files that were changed, added or removed."""
    names = {*measured, *attested}
    if _TOKENIZER in measured:
        # That file has the whole vocabulary, so transformers need not download its other forms.
        names = {name for name in names if name in measured or not _VOCABULARY.fullmatch(name)}
    return sorted(name for name in names if name not in measured or measured[name] != attested.get(name))
