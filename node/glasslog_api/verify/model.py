"""``glasslog.verify``: check that a download is what its publisher released (specs/reference/publishing.md).

The steps are:

1. Find the publisher's releases: in the proof file (``proof_file``), or in the log (``log_search``).
2. Compare the files with each release (``file_comparison``).
3. Ask what the log has against that release (``glasslog.claims.release_status``).
4. Check the caller's requirements (``requirements``).

The model is verified if one release passes steps 2 to 4.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable, Collection, Generator, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from glasslog.bundle.model_proof import PROOF_NAME
from glasslog.claims import objections
from glasslog.claims.logged_releases import LoggedRelease
from glasslog.claims.objections import Code, Level, Objection
from glasslog.claims.release_status import release_status
from glasslog.claims.withdrawals import is_for_cause, list_withdrawals
from glasslog.publishers.statements import ADMISSION_TYPE, KEY_SET_TYPE
from glasslog.statement import to_json
from glasslog.timestamps import format_timestamp
from glasslog_api.arguments import OneOrMany, OnProgress, StrPath, ignore_progress, list_values, translate_errors
from glasslog_api.verify.absent_files import choose_download
from glasslog_api.verify.comparison import Match, Scope
from glasslog_api.verify.difference_causes import LINK_CODE
from glasslog_api.verify.evidence import Evidence
from glasslog_api.verify.facts import list_weights_claims, summarize
from glasslog_api.verify.file_comparison import compare
from glasslog_api.verify.model_files import ModelFiles
from glasslog_api.verify.proof_file import VerifiedProof
from glasslog_api.verify.requirements import Requirements
from glasslog_api.verify.result import REFUSED, UNDETERMINED, Reason, VerificationError, VerifiedModel
from glasslog_host.contexts import Setting, describe_policy, find_selected, resolve_explicit, resolve_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_lab._locations import Location, resolve

STALE_SECONDS = 86_400  # a log that is running signs a new checkpoint far more often, even if it is idle
_PROOF_FOLDERS = 2  # a file's own folder, and the one above for a file such as onnx/model.onnx
_GET_POLICY = "add --policy FILE, which you get from the log's members"


@dataclass(frozen=True, slots=True)
class _Comparison:
    """The download compared with one release. ``reasons`` are refusals by the log and unmet requirements."""

    evidence: Evidence
    released: LoggedRelease
    match: Match
    reasons: Sequence[Reason]
    objections: Sequence[Objection] = ()

    @property
    def differences(self) -> Sequence[Reason]:
        return self.match.differences

    @property
    def is_accepted(self) -> bool:
        return not self.differences and not self.reasons

    def distance(self) -> tuple[int, int, int]:
        """Return a sort key by which the release that is closest to the download comes first."""
        return len(self.differences), len(self.reasons), len(self.match.absent)

    def add(self, found: Sequence[Objection], demands: Requirements) -> _Comparison:
        """Return the comparison with further objections, and with those among them that refuse as reasons."""
        refusing = (Level.REFUSAL, Level.WARNING) if demands.is_strict else (Level.REFUSAL,)
        reasons = [Reason.from_objection(objection) for objection in found if objection.level in refusing]
        by_level = sorted([*self.objections, *found], key=lambda objection: list(Level).index(objection.level))
        return replace(self, reasons=[*reasons, *self.reasons], objections=by_level)


def verify(  # noqa: PLR0913  keyword arguments, one for each option of the command
    model: StrPath,
    *,
    publisher: str | Sequence[str],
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
) -> VerifiedModel:
    """Verify that a model is, file for file, what a publisher released, and that the log has no refusal for it.

    Args:
        model: A folder, a file, a Hugging Face cache snapshot, ``hf://ORG/NAME[@REVISION]`` or an object-store URL.
        publisher: Who must have released it: a member, or a sponsored publisher's full name or ID. Of several, any.
        policy: The trust policy. Default: ``GLASSLOG_POLICY``, then the context's. It may not be in the model's folder.
        log: A node, a mirror or a copy of the log to search. Default: ``GLASSLOG_LOG``, then the context's log.
        offline: Use only ``glasslog.proof``, as if no log were configured. It cannot show withdrawals or revoked keys.
        name: The ``NAME`` or ``NAME@VERSION`` that the release must have.
        license: The SPDX licence, or licences, of which the release must offer one.
        require: What the lineage must have: any of ``run``, ``evaluation`` and ``replay``.
        allow_self_reported: Accept a run from which only self-reported steps, such as a quantization, lead here.
        strict: Refuse the model if there is any warning.
        max_age: Give no verdict if the checkpoint is older than this many seconds. Default: warn after a day.
        weights_only: Compare only the tensors, however they are stored. Code and configuration are then not verified.
        proof: The proof file, if it is not ``glasslog.proof`` in the model's folder.
        made_from: The base model and, for a merge, the adapter. The recipes in the proof are then recomputed locally.
        on_progress: Called with a stage, the bytes read and the total.
        partial: Accept a download without documents, training checkpoints or other variants of the weights.
        allow_missing: Patterns for further files that may be absent, because you do not load them. Implies ``partial``.
        follow_links: Read files through symbolic links that lead out of the folder, as DVC and KServe make them.

    Returns:
        The verified model. Its ``path`` is what to load, and its ``warnings`` are what to read first.

    Raises:
        VerificationError: The model was refused (``status`` 1) or no verdict was possible (2); see its ``reasons``.

    Example:
        >>> model = glasslog.verify("downloaded/", publisher="lab-1.example", policy="policy")
        >>> model.release.name, model.release.version
        ('smol-sums', '1')
    """
    with _failing_as_verdict(None):
        demands = Requirements.parse(
            publisher, name, license, require, allow_self_reported=allow_self_reported, strict=strict, max_age=max_age
        )
        scope = _parse_scope(allow_missing, weights_only=weights_only, partial=partial)
        setting = resolve_policy(policy) or refuse("VERIFY-02", "no trust policy is given", _GET_POLICY)
        used = describe_policy(setting).to_value()
    with _failing_as_verdict(used), ExitStack() as stack:
        log = _choose_log(log, setting, offline=offline)
        location = _fetch(model, scope)
        of_policy = _check_policy_location(setting.path, location)
        files = ModelFiles(location, on_progress or ignore_progress, follow=follow_links)
        find = _open_source(stack, files, proof or _find_folder_proof(location), log, setting.path, demands)
        accepted = _try_publishers(find, files, demands, scope, of_policy)
        recomputed = _recompute(files, accepted, list_values(made_from))
    return _make_result(accepted, location, used, recomputed)


def _parse_scope(allow_missing: OneOrMany | None, *, weights_only: bool, partial: bool) -> Scope:
    patterns = list_values(allow_missing)
    if "" in patterns:
        refuse("VERIFY-06", "--allow-missing is empty", "give a file's name or a pattern, such as 'tokenizer*'")
    return Scope(weights_only, partial or bool(patterns), patterns)


def _fetch(model: StrPath, scope: Scope) -> Location:
    """Resolve the model's location. Of a Hub repository, a partial download has only one variant of the weights."""

    def choose(names: Sequence[str], cached: Collection[str]) -> list[str]:
        return choose_download(names, cached, scope.allowed_missing)

    return resolve(model, choose=choose if scope.is_partial else None)


