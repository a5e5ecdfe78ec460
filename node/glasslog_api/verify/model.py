"""``glasslog.verify``: check that a download is what was released or pinned (specs/reference/publishing.md).

The steps are:

1. Decide what is asked for, from the options (``request``) and the allowlist (``allowlist_file``).
2. Find the authors' releases or pins: in the proof file (``proof_file``), or in the log (``log_search``).
3. Compare the files with each of them (``file_comparison``).
4. Ask what the log has against it (``glasslog.claims.release_status``).
5. Check the caller's requirements (``requirements``, ``rule_conditions``).

The model is verified if one release or pin passes steps 3 to 5 (``selection``), for one rule of an allowlist.
Entries that are not witnessed yet, or that the copy of the log has lost, can still stop it (``log_verdict``).
"""

from __future__ import annotations

import functools
import json
import os
from collections.abc import Collection, Generator, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from glasslog.bundle.model_proof import PROOF_NAME
from glasslog.claims.logged_pins import LoggedPin
from glasslog.claims.objections import Code, Level, Objection
from glasslog.publishers.statements import ADMISSION_TYPE, KEY_SET_TYPE
from glasslog.statement import to_json
from glasslog.timestamps import format_timestamp
from glasslog_api.arguments import OneOrMany, OnProgress, StrPath, ignore_progress, list_values, translate_errors
from glasslog_api.verify.absent_files import choose_download
from glasslog_api.verify.comparison import Scope
from glasslog_api.verify.evidence import Evidence, Wanted
from glasslog_api.verify.facts import list_weights_claims, summarize, summarize_pin
from glasslog_api.verify.model_files import ModelFiles
from glasslog_api.verify.proof_file import VerifiedProof
from glasslog_api.verify.request import (
    Request,
    Sources,
    check_trust_files,
    choose_log,
    find_allowlist,
    require_policy,
)
from glasslog_api.verify.requirements import NAME_AUTHOR, NO_AUTHOR, Requirements
from glasslog_api.verify.result import REFUSED, UNDETERMINED, AllowlistUsed, Reason, VerificationError, VerifiedModel
from glasslog_api.verify.selection import Candidate, Find, select_candidate
from glasslog_host.advice import python_interface
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_lab._hub_addresses import find_hub_repository
from glasslog_lab._locations import Location, resolve

_PROOF_FOLDERS = 2  # a file's own folder, and the one above for a file such as onnx/model.onnx
_OTHER_MODELS = ("wrong-name", "wrong-source")
_OTHER_AUTHORS = ("wrong-publisher", "wrong-pinner")


@dataclass(slots=True)
class _Setup:
    """What is known so far about a call, so that a failure at any step can say it."""

    policy: dict[str, str | None] | None = None
    allowlist: AllowlistUsed | None = None
    path: Path | str | None = None


