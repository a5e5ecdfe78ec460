"""Recognise, by name, the files of a model's folder that no loader reads: documents and records of its training.

These lists only ever excuse a file's *absence*, or suggest leaving it out of a release. A file that is present is
always compared, whatever its name suggests.
"""

from __future__ import annotations

import re

_DOCUMENT = re.compile(
    r"(?:readme|licen[cs]e|notice|copying|citation|changelog|use_policy)(?-i:[-_][A-Z\d.-]+)?(?:\.(?:txt|rst|cff|bib))?"
    r"|.*\.(?:md|rst|pdf|ipynb|png|jpe?g|gif|svg|webp|mp4)",
    re.ASCII | re.IGNORECASE | re.DOTALL,
)
_CHECKPOINT_FOLDER = re.compile(r"(?:(?:tmp-)?checkpoint[-_]\d+|last-checkpoint|global_step\d+)/", re.ASCII)
_TRAINING_STATE = re.compile(
    r"(?:optimizer|scheduler)\.(?:pt|bin)|rng_state(?:_\d+)?\.pth|training_args\.bin|trainer_state\.json"
    r"|(?:all|train|eval)_results\.json|(?:.*[/._-])?imatrix\.(?:dat|gguf)"
    r"|(?:.*/)?events\.out\.tfevents\.[^/]*",
    re.ASCII | re.DOTALL,
)


def is_document(name: str) -> bool:
    """Return whether a file is a model card, a licence text or a picture, in any subfolder."""
    return _DOCUMENT.fullmatch(name.rpartition("/")[2]) is not None


def find_checkpoint(name: str) -> str | None:
    """Return the top-level folder of the training checkpoint that a file is in, such as ``checkpoint-500/``."""
    found = _CHECKPOINT_FOLDER.match(name)
    return None if found is None else found[0]


def is_training_state(name: str) -> bool:
    """Return whether a file outside the checkpoints is an optimizer's state, a trainer's record or calibration data."""
    return _TRAINING_STATE.fullmatch(name) is not None
