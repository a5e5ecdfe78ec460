"""A recorded step is one update of the weights, however the script calls its optimizers (C9)."""

import copy
import gc
import io
import os
import pickle
import signal
import weakref
from contextlib import contextmanager, suppress

import pytest

from glasslog.custody import EventKind, Record
from glasslog_lab.recorder._pytorch.saved_checkpoints import SavedCheckpoints
from glasslog_lab.recorder.digests import content_root
from glasslog_lab.recorder.journal import read_journal
from glasslog_lab.recorder.torch import attach, list_tensors

torch = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
pytestmark = pytest.mark.filterwarnings("ignore")

STEPS = 4
BUDGETS = pytest.mark.parametrize("budget", [None, 0.01], ids=["every-step", "budget"])


def make_model():
    return torch.nn.Sequential(torch.nn.Linear(4, 4), torch.nn.BatchNorm1d(4), torch.nn.Linear(4, 4))


def find_root(model):
    return content_root(list_tensors(dict(model.named_parameters()) | dict(model.named_buffers())))


def find_loss(model, step):
    return model(torch.arange(12.0).view(3, 4).cos() + step).square().mean()


def split_optimizers(model):
    matrices = [value for value in model.parameters() if value.ndim == 2]
    others = [value for value in model.parameters() if value.ndim != 2]
    return torch.optim.Muon(matrices), torch.optim.AdamW(others)


@contextmanager
def recording(folder, **options):
    attached = attach(folder, **options)
    try:
        yield attached
    finally:
        attached.close()


def read_events(folder):
    journal = read_journal(folder / "run.journal")
    return [Record.decode(data).event for _, records in journal.segments for data in records]


# Each loop yields after each of its updates.


def muon_beside_adamw(model):
    optimizers = split_optimizers(model)
    for step in range(STEPS):
        find_loss(model, step).backward()
        for optimizer in optimizers:
            optimizer.step()
            optimizer.zero_grad()
        yield


def second_optimizer_at_every_other_step(model):
    muon, adamw = split_optimizers(model)
    for step in range(STEPS):
        find_loss(model, step).backward()
        muon.step()
        muon.zero_grad()
        if step % 2:
            adamw.step()
            adamw.zero_grad()
        yield


def second_optimizer_created_later(model):
    optimizers = [torch.optim.SGD(model[2].parameters(), 0.1)]
    for step in range(STEPS):
        if step == 2:
            optimizers.append(torch.optim.SGD(model[0].parameters(), 0.1))
        model.zero_grad()
        find_loss(model, step).backward()
        for optimizer in optimizers:
            optimizer.step()
        yield


def two_optimizers_of_the_same_parameters(model):
    optimizers = torch.optim.Adam(model.parameters()), torch.optim.SGD(model.parameters(), 0.1)
    for step in range(STEPS):
        model.zero_grad()
        find_loss(model, step).backward()
        for optimizer in optimizers:
            optimizer.step()
        yield


def gan_with_two_backward_passes(model):
    optimizers = torch.optim.Adam(model[:2].parameters()), torch.optim.Adam(model[2].parameters())
    for step in range(STEPS):
        for optimizer in optimizers:
            optimizer.zero_grad()
            find_loss(model, step).backward()
            optimizer.step()
            yield


def accumulation(model):
    optimizers = split_optimizers(model)
    for step in range(STEPS):
        for micro_batch in range(3):
            find_loss(model, step + micro_batch / 3).backward()
        for optimizer in optimizers:
            optimizer.step()
        model.zero_grad()
        yield


def one_optimizer_for_each_parameter(model):
    optimizers = [torch.optim.Adam([value]) for value in model.parameters()]
    for step in range(STEPS):
        find_loss(model, step).backward()
        for optimizer in optimizers:
            optimizer.step()
        model.zero_grad()
        yield


def optimizers_inside_the_backward_pass(model):
    optimizers = {value: torch.optim.Adam([value]) for value in model.parameters()}

    def update(value):
        optimizers[value].step()
        optimizers[value].zero_grad()

    for value in model.parameters():
        value.register_post_accumulate_grad_hook(update)
    for step in range(STEPS):
        find_loss(model, step).backward()
        yield


def gradients_without_backward(model):
    optimizers = split_optimizers(model)
    for step in range(STEPS):
        gradients = torch.autograd.grad(find_loss(model, step), list(model.parameters()))
        for value, gradient in zip(model.parameters(), gradients, strict=True):
            value.grad = gradient
        for optimizer in optimizers:
            optimizer.step()
        yield


