"""Find the initial weights of a run that cannot hash them in memory, in the checkpoint that it loaded (custody.md, C8).

Without their root, a resumed run would not know its step, and a new run would not know the run that it continues.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from glasslog_lab.recorder._pytorch.ranks import Ranks
from glasslog_lab.recorder._pytorch.weight_samples import Sampler, hash_saved, read_samples
from glasslog_lab.recorder.digests import Deferred, State
from glasslog_lab.recorder.exit_report import print_warning

_SECONDS_MAX = 25.0  # the other ranks wait 30 s, and much longer would let their collective calls time out


def hash_loaded(model: Any, ranks: Ranks, folders: Sequence[Path]) -> State | None:
    """Return, on rank 0, the state in the last of these checkpoints that has every rank's sampled elements."""
    trained = {id(value) for value in model.parameters() if value.requires_grad}
    deadline, cause = time.monotonic() + _SECONDS_MAX, "they are not those of the checkpoint that the script loaded"

    def check() -> None:
        if time.monotonic() > deadline:
            raise TimeoutError(f"hashing the checkpoint that the script loaded takes more than {_SECONDS_MAX:g} s")

    try:
        samples = Sampler().list_samples(model, trained, is_whole=False, has_buffers=False)
        if ranks.rank:
            ranks.send_samples([list(sample) for sample in samples])
            return None
        receive = ranks.expect_samples(_SECONDS_MAX)
        others = Deferred(lambda: read_samples(receive))
        for folder in reversed(folders):
            if (state := hash_saved(folder, samples, others, check)) is not None:
                return state
    except Exception as error:  # noqa: BLE001  the run begins whatever went wrong
        cause = str(getattr(error, "fact", error))
    if not ranks.rank:
        print_warning(
            f"RECORD-19 the initial weights are not committed, because {cause}. This job is therefore not linked to"
            " the training that produced them."
        )
    return None