def _find_folder_proof(location: Location) -> Path | None:
    """Return the proof of the folder that a single file may have been released in, unless the file has its own."""
    if location.path is None or location.is_folder or os.path.lexists(f"{location.path}.proof"):
        return None
    places = (folder / PROOF_NAME for folder in location.path.absolute().parents[:_PROOF_FOLDERS])
    return next((place for place in places if os.path.isfile(place)), None)  # noqa: PTH113  raises nothing


@contextmanager
def _failing_as_verdict(policy: dict[str, str | None] | None) -> Generator[None]:
    """Raise every failure as a ``VerificationError`` that names the trust policy, so that callers catch one type."""
    try:
        with translate_errors():
            yield
    except VerificationError as error:
        error.trust_policy = policy
        raise
    except OperatingError as error:
        raise VerificationError(UNDETERMINED, [Reason.from_error(error)], trust_policy=policy) from error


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


def _check_policy_location(policy: Path, location: Location) -> list[Objection]:
    """Reject a trust policy that came with the model, because a forger of the model could forge it too.

    A single file's folder may just be where the user works, so a policy beside it gives only a warning.
    """
    if location.path is None:
        return []
    if not location.is_folder:
        is_beside = policy.absolute().parent.resolve() == location.path.absolute().parent.resolve()
        return [objections.policy_beside_model()] if is_beside else []
    folder = location.path.resolve()
    places = (policy.resolve(), *(parent.resolve() for parent in Path(os.path.abspath(policy)).parents))  # noqa: PTH100  must not follow links
    if any(place.is_relative_to(folder) for place in places):
        fact = f"the trust policy {policy} is inside the model's folder, so it proves nothing about the model"
        refuse("VERIFY-02", fact, "get the policy from the log's members, keep it elsewhere, and name it with --policy")
    return []