def no_gradients_at_all(model):
    class RandomSearch(torch.optim.Optimizer):
        def step(self):
            for value in self.param_groups[0]["params"]:
                value.data.add_(torch.randn_like(value))

    optimizer = RandomSearch(model.parameters(), {})
    for _ in range(STEPS):
        optimizer.step()
        yield


def state_taken_by_pytorchs_recipe(model):
    from torch.distributed.checkpoint.state_dict import get_state_dict

    optimizer = torch.optim.SGD(model.parameters(), 0.1, weight_decay=0.1)  # it has no state, so each call steps it
    get_state_dict(model, optimizer)
    for step in range(STEPS):
        find_loss(model, step).backward()
        optimizer.step()
        optimizer.zero_grad()
        yield
        get_state_dict(model, optimizer)


def warm_up_from_a_rate_of_zero(model):
    optimizers = split_optimizers(model)
    for step in range(STEPS):
        find_loss(model, step).backward()
        for optimizer in optimizers:
            optimizer.param_groups[0]["lr"] = step / 100
            optimizer.step()
        model.zero_grad()
        yield


def closures(model):
    optimizers = [torch.optim.Adam(layer.parameters()) for layer in model]

    def closure():
        model.zero_grad()
        find_loss(model, 0).backward()

    closure()  # only a forward pass before the first call shows which module takes the batches
    for _ in range(STEPS):
        optimizers[0].step(closure)
        yield
        optimizers[1].step(closure)
        optimizers[2].step()
        yield


def state_taken_by_an_optimizers_hook(model):
    muon, adamw = split_optimizers(model)
    adamw.register_step_post_hook(lambda *_: model.state_dict())
    for step in range(STEPS):
        find_loss(model, step).backward()
        muon.step()
        adamw.step()
        model.zero_grad()
        yield


def state_taken_of_an_unused_optimizer(model):
    from torch.distributed.checkpoint.state_dict import get_state_dict

    optimizers = torch.optim.Adam(model[:2].parameters()), torch.optim.Adam(model[2].parameters())
    for step in range(STEPS):
        find_loss(model, step).backward()
        optimizers[0].step()
        model.zero_grad()
        yield
        get_state_dict(model, optimizers)


def copied_optimizers(model):
    optimizers = copy.deepcopy(split_optimizers(model), {id(value): value for value in model.parameters()})
    gc.collect()  # the originals
    for step in range(STEPS):
        find_loss(model, step).backward()
        for optimizer in optimizers:
            optimizer.step()
        model.zero_grad()
        yield


LOOPS = [
    muon_beside_adamw,
    second_optimizer_at_every_other_step,
    second_optimizer_created_later,
    two_optimizers_of_the_same_parameters,
    gan_with_two_backward_passes,
    accumulation,
    one_optimizer_for_each_parameter,
    optimizers_inside_the_backward_pass,
    gradients_without_backward,
    no_gradients_at_all,
    state_taken_by_pytorchs_recipe,
    warm_up_from_a_rate_of_zero,
    closures,
    state_taken_by_an_optimizers_hook,
    state_taken_of_an_unused_optimizer,
    copied_optimizers,
]


@BUDGETS
@pytest.mark.parametrize("loop", LOOPS)
def test_the_journal_has_the_loops_own_updates(tmp_path, loop, budget):
    torch.manual_seed(0)
    unrecorded = make_model()
    roots = [find_root(unrecorded), *(find_root(unrecorded) for _ in loop(unrecorded))]

    torch.manual_seed(0)
    model = make_model()
    with recording(tmp_path, budget=budget):
        list(loop(model))

    journal = read_journal(tmp_path / "run.journal")
    assert (journal.end.last_step, journal.counts.gaps) == (len(roots) - 1, 0)
    assert (journal.chain.start.initial_params, journal.end.params) == (roots[0], roots[-1])
    assert all(commitment.root == roots[commitment.step] for commitment in journal.commitments)
    if loop is not no_gradients_at_all:
        assert all(event.batch for event in read_events(tmp_path) if event.kind is EventKind.STEP)


