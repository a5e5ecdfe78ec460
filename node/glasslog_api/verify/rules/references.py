"""Verify what a model's files make a loader fetch, under the model's own rules (specs/reference/verifying.md)."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from glasslog.claims.verdict import objections
from glasslog.claims.verdict.objections import Code, Objection
from glasslog_api.verify.result import REFUSED, UNDETERMINED, VerificationError, name_attested, replace_reasons
from glasslog_api.verify.rules.requirements import OR_ACCEPT
from glasslog_artifacts.hub.hub_addresses import find_hub_repository
from glasslog_artifacts.weights.loader_references import LoaderReference
from glasslog_host.shell_commands import format_command

if TYPE_CHECKING:
    from glasslog_api.verify.start.accepted_model import VerifiedFiles


class Failure(NamedTuple):
    """A reference that did not verify. It ``is_disallowed`` if the log and the rules refuse it, whatever its files."""

    error: VerificationError
    is_disallowed: bool


@dataclass(frozen=True, slots=True)
class CitedFiles:
    """What was found for a reference to a cited base.

    Attributes:
        path: The files that were compared; None if the reference names nothing that a loader could open here.
        title: What they were verified as.
        references: What they make a loader fetch in turn.
    """

    path: Path | str | None
    title: str = ""
    references: Sequence[LoaderReference] = ()


type Outcomes = dict[tuple[str, bool], VerifiedFiles | Failure]
type Verify = Callable[[str, bool], VerifiedFiles | Failure]
type FindCited = Callable[[LoaderReference, str | None], CitedFiles | None]

DEPTH_MAX = 4  # an adapter, its base, that model's code, and one more
REFERENCES_MAX = 64  # different ones for one model, at all depths together
_ASK_AUTHOR = "ask for a model that has these files in its own folder"


@dataclass(frozen=True, slots=True)
class CheckedReference:
    """A reference with its verdict. One that is not allowed has an ``objection``, and a status in place of 0.

    ``is_disallowed`` is as in ``Failure``. ``cited`` is set if the model's own lineage vouches for it.
    """

    reference: LoaderReference
    target: str
    verified: VerifiedFiles | None = None
    objection: Objection | None = None
    status: int = 0
    is_disallowed: bool = False
    cited: CitedFiles | None = None

    def describe(self) -> Iterator[dict[str, Any]]:
        """Yield the items of ``VerifiedModel.references`` for this reference, and for those behind it."""
        item = {
            "reference": self.target,
            "file": self.reference.file,
            "field": self.reference.field,
            "named_by": None,
        }
        if self.cited is not None and self.cited.path is not None:
            yield item | {"verified": True, "verified_as": self.cited.title, "path": str(self.cited.path)}
        elif self.verified is None:
            yield item | {"verified": False, "verified_as": None, "path": None}
        else:
            verdict = self.verified.verdict
            yield item | {"verified": True, "verified_as": name_attested(verdict), "path": str(verdict.path)}
            for further in verdict.references:
                yield further | {"named_by": further["named_by"] or self.target}


def check_references(
    references: Sequence[LoaderReference], verify: Verify, find_cited: FindCited, depth: int, outcomes: Outcomes
) -> list[CheckedReference]:
    """Return a verdict on each reference of a model that is itself ``depth`` references away from the first one.

    ``verify`` takes a target and whether it must have weights. ``outcomes`` collects its results at all depths.
    ``find_cited`` returns a target's files if they are those of a base that the model's lineage cites.
    """
    checked: list[CheckedReference] = []
    for reference in references:
        target = _locate(reference)
        cited = find_cited(reference, target)
        if cited is None:
            checked.append(_check(reference, verify, depth, outcomes))
            continue
        checked.append(CheckedReference(reference, target or reference.value, cited=cited))
        # The citation covers the base's own files, and not what those make a loader fetch.
        checked += [_check(further, verify, depth + 1, outcomes) for further in cited.references]
    return checked


def _locate(reference: LoaderReference) -> str | None:
    """Return the path or the Hub's address that a loader would open; None if the reference is neither."""
    # Loaders try a name as a path first, so a folder called ORG/NAME in the working directory takes its place.
    if os.path.lexists(reference.value):
        return os.path.abspath(reference.value)  # noqa: PTH100  must not follow links
    if find_hub_repository(reference.address) is None:
        return None
    return reference.address


