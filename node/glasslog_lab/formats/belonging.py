"""Whether statements that are exported together belong together: joined wrongly, true ones say what is false (M15).

A run is a model's where its end, or a state that the model's statement names, is these weights, or where a release says
so. Evaluations and releases are a model's by the digests of what they are about.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from glasslog.predicates.base import Subject
from glasslog.predicates.model import Model, RecordedState
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.predicates.values import HEAD, TENSORS
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.bill import Bill, find_dataset, hex_digests, list_tested_on, list_trained_on


def check_bill(bill: Bill) -> list[str]:
    """Refuse what is of another model than the bill's one; return what nothing says the model has to do with.

    Raises:
        OperatingError: EXPORT-01 not one model; EXPORT-06 a run, an evaluation or a release of another, or a data set
            that its run does not name.
    """
    subjects, model = bill.need_model()
    known = bill.known[Model][0] | {pair for file in model.files for pair in hex_digests(file.digest).items()}
    joined: list[tuple[str, Sequence[Subject], Mapping[str, bytes | str] | None]] = [
        (f"evaluation of {said.metric}", about, None) for about, said in bill.evaluations
    ]
    joined += [(f"release {said.purl}", about, said.model.digest) for about, said in bill.releases]
    for what, about, named in joined:
        digests = {pair for one in (*(subject.digest for subject in about), named) for pair in hex_digests(one).items()}
        if not digests & known:
            fact = f"the {what} is of {_show_subject(about)}, and {model.name!r} is {_show_subject(subjects)}"
            raise OperatingError("EXPORT-06", fact, "leave it out, or give the statement of the model that it is about")
    for run in bill.runs:
        require_outputs(bill, run)
    return list(_list_loose(bill, model))


def require_outputs(bill: Bill, stated: tuple[tuple[Subject, ...], TrainingRun]) -> list[Subject]:
    """Return the bill's models, which a run gave, each as its statement's subjects name it.

    Raises:
        OperatingError: EXPORT-06, a model is not of the run, or nothing says that it is.
    """
    named, run = stated
    heads = {one.digest[HEAD] for one in named if HEAD in one.digest}
    segments = [one for _, one in bill.segments if one.run.digest.get(HEAD) in heads]
    ends = [root for one in segments if one.params_root and (root := one.params_root.digest.get(TENSORS))]
    for (subjects, model), known in zip(bill.models, bill.known[Model], strict=True):
        root = next((one.digest[TENSORS] for one in subjects if TENSORS in one.digest), None)
        states = [one for one in model.recorded if one.run.digest.get(HEAD) in heads]
        made_from = {root, *(one.digest.get(TENSORS) for one in model.base_model if one.digest and model.operations)}
        is_stated = any(_may_have(segments, ends, one) for one in states) or _is_released(bill, known, heads)
        if not made_from & set(ends) and not is_stated:
            shown = "no content root" if root is None else f"the content root {_show(root)}"
            came = f"came to {_show(ends[-1])}" if ends else "came to what no statement given here says"
            step = "give the run's own model, attested with --run, and all that `attest run` wrote"
            raise OperatingError("EXPORT-06", f"{model.name!r} has {shown}; the run {run.name!r} {came}", step)
    return [subject for subjects, _ in bill.models for subject in subjects]


def _may_have(segments: Sequence[TrainingSegment], ends: Sequence[bytes | str], state: RecordedState) -> bool:
    """Whether a run may have come to a state: a segment ends with it or has its step inside, or none is given."""
    is_inside = any(one.first_step <= state.step < one.last_step for one in segments)
    return is_inside or not segments or state.params_root.digest.get(TENSORS) in ends


def _is_released(bill: Bill, known: frozenset[tuple[str, str]], heads: set[bytes | str]) -> bool:
    """Whether a release of the model says that it comes from the run."""
    return any(
        {(HEAD, _show(one)) for one in heads} & {pair for run in said.runs for pair in hex_digests(run.digest).items()}
        for about, said in bill.releases
        if known & {pair for subject in about for pair in hex_digests(subject.digest).items()}
    )


def _list_loose(bill: Bill, model: Model) -> Iterator[str]:
    """Yield in words each data set that nothing here names: no run, no evaluation, no data set that one of them names.

    Raises:
        OperatingError: EXPORT-06, a run names others.
    """
    reached = list_trained_on(bill) | list_tested_on(bill)
    waiting = list(reached)
    while waiting:
        for source in bill.datasets[waiting.pop()][1].derived_from:
            if (number := find_dataset(bill, source)) is not None and number not in reached:
                reached.add(number)
                waiting.append(number)
    loose = [dataset.name for number, (_, dataset) in enumerate(bill.datasets) if number not in reached]
    run = next((run for _, run in bill.runs if run.datasets), None)
    if loose and run is not None:
        fact = f"no run or evaluation here names the data set {loose[0]!r}; the run {run.name!r} names others"
        raise OperatingError("EXPORT-06", fact)
    for name in loose:
        yield f"{name!r} is only listed: no run or evaluation here says that {model.name!r} met it"


def _show_subject(subjects: Sequence[Subject]) -> str:
    algorithm, digest = next(iter(hex_digests(subjects[0].digest).items()))
    return f"{algorithm}:{digest}"


def _show(digest: bytes | str) -> str:
    return digest if isinstance(digest, str) else digest.hex()
