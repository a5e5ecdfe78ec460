"""How one statement refers to another: what a person names, and what the log knows that by (V5).

Wherever a member of a predicate takes a resource, an option and a facts file may name it by a word: a file of
statements, an id, an entry of a log, weights, a data set's index, a digest, an address, a name. All come through here.
What knows the kinds of statements is imported when there is a word to look up: it loads nearly every predicate.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING, Any, TypeAlias, cast

from glasslog.errors import ProtocolError
from glasslog.predicates import values
from glasslog.predicates.base import Subject, list_subjects
from glasslog.predicates.schema import ListKind, RecordKind, RecordMember, list_members
from glasslog.predicates.values import HEAD, RECORDS, STATEMENT, Commitment, Organisation, Resource
from glasslog.predicates.vocabulary import BY_TYPE, PredicateType, read_statement
from glasslog.statement import Statement
from glasslog_api.statement_lookup import Places, find_in_default_log, find_statements, is_id
from glasslog_host.commands import spell_command
from glasslog_host.errors import OperatingError
from glasslog_lab.evidence import digest_file
from glasslog_lab.formats.reading import DIGEST_HEX
from glasslog_lab.locations import as_location, mask_credentials
from glasslog_lab.unfetched import POINTER_BYTES_MAX, recognise_pointer

if TYPE_CHECKING:
    from glasslog.predicates.referring import Wanted

Facts: TypeAlias = dict[str, Any]  # as JSON: a record's members by their names in a statement

_INDEX = b"glasslog-records-index/"
_OF_THE_MODEL = ("version", "license", "runs")  # what a release says again of its model
_OF_THE_RELEASED = frozenset({"model", "evaluations", "content_summary"})
_DIGITS = re.compile("[0-9a-fA-F]{20,}")  # an id that was cut, and no name
_DIGEST = re.compile(r"(?:(?P<name>.+)=)?(?P<algorithm>[A-Za-z][A-Za-z0-9_-]*):(?P<digest>[^/:\s]+)")
_OURS = values.TENSORS, RECORDS, values.ORDER, values.STEPS, HEAD, STATEMENT, values.SEALED
_LENGTHS = {**DIGEST_HEX, **dict.fromkeys(_OURS, 64)}
_ALGORITHMS = {re.sub("[-_]", "", name).lower(): name for name in _LENGTHS}  # as others spell them: SHA-256
_URI = re.compile(r"[A-Za-z][A-Za-z0-9+.-]+:[!-~]+")
_OBJECT_STORES = ("s3://", "s3a://", "gs://", "gcs://", "az://", "abfs://", "abfss://")  # other URLs are only names
_BASE_FIELDS = frozenset({"base_model", "base_models", "parent"})
# Names that end so are taken for files: one that is not here was mistyped, and is no name to be stated for ever.
_FILE_SUFFIXES = frozenset(
    {
        ".arrow", ".bz2", ".cbor", ".csv", ".docx", ".gz", ".html", ".ipynb", ".json", ".jsonl", ".log", ".md",
        ".ndjson", ".parquet", ".pdf", ".py", ".records", ".sh", ".tar", ".tgz", ".toml", ".tsv", ".txt", ".xlsx",
        ".xml", ".xz", ".yaml", ".yml", ".zip", ".zst",
    }
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class References:
    """Turns words into what a statement refers to. ``places`` are where ids and entries are looked up.

    ``met`` are the statements that were referred to, each with its word and the member.
    """

    places: Places = field(default_factory=Places)
    met: list[tuple[str, str, Statement]] = field(default_factory=list[tuple[str, str, Statement]])

    def complete(self, record: type[object], facts: Facts) -> Facts:
        """Return a record's members with every word in the place of a resource, or of an organisation, looked up.

        Raises:
            OperatingError: as ``refer``.
        """
        listed = {member.name: member for member in list_members(record)}
        return {
            name: value if name not in listed else self._complete_member(record, listed[name], value)
            for name, value in facts.items()
        }

    def refer(
        self, record: type[object], field: str, word: str, *, many: bool = False, digits: str | None = None
    ) -> list[Resource]:
        """Return what a word says in a member that takes a resource; several only where the member takes ``many``.

        ``digits`` is the algorithm that 64 digits alone are of, unless the named log or spool has them as an id.

        Raises:
            OperatingError: FILE-01 no such file; ATTEST-05 no such entry, or none can be looked up; ATTEST-06 a
                statement of another kind, or several; ATTEST-07 digits that may be an id or something else.
        """
        from glasslog.predicates.referring import REFERENCES

        wanted = REFERENCES.get((record, field))
        if wanted is None:
            return [say_resource(word)]
        if digits is not None and is_id(word):
            if (found := _find_id(word, self.places)) is None:
                return [Resource(digest={digits: bytes.fromhex(word)})]
        else:
            found = find_statements(word, self.places) if _read_digest(word) is None else None
        if found is not None:
            picked = _pick(word, found, wanted, field, many=many)
            self.met.extend((word, field, one) for one in picked)
            return [_refer_to(one, wanted) for one in picked]
        return [_say_wanted(word, wanted, field, self.places)]

    def read_about(self, predicate: PredicateType, words: Sequence[str]) -> tuple[list[Subject], Facts]:
        """Return the subjects of these words' statements, and the members of the new one that they say for it.

        Raises:
            OperatingError: ATTEST-03 no statement, FILE-01 no file; as ``refer``.
        """
        from glasslog.predicates.referring import ABOUT, Wanted

        subjects, facts = list[Subject](), Facts()
        for word in words:
            found = find_statements(word, self.places)
            if found is None and is_id(word):
                found = find_in_default_log(word, self.places)
            if found is None:
                raise _refuse_about(word)
            if len(found) > 1:
                found = _pick(word, found, Wanted(ABOUT.get(predicate, ())), "about", many=predicate in ABOUT)
            for one in found:
                subjects += [replace(each, name=each.called) for each in list_subjects(one)]  # ours name each
            if len(words) == len(found) == 1:
                try:
                    facts = _take_members(predicate, found[0])
                except ProtocolError as error:
                    raise OperatingError(error.code, f"{word}: {error.fact}", "correct the statement") from error
        return subjects, facts

    def list_strangers(self, predicate: PredicateType, subjects: Sequence[Subject]) -> list[str]:
        """Return the words of a release that name statements about something else than what is released."""
        from glasslog.predicates.release import Release

        about = {pair for one in subjects for pair in one.digest.items()}
        return [
            word
            for word, member, statement in self.met
            if predicate is Release and member in _OF_THE_RELEASED
            if not about & {pair for one in list_subjects(statement) for pair in one.digest.items()}
        ]

    def _complete_member(self, record: type[object], member: RecordMember, value: Any) -> Any:  # noqa: ANN401 - a JSON value
        many = isinstance(member.kind, ListKind)
        kind = member.kind.item if isinstance(member.kind, ListKind) else member.kind
        if not isinstance(kind, RecordKind) or many != isinstance(value, list):
            return value
        found = list[Any]()
        for one in cast("list[object]", value) if many else [value]:
            if isinstance(one, dict) and kind.record not in (Resource, Commitment, Organisation):
                found.append(self.complete(kind.record, cast("Facts", one)))
            elif isinstance(one, str) and kind.record is Organisation:
                found.append({"name": one})
            elif isinstance(one, str) and kind.record in (Resource, Commitment):
                is_fixed = kind.record is Commitment
                said = self.refer(record, member.field, one, many=many)
                found += [_as_json(resource, member, is_fixed=is_fixed) for resource in said]
            else:
                found.append(one)
        return found if many else found[0]


def _find_id(word: str, places: Places) -> Sequence[Statement] | None:
    """Look up digits that are otherwise taken as a root, and say so if they are not found as an id."""
    advice = "If it is an attestation's id, add --in LOG or give the attestation's file."
    try:
        if (found := find_statements(word, places)) is not None:
            return found
    except OperatingError as error:
        advice = f"It was not found as an attestation's id: {error.fact}."
    places.on_note(f"{word} is taken as a root. {advice}")
    return None


def _say_wanted(word: str, wanted: Wanted, field: str, places: Places) -> Resource:
    """Return what a word says that names no statement: weights, a data set's index, a digest, an address, a name."""
    from glasslog.predicates.dataset import Dataset
    from glasslog.predicates.model import Model

    path, kinds = Path(word), ", ".join(one.NAME for one in wanted.kinds)
    if is_id(word):
        if wanted.algorithms == (STATEMENT,):
            return Resource(digest={STATEMENT: bytes.fromhex(word)})
        forms = " or ".join(f"{one}:{word.lower()}" for one in wanted.algorithms)
        step = f"name the statement's file, look it up with --in LOG, or say what it is: {forms}"
        raise OperatingError("ATTEST-07", f"{word} may be a statement's id or the digest of what it is about", step)
    if _DIGITS.fullmatch(word):
        fact = f"{word} has {len(word)} hexadecimal digits, and an id has 64"
        raise OperatingError("ATTEST-07", fact, "copy it whole, or say which digest it is: ALGORITHM:HEX")
    if Model in wanted.kinds and _read_digest(word) is None:
        is_hub_model = word.lower().startswith("hf://") and not word[5:].startswith("datasets/")
        if is_hub_model or (Dataset not in wanted.kinds and word.lower().startswith(_OBJECT_STORES)):
            return _cite_remote_model(word, field, places)
        if path.is_dir() or _is_weights_file(path):
            return _cite_model(word, field, places)
    if Dataset in wanted.kinds and path.is_dir():
        step = f"attest it, and name its statement: {spell_command('attest', 'dataset', path, output='dataset.json')}"
        raise OperatingError("ATTEST-02", f"{word} is a folder, which no digest names", step)
    if path.is_file() and Dataset in wanted.kinds and (root := _read_index(path)) is not None:
        return Resource(name=path.name.removesuffix(".records"), digest={RECORDS: root})
    if path.is_file() and not {Model, Dataset} & set(wanted.kinds):
        fact = f"{word} holds no statement, and {field} takes one{' of type ' + kinds if kinds else ''}"
        raise OperatingError("ATTEST-06", fact)
    return say_resource(word)


