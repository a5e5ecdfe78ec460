"""Give the verdict on a model, for ``glasslog.verify`` and for the command (specs/reference/verifying.md).

The steps are:

1. Decide what is asked for: the rules of an allowlist (``allowlist_file``), or one that the options make (``request``).
2. For an ``hf://`` address, choose the commit and download its files (``hub_snapshot``).
3. Find the authors' releases or pins: in the proof file (``proof_file``), or in the log (``download_search``).
4. Compare the files with each of them (``file_comparison``).
5. Ask what the log has against it (``glasslog.claims.verdict.release_status``).
6. Check the caller's requirements (``requirements``, ``rule_conditions``).
7. Verify in the same way what the files make a loader fetch (``references``).

The model is verified if one release or pin passes steps 4 to 7 (``selection``), for one rule.
Steps 2 to 7 read one copy of the log, and are repeated if another copy could change a failure (``log_copies``).
If a rule refuses the commit of step 2 only for its references, the steps are repeated with the next older commit.
Entries that are not witnessed yet, or that the copy of the log has lost, can still stop it (``log_verdict``).

The comments below have the same numbers. Within this module a failure is a value, so that a step can add to it or try
again. ``Verifier.verify`` raises it.
"""

from __future__ import annotations

import os
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog.bundle.model_proof import PROOF_NAME
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.verdict.objections import Objection
from glasslog_api.arguments import OnProgress, StrPath, list_values, translate_errors
from glasslog_api.verify.files.model_files import ModelFiles
from glasslog_api.verify.request import (
    ISOLATED_ENDPOINT,
    Loading,
    Options,
    Request,
    check_trust_files,
    find_allowlist,
    find_copies,
    require_policy,
)
from glasslog_api.verify.result import REFUSED, UNDETERMINED, Reason, VerificationError, as_verdict, replace_reasons
from glasslog_api.verify.rules.requirements import NAME_AUTHOR, NO_AUTHOR, Requirements
from glasslog_api.verify.rules.selection import Accepted, Candidate, Outcome, select_rule
from glasslog_api.verify.search.evidence import Evidence, Wanted
from glasslog_api.verify.search.proof_file import VerifiedProof, locate_proof
from glasslog_api.verify.start.accepted_model import VerifiedFiles, describe_accepted
from glasslog_artifacts.files.locations import Location, is_url, mask_credentials, resolve
from glasslog_artifacts.hub.hub_addresses import find_hub_repository, parse_hub_url
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import OperatingError, refuse

if TYPE_CHECKING:
    from glasslog_api.verify.rules.cited_bases import CitedBase
    from glasslog_api.verify.rules.references import CheckedReference, Outcomes
    from glasslog_api.verify.search.chosen_snapshot import SkippedCommit, Snapshot
    from glasslog_api.verify.search.hub_snapshot import SnapshotFinder
    from glasslog_api.verify.search.log_copies import CopyChooser

type _Result = VerifiedFiles | VerificationError
_ADD_OFFLINE = "add --offline to rely on the proof file, which shows no later withdrawal"
_PROOF_FOLDERS = 2  # a file's own folder, and the one above for a file such as onnx/model.onnx


@dataclass(slots=True)
class _Task:
    """The state of the verification of one model or reference. A failure at any step reports what is known by then.

    Attributes:
        request: What is asked for.
        parents: The models through whose references this one was reached; empty for the model that the user named.
        outcomes: The verdicts on references so far. A model shares them with all its references, at any depth.
        path: Where the files are, once that is known.
        has_disallowed_reference: Whether the log and the rules refuse one of the model's references.
        is_disallowed: Whether the log and the rules caused a failure, and not the files or the network.
        skipped: The newer commits that were passed over because they are refused.
    """

    request: Request
    parents: Sequence[VerifiedFiles]
    outcomes: Outcomes
    path: Path | str | None = None
    has_disallowed_reference: bool = False
    is_disallowed: bool = False
    skipped: Sequence[SkippedCommit] = ()

    @property
    def is_reference(self) -> bool:
        """Whether another model's files named this model, and not the user."""
        return bool(self.parents)


