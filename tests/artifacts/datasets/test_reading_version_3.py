"""Reading version 3: formats by content, WARC, decoded n-grams and Unicode 14 (specs/protocol/datasets.md, D16)."""

from __future__ import annotations

import bz2
import gzip
import json
import lzma
import random
import shlex
from collections.abc import Callable
from compression import zstd
from hashlib import sha256
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest

from explorer.text_questions import attest, command
from glasslog.detection.overlap.ngrams import decode_texts, split_words
from glasslog.records import record_digest, unicode
from glasslog_artifacts.datasets.dataset_digests import DatasetMeasurement, measure_dataset
from glasslog_artifacts.datasets.index.index_file import RecordsIndex
from glasslog_artifacts.datasets.options import ReadOptions
from glasslog_artifacts.datasets.readers import arrow, arrow_expansion
from glasslog_host.errors import OperatingError
from support.warc_files import write_warc

pa: Any = import_module("pyarrow")
pq: Any = import_module("pyarrow.parquet")

ROWS = b'{"text":"a"}\n{"text":"b"}\n{"text":"c"}\n'
RUSSIAN = "Паром ушёл из гавани раньше чем поднялся туман\nи никто на пристани не знал когда он вернётся"
ESCAPED = json.dumps({"caption": RUSSIAN, "score": float("nan")})
OK = b"HTTP/1.1 200 OK\r\n"
CRAWL = [("warcinfo", b"software: x\r\n"), ("conversion", b"first page\n"), ("conversion", b"second page\n")]


def measure(folder: Path, files: dict[str, bytes], options: ReadOptions | None = None) -> DatasetMeasurement:
    (data := folder / "data").mkdir(parents=True, exist_ok=True)
    for name, content in files.items():
        (data / name).write_bytes(content)
    return measure_dataset(data, folder / "index", options=options)


def with_window(exponent: int) -> bytes:
    """Return ``ROWS`` as one raw zstd block in a frame that declares a window of this size."""
    return b"\x28\xb5\x2f\xfd\0" + bytes([exponent - 10 << 3]) + (len(ROWS) << 3 | 1).to_bytes(3, "little") + ROWS


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("a.jsonl.zstd", zstd.compress(ROWS)),
        ("a.json.zstd", zstd.compress(ROWS)),
        ("a.jsonl.zst", with_window(31)),
        ("a.jsonl.zst", b"\x50\x2a\x4d\x18\0\0\0\0" + zstd.compress(ROWS)),
        ("a.jsonl", gzip.compress(ROWS)),
        ("a.jsonl.gz", ROWS),
        ("a.jsonl.gz", bz2.compress(ROWS)),
        ("part-00000", lzma.compress(ROWS)),
        ("part-00000", ROWS),
        ("part.gz", gzip.compress(b"\xef\xbb\xbf" + ROWS)),
    ],
    ids=range(10),
)
def test_rows_are_read_by_content(tmp_path: Path, name: str, data: bytes) -> None:
    found = measure(tmp_path / "found", {name: data, f"._{name}": b"\0\5\x16\7", "README.md": b"About."})
    assert found.records_root == measure(tmp_path / "plain", {"a.jsonl": ROWS}).records_root


def test_reading_version_2_still_takes_these_files_whole(tmp_path: Path) -> None:
    files = {"a.jsonl.zstd": zstd.compress(ROWS), "b.wet": write_warc(CRAWL)}
    whole = measure(tmp_path, files, ReadOptions(format="files"))
    assert measure(tmp_path, files, ReadOptions(reading=2)).records_root == whole.records_root
    assert measure(tmp_path, files).record_form == "jsonl:json+warc:bytes"


def test_container_among_other_files_stays_whole_until_a_format_is_named(tmp_path: Path) -> None:
    files = {"crawl": write_warc(CRAWL), "paths.txt": b"crawl"}
    assert any("--format warc" in note for note in measure(tmp_path, files).notes)
    assert measure(tmp_path, files, ReadOptions(format="warc")).record_form == "warc:bytes"


def test_window_beyond_the_limit_is_named(tmp_path: Path) -> None:
    with pytest.raises(OperatingError, match="window of more than 2 GiB"):
        measure(tmp_path, {"a.jsonl.zst": with_window(32)})


@pytest.mark.parametrize("compress", [bytes, gzip.compress])
def test_warc_records_are_the_payloads(tmp_path: Path, compress: Callable[[bytes], bytes]) -> None:
    packed, large = gzip.compress(b"packed page"), b"long page " * 200_000
    chunks = b"%x\r\n%b\r\n0\r\n\r\n" % (len(packed), packed)
    crawl = [
        *CRAWL,
        ("request", b"GET / HTTP/1.1\r\n\r\n"),
        ("response", OK + b"\r\nplain page"),
        ("metadata", b"a: b"),
        ("response", OK + b"Transfer-Encoding: chunked\r\nContent-Encoding: gzip\r\n\r\n" + chunks),
        ("response", b"HTTP/1.1 304 Not Modified\r\n\r\n"),
        ("resource", large),
    ]
    measure(tmp_path, {"crawl": write_warc(crawl, compress)})
    payloads = [b"first page\n", b"second page\n", b"plain page", b"packed page", large]
    with RecordsIndex(tmp_path / "index") as index:
        assert index.exact._read_keys(0, index.exact.roots.total) == b"".join(
            record_digest("bytes", payload) for payload in payloads
        )


