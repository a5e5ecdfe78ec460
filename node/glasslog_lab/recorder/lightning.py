"""Record a Lightning ``Trainer`` with ``Trainer(callbacks=[callback(folder)])`` (specs/protocol/custody.md, C9)."""

from __future__ import annotations

from importlib import import_module
from pathlib import Path
from typing import Any

from glasslog_lab.recorder.torch import Attached, attach


def callback(folder: Path | str, **options: Any) -> Any:
    """Create a callback that records every optimizer step, also with manual optimization.

    Args:
        folder: The folder for the run's journal.
        **options: Passed to ``glasslog_lab.recorder.torch.attach``.

    Returns:
        A ``lightning.pytorch.Callback``. After training, its ``line`` attribute holds the summary.
    """
    lightning: Any = import_module("lightning.pytorch")

    class RecorderCallback(lightning.Callback):  # type: ignore[misc]  # not installed where types are checked
        """A callback that attaches the recorder during training and reports epochs and checkpoints."""

        attached: Attached | None = None
        line = ""

        def on_train_start(self, trainer: Any, pl_module: Any) -> None:
            first = int(trainer.global_step) + 1 if trainer.global_step else None
            self.attached = attach(folder, pl_module, first_step=first, **options)

        def on_train_epoch_start(self, trainer: Any, pl_module: Any) -> None:
            if self.attached:
                self.attached.epoch = int(trainer.current_epoch)

        def on_save_checkpoint(self, trainer: Any, pl_module: Any, checkpoint: Any) -> None:
            if self.attached:
                self.attached.checkpoint()

        def on_train_end(self, trainer: Any, pl_module: Any) -> None:
            if self.attached:
                self.line = self.attached.close()
                self.attached = None

        def on_exception(self, trainer: Any, pl_module: Any, exception: BaseException) -> None:
            self.on_train_end(trainer, pl_module)

    return RecorderCallback()
