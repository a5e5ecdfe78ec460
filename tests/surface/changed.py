"""What is no longer as it was released, on purpose. Whoever adds a line here tells users too (changelog.md)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from surface.comparing import list_losses

COINS_PROCESSOR = "modules > glasslog_lab.coins.huggingface > CoinsProcessor > made by"

IN_0_2: Mapping[str, str] = {
    "commands > prove > options > --format > default: was 'bundle', is 'dated-bundle'": "a proof has the entry's date",
    "offline > import secret.json --json > prints > statements[].statement.predicate.": (
        "an import is entered by a predicate of our own: in-toto's demands an address that an original does not have"
    ),
    "offline > verify public.bundle > says: was 'Usage:', is 'VERIFY-06'": (
        "not every proof needs a policy: where one is missing, it is asked for by name"
    ),
    **dict.fromkeys(
        (
            "modules > glasslog_lab.client > ClientError > is: ArtifactError",
            "modules > glasslog_lab.client > Drained > made by > parameters > problems > takes: tuple[ArtifactError",
            "modules > glasslog_lab.client > Drained > members > problems > gives: tuple[OperatingError, ...] came to",
            "modules > glasslog_lab.spool > Spool > members > refuse > parameters > why > takes: ArtifactError",
            "modules > glasslog_lab.spool > Spool > members > take_in > gives: list[OperatingError]",
            "modules > handed out > ArtifactError: is gone",
        ),
        "it is the same class by its new name, OperatingError, and glasslog_lab.errors has it by the old one",
    ),
    **{
        f"modules > glasslog_node.light > {error} > made by > parameters > next_step > default:": (
            "it was '' and is None; both mean the next step that is listed for the code"
        )
        for error in ("EpochError", "LightError", "UnknowableError")
    },
}
IN_0_3: Mapping[str, str] = {
    "modules > glasslog_lab.recorder.torch > Attached > made by > order: was recorder, model, is folder, model,": (
        "the first parameter takes a recorder, as in 0.1.0, or a folder, as in 0.2.0; both keywords work"
    ),
    **{
        f"commands > {command} > options > --reading > default: was 2, is 3": (
            "version 2 gave wrong results for web crawls and escaped JSON; --reading 2 reproduces its roots"
        )
        for command in ("attest dataset", "overlap ask", "overlap count")
    },
    **dict.fromkeys(
        ("commands > coins draws > needs: --model came to", "commands > coins draws > options > --model > default:"),
        "the default was an internal marker, so the command never worked without --model",
    ),
    f"{COINS_PROCESSOR} > parameters > coins > takes: Coins gone": "it is the same class by its new name, Watermarker",
}
IN_0_4: Mapping[str, str] = {
    f"{COINS_PROCESSOR} > order: was watermarker, is coins": (
        "the first parameter has its name of 0.2.0 again, and takes the same value; both keywords work"
    ),
    "modules > handed out > VerifiedModel > members > release > gives: Any came to ReleaseFacts": (
        "it is None for a pin, which a call that names only publishers never accepts; such a call still type-checks"
    ),
}
IN_0_8: Mapping[str, str] = dict.fromkeys(
    (
        "commands > attest model > options > --reading > default: was 2, is 3",
        "modules > glasslog > attest_model > parameters > reading > default: was 2, is 3",
    ),
    "version 3 reads more checkpoints; the attestation of a model that version 2 could read is unchanged",
)
CHANGED = {
    "0c148d4": {**IN_0_2, **IN_0_3, **IN_0_4},
    "ee276615": {**IN_0_3, **IN_0_4},
    "c7b202f3": {**IN_0_4, **IN_0_8},
    "669f0611": IN_0_8,
    "1ad9c754": IN_0_8,
    "b969210c": IN_0_8,
    "cbe8cbc0": IN_0_8,
}
"""For each release, by the line with which the comparison reports it, or how such lines begin: why."""


def list_unexplained(release: str, released: Any, today: Any, place: str) -> list[str]:
    """Return the losses that nobody meant."""
    return [loss for loss in list_losses(released, today, place) if not loss.startswith(tuple(CHANGED[release]))]