def _cite_model(word: str, field: str, places: Places) -> Resource:
    """Read the model at a location and cite it by its digests; a base model from the Hub is pinned (Q13)."""
    from glasslog.predicates.pinning import pin_base
    from glasslog_api.identifying import read_digests

    location = as_location(word, weights_only=True)
    digests, pin = read_digests(location, places.on_progress), location.pin
    if pin is None or pin.kind != "model":
        return Resource(name=location.name, digest=digests)
    if field in _BASE_FIELDS and values.TENSORS in digests:
        return pin_base(pin.repository, pin.commit, digests[values.TENSORS])
    return Resource(name=pin.repository, digest=digests)


def _cite_remote_model(word: str, field: str, places: Places) -> Resource:
    """Cite a remote model by its URL, which needs no access, and by its digests if it can be read."""
    shown = mask_credentials(word)
    uri = word if shown == word and _URI.fullmatch(word) else None
    try:
        cited = _cite_model(word, field, places)
        return replace(cited, uri=cited.uri or uri)
    except OperatingError as error:
        if uri is None:
            raise
        places.on_note(f"Warning: {shown} is cited by its URL only, which links no lineage: {error}")
        return Resource(uri=uri)


def _is_weights_file(path: Path) -> bool:
    from glasslog_lab.weights.containers import is_weights

    return path.is_file() and is_weights(path.name)


