"""Check ``verify --require run`` and ``--require replay``: that a release comes from recorded, replayed training."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.replay_weighing import WeighedReplay, covers
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.examiner_checks import list_replays
from glasslog.claims.index.logged_releases import LoggedRelease
from glasslog.claims.index.run_history import Stage, find_first_parent, list_outputs
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weight_derivations import derive_start, derives
from glasslog.claims.index.weights_attribution import list_producing_runs, resolve
from glasslog.claims.lineage.training_stages import list_concerning_weights
from glasslog.claims.verdict.objections import name_work
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.training import TrainingRun
from glasslog.publishers.statements import sponsor_of
from glasslog.text.quoting import quote_name
from glasslog_api.verify.result import Reason
from glasslog_api.verify.start.facts import list_own_stages, list_runs

_NO_RUN = "the release comes from no recorded training run of its publisher"
_STEPS_MAX = 64  # models without a run between a release and its runs


@dataclass(frozen=True, slots=True)
class RunOrigin:
    """The runs that some weights come from.

    Attributes:
        stages: The runs, as far as they led to the weights, oldest first.
        unchecked: The steps from the runs to the weights that nobody has checked, in words.
        problem: Why the runs do not count, even if those steps are accepted; None if they do.
    """

    stages: Sequence[Stage] = ()
    unchecked: Sequence[str] = ()
    problem: str | None = None

    def find_gap(self, or_search: str, *, allows_self_reported: bool) -> Reason | None:
        """Return why these runs do not meet ``--require run``; None if they do."""
        if self.problem is not None:
            return Reason("no-run", self.problem, f"do not load it; ask the publisher for it{or_search}")
        if not self.unchecked or allows_self_reported:
            return None
        named = (f"{quote_name(stage.run.predicate.name)} by {stage.run.author}" for stage in self.stages)
        runs = ", ".join(dict.fromkeys(named))
        fact = f"its lineage leads back to recorded training ({runs}), but {' and '.join(self.unchecked)}"
        return Reason("no-run", fact, "do not load it, unless you accept that; then add --allow-self-reported")


def find_origin(claims: Claims, released: LoggedRelease) -> RunOrigin:
    """Return the release's own runs or, if it has none, those of the base models that it cites."""
    own = claims.effective().by(released.author)
    if (runs := list_runs(own, released)) and released.root is not None:
        return _check_runs(own, runs, released.root)
    stages, unchecked, waiting = list[Stage](), list[str](), [(own, released.model)]
    for view, model in waiting:  # grows during the loop
        if not model.predicate.base_model or len(waiting) > _STEPS_MAX:
            return RunOrigin(problem=_NO_RUN)
        for reference in model.predicate.base_model:  # every part of a merge needs a run
            resolved = resolve(view, model, Model, reference)
            if not resolved.binds or resolved.digest is None:
                return RunOrigin(problem=_NO_RUN)
            base, base_view = resolved.candidates[0].attestations[0], resolved.candidates[0].view
            unchecked.append(_describe_step(claims, base, model))
            produced = (run.attestation for run, _ in list_producing_runs(base_view, resolved.digest))
            if not (base_runs := [run for run in produced if run is not None and run.author == base.author]):
                waiting.append((base_view, base))
                continue
            origin = _check_runs(base_view, base_runs, resolved.digest)
            if origin.problem is not None:
                return RunOrigin(problem=f"{_NO_RUN}; for its base {name_work(claims, base)}, {origin.problem}")
            stages += origin.stages
            unchecked += origin.unchecked
    return RunOrigin(stages, unchecked)


def _describe_step(claims: Claims, base: Claim[Model], model: Claim[Model]) -> str:
    relation = model.predicate.base_model_relation
    source = f"{name_work(claims, base)} by {base.author}"
    step = f"the step from {source} to {name_work(claims, model)}{f' ({relation})' if relation else ''}"
    return f"{step} is self-reported by {model.author}"


