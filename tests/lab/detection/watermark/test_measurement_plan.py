"""A plan's folder is read as people save it, or refused with file and line; its statement fixes all that is used."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest

from glasslog.encoding.statement import to_json
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import TENSORS, Commitment
from glasslog.predicates.model import Model
from glasslog.predicates.watermark import WatermarkPlan
from glasslog_host.errors import OperatingError
from glasslog_lab.detection.watermark.measurement_plan import (
    Choice,
    attest_plan,
    choose_owner_weighting,
    list_differences,
    read_plan,
)
from glasslog_lab.detection.watermark.plan_settings import Settings, SuspectList
from glasslog_lab.sealing.vault import Vault
from support.command_line import run_command

TOKENIZER = json.dumps({"version": "1.0", "model": {"type": "WordLevel", "vocab": {"a": 0}}})
TWO = ["Grüße aus Köln", "It rained, \u2028 all day"]
LINES = "".join(json.dumps({"text": one, "id": 3}, ensure_ascii=False) + "\n" for one in TWO)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    plan = tmp_path / "plan"
    plan.mkdir()
    (plan / "texts.jsonl").write_text(LINES, encoding="utf-8")
    (plan / "tokenizer.json").write_text(TOKENIZER)
    return plan


def refuse(folder: Path, code: str = "COINS-10") -> str:
    with pytest.raises(OperatingError) as caught:
        read_plan(folder)
    assert caught.value.code == code
    return str(caught.value)


def test_plan_is_read_with_the_usual_settings(folder: Path) -> None:
    (folder / "prompts.jsonl").write_text('"Once upon a time"\n')
    (folder / ".DS_Store").write_bytes(b"\0")
    (folder / "README.md").write_text("how it was made")
    plan = read_plan(folder)
    assert (list(plan.texts), list(plan.prompts), list(plan.inputs)) == (TWO, ["Once upon a time"], [])
    assert plan.settings == Settings()
    assert plan.digests["texts.jsonl"] == sha256(LINES.encode()).digest()
    assert sorted(plan.digests) == ["prompts.jsonl", "texts.jsonl", "tokenizer.json"]


def test_what_a_plan_lacks_for_good_is_told(folder: Path) -> None:
    told = [gap.part for gap in read_plan(folder).list_gaps("text")]
    assert told == ["prompts.jsonl", "references"]
    (folder / "prompts.jsonl").write_text('"Once upon a time"\n')
    (folder / "plan.toml").write_text(f'references = ["{"ab" * 32}"]\n')
    assert read_plan(folder).list_gaps("text") == []
    for name in ("texts.jsonl", "prompts.jsonl", "plan.toml"):
        (folder / name).unlink()
    (folder / "inputs.jsonl").write_text('{"input": "x", "candidates": ["a", "b"]}')
    plan = read_plan(folder)
    assert (len(plan.list_gaps("labels")), len(plan.list_gaps("dataset"))) == (0, 1)


@pytest.mark.parametrize(
    "save",
    [
        lambda text: b"\xef\xbb\xbf" + text.encode(),
        lambda text: text.encode("utf-16"),
        lambda text: text.replace("\n", "\r\n").encode(),
        lambda text: text.replace("\n", "\r").encode(),
        lambda text: text.replace("\n", "\n\n").encode(),
        lambda text: text.replace("}\n", "},\n").encode(),
        lambda text: b"[" + text.strip().replace("}\n", "},").encode() + b"]",
        lambda text: json.dumps([json.loads(line) for line in text.strip().split("\n")], indent=4).encode(),
        lambda text: "\n".join(json.dumps(json.loads(line), indent=2) for line in text.strip().split("\n")).encode(),
    ],
)
def test_texts_are_read_as_people_save_them(folder: Path, save: Callable[[str], bytes]) -> None:
    (folder / "texts.jsonl").write_bytes(save(LINES))
    assert list(read_plan(folder).texts) == TWO


@pytest.mark.parametrize(
    ("data", "fact"),
    [
        (b'"one"\nTwo as it is\n', "line 2 is not JSON: it begins with 'Two as it is'"),
        (b'"one"\n{"text": "a", "text": "b"}\n', "line 2 is not JSON: an object has a duplicate field"),
        (b'"one"\n{"Text": "a"}\n', "line 2 has no `text` field; it has 'Text'"),
        (b'\n\n"one"\n  \n17\n', "line 5 is empty or not a string"),
        (b'"one" "two"\n', "line 1 has several values without a comma between them"),
        (b'["one"\n"two"]', "line 1 has several values"),
        (b'["one",\n"two"', "line 2 has an array that is never closed"),
        (b'["one"]\n"two"', "line 2 has extra content after its array"),
        (b'"one"\n"\\ud800"\n', "line 2 has an unpaired surrogate"),
        (b'"one"\n"caf\xe9"\n', "is not UTF-8 in line 2"),
        ('"one"\n'.encode("utf-16-le"), "UTF-16 without a byte order mark"),
        (b'"one"\n"tw', "line 2 is not JSON: unterminated string"),
        (b" \n", "is empty"),
        (b'{"text": ' + b"[" * 100_000, "is nested too deep"),
    ],
)
def test_what_could_be_misread_is_refused_with_its_line(folder: Path, data: bytes, fact: str) -> None:
    (folder / "texts.jsonl").write_bytes(data)
    assert fact in refuse(folder)


@pytest.mark.parametrize("name", ["prompts.jsonl.txt", "Prompts.jsonl", "prompts (1).jsonl", "plan.toml.txt"])
def test_a_renamed_file_is_not_passed_over(folder: Path, name: str) -> None:
    (folder / name).write_text('"Once"\n')
    expected = "plan.toml" if "plan" in name else "prompts.jsonl"
    assert f"has '{name}', which would be ignored: only the name {expected}" in refuse(folder)


def test_labels_have_inputs_with_two_candidates(folder: Path) -> None:
    (folder / "texts.jsonl").unlink()
    (folder / "inputs.jsonl").write_text(
        '{"input": [0.5, 1e-9], "candidates": [3, 8]}\n{"input": "x", "candidates": ["a", "b"]}'
    )
    plan = read_plan(folder)
    assert plan.inputs == (Choice([0.5, 1e-9], ("3", "8")), Choice("x", ("a", "b")))
    assert plan.settings.layers == 1
    for line, fact in (
        ('{"input": "x", "candidates": ["b", "a"]}', "inputs 1 and 2 are the same"),
        ('{"input": "y", "candidates": ["a", "a"]}', "line 2 has the candidate 'a' twice"),
        ('{"input": "y", "candidates": ["a"]}', "line 2 does not have exactly two candidates"),
        ('{"input": "y", "candidates": ["a", 1.5]}', "line 2 has a candidate that is neither"),
        ('{"input": "y"}', "line 2 does not have the form"),
    ):
        (folder / "inputs.jsonl").write_text('{"input": "x", "candidates": ["a", "b"]}\n' + line)
        assert fact in refuse(folder)


def test_a_plan_that_lacks_something_is_refused(folder: Path) -> None:
    (folder / "inputs.jsonl").write_text('{"input": "x", "candidates": ["a", "b"]}')
    assert "contains both inputs.jsonl and texts" in refuse(folder)
    (folder / "inputs.jsonl").unlink()
    (folder / "tokenizer.json").write_text('{"a": 1}')
    assert "is not a Hugging Face tokenizer" in refuse(folder)
    (folder / "tokenizer.json").unlink()
    assert "has no tokenizer.json" in refuse(folder)
    (folder / "texts.jsonl").unlink()
    assert "contains none of texts.jsonl" in refuse(folder)
    with pytest.raises(OperatingError, match="FILE-01"):
        read_plan(folder / "nowhere")


def test_settings_are_read_or_refused(folder: Path, tmp_path: Path) -> None:
    root = sha256(b"base").hexdigest()
    model = Model(name="base", format="safetensors", content_root=Commitment(digest={TENSORS: b"\7" * 32}))
    (tmp_path / "base.json").write_text(to_json(model.statement(Subject("base", {TENSORS: b"\7" * 32}))))
    settings = folder / "plan.toml"
    settings.write_text(
        f'layers = 4\ntemperature = 0.70\nreferences = ["{root.upper()}", "../base.json"]\n'
        f'[suspects]\nlist = "sha256:{root}"\ncount = 3\n'
    )
    plan = read_plan(folder)
    assert plan.settings == replace(Settings(), layers=4, temperature="0.7")
    assert plan.references == (root, "07" * 32)
    assert plan.suspects == SuspectList(bytes.fromhex(root), 3)
    for text, fact in (
        ("layer = 4", "has the unknown setting 'layer'. Next: write layers"),
        ("layers = 9", "layers is 9, but must be an integer from 1 to 8"),
        ("layers = true", "layers is True"),
        ("window = 2", "window is 2, but must be 1"),
        ('temperature = "0,7"', "temperature is '0,7'"),
        ("temperature = nan", "temperature is nan"),
        ("temperature = 0,7", "is not TOML"),
        ('references = "base"', "references is not a list of strings"),
        ('references = ["texts.jsonl"]', "is not a model attestation"),
        ("suspects = 3", "`suspects` needs the digest of a list"),
    ):
        settings.write_text(text)
        assert fact in refuse(folder)

    settings.write_text('references = ["base"]')
    assert "the reference 'base' is neither a content root nor an existing file" in refuse(folder, "FILE-01")


def test_coins_new_names_the_file_that_is_missing(folder: Path, tmp_path: Path) -> None:
    """Before it announces anything, for each announced secret counts as a try."""
    given = {
        "model": "ab" * 32,
        "plan": folder,
        "vault": tmp_path / "vault",
        "policy": tmp_path,
        "output": tmp_path / "key",
    }
    Vault.create(tmp_path / "vault")
    for name, code in (
        ("model", "FILE-01"),
        ("plan", "FILE-01"),
        ("vault", "FILE-01"),
        ("policy", "FILE-01"),
        ("output", "FILE-08"),
    ):
        options = {**given, name: tmp_path / "absent" / "it"}
        words = " ".join(f"--{option} {value}" for option, value in options.items())
        status, printed, said = run_command(f"watermark init --without-institute --node http://127.0.0.1:1 {words}")
        assert (status, printed, said.split(" ")[0]) == (2, "", code)
        assert "absent" in said
    assert not (tmp_path / "vault" / "coins").exists()


def test_the_statement_fixes_what_a_measurement_uses(folder: Path) -> None:
    (folder / "prompts.jsonl").write_text('"Once upon a time"\n')
    root = b"\1" * 32
    stated = WatermarkPlan.read(attest_plan(read_plan(folder), root))
    assert list_differences(read_plan(folder), stated) == []
    (folder / "plan.toml").write_text(
        f'skipped = 4\nreferences = ["{"00" * 32}"]\nsuspects = {{list = "{"00" * 32}", count = 2}}'
    )
    (folder / "prompts.jsonl").unlink()
    with (folder / "texts.jsonl").open("a") as texts:
        texts.write('"chosen later"')
    assert list_differences(read_plan(folder), stated) == [
        "texts.jsonl differs from the attested file",
        "prompts.jsonl is missing",
        "skipped is 4, but 8 in the attested plan",
        "length is None, but 64 in the attested plan",
        "temperature is None, but 1 in the attested plan",
        "the references differ",
        "the list of suspects differs",
    ]


@pytest.mark.parametrize(
    "settings",
    [
        None,
        b"places = 9",
        "places = 9\r\n".encode("utf-16"),
        b'{"places": 9}',
        f'[suspects]\nlist = "{"ab" * 32}"\ncount = 3\n'.encode(),
    ],
    ids=["no-file", "plain", "utf-16", "json", "table"],
)
def test_choosing_the_owner_weighting_changes_no_other_setting(folder: Path, settings: bytes | None) -> None:
    (folder / "plan.toml").unlink(missing_ok=True)
    if settings is not None:
        (folder / "plan.toml").write_bytes(settings)
    before = read_plan(folder)
    assert (before.settings.weighting, before.names_weighting) == ("reference-v1", False)
    choose_owner_weighting(before)
    after = read_plan(folder)
    assert (after.settings, after.suspects) == (replace(before.settings, weighting="owner-v2"), before.suspects)
    assert after.names_weighting
