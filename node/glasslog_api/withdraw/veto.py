"""Copy other authors' pins and releases, so that a withdrawal for cause can name their weights (pins.md, PN8)."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from urllib.parse import quote as quote_url

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_releases import LoggedRelease, list_releases_of
from glasslog.claims.index.typed_attestation import Claim
from glasslog.claims.index.weights_identity import VARIANT, Weights
from glasslog.claims.index.withdrawals import identify_weights, list_lasting_causes
from glasslog.encoding.statement import Statement, encode_statement
from glasslog.errors import DecodeError
from glasslog.limits import SUBJECTS_MAX
from glasslog.predicates.base import Subject, read_subjects, statement_id
from glasslog.predicates.field_types import SOURCE, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin, digest_source
from glasslog.publishers.statements import INNER_BYTES_MAX
from glasslog.text.quoting import quote_title
from glasslog_api.publish.author_search import AuthorSearch, list_uris, split_author
from glasslog_api.verify.files.model_files import MAIN_FILE
from glasslog_api.verify.rules.requirements import split_name
from glasslog_api.verify.search.pinned_names import VETO_COPY
from glasslog_host.errors import refuse
from glasslog_reader.lookup import query_name
from glasslog_reader.searching.log_entry import Entry, select

_SOURCE_CHARACTERS_MAX = 2_000  # of any URI in an attestation


@dataclass(frozen=True, slots=True)
class PinCopy:
    """Another author's pin or release, and the pin that repeats its files.

    A copy depends on nothing but its original, so that a repeated command arrives at the same id.
    """

    original: Claim[Pin] | LoggedRelease
    pin: Pin
    statement: Statement

    @property
    def id(self) -> bytes:
        """The id of the copy."""
        return statement_id(self.statement)

    @property
    def weights(self) -> Weights:
        """The identity of the weights in the copy."""
        return Weights.of(self.pin, read_subjects(self.statement))

    @classmethod
    def of(cls, original: Claim[Pin]) -> PinCopy:
        """Return the copy of a pin."""
        origin = f"{VETO_COPY} the pin by {original.author} at log index {original.index}, for a veto."
        # Only what identifies the files stays. The original's `overrides` is about its own author's withdrawals.
        pin = replace(original.predicate, description=origin, overrides=None, fingerprint=None, similar=())
        return cls(original, pin, pin.statement(*original.subjects))

    @classmethod
    def of_release(cls, original: LoggedRelease) -> PinCopy:
        """Return the copy of a release. It is a pin, because a model attestation would claim the weights."""
        model, author, index = original.model.predicate, original.author, original.release.index
        namespace, name, version = (quote_url(part, safe="") for part in (author, *original.name_and_version))
        pin = Pin(
            name=model.name,
            source=f"pkg:generic/{namespace}/{name}@{version}"[:_SOURCE_CHARACTERS_MAX],
            format=model.format,
            content_root=model.content_root,
            reading=model.reading,
            files=model.files,
            manifest=model.manifest,
            evidence=tuple(each for each in model.evidence if each.annotations in (VARIANT, MAIN_FILE)),
            description=f"Not an approval: a copy of the release by {author} at log index {index}, for a veto.",
        )
        roots = [subject for subject in original.model.subjects if TENSORS in subject.digest]
        files = [subject for subject in original.model.subjects if TENSORS not in subject.digest]
        source = Subject(model.name, {SOURCE: digest_source(pin.source)})
        subjects = [*roots[: SUBJECTS_MAX - 1], source, *files][:SUBJECTS_MAX]
        # The original may have filled its attestation. Its list of files identifies more than its subjects do.
        if not _fits(pin, subjects) and pin.files:
            subjects = subjects[: len(roots) + 1]
        if not _fits(pin, subjects):
            pin = replace(pin, files=tuple(sorted(pin.files, key=lambda file: -file.bytes)[: len(pin.files) // 2]))
        return cls(original, pin, pin.statement(*subjects))


def _fits(pin: Pin, subjects: Sequence[Subject]) -> bool:
    try:
        return len(encode_statement(pin.statement(*subjects))) <= INNER_BYTES_MAX
    except DecodeError:
        return False


def name_release(released: LoggedRelease) -> str:
    """Return ``AUTHOR/NAME@VERSION``, by which ``withdraw`` takes and lists another author's release."""
    return f"{released.author}/{'@'.join(released.name_and_version)}"


