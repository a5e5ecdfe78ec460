"""Verify what a model's files make a loader fetch, under the model's allowlist (specs/reference/allowlist.md)."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeAlias

from glasslog.claims import objections
from glasslog.claims.objections import Objection
from glasslog_api.verify.result import REFUSED, VerificationError, name_attested
from glasslog_host.shell_commands import format_command
from glasslog_lab._hub_addresses import find_hub_repository
from glasslog_lab._weights.loader_references import LoaderReference

if TYPE_CHECKING:
    from glasslog_api.verify.accepted_model import VerifiedFiles

Outcomes: TypeAlias = "dict[tuple[str, bool], VerifiedFiles | VerificationError]"

DEPTH_MAX = 4  # an adapter, its base, that model's code, and one more
REFERENCES_MAX = 64  # different ones for one model, at all depths together
_ASK_AUTHOR = "ask for a model that has these files in its own folder"


@dataclass(frozen=True, slots=True)
class CheckedReference:
    """A reference with its verdict. One that is not allowed has an ``objection``, and a status in place of 0."""

    reference: LoaderReference
    target: str
    verified: VerifiedFiles | None = None
    objection: Objection | None = None
    status: int = 0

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
    references: Sequence[LoaderReference], verify: Callable[[str, bool], VerifiedFiles], depth: int, outcomes: Outcomes
) -> list[CheckedReference]:
    """Return a verdict on each reference of a model that is itself ``depth`` references away from the first one.

    ``verify`` takes a target and whether it must have weights. ``outcomes`` collects its results at all depths.
    """
    return [_check(reference, verify, depth, outcomes) for reference in references]


def _check(
    reference: LoaderReference, verify: Callable[[str, bool], VerifiedFiles], depth: int, outcomes: Outcomes
) -> CheckedReference:
    # Loaders try a name as a path first, so a folder called ORG/NAME in the working directory takes its place.
    is_local = os.path.lexists(reference.value)
    target = os.path.abspath(reference.value) if is_local else reference.address or reference.value  # noqa: PTH100  must not follow links

    def refuse(cause: str, cure: str, status: int = REFUSED) -> CheckedReference:
        objection = objections.outside_reference(f"{reference.sentence}; {cause}", cure)
        return CheckedReference(reference, target, objection=objection, status=status)

    if not is_local and reference.address is None:
        return refuse("that is neither a path on this machine nor a model on the Hub", _ASK_AUTHOR)
    if not is_local and find_hub_repository(target) is None:
        return refuse(f"{target} is not a model repository, so no rule can allow it", _ASK_AUTHOR)
    if (key := (target, reference.is_model)) not in outcomes:
        if depth >= DEPTH_MAX or len(outcomes) + depth >= REFERENCES_MAX:
            return refuse(f"at most {REFERENCES_MAX} references are verified, to a depth of {DEPTH_MAX}", _ASK_AUTHOR)
        earlier = set(outcomes)
        try:
            outcomes[key] = verify(*key)
        except VerificationError as error:
            # In a circle, the models behind this one were accepted on the assumption that this one would be.
            for behind in outcomes.keys() - earlier:
                if not isinstance(outcomes[behind], VerificationError):
                    del outcomes[behind]
            outcomes[key] = error
    if not isinstance(outcome := outcomes[key], VerificationError):
        return CheckedReference(reference, target, outcome)

    reason = outcome.reasons[0]
    cure = reason.next_step.partition(objections.OR_EXCUSE_REFERENCE)[0]  # the objection adds that again
    if outcome.status != REFUSED:
        return refuse(f"that could not be verified: {reason.fact}", cure, outcome.status)
    if outcome.pin is None and outcome.release is None and not is_local:
        cure = f"do not load it yet; have an author in a rule's pinned_by run `{format_command('pin', target)}`"
    return refuse(f"no rule allows that: {reason.fact}", cure)
