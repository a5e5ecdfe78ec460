"""Every parameter that names a model or dataset takes any location (specs/reference/publishing.md)."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from hashlib import sha256
from importlib import import_module
from pathlib import Path

import pytest
import typer

from glasslog_artifacts.files.locations import resolve
from glasslog_artifacts.weights.model_digests import measure
from glasslog_cli.command_dispatch import build_app
from glasslog_cli.options import DATASET_LOCATION_HELP, LOCATION_HELP
from support.command_line import run_cli
from support.fingerprint_models import make_model, save
from support.hub_server import Hub, serve_hub
from surface.commands import _walk

MODEL_OR_DATASET = re.compile(r"weights|model|adapter|tokenizer|suspect|data ?set|^data$|sample", re.IGNORECASE)
NOT_LOCATIONS = {
    "a name, key or choice": {
        "main",
        "name",
        "operation",
        "format",
        "weights: attest model",
        "base_model_relation",
        "base_publisher",
        "model: watermark measure",
        "scope: node token add",
    },
    "a date or a list of names": {"suspect_since", "reference_since", "suspects"},
    "declared facts": {"license", "description", "data_source", "data_license", "source", "kind", "publish", "version"},
    "facts whose help names the model or dataset": {"architecture", "consent", "language", "size"},
    "a local description or journal": {"croissant", "run: attest model", "path: attest import"},
    "one record's local files": {"record: verify"},
    "a demand on a verified model": {"publisher", "pinned_by", "require", "log"},
    "glasslog's own files": {
        "allowlist",
        "proof",
        "statement",
        "index",
        "from_index",
        "secret",
        "case",
        "plan",
        "model: attest import",
        "table",
        "question",
        "questions",
        "answers",
    },
    "a reference to an attestation or a root": {"root", "dataset", "derived_from", "parent", "rights", "between"},
    "one of the author's logged entries": {"release: withdraw", "superseded_by: withdraw"},
}
"""Parameters that mention a model or dataset without being one, as ``NAME`` or ``NAME: COMMAND``."""


def test_every_model_or_dataset_parameter_is_declared_as_a_location() -> None:
    exempt, forgotten, declared = set[str]().union(*NOT_LOCATIONS.values()), list[str](), 0
    for words, command in _walk(typer.main.get_command(build_app()), ()):
        for parameter in command.params:
            label, about = f"{parameter.name}: {' '.join(words)}", parameter.help or ""
            kind = str(parameter.type_descriptor.annotation)
            if about.endswith((LOCATION_HELP, DATASET_LOCATION_HELP)):
                assert "Path" not in kind, label  # it would collapse the slashes of a URL
                declared += 1
            elif re.search("Path|str", kind) and not parameter.name.startswith("member_"):  # these are references
                is_suspicious = MODEL_OR_DATASET.search(parameter.name) or MODEL_OR_DATASET.search(about)
                forgotten += [label] if is_suspicious and exempt.isdisjoint({parameter.name, label}) else []
    assert declared
    assert not forgotten, "\n".join(forgotten)


@pytest.fixture
def hub(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Hub]:
    monkeypatch.chdir(tmp_path)
    yield from serve_hub(tmp_path / "cache")


@pytest.fixture(params=["hub", "snapshot", "object store"])
def stored(request: pytest.FixtureRequest, hub: Hub) -> Iterator[dict[str, str]]:
    """Write the folders ``model`` and ``data``, and return where copies of them are stored."""
    for name in ("model", "data"):
        Path(name).mkdir()
    save(Path("model/model.safetensors"), make_model(1))
    Path("model/config.json").write_text("{}")
    for name, word in {"rows.jsonl": "word", "other.jsonl": "term"}.items():
        Path("data", name).write_text(json.dumps({"text": " ".join(f"{word}{n}" for n in range(200))}))
    hub.push("lab/model", Path("model"))
    hub.push("datasets/lab/data", Path("data"))
    urls = {"model": "hf://lab/model", "data": "hf://datasets/lab/data"}
    memory = import_module("fsspec").filesystem("memory")
    memory.pipe({f"/{path}": path.read_bytes() for name in urls for path in Path(name).iterdir()})
    yield {
        name: {"hub": url, "snapshot": str(resolve(url).path), "object store": f"memory://{name}"}[request.param]
        for name, url in urls.items()
    }
    memory.store.clear()


def output(command: str, status: int = 0) -> str:
    found, out, err = run_cli(*command.split())
    assert found == status, err
    return err if status else out


@pytest.mark.extended
def test_commands_give_the_same_output_from_every_location(stored: dict[str, str]) -> None:
    output("attest dataset data --source synthetic --plain --overlap --one-in 1 -o data.json")
    [index] = Path().glob("data.records.overlap*")
    output("attest export oms model --new-key key -o model.sig")
    evaluation = "attest evaluation --metric loss --value 1 --dataset data.json --harness harness"
    evaluation += " --assurance-level self-reported"
    for command in (
        "attest fingerprint {model} --name m",
        f"{evaluation} --subject {{model}}/config.json",
        "attest import model.sig --key key.pub --folder {model}",
        f"dataset overlap count {{data}} --index {index} --json",
        "dataset prove data.records {data}/rows.jsonl --as json --json",
        "verify record.proof {data}/rows.jsonl --as json --statement data.json --json",
    ):
        assert output(command.format(**stored)) == output(command.format(model="model", data="data"))
    [subject] = json.loads(output(f"{evaluation} --subject {stored['model']}"))["subject"]
    assert list(subject["digest"].values()) == [(measure("model").content_root or b"").hex()]
    assert output(f"{evaluation} --subject {stored['data']}", status=2).startswith("ATTEST-02")


def test_signature_made_at_a_location_covers_the_local_folder(stored: dict[str, str]) -> None:
    output(f"attest export oms {stored['model']} --new-key key --shards 100000 -o model.sig")
    output("attest import model.sig --key key.pub --folder model")
    assert "IMPORT-13" in output(f"attest import model.sig --key key.pub --folder {stored['data']}", status=2)
    config = Path("model/config.json").read_bytes()
    pointer = f"version https://git-lfs.github.com/spec/v1\noid sha256:{sha256(config).hexdigest()}\nsize 2\n"
    Path("pointer").write_text(pointer)
    output(f"attest import pointer --folder {stored['model']}")
    assert "IMPORT-13" in output(f"attest import pointer --folder {stored['data']}", status=2)
