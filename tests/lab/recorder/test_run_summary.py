"""The closing lines of ``glasslog record``, and the name that they give a model."""

from dataclasses import replace
from pathlib import Path

from glasslog_lab.recorder import Recorder
from glasslog_lab.recorder._pytorch.module_inspection import name_model
from glasslog_lab.recorder._run_summary import ClosedRun, describe_closed
from glasslog_lab.recorder.environment import WEIGHTS, is_same_model

SIZE = " (89 tensors, 81,986,304 parameters)"
COUNTS = "4 steps, 0 skipped, 0 gaps, 1.5 % of step time"
CLAIM = f"every update of PeftModel{SIZE} up to step 4 is committed (4 steps chained)"


def close_merged_run(folder: Path) -> ClosedRun:
    start = Recorder(folder, environment={WEIGHTS: f"PeftModel{SIZE}"}).start
    change = "changed by something other than a recorded step: wte.weight and 76 more"
    return ClosedRun(start, folder / "glasslog-records" / "run.journal", COUNTS, CLAIM, "", change)


def test_a_merged_fine_tune_takes_two_short_lines(tmp_path: Path) -> None:
    run = close_merged_run(tmp_path)
    assert run.describe_briefly(tmp_path).splitlines() == [
        f"glasslog-records/run.journal: {COUNTS}",
        "Every update of PeftModel is committed. Weights changed later, as in a merge; publish checks that.",
    ]
    assert run.describe() == f"{run.path}: {COUNTS}; {CLAIM}; then {run.change}"


def test_what_was_not_committed_is_never_shortened(tmp_path: Path) -> None:
    run = replace(close_merged_run(tmp_path), claim=f"not {CLAIM}", lost="1 weight commitment was lost", change="")
    summary = describe_closed([run], 1, lambda each: each.describe_briefly(tmp_path))
    assert summary.splitlines()[1] == f"Not {CLAIM}. {run.lost}; 1 step of other weights was not recorded"


class Module:
    """The part of ``torch.nn.Module`` that naming needs."""

    def __init__(self, *children: Module, weights: int = 0) -> None:
        self._children, self._weights = children, [object() for _ in range(weights)]

    def children(self) -> tuple[Module, ...]:
        return self._children

    def parameters(self) -> list[object]:
        return [*self._weights, *(each for child in self._children for each in child.parameters())]


def make_module(name: str, *children: Module, weights: int = 0) -> Module:
    kind: type[Module] = type(name, (Module,), {})
    return kind(*children, weights=weights)


def test_a_model_is_not_named_after_the_loss_around_it() -> None:
    model = make_module("SentenceTransformer", make_module("Transformer", weights=2))
    loss = make_module("MultipleNegativesRankingLoss", make_module("CrossEntropyLoss"), model)
    assert name_model(loss) == name_model(make_module("MatryoshkaLoss", loss)) == "SentenceTransformer"
    assert name_model(make_module("SoftmaxLoss", model, weights=1)) == "SoftmaxLoss", "it has weights of its own"


def test_a_journal_that_names_the_loss_still_belongs_to_its_model() -> None:
    assert is_same_model(f"MultipleNegativesRankingLoss{SIZE}", f"SentenceTransformer{SIZE}")
    assert not is_same_model("MultipleNegativesRankingLoss (1 tensor, 2 parameters)", f"SentenceTransformer{SIZE}")
    assert not is_same_model(f"Generator{SIZE}", f"Critic{SIZE}")
