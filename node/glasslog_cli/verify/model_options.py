"""The options of ``glasslog verify`` that apply only to a model."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import typer

from glasslog_cli.options import Trust, location_option


@dataclass(frozen=True, slots=True)
class ModelOptions:
    """The options that apply only to a model, named like the arguments of ``glasslog.verify`` but for the last two."""

    publisher: Annotated[
        list[str] | None,
        typer.Option(
            metavar="NAME|ID",
            help="The member or publisher who must have released the model. Repeat it to accept any of them.",
        ),
    ] = None
    pinned_by: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME|ID", help="Accept a model that this member or publisher pinned. Repeatable."),
    ] = None
    trust: Trust = None
    allowlist: Annotated[
        str | None,
        typer.Option(metavar="FILE", help="Accept only what a rule in this file allows. Default: GLASSLOG_ALLOWLIST."),
    ] = None
    log: Annotated[
        str | None,
        typer.Option(metavar="PATH|URL", help="The log to ask. Default: the context's, then the policy's addresses."),
    ] = None
    offline: Annotated[
        bool, typer.Option("--offline", help="Ask no log, and rely on the proof file, which shows no later withdrawal.")
    ] = False
    name: Annotated[str | None, typer.Option(metavar="NAME[@VERSION]", help="The name that the model must have.")] = (
        None
    )
    license: Annotated[
        list[str] | None,
        typer.Option(metavar="SPDX", help="A licence that the model and its ancestors may have."),
    ] = None
    require: Annotated[
        list[str] | None,
        typer.Option(metavar="run,evaluation,replay", help="What the lineage must include, separated by commas."),
    ] = None
    allow_self_reported: Annotated[
        bool,
        typer.Option(
            "--allow-self-reported",
            help="With --require: accept a run from which only self-reported steps lead to the model.",
        ),
    ] = False
    accept: Annotated[
        list[str] | None,
        typer.Option(
            metavar="INDEX", help="Accept the objection at this log index, or one without an index by its code."
        ),
    ] = None
    strict: Annotated[
        bool, typer.Option("--strict", help="Refuse on any warning too, such as a single validator's flag.")
    ] = False
    max_age: Annotated[
        float | None,
        typer.Option(
            metavar="SECONDS", min=1, help="Give no verdict from an older checkpoint. Default: a day; no limit offline."
        ),
    ] = None
    weights_only: Annotated[
        bool,
        typer.Option(
            "--weights-only",
            help="Compare only the tensors, in any file format. Code and configuration are not verified.",
        ),
    ] = False
    partial: Annotated[
        bool,
        typer.Option(
            "--partial", help="Accept a download without documents, checkpoints or other variants of the weights."
        ),
    ] = False
    allow_missing: Annotated[
        list[str] | None,
        typer.Option(metavar="PATTERN", help="Further files that may be absent. Repeatable; implies --partial."),
    ] = None
    follow_links: Annotated[
        bool, typer.Option("--follow-links", help="Read files through links that lead out of the folder.")
    ] = False
    proof: Annotated[Path | None, typer.Option(help="The model's proof file. Default: MODEL/glasslog.proof.")] = None
    made_from: Annotated[
        list[str] | None, location_option("The base model or adapter, to recompute the model's derivation.")
    ] = None
    hub_cache: Annotated[
        bool, typer.Option("--hub-cache", help="Instead of MODEL: verify every model in the Hugging Face cache.")
    ] = False
    warn_only: Annotated[
        bool, typer.Option("--warn-only", help="Report a failure, but exit with 0 or run the command: for a rollout.")
    ] = False
