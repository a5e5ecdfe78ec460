"""The recorder on real PyTorch trainings (specs/protocol/custody.md). Skipped without torch."""

from __future__ import annotations

import copy
import json
import os
import pickle
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from glasslog.custody import merge_ranks
from glasslog_lab.recorder.digests import content_root
from glasslog_lab.recorder.environment import describe_runs
from glasslog_lab.recorder.journal import list_journals, read_journal
from glasslog_lab.recorder.launch import launch_environment
from glasslog_lab.recorder.replay.segments import Replayed, replay_run
from support.paths import ROOT
from support.waiting import PATIENCE

torch: Any = pytest.importorskip("torch", reason="torch is not installed: no real training is recorded")
pytestmark = [pytest.mark.processes, pytest.mark.filterwarnings("ignore"), pytest.mark.frameworks]

from glasslog_lab.recorder.torch import attach, gather_roots, list_tensors  # noqa: E402  only where torch is there

TRAIN = """
import os, signal, sys, torch

def build():
    torch.manual_seed(5)
    return torch.nn.Sequential(
        torch.nn.Conv2d(1, 8, 3), torch.nn.BatchNorm2d(8), torch.nn.ReLU(), torch.nn.Flatten(), torch.nn.Linear(288, 10)
    )

def batches(first, last):
    for step in range(first, last + 1):
        images = torch.rand(64, 1, 8, 8, generator=torch.Generator().manual_seed(step))
        yield step, images, images.sum((1, 2, 3)).long() % 10

def train(first, last, folder, kill=0):
    model = build()
    optimizer = torch.optim.Adam(model.parameters(), lr=1e-3)
    if first > 1:
        kept = torch.load(f"{folder}/{first - 1}.pt")
        model.load_state_dict(kept[0]); optimizer.load_state_dict(kept[1])
    for step, images, labels in batches(first, last):
        optimizer.zero_grad()
        torch.nn.functional.cross_entropy(model(images), labels).backward()
        optimizer.step()
        if step % 5 == 0:
            torch.save((model.state_dict(), optimizer.state_dict()), f"{folder}/{step}.pt")
        if step == kill:
            from pathlib import Path
            from glasslog_lab.recorder.journal import read_journal
            while read_journal(Path(folder, "records", "run.journal")).end.last_step < step:
                pass  # until what is queued is written
            os.kill(os.getpid(), signal.SIGKILL)

if __name__ == "__main__":
    train(int(sys.argv[2]), int(sys.argv[3]), sys.argv[1], int(sys.argv[4]))
    sys.exit(7)
"""


def load_training() -> dict[str, Any]:
    scope: dict[str, Any] = {"__name__": "training"}
    exec(TRAIN, scope)
    return scope


def loss_of(model: Any, images: Any, labels: Any) -> Any:
    return torch.nn.functional.cross_entropy(model(images), labels)


def test_the_bare_hook_records_every_step_and_its_root_is_the_checkpoints(tmp_path: Path) -> None:
    training = load_training()
    model = training["build"]()
    optimizer = torch.optim.Adam(model.parameters())
    attached = attach(tmp_path, model, gradients=True, optimizer_state=True, strict=True, every=5)
    for step, images, labels in training["batches"](1, 12):
        optimizer.zero_grad()
        loss = loss_of(model, images, labels)
        loss.backward()
        attached.values["loss"] = loss.item()
        optimizer.step()
        if step == 10:
            attached.checkpoint()
    line = attached.close()
    end = read_journal(tmp_path / "run.journal").end
    assert (end.counts.steps, end.counts.checkpoints, end.every_update_committed) == (12, 1, True), line
    assert end.params == content_root(list_tensors(model.state_dict()))
    optimizer.step()
    assert read_journal(tmp_path / "run.journal").end == end, "the hooks are off"


def test_scaler_skips_accumulation_and_two_optimizers(tmp_path: Path) -> None:
    training = load_training()
    model = training["build"]()
    optimizers = [torch.optim.SGD(model[0].parameters(), 0.1), torch.optim.SGD(model[4].parameters(), 0.1)]
    scaler = torch.amp.GradScaler("cpu", init_scale=4.0)
    attached = attach(tmp_path, model, strict=True)
    for step, images, labels in training["batches"](1, 6):
        scaler.scale(loss_of(model, images[:32], labels[:32])).backward()
        scaler.scale(loss_of(model, images[32:], labels[32:])).backward()
        if step == 3:
            model[4].weight.grad[0, 0] = float("inf")
        for one in optimizers:
            scaler.step(one)
            one.zero_grad()
        scaler.update()
    attached.close()
    counts = read_journal(tmp_path / "run.journal").end.counts
    assert (counts.steps, counts.skips, counts.gaps) == (6, 0, 0)


