"""Declare the options that several commands share, add groups of them to a command, and give them help headings."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from copy import copy
from dataclasses import fields
from functools import wraps
from inspect import Parameter, Signature, signature
from pathlib import Path
from typing import Annotated, Any, get_args, get_type_hints

import typer

type Command = Callable[..., None]
CaseFolder = Annotated[
    Path,
    typer.Option(
        "--case",
        metavar="FOLDER",
        help="A folder with the proof bundles of both datasets, the queried n-gram index and the beacon values.",
    ),
]
CaseBeside = Annotated[
    Path | None,
    typer.Option(
        "--case",
        metavar="FOLDER",
        help="With --overlap and --policy: the proof bundles of both datasets and of the beacon value that "
        "selects the n-grams.",
    ),
]
CasePolicy = Annotated[
    Path | None,
    typer.Option(
        "--policy",
        help="The trust policy. Without it the case's proofs are not verified, so the result is at most a lead, "
        "not evidence.",
    ),
]
Between = Annotated[
    tuple[str, str] | None,
    typer.Option(
        metavar="OWNER RESPONDENT",
        help="Fill --case from the log, waiting for entries that are still missing. Give the attestations of the two "
        "datasets, each by file, id or log index.",
    ),
]
BeaconInstitute = Annotated[
    str | None, typer.Option(metavar="NAME", help="With --between: the third party whose randomness beacon is used.")
]
POLICY_HELP = "The trust policy: the validators whose signatures you accept."
LOG_HELP = "The log: a URL, a mirror's folder or a node's data folder."

LogOption = Annotated[str, typer.Option("--log", metavar="PATH|URL", help=LOG_HELP)]
PolicyOption = Annotated[Path | None, typer.Option(help=POLICY_HELP)]
LookedUpIn = Annotated[
    str | None,
    typer.Option(
        "--log",
        metavar="PATH|URL",
        help="The log in which ids, log indices and AUTHOR/NUMBER references are looked up.",
    ),
]
TrustedIn = Annotated[
    Path | None,
    typer.Option("--policy", help="With --log: the trust policy. Without it, what is looked up is not verified."),
]


Publisher = Annotated[
    str | None,
    typer.Option(
        metavar="NAME",
        help="Whose claim to follow: a name or a publisher ID. Default: the first, members before publishers.",
    ),
]
Trust = Annotated[
    list[str] | None,
    typer.Option(
        metavar="NAME|ID",
        help="A member or publisher whose replays and findings count, besides the validators'. Repeatable.",
    ),
]
MaxAge = Annotated[
    int | None,
    typer.Option(
        metavar="SECONDS",
        min=1,
        help="Answer UNKNOWN instead of NOT FLAGGED from an older copy of the log. Default: 24 hours.",
    ),
]
Indexed = Annotated[
    bool,
    typer.Option(
        "--indexed",
        help="Read only what the answer needs, through the index that validators attest. Default: audit the whole log.",
    ),
]
Against = Annotated[
    list[str] | None,
    typer.Option(
        metavar="PATH|URL|FILE",
        help="Another copy of the log, checkpoint or proof bundle to compare with, to detect a split view.",
    ),
]
EvidenceOut = Annotated[
    Path | None,
    typer.Option(metavar="DIR", help="If the log has forked, write the proof of misbehaviour to this new folder."),
]
LOCATION_HELP = "A path, hf://ORG/NAME[@REVISION], or a URL such as s3://BUCKET/PREFIX."
DATASET_LOCATION_HELP = "A path, hf://datasets/ORG/NAME[@REVISION], or a URL such as s3://BUCKET/PREFIX."
JsonFlag = Annotated[bool, typer.Option("--json", help="Print the result as one JSON object.")]
NodeLocation = Annotated[
    str | None,
    typer.Option("--node", metavar="FILE|URL", help="The node: its configuration file, http://HOST:PORT or unix:PATH."),
]
TokenOption = Annotated[Path | None, typer.Option(help="The file with the node's token, if --node is an address.")]
ConfigOption = Annotated[Path, typer.Option("--node", metavar="FILE", help="The node's configuration file.")]
DryRun = Annotated[bool, typer.Option("--dry-run", help="Print exactly what would become public, and send nothing.")]
AsIs = Annotated[
    bool, typer.Option("--as-is", help="Skip the pre-submission check for secrets and typos. The log is permanent.")
]
Waivers = Annotated[
    list[str] | None, typer.Option("--waive", metavar="ID", help="Ignore one finding of the pre-submission check.")
]
AuthorName = Annotated[
    str | None, typer.Option("--author", envvar="GLASSLOG_AUTHOR", help="With --dry-run: your member name.")
]
OutputOrStdout = Annotated[
    Path | None, typer.Option("--output", "-o", help="The output file. Default: standard output.")
]
ApiTokenFile = Annotated[
    Path | None,
    typer.Option("--api-token-file", metavar="FILE", help="For an HTTP address: a file with the API token."),
]


def with_options(command: Command, parameter: str, group: type[Any]) -> Command:
    """Replace a command's parameter with one option for each field of the dataclass ``group``.

    If the command already has an option of that name, such as its own ``output``, it keeps it.
    """
    taken = signature(command).parameters
    hints = get_type_hints(group, include_extras=True)
    tracks_sources = hints.pop("from_environment", None) is not None
    options = {name: hint for name, hint in hints.items() if name not in taken}

    @wraps(command)
    def run(**given: Any) -> None:  # noqa: ANN401 - the signature below says what
        values = group(**{name: given.pop(name) for name in options})
        if tracks_sources:
            find_source = given.pop("invocation").get_parameter_source
            values.from_environment.update(name for name in options if find_source(name).name == "ENVIRONMENT")
        command(**given, **{parameter: values})

    own = [declared for name, declared in signature(command, eval_str=True).parameters.items() if name != parameter]
    more = [
        Parameter(option.name, Parameter.KEYWORD_ONLY, default=option.default, annotation=options[option.name])
        for option in fields(group)
        if option.name in options
    ]
    if tracks_sources:
        more.append(Parameter("invocation", Parameter.KEYWORD_ONLY, annotation=typer.Context))
    return _set_parameters(run, own + more)


def with_headings(headings: Mapping[str, str]) -> Callable[[Command], Command]:
    """Return a decorator that lists options under headings, in order. A value is a space-separated list of names."""

    def decorate(command: Command) -> Command:
        parameters = dict(signature(command, eval_str=True).parameters)
        for heading, names in headings.items():
            for name in names.split():
                kind, shared = get_args(parameters[name].annotation)
                option = copy(shared)
                option.rich_help_panel = heading
                parameters[name] = parameters.pop(name).replace(annotation=Annotated[kind, option])  # moves it last
        return _set_parameters(command, list(parameters.values()))

    return decorate


def _set_parameters(command: Command, parameters: list[Parameter]) -> Command:
    parameters = [parameter.replace(kind=Parameter.KEYWORD_ONLY) for parameter in parameters]
    command.__signature__ = Signature(parameters)  # type: ignore[attr-defined]  # read by inspect.signature
    command.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    return command


def location_argument(about: str, *, dataset: bool = False, metavar: str | None = None) -> Any:  # noqa: ANN401 - Typer returns Any too
    """Declare an argument that names a model or dataset. ``about`` is the start of its help.

    Annotate it as ``str``, because ``Path`` collapses the two slashes of a URL. Resolve the value once with
    ``glasslog_artifacts.files.locations.resolve`` and then use the ``Location``, which masks credentials.
    """
    return typer.Argument(help=_describe(about, dataset=dataset), metavar=metavar)


def location_option(about: str, *names: str, dataset: bool = False, metavar: str = "LOCATION") -> Any:  # noqa: ANN401 - Typer returns Any too
    """Declare an option that names a model or dataset, as ``location_argument`` does for an argument."""
    return typer.Option(*names, help=_describe(about, dataset=dataset), metavar=metavar)


def _describe(about: str, *, dataset: bool) -> str:
    return f"{about} {DATASET_LOCATION_HELP if dataset else LOCATION_HELP}"