def _read_index(path: Path) -> bytes | None:
    """Return the records root of a data set's index; None where the file is none."""
    from glasslog_lab.datasets.index import RecordsIndex

    with path.open("rb") as file:
        if file.read(len(_INDEX)) != _INDEX:
            return None
    with RecordsIndex(path) as index:
        return index.exact.roots.records


def _pick(word: str, found: Sequence[Statement], wanted: Wanted, field: str, *, many: bool) -> Sequence[Statement]:
    """Return the statements that a member takes, of those that a word names."""
    types = {one.type_uri() for one in wanted.kinds}
    fitting = [one for one in found if not types or one["predicateType"] in types]
    if fitting and (many or len(fitting) == 1):
        return fitting
    kinds = " or ".join(one.NAME for one in wanted.kinds) or "any type"
    if not fitting:
        held = ", ".join(dict.fromkeys(_name_kind(one) for one in found))
        fact = f"{word} is a statement of type {held}, and {field} takes one of type {kinds}"
        raise OperatingError("ATTEST-06", fact, f"name a statement of type {kinds}")
    places = [f"{word}/{number}" for number, one in enumerate(found) if one in fitting]
    step = f"name one: {', '.join(places[:5])}{' …' if len(places) > 5 else ''}"
    raise OperatingError("ATTEST-06", f"{word} holds {len(fitting)} statements, and {field} takes one", step)


