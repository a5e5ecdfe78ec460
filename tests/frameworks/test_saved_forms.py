"""Casts and averaged copies keep their run, and weights that were changed after training do not (custody.md, C19)."""

from __future__ import annotations

import copy
import gc
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

import glasslog
from glasslog_lab.recorder._pytorch import averaged_copies, moving_average
from glasslog_lab.recorder.torch import attach

torch: Any = pytest.importorskip("torch", reason="torch is not installed")
swa: Any = pytest.importorskip("torch.optim.swa_utils", reason="torch is not installed")

DECAY = 0.9


@pytest.fixture(autouse=True)
def in_project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


class Script:
    """A training script under the recorder. Its model has batch statistics, a tie and a frozen parameter."""

    def __init__(self, dtype: Any = None, **options: Any) -> None:
        torch.manual_seed(0)
        layers = torch.nn.Linear(8, 8), torch.nn.BatchNorm1d(8), torch.nn.Linear(8, 8), torch.nn.Linear(8, 3)
        layers[2].weight = layers[0].weight
        layers[2].bias.requires_grad = False
        self.dtype = dtype or torch.float32
        self.model = torch.nn.Sequential(*layers).to(self.dtype)
        self.optimizer = torch.optim.AdamW([one for one in self.model.parameters() if one.requires_grad], 0.02)
        self.attached = attach("glasslog-records", **options)

    def train(self, after_step: Callable[[], object] = lambda: None, steps: int = 6) -> None:
        for _ in range(steps):
            self.optimizer.zero_grad()
            self.model(torch.randn(16, 8).to(self.dtype)).square().mean().backward()
            self.optimizer.step()
            with torch.no_grad():
                after_step()

    def publish(self, state: dict[str, Any], **options: Any) -> dict[str, Any]:
        """Save a state, end the script, and return the model attestation that would be published."""
        torch.save(state, "model.pt")
        self.attached.close()
        return preview("model.pt", **options)


def preview(path: str, **options: Any) -> dict[str, Any]:
    planned = glasslog.publish(path, name="model@1", license="MIT", dry_run=True, fingerprint=False, **options)
    return next(one.statement["predicate"] for one in planned.attestations if one.kind == "model")


def summarize(model: dict[str, Any]) -> tuple[int, str, list[str]]:
    """Return the step, the kind of check, and the operations that change values."""
    names = [operation["name"] for operation in model["operations"] if operation["name"] not in ("tied", "renamed")]
    return model["recorded"][0]["step"], model["derivation"]["checked"], names


@pytest.fixture
def start() -> Iterator[Callable[..., Script]]:
    scripts = list[Script]()
    yield lambda *args, **options: scripts.append(Script(*args, **options)) or scripts[-1]
    for script in scripts:
        script.attached.close()


def halve(state: dict[str, Any]) -> dict[str, Any]:
    return {name: value.half() if value.is_floating_point() else value for name, value in state.items()}


# --- ways to average: each returns the update, and what gives the state to save ----------------------


def average_module(model: Any, **options: Any) -> tuple[Callable[[], object], Callable[[], Any]]:
    averaged = swa.AveragedModel(model, **options)
    return lambda: averaged.update_parameters(model), lambda: averaged.module


def average_exponentially(model: Any) -> tuple[Callable[[], object], Callable[[], Any]]:
    return average_module(model, multi_avg_fn=swa.get_ema_multi_avg_fn(DECAY), use_buffers=True)


def average_deep_copy(model: Any) -> tuple[Callable[[], object], Callable[[], Any]]:
    other = copy.deepcopy(model)

    def update() -> None:
        for mine, theirs in zip(other.parameters(), model.parameters(), strict=True):
            mine.data.mul_(DECAY).add_(theirs.data, alpha=1 - DECAY)

    return update, lambda: other


def average_list(model: Any) -> tuple[Callable[[], object], Callable[[], Any]]:
    trained = [one for one in model.parameters() if one.requires_grad]
    shadow = [one.detach().float().clone() for one in trained]

    def update() -> None:
        for mine, theirs in zip(shadow, trained, strict=True):
            mine.sub_((1 - DECAY) * (mine - theirs))

    def copy_back() -> Any:
        for mine, theirs in zip(shadow, trained, strict=True):
            theirs.data.copy_(mine)
        return model

    return update, copy_back


def average_new_dictionaries(model: Any) -> tuple[Callable[[], object], Callable[[], Any]]:
    shadow = {name: one.detach().clone() for name, one in model.named_parameters()}

    def update() -> None:
        nonlocal shadow
        shadow = {name: DECAY * shadow[name] + (1 - DECAY) * one for name, one in model.named_parameters()}

    def swap() -> Any:
        for name, one in model.named_parameters():
            one.data, shadow[name] = shadow[name], one.data
        return model

    return update, swap