def fit(model: Any, optimizer: Any, steps: int = 3) -> bytes:
    """Train, and return the content root of what a checkpoint would hold."""
    for _ in range(steps):
        optimizer.zero_grad()
        model(torch.rand(4, 8)).pow(2).mean().backward()
        optimizer.step()
    return content_root(list_tensors(model.state_dict()))


def test_each_model_that_is_trained_has_a_run_of_its_own(tmp_path: Path) -> None:
    attached = attach(tmp_path, strict=True)
    ends = list[bytes]()
    for rate in (0.1, 0.01):  # a sweep, whose models are alike at first and freed one after another
        torch.manual_seed(0)
        model = torch.nn.Linear(8, 8)
        ends.append(fit(model, torch.optim.SGD(model.parameters(), rate)))
    for _ in range(2):  # and one that trains the same module anew
        torch.nn.init.normal_(model.weight)
        ends.append(fit(model, torch.optim.SGD(model.parameters(), 0.1)))
    pair = torch.nn.Linear(8, 8), torch.nn.Linear(8, 2)  # two models with an optimizer each, by turns
    optimizers = [torch.optim.SGD(one.parameters(), 0.1) for one in pair]
    for _ in range(3):
        last = [fit(one, optimizer, 1) for one, optimizer in zip(pair, optimizers, strict=True)]
    line = attached.close()
    journals = [read_journal(path) for path in list_journals(tmp_path)]
    assert [one.end.params for one in journals] == [*ends, *last]
    assert {(one.counts.steps, one.end.every_update_committed) for one in journals} == {(3, True)}
    assert [one.chain.start.name for one in journals] == ["run", *(f"run-{number}" for number in range(2, 7))]
    assert line.startswith("6 runs\n")


def test_optimizers_of_parts_of_one_model_are_one_run_and_nested_steps_one_step(tmp_path: Path) -> None:
    class Decayed(torch.optim.SGD):  # type: ignore[misc]  # untyped here
        def step(self, closure: Any = None) -> None:
            super().step(closure)
            with torch.no_grad():
                self.param_groups[0]["params"][0].mul_(0.9)

    attached = attach(tmp_path, strict=True)
    model = torch.nn.ModuleDict({"body": torch.nn.Linear(8, 8), "head": torch.nn.Linear(8, 2)})
    optimizers = [torch.optim.SGD(model["head"].parameters(), 0.1), Decayed(model["body"].parameters(), 0.1)]
    model["head"](model["body"](torch.rand(4, 8))).mean().backward()
    for one in optimizers:
        one.step()
    assert "every update of ModuleDict (4 tensors, 90 parameters) up to step 1 is committed" in attached.close()
    end = read_journal(tmp_path / "run.journal").end
    assert (end.counts.steps, end.params) == (1, content_root(list_tensors(model.state_dict())))


@pytest.mark.parametrize(
    ("change", "gaps", "rollbacks"),
    [
        (lambda model, _: model[0].weight.data.clamp_(-0.01, 0.01), 1, 0),
        (lambda model, _: fit(torch.nn.Sequential(model[0]), torch.optim.SGD(model[0].parameters(), 0.1)), 1, 0),
        (lambda model, kept: model.load_state_dict(kept), 0, 1),
        (lambda model, _: model.eval(), 0, 0),
    ],
)
def test_what_changes_weights_between_two_steps_is_declared(
    tmp_path: Path, change: Any, gaps: int, rollbacks: int
) -> None:
    model = torch.nn.Sequential(torch.nn.Linear(8, 8), torch.nn.Linear(8, 2))
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
    attached = attach(tmp_path, model, strict=True)
    fit(model, optimizer)
    kept = copy.deepcopy(model.state_dict())
    fit(model, optimizer)
    attached.enabled = False  # the other model's steps are not this one's
    change(model, kept)
    attached.enabled = True
    fit(model, optimizer)
    attached.close()
    journal = read_journal(tmp_path / "run.journal")
    assert (journal.counts.steps, journal.counts.gaps, journal.counts.rollbacks) == (9, gaps, rollbacks)
    assert journal.end.every_update_committed is not bool(gaps)
    assert [reason.partition(":")[0] for reason in journal.unrecorded] == [
        "changed by something other than a recorded step"
    ] * gaps


