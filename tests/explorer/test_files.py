"""The page measures dropped files as ``attest model`` does, and says what else they are (K18)."""

from __future__ import annotations

import gzip
import io
import json
import struct
import tarfile
from collections.abc import Mapping, Sequence
from hashlib import sha256
from math import prod
from pathlib import Path
from random import Random
from tempfile import mkdtemp
from typing import Any

import pytest
from blake3 import blake3
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st

from explorer.javascript import ask
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.readers.dtypes import GGML_TYPES, SAFETENSORS_BITS
from glasslog_host.errors import OperatingError
from support.weights_files import (
    Given,
    gguf_pair,
    gguf_text,
    make_gguf,
    make_given,
    make_npz,
    make_raw_safetensors,
    make_safetensors,
    onnx_of,
    torch_zip_of,
)

type Drop = Mapping[str, bytes]
MODEL = {"b": make_given("F32", (3, 5)), "a": make_given("F16", (7,), 2), "c": make_given("I8", (2, 2), 3)}
WHOLE = make_safetensors(MODEL, {"format": "pt"})
WORDS = gguf_pair("tokens", 9, struct.pack("<IQ", 8, 2) + gguf_text("a") + gguf_text("bc"))
NESTED = gguf_pair("nested", 9, struct.pack("<IQIQ", 9, 1, 2, 2) + bytes(4))
ALIGNED = gguf_pair("general.alignment", 4, struct.pack("<I", 8))
GGUF = make_gguf(MODEL, [WORDS, NESTED, ALIGNED, gguf_pair("general.name", 8, gguf_text("x"))], alignment=8)


def drop(drops: Sequence[Drop], **how: object) -> list[Any]:
    spelt = ([(name, data.hex()) for name, data in one.items()] for one in drops)
    return list(ask("files", [{"do": "measure", "files": files, **how} for files in spelt]))


def name_notes(measured: Any) -> list[str]:
    return [name.removeprefix("site.file.") for name, _ in measured["notes"]]


def judge(folder: Path, files: Drop) -> tuple[str | None, str | None, int]:
    """Format, root and number of tensors by Python; nothing where it refuses the files."""
    place = Path(mkdtemp(dir=folder))
    for name, data in files.items():
        (place / name).write_bytes(data)
    try:
        found = measure(place, digests={"tensors"}, threads=1)
    except OperatingError:
        return None, None, 0
    return (
        (None, None, 0) if found.content_root is None else (found.format, found.content_root.hex(), len(found.tensors))
    )


def compare(folder: Path, drops: Sequence[Drop], **how: object) -> list[Any]:
    answers = drop(drops, **how)
    for files, found in zip(drops, answers, strict=True):
        assert (found["format"], found["root"], found["tensors"]) == judge(folder, files), files
        digests = {
            name: (len(data), sha256(data).hexdigest(), blake3(data).hexdigest()) for name, data in files.items()
        }
        assert {one["name"]: (one["bytes"], one["sha256"], one["blake3"]) for one in found["files"]} == digests
        assert found["notes"], files
    return answers


def make_blocks(tensors: Sequence[tuple[str, int, Sequence[int]]], chance: Random) -> bytes:
    """A GGUF of tensors by name, type and shape in blocks."""
    infos, data = b"", b""
    for name, kind, shape in tensors:
        _, count, size = GGML_TYPES[kind]
        data += bytes(-len(data) % 32)
        sides = [shape[-1] * count, *shape[-2::-1]]
        infos += gguf_text(name) + struct.pack(f"<I{len(sides)}QIQ", len(sides), *sides, kind, len(data))
        data += chance.randbytes(prod(shape) * size)
    head = b"GGUF" + struct.pack("<IQQ", 3, len(tensors), 0) + infos
    return head + bytes(-len(head) % 32) + data


