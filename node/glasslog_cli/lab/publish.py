"""``glasslog publish``: attest a model with its lineage, and write its proof file (specs/publishing.md)."""

from __future__ import annotations

import json as json_text
import sys
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, closing, contextmanager
from itertools import groupby
from pathlib import Path
from threading import Lock
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog_cli.location_parameters import location_argument, location_option
from glasslog_cli.output import print_error, print_json, print_line, wrap
from glasslog_host.commands import spell_command
from glasslog_host.contexts import resolve_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_lab.progress import Steps, show_stages

if TYPE_CHECKING:
    from glasslog_api.publishing import Publication

_SOURCES = "public-dataset, licensed-private, other-private, crawled, user-data, synthetic or other"


def command(  # noqa: PLR0913  one parameter for each option
    model: Annotated[str, location_argument("The model's folder.", metavar="MODEL")],
    *,
    name: Annotated[str | None, typer.Option(metavar="NAME@VERSION", help="What the release is called.")] = None,
    license: Annotated[str | None, typer.Option(metavar="SPDX", help="The model's licence.")] = None,  # noqa: A002  the option's name
    description: Annotated[str | None, typer.Option(help="One paragraph about the model.")] = None,
    evaluation: Annotated[
        list[str] | None, typer.Option("--eval", metavar="METRIC=VALUE@DATASET", help="A result. Repeatable.")
    ] = None,
    harness: Annotated[
        str | None, typer.Option(help="The program that measured the results: its name or file.")
    ] = None,
    run: Annotated[
        Path | None, typer.Option(help="The run's journal or records folder. Default: search for glasslog-records.")
    ] = None,
    no_run: Annotated[bool, typer.Option("--no-run", help="Publish no training run.")] = False,
    base: Annotated[str | None, location_option("The base model. Default: the run's or the adapter's.")] = None,
    adapter: Annotated[
        list[str] | None, location_option("The adapter or checkpoint that it was made from. Default: the run's.")
    ] = None,
    data: Annotated[
        list[str] | None, location_option("A training dataset that `record` was not given. Repeatable.", dataset=True)
    ] = None,
    data_source: Annotated[str | None, typer.Option(help=f"Where the datasets come from: {_SOURCES}.")] = None,
    data_license: Annotated[str | None, typer.Option(metavar="SPDX", help="The datasets' licence, or unknown.")] = None,
    fingerprint: Annotated[bool, typer.Option(help="Publish the weight fingerprint.")] = True,
    main: Annotated[str | None, typer.Option(help="The file that holds the model, in a folder with several.")] = None,
    proof: Annotated[Path | None, typer.Option(help="Where to write the proof. Default: MODEL/glasslog.proof.")] = None,
    node: Annotated[
        str | None, typer.Option(help="Your node's config.toml or address. Default: the context's.")
    ] = None,
    token_file: Annotated[Path | None, typer.Option(help="The node's token, if --node is an address.")] = None,
    policy: Annotated[Path | None, typer.Option(help="A trust policy that the proof must satisfy.")] = None,
    log: Annotated[
        str | None, typer.Option(metavar="PATH|URL", help="Where to read the log. Default: from the node.")
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Show everything that would become public.")] = False,
    as_is: Annotated[bool, typer.Option("--as-is", help="Send what looks like a secret or a typo.")] = False,
    waive: Annotated[list[str] | None, typer.Option(metavar="ID", help="Let one finding pass. Repeatable.")] = None,
    timeout: Annotated[float, typer.Option(min=1, help="Seconds to wait for the validators.")] = 600.0,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Publish a model: attest its datasets, run, weights, fingerprint, evaluations and release.

    Example: glasslog publish out/merged --name smol-sums@1 --license Apache-2.0 --eval loss=2.5@test.jsonl

    What enters the log is permanent. Nothing is sent if it would contradict itself or the log, and running the command
    again enters nothing twice. It writes glasslog.proof into the folder, for `glasslog verify`.
    """
    from glasslog_api.publishing import publish

    if no_run and run is not None:
        refuse("PUBLISH-01", "--run and --no-run exclude each other", "leave out one of them")
    with _reporting(json=json), closing(_Terminal()) as terminal:
        publication = publish(
            model, name=name, license=license, description=description, evaluations=evaluation, harness=harness,
            run=False if no_run else run, base=base, adapter=adapter, data=data, data_source=data_source,
            data_license=data_license, fingerprint=fingerprint, main=main, proof=proof, node=node,
            token_file=token_file, policy=policy, log=log, dry_run=dry_run, as_is=as_is, timeout=timeout,
            waive=waive, ask=terminal.ask if sys.stdin is not None and sys.stdin.isatty() else None,
            on_progress=terminal.show_progress, on_note=terminal.note,
        )  # fmt: skip
    if json:
        print_json(publication.to_dict())
        return
    for line in _describe_public(publication) if dry_run else ():
        print_line(line)
    for line in _describe(publication, model, policy, names_proof=proof is not None or model.startswith("hf://")):
        print_line(line)


@contextmanager
def _reporting(*, json: bool) -> Generator[None]:
    """With ``--json``, print an error as an object too."""
    try:
        yield
    except OperatingError as error:
        if json:
            print_json({"code": error.code, "fact": error.fact, "next": error.next_step})
        raise


class _Terminal:
    """Shares standard error between progress, notes and questions. A bar is removed first, or it would hide them."""

    def __init__(self) -> None:
        self._bar, self._lock = ExitStack(), Lock()
        self._show: Steps | None = None

    def close(self) -> None:
        self._bar.close()
        self._show = None

    def show_progress(self, stage: str, done: int, total: int) -> None:
        with self._lock:  # files are read by several threads
            self._show = self._show or self._bar.enter_context(show_stages())
            self._show(stage, done, total)

    def note(self, text: str) -> None:
        self.close()
        for line in wrap(text, "", "  "):
            print_error(line)

    def ask(self, question: str, check: Callable[[str], str | None]) -> str:
        self.close()
        while True:
            sys.stderr.write("\n".join(wrap(f"{question}?", "", "  ")) + " ")
            sys.stderr.flush()
            answer = sys.stdin.readline()
            if not answer:
                refuse("PUBLISH-03", "the question was not answered, and nothing was sent")
            if (objection := check(answer.strip())) is None:
                return answer.strip()
            self.note(objection)


def _describe_public(publication: Publication) -> Iterator[str]:
    """Yield every attestation that would be sent, in full, and what the proof file would add."""
    for attestation in publication.attestations:
        if attestation.is_new:
            yield f"--- {attestation.kind}: {attestation.title}"
            yield from json_text.dumps(attestation.statement, indent=2, ensure_ascii=False).split("\n")
    yield "--- glasslog.proof: these attestations, the tensor list, the recipes, and the digests of these files"
    yield from (f"  {name}" for name in publication.files)
    yield ""


def _describe(publication: Publication, model: str, policy: Path | None, *, names_proof: bool) -> Iterator[str]:
    from glasslog_lab.locations import mask_credentials

    title, new = f"{publication.name}@{publication.version}", sum(each.is_new for each in publication.attestations)
    by = "" if publication.publisher is None else f" as {publication.publisher}"
    if publication.dry_run:
        yield f"Dry run: {title} would be published{by}. Nothing was sent."
    else:
        yield f"Published {title}{by}." if new else f"{title} is already published{by}. Nothing was sent."
    for is_segment, group in groupby(publication.attestations, lambda each: each.kind == "segment"):
        attestations = list(group)
        rows = [(attestations, "segments", f"{len(attestations):,} of the run")] if is_segment else []
        for members, kind, text in rows or [([each], each.kind, each.title) for each in attestations]:
            index = members[-1].log_index
            state = "new" if any(each.is_new for each in members) else "logged"
            yield from wrap(text, f"  {state:<7}{'' if index is None else index:>7}  {kind:<12}")
    if publication.gaps:
        yield "Not contradictory, but `assess` will report these as undetermined or as notes:"
        yield from (line for gap in publication.gaps for line in wrap(gap, "  ", "    "))
    if publication.publisher is None:
        yield "No node is named, so the attestations were not compared with the log."
    if not publication.dry_run:
        shown = mask_credentials(model) if "://" in model else Path(model)
        options = {"publisher": publication.publisher, "proof": publication.proof if names_proof else None}
        yield f"Wrote {publication.proof}"
        if policy is None and resolve_policy() is None:
            command = spell_command("verify", shown, **options, policy="POLICY")
            yield f"Next: {command}, where POLICY is the log's trust policy"
        else:
            yield f"Next: {spell_command('verify', shown, **options, policy=policy)}"
