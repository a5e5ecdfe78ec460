"""Record a Hugging Face ``Trainer`` with ``Trainer(callbacks=[callback(folder)])`` (specs/protocol/custody.md, C9).

Under ``glasslog record`` no callback is needed: ``watch_module`` makes transformers and PEFT report to the recorder.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import wraps
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any

from glasslog_lab.recorder._job_failure import aborting
from glasslog_lab.recorder.torch import Attached, attach


def callback(folder: Path | str, **options: Any) -> Any:
    """Create a callback that records every optimizer step.

    Args:
        folder: The folder for the run's journal.
        **options: Passed to ``glasslog_lab.recorder.torch.attach``. ``seed`` defaults to the Trainer's.

    Returns:
        A ``transformers.TrainerCallback``. After training, its ``line`` attribute holds the summary.
    """
    transformers: Any = import_module("transformers")

    class RecorderCallback(transformers.TrainerCallback):  # type: ignore[misc]  # not installed where types are checked
        """A callback that attaches the recorder during training and reports epochs, losses and checkpoints."""

        attached: Attached | None = None
        line = ""

        def on_train_begin(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
            if self.attached:  # an exception or Ctrl-C ended the last training, which reports no event
                with aborting():
                    self.line = self.attached.close()
            settings: dict[str, Any] = {"seed": int(args.seed), **options}
            self.attached = attach(folder, kwargs["model"], first_step=_find_first_step(state), **settings)
            self.attached.forms.is_in_trainer = True

        def on_epoch_begin(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
            _report(self.attached, "on_epoch_begin", args, state, kwargs)

        def on_log(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
            _report(self.attached, "on_log", args, state, kwargs)

        def on_save(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
            _report(self.attached, "on_save", args, state, kwargs)

        def on_train_end(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
            if self.attached:
                self.line = self.attached.close()
                self.attached = None

    return RecorderCallback()


def _report(attached: Attached | None, event: str, args: Any, state: Any, details: Mapping[str, Any]) -> None:
    """Tell the hooks about a Trainer's event, whether it came through ``callback`` or ``glasslog record``."""
    if attached is None:
        return
    if event in ("on_train_begin", "on_train_end"):
        attached.forms.is_in_trainer = event == "on_train_begin"
    if event == "on_train_begin":
        attached.first_step = _find_first_step(state)
    elif event == "on_epoch_begin":
        attached.epoch = int(state.epoch or 0)
    elif event == "on_log":
        logs: dict[str, Any] = details.get("logs") or {}
        attached.values |= {f"log/{name}": logs[name] for name in ("loss", "grad_norm") if name in logs}
    elif event == "on_save":
        folder = Path(args.output_dir, f"checkpoint-{state.global_step}")  # a hyperparameter search uses other folders
        attached.saved(details["model"], folder if folder.is_dir() else None, checkpoint=True)
    elif event == "on_train_end":  # the process may train another model next
        attached.first_step, attached.epoch, attached.values = None, 0, {}
        attached.saved(details["model"])


def _find_first_step(state: Any) -> int | None:
    return int(state.global_step) + 1 if state.global_step else None


def _call_before(owner: Any, name: str, hook: Callable[..., None]) -> None:
    """Make a method call ``hook`` with its arguments first. An error in the hook never reaches the training."""
    original = getattr(owner, name)

    @wraps(original)
    def method(*args: Any, **kwargs: Any) -> Any:
        with suppress(Exception):
            hook(*args, **kwargs)
        return original(*args, **kwargs)

    setattr(owner, name, method)


def watch_module(module: ModuleType, attached: Sequence[Attached]) -> None:
    """Patch a newly imported transformers or PEFT ``module`` to report saves to the hooks in ``attached``.

    ``attached`` may still be empty.
    """

    def saved(model: Any, folder: Path | str | None = None) -> None:
        for hooks in attached:
            hooks.saved(model, folder)

    def on_event(handler: Any, event: str, args: Any, state: Any, *_: Any, **details: Any) -> None:
        for hooks in attached:
            _report(hooks, event, args, state, {"model": handler.model, **details})

    def on_save_pretrained(model: Any, save_directory: Any, *_: Any, **__: Any) -> None:
        saved(model, save_directory)

    def on_merge(model: Any, *_: Any, **__: Any) -> None:
        saved(model)

    if module.__name__ == "transformers.trainer_callback":
        _call_before(module.CallbackHandler, "call_event", on_event)
    elif module.__name__ == "peft.peft_model":
        _call_before(module.PeftModel, "save_pretrained", on_save_pretrained)
        tuner = import_module("peft.tuners.tuners_utils").BaseTuner
        for merge in ("merge_and_unload", "merge_adapter"):  # these write to frozen tensors unseen
            if merge in vars(tuner):
                _call_before(tuner, merge, on_merge)
    else:
        _call_before(module.PreTrainedModel, "save_pretrained", on_save_pretrained)
