"""Resolve a user's references to the digests by which one attestation cites another (V5).

Wherever a predicate's field takes a resource, an option or a facts file may give an attestation file, an id, a log
entry, weights, a dataset index, a digest, a URI or a name. The table of reference types is imported lazily, because it
loads nearly every predicate.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath, PureWindowsPath
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from glasslog.encoding.statement import Statement
from glasslog.errors import ProtocolError
from glasslog.predicates import field_types
from glasslog.predicates.base import Subject, list_subjects, statement_id
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, Commitment, Organisation, Resource
from glasslog.predicates.licences import correct_case
from glasslog.predicates.registry import BY_TYPE, PredicateType, read_statement
from glasslog.predicates.schema import ListKind, RecordKind, RecordMember, list_members
from glasslog_api.attest.attestation_lookup import (
    LookupSources,
    find_in_default_log,
    find_statements,
    is_envelope,
    is_id,
)
from glasslog_artifacts.files.locations import as_location, is_index_url, mask_credentials
from glasslog_artifacts.files.placeholder_files import POINTER_BYTES_MAX, recognise_pointer
from glasslog_host.contexts import resolve_node
from glasslog_host.errors import OperatingError, as_operating
from glasslog_host.files.file_io import digest_file
from glasslog_host.shell_commands import format_command
from glasslog_lab.digest_algorithms import DIGEST_HEX

if TYPE_CHECKING:
    from glasslog.predicates.reference_fields import ReferenceTarget
    from glasslog_artifacts.datasets.index.index_file import RecordsIndex

Facts = dict[str, Any]  # a record's fields as JSON values, by their names in a statement

_INDEXES = (b"glasslog-records-index/", b"glasslog-stored-index/")
_INHERITED_FROM_MODEL = ("version", "license", "runs")  # the fields that a release copies from its model
_FIELDS_ABOUT_RELEASE = frozenset({"model", "evaluations", "content_summary"})
_DIGITS = re.compile("[0-9a-fA-F]{20,}")  # a truncated id, not a name
_DIGEST = re.compile(r"(?:(?P<name>.+)=)?(?P<algorithm>[A-Za-z][A-Za-z0-9_-]*):(?P<digest>[^/:\s]+)")
_OWN_ALGORITHMS = (
    field_types.TENSORS,
    RECORDS,
    field_types.ORDER,
    field_types.STEPS,
    HEAD,
    STATEMENT,
    field_types.SEALED,
)
_LENGTHS = {**DIGEST_HEX, **dict.fromkeys(_OWN_ALGORITHMS, 64)}
_ALGORITHMS = {re.sub("[-_]", "", name).lower(): name for name in _LENGTHS}  # also accepts spellings such as SHA-256
_URI = re.compile(r"[A-Za-z][A-Za-z0-9+.-]+:[!-~]+")
_OBJECT_STORES = (
    "s3://",
    "s3a://",
    "gs://",
    "gcs://",
    "az://",
    "abfs://",
    "abfss://",
)  # other URLs are cited without being read
_BASE_FIELDS = frozenset({"base_model", "base_models", "parent", "generated_by", "other_models"})
# A name with one of these suffixes must be an existing file, so that a typo does not become a permanent name.
_FILE_SUFFIXES = frozenset(
    {
        ".arrow", ".bz2", ".cbor", ".csv", ".docx", ".gz", ".html", ".ipynb", ".json", ".jsonl", ".log", ".md",
        ".ndjson", ".parquet", ".pdf", ".py", ".records", ".sh", ".tar", ".tgz", ".toml", ".tsv", ".txt", ".xlsx",
        ".xml", ".xz", ".yaml", ".yml", ".zip", ".zst",
    }
)  # fmt: skip


class _Cited(NamedTuple):
    """An attestation, with the id of its envelope if it is another author's and a publisher's (PB10)."""

    statement: Statement
    envelope: bytes | None = None


@dataclass(frozen=True, slots=True)
class References:
    """A resolver of references. ``places`` are the sources in which ids and log entries are looked up.

    ``resolved`` lists each attestation cited so far, with the argument and the field that cited it.
    """

    places: LookupSources = field(default_factory=LookupSources)
    resolved: list[tuple[str, str, Statement]] = field(default_factory=list[tuple[str, str, Statement]])

    def complete(self, record: type[object], facts: Facts) -> Facts:
        """Return a record's fields with references, organisation names and licences resolved. Raises as ``refer``."""
        listed = {member.name: member for member in list_members(record)}
        return {
            name: value if name not in listed else self._complete_member(record, listed[name], value)
            for name, value in facts.items()
        }

    def refer(
        self, record: type[object], field: str, word: str, *, many: bool = False, digits: str | None = None
    ) -> list[Resource]:
        """Resolve one reference in a resource field. It gives several resources only if the field takes ``many``.

        ``digits`` is the algorithm assumed for 64 bare hexadecimal digits, unless they are an id in the log or spool.

        Raises:
            OperatingError: FILE-01 for a missing file; ATTEST-05 for an entry that cannot be found; ATTEST-06 for an
                attestation of the wrong type, or several; ATTEST-07 for ambiguous digits.
        """
        from glasslog.predicates.reference_fields import REFERENCES

        accepted = REFERENCES.get((record, field))
        if accepted is None or not word.strip():  # as a path, an empty word would name the working directory
            return [parse_resource(word)]
        if digits is not None and is_id(word):
            if (found := _find_id(word, self.places)) is None:
                return [Resource(digest={digits: bytes.fromhex(word)})]
        else:
            found = find_statements(word, self.places) if _read_digest(word) is None else None
        if found is not None:
            picked = _pick(word, self._open(word, found, record), accepted, field, many=many)
            self.resolved.extend((word, field, cited.statement) for cited in picked)
            return [self._cite(word, cited, accepted) for cited in picked]
        return [_resolve_resource(word, accepted, field, self.places)]

    def read_about(self, predicate: PredicateType, words: Sequence[str]) -> tuple[list[Subject], Facts]:
        """Resolve ``--about``: return the cited attestations' subjects, and the fields that the new one inherits.

        Raises:
            OperatingError: ATTEST-03 if an argument is not an attestation; FILE-01 for a missing file; as ``refer``.
        """
        from glasslog.predicates.reference_fields import ABOUT, ReferenceTarget

        subjects, facts = list[Subject](), Facts()
        for word in words:
            named = find_statements(word, self.places)
            if named is None and is_id(word):
                named = find_in_default_log(word, self.places)
            if named is None:
                raise _refuse_about(word)
            found = self._open(word, named, predicate)
            if len(found) > 1:
                found = _pick(word, found, ReferenceTarget(ABOUT.get(predicate, ())), "about", many=predicate in ABOUT)
            for statement, _ in found:
                subjects += [
                    replace(subject, name=subject.called) for subject in list_subjects(statement)
                ]  # glasslog's attestations name every subject
            if len(words) == len(found) == 1:
                try:
                    facts = _inherit_fields(predicate, found[0])
                except ProtocolError as error:
                    raise OperatingError(error.code, f"{word}: {error.fact}", "correct that attestation") from error
        return subjects, facts

    def list_unrelated(self, predicate: PredicateType, subjects: Sequence[Subject]) -> list[str]:
        """Return the user's references to attestations that a release cites, but that share no subject with it."""
        from glasslog.predicates.release import Release

        about = {pair for subject in subjects for pair in subject.digest.items()}
        return [
            word
            for word, member, statement in self.resolved
            if predicate is Release and member in _FIELDS_ABOUT_RELEASE
            if not about & {pair for subject in list_subjects(statement) for pair in subject.digest.items()}
        ]

    def _cite(self, word: str, cited: _Cited, accepted: ReferenceTarget) -> Resource:
        """Refer to an attestation. A log index also tells whose entry of a model, dataset or run is meant (Q6)."""
        reference, is_index = _refer_to(cited, accepted), word.isdecimal() and not (is_id(word) or Path(word).exists())
        is_work = _name_kind(cited.statement) in ("model", "dataset", "training-run")
        if not (is_index and is_work and STATEMENT in (reference.digest or {})):
            return reference
        from glasslog_api.attest.publisher_references import add_author_at

        places = self.places
        return add_author_at(reference, int(word), places.log or places.node, places.policy, places.on_note)

    def _open(self, word: str, found: Sequence[Statement], record: type[object]) -> Sequence[_Cited]:
        """Take publishers' attestations out of their envelopes. Only another author's is cited by the envelope."""
        if not any(map(is_envelope, found)):
            return [_Cited(statement) for statement in found]
        from glasslog.predicates.publishers import Envelope
        from glasslog.predicates.withdrawal import Withdrawal
        from glasslog.publishers.statements import unwrap
        from glasslog_api.attest.publisher_references import find_own_publisher

        own, opened = find_own_publisher(self.places.node), list[_Cited]()
        is_presumed_own = record is Withdrawal and resolve_node(self.places.node) is None
        for statement in found:
            with as_operating():
                envelope = Envelope.read(statement) if is_envelope(statement) else None
            if envelope is None:
                opened.append(_Cited(statement))
            elif is_presumed_own or envelope.publisher.digest.get(field_types.PUBLISHER) == own:
                opened.append(_Cited(unwrap(statement)))
            else:
                self.places.on_note(f"{word} is an attestation of the publisher {envelope.name}.")
                opened.append(_Cited(unwrap(statement), statement_id(statement)))
        return opened

    def _complete_member(self, record: type[object], member: RecordMember, value: Any) -> Any:  # noqa: ANN401 - a JSON value
        if member.name == "license" and isinstance(value, str):
            return correct_case(value)
        many = isinstance(member.kind, ListKind)
        kind = member.kind.item if isinstance(member.kind, ListKind) else member.kind
        if not isinstance(kind, RecordKind) or many != isinstance(value, list):
            return value
        found = list[Any]()
        for item in cast("list[object]", value) if many else [value]:
            if isinstance(item, dict) and kind.record not in (Resource, Commitment, Organisation):
                found.append(self.complete(kind.record, cast("Facts", item)))
            elif isinstance(item, str) and kind.record is Organisation:
                found.append({"name": item})
            elif isinstance(item, str) and kind.record in (Resource, Commitment):
                is_fixed = kind.record is Commitment
                resources = self.refer(record, member.field, item, many=many)
                found += [_as_json(resource, member, is_fixed=is_fixed) for resource in resources]
            else:
                found.append(item)
        return found if many else found[0]


