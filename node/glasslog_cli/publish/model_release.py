"""``glasslog publish``: attest a model with its lineage, and write its proof file (specs/reference/publishing.md)."""

from __future__ import annotations

import json as json_text
import sys
from collections.abc import Callable, Generator, Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from threading import Lock
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.text.plurals import count_of
from glasslog_artifacts.progress import show_stages
from glasslog_artifacts.progress_steps import Steps
from glasslog_cli.attest.model_role_options import EvaluatorOption, TeacherOption
from glasslog_cli.options import AsIs, JsonFlag, TokenOption, Waivers, location_argument, location_option, with_headings
from glasslog_cli.output import print_error, print_json, print_lines, print_prompt
from glasslog_cli.publish.release_summary import describe_publication, is_summarised
from glasslog_host.contexts import ADDRESS_PREFIXES, resolve_log, resolve_node, resolve_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.shell_commands import format_command, join_words

if TYPE_CHECKING:
    from glasslog_api.publish.release import Publication

_SOURCES = "public-dataset, licensed-private, other-private, crawled, user-data, synthetic or other"


_NameOption = Annotated[
    str | None,
    typer.Option(metavar="NAME@VERSION", help="The release's name and version. Default: from glasslog.toml."),
]
_EvaluationOption = Annotated[
    list[str] | None,
    typer.Option("--eval", metavar="METRIC=VALUE@DATASET", help="An evaluation result, such as loss=2.5@test.jsonl."),
]
_HarnessOption = Annotated[
    str | None, typer.Option(help="The name or file of the program that produced the --eval results.")
]
_RunOption = Annotated[
    list[Path] | None,
    typer.Option(
        help="A training run's journal or records folder. Earlier stages are found in the same folders. Default: "
        "search for glasslog-records."
    ),
]
_BaseOption = Annotated[
    list[str] | None,
    location_option(
        "A base model, or its attestation's id or log index. Several are a merge. Default: what the run, the adapter "
        "or mergekit_config.yml names."
    ),
]
_BasePublisherOption = Annotated[
    str | None,
    typer.Option(
        metavar="NAME",
        help="Cite this author's attestation of the base model. Default: the release in the base's glasslog.proof.",
    ),
]
_OperationOption = Annotated[
    str | None,
    typer.Option(
        help="What made the model from its run, if that cannot be checked: cast, merged-adapter, average, "
        "moving-average or export. The link is then self-reported. An average of several --adapter values is checked."
    ),
]
_AdapterOption = Annotated[
    list[str] | None,
    location_option("An adapter or checkpoint that the model was made from. Default: found from the run."),
]
_DataOption = Annotated[
    list[str] | None, location_option("A training dataset that was not given to `glasslog record`.", dataset=True)
]
_FingerprintOption = Annotated[
    bool, typer.Option(help="Publish a weight fingerprint (SimHash), by which modified copies are recognised.")
]
_AnswerableOption = Annotated[
    bool | None,
    typer.Option(
        "--answerable/--no-answerable",
        help="Let people ask whether their text is in the training data. Default: from glasslog.toml; otherwise ask on "
        "a terminal, and no in a script.",
    ),
]
_ContactOption = Annotated[
    str | None, typer.Option(metavar="EMAIL|URL", help="Where people send such questions. It is published.")
]
_LicenseOption = Annotated[
    str | None, typer.Option(metavar="SPDX", help="The model's licence. Default: from glasslog.toml.")
]
_MainOption = Annotated[
    str | None,
    typer.Option(
        help="The main weights file, if the folder has several models. Default: what from_pretrained loads, else the "
        "top-most, largest model."
    ),
]
_ExcludeOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="PATTERN",
        help="Leave out the files that match this gitignore pattern; !PATTERN keeps them. Adds to glasslog.toml.",
    ),
]
_ToOption = Annotated[
    str | None,
    typer.Option(
        metavar="DESTINATION",
        help="Copy the release and its proof to a folder, s3://BUCKET/PREFIX or hf://ORG/NAME, and verify the copy. "
        "Training checkpoints and other files that look unintended are left out.",
    ),
]
_FollowOption = Annotated[
    bool, typer.Option("--follow-links", help="Read a link to a file outside the folder as that file.")
]
_YesOption = Annotated[
    bool, typer.Option("--yes", help="Publish despite warnings, such as of a withdrawn base or of its terms.")
]
_AgainOption = Annotated[
    bool,
    typer.Option("--again", help="Publish files that you withdrew for cause. Their earlier downloads verify again."),
]
_LogOption = Annotated[str | None, typer.Option(metavar="PATH|URL", help="Where to read the log. Default: your node.")]
_DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="Print everything that would become public, and send nothing.")
]
_TimeoutOption = Annotated[
    float, typer.Option(min=1, help="Seconds to wait until the validators have published the attestations.")
]
_VerboseOption = Annotated[
    bool, typer.Option("--verbose", help="Also list each attestation, and each custody rule that stays undecided.")
]
NodeOption = Annotated[
    str | None, typer.Option(help="Your node: its configuration file or address. Default: from the context.")
]


