"""The stacks over which the recorder's promises are tested. Each has a script in `scripts/`."""

import sys
from dataclasses import dataclass
from pathlib import Path

from frameworks.stack_processes import TWO_RANKS
from support.paths import ROOT

FRAMEWORKS = Path(sys.executable)
SEPARATE = ROOT / ".venv/separate-stacks/bin/python"  # `deploy/run frameworks` installs it, without glasslog


@dataclass(frozen=True)
class Stack:
    """`checkpoint` is the name of the folder that the stack saves after a step."""

    name: str
    python: Path = FRAMEWORKS
    launcher: tuple[str, ...] = ()
    checkpoint: str = "step-{}"

    @property
    def script(self):
        return f"train_{self.name}.py"


STACKS = [
    Stack("dcp"),
    Stack("muon"),
    Stack("trainer", checkpoint="checkpoint-{}"),
    Stack("accelerate", launcher=tuple(TWO_RANKS)),
    Stack("lightning", python=SEPARATE),
    Stack("olmo_core", python=SEPARATE, checkpoint="step{}"),
]