@pytest.mark.parametrize(
    ("overflowing", "steps", "skips"), [((0,), 4, 0), ((1,), 4, 0), ((0, 1), 3, 1)], ids=["first", "second", "both"]
)
def test_a_step_is_skipped_only_if_loss_scaling_skips_all_its_optimizers(tmp_path, overflowing, steps, skips):
    model = make_model()
    with recording(tmp_path):
        optimizers = split_optimizers(model)
        scaler = torch.amp.GradScaler("cpu")
        for step in range(STEPS):
            scaler.scale(find_loss(model, step)).backward()
            for place in overflowing if step == 2 else ():
                optimizers[place].param_groups[0]["params"][0].grad.fill_(torch.inf)
            for optimizer in optimizers:
                scaler.step(optimizer)
            scaler.update()
            model.zero_grad()
    journal = read_journal(tmp_path / "run.journal")
    assert (journal.counts.steps, journal.counts.skips, journal.counts.gaps) == (steps, skips, 0)
    assert journal.end.params == find_root(model)


@BUDGETS
def test_a_run_begins_with_the_weights_that_were_loaded_after_an_idle_call(tmp_path, budget):
    from torch.distributed.checkpoint.state_dict import get_state_dict

    parent = make_model()
    model = make_model()
    with recording(tmp_path, budget=budget):
        optimizer = torch.optim.AdamW(model.parameters())
        get_state_dict(model, optimizer)
        model.load_state_dict(parent.state_dict())
        find_loss(model, 0).backward()
        optimizer.step()
    journal = read_journal(tmp_path / "run.journal")
    assert (journal.chain.start.initial_params, journal.end.last_step) == (find_root(parent), 1)


@BUDGETS
def test_weights_that_are_replaced_between_the_calls_of_a_step_are_a_gap(tmp_path, budget):
    model = make_model()
    with recording(tmp_path, budget=budget):
        muon, adamw = split_optimizers(model)
        find_loss(model, 0).backward()
        muon.step()
        torch.nn.init.normal_(model[0].weight)
        adamw.step()
    assert read_journal(tmp_path / "run.journal").counts.gaps == 1


@pytest.mark.parametrize("cause", ["exception", "signal"])
def test_half_a_step_is_not_recorded_as_a_step(tmp_path, cause):
    model = make_model()
    earlier = signal.signal(signal.SIGUSR1, lambda *_: model.state_dict())
    with suppress(KeyboardInterrupt), recording(tmp_path):
        muon, adamw = split_optimizers(model)
        for step in range(2):
            find_loss(model, step).backward()
            muon.step()
            if step == 0:
                adamw.step()
        if cause == "exception":
            raise KeyboardInterrupt
        os.kill(os.getpid(), signal.SIGUSR1)
    signal.signal(signal.SIGUSR1, earlier)
    journal = read_journal(tmp_path / "run.journal")
    assert journal.end.last_step == 1
    assert "changed by something other than a recorded step" in "".join(journal.unrecorded)


def test_pickled_tensors_are_not_compared_with_the_model_one_by_one(tmp_path, monkeypatch):
    saves = []
    monkeypatch.setattr(SavedCheckpoints, "after_save", lambda _, save: saves.append(save))
    model = make_model()
    with recording(tmp_path):
        list(muon_beside_adamw(model))
        pickle.dumps(model.state_dict())
        assert not saves
        torch.save(model.state_dict(), io.BytesIO())
        assert len(saves) == 1


def test_closures_are_separate_steps_in_evaluation_mode_too(tmp_path):
    model = make_model().eval()
    with recording(tmp_path):
        roots = [find_root(model), *(find_root(model) for _ in closures(model))]
    journal = read_journal(tmp_path / "run.journal")
    assert (journal.end.last_step, journal.counts.gaps) == (len(roots) - 1, 0)
    assert all(commitment.root == roots[commitment.step] for commitment in journal.commitments)


@BUDGETS
def test_a_run_begins_with_the_weights_that_were_loaded_after_a_dry_run(tmp_path, budget):
    from torch.distributed.checkpoint.state_dict import get_state_dict

    parent = make_model()
    model = make_model()
    with recording(tmp_path, budget=budget):
        optimizer = torch.optim.AdamW(model.parameters())
        find_loss(model, 0).backward()
        optimizer.zero_grad()
        get_state_dict(model, optimizer)
        model.load_state_dict(parent.state_dict())
        find_loss(model, 0).backward()
        optimizer.step()
    journal = read_journal(tmp_path / "run.journal")
    assert (journal.chain.start.initial_params, journal.end.last_step) == (find_root(parent), 1)


# In these tests, the GAN's other optimizer has gradients after each step, which is therefore recorded late.