@with_headings(
    {
        "Release": "name license description evaluation harness fingerprint main proof yes again",
        "Files": "exclude to follow_links",
        "Lineage": "run no_run base base_publisher adapter operation teacher evaluator data data_source data_license "
        "answerable contact",
        "Node and log": "node token_file policy log as_is waive timeout",
    }
)
def command(  # noqa: PLR0913  one parameter for each option
    model: Annotated[str, location_argument("The model's folder.", metavar="MODEL")],
    *,
    name: _NameOption = None,
    license: _LicenseOption = None,  # noqa: A002  the option's name
    description: Annotated[str | None, typer.Option(help="One paragraph about the model.")] = None,
    evaluation: _EvaluationOption = None,
    harness: _HarnessOption = None,
    run: _RunOption = None,
    no_run: Annotated[bool, typer.Option("--no-run", help="Publish without a training run.")] = False,
    base: _BaseOption = None,
    base_publisher: _BasePublisherOption = None,
    adapter: _AdapterOption = None,
    operation: _OperationOption = None,
    teacher: TeacherOption = None,
    evaluator: EvaluatorOption = None,
    data: _DataOption = None,
    data_source: Annotated[str | None, typer.Option(help=f"Where the datasets come from: {_SOURCES}.")] = None,
    data_license: Annotated[str | None, typer.Option(metavar="SPDX", help="The datasets' licence, or unknown.")] = None,
    answerable: _AnswerableOption = None,
    contact: _ContactOption = None,
    fingerprint: _FingerprintOption = True,
    main: _MainOption = None,
    exclude: _ExcludeOption = None,
    to: _ToOption = None,
    follow_links: _FollowOption = False,
    yes: _YesOption = False,
    again: _AgainOption = False,
    proof: Annotated[Path | None, typer.Option(help="Where to write the proof. Default: MODEL/glasslog.proof.")] = None,
    node: NodeOption = None,
    token_file: TokenOption = None,
    policy: Annotated[Path | None, typer.Option(help="A trust policy that the proof must satisfy.")] = None,
    log: _LogOption = None,
    dry_run: _DryRunOption = False,
    as_is: AsIs = False,
    waive: Waivers = None,
    timeout: _TimeoutOption = 600.0,
    verbose: _VerboseOption = False,
    json: JsonFlag = False,
) -> None:
    """Publish a model with its lineage to the transparency log.

    This attests the model's datasets, training run, weights, fingerprint, evaluations and release. It then writes
    glasslog.proof into the model's folder, so that anyone can check a download with `glasslog verify`.

    The log is permanent: preview with --dry-run. Nothing is sent if the attestations contradict each other or the log,
    or after a warning that you have not accepted. Running the command again logs nothing twice.
    """
    from glasslog_api.publish.release import publish

    if no_run and run:
        refuse("PUBLISH-01", "--run and --no-run exclude each other", "leave out one of them")
    with reporting_errors(json=json), closing(Terminal()) as terminal:
        ask = terminal.ask if sys.stdin is not None and sys.stdin.isatty() else None
        note = terminal.note if json else partial(_note_unless_summarised, terminal)
        publication = publish(
            model,
            name=name,
            license=license,
            description=description,
            evaluations=evaluation,
            harness=harness,
            run=False if no_run else run,
            base=base,
            adapter=adapter,
            data=data,
            data_source=data_source,
            data_license=data_license,
            fingerprint=fingerprint,
            main=main,
            proof=proof,
            node=node,
            token_file=token_file,
            policy=policy,
            log=log,
            dry_run=dry_run,
            as_is=as_is,
            timeout=timeout,
            waive=waive,
            ask=ask,
            confirm=_answer_yes if yes else ask,
            again=again,
            operation=operation,
            teacher=teacher,
            evaluator=evaluator,
            on_progress=terminal.show_progress,
            on_note=note,
            base_publisher=base_publisher,
            answerable=answerable,
            contact=contact,
            exclude=exclude,
            to=to,
            follow_links=follow_links,
        )
    if json:
        print_json(publication.to_dict())
        return
    print_lines(_describe_public(publication) if dry_run else ())
    print_lines(describe_publication(publication, verbose=verbose))
    policy = policy or _find_other_policy(node)
    asking = _choose_log_option(log, node, policy)
    print_lines(_describe_next(publication, model, policy, asking, follow_links=follow_links))


def _answer_yes(_question: str, _check: Callable[[str], str | None]) -> str:
    return "yes"


@contextmanager
def reporting_errors(*, json: bool) -> Generator[None]:
    """With ``--json``, print an error as an object too."""
    try:
        yield
    except OperatingError as error:
        if json:
            print_json({"code": error.code, "fact": error.fact, "next": error.next_step})
        raise