@python_interface()
def verify(  # noqa: D417, PLR0913  one keyword for each option; related ones are described together
    model: StrPath,
    *,
    publisher: str | Sequence[str] | None = None,
    policy: StrPath | None = None,
    log: StrPath | None = None,
    offline: bool = False,
    name: str | None = None,
    license: OneOrMany | None = None,  # noqa: A002  the field's name
    require: OneOrMany | None = None,
    allow_self_reported: bool = False,
    strict: bool = False,
    max_age: float | None = None,
    weights_only: bool = False,
    proof: StrPath | None = None,
    made_from: OneOrMany | None = None,
    on_progress: OnProgress | None = None,
    partial: bool = False,
    allow_missing: OneOrMany | None = None,
    follow_links: bool = False,
    pinned_by: str | Sequence[str] | None = None,
    allowlist: StrPath | None = None,
) -> VerifiedModel:
    """Verify that a model is, file for file, what was released or pinned, and that the log has no refusal for it.

    Args:
        model: A folder, a file, a Hugging Face cache snapshot, ``hf://ORG/NAME[@REVISION]`` or an object-store URL.
        publisher, pinned_by: Who must have released or pinned it: any of these members, publishers' names or IDs.
        policy: The trust policy. Default: ``GLASSLOG_POLICY``, then the context's. It may not be in the model's folder.
        log: A node, a mirror or a copy of the log to search. Default: ``GLASSLOG_LOG``, then the context's log.
        offline: Use only ``glasslog.proof``, as if no log were configured. It cannot show withdrawals or revoked keys.
        name: The ``NAME`` or ``NAME@VERSION`` that the release must have; for a pin, ``ORG/NAME[@COMMIT]``.
        license: The SPDX licence, or licences, that must satisfy the model's licence expression.
        require: What the lineage must have: any of ``run``, ``evaluation`` and ``replay``.
        allow_self_reported: Accept a run from which only self-reported steps, such as a quantization, lead here.
        strict, max_age: Refuse on any warning; give no verdict from a checkpoint older than this many seconds.
        weights_only: Compare only the tensors, however they are stored. Code and configuration are then not verified.
        proof: The proof file, if it is not ``glasslog.proof`` in the model's folder.
        made_from: The base model and, for a merge, the adapter. The recipes in the proof are then recomputed locally.
        on_progress: Called with a stage, the bytes read and the total.
        partial, allow_missing: Accept missing documents, checkpoints and other variants; and files with these patterns.
        follow_links: Read files through symbolic links that lead out of the folder, as DVC and KServe make them.
        allowlist: The file of rules to apply. Default: ``GLASSLOG_ALLOWLIST``. Other arguments can only tighten it.

    Returns:
        The verified model. Its ``path`` is what to load, and its ``warnings`` are what to read first.

    Raises:
        VerificationError: The model was refused (``status`` 1) or no verdict was possible (2); see its ``reasons``.

    Example:
        >>> model = glasslog.verify("downloaded/", publisher="lab-1.example", policy="policy")
        >>> model.release.name, model.release.version
        ('smol-sums', '1')
    """
    setup = _Setup()
    with _failing_as_verdict(setup):
        options = Requirements.parse(
            publisher=publisher,
            pinned_by=pinned_by,
            name=name,
            licenses=license,
            require=require,
            allow_self_reported=allow_self_reported,
            strict=strict,
            max_age=max_age,
            scope=Scope.parse(allow_missing, weights_only=weights_only, partial=partial),
        )
        request = _resolve_request(options, Sources(policy, log, offline, follow_links), allowlist, setup)
        return _verify(model, request, proof, list_values(made_from), on_progress or ignore_progress, setup)


def _resolve_request(options: Requirements, sources: Sources, allowlist: StrPath | None, setup: _Setup) -> Request:
    if (path := find_allowlist(allowlist)) is not None:
        from glasslog_api.verify.allowlist_file import apply_allowlist  # no other verdict rests on it

        request = apply_allowlist(path, sources, options)
        setup.policy, setup.allowlist = describe_policy(request.policy).to_value(), request.allowlist
        return request
    if not options.wanted:
        refuse("VERIFY-06", NO_AUTHOR, NAME_AUTHOR)
    policy = require_policy(sources.policy)
    setup.policy = describe_policy(policy).to_value()
    log = choose_log(sources.log, policy, offline=sources.is_offline)
    return Request(policy, log, sources.follows_links, [options])


def _verify(
    model: StrPath,
    request: Request,
    proof: StrPath | None,
    made_from: Sequence[str],
    on_progress: OnProgress,
    setup: _Setup,
) -> VerifiedModel:
    if not request.alternatives:
        fact = "the allowlist has no rule, and what no rule allows is refused"
        raise VerificationError(REFUSED, [Reason("no-rule", fact, "add a rule that begins with the line [[allow]]")])
    if request.log is None and not any(demands.publishers for demands in request.alternatives):
        raise _explain_missing_log()
    with ExitStack() as stack:
        location = _fetch(model, request)
        setup.path = location.path or location.text
        known = check_trust_files(request, location)
        files = ModelFiles(location, on_progress, follow=request.follows_links)
        judge = functools.partial(_try_alternatives, files=files, request=request, known=known)
        proof = proof or _find_folder_proof(location)
        if request.log is None:
            accepted, setup.allowlist = judge(_open_proof(files, proof, request))
        else:
            from glasslog_api.verify.log_verdict import judge_with_log  # no offline verdict rests on the log reader

            accepted, setup.allowlist = judge_with_log(stack, request, files, proof, judge)
        recomputed = _recompute(files, accepted, made_from)
    return _make_result(accepted, setup, recomputed)