class Verifier:
    """Verifies models under the same options. Each file is hashed once, however many models refer to it.

    ``loading`` may be changed before the first verdict. With ``is_cache_only``, the Hub is never contacted.
    ``skipped`` has the newer commits that the last verdict passed over, also if it was a failure.
    """

    def __init__(self, options: Options, on_progress: OnProgress, *, is_cache_only: bool = False) -> None:
        self.loading = Loading.BY_NAME
        self.skipped: Sequence[SkippedCommit] = ()
        self._options = options
        self._on_progress = on_progress
        self._is_cache_only = is_cache_only
        self._files_by_path: dict[Path | str, ModelFiles] = {}

    @cached_property
    def request(self) -> Request:
        """What the options and the allowlist ask for. Raises VerificationError if they are invalid."""
        try:
            with translate_errors():
                return _resolve_request(self._options)
        except OperatingError as error:
            raise as_verdict(error) from error

    @property
    def last_request(self) -> Request:
        """The request, with the copy of the log that the last verdict read."""
        if self.request.copies.is_empty:
            return self.request
        return replace(self.request, log=self._chooser.last_opened)

    @cached_property
    def _chooser(self) -> CopyChooser:
        # Imported late, so that an offline verdict does not rest on the log reader.
        from glasslog_api.verify.search.log_copies import CopyChooser

        return CopyChooser(self.request.copies)

    def verify(self, model: StrPath, *, needs_weights: bool = True) -> VerifiedFiles:
        """Return the verdict on a model. Raises VerificationError unless it is verified, so no caller can miss that."""
        # 1. Decide what is asked for.
        request = self.request.require_weights(needs_weights)

        def judge(request: Request) -> _Result:
            task = _Task(request, parents=(), outcomes={})
            result = self._run(model, task)
            self.skipped = task.skipped
            return result

        if request.copies.is_empty:
            result = judge(request)
        else:
            result = self._chooser.judge(request, judge)
        if isinstance(result, VerificationError):
            raise self._advise(result, model, request)

        notes = list(result.verdict.notes)
        for commit in self.skipped:
            notes.append(commit.sentence)
        verdict = replace(result.verdict, notes=tuple(notes))
        return replace(result, verdict=verdict)

    def _advise(self, failure: VerificationError, model: StrPath, request: Request) -> VerificationError:
        """Return a failure that names the trust policy and the allowlist, with next steps that suit the caller."""
        reasons = list(failure.reasons)
        is_unreachable = not request.copies.is_empty and self._chooser.is_unreachable
        if is_unreachable and self._could_verify_offline(model, request):
            reasons[0] = replace(reasons[0], next_step=f"{reasons[0].next_step}; or {_ADD_OFFLINE}")
        if self._options.offline and reasons[0].code == "no-log":
            reasons[0] = replace(reasons[0], next_step=f"{reasons[0].next_step}, and leave out --offline")
        if request.allowlist is not None:
            from glasslog_api.verify.allowlist_file import advise_keys

            # A next step has to name the keys of a rule instead of the command's options.
            reasons = [advise_keys(reason) for reason in reasons]

        advised = replace_reasons(failure, failure.status, reasons)
        advised.trust_policy = describe_policy(request.policy).to_value()
        advised.path = failure.path
        advised.allowlist = failure.allowlist or request.allowlist
        return advised

    def _could_verify_offline(self, model: StrPath, request: Request) -> bool:
        """Return whether permitting an offline verdict is all that it would take to get one."""
        if not request.accepts_releases or self._options.log is not None or is_url(os.fspath(model)):
            return False
        if request.allowlist is not None and request.copies.named is not None:
            return False  # An allowlist still uses a log that is named.
        try:
            location = resolve(model)
        except OperatingError:
            return False
        return os.path.isfile(self._options.proof or _find_folder_proof(location) or locate_proof(location))  # noqa: PTH113  raises nothing

    def _run(self, model: StrPath, task: _Task) -> _Result:
        """Return the verdict on a model or a reference. An error at any step becomes a failure."""
        try:
            with translate_errors():
                result: _Result | None = _find_request_problem(task.request)
                if result is None:
                    result = self._verify_model(model, task)
        except OperatingError as error:
            result = as_verdict(error)
        if isinstance(result, VerificationError):
            result.path = task.path
            return result

        # The verdict also reports the commits that were skipped for the model's references, each of them once.
        skipped_by_commit = {skipped.commit: skipped for skipped in task.skipped}
        for reference in result.referenced:
            for skipped in reference.skipped:
                skipped_by_commit[skipped.commit] = skipped
        task.skipped = list(skipped_by_commit.values())
        return replace(result, skipped=task.skipped)

    def _verify_model(self, model: StrPath, task: _Task) -> _Result:
        """Verify a path, a URL in an object store, or an ``hf://`` address."""
        if task.is_reference and self.loading is Loading.ISOLATED:
            from glasslog_api.verify.start.isolation import resolve_own_name

            model = resolve_own_name(os.fspath(model), task.parents)

        if find_hub_repository(model) is None:
            return self._verify_location(resolve(model), snapshot=None, task=task)

        finder = self._make_finder(os.fspath(model), task)
        try:
            return self._verify_address(finder, task)
        finally:
            task.skipped = finder.skipped

    def _make_finder(self, url: str, task: _Task) -> SnapshotFinder:
        """Return what chooses and downloads the commit for an ``hf://`` address."""
        # Imported late, so that the verdict on a folder does not rest on the code for the Hub.
        from glasslog_api.verify.search.hub_snapshot import SnapshotFinder
        from glasslog_api.verify.search.pinned_commits import is_commit_prefix

        address = parse_hub_url(mask_credentials(url))

        # The choice is locked if the loader will get the snapshot that is chosen here. Only then can the address mean
        # an approved commit that its branch has since left.
        if task.is_reference:
            is_locked = self.loading is Loading.ISOLATED  # Any other command loads its references by name.
        elif self.loading is Loading.BY_NAME:
            is_locked = False
        else:
            is_locked = not address.revision or is_commit_prefix(address.revision)
        return SnapshotFinder(url, task.request, is_locked=is_locked, may_download=not self._is_cache_only)

    def _verify_address(self, finder: SnapshotFinder, task: _Task) -> _Result:
        """Verify the commit that an address means. Only a disallowed commit makes way for an older one."""
        while True:
            outcomes_before = set(task.outcomes)
            task.path = None
            task.has_disallowed_reference = False

            result = self._verify_next_commit(finder, task)
            if isinstance(result, VerifiedFiles):
                return result

            result.path = result.path or task.path
            task.path = result.path

            # Damaged files or a network error must not lead to an older commit, or an attacker could downgrade.
            task.is_disallowed = finder.is_disallowed(result, by_reference=task.has_disallowed_reference)
            will_retry = task.is_disallowed and finder.skip(result)
            if not will_retry:
                if task.is_reference:
                    return finder.advise_isolation(result)
                return result

            # The verdicts on this commit's references may assume that the commit itself is verified.
            for key in task.outcomes.keys() - outcomes_before:
                del task.outcomes[key]

    def _verify_next_commit(self, finder: SnapshotFinder, task: _Task) -> _Result:
        try:
            # 2. Choose the commit and download its files.
            snapshot = finder.find()
            result = self._verify_location(snapshot.location, snapshot, task)
            if isinstance(result, VerifiedFiles):
                snapshot.record_revision()
        except VerificationError as error:
            return error  # There are no files, or there is no proof, to judge.
        return result

    def _verify_location(self, location: Location, snapshot: Snapshot | None, task: _Task) -> _Result:
        """Verify a folder or a file as a whole, or else as the parts that several pins of one commit cover."""
        task.path = location.path or location.text
        files = self._list_files(location, task.request)

        result = self._verify_files(files, snapshot, task)
        if isinstance(result, VerifiedFiles):
            return result

        # A pin can cover only some of a commit's files, so other pins may cover those that this one objects to.
        is_about_files = any(reason.file is not None for reason in result.reasons)
        if result.pin is None or not is_about_files:
            return result

        # Imported late, so that only a verdict on a pin rests on it.
        from glasslog_api.verify.files.pinned_parts import verify_parts

        def verify_part(part: ModelFiles) -> _Result:
            return self._verify_files(part, snapshot, task)

        # Only an isolated command that loads from its own cache cannot read the other files.
        is_by_name = snapshot is not None or (self._is_cache_only and not task.is_reference)
        hides_others = self.loading is Loading.ISOLATED and is_by_name
        return verify_parts(files, result, task.request, verify_part, hides_others)

    def _list_files(self, location: Location, request: Request) -> ModelFiles:
        path = location.path or location.text
        if path not in self._files_by_path:
            follows_links = request.follows_links or _is_in_private_cache(location)
            self._files_by_path[path] = ModelFiles(location, self._on_progress, follow=follows_links)
        return self._files_by_path[path]

    def _verify_files(self, files: ModelFiles, snapshot: Snapshot | None, task: _Task) -> _Result:
        """Run steps 3 to 7 on files that are at hand."""
        request = task.request
        check_trust_files(request, files.location)
        proof = self._choose_proof(files.location, task)

        # 3 to 6. Find a release or pin that has these files, that the log does not refuse, and that meets the request.
        with _judge(files, proof, request, ()) as outcome:
            if isinstance(outcome, VerificationError):
                return outcome
            candidate, _ = outcome
            notes = self._collect_notes(files, candidate, snapshot, task)
            verified = _describe_verified(outcome, files, snapshot, request, notes)
            bases = _list_vouched_bases(candidate, request)
        if request.log is None and not request.allows_offline:
            return _explain_unasked_log(verified)

        # 7. Verify what the files make a loader fetch. This comes last, so that the files of a refused model cannot
        #    make this machine download anything.
        if not candidate.match.references:
            return verified
        if any(parent.verdict.path == verified.verdict.path for parent in task.parents):
            return verified  # The references form a cycle, and this model's are already being verified.

        # Imported late, so that only the verdict on a model with references rests on them.
        from glasslog_api.verify.rules.references import add_references, fail_for_references, list_objections

        checked = self._check_references(verified, bases, task)
        task.has_disallowed_reference = any(reference.is_disallowed for reference in checked)

        # A rule may excuse a reference that failed, so the rules are applied again with those objections.
        reference_objections = list_objections(checked)
        if reference_objections:
            with _judge(files, proof, request, reference_objections) as outcome:
                if isinstance(outcome, VerificationError):
                    return fail_for_references(outcome, checked)
                verified = _describe_verified(outcome, files, snapshot, request, notes)
        return add_references(verified, checked)

    def _choose_proof(self, location: Location, task: _Task) -> StrPath | None:
        """Return the proof file to use, or None for the one in the model's usual place."""
        # The option names the proof of the user's model, which says nothing about a reference.
        if self._options.proof and not task.is_reference:
            return self._options.proof
        return _find_folder_proof(location)

    def _collect_notes(
        self, files: ModelFiles, candidate: Candidate, snapshot: Snapshot | None, task: _Task
    ) -> list[str]:
        """Return the notes on an accepted model. Recomputing a derivation for them can still raise a failure."""
        notes: list[str] = []
        if snapshot is not None:
            notes += snapshot.notes
        if not task.is_reference:
            made_from = list_values(self._options.made_from)
            notes += _recompute_derivation(files, candidate, made_from)
        return notes

    def _check_references(
        self, verified: VerifiedFiles, bases: Sequence[CitedBase], task: _Task
    ) -> list[CheckedReference]:
        """Verify each reference of a model, as a task of its own."""
        from glasslog_api.verify.rules.cited_bases import fetch_base, find_cited_files
        from glasslog_api.verify.rules.references import Failure, check_references

        def verify_reference(target: str, needs_weights: bool) -> VerifiedFiles | Failure:
            request = task.request.drop_model_options().require_weights(needs_weights)
            subtask = _Task(request, parents=[*task.parents, verified], outcomes=task.outcomes)
            result = self._run(target, subtask)
            if isinstance(result, VerifiedFiles):
                return result
            is_disallowed = subtask.is_disallowed and result.status == REFUSED
            return Failure(result, is_disallowed)

        def open_base(target: str) -> ModelFiles:
            location = fetch_base(target, task.request, may_download=not self._is_cache_only)
            return self._list_files(location, task.request)

        references = verified.candidate.match.references
        depth = len(task.parents)
        find_cited = partial(find_cited_files, bases, open_base)
        return check_references(references, verify_reference, find_cited, depth, task.outcomes)


