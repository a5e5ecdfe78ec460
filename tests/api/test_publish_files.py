"""Which files `publish` releases, and what it says about them (specs/reference/publishing.md). No node is needed."""

from __future__ import annotations

import json
import shlex
import sys
from pathlib import Path
from typing import Any

import pytest

import glasslog
from glasslog_cli.__main__ import main
from glasslog_host.errors import OperatingError
from support.command_line import run_cli
from support.fingerprint_models import make_model, save
from support.published_models import SHARDS, make_tensors, save_model, write_files
from support.weights_files import make_gguf, make_safetensors, onnx_of

MODEL = {*SHARDS, "model.safetensors.index.json", "config.json", "chat_template.jinja"}


@pytest.fixture(autouse=True)
def _work_in(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))


@pytest.fixture
def folder():
    return save_model(Path("model"), "files")


def preview(model: Path | str, **options: Any) -> glasslog.Publication:
    defaults = {"name": "m@1", "license": "MIT", "run": False, "fingerprint": False, "dry_run": True}
    return glasslog.publish(model, **(defaults | options))


def refuse(model: Path | str, **options: Any) -> OperatingError:
    with pytest.raises(OperatingError) as caught:
        preview(model, **options)
    return caught.value


def weights(seed: str, count: int = 4) -> bytes:
    return make_safetensors(dict(list(make_tensors(seed).items())[:count]))


def test_the_number_and_size_of_the_files_are_reported(folder):
    done = run_cli("publish", folder, "--name", "m@1", "--license", "MIT", "--no-fingerprint", "--dry-run", "--json")
    size = sum(path.stat().st_size for path in folder.iterdir())
    assert f"The release has 5 files, {size / 1000:.1f} kB." in done.stderr
    assert [done.json[key] for key in ("size", "unintended", "left_out", "warnings")] == [size, [], [], []]


def test_unintended_files_stay_with_a_warning_unless_the_release_is_copied(folder):
    kinds = {
        ".env": "secret",
        "keys/id_ed25519": "secret",
        "checkpoint-5/trainer_state.json": "checkpoint",
        "trainer_state.json": "training-state",
        "runs/a/events.out.tfevents.1": "training-state",
        ".DS_Store": "temporary",
        "config.json~": "temporary",
        "__pycache__/a.pyc": "temporary",
        "notes.txt": "gitignored",
        "docs/draft.md": "gitignored",
    }
    wanted = {"README.md": "", "docs/.gitignore": "draft.md\n!notes.txt", "docs/notes.txt": "", ".env.example": ""}
    write_files(folder, dict.fromkeys(kinds, "x") | wanted | {".gitignore": "notes.txt\n!\n"})
    kept = preview(folder, exclude=["!.env", "!keys/id_ed25519"])
    assert {file.name: file.kind for file in kept.unintended} == {
        name: kind for name, kind in kinds.items() if kind != "secret"
    }
    assert set(kept.files) == {*MODEL, *kinds, *wanted}
    assert [warning.code for warning in kept.warnings] == ["unintended-files"]
    assert any("'checkpoint-5/' (training checkpoints)" in note for note in kept.notes)
    copied = preview(folder, to="copy")
    assert (set(copied.files), set(copied.left_out), copied.warnings) == ({*MODEL, *wanted}, set(kinds), ())
    assert not Path("copy").exists()
    assert "trainer_state.json" in preview(folder, to="copy", exclude="!/trainer_state.json").files


def test_weights_and_configuration_that_git_ignores_are_still_copied(folder):
    write_files(folder, {".gitignore": "*.safetensors\n*.json\n", "scratch.json": "{}"})
    copied = preview(folder, to="copy")
    assert (set(copied.files), copied.left_out) == (MODEL, ("scratch.json",))
    assert "ignored by .gitignore" in copied.warnings[0].fact


def test_the_only_weights_are_never_left_out():
    write_files(Path("out"), {f"checkpoint-{step}/model.safetensors": weights(str(step)) for step in (9, 10)})
    assert "give out/checkpoint-10 as the model" in refuse("out", to="copy").next_step
    assert preview("out").main == "checkpoint-10/model.safetensors"


@pytest.mark.parametrize(("position", "is_released"), [(0, False), (1, True)], ids=["drop", "keep"])
def test_a_possible_secret_stops_a_publication_until_a_pattern_decides(folder, position, is_released):
    secrets = {".env", ".ssh/config", "my keys/a[1].key"}
    write_files(folder, dict.fromkeys(secrets, "x"))
    command = ["publish", folder, "--name", "m@1", "--license", "MIT", "--no-fingerprint", "--dry-run", "--json"]
    refused = run_cli(*command, "--yes")
    assert (refused.returncode, refused.json["code"]) == (2, "GATE-05")
    options = shlex.split(refused.json["next"].split("; ")[position].partition(" with ")[2])
    assert set(run_cli(*command, *options).json["files"]) == MODEL | (secrets if is_released else set())


