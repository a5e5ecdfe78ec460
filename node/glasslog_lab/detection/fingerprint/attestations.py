"""Encode fingerprints as attestations, and read them back from a log (F2, F5)."""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace

import numpy as np

from glasslog.claims import Claims
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Predicate, Subject, list_subjects
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.fingerprint import MatricesLeftOut, MatrixSize, WeightFingerprint
from glasslog.predicates.pin import Pin, digest_source
from glasslog.publishers.statements import sponsor_of
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab.detection.fingerprint.extraction import MATRICES_MAX, MatrixSigns, ModelFingerprint
from glasslog_lab.detection.fingerprint.sign_table import PackedMatrices
from glasslog_lab.detection.fingerprint.simhash import EPOCH, SIDE_MAX

METHOD = "matrices-v1"
_FIRST = "first weights"
_LEFT_OUT_MAX = 256  # distinct shapes; few models have more, and this many fit in an attestation


def make_fingerprint_attestation(
    taken: ModelFingerprint, name: str, first: ModelFingerprint | None = None
) -> Statement:
    """Build the attestation of a model's fingerprint or, if ``first`` is given, of its initial weights' fingerprint.

    Raises:
        OperatingError: IMPRINT-05 if the initial weights equal the trained weights.
    """
    if first is not None and first.root == taken.root:
        refuse("IMPRINT-05", f"the initial weights of {quote(name)} are identical to its trained weights")
    source = first or taken
    sides = [np.packbits(side, bitorder="little").tobytes() for matrix in source.matrices for side in matrix.signs]
    rest = sorted(source.left_out.items(), key=lambda item: (-item[0][0] * item[0][1], item))[:_LEFT_OUT_MAX]
    predicate = WeightFingerprint(
        method=METHOD,
        epoch=source.epoch,
        of="trained" if first is None else "initial",
        dimensions=source.dimensions,
        matrices=tuple(MatrixSize(rows=matrix.rows, columns=matrix.columns) for matrix in source.matrices),
        left_out=tuple(MatricesLeftOut(rows=rows, columns=columns, count=count) for (rows, columns), count in rest),
        signs=b64encode(b"".join(sides)).decode(),
    )
    subjects = [Subject(name, {TENSORS: taken.root})]
    if first is not None:
        subjects.append(Subject(_FIRST, {TENSORS: first.root}))
    return predicate.statement(*subjects)


def decode_fingerprint(predicate: WeightFingerprint) -> Sequence[MatrixSigns] | None:
    """Decode a fingerprint's matrices. Return None for an unknown method or a wrong number of sign bits."""
    if (
        predicate.method != METHOD
        or predicate.epoch != EPOCH
        or not predicate.dimensions
        or len(predicate.matrices) > MATRICES_MAX
    ):
        return None
    if not all(0 < side <= SIDE_MAX for matrix in predicate.matrices for side in (matrix.rows, matrix.columns)):
        return None
    shapes = [(matrix.rows, matrix.columns) for matrix in predicate.matrices]
    found = PackedMatrices(shapes, predicate.dimensions, b64decode(predicate.signs))
    return found if found.is_whole else None


@dataclass(frozen=True, slots=True)
class LoggedFingerprint:
    """A logged fingerprint: its log index, author, and the model's name and content root.

    ``left_out`` has the shapes of the matrices that it omits. For a fingerprint of initial weights, ``first`` is their
    content root. ``untrusted`` is the author's ID if it is a publisher that the examiner does not trust (PB13).
    If it ``is_pinned``, ``author`` is only the pinner, ``name`` is the source, and ``index`` gives no priority (PN1).
    """

    index: int
    author: str
    name: str
    root: bytes
    matrices: Sequence[MatrixSigns]
    left_out: frozenset[tuple[int, int]] = frozenset()
    first: bytes | None = None
    untrusted: bytes | None = None
    is_pinned: bool = False


@dataclass(frozen=True, slots=True)
class LoggedFingerprints:
    """A log's fingerprints in log order. ``strange`` counts those that this release cannot compare."""

    trained: Sequence[LoggedFingerprint]
    initial: Sequence[LoggedFingerprint]
    strange: int