# --- step 1: the request ---


def _resolve_request(options: Options) -> Request:
    """Return what the options ask for, with the allowlist that they or the environment name.

    Raises:
        OperatingError: VERIFY-06 the options are invalid or name no author; as ``apply_allowlist``.
    """
    requirements = options.parse_requirements()
    allowlist_path = find_allowlist(options.allowlist)
    if allowlist_path is not None:
        # Imported late, so that only a verdict under an allowlist rests on it.
        from glasslog_api.verify.allowlist_file import apply_allowlist

        return apply_allowlist(allowlist_path, options, requirements)

    if not requirements.wanted:
        refuse("VERIFY-06", NO_AUTHOR, NAME_AUTHOR)
    policy = require_policy(options.policy)
    return Request(
        policy=policy,
        copies=find_copies(options.log, policy, offline=options.offline),
        allows_offline=options.offline,
        follows_links=options.follow_links,
        alternatives=[requirements],
    )


def _find_request_problem(request: Request) -> VerificationError | None:
    """Return the failure if the request cannot allow any model, before any file is read or downloaded."""
    if not request.alternatives:
        fact = "the allowlist has no rule, and what no rule allows is refused"
        return VerificationError(REFUSED, [Reason("no-rule", fact, "add a rule that begins with the line [[allow]]")])
    if request.log is None and not request.accepts_releases:
        return _explain_missing_log()
    return None