AVERAGES = [average_module, average_exponentially, average_deep_copy, average_list, average_new_dictionaries]


def add_noise(model: Any) -> None:
    for one in model.parameters():
        one.data += 1e-3 * torch.randn_like(one)


def edit_one_element(model: Any) -> None:
    model[3].weight.data[1, 2] += 1e-3


def load_another_model(model: Any) -> None:
    for layer in model:
        layer.reset_parameters()


CHANGES = [add_noise, edit_one_element, load_another_model]


@pytest.mark.parametrize("budget", [None, 1e-6])
@pytest.mark.parametrize(
    "cast", [lambda model: model.half().state_dict(), lambda model: halve(model.state_dict())], ids=["model", "state"]
)
def test_a_float16_save_is_checked_although_the_trained_weights_are_never_saved(start, cast, budget):
    (script := start(budget=budget)).train()
    model = script.publish(cast(script.model))
    assert summarize(model) == (6, "recorder", ["cast"])
    assert model["operations"][-1]["parameters"]["types"] == "F32 to F16"


def test_a_cast_between_the_two_16_bit_types_is_checked(start):
    (script := start(torch.bfloat16)).train()
    assert script.publish(script.model.half().state_dict())["operations"][-1]["parameters"]["types"] == "BF16 to F16"


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("when", ["before", "after"])
def test_weights_that_changed_around_a_cast_are_refused(start, change, when):
    (script := start()).train()
    for action in (change, torch.nn.Module.half) if when == "before" else (torch.nn.Module.half, change):
        action(script.model)
    with pytest.raises(glasslog.OperatingError, match=r"MODEL-06 .* is found in no recorded step"):
        script.publish(script.model.state_dict(), run="glasslog-records")


def test_under_a_budget_a_change_before_a_cast_is_refused_too(start):
    (script := start(budget=1e-6)).train()
    add_noise(script.model)
    with pytest.raises(glasslog.OperatingError, match="MODEL-06"):
        script.publish(script.model.half().state_dict())


def test_a_cast_that_the_recorder_did_not_see_is_checked_with_the_saved_weights_or_else_self_reported(start):
    (script := start()).train()
    script.publish(script.model.state_dict())
    torch.save(halve(torch.load("model.pt")), "half.pt")
    assert summarize(preview("half.pt")) == (6, "exact", ["cast"])
    Path("model.pt").unlink()
    with pytest.raises(glasslog.OperatingError, match=r"cannot be checked .* `operation=.cast.`"):
        preview("half.pt")  # any model of this architecture would fit as well
    assert summarize(preview("half.pt", operation="cast")) == (6, "no", ["cast"])
    assert summarize(preview("half.pt", run="glasslog-records")) == (6, "no", ["cast"])


@pytest.mark.parametrize("average", AVERAGES)
@pytest.mark.parametrize(("budget", "is_halved"), [(None, False), (None, True), (1e-6, False)])
def test_an_average_is_linked_to_its_run(start, average, budget, is_halved):
    script = start(budget=budget)
    update, finish = average(script.model)
    script.train(update)
    model = script.publish((finish().half() if is_halved else finish()).state_dict())
    assert summarize(model) == (6, "recorder", ["moving-average", *["cast"] * is_halved])
    assert len(list(Path("glasslog-records/run.forms").iterdir())) <= 1 + is_halved


def test_a_float32_average_of_a_bfloat16_model_is_linked(start):
    script = start(torch.bfloat16)
    update, finish = average_list(script.model)
    script.train(update)
    assert summarize(script.publish(finish().state_dict())) == (6, "recorder", ["moving-average", "cast"])


@pytest.mark.parametrize("average", AVERAGES)
@pytest.mark.parametrize("change", CHANGES)
def test_an_average_that_changed_after_training_is_refused(start, average, change):
    script = start()
    update, finish = average(script.model)
    script.train(update)
    change(averaged := finish())
    with pytest.raises(glasslog.OperatingError, match=r"MODEL-06 .* is found in no recorded step.*`operation`"):
        script.publish(averaged.state_dict())


def test_an_average_that_changed_during_training_is_only_linked_as_self_reported(start, capsys):
    script = start()
    update, finish = average_deep_copy(script.model)
    script.train(update, steps=3)
    edit_one_element(finish())
    script.train(update, steps=3)
    assert "RECORD-20 an averaged copy of the weights is no longer followed: after step 3" in capsys.readouterr().err
    with pytest.raises(glasslog.OperatingError, match="MODEL-06"):
        script.publish(finish().state_dict())
    assert summarize(preview("model.pt", operation="moving-average")) == (6, "no", ["moving-average"])