def _fetch(model: StrPath, request: Request) -> Location:
    """Resolve the model's location. Of a Hub repository, download only what is pinned, or what ``partial`` needs."""
    scopes = [demands.scope for demands in request.alternatives]
    is_partial = all(scope.is_partial for scope in scopes)
    skipped = [pattern for pattern in scopes[0].allowed_missing if all(pattern in s.allowed_missing for s in scopes)]
    pinned = _list_pinned_files(find_hub_repository(model), request)

    def choose(names: Sequence[str], cached: Collection[str]) -> list[str]:
        names = [name for name in names if pinned is None or name in pinned]
        return choose_download(names, cached, skipped) if is_partial else names

    return resolve(model, choose=choose if is_partial or pinned is not None else None)


def _list_pinned_files(repository: str | None, request: Request) -> Collection[str] | None:
    """Return the files to which the pins of a repository are limited; None if it may verify with other files."""
    pinners = list(dict.fromkeys(pinner for demands in request.alternatives for pinner in demands.pinners))
    if repository is None or request.log is None or not pinners:
        return None
    from glasslog_api.verify.pin_search import list_pinned_files  # an offline verdict does not rest on the log reader
    from glasslog_reader._lookup import open_lookup

    with open_lookup(request.log, request.policy.path) as lookup:
        try:
            return list_pinned_files(lookup, repository, pinners)
        except VerificationError:
            if not any(demands.publishers for demands in request.alternatives):
                raise
    return None


def _find_folder_proof(location: Location) -> Path | None:
    """Return the proof of the folder that a single file may have been released in, unless the file has its own."""
    if location.path is None or location.is_folder or os.path.lexists(f"{location.path}.proof"):
        return None
    places = (folder / PROOF_NAME for folder in location.path.absolute().parents[:_PROOF_FOLDERS])
    return next((place for place in places if os.path.isfile(place)), None)  # noqa: PTH113  raises nothing


@contextmanager
def _failing_as_verdict(setup: _Setup) -> Generator[None]:
    """Raise every failure as a ``VerificationError`` that names the trust policy, so that callers catch one type."""
    try:
        with translate_errors():
            yield
    except OperatingError as error:
        failure = error
        if not isinstance(failure, VerificationError):
            failure = VerificationError(UNDETERMINED, [Reason.from_error(error)])
        if setup.allowlist is not None:
            failure = _advise_keys(failure)
        failure.trust_policy, failure.path = setup.policy, setup.path
        failure.allowlist = failure.allowlist or setup.allowlist
        raise failure from (error.__cause__ if isinstance(error, VerificationError) else error)


def _advise_keys(failure: VerificationError) -> VerificationError:
    from glasslog_api.verify.rule_conditions import advise_keys

    reasons = map(advise_keys, failure.reasons)
    return VerificationError(
        failure.status,
        reasons,
        failure.release,
        objections=failure.objections,
        pin=failure.pin,
        allowlist=failure.allowlist,
    )


def _open_proof(files: ModelFiles, proof: StrPath | None, request: Request) -> Find:
    """Return the function that finds an author's attestations in the proof file."""
    verified = VerifiedProof(files.location, proof, request.policy.path)

    def find(wanted: Wanted, demands: Requirements) -> Evidence:
        if wanted.is_pinner:
            raise _explain_missing_log()
        return verified.find(wanted, demands)

    return find


def _explain_missing_log() -> VerificationError:
    reason = Reason("no-log", "pins are only in the log, and no log is given", "name the log with --log ADDRESS")
    return VerificationError(UNDETERMINED, [reason])


def _try_alternatives(
    find: Find, files: ModelFiles, request: Request, known: Sequence[Objection]
) -> tuple[Candidate, AllowlistUsed | None]:
    """Return the candidate that the first possible rule allows, or raise the failure of the nearest rule.

    Each rule is evaluated by itself, so that no rule can change what another one allows.
    """
    failures: list[VerificationError] = []
    for demands in request.alternatives:
        if request.allowlist is None or demands.conditions is None:
            return select_candidate(find, files, demands, known), None
        rule = demands.conditions.rule
        used = replace(request.allowlist, rule=rule.number, rule_title=rule.title)
        try:
            return select_candidate(find, files, demands, known), used
        except VerificationError as error:
            failures.append(error)
        except OperatingError as error:
            failures.append(VerificationError(UNDETERMINED, [Reason.from_error(error)]))
        failures[-1].allowlist = used
    raise min(failures, key=_measure_distance)


