"""Verify the proof that a record is, or is not, in a dataset."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import typer

from glasslog.errors import ProtocolError
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import ORDER, RECORDS
from glasslog.records import (
    PROOF_BYTES_MAX,
    Exclusion,
    Placement,
    RecordProof,
    decode_proof,
    verify_proof,
)
from glasslog.text.plurals import count_of
from glasslog_artifacts.datasets.attestation import read_dataset
from glasslog_artifacts.datasets.single_record import (
    parse_digest,
)
from glasslog_artifacts.datasets.text_lookup import (
    find_attested_scope,
)
from glasslog_cli.dataset.record_query import RecordQuery, print_proof_result, stores_short_floats
from glasslog_cli.output import EXIT_UNCONFIRMED
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.files.file_io import read_small


def verify_record(proof: Path, query: RecordQuery, statement: Path | None, root: str | None, *, json: bool) -> None:
    """Verify offline that a record is, or is not, in an attested dataset.

    Exit status 3: the proof is valid, but the content could still be inside another record.
    """
    if (statement is None) == (root is None):
        refuse("DATA-32", "give exactly one of --statement and --root")
    normal = query.normal
    dataset = None
    try:
        read = decode_proof(read_small(proof, PROOF_BYTES_MAX))
        if normal and isinstance(read, Placement):
            refuse("DATA-31", "this is a proof of position, which applies only to exact records", "leave --normal out")
        if statement is not None:
            dataset = read_dataset(statement)
            trusted, fields = _read_root(statement, dataset, read, normal=normal)
            query = replace(query, fields=fields)
        else:
            trusted = parse_digest(root or "")
        found = _verify(read, query, trusted)
    except ProtocolError as error:
        raise OperatingError(error.code, error.fact, error.next_step) from error
    why = None
    if dataset is not None and isinstance(read, Exclusion):
        reach = find_attested_scope(dataset, query.fields if normal else None)
        why = query.explain_exclusion(reach, may_round=stores_short_floats(dataset))
    print_proof_result(read, found, trusted, query, why=why, json=json)
    if why is not None:
        raise typer.Exit(EXIT_UNCONFIRMED)


def check_attestation(path: Path) -> None:
    """Read a dataset's attestation before a proof is verified, so that its faults are not blamed on the proof."""
    with as_operating():
        read_dataset(path)


def is_exclusion_proof(data: bytes) -> bool:
    """Return whether a record proof shows that a record is absent."""
    return isinstance(decode_proof(data), Exclusion)


def _verify(proof: RecordProof, query: RecordQuery, root: bytes) -> bytes:
    """Verify a proof, and return the digest that it matched: the record's own, or one with rounded numbers."""
    # An exclusion proof for another digest than the record's own would hide a record that is in the dataset.
    candidates = [] if isinstance(proof, Exclusion) else [*query.list_own_digests(), *query.list_rounded_digests()]
    for digest in candidates:
        with suppress(ProtocolError):
            verify_proof(proof, digest, root)
            return digest
    verify_proof(proof, query.digest, root)
    return query.digest


def _read_root(path: Path, dataset: Dataset, proof: RecordProof, *, normal: bool) -> tuple[bytes, tuple[str, ...]]:
    """Return the attested root for this kind of proof, and the fields that normalised records are built from."""
    commitment, name, fields = dataset.records_root, RECORDS, tuple[str, ...]()
    if isinstance(proof, Placement):
        commitment, name = dataset.order_root, ORDER
    elif normal:
        forms = dataset.normal_forms
        commitment, fields = (None, ()) if forms is None else (forms.root, forms.fields)
    digest = None if commitment is None else commitment.digest.get(name)
    if not isinstance(digest, bytes):
        what = f"{name} of normal forms" if normal else name
        raise OperatingError("DATA-32", f"{path} has no {what} root, which this proof needs")
    if dataset.records is not None and dataset.records != proof.total:
        refuse("DATA-32", f"{path} attests {count_of(dataset.records, 'record')}, but the proof is for {proof.total}")
    return digest, fields
