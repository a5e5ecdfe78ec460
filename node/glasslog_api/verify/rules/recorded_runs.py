"""Check ``verify --require run`` and ``--require replay``: that a release comes from recorded, replayed training."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.replay_weighing import WeighedReplay
from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.examiner_checks import list_replays
from glasslog.claims.index.logged_releases import LoggedRelease
from glasslog.claims.index.run_segments import list_outputs, list_segments
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.weight_derivations import derive_start, derives
from glasslog.claims.index.weights_attribution import list_producing_runs, resolve
from glasslog.claims.rules.training import find_break
from glasslog.claims.verdict.objections import name_work
from glasslog.predicates.field_types import HEAD, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.training import TrainingRun
from glasslog.publishers.statements import sponsor_of
from glasslog.text.quoting import quote_name
from glasslog_api.verify.result import Reason
from glasslog_api.verify.start.facts import list_runs

_NO_RUN = "the release comes from no recorded training run of its publisher"
_STEPS_MAX = 64  # models without a run between a release and its runs


@dataclass(frozen=True, slots=True)
class RunOrigin:
    """The runs that some weights come from.

    Attributes:
        runs: The runs.
        unchecked: The steps from the runs to the weights that nobody has checked, in words.
        problem: Why the runs do not count, even if those steps are accepted; None if they do.
    """

    runs: Sequence[Claim[TrainingRun]] = ()
    unchecked: Sequence[str] = ()
    problem: str | None = None

    def find_gap(self, or_search: str, *, allows_self_reported: bool) -> Reason | None:
        """Return why these runs do not meet ``--require run``; None if they do."""
        if self.problem is not None:
            return Reason("no-run", self.problem, f"do not load it; ask the publisher for it{or_search}")
        if not self.unchecked or allows_self_reported:
            return None
        runs = ", ".join(dict.fromkeys(f"{quote_name(run.predicate.name)} by {run.author}" for run in self.runs))
        fact = f"its lineage leads back to recorded training ({runs}), but {' and '.join(self.unchecked)}"
        return Reason("no-run", fact, "do not load it, unless you accept that; then add --allow-self-reported")


def find_origin(claims: Claims, released: LoggedRelease) -> RunOrigin:
    """Return the release's own runs or, if it has none, those of the base models that it cites."""
    own = claims.effective().by(released.author)
    if (runs := list_runs(own, released)) and released.root is not None:
        return _check_runs(own, runs, released.root)
    runs, unchecked, waiting = list[Claim[TrainingRun]](), list[str](), [(own, released.model)]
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
            runs += origin.runs
            unchecked += origin.unchecked
    return RunOrigin(runs, unchecked)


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
    for run in runs:
        states = (run.predicate.parent, run.predicate.initial_weights)
        if all(digest_of(state, TENSORS) for state in states) and derive_start(own, run) is None:
            fact = "its run fails the custody rule parent-mismatch: it does not begin with its parent's weights"
            return RunOrigin(problem=fact)
        if (found := find_break(run, list_segments(own, run))) is not None:
            return RunOrigin(problem=f"its run does not pass the custody rule step-gap: {found.fact}")
    return RunOrigin(runs, path.doubts)


def check_replays(claims: Claims, released: LoggedRelease, origin: RunOrigin, or_search: str) -> Reason | None:
    """Return why the replay requirement is unmet; None if another member successfully replayed each run.

    Anybody can become a publisher, so other publishers' replays count neither way. A sponsor is not independent (PB11).
    A reader who names its examiners accepts only a replay that counts.
    """
    runs = origin.runs or list_runs(claims, released)
    for run in runs:
        name, sponsors = quote_name(run.predicate.name), _list_sponsors(claims, run)
        view = claims.effective().trusting([run.author])
        replays = [WeighedReplay(view, replay, run) for replay in list_replays(view, run.digest(HEAD))]
        if diverged := [replay.claim.author for replay in replays if replay.flags]:
            fact = f"{diverged[0]} replayed run {name} and got a different result"
            step = f"do not load it; ask the publisher and {diverged[0]} to explain the difference"
            return Reason("no-replay", fact, step)
        matching = {
            replay.claim.author
            for replay in replays
            if replay.matches and replay.fault is None and (replay.weight is Weight.COUNTS or not claims.examiners)
        }
        if not matching - {run.author, *sponsors}:
            excluded = "the publisher's sponsors" if sponsors else "the publisher"
            who = "validator or trusted examiner" if claims.examiners else "member"
            fact = f"no {who} other than {excluded} attests a matching replay of run {name}"
            step = f"do not load it yet; ask the publisher to have an independent member replay the run{or_search}"
            return Reason("no-replay", fact, step)
    step = f"do not load it; ask the publisher for a release from a recorded run{or_search}"
    return None if runs else Reason("no-replay", "there is no run that could have been replayed", step)


def _list_sponsors(claims: Claims, run: Claim[TrainingRun]) -> set[str]:
    """Return the members that admitted a run's author, or that its names say are its sponsors."""
    if run.credit is None:
        return set()
    key_set = claims.registry.key_set(run.credit.publisher)
    names = [run.credit.name, *(() if key_set is None else key_set.names)]
    return claims.sponsors(run.author) | set(filter(None, map(sponsor_of, names)))