@pytest.mark.parametrize(("typed", "is_published"), [("what\n\n", False), ("y\n", True)])
def test_a_terminal_is_asked_about_a_warning(
    folder, shared_network, test_label, monkeypatch, capsys, typed, is_published
):
    pty = pytest.importorskip("pty")
    write_files(folder, {"README.md": f"---\nlicense: gpl-3.0\n---\n{test_label}"})
    node = str(shared_network.labs[0].config_path)
    command = ["publish", str(folder), "--name", f"{test_label}@1", "--license", "MIT", "--no-fingerprint"]
    keyboard, terminal = pty.openpty()
    with open(keyboard, "w") as typing, open(terminal) as stdin:  # noqa: PTH123  these are descriptors
        typing.write(typed)
        typing.flush()
        monkeypatch.setattr(sys, "stdin", stdin)
        monkeypatch.setattr(sys, "argv", ["glasslog", *command, "--node", node])
        with pytest.raises(SystemExit):
            main()
    said = capsys.readouterr().err
    assert ("Publish despite" in said, "PUBLISH-09" in said) == (True, not is_published)
    assert (folder / "glasslog.proof").exists() == is_published


def test_patterns_of_the_project_and_of_the_call_add_up(folder):
    write_files(folder, {"a.log": "x", "logs/b.log": "x", "keep.log": "x", "data/x.csv": "x"})
    Path("glasslog.toml").write_text('[model]\nexclude = ["*.log", "*.absent"]\n')
    publication = preview(folder, exclude=["data/", "!keep.log"])
    assert set(publication.files) == {*MODEL, "keep.log"}
    assert publication.left_out == ("a.log", "data/x.csv", "logs/b.log")
    assert [note for note in publication.notes if "matches no file" in note] == [
        "The exclude pattern '*.absent' matches no file in model."
    ]
    assert any("model itself will not verify" in note and "--to" in note for note in publication.notes)
    Path("glasslog.toml").write_text("[model]\nexclude = [1]\n")
    assert refuse(folder).code == "PUBLISH-02"


@pytest.mark.parametrize(
    ("pattern", "fact"),
    [("!", "is not a pattern"), ("*", "every file"), (SHARDS[1], f"needs '{SHARDS[1]}', which is left out")],
)
def test_a_bad_pattern_is_refused_with_its_cause(folder, pattern, fact):
    assert fact in refuse(folder, exclude=pattern).fact


def test_excluded_files_reach_neither_the_fingerprint_nor_the_lineage():
    folder = Path("model")
    folder.mkdir()
    save(folder / "model.safetensors", make_model(1))
    before = preview(folder, fingerprint=True)
    adapter = json.dumps({"base_model_name_or_path": "/absent"})
    write_files(folder, {"old/model.safetensors": b"damaged", "adapter_config.json": adapter})
    (folder / "latest").symlink_to("old")
    after = preview(folder, fingerprint=True, exclude=["old/", "latest", "adapter_config.json"])
    assert "fingerprint" in [attestation.kind for attestation in after.attestations]
    assert after.attestations == before.attestations


@pytest.mark.parametrize(
    ("config", "name", "fact"),
    [
        ({"transformers_weights": ".hg/w.safetensors"}, ".hg/w.safetensors", "never verified"),
        ({"vocab_file": ".HG. \\vocab.txt"}, ".hg/vocab.txt", "never verified"),  # Windows opens these three too
        ({"vocab_file": ".hg::$INDEX_ALLOCATION/vocab.txt"}, ".hg/vocab.txt", "never verified"),
        ({"vocab_file": "HG~1/vocab.txt"}, ".hg/vocab.txt", "never verified"),
        ({"transformers_weights": "old/w.safetensors"}, "old/w.safetensors", "left out of the release"),
        ({"auto_map": {"AutoModel": "old.Model"}}, "old.py", "left out of the release"),
    ],
)
def test_a_pointer_to_a_file_that_is_not_released_is_refused(folder, config, name, fact):
    write_files(folder, {"config.json": json.dumps(config), name: weights("other")})
    error = refuse(folder, exclude="old*")
    assert (error.code, fact in error.fact) == ("PUBLISH-01", True)


def test_a_pointer_that_leaves_the_release_is_noted(folder):
    write_files(folder, {"config.json": json.dumps({"auto_map": {"AutoModel": "acme/code--modeling.Model"}})})
    assert any("acme/code" in note for note in preview(folder).notes)


def test_the_recorders_files_are_never_released(folder):
    write_files(folder, {"glasslog-records/run.journal": "x"})
    assert "private file" in refuse(folder).fact
    assert "private file" in refuse(folder, to="copy", exclude="!glasslog-records/").fact
    assert set(preview(folder, to="copy").files) == MODEL