def _find_id(word: str, places: LookupSources) -> Sequence[Statement] | None:
    """Look up hexadecimal digits as an attestation id; if none matches, tell the user that they are read as a root."""
    advice = "If it is an attestation's id, add --log LOG or give the attestation's file."
    try:
        if (found := find_statements(word, places)) is not None:
            return found
    except OperatingError as error:
        advice = f"It was not found as an attestation's id: {error.fact}."
    places.on_note(f"{word} is taken as a root. {advice}")
    return None


def _resolve_resource(word: str, accepted: ReferenceTarget, field: str, places: LookupSources) -> Resource:
    """Resolve a reference that is not an attestation: weights, a dataset index, a digest, a URI or a name."""
    from glasslog.predicates.dataset import Dataset
    from glasslog.predicates.model import Model

    path, kinds = Path(word), ", ".join(kind.NAME for kind in accepted.kinds)
    if is_id(word):
        if accepted.algorithms == (STATEMENT,):
            return Resource(digest={STATEMENT: bytes.fromhex(word)})
        forms = " or ".join(f"{algorithm}:{word.lower()}" for algorithm in accepted.algorithms)
        step = f"give the attestation's file, look it up with --log LOG, or add the algorithm: {forms}"
        raise OperatingError("ATTEST-07", f"{word} could be an attestation's id or its subject's digest", step)
    if _DIGITS.fullmatch(word):
        fact = f"{word} has {len(word)} hexadecimal digits, and an id has 64"
        raise OperatingError("ATTEST-07", fact, "copy the complete id, or give a digest as ALGORITHM:HEX")
    if Dataset in accepted.kinds and is_index_url(word) and not word.lower().startswith("http"):
        return _cite_stored_index(word, places)
    if Model in accepted.kinds and _read_digest(word) is None:
        is_hub_model = word.lower().startswith("hf://") and not word[5:].startswith("datasets/")
        if is_hub_model or (Dataset not in accepted.kinds and word.lower().startswith(_OBJECT_STORES)):
            return _cite_remote_model(word, field, places)
        if path.is_dir() or _is_weights_file(path):
            return _cite_model(word, field, places)
    if Dataset in accepted.kinds and path.is_dir():
        step = (
            "attest it first, and give that attestation: "
            f"{format_command('attest', 'dataset', path, output='dataset.json')}"
        )
        raise OperatingError("ATTEST-02", f"{word} is a folder, which has no digest", step)
    if path.is_file() and Dataset in accepted.kinds and (root := read_index_root(path)) is not None:
        return Resource(name=path.name.removesuffix(".records"), digest={RECORDS: root})
    if path.is_file() and not {Model, Dataset} & set(accepted.kinds):
        fact = f"{word} is not an attestation, and {field} takes one{' of type ' + kinds if kinds else ''}"
        raise OperatingError("ATTEST-06", fact)
    if path.is_file() and field == "derived_from":
        places.on_note(
            f"Warning: {word} is cited by its SHA-256 only, which links no lineage. "
            "If it is an attested dataset, give that attestation instead."
        )
    return parse_resource(word)


