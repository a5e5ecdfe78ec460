"""Define the predicate base class: type URI (V1), evidence (V7), and conversion to and from in-toto statements."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256
from typing import Any, ClassVar, Self, cast

from glasslog.encoding.codec import Map, Value
from glasslog.encoding.statement import STATEMENT_TYPE, Statement, check_statement, encode_statement
from glasslog.errors import DecodeError
from glasslog.predicates.field_types import DigestSet, Resource
from glasslog.predicates.schema import dump_record, load_record, member, record

TYPE_PREFIX = "urn:glasslog:predicate:"

_DIGITS_SHOWN = 16


@dataclass(frozen=True, slots=True)
class Subject:
    """An in-toto subject: a display name, which foreign attestations may omit, and identifying digests."""

    name: str
    digest: DigestSet

    @property
    def called(self) -> str:
        """The display name, or else the abbreviated first digest."""
        if self.name or not self.digest:
            return self.name
        algorithm, digest = next(iter(self.digest.items()))
        text = digest.hex() if isinstance(digest, bytes) else digest
        return f"{algorithm}:{text if len(text) <= _DIGITS_SHOWN else text[:_DIGITS_SHOWN] + '…'}"

    def to_value(self) -> Map:
        """Return the subject's in-toto JSON structure."""
        digests: Map = {}
        digests.update(self.digest)
        return {"name": self.name, "digest": digests}


@record
class Predicate:
    """The base class of glasslog's predicates. ``SHOWS`` and ``DOES_NOT_SHOW`` say what an attestation proves (V9)."""

    NAME: ClassVar[str]
    VERSION: ClassVar[int] = 1
    SUBJECTS: ClassVar[str]
    SHOWS: ClassVar[str]
    DOES_NOT_SHOW: ClassVar[str]

    evidence: tuple[Resource, ...] = member("Supporting documents kept outside the log, by digest.", default=())

    @classmethod
    def label(cls) -> str:
        """Return the predicate's name in files and commands, with a version suffix from version 2 on."""
        return cls.NAME if cls.VERSION == 1 else f"{cls.NAME}-v{cls.VERSION}"

    @classmethod
    def type_uri(cls) -> str:
        """Return the predicate's type, ``urn:glasslog:predicate:<name>:v<n>``."""
        return f"{TYPE_PREFIX}{cls.NAME}:v{cls.VERSION}"

    @classmethod
    def type_uris(cls) -> tuple[str, ...]:
        """Return the types that a query for this predicate finds: its own, and any that extend it."""
        return (cls.type_uri(),)

    def statement(self, *subjects: Subject) -> Statement:
        """Return the in-toto statement of this predicate about the subjects.

        Raises:
            DecodeError: PRED-nn, a field is invalid; STMT-nn, the statement is malformed or too long.
        """
        listed: list[Value] = [subject.to_value() for subject in subjects]
        statement: Statement = {
            "_type": STATEMENT_TYPE,
            "subject": listed,
            "predicateType": self.type_uri(),
            "predicate": dump_record(self),
        }
        encode_statement(statement)
        return statement

    @classmethod
    def read(cls, statement: Statement) -> Self:
        """Parse the predicate of a statement of this type, ignoring undeclared fields (V2).

        Raises:
            DecodeError: STMT-nn, malformed statement; PRED-01, another type; PRED-02 to PRED-05, invalid fields.
        """
        check_statement(statement)
        if statement["predicateType"] != cls.type_uri():
            fact = f"the statement is of type {statement['predicateType']!s}, not {cls.type_uri()}"
            raise DecodeError("PRED-01", fact)
        return load_record(cls, statement.get("predicate", {}), "predicate")


def statement_id(statement: Statement) -> bytes:
    """Return a statement's id: the SHA-256 of its canonical CBOR, which is known before submission (V6).

    Raises:
        DecodeError: STMT-nn, the statement is malformed.
    """
    return sha256(encode_statement(statement)).digest()


def list_subjects(statement: Statement) -> Sequence[Subject]:
    """Validate a statement and return its subjects.

    Raises:
        DecodeError: STMT-nn, the statement is malformed.
    """
    check_statement(statement)
    return read_subjects(statement)


def read_subjects(statement: Statement) -> Sequence[Subject]:
    """Return the subjects of a statement that is already validated."""
    subjects = cast("list[dict[str, Any]]", statement["subject"])
    return [Subject(subject.get("name", ""), dict(subject["digest"])) for subject in subjects]
