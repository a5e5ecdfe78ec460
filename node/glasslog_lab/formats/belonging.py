"""Check that exported attestations describe the same model (M15)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from glasslog.predicates.base import Subject
from glasslog.predicates.model import Model, RecordedState
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.predicates.values import HEAD, TENSORS
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bill import Bill, find_dataset, hex_digests, list_tested_on, list_trained_on


def check_bill(bom: Bill) -> list[str]:
    """Check that all runs, evaluations and releases belong to the model; return warnings about unused datasets.

    Evaluations and releases are matched by their subjects' digests.

    Raises:
        OperatingError: EXPORT-01 unless there is exactly one model; EXPORT-06 if an attestation is unrelated to it.
    """
    subjects, model = bom.need_model()
    known = bom.known[Model][0] | {pair for file in model.files for pair in hex_digests(file.digest).items()}
    joined: list[tuple[str, Sequence[Subject], Mapping[str, bytes | str] | None]] = [
        (f"evaluation of {claim.metric}", about, None) for about, claim in bom.evaluations
    ]
    joined += [(f"release {claim.purl}", about, claim.model.digest) for about, claim in bom.releases]
    for what, about, named in joined:
        digests = {
            pair for digest in (*(subject.digest for subject in about), named) for pair in hex_digests(digest).items()
        }
        if not digests & known:
            fact = f"the {what} is for {_show_subject(about)}, but {model.name!r} is {_show_subject(subjects)}"
            raise OperatingError("EXPORT-06", fact, "omit it, or pass the attestation of the model that it is about")
    for run in bom.runs:
        require_outputs(bom, run)
    return list(_warn_unused(bom, model))


def require_outputs(bom: Bill, attested: tuple[tuple[Subject, ...], TrainingRun]) -> list[Subject]:
    """Return the subjects of all models, after checking that the training run produced each of them.

    A model belongs to a run if its weights are a final or recorded state of the run, or if a release says so.

    Raises:
        OperatingError: EXPORT-06 if nothing links a model to the run.
    """
    named, run = attested
    heads = {subject.digest[HEAD] for subject in named if HEAD in subject.digest}
    segments = [part for _, part in bom.segments if part.run.digest.get(HEAD) in heads]
    ends = [root for part in segments if part.params_root and (root := part.params_root.digest.get(TENSORS))]
    for (subjects, model), known in zip(bom.models, bom.known[Model], strict=True):
        root = next((subject.digest[TENSORS] for subject in subjects if TENSORS in subject.digest), None)
        states = [state for state in model.recorded if state.run.digest.get(HEAD) in heads]
        made_from = {root, *(base.digest.get(TENSORS) for base in model.base_model if base.digest and model.operations)}
        is_stated = any(_may_reach(segments, ends, state) for state in states) or _is_released(bom, known, heads)
        if not made_from & set(ends) and not is_stated:
            shown = "no content root" if root is None else f"the content root {_show(root)}"
            came = f"ended at {_show(ends[-1])}" if ends else "has no attested final weights"
            step = "pass the run's own model, attested with --run, and everything that `attest run` wrote"
            raise OperatingError("EXPORT-06", f"{model.name!r} has {shown}; the run {run.name!r} {came}", step)
    return [subject for subjects, _ in bom.models for subject in subjects]


def _may_reach(segments: Sequence[TrainingSegment], ends: Sequence[bytes | str], state: RecordedState) -> bool:
    """Return whether a segment ends at the recorded state or spans its step, or no segment was given."""
    is_inside = any(part.first_step <= state.step < part.last_step for part in segments)
    return is_inside or not segments or state.params_root.digest.get(TENSORS) in ends


def _is_released(bom: Bill, known: frozenset[tuple[str, str]], heads: set[bytes | str]) -> bool:
    """Return whether a release of the model names the training run."""
    return any(
        {(HEAD, _show(head)) for head in heads}
        & {pair for run in release.runs for pair in hex_digests(run.digest).items()}
        for about, release in bom.releases
        if known & {pair for subject in about for pair in hex_digests(subject.digest).items()}
    )


def _warn_unused(bom: Bill, model: Model) -> Iterator[str]:
    """Yield a warning for each dataset that no run or evaluation uses, directly or through a derived dataset.

    Raises:
        OperatingError: EXPORT-06 if there is such a dataset and a run lists other datasets.
    """
    reached = list_trained_on(bom) | list_tested_on(bom)
    waiting = list(reached)
    while waiting:
        for source in bom.datasets[waiting.pop()][1].derived_from:
            if (number := find_dataset(bom, source)) is not None and number not in reached:
                reached.add(number)
                waiting.append(number)
    unused = [dataset.name for number, (_, dataset) in enumerate(bom.datasets) if number not in reached]
    run = next((run for _, run in bom.runs if run.datasets), None)
    if unused and run is not None:
        fact = f"no run or evaluation names the dataset {unused[0]!r}; the run {run.name!r} names others"
        raise OperatingError("EXPORT-06", fact)
    for name in unused:
        yield f"{name!r} is only listed: no run or evaluation says that {model.name!r} used it"


def _show_subject(subjects: Sequence[Subject]) -> str:
    algorithm, digest = next(iter(hex_digests(subjects[0].digest).items()))
    return f"{algorithm}:{digest}"


def _show(digest: bytes | str) -> str:
    return digest if isinstance(digest, str) else digest.hex()
