"""``glasslog.verify``: check that a download is what its publisher released (specs/reference/publishing.md)."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

from glasslog.bundle.encoding import entry_bundle
from glasslog.bundle.model_proof import PROOF_BYTES_MAX, PROOF_NAME, ModelProof
from glasslog.bundle.verifier import verify_bundles
from glasslog.entry import MembershipLeaf, StatementEntry, decode_leaf
from glasslog.errors import MissingError, ProtocolError
from glasslog.predicates.field_types import STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.publishers.statements import ADMISSION_TYPE, KEY_SET_TYPE
from glasslog.statement import ENVELOPE_TYPE, to_json
from glasslog.timestamps import format_timestamp
from glasslog_api.arguments import OneOrMany, OnProgress, StrPath, ignore_progress, list_values, translate_errors
from glasslog_api.logged_releases import (
    ATTESTATION_ONLY,
    LoggedRelease,
    list_releases,
    list_subject_digests,
    read_digest,
    select,
)
from glasslog_api.verify.model_files import DOWNLOAD_AGAIN, ModelFiles
from glasslog_api.verify.publishers import (
    check_disowned,
    credit_entries,
    explain_rejections,
    find_admission,
    is_by,
    is_publisher_id,
    name_author,
)
from glasslog_api.verify.requirements import Requirements
from glasslog_api.verify.result import REFUSED, UNDETERMINED, Reason, VerificationError, VerifiedModel, WeightsClaim
from glasslog_host.contexts import Setting, describe_policy, find_selected, resolve_explicit, resolve_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.file_io import read_small
from glasslog_host.text_files import quote
from glasslog_lab._locations import Location, resolve
from glasslog_reader._searching.query import Entry, is_publisher
from glasslog_reader._trust_files import load_policy

if TYPE_CHECKING:
    from glasslog_reader._lookup import Lookup

_RELEASE_TYPES = (Model.type_uri(), Release.type_uri())


@dataclass(frozen=True)
class _Evidence:
    """Log entries verified against one checkpoint, and the releases among them that may match the model, best first."""

    found: Sequence[Entry]
    candidates: Sequence[LoggedRelease]
    origin: str
    size: int
    time_ms: int
    proof: ModelProof | None
    notes: Sequence[str] = ()
    distrusted: Mapping[int, Reason | None] = field(default_factory=dict[int, Reason | None])  # by log index

    @cached_property
    def entries(self) -> list[Entry]:
        """The entries that count: all but those that their publishers disown."""
        return [entry for entry in self.found if entry.disowned_at is None]


def verify(  # noqa: PLR0913  keyword arguments, one for each option of the command
    model: StrPath, *, publisher: str, policy: StrPath | None = None, log: StrPath | None = None,
    offline: bool = False, name: str | None = None,
    license: OneOrMany | None = None,  # noqa: A002  the field's name
    require: OneOrMany | None = None, weights_only: bool = False, proof: StrPath | None = None,
    made_from: OneOrMany | None = None, on_progress: OnProgress | None = None,
) -> VerifiedModel:  # fmt: skip
    """Verify that a model is, file for file, what a publisher released.

    Without a log this works offline, from the model's ``glasslog.proof``, and cannot see withdrawals or revoked keys.

    Args:
        model: A folder, a file, a Hugging Face cache snapshot, ``hf://ORG/NAME[@REVISION]`` or an object-store URL.
        publisher: Who must have released it: a member (``lab-1.example``), or a sponsored publisher's full name or ID.
        policy: The trust policy. Default: ``GLASSLOG_POLICY``, then the context's. It may not be in the model's folder.
        log: A node, a mirror or a copy of the log, which is searched for the release and for withdrawals. Default:
            ``GLASSLOG_LOG``, then a log that was saved in the context.
        offline: Use no log, whatever the environment and the context say.
        name: The ``NAME`` or ``NAME@VERSION`` that the release must have.
        license: The SPDX licence, or licences, of which the release must offer one.
        require: What the lineage must have: any of ``run``, ``evaluation`` and ``replay``.
        weights_only: Compare only the tensors, however they are stored. Code, configuration and tokenizer are then
            not verified.
        proof: The proof file, if it is not ``glasslog.proof`` in the model's folder.
        made_from: The base model and, for a merge, the adapter. The recipes in the proof are then recomputed locally.
        on_progress: Called with a stage, the bytes read and the total.

    Returns:
        The verified model. Its ``path`` is what to load.

    Raises:
        VerificationError: The model was refused (``status`` 1) or no verdict was possible (2); see its ``reasons``.

    Example:
        >>> model = glasslog.verify("downloaded/", publisher="lab-1.example", policy="policy")
        >>> model.release.name, model.release.version
        ('smol-sums', '1')
    """
    used = None
    try:
        with translate_errors():
            demands = Requirements.parse(publisher, name, list_values(license), list_values(require))
            setting = resolve_policy(policy) or refuse(
                "VERIFY-02", "no trust policy is given", "add --policy FILE, which you get from the log's members"
            )
            used = describe_policy(setting).to_value()
            log = _choose_log(log, setting, offline=offline)
            location = resolve(model)
            _check_policy_location(setting.path, location)
            files = ModelFiles(location, on_progress or ignore_progress)
            if log is None:
                evidence = _open_proof(location, proof, setting.path, demands.publisher)
            else:
                evidence = _search_log(files, proof, log, setting.path, demands)
            released = _choose(files, evidence, demands, weights_only=weights_only, is_offline=log is None)
            redone = _recompute(files, released, evidence, list_values(made_from))
    except VerificationError as error:
        error.trust_policy = used
        raise
    except OperatingError as error:
        raise VerificationError(UNDETERMINED, [Reason.from_error(error)], trust_policy=used) from error
    claims, contested = _list_claims(released, evidence)
    return VerifiedModel(
        path=location.path or location.text, release=released.summarize(evidence.entries),
        files=None if weights_only else len(files.entries), origin=evidence.origin, log_size=evidence.size,
        as_of=format_timestamp(evidence.time_ms), withdrawals_checked=log is not None, trust_policy=used,
        revocation_checked=None if released.entry.credit is None else log is not None,
        notes=(*evidence.notes, *redone, *_note_withdrawn(released, evidence)),
        claims=claims, contested=contested, statements=_describe_entries(evidence),
    )  # fmt: skip


def _list_claims(released: LoggedRelease, evidence: _Evidence) -> tuple[tuple[WeightsClaim, ...], bool]:
    """Return the claims on the weights, without those of other publishers, who cannot contest a release (PB11)."""
    author = released.entry.author
    return released.list_claims([entry for entry in evidence.entries if entry.credit is None or entry.author == author])


def _note_withdrawn(released: LoggedRelease, evidence: _Evidence) -> Iterator[str]:
    yield from released.note_withdrawn_inputs(evidence.entries)
    own = (entry for entry in evidence.found if entry.author == released.entry.author)
    if indices := [entry.index for entry in own if entry.disowned_at is not None]:
        yield f"The publisher disowns {len(indices):,} of the related entries, from log index {indices[0]} on."


def _describe_entries(evidence: _Evidence) -> tuple[dict[str, object], ...]:
    return tuple(
        {
            "author": entry.author,
            "log_index": entry.index,
            "statement": json.loads(to_json(entry.statement)),
            **({} if entry.credit is None else {"publisher": entry.credit.publisher.hex()}),
        }
        for entry in evidence.entries
        if entry.type not in (KEY_SET_TYPE, ADMISSION_TYPE)
    )


def _list_candidates(entries: Sequence[Entry]) -> list[LoggedRelease]:
    """Return the releases in log order, after those that count only with disowned entries and so will be refused."""
    counted = list_releases([entry for entry in entries if entry.disowned_at is None])
    indices = {released.entry.index for released in counted}
    return [released for released in list_releases(entries) if released.entry.index not in indices] + counted


def proof_name(location: Location) -> str:
    """Return the name of a model's proof file: in its folder, or beside a single file."""
    return PROOF_NAME if location.is_folder else f"{location.name}.proof"