def _open_source(
    stack: ExitStack, files: ModelFiles, proof: StrPath | None, log: str | None, policy: Path, demands: Requirements
) -> Callable[[str], Evidence]:
    """Return the function that finds one publisher's releases: in the log if there is one, else in the proof file."""
    if log is None:
        return VerifiedProof(files.location, proof, policy).find
    from glasslog_api.verify.log_search import open_search  # an offline verdict does not rest on the log reader

    return stack.enter_context(open_search(log, policy, files, proof, demands)).find


def _try_publishers(
    find: Callable[[str], Evidence], files: ModelFiles, demands: Requirements, scope: Scope, known: Sequence[Objection]
) -> _Comparison:
    """Return the first accepted release by any of the publishers, or raise the failure that says the most."""
    compared: list[_Comparison] = []
    failures: list[VerificationError] = []
    for publisher in demands.publishers:
        try:
            compared.append(_choose_release(find(publisher), files, demands, scope))
        except VerificationError as error:
            failures.append(error)
        except OperatingError as error:
            if len(demands.publishers) == 1:
                raise
            failures.append(VerificationError(UNDETERMINED, [Reason.from_error(error)]))
    of_others = [objection for each in compared if not each.is_accepted for objection in _warn_of_withdrawal(each)]
    compared = [each.add([*of_others, *known], demands) if each.is_accepted else each for each in compared]
    if accepted := next((each for each in compared if each.is_accepted), None):
        _check_max_age(accepted.evidence, demands)  # an old copy can still refuse, but it cannot clear a model
        return accepted

    # The model is refused only if it is refused for every publisher.
    if undetermined := next((failure for failure in failures if failure.status == UNDETERMINED), None):
        raise undetermined
    if not compared:
        raise VerificationError(REFUSED, dict.fromkeys(reason for failure in failures for reason in failure.reasons))
    closest = min(compared, key=_Comparison.distance)
    is_unread = {reason.code for reason in (*closest.reasons, *closest.differences)} == {LINK_CODE}
    raise VerificationError(
        UNDETERMINED if is_unread else REFUSED,
        [*closest.reasons, *closest.differences],
        summarize(closest.evidence.claims, closest.released),
        objections=[objection.to_value() for objection in closest.objections],
    )


def _warn_of_withdrawal(refused: _Comparison) -> Iterator[Objection]:
    """Yield the warnings that one accepted publisher's withdrawal gives to another's release of the same files."""
    if not refused.differences:
        for withdrawal in filter(is_for_cause, list_withdrawals(refused.evidence.claims, refused.released.release)):
            yield objections.other_publisher_withdrew(refused.released, withdrawal)


def _choose_release(evidence: Evidence, files: ModelFiles, demands: Requirements, scope: Scope) -> _Comparison:
    """Return the comparison with a release that passes every check, or else with the closest one."""
    of_copy = list(_check_copy(evidence, demands))
    compared: list[_Comparison] = []
    incomparable: OperatingError | None = None
    for released in evidence.candidates:
        try:
            match = compare(files, released, evidence.proof, scope)
        except OperatingError as error:
            if error.code != "VERIFY-08":
                raise
            incomparable = incomparable or error  # such as a release that lists no files; another one may match
            continue
        status = release_status(evidence.claims, released.release, evidence.publisher)
        unmet = list(demands.check(evidence.claims, released, is_offline=evidence.is_offline))
        unmet += [] if match.has_root else demands.check_other_weights()
        comparison = _Comparison(evidence, released, match, unmet).add([*status.objections, *of_copy], demands)
        is_proved = evidence.proof is not None and evidence.proof.release == released.release.id
        if comparison.is_accepted and (is_proved or not match.absent):
            return comparison
        compared.append(comparison)
    if incomparable is not None and all(comparison.differences for comparison in compared):
        raise incomparable
    return min(compared, key=_Comparison.distance)


