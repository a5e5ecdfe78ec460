"""The message catalogue for reports, commands and the explorer, with one JSON file per language (G11).

A sentence is a template with ``{placeholders}``, or an object of templates by plural form. In such an object, ``by``
names the placeholder whose number selects the form, and the other keys are Unicode CLDR plural categories.

``en.json`` is the source. The other languages are model-translated, and no person has checked them.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from functools import cache
from typing import cast

type Sentence = str | Mapping[str, str]


@cache
def _load_english() -> Mapping[str, Sentence]:
    from importlib.resources import files  # slow to import, and most verdicts need no sentence

    return cast("Mapping[str, Sentence]", json.loads((files(__name__) / "en.json").read_text("utf-8")))


def say(name: str, /, **values: object) -> str:
    """Return the English sentence with this name, with its placeholders filled from ``values``."""
    sentence = _load_english()[name]
    if not isinstance(sentence, str):
        sentence = sentence["one" if values[sentence["by"]] == 1 else "other"]
    return sentence.format_map({key: str(value) for key, value in values.items()})


def format_log_indices(indices: Sequence[int]) -> str:
    """Format log indices as a parenthesised suffix for a sentence; empty if there are none."""
    return f" ({say('what.place', indices=', '.join(map(str, indices)))})" if indices else ""