def list_objections(checked: Sequence[CheckedReference]) -> list[Objection]:
    """Return the objections to these references."""
    return [each.objection for each in checked if each.objection is not None]


def _check(reference: LoaderReference, verify: Verify, depth: int, outcomes: Outcomes) -> CheckedReference:
    target = _locate(reference)
    if target is None:
        return reject_unsupported(reference, reference.address or reference.value)
    if (key := (target, reference.is_model)) not in outcomes:
        if depth >= DEPTH_MAX or len(outcomes) + depth >= REFERENCES_MAX:
            limits = f"at most {REFERENCES_MAX} references are verified, to a depth of {DEPTH_MAX}"
            return _reject(reference, target, limits, _ASK_AUTHOR)
        earlier = set(outcomes)
        outcomes[key] = verify(*key)
        if isinstance(outcomes[key], Failure):
            # In a circle, the models behind this one were accepted on the assumption that this one would be.
            for behind in outcomes.keys() - earlier:
                if not isinstance(outcomes[behind], Failure):
                    del outcomes[behind]
    if not isinstance(outcome := outcomes[key], Failure):
        return CheckedReference(reference, target, outcome)
    rejected = reject_reference(reference, target, outcome.error, is_local=target != reference.address)
    return replace(rejected, is_disallowed=outcome.is_disallowed)


def reject_unsupported(reference: LoaderReference, target: str) -> CheckedReference:
    """Return the verdict on a reference that is neither an existing path nor a model on the Hub."""
    cause = f"{target} is not a model repository, so nobody can vouch for it"
    if reference.address is None:
        cause = "that is neither a path on this machine nor a model on the Hub"
    return _reject(reference, target, cause, _ASK_AUTHOR)


def reject_reference(
    reference: LoaderReference, target: str, failure: VerificationError, *, is_local: bool
) -> CheckedReference:
    """Return the verdict on a reference whose target did not verify."""
    reason = failure.reasons[0]
    cure = reason.next_step.partition(OR_ACCEPT)[0]  # the refusal of this model says how to accept the reference
    if failure.status != REFUSED:
        return _reject(reference, target, f"that could not be verified: {reason.fact}", cure, failure.status)
    if failure.pin is None and failure.release is None and not is_local:
        cure = f"do not load it yet; have an author whose pins you accept run `{format_command('pin', target)}`"
    return _reject(reference, target, f"that is not allowed: {reason.fact}", cure)


def _reject(reference: LoaderReference, target: str, cause: str, cure: str, status: int = REFUSED) -> CheckedReference:
    objection = objections.outside_reference(f"{reference.sentence}; {cause}", cure)
    return CheckedReference(reference, target, objection=objection, status=status, is_disallowed=status == REFUSED)


def add_references(verified: VerifiedFiles, checked: Sequence[CheckedReference]) -> VerifiedFiles:
    """Return a verdict that also lists the model's references, and has the files of those that were verified."""
    descriptions: list[dict[str, Any]] = []
    referenced: list[VerifiedFiles] = []
    notes = list(verified.verdict.notes)
    for reference in checked:
        descriptions += reference.describe()
        if reference.verified is not None:
            referenced.append(reference.verified)
        if reference.cited is not None and reference.cited.path is None:
            notes.append(f"{reference.reference.sentence}. It is not on this machine: verify the base that you load.")
    verdict = replace(verified.verdict, references=tuple(descriptions), notes=tuple(notes))
    return replace(verified, verdict=verdict, referenced=referenced)


def fail_for_references(failure: VerificationError, checked: Sequence[CheckedReference]) -> VerificationError:
    """Return the failure of a model whose references no rule excuses."""
    is_any_refused = any(reference.status == REFUSED for reference in checked)
    has_other_cause = any(reason.code != Code.OUTSIDE_REFERENCE for reason in failure.reasons)
    if is_any_refused or has_other_cause:
        status = failure.status
    else:
        status = UNDETERMINED  # If a reference merely has no verdict, the model has none either (VD6).
    return replace_reasons(failure, status, failure.reasons)