def test_what_changes_weights_after_the_last_step_is_told(tmp_path: Path) -> None:
    for name in ("best", "other"):
        model = torch.nn.Linear(8, 2)
        optimizer = torch.optim.SGD(model.parameters(), 0.1)
        attached = attach(tmp_path, model, name=name, strict=True)
        fit(model, optimizer)
        kept = copy.deepcopy(model.state_dict())
        root = fit(model, optimizer)
        if name == "best":
            model.load_state_dict(kept)  # as after early stopping: the run ends where it went back to
            root = content_root(list_tensors(kept))
        else:
            model.weight.data.zero_()
        line = attached.close()
        journal = read_journal(tmp_path / f"{name}.journal")
        assert (journal.end.params, journal.end.every_update_committed) == (root, True)
        assert ("then changed by something other than a recorded step: weight" in line) is (name == "other")
        assert list(journal.unrecorded.values()) == ([6] if name == "other" else [])


def test_weights_that_change_without_any_optimizer_are_said_not_to_be_watched(tmp_path: Path) -> None:
    attached = attach(tmp_path, strict=True)
    model, frozen = torch.nn.Linear(8, 2), torch.nn.Linear(8, 8)
    model(frozen(torch.rand(4, 8))).mean().backward()
    for one in model.parameters():
        one.data -= 0.1 * one.grad
    assert "Linear (2 tensors, 18 parameters): not watched" in attached.close()
    (path,) = list_journals(tmp_path)
    assert not read_journal(path).end.every_update_committed


def test_what_a_program_does_with_its_model_works_while_it_is_recorded(tmp_path: Path) -> None:
    attached = attach(tmp_path, strict=True)
    model = torch.nn.Sequential(torch.nn.Linear(8, 8), torch.nn.Linear(8, 2))
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
    fit(model, optimizer)
    assert pickle.loads(pickle.dumps(model))(torch.rand(1, 8)).shape == (1, 2)
    torch.compile(model, fullgraph=True, backend="eager")(torch.rand(1, 8))
    with torch._subclasses.fake_tensor.FakeTensorMode():
        torch.nn.Linear(8, 2)(torch.rand(1, 8))  # tensors without memory
    fit(model, optimizer)
    assert attached.close().count("6 steps, 0 skipped, 0 gaps") == 1


def test_tied_tensors_are_named_in_the_start(tmp_path: Path) -> None:
    model = torch.nn.ModuleDict({"a=b": torch.nn.Linear(4, 4), "head": torch.nn.Linear(4, 4)})
    model["head"].weight = model["a=b"].weight
    attach(tmp_path, model, strict=True).close()
    start = read_journal(tmp_path / "run.journal").chain.start
    assert start.environment["tied-tensors"] == "a%3Db.weight=head.weight"


