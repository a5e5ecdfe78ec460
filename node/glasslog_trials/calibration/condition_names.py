"""Display names for the experiments' conditions, whose own names are fixed because results files store them."""

from __future__ import annotations

_REPLACEMENTS = {
    "trained on with": "fine-tuned on",
    "preferences over the base taken out": "bigram preferences subtracted",
    "chose": "resampled",
    "wrote all answers anew": "rewrote all outputs",
    " anew": "",
    "answers": "outputs",
    "rounded": "quantized",
    "first weights": "initial weights",
    "a stranger": "an unrelated model",
}


def describe(condition: str) -> str:
    """Return the display name of an evasion, a weight modification or a kind of model pair."""
    for stored, shown in _REPLACEMENTS.items():
        condition = condition.replace(stored, shown)
    return condition