def _cite_stored_index(word: str, places: LookupSources) -> Resource:
    """Cite a dataset by the root in its index, or only by the URL if that cannot be read."""
    try:
        root = read_stored_root(word)
    except OperatingError as error:
        places.on_note(f"Warning: {mask_credentials(word)} is cited by its URL only, which links no lineage: {error}")
        return parse_resource(word)
    name = word.partition("?")[0].rpartition("/")[2]
    return Resource(name=name.removesuffix(".records"), digest={RECORDS: root})


def _cite_model(word: str, field: str, places: LookupSources) -> Resource:
    """Read the model at a location and cite it by its digests; a base model from the Hub is pinned (Q13)."""
    from glasslog_api.attest.base_check import choose_cited_commit, cite_base_commit
    from glasslog_api.model_argument_resolution import read_digests

    location = as_location(word, weights_only=True)
    digests, pin = read_digests(location, places.on_progress), location.pin
    if field in _BASE_FIELDS:
        pin = choose_cited_commit(location, digests.get(field_types.TENSORS), places)
    if pin is None or pin.kind != "model":
        return Resource(name=location.name, digest=digests)
    if field in _BASE_FIELDS and field_types.TENSORS in digests:
        return cite_base_commit(location, pin, digests[field_types.TENSORS], places)
    return Resource(name=pin.repository, digest=digests)