@pytest.mark.parametrize("name", ["a.wet", "part-00000"])
def test_warc_with_lf_line_ends_is_read(tmp_path: Path, name: str) -> None:
    whole = write_warc(CRAWL[1:])
    found = measure(tmp_path / "lf", {name: whole.replace(b"\r\n", b"\n")})
    assert found.records_root == measure(tmp_path / "crlf", {name: whole}).records_root


@pytest.mark.parametrize("records", [CRAWL, CRAWL[:1], [("conversion", b"line\r\n" * 9)]])
def test_warc_whose_blocks_were_converted_to_lf_names_that(tmp_path: Path, records: list[tuple[str, bytes]]) -> None:
    with pytest.raises(OperatingError, match=r"DATA-19 WARC record 1 .* converted from CRLF"):
        measure(tmp_path, {"a.wet": write_warc(records).replace(b"\r\n", b"\n")})


@pytest.mark.extended
def test_warc_cut_inside_a_record_is_refused(tmp_path: Path) -> None:
    whole = write_warc(CRAWL)
    for size in range(len(write_warc(CRAWL[:2])) + 1, len(whole)):
        with pytest.raises(OperatingError, match=r"DATA-19 WARC record 3 .* is truncated"):
            measure(tmp_path, {"a.wet": whole[:size]})
    with pytest.raises(OperatingError, match="ends inside its compressed data"):
        measure(tmp_path, {"a.wet": write_warc(CRAWL, gzip.compress)[:-5]})


@pytest.mark.parametrize(
    ("old", "new", "cause"),
    [
        (b"Length: 11", b"Length: 10", "does not end where"),
        (b"Length: 11", b"Length: -1", "no valid Content-Length"),
        (b"WARC/1.0", b"WARC/1.9", "unknown version"),
        (b"conversion", b"continuation", "segment"),
    ],
)
def test_malformed_warc_is_refused(tmp_path: Path, old: bytes, new: bytes, cause: str) -> None:
    with pytest.raises(OperatingError, match=cause):
        measure(tmp_path, {"a.warc": write_warc(CRAWL).replace(old, new)})


