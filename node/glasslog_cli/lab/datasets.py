"""``attest dataset``: what a data set consists of, measured and declared (specs/datasets.md)."""

from __future__ import annotations

import sys
from collections.abc import Generator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.predicates.dataset import Dataset
from glasslog.records import Blinding
from glasslog_cli.lab.cases import CaseBeside, list_files, read_case
from glasslog_cli.lab.data_options import (
    CroissantFile,
    DecimalPoint,
    Encoding,
    Expansion,
    Field,
    Format,
    Header,
    Quote,
    ReadingRules,
    Secret,
    Separator,
    SkipLines,
    Temporary,
    check_format,
)
from glasslog_cli.lab.emit import Destination, check_destination, emit, with_destination
from glasslog_cli.lab.lookup import LookedUpIn, Places, TrustedIn
from glasslog_cli.lab.references import References
from glasslog_host.commands import spell_command
from glasslog_host.errors import as_operating, refuse
from glasslog_lab.cache import Cache, find_cache_folder
from glasslog_lab.collecting import collecting_seldom
from glasslog_lab.datasets.croissant import open_croissant
from glasslog_lab.datasets.facts import Facts, read_croissant_facts, read_facts, read_size
from glasslog_lab.datasets.job import find_folder
from glasslog_lab.datasets.kernel import describe_kernel
from glasslog_lab.datasets.manifest import keep_manifest
from glasslog_lab.datasets.measure import DatasetMeasured, Means, measure_dataset, open_blinding, read_measured
from glasslog_lab.datasets.options import READING, ReadOptions, Table
from glasslog_lab.datasets.sources import EXPANSION_MAX
from glasslog_lab.datasets.statements import build_statement, check_facts, needs_manifest
from glasslog_lab.overlap.index import ENOUGH, ONE_IN, IndexMade, IndexMaker, list_indexes
from glasslog_lab.progress import show_stages

if TYPE_CHECKING:
    from glasslog.detection.overlap.case import Case

_MANY_RECORDS = 100_000

IndexFile = Annotated[
    Path | None, typer.Option(help="Where to write its index, for proofs later. [default: NAME.records here]")
]
FromIndex = Annotated[
    Path | None, typer.Option(help="Instead of a data set: an index of it, made before. Nothing else is read.")
]
NormalFields = Annotated[
    list[str] | None,
    typer.Option(help="Make the normal form of this field alone; again for more. [default: all fields]"),
]
NormalForms = Annotated[bool, typer.Option("--normal/--no-normal", help="Commit to the records' normal forms too.")]
Plain = Annotated[
    bool, typer.Option("--plain", help="No secret: who has the data can compute the roots, and others can guess.")
]
DerivedFrom = Annotated[
    list[str] | None, typer.Option(help="A data set it was made from, by its statement; again for more.")
]
RightsStated = Annotated[
    list[str] | None, typer.Option(help="A statement of rights that covers it, by file or id; again for more.")
]
Overlap = Annotated[
    bool,
    typer.Option(
        "--overlap", help="Also make an index of its word sequences, in which others' texts can be looked up."
    ),
]
Jobs = Annotated[int | None, typer.Option(min=1, max=1_024, help="How many processors work. [default: all]")]
Scheduler = Annotated[
    str | None, typer.Option(metavar="tcp://HOST:PORT", help="A Dask cluster whose workers see the same files.")
]
UseCache = Annotated[
    bool, typer.Option("--cache/--no-cache", help="Keep the index, and read no file, where nothing has changed.")
]
OneIn = Annotated[int, typer.Option(min=1, max=1 << 32, help="With --overlap: keep one in so many sequences.")]