def read_proof(location: Location, given: StrPath | None) -> ModelProof | None:
    """Return a model's proof file, parsed but not verified; None if it has none.

    Raises:
        OperatingError: FILE-nn it cannot be read.
        ProtocolError: VERIFY-09, VERIFY-10 it is damaged or too new.
    """
    if given is not None:
        return ModelProof.decode(read_small(Path(given), PROOF_BYTES_MAX))
    data = location.read_file(proof_name(location), PROOF_BYTES_MAX)
    return None if data is None else ModelProof.decode(data)


def _choose_log(given: StrPath | None, policy: Setting, *, offline: bool) -> str | None:
    """Return the log to search, or None for offline.

    A context's node is never used, nor its log if the policy differs.
    """
    if offline:
        return None if given is None else refuse("VERIFY-06", "--log and --offline exclude each other", "give one")
    if (explicit := resolve_explicit("log", given)) is not None:
        return explicit.value or refuse("VERIFY-06", "--log is empty", "give an address or a folder")
    context = None if (selected := find_selected()) is None else selected[1]
    if context is None or (context.policy and Path(context.policy).resolve() != policy.path.resolve()):
        return None
    return context.log


def _check_policy_location(policy: Path, location: Location) -> None:
    """Reject a trust policy that came with the model, because a forger of the model could forge it too."""
    if location.path is None or not location.is_folder:
        return
    folder = location.path.resolve()
    places = (policy.resolve(), *(parent.resolve() for parent in Path(os.path.abspath(policy)).parents))  # noqa: PTH100  must not follow links
    if any(place.is_relative_to(folder) for place in places):
        fact = f"the trust policy {policy} is inside the model's folder, so it proves nothing about the model"
        refuse("VERIFY-02", fact, "get the policy from the log's members, keep it elsewhere, and name it with --policy")


