"""Cite the attestation of a base model that the user names. No author is ever chosen by digest (Q6, PB10)."""

from __future__ import annotations

import os
from dataclasses import replace

from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.predicates.model import Model
from glasslog_api.attest.attestation_lookup import is_id
from glasslog_api.attest.publisher_references import add_id, find_by_id
from glasslog_api.logged_releases import is_retracted, list_subject_digests, read_digest, select
from glasslog_api.publish.lineage_discovery import Provenance
from glasslog_api.publish.plan import OwnEntries, ReleasePlan
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.text_files import quote
from glasslog_reader._lookup import Entry, Lookup

_INDEX_DIGITS_MAX = 19


def find_attested_base(base: str | None, own: OwnEntries) -> Entry | None:
    """Return the model attestation that ``base`` names by id or log index; None if it is a location of weights.

    Raises:
        OperatingError: PUBLISH-01, there is no such attestation that counts; as ``find_by_id``.
    """
    is_index = base is not None and base.isascii() and base.isdigit() and len(base) <= _INDEX_DIGITS_MAX
    if base is None or not (is_index or is_id(base)) or os.path.lexists(base):
        return None
    lookup = _require_log(own)
    if is_index:
        entry = lookup.entry(int(base)) if int(base) < lookup.size else None
    else:
        entry = find_by_id(lookup, bytes.fromhex(base), own.publisher)
    if entry is None or not any(select([entry], Model)) or not list_subject_digests(entry, TENSORS):
        step = "give the base's weights, or the id or log index of its model attestation"
        refuse("PUBLISH-01", f"{base} is neither a file nor a logged attestation of a model's tensors", step)
    if is_retracted(entry, OwnEntries(entry.author, lookup).with_withdrawals([entry])):
        fact = f"{entry.author} disowned the attestation at log index {entry.index}, or withdrew it as an error"
        refuse("PUBLISH-01", fact, "cite another one, or give the base's weights with --base")
    return entry


def cite_base(provenance: Provenance, entry: Entry | None, author: str | None, plan: ReleasePlan) -> Provenance:
    """Return the provenance with its base cited by id: that of ``entry``, or of ``author``'s attestation of it.

    Raises:
        OperatingError: PUBLISH-01, the author has not attested the base; PUBLISH-07, ``entry`` is about other weights.
    """
    reference, own = provenance.base_reference, plan.own
    root = read_digest(reference, TENSORS)
    if author is not None:
        if entry is not None:
            refuse("PUBLISH-01", "--base already names an attestation", "leave out --base-publisher")
        if root is None:
            refuse("PUBLISH-01", "--base-publisher is given, but the model has no known base", "add --base")
        entry = _find_by_author(OwnEntries(author, _require_log(own)), root)
    if entry is None:
        return provenance
    attested = list_subject_digests(entry, TENSORS)[0]
    if root not in (None, attested):
        fact = f"the attestation at log index {entry.index} is not about the weights that the model was made from"
        refuse("PUBLISH-07", fact, "cite the attestation of those weights")
    if attested == plan.measured.content_root:
        refuse("PUBLISH-01", f"the attestation at log index {entry.index} is about this model", "leave out --base")
    checked = "" if root else " Without its weights, the derivation is published as self-reported."
    plan.on_note(f"The base is cited as attested by {entry.author} at log index {entry.index}.{checked}")
    identifier = entry.id if entry.envelope is None or entry.author == own.author else entry.envelope
    return replace(provenance, base_reference=add_id(reference or Resource(digest={TENSORS: attested}), identifier))


def _find_by_author(other: OwnEntries, root: bytes) -> Entry:
    """Return an author's first attestation of the weights that still counts, so that a rerun cites the same one."""
    entries = other.with_withdrawals(other.find([root], [Model]))
    for entry, _ in select(entries, Model):
        if list_subject_digests(entry, TENSORS)[:1] == [root] and not is_retracted(entry, entries):
            return entry
    step = f"see who has with `glasslog log search {root.hex()}`, or leave out --base-publisher"
    raise OperatingError("PUBLISH-01", f"{quote(other.author)} has not attested the base model", step)


def _require_log(own: OwnEntries) -> Lookup:
    return own.lookup or refuse("CLIENT-03", "the base's attestation cannot be looked up without a node", "add --node")