def launch(folder: Path, records: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    script = folder / "train.py"
    script.write_text(TRAIN)
    program = "import typer; from glasslog_cli.record import record; typer.run(record)"
    options = ["--folder", str(records), "--every", "4", "--dataset", "ab" * 32, "--hyperparameter", "rate=0.001"]
    command = [sys.executable, "-c", program, *options, "--", sys.executable]
    return subprocess.run(
        [*command, str(script), str(folder), *arguments],
        capture_output=True,
        text=True,
        check=False,
        env={**os.environ, "OMP_NUM_THREADS": "1", "PYTHONPATH": os.pathsep.join(sys.path), "GLASSLOG_RUN_SEED": "5"},
    )


def test_record_launches_kills_resumes_and_replays(tmp_path: Path) -> None:
    records = tmp_path / "records"
    killed = launch(tmp_path, records, "1", "40", "18")
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    known = read_journal(records / "run.journal").end.last_step
    assert known == 18
    done = launch(tmp_path, records, "16", "40", "0")
    assert done.returncode == 7, done.stderr
    assert "steps, 0 skipped, 0 gaps, 1 resumed" in done.stderr
    journal = read_journal(records / "run.journal")
    start = journal.chain.start
    assert (start.dataset, start.seed, start.hyperparameters) == (b"\xab" * 32, 5, {"rate": "0.001"})
    assert journal.end.last_step == 40
    assert journal.end.counts.redone == known - 15
    assert journal.end.every_update_committed

    training = load_training()

    def replay(first: int, last: int) -> Iterator[Replayed]:
        model = training["build"]()
        optimizer = torch.optim.Adam(model.parameters(), lr=1e-3)
        kept_at = (first - 1) // 5 * 5
        if kept_at:
            kept = torch.load(tmp_path / f"{kept_at}.pt")
            model.load_state_dict(kept[0])
            optimizer.load_state_dict(kept[1])
        yield Replayed(kept_at, content_root(list_tensors(model.state_dict())))
        for step, images, labels in training["batches"](kept_at + 1, last):
            optimizer.zero_grad()
            loss_of(model, images, labels).backward()
            optimizer.step()
            yield Replayed(step, content_root(list_tensors(model.state_dict())))

    threads = torch.get_num_threads()
    torch.set_num_threads(1)
    try:
        outcome = replay_run(journal, replay, beacon=b"a later root", count=4)
    finally:
        torch.set_num_threads(threads)
    assert outcome.state == "exact", outcome


def test_a_launched_training_passes_a_signal_and_the_users_own_sitecustomize(tmp_path: Path) -> None:
    (tmp_path / "own").mkdir()
    (tmp_path / "own" / "sitecustomize.py").write_text("import builtins\nbuiltins.own_was_run = True\n")
    environment = launch_environment({**os.environ, "PYTHONPATH": str(tmp_path / "own")}, {"folder": str(tmp_path)})
    code = "import os, signal; assert own_was_run; os.kill(os.getpid(), signal.SIGTERM)"
    done = subprocess.run([sys.executable, "-c", code], env=environment, check=False, capture_output=True)
    assert done.returncode == -signal.SIGTERM, done.stderr
    assert json.loads(environment["GLASSLOG_RECORD"]) == {"folder": str(tmp_path)}


def test_the_names_are_those_of_the_module_inside_what_wraps_it(tmp_path: Path) -> None:
    training = load_training()
    model = training["build"]()
    wrapped = torch.nn.DataParallel(model)
    optimizer = torch.optim.SGD(wrapped.parameters(), 0.1)
    attached = attach(tmp_path, wrapped, strict=True)
    for _, images, labels in training["batches"](1, 2):
        optimizer.zero_grad()
        loss_of(wrapped, images, labels).backward()
        optimizer.step()
    attached.close()
    end = read_journal(tmp_path / "run.journal").end
    assert (end.counts.steps, end.params) == (2, content_root(list_tensors(model.state_dict())))


def test_the_hugging_face_callback_records_every_step(tmp_path: Path) -> None:
    transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
    pytest.importorskip("accelerate", reason="accelerate is not installed")
    from glasslog_lab.recorder.huggingface import callback

    training = load_training()

    class Model(torch.nn.Module):  # type: ignore[misc]  # untyped here
        def __init__(self) -> None:
            super().__init__()
            self.net = training["build"]()

        def forward(self, images: Any, labels: Any) -> dict[str, Any]:
            logits = self.net(images)
            return {"loss": torch.nn.functional.cross_entropy(logits, labels), "logits": logits}

    (_, images, labels), *_ = training["batches"](1, 1)
    rows = [{"images": image, "labels": label} for image, label in zip(images, labels, strict=True)]
    arguments = transformers.TrainingArguments(
        output_dir=str(tmp_path / "out"),
        max_steps=9,
        per_device_train_batch_size=8,
        gradient_accumulation_steps=2,
        save_steps=4,
        logging_steps=3,
        report_to=[],
        use_cpu=True,
        disable_tqdm=True,
    )
    model = Model()
    own = callback(tmp_path / "records", strict=True)
    transformers.Trainer(model=model, args=arguments, train_dataset=rows, callbacks=[own]).train()
    end = read_journal(tmp_path / "records" / "run.journal").end
    assert (end.counts.steps, end.closed, end.every_update_committed) == (9, True, True)
    assert end.counts.checkpoints >= 2
    assert end.params == content_root(list_tensors(model.state_dict()))


def test_the_lightning_callback_records_every_step(tmp_path: Path) -> None:
    lightning: Any = pytest.importorskip("lightning.pytorch", reason="lightning is not installed")
    from glasslog_lab.recorder.lightning import callback

    training = load_training()

    class Module(lightning.LightningModule):  # type: ignore[misc]  # untyped here
        def __init__(self) -> None:
            super().__init__()
            self.net = training["build"]()

        def training_step(self, batch: Any, _number: int) -> Any:
            return loss_of(self.net, *batch)

        def configure_optimizers(self) -> Any:
            return torch.optim.SGD(self.parameters(), 0.1)

    (_, images, labels), *_ = training["batches"](1, 1)
    loader = torch.utils.data.DataLoader(torch.utils.data.TensorDataset(images, labels), batch_size=8)
    own = callback(tmp_path / "records", strict=True)
    trainer = lightning.Trainer(
        max_epochs=2,
        accelerator="cpu",
        callbacks=[own],
        logger=False,
        default_root_dir=tmp_path,
        enable_progress_bar=False,
        enable_model_summary=False,
    )
    trainer.fit(Module(), loader)
    end = read_journal(tmp_path / "records" / "run.journal").end
    assert (end.counts.steps, end.closed) == (16, True)

    class Interrupted(Module):
        def training_step(self, batch: Any, _number: int) -> Any:
            if self.global_step == 3:
                raise KeyboardInterrupt
            return loss_of(self.net, *batch)

    trainer = lightning.Trainer(
        max_epochs=2,
        accelerator="cpu",
        callbacks=[callback(tmp_path / "stopped")],
        logger=False,
        default_root_dir=tmp_path,
        enable_progress_bar=False,
        enable_model_summary=False,
    )
    with pytest.raises(SystemExit):
        trainer.fit(Interrupted(), loader)
    end = read_journal(tmp_path / "stopped" / "run.journal").end
    assert (end.counts.steps, end.closed, end.every_update_committed) == (3, True, True)


RANK = """
import sys, torch
from torch import distributed
from torch.distributed.device_mesh import init_device_mesh
from torch.distributed.fsdp import FullyShardedDataParallel, fully_shard
from glasslog_lab.recorder.digests import content_root
from glasslog_lab.recorder.torch import attach, gather_roots, list_tensors
rank = int(sys.argv[1])
attached = attach(sys.argv[3], shared_name="run", gather=True)  # before there are ranks
distributed.init_process_group("gloo", init_method=f"file://{sys.argv[2]}", rank=rank, world_size=2)
print(b"".join(gather_roots(bytes([rank]) * 32)).hex())
copied = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(8, 2))
sharded = fully_shard(torch.nn.Linear(8, 2), mesh=init_device_mesh("cpu", (2,)))
older = FullyShardedDataParallel(torch.nn.Linear(8, 2), device_id=torch.device("cpu"))
for model in (copied, sharded, older):
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
    model(torch.rand(4, 8)).mean().backward()
    optimizer.step()
attached.close()
print(content_root(list_tensors(sharded.state_dict(), whole=True)).hex())
"""


def test_two_ranks_are_one_run_and_gather_one_root(tmp_path: Path) -> None:
    assert gather_roots.__doc__
    path = os.pathsep.join([str(ROOT / "protocol"), str(ROOT / "node")])
    ranks = [
        subprocess.Popen(
            [sys.executable, "-c", RANK, str(rank), str(tmp_path / "meet"), str(tmp_path / "records")],
            stdout=subprocess.PIPE,
            text=True,
            env={**os.environ, "PYTHONPATH": path, "GLOO_SOCKET_IFNAME": "lo"},
        )
        for rank in (0, 1)
    ]
    said = [rank.communicate(timeout=3 * PATIENCE)[0].split() for rank in ranks]
    assert said[0] == said[1]
    gathered, released = said[0]
    assert gathered == (bytes(32) + b"\1" * 32).hex()
    assert merge_ranks([bytes(32), b"\1" * 32])
    journals = {path.stem: read_journal(path) for path in list_journals(tmp_path / "records")}
    assert sorted(journals) == ["run", "run-2", "run-3", "run-rank1", "run-rank1-2", "run-rank1-3"]
    starts = [one.chain.start for one in journals.values()]
    assert describe_runs(starts) == "3 runs of world size 2"
    uncommitted = [name for name, one in journals.items() if not one.end.every_update_committed]
    assert uncommitted == ["run-rank1-3"], "only rank 0 learns the root of weights that are hashed in shares"
    assert [journals[name].end.params for name in ("run-2", "run-rank1-2")] == [bytes.fromhex(released)] * 2


def test_jax_and_optax_under_jit(tmp_path: Path) -> None:
    jax: Any = pytest.importorskip("jax", reason="jax is not installed")
    optax: Any = pytest.importorskip("optax", reason="optax is not installed")
    from glasslog_lab.recorder import Recorder
    from glasslog_lab.recorder.jax import list_arrays, wrap

    recorder = Recorder(tmp_path, strict=True)
    optimizer = wrap(optax.sgd(0.1), recorder)
    weights = {"w": jax.numpy.ones((3, 2)), "b": jax.numpy.zeros(())}
    state = optimizer.init(weights)

    @jax.jit  # type: ignore[untyped-decorator]  # jax is not installed where types are checked
    def step(weights: Any, state: Any) -> Any:
        gradients = jax.grad(lambda one: (one["w"].sum() + one["b"]) ** 2)(weights)
        updates, state = optimizer.update(gradients, state, weights)
        return optax.apply_updates(weights, updates), state

    for _ in range(7):
        weights, state = step(weights, state)
    jax.effects_barrier()
    recorder.close()
    end = read_journal(tmp_path / "run.journal").end
    assert (end.counts.steps, end.params) == (7, content_root(list_arrays(weights)))