def _reject(code: str, fact: str, next_step: str) -> NoReturn:
    raise VerificationError(REFUSED, [Reason(code, fact, next_step)])


def _open_proof(location: Location, given: StrPath | None, policy: Path, publisher: str) -> _Evidence:
    """Verify the proof file against the trust policy, offline."""
    trusted, where = load_policy(policy), proof_name(location) if given is None else os.fspath(given)
    try:
        proof = read_proof(location, given)
        if proof is None:
            step = "search the log with --log ADDRESS, or name the proof file with --proof FILE"
            raise VerificationError(UNDETERMINED, [Reason("no-proof", f"{location} has no {where}", step)])
        bundles = verify_bundles(proof.bundles, trusted)
    except MissingError as error:
        raise OperatingError(error.code, f"{where}: {error.fact}", error.next_step) from error
    except ProtocolError as error:
        if error.code.startswith(("NOTE-", "POLICY-", "CHECKPOINT-")):
            fact = f"the checkpoint in {where} does not satisfy your trust policy: {error.fact} ({error.code})"
            step = "do not load it; if the network was reconfigured since, verify with --log ADDRESS"
            _reject("untrusted-checkpoint", fact, step)
        _reject("invalid-proof", f"{where} does not verify: {error.fact} ({error.code})", DOWNLOAD_AGAIN)
    entries = credit_entries(bundles)
    releases = [released for released in _list_candidates(entries) if released.entry.id == proof.release]
    own = [released for released in releases if is_by(released.entry, publisher)]
    if not own and (rejected := list(explain_rejections(entries, publisher, _RELEASE_TYPES))):
        raise VerificationError(REFUSED, rejected)
    if not releases:
        _reject("invalid-proof", f"{where} lacks the release or the model attestation that it names", DOWNLOAD_AGAIN)
    if not own:
        fact = f"the proof shows a release by {name_author(releases[0].entry)}, not by {publisher}"
        _reject("wrong-publisher", fact, f"do not load it; get the model and its proof from {publisher}")
    first = bundles[0]
    return _Evidence(entries, own[::-1], first.origin, first.size, 1_000 * first.no_later_than, proof)