@pytest.mark.parametrize(
    ("files", "chosen"),
    [
        (
            {
                "a-Q4.gguf": make_gguf(dict(list(make_tensors("a").items())[:2])),
                "b-F32.gguf": make_gguf(dict(list(make_tensors("b").items())[:3])),
                "sub/c.gguf": make_gguf(make_tensors("c")),
            },
            "b-F32.gguf",
        ),
        ({"model.safetensors": weights("a", 1), "onnx/model.onnx": onnx_of(make_tensors("b"))}, "model.safetensors"),
        ({"model.safetensors": weights("a"), "checkpoint-2/model.safetensors": weights("b")}, "model.safetensors"),
    ],
    ids=["gguf", "onnx", "trainer"],
)
def test_several_models_are_published_as_with_main(files, chosen):
    write_files(Path("model"), files)
    publication = preview("model")
    assert publication.main == chosen
    assert any(f"main weights file is '{chosen}'" in note for note in publication.notes)
    assert publication.attestations == preview("model", main=chosen).attestations


@pytest.mark.parametrize("name", ["m@1 ", "m@1\r", "m@ 1", " m@1", "m @1", "a\nb@1", "m@1\u00a0", "\ufeffm@1"])
def test_white_space_and_control_characters_in_a_name_are_refused(folder, name):
    error = refuse(folder, name=name)
    assert error.code == "PUBLISH-01"
    assert "white space" in error.fact or "control character" in error.fact


@pytest.mark.parametrize(
    ("metadata", "licence", "differs"),
    [
        ("license: cc-by-nc-4.0", "MIT", True),
        ("license: llama3", "Apache-2.0", True),
        ("license: mit", "LicenseRef-Own", True),
        ("license: other\nlicense_name: own", "MIT", True),
        ("license: other\nlicense_name: mit", "MIT", True),
        ("license: other\nlicense_name: mit", "LicenseRef-Own", False),
        ("license: odbl", "ODbL-1.0", False),
        ("license: gpl-3.0", "GPL-3.0-or-later", False),
        ("license: openrail++", "openrail++", False),
        ("license: apache-2.0", "MIT OR Apache-2.0", False),
        ("license:\n- mit\n- gpl-3.0", "GPL-3.0-only", False),
        ("license: llama3", "LicenseRef-Llama-3-Community", False),
        ("license: bsd", "BSD-3-Clause", False),
        ("license: [", "MIT", False),
    ],
)
def test_a_licence_that_contradicts_the_model_card_gets_a_warning(folder, metadata, licence, differs):
    write_files(folder, {"README.md": f"---\n{metadata}\n---\n# Model\n"})
    assert [warning.code for warning in preview(folder, license=licence).warnings] == ["license-differs"] * differs


@pytest.mark.parametrize(
    ("added", "exclude", "fact"),
    [
        ({}, "model*", "but no weights"),
        ({}, "config.json", "but no config.json"),
        ({}, "*.index.json", "but no model.safetensors.index.json"),
        ({"tokenizer_config.json": "{}"}, None, "no tokenizer.json"),
        ({"tokenizer.json.part": "{"}, None, "did not finish"),
        ({".cache/huggingface/download/a.incomplete": ""}, None, "did not finish"),
    ],
)
def test_an_incomplete_folder_gets_a_warning(folder, added, exclude, fact):
    write_files(folder, added)
    [warning] = [each for each in preview(folder, exclude=exclude).warnings if each.code == "incomplete-folder"]
    assert fact in warning.fact


@pytest.mark.parametrize(
    ("below", "listed", "is_warned"),
    [
        ("", [*MODEL, ".gitattributes"], False),
        ("", [*MODEL, "README.md"], True),
        ("", None, True),
        ("part", ["README.md", *(f"part/{name}" for name in MODEL)], False),
        ("part", ["part/README.md", *(f"part/{name}" for name in MODEL)], True),
    ],
)
def test_a_snapshot_gets_a_warning_unless_the_cache_lists_it_as_complete(below, listed, is_warned):
    repository, commit = Path("hub/models--org--model"), "c" * 40
    snapshot = save_model(repository / "snapshots" / commit / below, "files")
    if listed is not None:
        listing = {"format_version": 1, "files": {name: {"size": 1, "blob_id": commit} for name in listed}}
        write_files(repository, {f"trees/{commit}.json": json.dumps(listing)})
    warnings = preview(snapshot).warnings
    assert [warning.code for warning in warnings] == ["incomplete-folder"] * is_warned
    assert all(f"hf://org/model@{commit}/{below}".rstrip("/") in warning.next_step.split() for warning in warnings)


def test_links_out_of_the_folder_are_followed_only_on_request(folder):
    Path("links").mkdir()
    for path in folder.iterdir():
        Path("links", path.name).symlink_to(path.absolute())
    assert "`follow_links=True`" in refuse("links").next_step
    followed, plain = preview("links", follow_links=True, fingerprint=True), preview(folder, fingerprint=True)
    assert (followed.attestations, followed.size) == (plain.attestations, plain.size)