@pytest.mark.parametrize("plain", [False, True], ids=["WebCrypto", "without"])
def test_every_type_has_the_root_that_python_gives(tmp_path: Path, plain: bool) -> None:
    """K1, K3: also where a tensor lies across the pieces in which a file is read."""
    chance = Random(1)
    typed = {name: Given(name, (3, 8), chance.randbytes(3 * bits)) for name, bits in SAFETENSORS_BITS.items()}
    blocks = make_blocks([(f"t{kind}", kind, (3, 2)) for kind in GGML_TYPES], chance)
    odd = {
        name: make_given("U8", (2,), at) for at, name in enumerate(["\uffff", "\U0001f600", "\ufeff", "", "__proto__"])
    }
    odd |= {"none": Given("F32", (0, 2**64 - 1), b""), "scalar": make_given("F64", ())}
    files = [make_safetensors(typed), make_safetensors(odd), WHOLE]
    drops = [*({"m.safetensors": one} for one in files), {"m.gguf": blocks}, {"m.gguf": GGUF}]
    answers = compare(tmp_path, drops, plain=plain)
    assert [one["tensors"] for one in answers] == [len(SAFETENSORS_BITS), 7, 3, len(GGML_TYPES), 3]
    assert answers[2]["root"] == answers[4]["root"]

    sizes = {"first": (8 << 20) - 1_001, "across": 2_000, "none": 0, "long": (8 << 20) + 3}
    path = tmp_path / "large.safetensors"
    path.write_bytes(
        make_safetensors({name: Given("U8", (size,), chance.randbytes(size)) for name, size in sizes.items()})
    )
    (found,) = ask("files", [{"do": "measure", "paths": [str(path)], "plain": plain}])
    known, size = measure(path), path.stat().st_size
    assert (bytes.fromhex(found["root"]), found["files"][0]["sha256"]) == (
        known.content_root,
        sha256(path.read_bytes()).hexdigest(),
    )
    assert found["files"][0]["blake3"] == blake3(path.read_bytes()).hexdigest()
    total = size + sum(sizes.values())
    assert found["progress"] == sorted(found["progress"])
    assert found["progress"][0] == [4 << 20, total]
    assert found["progress"][-1] == [total, total]


def test_blake3_is_right_at_the_edges_of_the_pieces_that_are_read(tmp_path: Path) -> None:
    edges = [4 << 20, 8 << 20]
    data = Random(2).randbytes(edges[-1] + 1)
    paths = [tmp_path / str(size) for size in (0, 1, *(edge + step for edge in edges for step in (-1, 0, 1)))]
    for path in paths:
        path.write_bytes(data[: int(path.name)])
    (found,) = ask("files", [{"do": "measure", "paths": list(map(str, paths))}])
    expected = {path.name: blake3(path.read_bytes()).hexdigest() for path in paths}
    assert {one["name"]: one["blake3"] for one in found["files"]} == expected


def test_generated_models_have_the_root_that_python_gives(tmp_path: Path) -> None:
    drops = list[Drop]()
    shapes = st.lists(st.integers(0, 5), max_size=4).map(tuple)
    tensors = st.builds(make_given, st.sampled_from(["F32", "BF16", "I64", "I8"]), shapes, st.integers(0, 9))

    @settings(max_examples=40, derandomize=True, phases=[Phase.generate], suppress_health_check=list(HealthCheck))
    @given(st.dictionaries(st.text(max_size=6), tensors, min_size=1, max_size=9))
    def gather(model: dict[str, Given]) -> None:
        drops.extend([{"m.safetensors": make_safetensors(model)}, {"m.gguf": make_gguf(model, version=2)}])

    gather()
    assert sum(one["root"] is not None for one in compare(tmp_path, drops)) >= 60


def damage(data: bytes, chance: Random) -> bytes:
    at = chance.randrange(len(data))
    byte = bytes([chance.choice([*b'0129-.e"\\,:[]{} \0\1\2\10\11\xff', data[at] ^ 1 << chance.randrange(8)])])
    kept = [data[:at] + byte + data[at + 1 :]] * 5
    return chance.choice([*kept, data[:at], data[:at] + byte + data[at:], data + byte * (at % 40)])


@pytest.mark.parametrize("count", [250, pytest.param(20_000, marks=pytest.mark.soak)])
def test_a_damaged_file_is_refused_where_python_refuses_it(tmp_path: Path, count: int) -> None:
    """K10, K16, K17."""
    chance = Random(count)
    files = {"m.safetensors": WHOLE, "m.gguf": GGUF}
    answers = compare(tmp_path, [{name: damage(data, chance)} for name, data in files.items() for _ in range(count)])
    notes = {name_notes(one)[0] for one in answers}
    assert notes >= {"tensors", "fault.cut", "fault.damaged", "fault.beyond", "other"}


