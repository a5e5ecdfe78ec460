"""Where a transformers model says it was loaded from (specs/custody.md, C12). Nothing here uses the network."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from importlib import import_module
from pathlib import Path
from typing import Any

from glasslog_lab.recorder.inputs import BaseInput

_COMMIT = re.compile("[0-9a-f]{40}")
_loaded = dict[str, str | None]()  # by ``name_or_path``: the location that ``from_pretrained`` last read


def note_loaded(name: str, options: Mapping[str, Any]) -> None:
    """Remember the location that ``from_pretrained`` read: a model keeps neither its revision nor its subfolder."""
    _loaded[name] = _locate(name, options.get("revision"), options.get("cache_dir"), options.get("subfolder") or "")


def find_base(model: Any) -> BaseInput | None:  # noqa: ANN401  torch is not installed where types are checked
    """Return the unverified location that a transformers model says it was loaded from, without using the network."""
    with suppress(Exception):  # any object may be called ``config``
        for module in model.modules():
            config = getattr(module, "config", None)
            if name := str(getattr(config, "name_or_path", None) or ""):
                location = _loaded[name] if name in _loaded else _locate(name, getattr(config, "_commit_hash", None))
                return None if location is None else BaseInput(location)
    return None


def _locate(name: str, revision: str | None, cache: str | Path | None = None, subfolder: str = "") -> str | None:
    if not name:
        return None
    if Path(name).exists():
        return str(Path(name, subfolder).resolve())
    hub: Any = import_module("huggingface_hub")
    revision = getattr(revision, "resolved", revision)
    config = Path(subfolder, "config.json")
    cached = hub.try_to_load_from_cache(name, config.as_posix(), cache_dir=cache, revision=revision)
    if not isinstance(cached, str):
        return None
    snapshot = Path(cached).parents[len(config.parts) - 1]
    if subfolder or cache is not None or not _COMMIT.fullmatch(snapshot.name):
        return str((snapshot / subfolder).absolute())
    return f"hf://{name}@{snapshot.name}"