@with_destination
@collecting_seldom()
def attest_dataset(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    path: Annotated[Path | None, typer.Argument(help="A data set: a file or a folder.")] = None,
    index: IndexFile = None,
    from_index: FromIndex = None,
    format: Format = "auto",  # noqa: A002  the option's name
    field: Field = None,
    separator: Separator = None,
    quote: Quote = None,
    header: Header = None,
    skip_lines: SkipLines = None,
    decimal: DecimalPoint = None,
    encoding: Encoding = None,
    normal_field: NormalFields = None,
    normal: NormalForms = True,
    reading: ReadingRules = READING,
    empty: Annotated[bool, typer.Option("--empty", help="It has no records, and that is meant.")] = False,
    plain: Plain = False,
    secret: Secret = None,
    facts: Annotated[Path | None, typer.Option(help="What you declare about it, TOML.")] = None,
    croissant: CroissantFile = None,
    name: Annotated[str | None, typer.Option(help="Its title.")] = None,
    version: Annotated[str | None, typer.Option(help="Its version.")] = None,
    license: Annotated[str | None, typer.Option(help="Its licence, an SPDX expression.")] = None,  # noqa: A002  the option's name
    source: Annotated[list[str] | None, typer.Option(help="Where it comes from: public-dataset, crawled ...")] = None,
    size: Annotated[list[str] | None, typer.Option(help="text=TOKENS, image=COUNT ...: stated as a band.")] = None,
    consent: Annotated[str | None, typer.Option(help="On what ground data of people is in it.")] = None,
    origin: Annotated[list[str] | None, typer.Option(help="Where its data comes from: DE, FR ...")] = None,
    language: Annotated[list[str] | None, typer.Option(help="A language in it: en, de ...")] = None,
    derived_from: DerivedFrom = None,
    rights: RightsStated = None,
    order: Annotated[bool, typer.Option(help="Commit to the order of the records too.")] = True,
    tmp: Temporary = None,
    expansion: Expansion = EXPANSION_MAX,
    jobs: Jobs = None,
    scheduler: Scheduler = None,
    cache: UseCache = True,
    overlap: Overlap = False,
    one_in: OneIn = ONE_IN,
    case: CaseBeside = None,
    log: LookedUpIn = None,
    policy: TrustedIn = None,
    *,
    to: Destination,
) -> None:
    """Attest a data set: its records as a set and in order, its files, and what is declared about it."""
    options = ReadOptions(
        format=check_format(format), reading=reading, field=field, encoding=encoding, order=order,
        normal=normal, normal_fields=tuple(normal_field or ()), empty=empty, tmp=tmp, expansion_max=expansion,
        table=Table(separator=separator, quote=quote, header=header, skip=skip_lines, decimal=decimal),
    )  # fmt: skip
    _check_options(to, secret, plain=plain)
    wanted = _want_index(case, policy, one_in, from_index, overlap=overlap)
    declared = _declare(
        facts, Places(log, policy, to.node, to.token_file, to.spool),
        name=name, version=version, license=license, sourceCategory=source, size=size, consent=consent,
        originGeography=origin, languages=language, derivedFrom=derived_from, rights=rights,
    )  # fmt: skip
    said, notes = (None, list[str]()) if croissant is None else read_croissant_facts(open_croissant(croissant))
    kept = from_index or index or Path(f"{(path or Path()).resolve().name}.records")
    key = secret or Path(f"{kept}.secret")
    if from_index is None:
        apart, blinded_by = (facts, to.output, *list_files(case)), None if plain else key
        means = Means(jobs=jobs, scheduler=scheduler, cache=Cache(find_cache_folder()) if cache else None)
        measured, blinding, made = _measure(path, kept, blinded_by, options, croissant, apart, wanted, means)
    else:
        _refuse_beside(path, index, options, plain=plain)
        (measured, blinding), made = read_measured(from_index, key, croissant=croissant), None
    _tell(measured, notes, kept, key, secret, blinding)
    _tell_index(made)
    emit([build_statement(measured, declared, said, None if made is None else made.describe())], to)


def _check_options(to: Destination, secret: Path | None, *, plain: bool) -> None:
    check_destination(to)
    if plain and secret is not None:
        refuse("DATA-34", "--plain and --secret exclude one another", "leave one of them out")


@dataclass(frozen=True, slots=True)
class _WantedIndex:
    """An index of sequences that is to be made, under a case's epoch where one is given (specs/overlap.md, H5)."""

    one_in: int
    epoch: bytes
    case: Case | None

    def prepare(self, path: Path, index: Path, blinding: Blinding | None) -> IndexMaker:
        """Return what writes it beside the records' index, and not over that under another epoch."""
        from glasslog_lab.overlap.drawing import find_owner

        case = self.case
        place = Path(f"{index}.overlap" + ("" if case is None else f"-{self.epoch.hex()[:8]}"))
        return IndexMaker(place, self.epoch, self.one_in, blinding, lambda root: case and find_owner(case, root, path))


def _want_index(
    folder: Path | None, policy: Path | None, one_in: int, from_index: Path | None, *, overlap: bool
) -> _WantedIndex | None:
    if not overlap:
        if folder is not None or one_in != ONE_IN:
            refuse("DATA-34", "--case and --one-in say how to make an index of sequences", "add --overlap")
        return None
    if from_index is not None:
        refuse("DATA-34", "--overlap needs the texts, and --from-index reads none", "name the data set itself")
    from glasslog.detection.overlap.case import PUBLIC_EPOCH  # not above: it loads all that verifies bundles

    if folder is None:
        return _WantedIndex(one_in, PUBLIC_EPOCH, None)
    case = read_case(folder, policy)
    with as_operating():
        drawn = case.draw_epoch()
    if drawn.beacon is None:
        fact = f"{folder} proves no random bytes that an institute drew after both data sets were in the log"
        refuse(
            "OVERLAP-04",
            fact,
            "add the dated bundles of its first `beacon` drawn after them, and of the one before, and --policy",
        )
    return _WantedIndex(one_in, drawn.value, case)