def test_hostile_headers_are_refused_where_python_refuses_them(tmp_path: Path) -> None:
    """K16, K17: what JSON.parse would take, and counts that no file could hold."""
    entry = '{"dtype":"U8","shape":[2],"data_offsets":[0,2]}'
    changes = [
        ("[2]", "[2.0]"),
        ("[2]", "[2e0]"),
        ("[2]", "[true,2]"),
        ("[2]", "[NaN]"),
        ("[2]", f"[{'1,' * 64}2]"),
        ("[2]", f"[{'9' * 5_000}]"),
        ("[2]", "[" * 9_000 + "]" * 9_000),
        ("[2]", "[-1,-2]"),
        ("[0,2]", "[0,2,2]"),
        ('"U8"', '"constructor"'),
        ('"U8"', '"U8","dtype":"U8"'),
        ('"U8"', '"U8","more":"x"'),
        ("[0,2]", "[2,0]"),
    ]
    refused = [f'{{"a":{entry.replace(*change)}}}' for change in changes]
    refused += [f'{{"a":{entry},"\\u0061":{entry}}}', f'{{"\\ud800":{entry}}}', f'{{"a":{entry},"b":{entry}}}']
    refused += [f'{{"a":{entry},"__metadata__":{one}}}' for one in ("null", '{"a":1}', f'{{"a":"{"[" * 750_001}"}}')]
    refused += [f'{{"a":{entry}}}x', f'{{"a":{entry},}}', f'{{"a\n":{entry}}}']
    taken = [f'{{"a":{entry.replace("[0,", "[-0 ,")}}}\n  ', f'{{"\\"\\\\":{entry},"__metadata__":{{"a":"\\ud800"}}}}']
    drops = [{"m.safetensors": make_raw_safetensors(one.encode(), b"ab")} for one in [*taken, *refused]]
    pairs = [
        [WORDS, WORDS],
        [gguf_pair("a", 9, struct.pack("<IQ", 8, 1 << 62))],
        [gguf_pair("a", 13, b"")],
        [gguf_pair("a", 9, struct.pack("<IQ", 9, 1) * 4 + struct.pack("<IQ", 0, 0))],
        *([gguf_pair("general.alignment", kind, value)] for kind, value in [(0, b"\0"), (1, b"\x80"), (7, b"\1")]),
        [gguf_pair("general.alignment", 6, struct.pack("<f", 32))],
        [gguf_text(b"\xff") + bytes(5)],
    ]
    files = [*(make_gguf(MODEL, one) for one in pairs), make_gguf(MODEL, count=1 << 60), make_gguf(MODEL, version=1)]
    answers = compare(tmp_path, [*drops, *({"m.gguf": one} for one in files)])
    assert [name_notes(one)[0].partition(".")[0] for one in answers] == ["tensors"] * 2 + ["fault"] * (len(answers) - 2)


def test_a_vocabulary_longer_than_what_is_read_at_once_is_passed_over(tmp_path: Path) -> None:
    words = struct.pack("<IQ", 8, 30_000) + b"".join(gguf_text(str(at)) for at in range(30_000))
    pairs = [gguf_pair("tokens", 9, words), gguf_pair("template", 8, gguf_text("x" * 300_000))]
    assert compare(tmp_path, [{"m.gguf": make_gguf(MODEL, pairs)}])[0]["tensors"] == 3


def test_files_are_joined_as_python_joins_them(tmp_path: Path) -> None:
    """K8."""
    first, second = (make_safetensors({name: MODEL[name] for name in names}) for names in ("ab", "c"))
    one, two = "m-00001-of-00002.safetensors", "m-00002-of-00002.safetensors"
    split = [gguf_pair("split.count", 2, struct.pack("<H", 2))]
    parts = {"m-00001-of-00002.gguf": make_gguf({}, split), "m-00002-of-00002.gguf": make_gguf(MODEL, split)}

    def index(**placed: str) -> Drop:
        return {"m.safetensors.index.json": json.dumps({"metadata": {"size": 1.5}, "weight_map": placed}).encode()}

    named = {"x.safetensors": first, "e\u0301.safetensors": second}
    cases: list[tuple[Drop, list[str]]] = [
        ({two: second, one: first}, ["tensors"]),
        ({one: first, two: second, "config.json": b"{}", **index(a=one, b=one, c=two)}, ["tensors", "other"]),
        ({**named, **index(a="x.safetensors", b="x.safetensors", c="\xe9.safetensors")}, ["tensors"]),
        ({"m-0-of-2.safetensors": first, "m-1-of-2.safetensors": second}, ["tensors"]),
        (parts, ["tensors"]),
        ({"m.gguf": GGUF, "m.safetensors": WHOLE, "__init__.py": b""}, ["empty", "tensors"]),
        ({two: second}, ["part.missing"]),
        ({one: first, two: second[:-1]}, ["fault.cut", "part.missing"]),
        ({one: first, "m.safetensors": WHOLE}, ["part.missing"]),
        (index(a=one, b=one, c=two), ["part.missing"]),
        ({"m-00002-of-00002.gguf": parts["m-00002-of-00002.gguf"]}, ["part.missing"]),
        ({"m.gguf": parts["m-00002-of-00002.gguf"]}, ["part.renamed"]),
        ({one: first, two: second, **index(a=one, b=two, c=two)}, ["part.misfit"]),
        ({one: first, two: second, **index(a=one, b=one, c=two, d=two)}, ["part.misfit"]),
        ({one: first, two: WHOLE}, ["part.misfit"]),
        (index(a="../m.safetensors"), ["fault.damaged"]),
        (named, ["several"]),
        ({"model.safetensors": WHOLE, "model.fp16.safetensors": first}, ["tensors"]),
        ({"m.safetensors": make_safetensors({})}, ["bare"]),
    ]
    answers = compare(tmp_path, [files for files, _ in cases])
    assert [name_notes(found) for found in answers] == [notes for _, notes in cases]
    assert {found["root"] for found in answers[:6]} == {judge(tmp_path, {"m.safetensors": WHOLE})[1]}
    assert f"{one}. Only the files' digests" in answers[6]["notes"][0][1]


