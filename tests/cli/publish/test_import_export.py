"""The commands: from a document to statements and evidence in a folder, and from statements to other formats."""

from __future__ import annotations

import json
import os
from base64 import b64decode
from concurrent.futures import ThreadPoolExecutor
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
import typer

from glasslog.encoding.statement import Statement, encode_statement, from_json, to_json
from glasslog.predicates.base import statement_id
from glasslog.predicates.import_record import ImportRecord
from glasslog_api.attest.attestation_lookup import read_statements
from glasslog_cli.attest.destination import PUBLISHABLE
from glasslog_cli.attest.export_formats import export
from glasslog_cli.attest.import_formats import import_
from glasslog_cli.output import explain
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.to_attestations import GROUPS
from glasslog_lab.recorder import attestations as recorder
from lab.formats.world import (
    ROOT,
    all_statements,
    change,
    dataset_statement,
    make_folder,
    model_statement,
    run_statement,
    segment_statement,
)
from support.command_line import invoke

app = typer.Typer()
app.command("import")(import_)
app.command("export")(export)


def call(*words: object) -> str:
    result = invoke(*words, app=app, catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result.stdout


@pytest.fixture
def statements(tmp_path: Path) -> Path:
    path = tmp_path / "statements.jsonl"
    path.write_text("".join(to_json(one) + "\n" for one in all_statements()))
    return path


def imported(*words: object) -> list[dict[str, Any]]:
    """What `import --json` prints: one object, its statements with their ids."""
    shown: Any = json.loads(call("import", *words, "--json"))
    found = shown["statements"]
    assert [one["id"] for one in found] == [
        statement_id(from_json(json.dumps(one["statement"]))).hex() for one in found
    ]
    return [one["statement"] for one in found]


def record(statements: list[dict[str, Any]]) -> dict[str, Any]:
    """The last of an import's statements says what was checked, and of which original."""
    found: dict[str, Any] = statements[-1]["predicate"]
    return found


def test_folder_is_signed_with_a_new_key_and_imported(tmp_path: Path) -> None:
    folder, bundle = make_folder(tmp_path / "model"), tmp_path / "model.sig"
    call("export", "oms", folder, "--new-key", tmp_path / "k", "-o", bundle)
    words = (bundle, "--key", tmp_path / "k.pub", "--folder", folder)
    found = record(imported(*words, "--evidence", tmp_path / "kept"))
    assert (found["format"], found["verdict"]) == ("oms", "rehashed")
    digest = sha256(bundle.read_bytes()).hexdigest()
    assert found["evidence"][0]["digest"]["sha256"] == digest
    assert (tmp_path / "kept" / digest).read_bytes() == bundle.read_bytes()
    result = invoke("import", str(bundle), app=app, catch_exceptions=False)
    assert result.stderr.startswith("oms: declared, unverified\n")
    assert "not checked: the signature" in result.stderr
    assert from_json(result.stdout)["predicateType"] == ImportRecord.type_uri()


def test_show_public_writes_nothing(tmp_path: Path) -> None:
    (tmp_path / "README.md").write_text("---\nlicense: mit\n---\n")
    shown = call("import", tmp_path / "README.md", "--dry-run", "--author", "lab", "--evidence", tmp_path / "kept")
    assert "an attestation, public in full" in shown
    assert not (tmp_path / "kept").exists()


@pytest.mark.parametrize("form", ["cyclonedx", "spdx", "card", "croissant", "slsa"])
def test_statements_go_out_and_come_back(statements: Path, tmp_path: Path, form: str) -> None:
    call("export", form, statements, "-o", tmp_path / "out")
    name = {"card": "card", "slsa": "slsa"}.get(form, form)
    assert record(imported(tmp_path / "out", "--as", name))["verdict"] == "declared"
    assert call("export", form, statements, "--created", "2026-01-01T00:00:00Z")


def test_provenance_of_a_run_names_no_weights_of_another(tmp_path: Path) -> None:
    other, path = sha256(b"other").digest(), tmp_path / "s.jsonl"
    model = change(to_json(model_statement()).encode(), "predicate.recorded", ...).decode()

    def export_run(*segments: Statement) -> str:
        path.write_text("\n".join([model, *map(to_json, (run_statement(), *segments))]))
        return call("export", "slsa", path)

    assert ROOT.hex() in export_run(segment_statement())
    with pytest.raises(OperatingError, match=f"EXPORT-06 .*{ROOT.hex()}.* ended at {other.hex()}"):
        export_run(segment_statement(other))
    with pytest.raises(OperatingError, match=r"EXPORT-06 .* has no attested final weights"):
        export_run()


def test_statement_is_signed_as_dsse(statements: Path, tmp_path: Path) -> None:
    call("export", "slsa", statements, "-o", tmp_path / "s.json")
    call("export", "dsse", tmp_path / "s.json", "--new-key", tmp_path / "k", "-o", tmp_path / "e.json")
    listed = ("--publish", "hyperparameters", "--publish", "environment")
    entered, last = imported(tmp_path / "e.json", "--key", tmp_path / "k.pub", *listed)
    assert entered == json.loads((tmp_path / "s.json").read_bytes())
    assert record([last])["verdict"] == "signed"


def test_one_statement_of_several_is_named_by_its_place(statements: Path, tmp_path: Path) -> None:
    call("export", "dsse", f"{statements}/1", "--new-key", tmp_path / "k", "-o", tmp_path / "e.json")
    payload = b64decode(json.loads((tmp_path / "e.json").read_text())["payload"])
    assert from_json(payload) == dataset_statement()
    refused("ATTEST-05", "export", "dsse", f"{statements}/99", "--key", tmp_path / "k")


def test_measured_model_is_filled_by_its_bill_and_every_statement_has_its_id(statements: Path, tmp_path: Path) -> None:
    call("export", "cyclonedx", statements, "-o", tmp_path / "bom.json")
    (tmp_path / "m.json").write_text(to_json(model_statement()))
    found = imported(tmp_path / "bom.json", "--model", tmp_path / "m.json")
    kinds = [one["predicateType"].rsplit(":", 2)[-2] for one in found[:3]]
    assert kinds == ["dataset", "evaluation", "model"]
    refused("IMPORT-16", "import", tmp_path / "bom.json", "--model", statements)
    (tmp_path / "r.json").write_text(to_json(run_statement()))
    refused("IMPORT-16", "import", tmp_path / "bom.json", "--model", tmp_path / "r.json")


def test_files_are_compared_and_what_is_not_here_is_said(statements: Path, tmp_path: Path) -> None:
    call("export", "croissant", statements, "-o", tmp_path / "c.json")
    (tmp_path / "a.csv").write_bytes(b"1,2\n")
    said = record(imported(tmp_path / "c.json", "--folder", tmp_path))["unchecked"]
    assert said[-1].startswith("1 file not here")
    (tmp_path / "a.csv").write_bytes(b"1,3\n")
    refused("IMPORT-13", "import", tmp_path / "c.json", "--folder", tmp_path)


def test_stranger_s_text_does_not_reach_the_terminal_as_it_is(tmp_path: Path) -> None:
    (tmp_path / "c.json").write_text(
        json.dumps(
            {
                "@context": {},
                "@type": "sc:Dataset",
                "name": "d",
                "distribution": [{"@type": "FileObject", "@id": "x", "sha256": "\x1b[2J"}],
            }
        )
    )
    result = invoke("import", str(tmp_path / "c.json"), app=app, catch_exceptions=False)
    assert r"\x1b[2J" in result.stderr
    assert "\x1b" not in result.output


def test_statements_are_read_as_they_are_written(tmp_path: Path) -> None:
    one, two = to_json(model_statement()), to_json(dataset_statement())
    for name, text in {
        "one.json": json.dumps(json.loads(one), indent=2),
        "list.json": f"[{one},\n{two}]\n",
        "lines.jsonl": f"{one}\n\n{two}\n",
    }.items():
        (tmp_path / name).write_text(text)
        found = read_statements(tmp_path / name)
        assert found == [model_statement(), dataset_statement()][: len(found)]
        assert len(found) == (1 if name == "one.json" else 2)
    for data in (
        encode_statement(model_statement()) + encode_statement(dataset_statement()),
        f"{one}\n{two}\n".encode("utf-8-sig"),
        f"[{one},\r\n{two}]".encode("utf-16"),  # as Windows PowerShell redirects what is printed
    ):
        (tmp_path / "saved").write_bytes(data)
        assert read_statements(tmp_path / "saved") == [model_statement(), dataset_statement()]
    for text in ("", "[{}]", "[1]", "{}", f"{one}\n{{", "[[["):
        (tmp_path / "x").write_text(text)
        with pytest.raises(OperatingError) as caught:
            read_statements(tmp_path / "x")
        assert caught.value.code in {"EXPORT-01", "IMPORT-02"}


def test_documents_and_statements_come_through_a_pipe(tmp_path: Path) -> None:
    statement, pipe = to_json(model_statement()), tmp_path / "pipe"
    os.mkfifo(pipe)

    def call_with(content: str, *words: object) -> str:
        with ThreadPoolExecutor() as pool:
            pool.submit(pipe.write_text, content)
            return call(*words)

    bill = call_with(statement, "export", "cyclonedx", pipe)
    assert json.loads(bill)["metadata"]["component"]["name"] == "tiny"
    shown = call_with(bill, "import", pipe, "--json")
    assert json.loads(shown)["statements"][-1]["statement"]["predicate"]["format"] == "cyclonedx"


def refused(code: str, *words: object) -> None:
    with pytest.raises((OperatingError, OSError)) as caught:
        call(*words)
    assert (explained := explain(caught.value)) is not None
    assert explained[0][0].startswith(f"{code} ")
    assert len(explained[0]) == 1


def test_mistakes_are_one_line(statements: Path, tmp_path: Path) -> None:
    folder = make_folder(tmp_path / "model")
    run_only = tmp_path / "run.json"
    run_only.write_text(to_json(run_statement()))
    (tmp_path / "junk.json").write_text("{}")
    (tmp_path / "key").write_text("no key")
    refused("EXPORT-01", "export", "docx", statements)
    refused("EXPORT-01", "export", "croissant", run_only)
    refused("EXPORT-03", "export", "slsa", run_only)
    refused("EXPORT-01", "export", "spdx", tmp_path / "junk.json")
    refused("EXPORT-03", "export", "cyclonedx", statements, "--version", "1.2")
    refused("EXPORT-04", "export", "oms", folder)
    refused("EXPORT-04", "export", "oms", folder, "--key", tmp_path / "key")
    refused("FILE-01", "export", "oms", folder, "--key", tmp_path / "absent")
    refused("FILE-01", "export", "oms", tmp_path / "absent", "--new-key", tmp_path / "k0")
    refused("FILE-10", "export", "oms", folder, "--new-key", tmp_path / "k0")
    refused("EXPORT-03", "export", "oms", folder, "--new-key", tmp_path / "k1", "--digest", "md5")
    refused("EXPORT-03", "export", "oms", folder, "--new-key", tmp_path / "k2", "--shards", "0")
    refused("IMPORT-11", "export", "oms", folder, "--new-key", tmp_path / "k3", "--ignore", "../x")
    refused("EXPORT-01", "export", "dsse", statements, "--new-key", tmp_path / "k4")
    refused("EXPORT-03", "export", "spdx", statements, "--created", "yesterday")
    refused("EXPORT-03", "export", "slsa", statements, "--builder", "me")
    refused("FILE-08", "export", "spdx", statements, "-o", tmp_path / "absent" / "x")
    refused("IMPORT-04", "import", tmp_path / "junk.json")
    refused("IMPORT-09", "import", tmp_path / "junk.json", "--key", tmp_path / "key")
    refused("IMPORT-10", "import", tmp_path / "junk.json", "--root", tmp_path / "key")
    refused("FILE-01", "import", tmp_path / "absent")


def test_what_fits_no_statement_is_said(tmp_path: Path) -> None:
    (tmp_path / "m.json").write_text(to_json(model_statement()))
    call("export", "cyclonedx", tmp_path / "m.json", "-o", tmp_path / "bom.json")
    long = change(
        (tmp_path / "bom.json").read_bytes(),
        "components",
        [
            {
                "type": "data",
                "name": "d",
                "components": [
                    {
                        "type": "file",
                        "name": "n" * 900 + str(n),
                        "hashes": [{"alg": "SHA-256", "content": f"{n:064x}"}],
                        "properties": [{"name": "glasslog:bytes", "value": "1"}],
                    }
                    for n in range(80)
                ],
            }
        ],
    )
    (tmp_path / "long.json").write_bytes(long)
    refused("IMPORT-16", "import", tmp_path / "long.json")


def test_what_is_not_published_of_a_run_is_named_to_whoever_imports(tmp_path: Path) -> None:
    pytest.importorskip("yaml", reason="PyYAML is in the lab extra")
    run = tmp_path / ("a" * 32)
    for name, text in {"meta.yaml": f"run_id: {'a' * 32}", "params/lr": "0.1", "params/hf_token": "hf_SECRET"}.items():
        (run / name).parent.mkdir(parents=True, exist_ok=True)
        (run / name).write_text(text)
    result = invoke("import", str(run), "--dry-run", app=app, catch_exceptions=False)
    assert "not published: 2 of its names and values: hf_token, lr. Next: add --publish" in result.stderr
    assert "SECRET" not in result.output
    assert "hf_token" not in result.stdout
    shown = json.loads(call("import", run, "--publish", "lr", "--json"))
    assert shown["notPublished"] == ["hf_token"]
    assert shown["statements"][0]["statement"]["predicate"]["runs"][0]["parameters"] == {"lr": "0.1"}
    refused("IMPORT-17", "import", run, "--publish", "lrr")


def test_document_of_another_model_says_nothing_of_ours(tmp_path: Path) -> None:
    (tmp_path / "m.json").write_text(to_json(model_statement()))
    card = {"quantitativeAnalysis": {"performanceMetrics": [{"type": "accuracy", "value": "0.99"}]}}
    component = {"type": "machine-learning-model", "name": "other", "modelCard": card}
    document = {"bomFormat": "CycloneDX", "specVersion": "1.6", "components": [component]}
    (tmp_path / "bom.json").write_text(json.dumps(document))
    words = (tmp_path / "bom.json", "--model", tmp_path / "m.json")
    assert [one["predicateType"] for one in imported(*words)] == [ImportRecord.type_uri()]
    assert len(imported(*words, "--same-model")) == 3


def test_runs_that_are_recorded_and_imported_have_one_list_of_what_can_be_published() -> None:
    assert recorder.PUBLISHABLE == PUBLISHABLE == GROUPS[: len(PUBLISHABLE)]