def _cite_remote_model(word: str, field: str, places: LookupSources) -> Resource:
    """Cite a remote model by its URL, which needs no access, and by its digests if it can be read."""
    from glasslog_api.publish.base_commit import UnknownCommitError

    shown = mask_credentials(word)
    uri = word if shown == word and _URI.fullmatch(word) else None
    try:
        cited = _cite_model(word, field, places)
        is_private = cited.name is None and cited.uri is None
        return cited if is_private else replace(cited, uri=cited.uri or uri)
    except OperatingError as error:
        if uri is None or isinstance(error, UnknownCommitError):
            raise
        places.on_note(f"Warning: {shown} is cited by its URL only, which links no lineage: {error}")
        return Resource(uri=uri)


def _is_weights_file(path: Path) -> bool:
    from glasslog_artifacts.weights.reading_versions import is_weights

    return path.is_file() and is_weights(path.name)


def read_index_root(path: Path) -> bytes | None:
    """Return the records root of a dataset index, or None if the file is not one."""
    with path.open("rb") as file:
        if not file.read(max(map(len, _INDEXES))).startswith(_INDEXES):
            return None
    with _open_index(path) as index:
        return index.exact.roots.records


def read_stored_root(url: str) -> bytes:
    """Return the records root of the dataset index at a URL; raises as ``RecordsIndex``."""
    with _open_index(url) as index:
        return index.exact.roots.records


def list_indexed_files(path: Path) -> list[bytes]:
    """Return the SHA-256 of each file that a dataset index lists."""
    with _open_index(path) as index:
        return [file.sha256 for file in index.files()]


def _open_index(path: Path | str) -> RecordsIndex:
    from glasslog_artifacts.datasets.index.index_file import RecordsIndex

    return RecordsIndex(path)


