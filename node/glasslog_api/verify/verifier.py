"""Give the verdict on a model, for ``glasslog.verify`` and for the command (specs/reference/verifying.md).

The steps are:

1. Decide what is asked for, from the options (``request``) and the allowlist (``allowlist_file``).
2. For an ``hf://`` address, choose the commit and download its files (``hub_snapshot``).
3. Find the authors' releases or pins: in the proof file (``proof_file``), or in the log (``download_search``).
4. Compare the files with each of them (``file_comparison``).
5. Ask what the log has against it (``glasslog.claims.verdict.release_status``).
6. Check the caller's requirements (``requirements``, ``rule_conditions``).
7. Under an allowlist, verify in the same way what the files make a loader fetch (``references``).

The model is verified if one release or pin passes steps 4 to 7 (``selection``), for one rule of an allowlist.
If a rule refuses the commit of step 2 only for its references, the steps are repeated with the next older commit.
Entries that are not witnessed yet, or that the copy of the log has lost, can still stop it (``log_verdict``).
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, TypeAlias

from glasslog.bundle.model_proof import PROOF_NAME
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.verdict.objections import Code, Objection
from glasslog_api.arguments import OnProgress, StrPath, list_values, translate_errors
from glasslog_api.verify.files.comparison import note_uncovered
from glasslog_api.verify.files.model_files import ModelFiles
from glasslog_api.verify.request import (
    ISOLATED_ENDPOINT,
    Loading,
    Options,
    Request,
    check_trust_files,
    choose_log,
    find_allowlist,
    require_policy,
)
from glasslog_api.verify.result import REFUSED, UNDETERMINED, Reason, VerificationError, as_verdict, replace_reasons
from glasslog_api.verify.rules.requirements import NAME_AUTHOR, NO_AUTHOR, Requirements
from glasslog_api.verify.rules.selection import Accepted, Candidate, Outcome, select_rule
from glasslog_api.verify.search.evidence import Evidence, Wanted
from glasslog_api.verify.search.proof_file import VerifiedProof
from glasslog_api.verify.start.accepted_model import VerifiedFiles, describe_accepted
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_lab._hub_addresses import find_hub_repository, parse_hub_url
from glasslog_lab._locations import Location, mask_credentials, resolve

if TYPE_CHECKING:
    from glasslog_api.verify.rules.references import CheckedReference, Outcomes
    from glasslog_api.verify.search.chosen_snapshot import SkippedCommit, Snapshot
    from glasslog_api.verify.search.hub_snapshot import SnapshotFinder

_Result: TypeAlias = VerifiedFiles | VerificationError
_PROOF_FOLDERS = 2  # a file's own folder, and the one above for a file such as onnx/model.onnx


@dataclass(slots=True)
class _Task:
    """The verification of one model or reference. A failure at any step reports what is known by then.

    ``parents`` are the models through whose references it was reached, and all of them share the ``outcomes``.
    After a failure, ``is_disallowed`` says whether the log and the rules caused it, and not the files or the network.
    """

    request: Request
    parents: Sequence[VerifiedFiles]
    outcomes: Outcomes
    path: Path | str | None = None
    has_disallowed_reference: bool = False
    is_disallowed: bool = False
    skipped: Sequence[SkippedCommit] = ()


class Verifier:
    """Verifies models under the same options. Each file is hashed once, however many models refer to it.

    ``loading`` may be changed before the first verdict. With ``is_cache_only``, the Hub is never contacted.
    ``skipped`` has the newer commits that the last verdict passed over, also if it was a failure.
    """

    def __init__(self, options: Options, on_progress: OnProgress, *, is_cache_only: bool = False) -> None:
        self.loading = Loading.BY_NAME
        self.skipped: Sequence[SkippedCommit] = ()
        self._options, self._on_progress, self._is_cache_only = options, on_progress, is_cache_only
        self._files = dict[Path | str, ModelFiles]()

    @cached_property
    def request(self) -> Request:
        """What the options and the allowlist ask for. Raises VerificationError if they are invalid."""
        try:
            with translate_errors():
                return _resolve_request(self._options)
        except OperatingError as error:
            raise as_verdict(error) from error

    def verify(self, model: StrPath, *, needs_weights: bool = True) -> VerifiedFiles:
        """Return the verdict on a model. Raises VerificationError unless it is verified, so no caller can miss that."""
        task = _Task(self.request.require_weights(needs_weights), (), {})
        result = self._run(model, task)
        self.skipped = task.skipped
        if isinstance(result, VerificationError):
            raise result
        notes = (*result.verdict.notes, *(each.sentence for each in task.skipped))
        return replace(result, verdict=replace(result.verdict, notes=notes))

    def _run(self, model: StrPath, task: _Task) -> _Result:
        try:
            with translate_errors():
                result = _find_request_problem(task.request) or self._verify_model(model, task)
        except OperatingError as error:
            result = as_verdict(error)
        if isinstance(result, VerificationError):
            return _complete_failure(result, task)
        skipped = (*task.skipped, *(each for other in result.referenced for each in other.skipped))
        task.skipped = list({each.commit: each for each in skipped}.values())
        return replace(result, skipped=task.skipped)

    def _verify_model(self, model: StrPath, task: _Task) -> _Result:
        if task.parents and self.loading is Loading.ISOLATED:
            from glasslog_api.verify.start.isolation import resolve_own_name

            model = resolve_own_name(os.fspath(model), task.parents)
        if find_hub_repository(model) is None:
            return self._verify_location(resolve(model), None, task)
        finder = self._make_finder(os.fspath(model), task)
        try:
            return self._verify_address(finder, task)
        finally:
            task.skipped = finder.skipped

    def _verify_address(self, finder: SnapshotFinder, task: _Task) -> _Result:
        """Verify the commit that an address means. Only a disallowed commit makes way for an older one."""
        while True:
            earlier = set(task.outcomes)
            task.path, task.has_disallowed_reference = None, False
            try:
                snapshot = finder.find()
                result = self._verify_location(snapshot.location, snapshot, task)
                if isinstance(result, VerifiedFiles):
                    snapshot.record_revision()
                    return result
            except VerificationError as error:  # there are no files or no proof to judge
                result = error
            task.path = result.path = result.path or task.path
            task.is_disallowed = finder.is_disallowed(result, by_reference=task.has_disallowed_reference)
            if not (task.is_disallowed and finder.skip(result)):
                return finder.advise_isolation(result) if task.parents else result
            for key in task.outcomes.keys() - earlier:  # they may assume the skipped commit
                del task.outcomes[key]

    def _verify_location(self, location: Location, snapshot: Snapshot | None, task: _Task) -> _Result:
        task.path = location.path or location.text
        if task.path not in self._files:
            follow = task.request.follows_links or _is_in_private_cache(location)
            self._files[task.path] = ModelFiles(location, self._on_progress, follow=follow)
        files = self._files[task.path]
        result = self._verify_files(files, snapshot, task)
        if isinstance(result, VerifiedFiles) or result.pin is None or all(each.file is None for each in result.reasons):
            return result
        from glasslog_api.verify.files.pinned_parts import verify_parts  # only a verdict on a pin rests on it

        # Only an isolated command that loads from its own cache cannot read the other files.
        is_by_name = snapshot is not None or (self._is_cache_only and not task.parents)
        hides_others = self.loading is Loading.ISOLATED and is_by_name
        return verify_parts(
            files, result, task.request, lambda part: self._verify_files(part, snapshot, task), hides_others
        )

    def _make_finder(self, url: str, task: _Task) -> SnapshotFinder:
        # No verdict on a folder rests on these.
        from glasslog_api.verify.search.hub_snapshot import SnapshotFinder
        from glasslog_api.verify.search.pinned_commits import is_commit_prefix

        address = parse_hub_url(mask_credentials(url))
        if not task.parents:
            is_locked = self.loading is not Loading.BY_NAME and (
                not address.revision or is_commit_prefix(address.revision)
            )
        else:
            is_locked = self.loading is Loading.ISOLATED
        return SnapshotFinder(url, task.request, is_locked=is_locked, may_download=not self._is_cache_only)

    def _verify_files(self, files: ModelFiles, snapshot: Snapshot | None, task: _Task) -> _Result:
        request, location, is_first = task.request, files.location, not task.parents
        known = check_trust_files(request, location)
        proof = (self._options.proof if is_first else None) or _find_folder_proof(location)
        if isinstance(accepted := _judge(files, proof, request, known), VerificationError):
            return accepted
        notes = [] if snapshot is None else list(snapshot.notes)
        if is_first:
            notes += _recompute(files, accepted[0], list_values(self._options.made_from))
        references = accepted[0].match.references
        if request.allowlist is None:
            notes += (note_uncovered(reference.sentence) for reference in references)

        def conclude(accepted: Accepted) -> VerifiedFiles:
            policy = describe_policy(request.policy).to_value()
            verdict = describe_accepted(accepted, location.path or location.text, policy, notes)
            return VerifiedFiles(verdict, accepted[0], location, [*files.entries, *accepted[0].match.beside], snapshot)

        verified = conclude(accepted)
        is_cycle = any(parent.verdict.path == verified.verdict.path for parent in task.parents)
        if request.allowlist is None or not references or is_cycle:
            return verified

        # Only now, so that the files of a refused model cannot make this machine download anything.
        checked = self._check_references(verified, task)
        task.has_disallowed_reference = any(each.is_disallowed for each in checked)
        if found := [each.objection for each in checked if each.objection is not None]:
            outcome = _judge(files, proof, request, [*known, *found])  # a rule may excuse them
            if isinstance(outcome, VerificationError):
                is_unknown = all(each.status != REFUSED for each in checked)
                is_only_cause = all(reason.code == Code.OUTSIDE_REFERENCE for reason in outcome.reasons)
                status = UNDETERMINED if is_unknown and is_only_cause else outcome.status
                return replace_reasons(outcome, status, outcome.reasons)
            verified = conclude(outcome)
        listed = tuple(item for each in checked for item in each.describe())
        referenced = [each.verified for each in checked if each.verified is not None]
        return replace(verified, verdict=replace(verified.verdict, references=listed), referenced=referenced)

    def _check_references(self, verified: VerifiedFiles, task: _Task) -> list[CheckedReference]:
        # Only a verdict under an allowlist rests on these.
        from glasslog_api.verify.allowlist_file import drop_model_options
        from glasslog_api.verify.rules.references import Failure, check_references

        def verify(target: str, needs_weights: bool) -> VerifiedFiles | Failure:
            request = drop_model_options(task.request).require_weights(needs_weights)
            subtask = _Task(request, [*task.parents, verified], task.outcomes)
            if isinstance(result := self._run(target, subtask), VerifiedFiles):
                return result
            return Failure(result, subtask.is_disallowed and result.status == REFUSED)

        return check_references(verified.candidate.match.references, verify, len(task.parents), task.outcomes)


def _resolve_request(options: Options) -> Request:
    """Return what the options ask for, with the allowlist that they or the environment name.

    Raises:
        OperatingError: VERIFY-06 the options are invalid or name no author; as ``apply_allowlist``.
    """
    requirements = options.parse_requirements()
    if (path := find_allowlist(options.allowlist)) is not None:
        from glasslog_api.verify.allowlist_file import apply_allowlist  # no other verdict rests on it

        return apply_allowlist(path, options, requirements)
    if not requirements.wanted:
        refuse("VERIFY-06", NO_AUTHOR, NAME_AUTHOR)
    policy = require_policy(options.policy)
    log = choose_log(options.log, policy, offline=options.offline)
    return Request(policy, log, options.follow_links, [requirements])


def _is_in_private_cache(location: Location) -> bool:
    """Return whether this process is an isolated command, and a location is in its cache, which consists of links."""
    home = os.environ.get("HF_HOME")
    if location.path is None or not home or os.environ.get("HF_ENDPOINT") != ISOLATED_ENDPOINT:
        return False
    return location.path.parent.resolve().is_relative_to(Path(home, "hub").resolve())


def _find_request_problem(request: Request) -> VerificationError | None:
    """Return the failure if the request cannot allow any model."""
    if not request.alternatives:
        fact = "the allowlist has no rule, and what no rule allows is refused"
        return VerificationError(REFUSED, [Reason("no-rule", fact, "add a rule that begins with the line [[allow]]")])
    return _explain_missing_log() if request.log is None and not request.accepts_releases else None


def _judge(files: ModelFiles, proof: StrPath | None, request: Request, known: Sequence[Objection]) -> Outcome:
    """Return what the log, or without one the proof file, has to accept the files as."""
    if request.log is not None:
        from glasslog_api.verify.rules.log_verdict import open_log  # no offline verdict rests on the log reader

        files.identify()  # hashing may take long, and the checkpoint should be recent afterwards
        with open_log(request) as log:
            return log.judge_download(files, proof, known)
    verified = VerifiedProof(files.location, proof, request.policy.path)

    def find(wanted: Wanted, demands: Requirements) -> Evidence:
        if wanted.is_pinner:
            raise _explain_missing_log()
        return verified.find(wanted, demands)

    return select_rule(find, files, request, known)


def _explain_missing_log() -> VerificationError:
    reason = Reason("no-log", "pins are only in the log, and no log is given", "name the log with --log ADDRESS")
    return VerificationError(UNDETERMINED, [reason])


def _find_folder_proof(location: Location) -> Path | None:
    """Return the proof of the folder that a single file may have been released in, unless the file has its own."""
    if location.path is None or location.is_folder or os.path.lexists(f"{location.path}.proof"):
        return None
    places = (folder / PROOF_NAME for folder in location.path.absolute().parents[:_PROOF_FOLDERS])
    return next((place for place in places if os.path.isfile(place)), None)  # noqa: PTH113  raises nothing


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


def _complete_failure(failure: VerificationError, task: _Task) -> VerificationError:
    """Return a failure that names the trust policy, the allowlist and the model's path."""
    if task.request.allowlist is not None:
        from glasslog_api.verify.rules.rule_conditions import advise_keys

        failure = replace_reasons(failure, failure.status, map(advise_keys, failure.reasons))
    failure.trust_policy, failure.path = describe_policy(task.request.policy).to_value(), task.path
    failure.allowlist = failure.allowlist or task.request.allowlist
    return failure
