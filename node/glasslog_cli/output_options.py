"""The options that name output files. They are checked before a command starts, so that a refusal loses no work."""

from __future__ import annotations

from collections.abc import Iterable

_FURTHER_OUTPUTS = {
    "attest dataset": ("--index",),
    "attest export": ("--new-key",),
    "attest model": ("--manifest", "--recipe", "--step-proof", "--tensors"),
    "audit": ("--state",),
    "dataset overlap count": ("--index",),
    "dataset overlap respond": ("--index",),
    "log prove": ("--leaf",),
    "log report": ("--bundle", "--statement"),
    "network change show": ("--new-policy",),
    "publish": ("--proof",),
    "publisher keys": ("--public-key",),
    "vault disclose": ("--receipt",),
}
# These never replace an output, and decide themselves what to do if it exists.
_RESUMING = ("watermark init", "watermark measure")


def is_output(command: str, spellings: Iterable[str]) -> bool:
    """Return whether the option with these spellings names a file that the command writes."""
    outputs = {"--output", "-o", *_FURTHER_OUTPUTS.get(command, ())}
    return command not in _RESUMING and not outputs.isdisjoint(spellings)