def _pick(word: str, found: Sequence[_Cited], accepted: ReferenceTarget, field: str, *, many: bool) -> Sequence[_Cited]:
    """Select the attestations of the types that a field accepts."""
    from glasslog.predicates.model import Model

    types = {kind.type_uri() for kind in accepted.kinds}
    fitting = [cited for cited in found if not types or cited.statement["predicateType"] in types]
    if fitting and (many or len(fitting) == 1):
        return fitting
    kinds = " or ".join(kind.NAME for kind in accepted.kinds) or "any type"
    if not fitting:
        actual = ", ".join(dict.fromkeys(_name_kind(cited.statement) for cited in found))
        fact = f"{word} is an attestation of type {actual}, but {field} takes one of type {kinds}"
        step = f"give an attestation of type {kinds}"
        if Model in accepted.kinds and (model := _read_released_model(found[0])) is not None:
            step += f", such as that of the released model: {model.hex()}"
        raise OperatingError("ATTEST-06", fact, step)
    places = [f"{word}/{number}" for number, cited in enumerate(found) if cited in fitting]
    step = f"choose one: {', '.join(places[:5])}{' …' if len(places) > 5 else ''}"
    raise OperatingError("ATTEST-06", f"{word} has {len(fitting)} attestations, but {field} takes one", step)


def _read_released_model(cited: _Cited) -> bytes | None:
    """Return the id of a release's model attestation; None for any other attestation."""
    from glasslog.predicates.release import Release

    if _name_kind(cited.statement) != Release.NAME:
        return None
    with as_operating():
        identifier = (Release.read(cited.statement).model.digest or {}).get(STATEMENT)
    return identifier if isinstance(identifier, bytes) else None


def _name_kind(statement: Statement) -> str:
    kind = str(statement["predicateType"])
    return BY_TYPE[kind].NAME if kind in BY_TYPE else kind


def _refer_to(cited: _Cited, accepted: ReferenceTarget) -> Resource:
    from glasslog.predicates.reference_fields import refer_to

    try:
        return refer_to(cited.statement, accepted, cited.envelope)
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, "correct the cited attestation") from error


def _as_json(resource: Resource, member: RecordMember, *, is_fixed: bool = False) -> Facts:
    """Convert a resource descriptor to JSON. For a commitment field (``is_fixed``), keep only the digests."""
    digests = {
        name: digest.hex() if isinstance(digest, bytes) else digest for name, digest in (resource.digest or {}).items()
    }
    if is_fixed:
        if not digests:
            word = resource.name or resource.uri or ""
            raise OperatingError("ATTEST-02", f"{member.name} is not a digest: {word[:60]!r}", "give ALGORITHM:HEX")
        return {"digest": digests}
    annotations = {name: value for name, value in (resource.annotations or {}).items() if name == "author"}
    members = {"name": resource.name, "uri": resource.uri, "digest": digests, "annotations": annotations}
    return {name: value for name, value in members.items() if value}


def _refuse_about(word: str) -> OperatingError:
    if is_id(word):
        step = "give the attestation's file, or add --log LOG to look it up"
        return OperatingError("ATTEST-03", f"the subjects of {word} cannot be determined from its id alone", step)
    if not Path(word).exists():
        return OperatingError("FILE-01", f"cannot read {word}: there is no such file")
    return OperatingError("ATTEST-03", f"{word} is not an attestation")


def _inherit_fields(predicate: PredicateType, about: _Cited) -> Facts:
    """Return the fields that a new attestation inherits from the attestation given with ``--about``."""
    from glasslog.predicates.model import Model
    from glasslog.predicates.reference_fields import REFERENCES, REPEATED, ReferenceTarget
    from glasslog.predicates.release import Release
    from glasslog.predicates.usage_terms_and_reports import Rights

    inherited = Facts()
    field = REPEATED.get(predicate)
    accepted = ReferenceTarget() if field is None else REFERENCES[predicate, field]
    cited = read_statement(about.statement)
    if field is not None and (not accepted.kinds or type(cited) in accepted.kinds):
        member = next(candidate for candidate in list_members(predicate) if candidate.field == field)
        is_fixed = isinstance(member.kind, RecordKind) and member.kind.record is Commitment
        found = _as_json(_refer_to(about, accepted), member, is_fixed=is_fixed)
        inherited[member.name] = [found] if isinstance(member.kind, ListKind) else found
    if predicate is Rights and isinstance(cited, Release):  # readers look terms up by the weights' content root
        weights = [subject for subject in list_subjects(about.statement) if field_types.TENSORS in subject.digest]
        if weights:
            target = next(member for member in list_members(Rights) if member.field == field)
            inherited[target.name] = [
                _as_json(Resource(name=each.name, digest=each.digest), target) for each in weights
            ]
    if predicate is Release and isinstance(cited, Model):
        heads = dict.fromkeys(state.run.digest[HEAD] for state in cited.recorded if HEAD in state.run.digest)
        runs = [{"digest": {HEAD: head.hex() if isinstance(head, bytes) else head}} for head in heads]
        known = {"version": cited.version, "license": cited.license, "runs": [] if about.envelope else runs}
        inherited |= {name: known[name] for name in _INHERITED_FROM_MODEL if known[name]}
    return inherited


