"""A text inside opaque records is never reported missing, by Python or by the page (D29)."""

from __future__ import annotations

import base64
import gzip
import io
import json
import struct
import tarfile
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from explorer.javascript import ask
from explorer.test_text_answers import check_by_both
from explorer.text_questions import Attested, attest, command, given
from support.warc_files import write_warc

TEXT = "The ferry left the harbour before the fog had lifted."
OTHER, ABSENT = "Beans came up a week after the rain.", "Nobody wrote this."
PICTURE = b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR"
IDS = [464, 26450, 1364, 262, 37242]
PAGE = f"<html><p>{TEXT}</p></html>"


def rows(*values: object) -> str:
    return "".join(json.dumps(value) + "\n" for value in values)


def write_npy() -> bytes:
    np.save(file := io.BytesIO(), np.array(IDS, np.uint16))
    return file.getvalue()


def write_tar(members: dict[str, str]) -> bytes:
    with tarfile.open(fileobj=(file := io.BytesIO()), mode="w") as archive:
        for name, text in members.items():
            header = tarfile.TarInfo(name)
            header.size = len(text)
            archive.addfile(header, io.BytesIO(text.encode()))
    return file.getvalue()


ROW = rows({"text": TEXT})
CASES: dict[str, tuple[dict[str, Any], str, str]] = {
    "megatron": ({"a.bin": struct.pack("<5H", *IDS), "a.idx": b"MMIDIDX\0\0\1"}, "", "binary"),
    "npy beside text": ({"a.npy": write_npy(), "b.txt": OTHER}, "", "binary"),
    "tfrecord named as text": ({"a.txt": struct.pack("<QI", 53, 7) + TEXT.encode(), "b.txt": OTHER}, "", "binary"),
    "compressed file": ({"a.txt.gz": gzip.compress(TEXT.encode())}, "", "binary"),
    "jsonl as files": ({"a.jsonl": ROW, "b.jsonl": ROW}, "--format files", "structured"),
    "json as lines": ({"a.txt": ROW * 2}, "--format lines", "structured"),
    "json after prose": ({"a.txt": f"{OTHER}\n" * 100 + ROW}, "--format lines", "structured"),
    "indented json as lines": ({"a.txt": json.dumps([{"text": TEXT}], indent=1)}, "--format lines", "structured"),
    "csv as lines": ({"a.csv": f"id,text\n1,{TEXT}\n"}, "--format lines", "structured"),
    "tabs as lines": ({"a.txt": f"1\t{TEXT}\n2\t{OTHER}\n"}, "--format lines", "structured"),
    "ids as lines": ({"a.txt": " ".join(map(str, IDS))}, "--format lines", "tokens"),
    "pieces as lines": ({"a.txt": "▁The ▁fer ry ▁left\n"}, "--format lines", "tokens"),
    "id column": ({"a.jsonl": rows({"ids": IDS})}, "--normal-field ids", "tokens"),
    "ids in a string": ({"a.csv": f'n,text\n1,"{IDS}"\n'}, "--field text --header", "tokens"),
    "base64": ({"a.jsonl": rows({"text": base64.b64encode(TEXT.encode()).decode()})}, "--field text", "binary"),
    "late list": ({"a.jsonl": rows(*[{"text": OTHER}] * 99, {"text": [TEXT]})}, "--normal-field text", "structured"),
    "json part": ({"a.tar": write_tar({"0.json": ROW})}, "--normal-field json", "structured"),
    "json members": ({"a.tar": write_tar({"0.txt": OTHER, "1": ROW})}, "--format members", "structured"),
    "pages": ({"a.warc": write_warc([("resource", PAGE.encode())])}, "", "document"),
    "one corpus file": ({"a.txt": f"{TEXT}\n{OTHER}\n"}, "", "collection"),
    "large shard": ({"a.txt": f"{TEXT}\n" * 20_000, "b.txt": OTHER}, "", "collection"),
    "small splits": ({"train.txt": f"{TEXT}\n{OTHER}\n", "valid.txt": OTHER}, "", "collection"),
    "small tables": ({"a.txt": f"1\t{TEXT}\n2\t{OTHER}\n", "b.txt": OTHER}, "", "structured"),
    "pipes as lines": ({"a.txt": f"# id, text\nLJ1|{TEXT}\nLJ2|{OTHER}\n"}, "--format lines", "structured"),
    "commas as lines": ({"a.txt": f"id,text\n1,{TEXT}\n"}, "--format lines", "structured"),
    "labels as lines": ({"a.txt": f"__label__1 {TEXT}\n"}, "--format lines", "structured"),
    "tuples as lines": ({"a.txt": f"{(1, TEXT)}\n"}, "--format lines", "structured"),
    "conll": ({"a.txt": "".join(f"{word} O\n" for word in TEXT.split())}, "--format lines", "tokens"),
    "one id a line": ({"a.txt": "\n".join(map(str, IDS))}, "--format lines", "tokens"),
    "wordpiece": ({"a.txt": TEXT.replace("ferry", "fer ##ry")}, "--format lines", "tokens"),
    "moses": ({"a.txt": TEXT.replace(".", " .")}, "--format lines", "tokens"),
    "chat template": ({"a.jsonl": rows({"text": f"<|im_start|>user\n{TEXT}<|im_end|>"})}, "--field text", "tokens"),
    "end marker": ({"a.jsonl": rows({"text": f"{TEXT}</s>"})}, "--normal-field text", "tokens"),
    "packed": ({"a.jsonl": rows({"text": f"{OTHER * 200}<|endoftext|>{TEXT}"})}, "--field text", "tokens"),
    "pictures": ({"a.png": PICTURE, "b.png": PICTURE}, "", "media"),
}


