"""Cite the attestation of a base model that the user or the base's proof file names (Q6, PB10).

No author is ever chosen by digest, because anybody can attest any weights.
"""

from __future__ import annotations

import os
from typing import NoReturn, cast

from glasslog.claims.index.logged_releases import LoggedRelease, pair_release
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.errors import ProtocolError
from glasslog.predicates.base import Predicate, Subject
from glasslog.predicates.field_types import TENSORS, Resource
from glasslog.predicates.files_digest import digest_files
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog_api.attest.attestation_lookup import is_id
from glasslog_api.attest.publisher_references import find_by_id, list_copies, list_places
from glasslog_api.publish.own_entries import OwnEntries
from glasslog_api.publish.provenance import Provenance
from glasslog_api.verify.search.proof_file import read_proof
from glasslog_artifacts.files.locations import Location, resolve
from glasslog_artifacts.model_layout import is_metadata
from glasslog_artifacts.weights.model_digests import measure
from glasslog_host.errors import OperatingError, refuse
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.indexed_claims import open_author_claims, open_claims
from glasslog_reader.searching.log_entry import Entry

_INDEX_DIGITS_MAX = 19


def find_attested_base(base: str | None, own: OwnEntries) -> Claim[Model] | None:
    """Return the model attestation that ``base`` names; None if it is a location of weights that have a content root.

    Raises:
        OperatingError: PUBLISH-01, there is no such attestation that counts; as ``find_by_id``.
    """
    if base is not None and os.path.lexists(base):
        return _find_proved_files(resolve(base), own)
    if base is None or not (is_log_index(base) or is_id(base)):
        return None
    model = find_logged_model(base, own)
    if model is None:
        step = "give the base's weights, or the id or log index of its model attestation"
        refuse("PUBLISH-01", f"{base} is neither a file nor a logged attestation of a model", step)
    return model


def is_log_index(word: str) -> bool:
    """Return whether a text is a decimal number that can be a log index."""
    return word.isascii() and word.isdigit() and len(word) <= _INDEX_DIGITS_MAX


def find_logged_model(word: str, own: OwnEntries) -> Claim[Model] | None:
    """Return the model attestation with this log index or id; None if there is none.

    Raises:
        OperatingError: PUBLISH-01, it is of another type or no longer counts; CLIENT-03, there is no log;
            ATTEST-06, several authors have logged the id.
    """
    lookup = require_log(own)
    if is_log_index(word):
        entry = lookup.entry(int(word)) if int(word) < lookup.size else None
    else:
        entry = _find_definite(bytes.fromhex(word), own)
    claims = open_claims(lookup).with_publishers
    cited = None if entry is None else claims.at(entry.index)
    if cited is None or cited.predicate is None:
        return None
    if not isinstance(cited.predicate, Model):
        _refuse_other_type(word, cited, lookup)
    model = cast("Claim[Model]", cited)
    if model.weights is None:
        return None
    if claims.is_retracted(model):
        fact = f"{model.author} disowned the attestation at log index {model.index}, or withdrew it as an error"
        refuse("PUBLISH-01", fact, "cite another one, or give the model's weights instead")
    return model


def _find_definite(identifier: bytes, own: OwnEntries) -> Entry | None:
    """Return the user's own entry of an id, or else its only author's. Any of several may be a copy (V17)."""
    lookup = require_log(own)
    for entry in own.find([identifier]):
        if entry.id == identifier:
            return entry
    copies = list_copies(lookup, identifier)
    if len({entry.author for entry in copies}) > 1:
        fact = f"several authors have logged attestation {identifier.hex()}: {list_places(copies)}"
        refuse("ATTEST-06", fact, "give the log index of the one that you mean")
    return find_by_id(lookup, identifier, own.publisher)