def _explain_missing_log() -> VerificationError:
    reason = Reason("no-log", "pins are only in the log, and no log is given", "name the log with --log ADDRESS")
    return VerificationError(UNDETERMINED, [reason])


def _explain_unasked_log(verified: VerifiedFiles) -> VerificationError:
    """Return the lack of a verdict on files that match their proof file, which the caller did not say is enough."""
    fact = "the files match their proof file, but no log was asked about withdrawals"
    step = f"name a node or mirror with --log ADDRESS; or {_ADD_OFFLINE}"
    verdict = verified.verdict
    reasons = [Reason("no-log", fact, step)]
    return VerificationError(UNDETERMINED, reasons, verdict.release, objections=verdict.objections)


# --- steps 3 to 6: the files, the log and the requirements ---


def _is_in_private_cache(location: Location) -> bool:
    """Return whether this process is an isolated command, and a location is in its cache, which consists of links."""
    is_isolated = os.environ.get("HF_ENDPOINT") == ISOLATED_ENDPOINT
    home = os.environ.get("HF_HOME")
    if not is_isolated or not home or location.path is None:
        return False
    cache = Path(home, "hub").resolve()
    return location.path.parent.resolve().is_relative_to(cache)


def _find_folder_proof(location: Location) -> Path | None:
    """Return the proof of the folder that a single file may have been released in, unless the file has its own."""
    if location.path is None or location.is_folder:
        return None
    if os.path.lexists(f"{location.path}.proof"):
        return None
    for folder in location.path.absolute().parents[:_PROOF_FOLDERS]:
        proof = folder / PROOF_NAME
        if os.path.isfile(proof):  # noqa: PTH113  Path.is_file raises an error if the folder cannot be searched
            return proof
    return None