def _check_copy(evidence: Evidence, demands: Requirements) -> Iterator[Objection]:
    """Warn if the copy of the log may hide something. A proof file always may, and the verdict says so anyway."""
    is_stale = time.time() - evidence.time_ms / 1_000 > STALE_SECONDS
    if is_stale and not evidence.is_offline and not evidence.is_current and demands.max_age is None:
        yield objections.stale_checkpoint(evidence.time_ms)
    if not evidence.is_complete:
        yield objections.incomplete_search()


def _check_max_age(evidence: Evidence, demands: Requirements) -> None:
    if (
        demands.max_age is not None
        and not evidence.is_current
        and time.time() - evidence.time_ms / 1_000 > demands.max_age
    ):
        stale = objections.stale_checkpoint(evidence.time_ms)
        source = "the proof file" if evidence.is_offline else "this copy of the log"
        fact = (
            f"the checkpoint in {source} was signed at {format_timestamp(evidence.time_ms)}, more than "
            f"{demands.max_age:,.0f} s ago, so it would not show a later withdrawal"
        )
        raise VerificationError(UNDETERMINED, [Reason(stale.code.value, fact, stale.next_step)])


def _recompute(files: ModelFiles, accepted: _Comparison, made_from: Sequence[str]) -> list[str]:
    if not made_from:
        return []
    if not accepted.match.has_root:
        fact = f"the derivation of {accepted.released.title} is that of its main weights, which are not here"
        refuse("VERIFY-08", fact, "download those too, or leave out --made-from")
    from glasslog_api.verify.derivations import recompute_derivations  # lazy: it needs NumPy
    from glasslog_lab._derivation.tensor_reader import Weights

    model = Weights(files.location, files.read_weights(accepted.released))
    return recompute_derivations(model, accepted.released, accepted.evidence.claims, accepted.evidence.proof, made_from)


def _make_result(
    accepted: _Comparison,
    location: Location,
    policy: dict[str, str | None] | None,
    recomputed: Sequence[str],
) -> VerifiedModel:
    evidence, released = accepted.evidence, accepted.released
    claims, contested = list_weights_claims(evidence.claims, released)
    return VerifiedModel(
        path=location.path or location.text,
        release=summarize(evidence.claims, released),
        files=accepted.match.files,
        absent=accepted.match.absent,
        has_main_weights=accepted.match.has_root,
        origin=evidence.origin,
        independence=evidence.independence[released.release.index].to_value(),
        log_size=evidence.size,
        as_of=format_timestamp(evidence.time_ms),
        withdrawals_checked=not evidence.is_offline,
        trust_policy=policy,
        revocation_checked=None if released.release.credit is None else not evidence.is_offline,
        warnings=tuple(Reason.from_objection(each) for each in accepted.objections if each.level is Level.WARNING),
        objections=tuple(objection.to_value() for objection in accepted.objections),
        notes=(*accepted.match.notes, *evidence.notes, *recomputed, *_list_notes(accepted)),
        claims=claims,
        contested=contested,
        statements=_describe_entries(evidence),
    )


def _list_notes(accepted: _Comparison) -> Iterator[str]:
    for objection in accepted.objections:
        # Competing claims have a field of their own. Programs written for 0.3.0 look for a withdrawn source here.
        is_note = objection.level is Level.NOTE and objection.code is not Code.COMPETING_CLAIM
        if is_note or objection.code is Code.SOURCE_WITHDRAWN:
            yield objection.sentence
    own = (entry for entry in accepted.evidence.lineage if entry.author == accepted.released.author)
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