def _refuse_other_type(word: str, cited: Claim[Predicate], lookup: Lookup) -> NoReturn:
    """Refuse an attestation in place of a model's. `publish` and `verify` print the log index of the release."""
    step = "give the model's weights, or the id or log index of its model attestation"
    entry = lookup.entry(cited.index)
    if entry is not None and (released := _read_release(entry, lookup)) is not None:
        step = f"give {released.model.index}, the log index of its model attestation"
    refuse("PUBLISH-01", f"{word} is an attestation of type {cited.predicate.NAME}, and not of a model", step)


def _read_release(entry: Entry, lookup: Lookup) -> LoggedRelease | None:
    if not isinstance(entry.predicate, Release):
        return None
    claims = open_author_claims(lookup, entry.author_key, [entry])
    return pair_release(claims, cast("Claim[Release]", claims.read(entry.index)))


def _find_proved_files(location: Location, own: OwnEntries) -> Claim[Model] | None:
    """Return the attestation that the proof file of a base without a content root names, if these are its files."""
    try:
        released = None if own.lookup is None else read_proved(location, own.lookup)
    except OperatingError, ProtocolError:
        return None  # `ParentResolver.add_proof` says why
    if released is None or released.root is not None:
        return None
    measured = measure(location, skip=is_metadata, digests=["sha256"], as_files=True)
    subjects = [Subject(file.name, dict(file.digest)) for file in measured.files]
    if digest_files(subjects) != released.model.weights:
        fact = f"the files of the base {location} are not those of {released.title}, which its proof file names"
        refuse("PUBLISH-07", fact, "download the base again, or give --base the log index of its model attestation")
    return released.model


def read_proved(location: Location, lookup: Lookup) -> LoggedRelease | None:
    """Compare the proof's release with the log that is being published to, which needs no second trust policy."""
    proof = read_proof(location, None)
    if proof is None:
        return None
    release_type = Release.type_uri().encode()
    for bundle in proof.bundles:
        entry = lookup.entry(bundle.index) if release_type in bundle.entry and bundle.index < lookup.size else None
        if entry is None or (entry.leaf, entry.id) != (bundle.entry, proof.release):
            continue
        if not isinstance(entry.predicate, Release):
            continue
        claims = open_author_claims(lookup, entry.author_key, [entry])
        released = pair_release(claims, cast("Claim[Release]", claims.read(entry.index)))
        if released is None:
            continue
        if claims.is_retracted(released.model):
            refuse("PUBLISH-07", f"{released.author} disowned {released.title}, or withdrew it as an error")
        return released
    raise OperatingError("PUBLISH-07", f"its release is not in {lookup.origin}")


def check_base(reference: Resource | None, base: Claim[Model], weights: bytes | None) -> Resource:
    """Return the reference to which to add an attestation, for the base of a model with the content root ``weights``.

    Raises:
        OperatingError: PUBLISH-07, ``base`` is about other weights; PUBLISH-01, it is about the model itself.
    """
    attested = base.digest(TENSORS)
    if digest_of(reference, TENSORS) not in (None, *base.digests(TENSORS)):
        fact = f"the attestation at log index {base.index} is not about the weights that the model was made from"
        refuse("PUBLISH-07", fact, "cite the attestation of those weights")
    if attested is not None and attested == weights:
        refuse("PUBLISH-01", f"the attestation at log index {base.index} is about this model", "leave out --base")
    return reference or Resource(digest={} if attested is None else {TENSORS: attested})


def choose_id(model: Claim[Model], author: str) -> bytes:
    """Return the id by which an author cites a model attestation: of another publisher's, that of its envelope."""
    return model.id if model.envelope is None or model.author == author else model.envelope


def describe_citation(provenance: Provenance, base: Claim[Model]) -> str:
    """Return the note that tells the user whose attestation is cited for the base of an uncited provenance."""
    note = f"The base is cited as attested by {base.author} at log index {base.index}."
    is_known = provenance.base_reference is not None
    return note if is_known else f"{note} Without its tensors, the derivation is published as self-reported."


def require_log(own: OwnEntries) -> Lookup:
    """Return the log, or raise OperatingError CLIENT-03 if the command has none."""
    return own.lookup or refuse("CLIENT-03", "the base's attestation cannot be looked up without a node", "add --node")