def can_be_inherited(predicate: PredicateType, field: str) -> bool:
    """Return whether a field can be inherited from the attestation given with ``--about``."""
    from glasslog.predicates.reference_fields import REPEATED
    from glasslog.predicates.release import Release

    return field == REPEATED.get(predicate) or (predicate is Release and field in _INHERITED_FROM_MODEL)


def parse_resource(word: str) -> Resource:
    """Parse a resource that needs no lookup: a file, ``[NAME=]ALGORITHM:HEX``, a URI or a name.

    Raises:
        OperatingError: ATTEST-02 for a folder or empty text; FILE-01 for an unreadable file; FILE-06 for a placeholder
            such as a Git LFS pointer; LOCATION-01 for a URL with credentials.
    """
    if not word.strip():
        raise OperatingError("ATTEST-02", "a reference is empty")
    if (resource := _read_digest(word)) is not None:
        return resource
    path = Path(word)
    if path.is_file():
        digest = bytes.fromhex(digest_file(path))
        if path.stat().st_size <= POINTER_BYTES_MAX and (pointer := recognise_pointer(path.read_bytes())) is not None:
            raise OperatingError("FILE-06", f"{word} is {pointer.what}", pointer.next_step)
        return Resource(name=path.name, digest={"sha256": digest})
    if _DIGITS.fullmatch(word):
        fact = f"{word} is a digest without an algorithm"
        raise OperatingError("ATTEST-07", fact, f"add the algorithm, as in sha256:{word.lower()}")
    if word.lower().startswith(_OBJECT_STORES) and "***@" in (shown := mask_credentials(word)):
        step = "remove them from the URL, and give them to the store's client in its environment variables"
        raise OperatingError("LOCATION-01", f"{shown} contains credentials, which would become public", step)
    if _URI.fullmatch(word):
        return Resource(uri=word)
    if path.is_dir():
        raise OperatingError("ATTEST-02", f"{word} is a folder")
    if _looks_like_path(word):
        step = "give an existing file, NAME=sha256:HEX, a URI or a name"
        raise OperatingError("FILE-01", f"cannot read {word}: there is no such file", step)
    return Resource(name=word)


def _read_digest(word: str) -> Resource | None:
    """Parse ``[NAME=]ALGORITHM:HEX``; return None for any other form.

    Raises:
        OperatingError: ATTEST-07 if the digest is invalid for its algorithm.
    """
    found = _DIGEST.fullmatch(word)
    if found is None or "://" in word:
        return None
    algorithm, digits = _ALGORITHMS.get(re.sub("[-_]", "", found["algorithm"]).lower()), found["digest"].lower()
    is_whole = re.fullmatch("(?:[0-9a-f]{2}){16,}", digits) is not None
    if algorithm is None:
        return Resource(name=found["name"], digest={found["algorithm"]: bytes.fromhex(digits)}) if is_whole else None
    if not is_whole or len(digits) not in {_LENGTHS[algorithm], 64 if algorithm == "gitCommit" else 0}:
        fact = f"{word} is not a valid {algorithm} digest, which has {_LENGTHS[algorithm]} hexadecimal digits"
        raise OperatingError("ATTEST-07", fact)
    return Resource(name=found["name"], digest={algorithm: bytes.fromhex(digits)})


def _looks_like_path(word: str) -> bool:
    from glasslog_artifacts.weights.reading_versions import is_weights

    path = PurePosixPath(word)
    is_named_so = path.suffix.lower() in _FILE_SUFFIXES or is_weights(path.name)
    is_placed = word.startswith(("/", "./", "../", "~")) or ("/" in word and Path(word).parent.is_dir())
    is_on_windows = word.startswith((".\\", "..\\")) or PureWindowsPath(word).is_absolute()
    is_in_folder = os.sep in word and Path(word).parent.is_dir()
    return (is_named_so and "/" not in word) or is_placed or is_on_windows or is_in_folder
