"""Verify what a model's files make a loader fetch, under the model's allowlist (specs/reference/allowlist.md)."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, NamedTuple

from glasslog.claims.verdict import objections
from glasslog.claims.verdict.objections import Objection
from glasslog_api.verify.result import REFUSED, VerificationError, name_attested
from glasslog_artifacts.hub.hub_addresses import find_hub_repository
from glasslog_artifacts.weights.loader_references import LoaderReference
from glasslog_host.shell_commands import format_command

if TYPE_CHECKING:
    from glasslog_api.verify.start.accepted_model import VerifiedFiles


class Failure(NamedTuple):
    """A reference that did not verify. It ``is_disallowed`` if the log and the rules refuse it, whatever its files."""

    error: VerificationError
    is_disallowed: bool


type Outcomes = dict[tuple[str, bool], VerifiedFiles | Failure]
type Verify = Callable[[str, bool], VerifiedFiles | Failure]

DEPTH_MAX = 4  # an adapter, its base, that model's code, and one more
REFERENCES_MAX = 64  # different ones for one model, at all depths together
_ASK_AUTHOR = "ask for a model that has these files in its own folder"


@dataclass(frozen=True, slots=True)
class CheckedReference:
    """A reference with its verdict. One that is not allowed has an ``objection``, and a status in place of 0.

    ``is_disallowed`` is as in ``Failure``.
    """

    reference: LoaderReference
    target: str
    verified: VerifiedFiles | None = None
    objection: Objection | None = None
    status: int = 0
    is_disallowed: bool = False

    def describe(self) -> Iterator[dict[str, Any]]:
        """Yield the items of ``VerifiedModel.references`` for this reference, and for those behind it."""
        verdict = None if self.verified is None else self.verified.verdict
        yield {
            "reference": self.target,
            "file": self.reference.file,
            "field": self.reference.field,
            "named_by": None,
            "verified": verdict is not None,
            "verified_as": None if verdict is None else name_attested(verdict),
            "path": None if verdict is None else str(verdict.path),
        }
        for further in () if verdict is None else verdict.references:
            yield further | {"named_by": further["named_by"] or self.target}


def check_references(
    references: Sequence[LoaderReference], verify: Verify, depth: int, outcomes: Outcomes
) -> list[CheckedReference]:
    """Return a verdict on each reference of a model that is itself ``depth`` references away from the first one.

    ``verify`` takes a target and whether it must have weights. ``outcomes`` collects its results at all depths.
    """
    return [_check(reference, verify, depth, outcomes) for reference in references]


def list_objections(checked: Sequence[CheckedReference]) -> list[Objection]:
    """Return the objections to these references."""
    return [each.objection for each in checked if each.objection is not None]


def _check(reference: LoaderReference, verify: Verify, depth: int, outcomes: Outcomes) -> CheckedReference:
    # Loaders try a name as a path first, so a folder called ORG/NAME in the working directory takes its place.
    is_local = os.path.lexists(reference.value)
    target = os.path.abspath(reference.value) if is_local else reference.address or reference.value  # noqa: PTH100  must not follow links
    if not is_local and find_hub_repository(reference.address) is None:
        return reject_unsupported(reference, target)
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
    rejected = reject_reference(reference, target, outcome.error, is_local=is_local)
    return replace(rejected, is_disallowed=outcome.is_disallowed)


def reject_unsupported(reference: LoaderReference, target: str) -> CheckedReference:
    """Return the verdict on a reference that is neither an existing path nor a model on the Hub."""
    cause = f"{target} is not a model repository, so no rule can allow it"
    if reference.address is None:
        cause = "that is neither a path on this machine nor a model on the Hub"
    return _reject(reference, target, cause, _ASK_AUTHOR)


def reject_reference(
    reference: LoaderReference, target: str, failure: VerificationError, *, is_local: bool
) -> CheckedReference:
    """Return the verdict on a reference whose target did not verify."""
    reason = failure.reasons[0]
    cure = reason.next_step.partition(objections.OR_EXCUSE_REFERENCE)[0]  # the objection adds that again
    if failure.status != REFUSED:
        return _reject(reference, target, f"that could not be verified: {reason.fact}", cure, failure.status)
    if failure.pin is None and failure.release is None and not is_local:
        cure = f"do not load it yet; have an author in a rule's pinned_by run `{format_command('pin', target)}`"
    return _reject(reference, target, f"no rule allows that: {reason.fact}", cure)


def _reject(reference: LoaderReference, target: str, cause: str, cure: str, status: int = REFUSED) -> CheckedReference:
    objection = objections.outside_reference(f"{reference.sentence}; {cause}", cure)
    return CheckedReference(reference, target, objection=objection, status=status, is_disallowed=status == REFUSED)