def _search_log(files: ModelFiles, given: StrPath | None, log: str, policy: Path, demands: Requirements) -> _Evidence:
    """Find the publisher's releases in the log. A proof file only helps to find them and to name differing files."""
    from glasslog_reader._lookup import open_lookup

    publisher, notes = demands.publisher, list[str]()
    try:
        proof = read_proof(files.location, given)
    except ProtocolError as error:
        proof = None
        notes.append(f"The proof file was ignored: {error.fact}.")
    root, digests = files.identify()
    with open_lookup(log, policy) as lookup:
        _check_not_behind(lookup, proof, policy)
        cited = [] if proof is None else [proof.release]
        entries = _find_releases(lookup, publisher, [*filter(None, [root]), *cited])
        if not list_releases(entries):  # damaged or incomplete weights have no root, or another one
            entries += _find_releases(lookup, publisher, digests)
        if not list_releases(entries) and demands.name is not None:
            named = lookup.find_named(demands.name, types=[Model], author=publisher)
            ids = [entry.id for entry, model in select(named, Model) if model.name == demands.name]
            entries += _find_releases(lookup, publisher, ids)
        candidates = _list_candidates(_merge(entries))
        if not candidates:
            _reject_unreleased(lookup, files, publisher, entries, proof)
        candidates.sort(key=lambda released: (released.entry.id in cited, released.entry.index), reverse=True)
        root = root if any(released.root == root for released in candidates) else candidates[0].root
        candidates = [released for released in candidates if released.root == root]
        if root is not None:
            entries += lookup.lineage(root, author=candidates[0].entry.author, segments=demands.needs_run)
        ids = [entry.id for released in candidates for entry in (released.entry, released.model_entry)]
        entries += lookup.find([*ids, *filter(None, [root])], types=[Withdrawal], author=publisher)
        if "replay" in demands.required and (credit := candidates[0].entry.credit) is not None:
            record = lookup.publisher(credit.publisher)  # its key sets name all of its sponsors
            entries += () if record is None else record.key_sets
        distrusted = {each.entry.index: _check_signer(lookup, each.entry, publisher) for each in candidates}
        if lookup.trusted is not None and lookup.trusted.head is not None and lookup.trusted.head.caution:
            notes.append(lookup.trusted.head.caution)
        notes += [f"{sentence[0].upper()}{sentence[1:]}." for sentence in lookup.omitted]
        return _Evidence(
            _merge(entries), candidates, lookup.origin, lookup.size, lookup.time_ms, proof, notes, distrusted
        )


def _merge(entries: Sequence[Entry]) -> list[Entry]:
    return sorted({entry.index: entry for entry in entries}.values(), key=lambda entry: entry.index)


def _find_releases(lookup: Lookup, publisher: str, digests: Sequence[bytes]) -> list[Entry]:
    """Return the publisher's model and release attestations with these digests or ids, and those paired with them."""
    kinds = (Model, Release)
    found = lookup.find(digests, types=kinds, author=publisher, subjects_only=True)
    ids = [entry.id for entry, _ in select(found, Model)]
    ids += filter(None, (read_digest(release.model, STATEMENT) for _, release in select(found, Release)))
    return found + lookup.find(ids, types=kinds, author=publisher)


def _check_not_behind(lookup: Lookup, proof: ModelProof | None, policy: Path) -> None:
    """Refuse a copy of the log that is provably older than the proof file: it could hide a withdrawal."""
    try:
        newest = [] if proof is None else verify_bundles(proof.bundles[:1], load_policy(policy))
    except ProtocolError:
        return  # a forged proof, or one from another epoch, is ignored here: the log decides
    if newest and newest[0].size > lookup.size:
        fact = f"this copy of the log has {lookup.size:,} entries, and the proof file shows {newest[0].size:,}"
        refuse("LOOKUP-04", fact, "use a current node or mirror as --log")


def _reject_unreleased(
    lookup: Lookup, files: ModelFiles, publisher: str, entries: Sequence[Entry], proof: ModelProof | None
) -> NoReturn:
    """Raise the error that explains why the log has no release of this model by this publisher."""
    root, _ = files.identify()
    for entry, _ in select(entries, Release):
        if root in list_subject_digests(entry, TENSORS):
            fact = f"{publisher} released these weights (log index {entry.index}), but cites no model attestation"
            step = f"do not load it; ask {publisher} to publish the model with `glasslog publish`"
            _reject("not-released", f"{fact} of its own to compare the files with", step)
    digests = [*filter(None, [root]), *([] if proof is None else [proof.release])]
    envelopes = lookup.find(digests, types=[ENVELOPE_TYPE], subjects_only=True) if is_publisher(publisher) else []
    if rejected := list(explain_rejections(envelopes, publisher, _RELEASE_TYPES)):
        raise VerificationError(REFUSED, rejected)
    found = lookup.find(digests, types=[Release], subjects_only=True)
    authors = {(entry.credit is not None, name_author(entry)) for entry in found if not is_by(entry, publisher)}
    if others := [author for _, author in sorted(authors)]:  # members first
        fact = f"the log shows a release by {', '.join(others[:5])}, not by {publisher}"
        _reject("wrong-publisher", fact, f"do not load it; get the model from {publisher}")
    fact = f"{publisher} has released no model with these weights in {lookup.origin}, up to size {lookup.size:,}"
    if any(root in list_subject_digests(entry, TENSORS) for entry, _ in select(entries, Model)):
        fact = f"{publisher} attested these weights, but no release of them"
    _reject("not-released", fact, "do not load it; check the publisher's name, and download the model again")