def list_fingerprints(
    claims: Claims, opened: Iterable[LoggedFingerprint] = (), trusted: Collection[bytes] = ()
) -> LoggedFingerprints:
    """List a log's public weight fingerprints and those in pins, plus the hidden ones revealed in ``opened``.

    Those that a publisher has disowned are left out, and so are retracted pins. ``trusted`` are the IDs of publishers
    that count like members.

    Raises:
        OperatingError: IMPRINT-04 if the log does not credit a revealed fingerprint to its publisher.
    """
    everyone, known, strange = claims.with_publishers, list[LoggedFingerprint](), 0

    def add(fingerprint: LoggedFingerprint, claim: Claim[Predicate]) -> None:
        publisher = None if claim.credit is None or claim.credit.publisher in trusted else claim.credit.publisher
        if claim.disowned_at is None:
            known.append(replace(fingerprint, author=claim.author, untrusted=publisher))

    for entry in everyone.every(WeightFingerprint):
        if (found := decode_logged(entry.predicate, entry.subjects, entry.index, entry.author)) is not None:
            add(found, entry)
        elif entry.credit is None or entry.credit.publisher in trusted:
            strange += 1
    for found in opened:
        if sponsor_of(found.author) is None:
            known.append(found)
        elif (sealed := everyone.at(found.index)) is not None:
            add(found, sealed)
        else:
            refuse("IMPRINT-04", f"the log does not credit log index {found.index} to {found.author}")
    known += _list_pinned(everyone, trusted)
    known.sort(key=lambda fingerprint: fingerprint.index)
    trained, initial = (
        [fingerprint for fingerprint in known if (fingerprint.first is None) is is_trained]
        for is_trained in (True, False)
    )
    return LoggedFingerprints(trained, initial, strange)


def _list_pinned(claims: Claims, trusted: Collection[bytes]) -> Iterator[LoggedFingerprint]:
    """Yield the pins' fingerprints. Equal observations of one source count once, under a trusted pinner if any."""
    first = dict[tuple[bytes, bytes, str], LoggedFingerprint]()
    for pin in claims.every(Pin):
        found = read_pinned(pin.predicate, pin.index, pin.author)
        if found is None or pin.predicate.fingerprint is None or claims.is_retracted(pin):
            continue
        publisher = None if pin.credit is None or pin.credit.publisher in trusted else pin.credit.publisher
        key = (digest_source(pin.predicate.source), found.root, pin.predicate.fingerprint.signs)
        if key not in first or (first[key].untrusted is not None and publisher is None):
            first[key] = replace(found, untrusted=publisher)
    yield from first.values()


def read_pinned(pin: Pin, index: int, author: str) -> LoggedFingerprint | None:
    """Decode the fingerprint in a pin. Return None if the pin has none that can be compared, or no content root."""
    root, fingerprint = digest_of(pin.content_root, TENSORS), pin.fingerprint
    if root is None or fingerprint is None or fingerprint.of != "trained":
        return None
    found = decode_logged(fingerprint, [Subject(pin.source, {TENSORS: root})], index, author)
    return None if found is None else replace(found, name=pin.source, is_pinned=True)


def read_logged(statement: Statement, index: int, author: str) -> LoggedFingerprint | None:
    """Decode a logged fingerprint attestation, or return None if it cannot be compared."""
    return decode_logged(WeightFingerprint.read(statement), list_subjects(statement), index, author)


def decode_logged(
    predicate: WeightFingerprint, subjects: Iterable[Subject], index: int, author: str
) -> LoggedFingerprint | None:
    """Return the result of ``read_logged`` for an attestation that is already parsed."""
    matrices = decode_fingerprint(predicate)
    models = [(subject.called, root) for subject in subjects if isinstance(root := subject.digest.get(TENSORS), bytes)]
    if matrices is None or not models:
        return None
    left_out = frozenset((size.rows, size.columns) for size in predicate.left_out)
    first = None if predicate.of == "trained" else models[-1][1]
    return LoggedFingerprint(index, author, *models[0], matrices, left_out, first)