def test_a_file_is_known_by_its_bytes_whatever_it_is_called(tmp_path: Path) -> None:
    answers = drop([{"download": WHOLE}, {"m.safetensors": GGUF}])
    root = judge(tmp_path, {"m.safetensors": WHOLE})[1]
    assert [(one["format"], one["root"]) for one in answers] == [("safetensors", root), ("gguf", root)]


def test_what_is_no_model_is_told_for_what_it_is() -> None:
    """K6: and a pointer leads to the file that it stands for."""
    digest, packed = sha256(WHOLE).hexdigest(), io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        archive.addfile(tarfile.TarInfo("m.safetensors"))
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{digest}\nsize 100000000000\n"
    cases = [
        ("m.safetensors", pointer.encode(), "pointer"),
        ("m.safetensors", pointer.replace("\n", "\r\n").encode("utf-8-sig"), "pointer"),
        ("m.gguf", f"/annex/objects/SHA256E-s100000000000--{digest}.gguf\n".encode(), "pointer"),
        ("m.gguf", b"../.git/annex/objects/MD5E-s5--00.gguf", "pointer.blind"),
        ("m.safetensors", b"<!-- saved -->\n<!DOCTYPE html><title>Sign in</title>", "page"),
        ("m.safetensors.html", "<html>".encode("utf-16"), "page"),
        ("m.gguf", b'<?xml version="1.0"?><Error><Code>AccessDenied</Code></Error>', "page"),
        ("m.gguf", b"Entry not found", "page"),
        ("m.gguf", b'{"error": "Invalid token"}', "page"),
        ("m.gguf", b"", "empty"),
        ("m.zip", make_npz(MODEL), "archive"),
        ("m.tgz", gzip.compress(WHOLE), "archive"),
        ("m", packed.getvalue(), "archive"),
        ("m.safetensors", WHOLE[:20], "fault.cut"),
        ("m.safetensors", WHOLE[:-1], "fault.cut"),
        ("m.gguf", GGUF[:50], "fault.cut"),
        ("m.gguf", GGUF[:-1], "fault.cut"),
        ("m.pt", torch_zip_of(MODEL), "other"),
        ("m.onnx", onnx_of(MODEL), "other"),
        ("comments", b"<!-- --> " * 450 + b"x", "other"),
    ]
    for (name, data, note), found in zip(cases, drop([{name: data} for name, data, _ in cases]), strict=True):
        assert (name_notes(found), found["root"]) == ([note], None), data
        assert name in found["notes"][0][1]
        assert [one["sha256"] for one in found["files"]] == [sha256(data).hexdigest()]
        pointed = {"bytes": 10**11, "sha256": digest, "isLfs": b"git-lfs" in data}
        assert found["files"][0].get("pointed") == (pointed if note == "pointer" else None)


def test_a_file_that_goes_away_gives_no_digest_and_no_root(tmp_path: Path) -> None:
    paths = [tmp_path / f"m-{number}-of-2.safetensors" for number in (1, 2)]
    for path, name in zip(paths, "ab", strict=True):
        path.write_bytes(make_safetensors({name: MODEL[name]}))
    (found,) = ask("files", [{"do": "measure", "paths": list(map(str, paths)), "gone": [str(paths[1]), 1]}])
    assert (name_notes(found), found["root"]) == (["fault.unreadable"], None)
    assert [(one["blake3"] is None, one["sha256"] is None) for one in found["files"]] == [(False, False), (True, True)]


def test_placeholders_shards_and_unfinished_downloads_have_no_root(tmp_path: Path) -> None:
    """K20."""
    half = {"layers.0.attention.wq.weight": make_given("F32", (2, 4)), "norm.weight": make_given("F32", (4,))}
    drops: list[Drop] = [
        {"model.safetensors": make_safetensors({**MODEL, "fc.weight": Given("F32", (0,), b"")})},
        {"model.safetensors": make_safetensors({"_flat_param": make_given("F32", (8,))})},
        {"model.safetensors": make_safetensors(MODEL, {"DCP_SHARDING_INFO": "{}"})},
        {"consolidated.00.safetensors": make_safetensors(half)},
        {"model0-mp8.safetensors": WHOLE},
        {"model.safetensors.crdownload": WHOLE},
        {"model.safetensors": WHOLE, "model.safetensors.aria2": b"control"},
    ]
    for found in compare(tmp_path, drops):
        assert (found["root"], name_notes(found)[0]) == (None, "fault.partial")