def _name_kind(statement: Statement) -> str:
    kind = str(statement["predicateType"])
    return BY_TYPE[kind].NAME if kind in BY_TYPE else kind


def _refer_to(statement: Statement, wanted: Wanted) -> Resource:
    from glasslog.predicates.referring import refer_to

    try:
        return refer_to(statement, wanted)
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, "correct the statement that is referred to") from error


def _as_json(said: Resource, member: RecordMember, *, is_fixed: bool = False) -> Facts:
    """Return a resource as facts have it; of what only fixes something, its digests alone."""
    digests = {name: one.hex() if isinstance(one, bytes) else one for name, one in (said.digest or {}).items()}
    if is_fixed:
        if not digests:
            word = said.name or said.uri or ""
            raise OperatingError("ATTEST-02", f"{member.name} is no digest: {word[:60]!r}", "give ALGORITHM:HEX")
        return {"digest": digests}
    members = {"name": said.name, "uri": said.uri, "digest": digests}
    return {name: value for name, value in members.items() if value}


def _refuse_about(word: str) -> OperatingError:
    if is_id(word):
        step = "name the statement's file, or --in LOG to look it up"
        return OperatingError("ATTEST-03", f"an id alone does not say what {word} is about", step)
    if not Path(word).exists():
        return OperatingError("FILE-01", f"cannot read {word}: there is no such file")
    return OperatingError("ATTEST-03", f"{word} is no statement")


def _take_members(predicate: PredicateType, statement: Statement) -> Facts:
    """Return the members of a new statement that the one it is about has said already."""
    from glasslog.predicates.model import Model
    from glasslog.predicates.referring import REFERENCES, REPEATED, Wanted
    from glasslog.predicates.release import Release

    taken = Facts()
    field = REPEATED.get(predicate)
    wanted = Wanted() if field is None else REFERENCES[predicate, field]
    said = read_statement(statement)
    if field is not None and (not wanted.kinds or type(said) in wanted.kinds):
        member = next(one for one in list_members(predicate) if one.field == field)
        is_fixed = isinstance(member.kind, RecordKind) and member.kind.record is Commitment
        found = _as_json(_refer_to(statement, wanted), member, is_fixed=is_fixed)
        taken[member.name] = [found] if isinstance(member.kind, ListKind) else found
    if predicate is Release and isinstance(said, Model):
        heads = dict.fromkeys(one.run.digest[HEAD] for one in said.recorded if HEAD in one.run.digest)
        runs = [{"digest": {HEAD: one.hex() if isinstance(one, bytes) else one}} for one in heads]
        known = {"version": said.version, "license": said.license, "runs": runs}
        taken |= {name: known[name] for name in _OF_THE_MODEL if known[name]}
    return taken