def _measure(
    path: Path | None,
    index: Path,
    key: Path | None,
    options: ReadOptions,
    croissant: Path | None,
    apart: Sequence[Path | None],
    wanted: _WantedIndex | None,
    means: Means,
) -> tuple[DatasetMeasured, Blinding | None, IndexMade | None]:
    """Measure a data set under the secret in the file ``key``, made where it is not there; without one, plain."""
    if path is None:
        refuse("DATA-34", "nothing says which data set is meant", "name its file or folder, or --from-index")
    new = [one for one in (key, index) if one is not None and not one.exists()]
    blinding = None if key is None else open_blinding(key, create=True)
    beside = [one for one in (Path(f"{index}.files"), key, *apart) if one is not None]
    beside += list_indexes(index)
    with _dropping(new, index), show_stages() as on_steps:
        maker = None if wanted is None else wanted.prepare(path, index, blinding)
        measured = measure_dataset(
            path, index, options=options, blinding=blinding, croissant=croissant, apart=beside, sequences=maker,
            means=replace(means, on_steps=on_steps, tell=_say),
        )  # fmt: skip
    return measured, blinding, None if maker is None else maker.made


def _say(line: str) -> None:
    sys.stderr.write(f"{line}\n")  # as it is by now: a bar takes it over


def _refuse_beside(path: Path | None, index: Path | None, options: ReadOptions, *, plain: bool) -> None:
    """Refuse what says how to read a data set where none is read."""
    if path is not None or index is not None or plain or options != ReadOptions():
        refuse("DATA-34", "--from-index reads no data, and what says which data to read, or how, stands beside it")


def _tell(
    measured: DatasetMeasured,
    notes: Sequence[str],
    kept: Path,
    key: Path,
    secret: Path | None,
    blinding: Blinding | None,
) -> None:
    """Say on standard error what was read and how, what to keep, and what comes next."""
    typer.echo(
        f"{measured.records} records, {measured.distinct} of them distinct, in {len(measured.files)} file(s)", err=True
    )
    checks = [f"{one.name}: {one.checked}" + (f" ({one.why})" if one.why else "") for one in measured.declared]
    for note in (*measured.notes, *notes, *checks):
        typer.echo(note, err=True)
    if measured.records >= _MANY_RECORDS:
        typer.echo(f"the native kernel, which measures faster, is {describe_kernel()}", err=True)
    if needs_manifest(measured):
        listed = Path(f"{kept}.files")
        keep_manifest(listed, measured.manifest, measured.files, blinding)
        typer.echo(f"its files are listed in {listed}: keep it", err=True)
    secrecy = "" if blinding is None else f"its secret is {key}: keep it, and to yourself\n"
    step = spell_command("prove-record", kept, "RECORD", secret=secret, **{"as": _tell_kind(measured.record_form)})
    typer.echo(f"{secrecy}Next, to prove that a record is in it, or is not: {step}, where RECORD is its file", err=True)


def _tell_index(made: IndexMade | None) -> None:
    """Say what an index of sequences holds, and how to make a better one where it is small."""
    if made is None:
        return
    typer.echo(
        f"{made.kept} of its {made.sequences} word sequences are kept in {made.path}: keep it, to answer questions",
        err=True,
    )
    if made.without_text:
        typer.echo(f"{made.without_text} of its records hold no text, and nothing of them can be found", err=True)
    if made.kept < ENOUGH and made.one_in > 1:
        better = max(1, made.one_in * made.kept // (2 * ENOUGH))
        typer.echo(f"a share is told well from {ENOUGH} on: --one-in {better} keeps more", err=True)


def _tell_kind(form: str) -> str | None:
    """Return what records are, as ``--as`` has it; None for bytes, which it takes them for, and where they differ."""
    kinds = {one.partition(":")[2] for one in form.split("+")}
    return next(iter(kinds)) if len(kinds) == 1 and kinds != {"bytes"} and " field " not in form else None


def _declare(facts: Path | None, places: Places, **said: str | list[str] | None) -> Facts:
    """Return what a file of facts and options declare, with what they refer to looked up."""
    declared = {} if facts is None else read_facts(facts)
    declared = References(places).complete(Dataset, declared | _read_options(**said))
    check_facts(declared)
    return declared


def _read_options(**said: str | list[str] | None) -> Facts:
    """Return what options declare, by the members' names."""
    found: Facts = {name: value for name, value in said.items() if value}
    if "size" in found:
        found["size"] = [read_size(one) for one in found["size"]]
    if "consent" in found:
        found["consent"] = {"basis": found["consent"]}
    return found


@contextmanager
def _dropping(new: Sequence[Path], index: Path) -> Generator[None]:
    """Take a new secret and what was measured with it away again where nothing comes to be stated, or to go on."""
    try:
        yield
    except BaseException:
        if not find_folder(index).is_dir():
            for one in new:
                one.unlink(missing_ok=True)
        raise