def _measure_distance(failure: VerificationError) -> tuple[bool, bool, bool, bool, bool, int]:
    """Return a sort key for a rule's failure. A rule that gave no verdict might have allowed the model."""
    codes = {reason.code for reason in failure.reasons}
    is_found = failure.release is not None or failure.pin is not None
    is_known = is_found or not codes.isdisjoint(_OTHER_AUTHORS)
    is_for_others = not codes.isdisjoint(_OTHER_MODELS)
    # A withdrawal of exactly these files says more than a difference from other files with the same weights.
    has_other_files = any(reason.file is not None for reason in failure.reasons)
    is_refused = failure.status != UNDETERMINED
    return is_refused, not is_known, is_for_others, not is_found, has_other_files, len(failure.reasons)


def _recompute(files: ModelFiles, accepted: Candidate, made_from: Sequence[str]) -> list[str]:
    released, evidence = accepted.attested, accepted.evidence
    if not made_from:
        return []
    if isinstance(released, LoggedPin):
        refuse("VERIFY-08", f"{released.title} is pinned, and a pin has no derivation", "leave out --made-from")
    if not accepted.match.has_root:
        fact = f"the derivation of {released.title} is that of its main weights, which are not here"
        refuse("VERIFY-08", fact, "download those too, or leave out --made-from")
    from glasslog_api.parts import runs

    return runs.recompute_derivations(files.location, files.read_weights(released), released, evidence, made_from)


def _make_result(accepted: Candidate, setup: _Setup, recomputed: Sequence[str]) -> VerifiedModel:
    evidence, attested = accepted.evidence, accepted.attested
    assert setup.path is not None, "the model's files were read"
    claims, contested = (
        ((), False) if isinstance(attested, LoggedPin) else list_weights_claims(evidence.claims, attested)
    )
    return VerifiedModel(
        path=setup.path,
        release=None if isinstance(attested, LoggedPin) else summarize(evidence.claims, attested),
        pin=summarize_pin(evidence, attested) if isinstance(attested, LoggedPin) else None,
        allowlist=setup.allowlist,
        files=accepted.match.files,
        absent=accepted.match.absent,
        has_main_weights=accepted.match.has_root,
        origin=evidence.origin,
        independence=evidence.independence[attested.attestation.index].to_value(),
        log_size=evidence.size,
        as_of=format_timestamp(evidence.time_ms),
        withdrawals_checked=not evidence.is_offline,
        trust_policy=setup.policy,
        revocation_checked=None if attested.attestation.credit is None else not evidence.is_offline,
        warnings=tuple(Reason.from_objection(each) for each in accepted.objections if each.level is Level.WARNING),
        objections=tuple(objection.to_value() for objection in accepted.objections),
        notes=(*accepted.match.notes, *evidence.notes, *recomputed, *_list_notes(accepted)),
        claims=claims,
        contested=contested,
        statements=_describe_entries(evidence),
    )


def _list_notes(accepted: Candidate) -> Iterator[str]:
    for objection in accepted.objections:
        # Competing claims have a field of their own. Programs written for 0.3.0 look for a withdrawn source here.
        is_note = objection.level is Level.NOTE and objection.code is not Code.COMPETING_CLAIM
        if is_note or objection.code is Code.SOURCE_WITHDRAWN:
            yield objection.sentence
    own = (entry for entry in accepted.evidence.lineage if entry.author == accepted.attested.author)
    if indices := sorted(entry.index for entry in own if entry.disowned_at is not None):
        yield f"The publisher disowns {len(indices):,} of the related entries, from log index {indices[0]} on."


def _describe_entries(evidence: Evidence) -> tuple[dict[str, object], ...]:
    return tuple(
        {
            "author": entry.author,
            "log_index": entry.index,
            "statement": json.loads(to_json(entry.statement)),
            **({} if entry.credit is None else {"publisher": entry.credit.publisher.hex()}),
        }
        for entry in sorted(evidence.lineage, key=lambda entry: entry.index)
        if entry.disowned_at is None and entry.type not in (KEY_SET_TYPE, ADMISSION_TYPE)
    )
