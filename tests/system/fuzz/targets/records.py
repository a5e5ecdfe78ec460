"""Proofs about records, and data sets that somebody else put together: JSON, CSV, archives, Croissant, indices."""

from __future__ import annotations

import io
import json
import tarfile
import tempfile
from functools import lru_cache
from pathlib import Path
from random import Random

from glasslog.errors import ProofError
from glasslog.records import (
    Exclusion,
    Inclusion,
    RecordProof,
    decode_proof,
    encode_proof,
    fold,
    hash_entry,
    record_digest,
    records_root,
    verify_proof,
    walk,
)
from glasslog_artifacts.datasets.canonical_json import write
from glasslog_artifacts.datasets.index.index_file import DatasetFile, IndexMetadata, RecordsIndex, write_index
from glasslog_artifacts.datasets.index.record_key_storage import KeysWriter
from glasslog_artifacts.datasets.json_parsing import parse
from glasslog_artifacts.datasets.json_scalars import JsonError
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers.csv_reader import read_table
from glasslog_artifacts.datasets.readers.source_files import ByteStream
from glasslog_artifacts.datasets.readers.tar import read_samples
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.croissant_input import read_croissant
from system.fuzz.mutators import mutate_cbor, mutate_json
from system.fuzz.target import Target, accepted

_DIGESTS = sorted(record_digest("bytes", bytes([number])) for number in range(9))
_ABSENT = bytes(32)
_LEAVES = [(digest, hash_entry(digest, 1)) for digest in _DIGESTS]
_ROOT = records_root(None, 9, 9, fold(_LEAVES))


def _prove(digest: bytes) -> Inclusion | Exclusion:
    place, branches = walk(_LEAVES, digest)
    key = _LEAVES[place][0]
    if key == digest:
        return Inclusion(None, 9, 9, 1, tuple(branches))
    return Exclusion(None, 9, 9, (key, 1), tuple(branches))


def run_proof(data: bytes) -> None:
    proof = decode_proof(data)
    with accepted():
        assert encode_proof(proof) == data, "accepted, and encoded otherwise"
    present, absent = (_shows(proof, digest) for digest in (_DIGESTS[0], _ABSENT))
    assert isinstance(proof, Inclusion) or not present, "denied, or placed, under a root that has it"
    assert isinstance(proof, Exclusion) or not absent, "shown under a root that has it not"
    if not (present or absent):
        raise ProofError("DATA-03", "of neither")
    assert proof == _prove(_DIGESTS[0] if present else _ABSENT), "another proof of the same"


def _shows(proof: RecordProof, digest: bytes) -> bool:
    try:
        verify_proof(proof, digest, _ROOT)
    except ProofError:
        return False
    return True


def run_json(data: bytes) -> None:
    once = write(parse(data))
    with accepted():
        assert write(parse(once)) == once, "not canonical"


def run_csv(data: bytes) -> None:
    for piece in read_table("x", ByteStream(iter([data])), ",", ReadOptions(), ReaderNotes()):
        assert all(len(record.digest) == 32 for record in piece.records())


def run_tar(data: bytes) -> None:
    for piece in read_samples("x", ByteStream(iter([data])), ReadOptions(), ReaderNotes()):
        assert {record.kind for record in piece.records()} == {"sample"}


def run_croissant(data: bytes) -> None:
    found = read_croissant(Path("c.json"), data)
    with accepted():
        paths = [one.path for one in found.files if one.path is not None]
        assert not any(path.startswith("/") or ".." in path.split("/") for path in paths)
        assert len(found.check({})) == len(found.files) + len(found.sets)


def run_index(data: bytes) -> None:
    with tempfile.NamedTemporaryFile() as file:
        file.write(data)
        file.flush()
        with RecordsIndex(Path(file.name)) as index:
            proof = index.exact.prove(_DIGESTS[0], None)
            with accepted():
                verify_proof(proof, _DIGESTS[0], index.exact.roots.records)
                assert index.exact.roots.records != _ROOT or isinstance(proof, Inclusion), "denied under the true root"


@lru_cache(1)
def _index() -> bytes:
    file, about = io.BytesIO(), IndexMetadata(name="x", reading=2, record_form="file:bytes")
    keys, files = io.BytesIO(b"".join(_DIGESTS)), [DatasetFile("x", 1, bytes(32), 9)]
    write_index(file, KeysWriter(keys_root=None), keys, None, about, files, order=True)
    return file.getvalue()


def _tar() -> bytes:
    stream = io.BytesIO()
    with tarfile.open(fileobj=stream, mode="w", format=tarfile.PAX_FORMAT) as archive:
        for name in ("a/1.txt", "a/1.cls", "é" * 70 + ".x"):
            info = tarfile.TarInfo(name)
            info.size = 3
            archive.addfile(info, io.BytesIO(b"abc"))
    return stream.getvalue()


def _croissant() -> bytes:
    files = [
        {"@type": "cr:FileObject", "@id": "a", "contentUrl": "a.csv", "sha256": "ab" * 32, "containedIn": {"@id": "z"}}
    ]
    sets = [{"@type": "cr:FileSet", "@id": "s", "includes": "*.csv", "excludes": ["b*"]}]
    return json.dumps({"@type": "sc:Dataset", "name": "n", "distribution": [*files, *sets]}).encode()


def _resum(data: bytes, rng: Random) -> bytes:
    """Change a header of an archive and make its sum right again."""
    if len(data) < 512:
        return data
    at = 512 * rng.randrange(len(data) // 512)
    header = bytearray(data[at : at + 512])
    header[rng.randrange(148)] = rng.randrange(256)
    header[148:156] = b" " * 8
    header[148:156] = f"{sum(header):06o}\0 ".encode()
    return data[:at] + bytes(header) + data[at + 512 :]


TARGETS = (
    Target(
        "record-proof",
        run_proof,
        lambda: [encode_proof(_prove(digest)) for digest in (_DIGESTS[0], _ABSENT)],
        mutators=(mutate_cbor,),
        size_max=2_048,
    ),
    Target(
        "record-json",
        run_json,
        lambda: [b'{"b":[1.0,-0,1e21,9007199254740993],"a":"\\ud83d\\ude00"}', b"[[{}]]"],
        allowed=(JsonError,),
        tokens=(b"1e400", b"\\ud800", b"NaN"),
        mutators=(mutate_json,),
        size_max=1_024,
    ),
    Target(
        "record-csv",
        run_csv,
        lambda: [b'a,b\n1,"2\n3"\n', b"\xef\xbb\xbfa\r\n1\r\n"],
        allowed=(OperatingError,),
        tokens=(b'"', b",", b"\n", b"\x00", b"\r"),
        size_max=512,
    ),
    Target(
        "record-tar",
        run_tar,
        lambda: [_tar()],
        allowed=(OperatingError,),
        tokens=(b"ustar\x0000", b"path=", b"size="),
        mutators=(_resum,),
        size_max=1 << 14,
    ),
    Target(
        "dataset-croissant",
        run_croissant,
        lambda: [_croissant()],
        allowed=(OperatingError,),
        tokens=(b'"containedIn"', b"../", b"file:", b"https://"),
        mutators=(mutate_json,),
        size_max=2_048,
    ),
    Target("records-index", run_index, lambda: [_index()], allowed=(OperatingError,), size_max=2_048),
)