def may_be_taken(predicate: PredicateType, field: str) -> bool:
    """Whether a member need not be given where ``--about`` names a statement that has said it."""
    from glasslog.predicates.referring import REPEATED
    from glasslog.predicates.release import Release

    return field == REPEATED.get(predicate) or (predicate is Release and field in _OF_THE_MODEL)


def say_resource(word: str) -> Resource:
    """Return a file or what else is known by itself: ``NAME=ALGORITHM:HEX``, ``ALGORITHM:HEX``, a URI, a name.

    Raises:
        OperatingError: ATTEST-02 a folder, or nothing; FILE-01 it cannot be read; FILE-06 it was never fetched;
            LOCATION-01 a URL with credentials.
    """
    if not word.strip():
        raise OperatingError("ATTEST-02", "a word that names a resource is empty")
    if (said := _read_digest(word)) is not None:
        return said
    path = Path(word)
    if path.is_file():
        digest = bytes.fromhex(digest_file(path))
        if path.stat().st_size <= POINTER_BYTES_MAX and (pointer := recognise_pointer(path.read_bytes())) is not None:
            raise OperatingError("FILE-06", f"{word} is {pointer.what}", pointer.next_step)
        return Resource(name=path.name, digest={"sha256": digest})
    if _DIGITS.fullmatch(word):
        fact = f"{word} is a digest, and nothing says of which algorithm"
        raise OperatingError("ATTEST-07", fact, f"say which one, such as sha256:{word.lower()}")
    if word.lower().startswith(_OBJECT_STORES) and "***@" in (shown := mask_credentials(word)):
        step = "remove them from the URL, and give them to the store's client in its environment variables"
        raise OperatingError("LOCATION-01", f"{shown} contains credentials, which would become public", step)
    if _URI.fullmatch(word):
        return Resource(uri=word)
    if path.is_dir():
        raise OperatingError("ATTEST-02", f"{word} is a folder")
    if _looks_like_path(word):
        step = "give a file that is here, NAME=sha256:HEX, a URI or a name"
        raise OperatingError("FILE-01", f"cannot read {word}: there is no such file", step)
    return Resource(name=word)


def _read_digest(word: str) -> Resource | None:
    """Return what ``NAME=ALGORITHM:HEX`` or ``ALGORITHM:HEX`` says; None where a word is of another form.

    Raises:
        OperatingError: ATTEST-07, it is not a digest of that algorithm.
    """
    found = _DIGEST.fullmatch(word)
    if found is None or "://" in word:
        return None
    algorithm, digits = _ALGORITHMS.get(re.sub("[-_]", "", found["algorithm"]).lower()), found["digest"].lower()
    is_whole = re.fullmatch("(?:[0-9a-f]{2}){16,}", digits) is not None
    if algorithm is None:
        return Resource(name=found["name"], digest={found["algorithm"]: bytes.fromhex(digits)}) if is_whole else None
    if not is_whole or len(digits) not in {_LENGTHS[algorithm], 64 if algorithm == "gitCommit" else 0}:
        fact = f"{word} is no {algorithm}, which has {_LENGTHS[algorithm]} hexadecimal digits"
        raise OperatingError("ATTEST-07", fact)
    return Resource(name=found["name"], digest={algorithm: bytes.fromhex(digits)})


def _looks_like_path(word: str) -> bool:
    from glasslog_lab.weights.containers import is_weights

    path = PurePosixPath(word)
    is_named_so = path.suffix.lower() in _FILE_SUFFIXES or is_weights(path.name)
    is_placed = word.startswith(("/", "./", "../", "~")) or ("/" in word and Path(word).parent.is_dir())
    return (is_named_so and "/" not in word) or is_placed
