"""Small files and samples are keyed many at once as they are one by one (D2, D15)."""

from __future__ import annotations

import io
import tarfile
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog_artifacts.datasets.chunks import DigestOptions, ParsedChunk
from glasslog_artifacts.datasets.dataset_digests import measure_dataset
from glasslog_artifacts.datasets.execution import scheduler
from glasslog_artifacts.datasets.options import ReaderNotes, ReadOptions
from glasslog_artifacts.datasets.readers import tar
from glasslog_artifacts.datasets.readers.content_kinds import classify_file
from glasslog_artifacts.datasets.readers.source_files import ByteStream
from glasslog_artifacts.datasets.readers.whole_files import FilesChunk, SamplesChunk
from glasslog_artifacts.datasets.record_digests import gather_records, read_bytes
from glasslog_artifacts.files.file_listing import SMALL_BYTES
from glasslog_host.errors import OperatingError
from support.chunk_digests import KEYINGS, PLAIN, TEXTS, key_all

CONTENTS = st.one_of(TEXTS.map(str.encode), st.binary(max_size=8), TEXTS.map(lambda text: text.encode("utf-16")))
PARTS = st.sampled_from(
    [
        "text",
        "id",
        "year",
        "",
        "TRUE",
        "true",
        "1.50",
        "a b",
        "a  b",
        '"',
        "e\u0301",
        "\xe9",
        "\uffff",
        "\U0001f600",
        "x" * 24,
        "y" * 256,
    ]
)
POINTER = b"version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 1\n"


def pack(*members: tuple[str, bytes]) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name, data in members:
            member = tarfile.TarInfo(name)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    return packed.getvalue()


@given(st.lists(CONTENTS, min_size=1, max_size=6), KEYINGS)
def test_files_have_the_keys_of_their_records(contents: list[bytes], keying: DigestOptions) -> None:
    records = [read_bytes([data], texts=True) for data in contents]
    assert key_all([FilesChunk("x", contents, texts=True)], keying) == key_all(
        [ParsedChunk("x", gather_records(records))], keying
    )


@given(st.lists(st.dictionaries(PARTS, CONTENTS, min_size=1, max_size=4), min_size=1, max_size=5), KEYINGS)
def test_samples_have_the_same_keys_together_as_alone(samples: list[dict[str, bytes]], keying: DigestOptions) -> None:
    alone = [SamplesChunk("x", [sample], texts=True) for sample in samples]
    assert key_all([SamplesChunk("x", samples, texts=True)], keying) == key_all(alone, keying)


@pytest.mark.parametrize("most", [0, 3, 6])
def test_records_of_an_archive_do_not_depend_on_where_it_is_cut(monkeypatch: pytest.MonkeyPatch, most: int) -> None:
    data = pack(*((f"{at // 2}.{'ab'[at % 2]}", b"x" * (at % 5)) for at in range(20)))

    def key() -> list[object]:
        readers = (tar.read_samples, tar.read_members)
        return [key_all(read("x", ByteStream(iter([data])), ReadOptions(), ReaderNotes()), PLAIN) for read in readers]

    whole = key()
    monkeypatch.setattr(tar, "_PIECE_BYTES", 3_000)
    monkeypatch.setattr(tar, "CONTENT_BYTES_MAX", most + 1)
    assert key() == whole


def test_fault_of_an_earlier_sample_comes_before_that_of_the_archive() -> None:
    data = pack(("0.a", b"1"), ("1.b", b"2"), ("2.b", POINTER))
    for field, code in (("a", "DATA-22"), ("b", "DATA-27")):
        pieces = tar.read_samples("x", ByteStream(iter([data[:1_024] + data[2_048:]])), ReadOptions(), ReaderNotes())
        assert str(key_all(pieces, DigestOptions(blinding=None, normal=True, normal_fields=(field,)))).startswith(code)


@pytest.mark.parametrize("at", [0, 100, 124, 135, 148, 154, 155, 156, 511])
def test_every_changed_byte_of_a_header_is_seen(at: int) -> None:
    data = bytearray(pack(("0.a", b"1")))
    data[at] ^= 1
    with pytest.raises(OperatingError, match="DATA-19"):
        list(tar.read_samples("x", ByteStream(iter([bytes(data)])), ReadOptions(), ReaderNotes()))


@pytest.mark.parametrize("last", [b"plain", POINTER])
def test_small_files_are_taken_as_each_would_be(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, last: bytes) -> None:
    folder = tmp_path / "data"
    (folder / "sub").mkdir(parents=True)
    files = {
        "a.txt": b"text",
        "b.gz": b"x",
        "c.png": b"<html>",
        "d": b"",
        "e.bin": bytes(SMALL_BYTES),
        "README": b"about",
        "sub/f.dat": b"SQLite format 3\0",
        "sub/.DS_Store": b"",
        "sub/g.txt": last,
    }
    for name, data in files.items():
        (folder / name).write_bytes(data)
    (folder / "link").symlink_to("a.txt")

    def measure() -> object:
        try:
            return measure_dataset(folder, tmp_path / "index"), (tmp_path / "index").read_bytes()
        except OperatingError as error:
            return str(error)

    together = measure()
    assert str(together).startswith("DATA-22") == (last == POINTER)
    monkeypatch.setattr(scheduler, "read_small_record", lambda _: None)
    assert measure() == together


@pytest.mark.parametrize("text", ["▁the cat", "the Ġcat", "the kit@@ ten", "the kit ##ten", "the cat sat .\n"])
def test_each_sign_of_tokenised_text_is_found(text: str) -> None:
    assert classify_file("a.txt", text.encode(), len(text)) == {"tokens"}