def _check_signer(lookup: Lookup, entry: Entry, publisher: str) -> Reason | None:
    """Return a reason if a release rests on a suspended name, or on a key that a member reported as compromised (V8).

    A sponsored publisher's release rests on its sponsor only through the required name, so not if the ID is required.
    """
    if is_publisher_id(publisher):
        return None
    if (index := find_admission(lookup, entry, publisher)) is None:
        fact = f"the name {publisher} is suspended, and the release is by {name_author(entry)}"
        return Reason(
            "not-credited", fact, "do not load it, unless you trust that name or ID; then give it as --publisher"
        )
    bundle = entry_bundle(lookup.bundle(index))
    member, leaf = decode_leaf(bundle.member), decode_leaf(bundle.entry)
    assert isinstance(member, MembershipLeaf), "the lookup proved it"
    assert isinstance(leaf, StatementEntry), "the lookup proved it"
    key = sha256(member.member.author_key or b"").digest()
    for _, notice in select(lookup.find([key], types=[CompromiseNotice], author=leaf.author), CompromiseNotice):
        is_about_key = notice.use == "blocks" and read_digest(notice.key, "sha256") == key
        if not is_about_key or not notice.covers(leaf.seq, format_timestamp(lookup.time_of(index))):
            continue
        if entry.credit is None:
            fact = f"{publisher} reports that the key which signed this release may have been compromised at the time"
            return Reason("key-compromised", fact, "do not load it; ask the publisher to release it again")
        fact = f"the sponsor reports that the key which admitted {publisher} may have been compromised at the time"
        return Reason("key-compromised", fact, "get the publisher's ID from the publisher, and give it as --publisher")
    return None


def _choose(
    files: ModelFiles, evidence: _Evidence, demands: Requirements, *, weights_only: bool, is_offline: bool
) -> LoggedRelease:
    """Return a release that passes every check; otherwise raise the reasons why the closest release fails."""
    compare = files.compare_weights if weights_only else files.compare
    compared = [(released, compare(released, evidence.proof)) for released in evidence.candidates]
    # A withdrawal for cause applies to the files, even if an earlier release has them under another name.
    for_cause = [
        pair
        for released, differences in compared
        for pair in (() if differences or weights_only else released.list_withdrawals(evidence.entries))
        if pair[1].reason not in ATTESTATION_ONLY
    ]
    refused: list[tuple[list[Reason], list[Reason], LoggedRelease]] = []
    for released, differences in compared:
        later = [pair for pair in for_cause if pair[0].index > released.entry.index]
        objections = list(_list_objections(released, evidence, later))
        objections += demands.check(released, evidence.entries, is_offline)
        if not differences and not objections:
            return released
        refused.append((differences, objections, released))
    differences, objections, released = min(refused, key=lambda item: (len(item[0]), len(item[1])))
    raise VerificationError(REFUSED, [*objections, *differences], released.summarize(evidence.entries))


def _recompute(files: ModelFiles, released: LoggedRelease, evidence: _Evidence, made_from: Sequence[str]) -> list[str]:
    if not made_from:
        return []
    from glasslog_api.verify.derivations import recompute_derivations  # lazy: it needs NumPy
    from glasslog_lab._derivation.tensor_reader import Weights

    model = Weights(files.location, files.read_weights(released))
    return recompute_derivations(model, released, evidence.entries, evidence.proof, made_from)


def _list_objections(
    released: LoggedRelease, evidence: _Evidence, further: Sequence[tuple[Entry, Withdrawal]]
) -> Iterator[Reason]:
    publisher = released.entry.author
    yield from check_disowned(released.entry, released.model_entry)
    for entry, withdrawal in dict([*released.list_withdrawals(evidence.entries), *further]).items():
        fact = (
            f"{publisher} withdrew it as of {withdrawal.since} (log index {entry.index}), reason: {withdrawal.reason}"
        )
        fact += "" if withdrawal.description is None else f", {quote(withdrawal.description)}"
        yield Reason("withdrawn", fact, "do not load it; ask the publisher for a replacement")
    if (reason := evidence.distrusted.get(released.entry.index)) is not None:
        yield reason