@pytest.fixture(scope="module")
def questions() -> dict[str | bytes, str]:
    texts: list[str | bytes] = [TEXT, ABSENT, PICTURE + b"!"]
    asked = ask("records", [{"do": "ask", "text": given(text), "stated": []} for text in texts])
    return {text: question["file"] for text, question in zip(texts, asked, strict=True)}


@pytest.fixture(scope="module")
def opaque(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Attested]:
    folder = tmp_path_factory.mktemp("opaque")
    return {name: attest(folder / name, files, "--plain", *words.split()) for name, (files, words, _) in CASES.items()}


def judge(questions: dict[str | bytes, str], *cases: tuple[Attested, str | bytes]) -> list[str]:
    return check_by_both(*((dataset, dataset.answer(questions[text]), text) for dataset, text in cases))


def test_text_in_opaque_records_is_undecided(opaque: dict[str, Attested], questions: dict[str | bytes, str]) -> None:
    said = judge(questions, *((dataset, TEXT) for dataset in opaque.values()))
    assert dict(zip(CASES, said, strict=True)) == {name: f"opaque.{kind}" for name, (_, _, kind) in CASES.items()}


def test_picture_is_missing_only_among_files_that_cannot_hold_it(
    opaque: dict[str, Attested], questions: dict[str | bytes, str]
) -> None:
    said = judge(questions, *((opaque[name], PICTURE + b"!") for name in ("pictures", "megatron", "jsonl as files")))
    assert said == ["out.file", "opaque.binary", "opaque.structured"]


def test_crawled_text_is_in_and_another_is_not(tmp_path: Path, questions: dict[str | bytes, str]) -> None:
    crawl = write_warc([("conversion", f"{text}\n".encode()) for text in (TEXT, OTHER)], gzip.compress)
    dataset = attest(tmp_path, {"a.warc.wet.gz": crawl})
    assert judge(questions, (dataset, TEXT), (dataset, ABSENT)) == ["in.exact", "out.normal"]


def test_prose_that_resembles_a_table_or_tokens_is_text(tmp_path: Path, questions: dict[str | bytes, str]) -> None:
    prose = f"{TEXT}\nIt cost 1,200 euros, or so.\n1984\nVitamin C\n## A heading\nHome | News\nWait . . .\n"
    lines = attest(tmp_path / "lines", {"train.txt": prose}, "--format", "lines")
    files = attest(tmp_path / "files", {"trains.txt": prose, "test.txt": OTHER, "a.c": "int a;\n\tb();\n\tc();\n"})
    chinese = attest(tmp_path / "chinese", {"a.txt": "渡轮离开了港口。\n豆子发芽了。\n"}, "--format", "lines")
    assert judge(questions, (lines, ABSENT), (files, ABSENT), (chinese, ABSENT)) == ["out.normal"] * 3


def test_attestation_of_an_earlier_release_is_judged_by_its_names(
    opaque: dict[str, Attested], questions: dict[str | bytes, str], tmp_path: Path
) -> None:
    texts = {"a.txt": TEXT, "b.txt": OTHER}
    datasets = [
        *(opaque[name] for name in ("megatron", "jsonl as files", "csv as lines", "id column", "json part")),
        attest(tmp_path / "blinded", texts),
        opaque["large shard"],
        attest(tmp_path / "files", texts, "--plain"),
        attest(tmp_path / "lines", texts, "--plain", "--format", "lines"),
        attest(tmp_path / "field", {"a.jsonl": ROW}, "--normal-field", "text"),
    ]
    said = judge(questions, *((dataset.saying(recordContents=None, reading=2), ABSENT) for dataset in datasets))
    assert said == [*["opaque.unknown"] * 6, "opaque.collection", *["out.normal"] * 3]
    later = datasets[-1].saying(recordContents=["text", "of a later release"])
    misnamed = opaque["ids in a string"].saying(recordContents=None)
    assert judge(questions, (later, ABSENT), (misnamed, ABSENT)) == ["opaque.unknown", "open.textless"]


@pytest.mark.parametrize("name", ["megatron", "json as lines", "ids in a string"])
def test_exclusion_of_one_record_is_refused_and_undecided_if_forced(opaque: dict[str, Attested], name: str) -> None:
    dataset = opaque[name]
    proof, statement = dataset.index.with_name("proof"), dataset.index.with_name("statement")
    statement.write_text(json.dumps(dataset.statement))
    status, said = command("dataset", "prove", dataset.index, "--value", TEXT, "-o", proof)
    assert (status, said[:7]) == (2, "DATA-33")
    assert command("dataset", "prove", dataset.index, "--value", TEXT, "-o", proof, "--any-form")[0] == 0
    status, said = command("verify", proof, "--value", TEXT, "--statement", statement, "--json")
    assert (status, json.loads(said)["verdict"]) == (3, "undecided")


def test_shard_can_be_shown_missing_among_shards(opaque: dict[str, Attested], tmp_path: Path) -> None:
    (shard := tmp_path / "other.bin").write_bytes(struct.pack("<3H", 1, 2, 3))
    status, said = command("dataset", "prove", opaque["megatron"].index, shard, "-o", tmp_path / "proof")
    assert (status, "is not in the dataset" in said) == (0, True)


@pytest.mark.parametrize(("name", "line"), [("tabs as lines", f"3\t{ABSENT}"), ("one id a line", "17")])
def test_line_can_be_shown_missing_among_lines_of_its_form(opaque: dict[str, Attested], name: str, line: str) -> None:
    index = opaque[name].index
    status, said = command("dataset", "prove", index, "--value", line, "-o", index.with_name("proof"))
    assert (status, "is not in the dataset" in said) == (0, True)
