"""The attestations of one publication: a LoRA fine-tune of a pinned public base, merged and released."""

from __future__ import annotations

from typing import Literal

from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import Derivation, RecordedState, pin_base
from support.audit_ledger import LAB
from support.claims_ledger import Step, Story, fixes, model, names, root, segment, withdrawal_of

REPOSITORY, COMMIT = "public-org/base-135m", "12fd25f77366fa6b3b4b768ec3050bf629380bac"
PIN = pin_base(REPOSITORY, COMMIT, root("base"))
_KEPT = ("corpus", "holdout", "bar", "tune-run", "tune-1", "tune-2", "tuned", "evaluation", "release")


def derivation(
    *sources: str, new: int = 0, checked: Literal["exact", "rounding", "recorder", "no"] = "exact"
) -> Derivation:
    roots = tuple(fixes(TENSORS, source) for source in sources)
    return Derivation(sources=roots, new_parameters=new, dropped_parameters=0, checked=checked)


def make_published() -> Story:
    """The run starts at "first", derived from "base", and ends at "last", from which "tuned" is derived."""
    story = Story()
    story.steps = {name: story.steps[name] for name in _KEPT}
    first = model("first", format="memory", license=None, derivation=derivation("base", new=100))
    story.add("first", Step(LAB, first), after="bar")
    story.change("tune-run", parent=PIN, initial_weights=fixes(TENSORS, "first"))
    story.steps["tune-2"] = Step(LAB, segment("tune-2", "tune-run", 2, (6, 10), "tune-1", "last", closed="finished"))
    story.change("tune-1", checkpoint=names(TENSORS, "halfway"))
    last = RecordedState(run=fixes(HEAD, "tune-run"), step=10, params_root=fixes(TENSORS, "last"))
    story.change("tuned", base_model=(PIN,), recorded=(last,), derivation=derivation("last", checked="rounding"))
    return story.change("release", content_summary=None)


def correct(story: Story, step: str, **mistake: object) -> Story:
    """Make a mistake in one step, withdraw it as an error, and attest the step again without the mistake."""
    story.add(f"{step}-gone", Step(LAB, withdrawal_of(step))).copy(f"{step}-again", step)
    return story.change(step, **mistake)
