"""Find the releases or pins in the log that a download may be."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

from glasslog.claims.index.file_listing import find_binding
from glasslog.claims.index.logged_pins import LoggedPin, list_observations
from glasslog.claims.index.logged_releases import LoggedRelease, list_releases, list_version
from glasslog.claims.index.typed_attestation import digest_of
from glasslog.encoding.statement import ENVELOPE_TYPE
from glasslog.errors import ProtocolError
from glasslog.light.proof_files import verify_proof_file
from glasslog.predicates.field_types import STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.release import Release
from glasslog_api.arguments import StrPath
from glasslog_api.verify.files.model_files import ModelFiles
from glasslog_api.verify.result import REFUSED, UNDETERMINED, Reason, VerificationError, reject
from glasslog_api.verify.rules.publishers import explain_rejections, is_by, name_author
from glasslog_api.verify.rules.requirements import Requirements
from glasslog_api.verify.search.evidence import Attested, Evidence
from glasslog_api.verify.search.log_search import LogSearch
from glasslog_api.verify.search.proof_file import locate_proof, read_proof, read_signed_checkpoint
from glasslog_host.errors import ForkedError, refuse
from glasslog_host.text_files import quote
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.log_entry import Entry, is_publisher, select
from glasslog_reader.seen_log import SeenLog

_FILES_SEARCHED = 32  # each costs a shard of every range of the index


class DownloadSearch(LogSearch):
    """The search for one download. A proof file only helps to find its release and to name differing files."""

    def __init__(self, lookup: Lookup, files: ModelFiles, proof: StrPath | None) -> None:
        self._files, self._has_read_again = files, False
        self._keys = files.identify()
        # Objections are remembered by the files, because one to a superseded release does not concern its weights.
        super().__init__(lookup, self._keys.identity)
        try:
            self._proof = read_proof(files.location, proof)
        except ProtocolError as error:
            self._notes.append(f"The proof file was ignored: {error.fact}.")
        self._proof_path = locate_proof(files.location) if proof is None else proof
        self._proved = [] if self._proof is None else [self._proof.release]

    def list_digests(self) -> list[bytes]:
        """Return the download's content roots, and the digests of its largest files."""
        return [*filter(None, self._keys.roots), *self._keys.digests]

    def add_sha256(self) -> bool:
        """Search by SHA-256 too from now on. Return False if this search already did."""
        if self._keys.has_sha256:
            return False
        listed = (file for evidence in self.found for each in evidence.candidates for file in each.contents.files)
        self._keys = self._files.add_sha256(self._keys, listed)
        self._found.clear()
        return True

    def measure_sha256(self, accepted: Attested, evidence: Evidence, seen: SeenLog) -> bool:
        """Read the files again if they were compared by BLAKE3, and another attestation that matters binds by SHA-256.

        The SHA-256 digests in the accepted attestation are only its author's claim. False ones could hide a conflict,
        a disagreement or a withdrawal. No search finds such a withdrawal, so the size of a file has to suggest it.
        """
        measured = self._files.describe().measured
        if self._has_read_again or all("sha256" in file.digest for file in measured):
            return False
        sizes = (0, max(file.bytes for file in measured))  # an imported model signature has no sizes
        withdrawn = (each for each in seen.list_withdrawn() if any(file.bytes in sizes for file in each.files))
        if all(find_binding(each.files) == "blake3" for each in (*_list_rivals(accepted, evidence), *withdrawn)):
            return False
        self._keys, self._has_read_again = self._files.measure_sha256(self._keys), True
        self._found.clear()
        return True

    def check_extends_proof(self, policy: Path) -> None:
        """Refuse a copy of the log that is older than the proof file, or conflicts with it: it could hide a withdrawal.

        Raises:
            OperatingError: LOOKUP-04; LIGHT-06, the log has forked.
        """
        if self._proof is None or self._lookup.trusted is None:
            return
        try:
            first = replace(self._proof, bundles=self._proof.bundles[:1])
            validators = self._lookup.trusted.epochs[0].policy  # an unwitnessed proof counts too
            signed = verify_proof_file(first, validators, int(time.time())).bundles[0]
        except ProtocolError:
            return  # a proof that is forged, or that the policy cannot judge, is ignored here: the log decides
        if signed.size > self._lookup.size:
            fact = f"this copy of the log has {self._lookup.size:,} items, and the proof file shows {signed.size:,}"
            refuse("LOOKUP-04", fact, "use a current node or mirror as --log")
        if not self._lookup.extends(signed.size, signed.root):
            fact = f"the log has forked: it and the proof file show different histories at size {signed.size:,}"
            raise ForkedError(
                "LIGHT-06", fact, (self._proof_path, self._lookup.source.label), proven=True, policy=policy
            )

    def _list_pins(self, pinner: str, demands: Requirements) -> Sequence[Entry]:
        from glasslog_api.verify.search.pin_search import find_pins  # a verdict on a release does not rest on it

        return find_pins(self._lookup, self._files, self._keys, pinner, demands)

    def _list_releases(self, publisher: str, demands: Requirements) -> tuple[Sequence[Entry], Sequence[LoggedRelease]]:
        entries = self._find_works(publisher, demands.name)
        if not (candidates := self._choose_candidates(entries)):
            self._reject_unreleased(publisher, demands.publishers, entries)
        return entries, candidates

    def _find_works(self, publisher: str, name: str | None) -> list[Entry]:
        """Return the publisher's model and release attestations that may be about the download."""
        entries = find_pairs(self._lookup, publisher, [*filter(None, self._keys.roots), *self._proved])
        # Damaged weights have no root or another one, and a variant's root is not that of every release that has it.
        entries += find_pairs(self._lookup, publisher, self._keys.digests)
        if not _pair_releases(entries):  # a model with very many files lists them, but not as its subjects
            listing = self._lookup.find(self._keys.digests, types=[Model], author=publisher)
            entries += find_pairs(self._lookup, publisher, [entry.id for entry in listing])
        if not _pair_releases(entries) and name is not None:
            named = self._lookup.find_named(name, types=[Model], author=publisher)
            ids = [entry.id for entry, model in select(named, Model) if model.name == name]
            entries += find_pairs(self._lookup, publisher, ids)
        return entries

    def _choose_candidates(self, entries: Sequence[Entry]) -> list[LoggedRelease]:
        """Return the releases of one content root, then others that list the largest file; the proof's one first."""
        found = _pair_releases(entries)
        found.sort(key=lambda released: (released.release.id in self._proved, released.release.index), reverse=True)
        roots = {released.root for released in found if released.root in self._keys.roots}
        roots = roots or {released.root for released in found[:1]}
        # A later reading version may give these weights a root that is unknown here, so the comparison has to decide.
        same = [each for each in found if each.root in roots or each.contents.reading is not None]
        return same + [each for each in found if each not in same and self._lists_largest_file(each)]

    def _lists_largest_file(self, released: LoggedRelease) -> bool:
        return any(map(self._keys.match, released.contents.files))

    def _reject_unreleased(self, publisher: str, publishers: Sequence[str], entries: Sequence[Entry]) -> NoReturn:
        """Raise the error that explains why the log has no release of this model by this publisher.

        Another author's release is reported in the same words for all ``publishers``, so that it is listed once.
        """
        lookup, roots = self._lookup, {*filter(None, self._keys.roots)}
        self._files.check_links()
        if unread := lookup.witnessed.unread:
            fact = (
                f"the {lookup.size:,} items of {lookup.origin} that your witnesses cosigned have no release of this "
                f"model by {publisher}, and the {unread:,} later entries are not witnessed"
            )
            step = "do not load it yet; try again later, and if this persists, ask a witness: the log may have forked"
            raise VerificationError(UNDETERMINED, [Reason("not-witnessed", fact, step)])
        for entry, _ in select(entries, Release):
            if roots.intersection(entry.digests(TENSORS)):
                fact = f"{publisher} released these weights (log index {entry.index}), but cites no model attestation"
                step = f"do not load it; ask {publisher} to publish the model with `glasslog publish`"
                reject("not-released", f"{fact} of its own to compare the files with", step)
        digests = [*roots, *self._proved]
        envelopes = lookup.find(digests, types=[ENVELOPE_TYPE], subjects_only=True) if is_publisher(publisher) else []
        if rejected := list(explain_rejections(envelopes, publisher)):
            raise VerificationError(REFUSED, rejected)
        found = lookup.find(digests, types=[Release], subjects_only=True)
        foreign = (entry for entry in found if not any(is_by(entry, each) for each in publishers))
        authors, wanted = {(entry.credit is not None, name_author(entry)) for entry in foreign}, " or ".join(publishers)
        if others := [author for _, author in sorted(authors)]:  # members first
            fact = f"the log shows a release by {', '.join(others[:5])}, not by {wanted}"
            self._reject("wrong-publisher", fact, f"get the model from {wanted}")
        fact = f"{publisher} has released no model with these weights in {lookup.origin}, up to size {lookup.size:,}"
        if any(roots.intersection(entry.digests(TENSORS)) for entry, _ in select(entries, Model)):
            fact = f"{publisher} attested these weights, but no release of them"
        self._reject("not-released", fact, "check the publisher's name, and download the model again")

    def _reject(self, code: str, fact: str, step: str) -> NoReturn:
        """Refuse the model. If its proof file names another log, the user may have searched the wrong one."""
        claimed = None if self._proof is None else read_signed_checkpoint(self._proof)
        if claimed is not None and claimed.origin != self._lookup.origin:
            fact = f"{fact}; its proof file claims to be from another log, {quote(claimed.origin)}"
            step = "if you trust that log, select its context, or name its trust policy with --policy FILE"
        reject(code, fact, f"do not load it; {step}")


def find_pairs(lookup: Lookup, publisher: str, digests: Sequence[bytes]) -> list[Entry]:
    """Return the model and release attestations with these digests or ids, and those paired with them."""
    kinds = (Model, Release)
    found = lookup.find(digests, types=kinds, author=publisher, subjects_only=True)
    ids = [entry.id for entry, _ in select(found, Model)]
    ids += filter(None, (digest_of(release.model, STATEMENT) for _, release in select(found, Release)))
    return found + lookup.find(ids, types=kinds, author=publisher)


def _list_rivals(accepted: Attested, evidence: Evidence) -> list[Model | Pin]:
    """Return the attestations that should have the same files: those of the same version, or of the same commit."""
    if isinstance(accepted, LoggedPin):
        claims = evidence.claims.trusting([accepted.author, *evidence.accepted])
        return [pin.predicate for pin in list_observations(claims, accepted.attestation)]
    return [each.contents for each in list_version(evidence.claims.by(accepted.author), *accepted.name_and_version)]


def _pair_releases(entries: Sequence[Entry]) -> list[LoggedRelease]:
    return list_releases(make_claims(entries).with_publishers)