def _check_runs(own: Claims, runs: Sequence[Claim[TrainingRun]], root: bytes) -> RunOrigin:
    """Check that one author's runs are complete, begin with their parents' weights, and lead to a content root."""
    outputs = {output for run in runs for output in list_outputs(own, run)}
    path = derives(own, outputs, root, authors={runs[0].author})
    if path is None or path.new_parameters:
        return RunOrigin(
            problem="the release cites a run, but no checked derivation leads from that run to these weights"
        )
    stages = list_own_stages(own, runs, root)
    for stage in stages:
        problem = _find_problem(own, stage)
        if problem is None and not stage.ends and stage.run not in runs:
            problem = "has withdrawn the segment from which the training continued"
        if problem is not None:
            subject = "its run" if stage.run in runs else f"its earlier run {quote_name(stage.run.predicate.name)}"
            return RunOrigin(problem=f"{subject} {problem}")
    return RunOrigin(stages, path.doubts)


def _find_problem(own: Claims, stage: Stage) -> str | None:
    run = stage.run
    if not own.counts(run):
        return "was withdrawn as an error"
    parent, first = digest_of(run.predicate.parent, TENSORS), digest_of(run.predicate.initial_weights, TENSORS)
    if parent and first and derive_start(own, run) is None and find_first_parent(own, run) != parent:
        return "fails the custody rule parent-mismatch: it does not begin with its parent's weights"
    if (found := stage.find_break()) is not None:
        return f"does not pass the custody rule step-gap: {found.fact}"
    return None


def check_replays(claims: Claims, released: LoggedRelease, origin: RunOrigin, or_search: str) -> Reason | None:
    """Return why the replay requirement is unmet; None if another member successfully replayed each stage.

    Anybody can become a publisher, so other publishers' replays count neither way. A sponsor is not independent (PB11).
    A reader who names its examiners accepts only a replay that counts.
    """
    own = claims.effective().by(released.author)
    stages = origin.stages or list_own_stages(own, list_runs(claims, released), released.root)
    weights = list_concerning_weights(own, Model, released.model.weights or b"")
    for stage in stages:
        run = stage.run
        name, sponsors = quote_name(run.predicate.name), _list_sponsors(claims, run)
        view = claims.effective().trusting([run.author])
        replays = [WeighedReplay(view, replay, run, weights) for replay in list_replays(view, run.digest(HEAD))]
        if diverged := [replay.claim.author for replay in replays if replay.flags]:
            fact = f"{diverged[0]} replayed run {name} and got a different result"
            step = f"do not load it; ask the publisher and {diverged[0]} to explain the difference"
            return Reason("no-replay", fact, step)
        matching = [
            replay
            for replay in replays
            if replay.matches and replay.fault is None and replay.claim.author not in (run.author, *sponsors)
            if replay.weight is Weight.COUNTS or not claims.examiners
        ]
        if not covers(matching, stage):
            excluded = "the publisher's sponsors" if sponsors else "the publisher"
            who = "validator or trusted examiner" if claims.examiners else "member"
            fact = f"no {who} other than {excluded} attests a matching replay of run {name}"
            fact += " that was drawn from the segments that led to this release" if matching else ""
            step = f"do not load it yet; ask the publisher to have an independent member replay the run{or_search}"
            return Reason("no-replay", fact, step)
    step = f"do not load it; ask the publisher for a release from a recorded run{or_search}"
    return None if stages else Reason("no-replay", "there is no run that could have been replayed", step)


def _list_sponsors(claims: Claims, run: Claim[TrainingRun]) -> set[str]:
    """Return the members that admitted a run's author, or that its names say are its sponsors."""
    if run.credit is None:
        return set()
    key_set = claims.registry.key_set(run.credit.publisher)
    names = [run.credit.name, *(() if key_set is None else key_set.names)]
    return claims.sponsors(run.author) | set(filter(None, map(sponsor_of, names)))