@pytest.mark.parametrize("name", ["a.parquet", "a.arrow"])
def test_large_rows_come_in_smaller_batches(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str) -> None:
    table = pa.table({"image": [random.Random(seed).randbytes(6_000) for seed in range(300)]})
    if name == "a.parquet":
        pq.write_table(table, tmp_path / name, row_group_size=100)
    else:
        with pa.ipc.new_file(tmp_path / name, table.schema) as writer:
            writer.write_table(table)
    expected = measure_dataset(tmp_path / name, tmp_path / "index")
    for module, limit in ((arrow, "_BATCH_BYTES"), (arrow_expansion, "_BATCH_BYTES_MAX")):
        monkeypatch.setattr(module, limit, getattr(module, limit) // 500)
    assert measure_dataset(tmp_path / name, tmp_path / "index") == expected


@pytest.mark.parametrize("level", [(), ("--normal",)])
def test_float32_is_found_as_it_was_written(tmp_path: Path, level: tuple[str, ...]) -> None:
    columns = {"a": pa.array([0.1], pa.float32()), "b": [0.1], "c": pa.array([[0.3]], pa.list_(pa.float32()))}
    pq.write_table(pa.table(columns), tmp_path / "a.parquet")
    dataset = attest(tmp_path, {"a.parquet": (tmp_path / "a.parquet").read_bytes()}, "--plain")
    prove = ("dataset", "prove", dataset.index, "--as", "json", "-o", tmp_path / "proof", *level, "--value")
    said, step = command(*prove, '{"a":0.1,"b":0.1,"c":[0.3]}')[1].splitlines()
    assert "is in the dataset" in said
    assert command(*shlex.split(step)[2:]) == (0, f"{said}\n")
    assert "float32" in command(*prove, '{"a":0.2,"b":0.1,"c":[0.3]}')[1]
    assert "is not in the dataset" in command(*prove, '{"a":0.5,"b":0.5,"c":[0.5]}')[1]


def count(folder: Path, files: dict[str, str | bytes], *options: str) -> str:
    dataset = attest(folder, files, "--plain", "--overlap", "--one-in", "1", *options)
    (sample := folder / "sample.txt").write_text(RUSSIAN, "utf-8")
    return command("dataset", "overlap", "count", sample, "--index", f"{dataset.index}.overlap")[1]


@pytest.mark.parametrize(
    ("name", "data", "options"),
    [
        ("a.json", ESCAPED, "--format files"),
        ("a.txt", f"{ESCAPED}\n" * 2, "--format lines"),
        ("a.json", ESCAPED.encode("utf-16"), "--format files"),
        ("a.json", f"\ufeff{ESCAPED}", "--format files"),
        ("a.txt", json.dumps({"a": RUSSIAN, "b": 1}, indent=1), "--format lines"),
        ("a.jsonl", json.dumps({"inner": ESCAPED}), ""),
    ],
    ids=range(6),
)
def test_ngrams_come_from_decoded_json(tmp_path: Path, name: str, data: str | bytes, options: str) -> None:
    assert count(tmp_path / "new", {name: data}, *options.split()).startswith("10 of 10 ")
    old = count(tmp_path / "old", {name: data}, "--reading", "2", *options.split())
    assert (old[:8], "earlier reading version" in old) == ("0 of 10 ", True)


@pytest.mark.parametrize(("reading", "found"), [("3", 10), ("2", 0)])
def test_questions_follow_the_reading_version_of_the_index(tmp_path: Path, reading: str, found: int) -> None:
    (case := tmp_path / "case").mkdir()
    lines = ("--format", "lines")
    options = ("--plain", "--overlap", "--one-in", "1", "--reading", reading, *lines)
    ours = attest(tmp_path / "ours", {"a.txt": ESCAPED}, "--plain", *lines)
    theirs = attest(tmp_path / "theirs", {"a.txt": RUSSIAN.replace("\n", " ")}, *options)
    for name, dataset in (("ours", ours), ("theirs", theirs)):
        (case / f"{name}.json").write_text(json.dumps(dataset.statement))
    questions, answers = tmp_path / "questions", tmp_path / "answers"
    command(
        "dataset",
        "overlap",
        "challenge",
        tmp_path / "ours/data",
        *lines,
        "--case",
        case,
        "--examiner",
        "E",
        "-o",
        questions,
    )
    command(
        "dataset", "overlap", "respond", questions, "--index", f"{theirs.index}.overlap", "--case", case, "-o", answers
    )
    status, said = command("dataset", "overlap", "verify", questions, answers, "--case", case)
    assert status == 0, said
    assert json.loads(said)["predicate"]["share"]["found"] == found


def test_count_says_that_records_gave_no_text(tmp_path: Path) -> None:
    said = count(tmp_path, {"a.bin": b"\0" + RUSSIAN.encode(), "b.txt": "one two three four five six seven eight"})
    assert said.startswith("UNDECIDED: 1 of the 2 indexed records had no text")


def test_backslashes_outside_json_stay() -> None:
    latex = r'a "quoted" \nabla and \theta'
    assert decode_texts([latex, json.dumps([latex]), r"caf\u00e9"]) == [latex, latex, "café"]


def test_browser_and_python_have_the_same_table() -> None:
    browsers = json.loads(Path(unicode.__file__).with_name("unicode-14.json").read_bytes())
    assert [*map(int, unicode.STEPS.split())] == browsers


# Unicode 16 composes these two characters. The roots are from `--reading 2 --plain`, and one proof leads to both.
NEWER_RECORD = '{"text": "\U000105d2\u0307 todhri"}\n'
ROOT_BY_UNICODE_14 = "72151db5498fc634940559594aaab20502b338c1ac499a6d59c2e906a5702158"
ROOT_BY_UNICODE_16 = "bf43673db15efbc739949608036674170364dd5db95b75dd23accb71510d3e72"
NEWER_PROOF = bytes.fromhex("877818676c6173736c6f672f7265636f72642d70726f6f662f7631f60001010140")


@pytest.mark.parametrize("root", [ROOT_BY_UNICODE_14, ROOT_BY_UNICODE_16])
def test_a_stored_proof_verifies_whichever_python_attested_the_dataset(tmp_path: Path, root: str) -> None:
    (tmp_path / "proof").write_bytes(NEWER_PROOF)
    verify = ["verify", tmp_path / "proof", tmp_path / "record", "--as", "json", "--normal", "--root", root]
    (tmp_path / "record").write_text(NEWER_RECORD)
    status, said = command(*verify)
    assert (status, "is in the dataset" in said, "rounded" in said) == (0, True, False)
    (tmp_path / "record").write_text(NEWER_RECORD.replace("\u0307", ""))
    assert command(*verify)[0] == 1


@pytest.mark.parametrize("reading", [1, 2, 3])
def test_every_reading_version_has_the_normal_root_of_unicode_14(tmp_path: Path, reading: int) -> None:
    attested = attest(tmp_path, {"u.jsonl": NEWER_RECORD}, "--plain", "--reading", reading)
    with RecordsIndex(attested.index) as index:
        assert index.normal.roots.records.hex() == ROOT_BY_UNICODE_14


def digest_unicode() -> str:
    """Return a digest of the normal form and the words of every code point that a version of Unicode may assign."""
    points = [chr(code) for code in (*range(0xD800), *range(0xE000, 0x34000), *range(0xE0000, 0xE0200))]
    text = "\n".join(f"a{point}\u0334{point}\u0307" for point in points)
    return sha256(json.dumps([unicode.compose(text).split(), split_words(text)]).encode()).hexdigest()[:16]


@pytest.mark.extended
def test_every_python_gives_the_results_of_unicode_14() -> None:
    assert digest_unicode() == "4e285d6aa2b73fa5"  # by Python 3.11's own tables