def list_foreign_pins(search: AuthorSearch, found: Sequence[Entry]) -> list[Claim[Pin]]:
    """Return the other authors' pins among some entries, in log order, except retracted ones."""
    entries = [entry for entry in found if entry.author_key != search.own.key]
    claims, pins = search.read(entries, Pin)
    return [pin for pin in pins if not claims.is_retracted(pin)]


def is_by(search: AuthorSearch, pin: Claim[Pin], author: str | None) -> bool:
    """Return whether a pin is by an author that the user named, by name or by ID."""
    key = pin.author if pin.credit is None else pin.credit.publisher.hex()
    return author is not None and key == search.lookup.identify(author)


def prefer_known(
    search: AuthorSearch, pins: Sequence[Claim[Pin]], own_pins: Iterable[Claim[Pin]], named: str | None
) -> list[Claim[Pin]]:
    """Return the pins to veto: those of known authors and of the ``named`` one, if there are any.

    A pin can pair any source with any weights, and identities are cheap (PB11). Copying a stranger's pin unasked would
    let it turn a veto against an unrelated model. Other pins therefore count only if nothing else can be meant.
    """
    known = [pin for pin in pins if search.is_known(pin.author) or is_by(search, pin, named)]
    copied = {PinCopy.of(pin).id for pin in pins}
    has_own = any(pin.disowned_at is None and pin.id not in copied for pin in own_pins)
    return known if known or has_own else list(pins)


def list_foreign_releases(search: AuthorSearch, text: str, author: str | None = None) -> list[LoggedRelease]:
    """Return the releases of ``NAME@VERSION`` by one other author or by all, except retracted ones."""
    name, version = split_name(text)
    if version is None:
        return []
    query = query_name(name, list_uris(Model), author)
    named = search.search(query) if author is None else search.lookup.search(query)
    models: list[Entry] = [
        entry for entry, model in select(named, Model) if model.name == name and entry.author_key != search.own.key
    ]
    claims, attested = search.read(models, Model)
    releases = {each.release.index: each for model in attested for each in list_releases_of(claims, model)}
    return [
        each
        for _, each in sorted(releases.items())
        if each.name_and_version == (name, version) and not claims.is_retracted(each.release)
    ]


def choose_releases(search: AuthorSearch, text: str) -> list[LoggedRelease]:
    """Return the one other author's releases that ``[AUTHOR/]NAME@VERSION`` means; none if there are none.

    Raises:
        OperatingError: WITHDRAW-01, several authors can be meant.
    """
    author, rest = split_author(text)
    if author is not None and (named := list_foreign_releases(search, rest, author)):
        return named
    found = list_foreign_releases(search, text)
    known = [each for each in found if search.is_known(each.author)]  # for the reason in `prefer_known`
    by_author = {each.author: each for each in known or found}
    if len(by_author) > 1 or (found and not known and not search.is_complete):
        titles = " or ".join(f"{each.author}/{each.title}" for each in by_author.values())
        fact = f"{quote_title(*split_name(text))} can mean the release of more than one author"
        refuse("WITHDRAW-01", fact, f"put the author before the name, as in {titles}")
    return known or found


def plan_copies(own: Claims, author: str, targets: Sequence[Claim[Pin]], wanted: Sequence[PinCopy]) -> list[PinCopy]:
    """Return those of the ``wanted`` copies that a withdrawal of the author's ``targets`` needs to reach them all."""
    covering = [(pin.predicate, identify_weights(pin)) for pin in targets if pin.disowned_at is None]
    copies = list[PinCopy]()
    for copy in wanted:
        weights = copy.weights
        withdrawn = (cause.work.predicate for cause in list_lasting_causes(own, weights, [author]))
        reaching = (*withdrawn, *(pin for pin, covered in covering if covered.reaches(weights)))
        # A lineage finds its base by commit or by source too, so the same weights at another address do not suffice.
        if not any(isinstance(each, Pin) and _is_same(each, copy.pin) for each in reaching):
            covering.append((copy.pin, weights))
            copies.append(copy)
    return copies


def _is_same(one: Pin, other: Pin) -> bool:
    return one.commit == other.commit and digest_source(one.source) == digest_source(other.source)