def test_averages_that_are_swapped_in_for_an_evaluation_are_no_gap(tmp_path):
    model = make_model()
    with recording(tmp_path):
        for _ in gan_with_two_backward_passes(model):
            model.eval()
            with torch.no_grad():
                model[0].weight.neg_()
                model.state_dict()
                model[0].weight.neg_()
            model.train()
    journal = read_journal(tmp_path / "run.journal")
    assert (journal.end.last_step, journal.counts.gaps, journal.end.params) == (2 * STEPS, 0, find_root(model))


def test_a_write_through_data_after_a_steps_call_is_a_gap_in_a_small_model(tmp_path):
    model = make_model()
    with recording(tmp_path):
        for step, _ in enumerate(gan_with_two_backward_passes(model)):
            if step == 2:
                model[0].weight.data.normal_()
    assert read_journal(tmp_path / "run.journal").counts.gaps == 1


def test_averages_that_are_swapped_in_through_data_for_a_save_are_not_the_steps_weights(tmp_path, capfd):
    model = make_model()
    with recording(tmp_path, budget=0.01):
        roots = [find_root(model)]
        for _ in gan_with_two_backward_passes(model):
            roots.append(find_root(model))
            if len(roots) == 4:
                model[0].weight.data.neg_()
                model.state_dict()
                model[0].weight.data.neg_()
    journal = read_journal(tmp_path / "run.journal")
    assert (journal.end.last_step, journal.counts.gaps) == (2 * STEPS, 0)
    assert all(commitment.root == roots[commitment.step] for commitment in journal.commitments)
    assert "RECORD-17" in capfd.readouterr().err


@BUDGETS
def test_a_complete_step_is_kept_if_the_script_saves_after_an_exception(tmp_path, budget):
    model = make_model()
    with recording(tmp_path, budget=budget):
        loop = gan_with_two_backward_passes(model)
        try:
            for step, _ in enumerate(loop, 1):
                if step == 6:
                    raise KeyboardInterrupt  # noqa: TRY301  as by Ctrl-C
        except KeyboardInterrupt:
            model.state_dict()
    journal = read_journal(tmp_path / "run.journal")
    assert (journal.end.last_step, journal.end.params) == (6, find_root(model))


@BUDGETS
def test_a_freed_models_weights_are_released_before_the_next_model_computes(tmp_path, budget):
    with recording(tmp_path, budget=budget):
        model = make_model()
        list(gan_with_two_backward_passes(model))
        root, weight = find_root(model), weakref.ref(model[0].weight)
        model = make_model()
        gc.collect()
        find_loss(model, 0)
        assert weight() is None
    journal = read_journal(tmp_path / "run.journal")
    assert (journal.end.last_step, journal.end.params) == (2 * STEPS, root)


@pytest.mark.parametrize("compiled", ["optimizer", "whole-step"])
def test_a_compiled_step_has_the_same_weights_and_graphs_and_is_recorded(tmp_path, compiled):
    from torch._dynamo.utils import counters

    def train(model):
        torch.compiler.reset()
        counters.clear()
        optimizer = torch.optim.AdamW(model.parameters())

        def update():
            optimizer.step()

        def take_step(inputs):
            model(inputs).square().mean().backward()
            update()

        if compiled == "optimizer":
            update = torch.compile(update, backend="aot_eager")
        else:
            take_step = torch.compile(take_step, backend="aot_eager")
        for step in range(STEPS):
            take_step(torch.full((1, 16), step / 8))
            optimizer.zero_grad()
        return find_root(model), counters["stats"]["unique_graphs"]

    model = torch.nn.Linear(16, 16)
    alone = train(copy.deepcopy(model))
    with recording(tmp_path):
        assert train(model) == alone
    journal = read_journal(tmp_path / "run.journal")
    assert (journal.end.last_step, journal.counts.gaps, journal.end.params) == (STEPS, 0, alone[0])


def test_every_function_that_the_recorder_replaces_can_be_pickled(tmp_path):
    import safetensors.torch
    import torch.distributed.checkpoint as dcp

    owners = [torch, torch.autograd, os, safetensors.torch, dcp, dcp.state_dict_saver, dcp.state_dict_loader]
    owners += [torch.nn.Module, torch.optim.Optimizer, torch.amp.GradScaler, torch.cuda.CUDAGraph]
    before = {owner: dict(vars(owner)) for owner in owners}
    with recording(tmp_path):
        replaced = [
            value
            for owner in owners
            for name, value in vars(owner).items()
            if before[owner].get(name, value) is not value and callable(value)
        ]
        assert torch.save in replaced
        assert [pickle.loads(pickle.dumps(function)) for function in replaced] == replaced