def test_an_average_that_begins_with_another_model_is_refused(start):
    script = start()
    update, finish = average_deep_copy(script.model)
    load_another_model(finish())
    script.train(update)
    with pytest.raises(glasslog.OperatingError, match="MODEL-06"):
        script.publish(finish().state_dict())


def test_an_average_that_the_journal_does_not_commit_to_is_ignored(start):
    script = start()
    update, finish = average_deep_copy(script.model)
    script.train(update)
    script.attached.recorder.flush()
    journal = Path("glasslog-records/run.journal")
    before = journal.read_bytes()
    script.publish(finish().state_dict())
    journal.write_bytes(before)
    with pytest.raises(glasslog.OperatingError, match="MODEL-06"):
        preview("model.pt")


def test_averaging_may_begin_late_and_recomputed_statistics_are_self_reported(start, monkeypatch):
    monkeypatch.setattr(averaged_copies, "IDLE_STEPS", 2)
    script = start()
    update, finish = average_module(script.model)
    script.train(steps=5)
    script.train(update)
    torch.save(finish().state_dict(), "averaged.pt")
    swa.update_bn([torch.randn(16, 8)], finish())
    assert summarize(script.publish(finish().state_dict())) == (11, "no", ["moving-average"])
    assert summarize(preview("averaged.pt")) == (11, "recorder", ["moving-average"])


def test_a_reference_copy_costs_no_memory_for_long_and_is_never_committed(start, monkeypatch, capsys):
    monkeypatch.setattr(averaged_copies, "IDLE_STEPS", 2)
    checks, check = list[object](), moving_average.MovingAverage.check
    monkeypatch.setattr(moving_average.MovingAverage, "check", lambda *args: checks.append(1) or check(*args))
    gc.collect()  # the copies of earlier tests
    script = start()
    reference = copy.deepcopy(script.model)
    script.train(steps=10)
    with pytest.raises(glasslog.OperatingError, match="started from"):
        script.publish(reference.state_dict())
    assert len(checks) == 2
    assert "RECORD-20" not in capsys.readouterr().err
    assert not Path("glasslog-records/run.forms").exists()


@pytest.mark.parametrize("is_large", [False, True])
def test_an_average_with_a_late_first_update_is_followed_or_else_reported(start, monkeypatch, capsys, is_large):
    monkeypatch.setattr(averaged_copies, "IDLE_STEPS", 2)
    monkeypatch.setattr(averaged_copies, "_RESTING_BYTES_MAX", 0 if is_large else 1 << 20)
    script = start()
    update, averaged = average_deep_copy(script.model)
    script.train(steps=5)
    update()
    script.train(update, steps=2)
    assert ("RECORD-20" in capsys.readouterr().err) == is_large
    if not is_large:
        assert summarize(script.publish(averaged().state_dict())) == (7, "recorder", ["moving-average"])


def test_an_average_may_be_updated_before_each_step(start):
    script = start()
    update, averaged = average_deep_copy(script.model)
    update()
    script.train(update)
    assert summarize(script.publish(averaged().state_dict())) == (6, "recorder", ["moving-average"])


def test_an_averaged_model_may_be_saved_with_its_counter(start):
    script = start()
    averaged = swa.AveragedModel(script.model)
    script.train(lambda: averaged.update_parameters(script.model))
    model = script.publish(averaged.state_dict())
    assert (summarize(model), model["derivation"]["newParameters"]) == ((6, "recorder", ["moving-average"]), 0)


@pytest.mark.parametrize("name", ["0.weight", "0.bias", "1.weight", "1.bias", "3.weight", "3.bias"])
def test_under_a_budget_any_replaced_tensor_is_refused(start, name):
    script = start(budget=0.001)
    script.train()
    script.model.get_parameter(name).data.normal_()
    with pytest.raises(glasslog.OperatingError, match=r"MODEL-06|PUBLISH-06"):
        script.publish(script.model.state_dict())


def test_the_search_for_copies_runs_no_hook_of_another_model(start):
    """FSDP's hook gathers from all ranks, so running it on one would hang the training."""
    script, calls = start(), []
    other = copy.deepcopy(script.model)
    other.register_state_dict_pre_hook(lambda *_: calls.append(1))
    script.train()
    assert calls == []


def test_a_damaged_list_is_named(start):
    (script := start()).train()
    script.publish(script.model.half().state_dict())
    [path] = Path("glasslog-records/run.forms").iterdir()
    path.write_bytes(path.read_bytes()[:-1])
    with pytest.raises(glasslog.OperatingError, match=r"RECORD-14 .* is damaged"):
        preview("model.pt")