class Terminal:
    """Standard error, shared by progress bars, notes and prompts. A bar is cleared before any other output."""

    def __init__(self) -> None:
        self._bar, self._lock = ExitStack(), Lock()
        self._show: Steps | None = None

    def close(self) -> None:
        """Clear the progress bar."""
        self._bar.close()
        self._show = None

    def show_progress(self, stage: str, done: int, total: int) -> None:
        """Report progress, as ``show_stages`` does."""
        with self._lock:  # files are read by several threads
            self._show = self._show or self._bar.enter_context(show_stages())
            self._show(stage, done, total)

    def note(self, text: str) -> None:
        """Print a note."""
        self.close()
        print_error(text)

    def ask(self, question: str, check: Callable[[str], str | None]) -> str:
        """Ask until ``check`` has no objection to the answer."""
        self.close()
        while True:
            print_prompt(f"{question}?")
            answer = sys.stdin.readline()
            if not answer:
                refuse("PUBLISH-03", "the question was not answered, and nothing was sent")
            if (objection := check(answer.strip())) is None:
                return answer.strip()
            self.note(objection)


def _note_unless_summarised(terminal: Terminal, text: str) -> None:
    if not is_summarised(text):
        terminal.note(text)


def _describe_public(publication: Publication) -> Iterator[str]:
    """Yield every attestation that would be sent, in full, and what the proof file would add."""
    for attestation in publication.attestations:
        if attestation.is_new:
            yield f"--- {attestation.kind}: {attestation.title}"
            yield from json_text.dumps(attestation.statement, indent=2, ensure_ascii=False).split("\n")
    yield "--- glasslog.proof: these attestations, the tensor list, the recipes, and the digests of these files"
    yield from (f"  {name}" for name in publication.files)
    yield ""


def _find_other_policy(node: str | None) -> Path | None:
    """Return the trust policy of the node that was named, if ``verify`` would by default use that of another log."""
    from glasslog_cli.node.client import find_policy

    default = resolve_policy()
    if default is None or node is None or node.startswith(ADDRESS_PREFIXES):
        return None
    own = find_policy(Path(node))
    return None if own is None or own.resolve() == default.path.resolve() else own


def _choose_log_option(log: str | None, node: str | None, policy: Path | None) -> dict[str, object]:
    """Return the option that ``verify`` needs to ask the log of this release, unless it finds a copy by itself."""
    from glasslog_api.verify.request import find_copies

    trusted = resolve_policy(policy)
    if trusted is not None and not find_copies(None, trusted, offline=False).is_empty:
        return {}
    used = resolve_log(log, resolve_node(node))
    return {"offline": True} if used is None else {"log": used.value}


def _describe_next(
    publication: Publication, model: str, policy: Path | None, asking: Mapping[str, object], *, follow_links: bool
) -> Iterator[str]:
    """Yield what was written, and the command that verifies it."""
    from glasslog.bundle.model_proof import PROOF_NAME
    from glasslog_artifacts.byte_sizes import format_size
    from glasslog_artifacts.files.locations import mask_credentials

    files = f"{count_of(len(publication.files), 'file')} ({format_size(publication.size)})"
    copy = publication.destination
    if publication.dry_run:
        yield from () if copy is None else [f"Would copy {files} and the proof to {copy}."]
        return
    yield f"Wrote {publication.proof}"
    where = copy or model
    shown = mask_credentials(where) if "://" in where else Path(where)
    options: dict[str, object] = {"publisher": publication.publisher, **asking}
    if copy is not None:
        yield f"Copied {files} and the proof to {copy}, and verified the copy."
    elif publication.left_out:
        yield f"Next: {_advise_copy(publication, model)}"
        return
    else:
        is_with_model = publication.proof in (f"{str(shown).rstrip('/')}/{PROOF_NAME}", f"{shown}.proof")
        options["proof"] = None if is_with_model else publication.proof
        options["follow_links"] = follow_links
    if policy is None and resolve_policy() is None:
        command = format_command("verify", shown, **options, policy="POLICY")
        yield f"Next: {command}, where POLICY is the log's trust policy"
    else:
        yield f"Next: {format_command('verify', shown, **options, policy=policy)}"


def _advise_copy(publication: Publication, model: str) -> str:
    """Return how to get a copy that has exactly the released files, because the model's folder has others too."""
    from glasslog_api.publish.ignore_patterns import format_keep_pattern

    if "://" in model and not model.lower().startswith(("file://", "hf://")):  # --to copies only local files
        return "remove the files that were left out from the model's location, which does not verify with them."
    # --to would leave out the files that look unintended, but this version has them.
    kept = (word for file in publication.unintended for word in ("--exclude", format_keep_pattern(file.name)))
    options = join_words(["--to", "DESTINATION", *kept])
    return f"run the same command with {options}, for a copy without the files that were left out."