@contextmanager
def _judge(
    files: ModelFiles, proof: StrPath | None, request: Request, known: Sequence[Objection]
) -> Generator[Outcome]:
    """Give the release or pin that the files are accepted as, or the failure.

    The log stays open inside the ``with`` block, because describing the outcome searches it further.
    ``known`` are objections that do not come from the log. The rules weigh them together with the log's.
    """
    if request.log is None:
        yield _judge_offline(files, proof, request, known)
        return

    # Imported late, so that an offline verdict does not rest on the log reader.
    from glasslog_api.verify.rules.log_verdict import open_log

    # Hashing may take long, so it comes first: the log's checkpoint should still be recent at the verdict.
    files.identify()
    with open_log(request) as log:
        yield log.judge_download(files, proof, known)


def _judge_offline(files: ModelFiles, proof: StrPath | None, request: Request, known: Sequence[Objection]) -> Outcome:
    """Judge the files by the proof file alone."""
    verified_proof = VerifiedProof(files.location, proof, request.policy.path)

    def find_evidence(wanted: Wanted, requirements: Requirements) -> Evidence:
        if wanted.is_pinner:
            raise _explain_missing_log()
        return verified_proof.find(wanted, requirements)

    return select_rule(find_evidence, files, request, known)


def _list_vouched_bases(candidate: Candidate, request: Request) -> Sequence[CitedBase]:
    """Return the bases that a reference may be. An allowlist has none: what none of its rules allows is refused."""
    if request.allowlist is not None or not candidate.match.references:
        return ()
    from glasslog_api.verify.rules.cited_bases import list_cited_bases

    return list_cited_bases(candidate.evidence.claims, candidate.attested)


def _recompute_derivation(files: ModelFiles, candidate: Candidate, made_from: Sequence[str]) -> list[str]:
    """Check that the weights follow from the models of ``--made-from``, and return the notes that say so."""
    if not made_from:
        return []
    released = candidate.attested
    if isinstance(released, LoggedPin):
        refuse("VERIFY-08", f"{released.title} is pinned, and a pin has no derivation", "leave out --made-from")
    if not candidate.match.has_root:
        fact = f"the derivation of {released.title} is that of its main weights, which are not here"
        refuse("VERIFY-08", fact, "download those too, or leave out --made-from")

    # Imported late, so that only a verdict with this option rests on it.
    from glasslog_api.parts import runs

    weights = files.read_weights(released)
    return runs.recompute_derivations(files.location, weights, released, candidate.evidence, made_from)


# --- the result ---


def _describe_verified(
    accepted: Accepted, files: ModelFiles, snapshot: Snapshot | None, request: Request, notes: Sequence[str]
) -> VerifiedFiles:
    """Return the verdict on files that a rule has accepted."""
    candidate, _ = accepted
    location = files.location
    policy = describe_policy(request.policy).to_value()
    verdict = describe_accepted(accepted, location.path or location.text, policy, notes)
    names = [*files.entries, *candidate.match.beside]
    return VerifiedFiles(verdict, candidate, location, names, snapshot)
