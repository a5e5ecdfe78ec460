"""What people try to import that is read otherwise, or not at all: a refusal names it, its version, and what helps."""

from __future__ import annotations

import gzip
import json
import pickle
from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec

from glasslog_host.errors import OperatingError
from glasslog_lab.formats.autodetect import FORMAT_RULES, FORMATS, ImportOptions, import_path
from glasslog_lab.formats.dsse import dump_json, make_envelope
from glasslog_lab.formats.dsse_keys import VerifyingKey
from glasslog_lab.formats.import_result import Checked
from glasslog_lab.formats.oms import Serialization, make_bundle, measure_folder
from glasslog_lab.formats.sigstore import BUNDLE_MEDIA_TYPE, TrustedSigners
from glasslog_lab.formats.to_attestations import make_attestations
from lab.formats.world import make_folder

pytest.importorskip("yaml", reason="PyYAML is in the lab extra")

OPTIONS = ImportOptions(trust=TrustedSigners())
READ = {one.what for one in FORMAT_RULES if not one.next_step}
SPDX = "http://spdx.org/rdf/terms#"
RDF = f'<rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#" xmlns:spdx="{SPDX}"'
BOM = '<bom xmlns="http://cyclonedx.org/schema/bom/1.4" version="1"/>'
TRIED: dict[str, str | bytes] = {
    "CycloneDX 1.4 as XML": f'<?xml version="1.0"?>\n<!-- made by hand -->\n{BOM}',
    "CycloneDX 1.4 as JSON": '{"bomFormat": "CycloneDX", "specVersion": "1.4"}',
    "CycloneDX 1.6 as Protocol Buffers": b"\x0a\x031.6\x10\x01",
    "SPDX-2.3, which": '{"spdxVersion": "SPDX-2.3", "SPDXID": "SPDXRef-DOCUMENT"}',
    "SPDX-2.2, which": "spdxVersion: SPDX-2.2\nSPDXID: SPDXRef-DOCUMENT\n",
    "SPDX-2.3 as tag-value": "# a remark\nSPDXVersion: SPDX-2.3\nDataLicense: CC0-1.0\n",
    "SPDX-2.1 as RDF/XML": f"{RDF}><spdx:specVersion>SPDX-2.1</spdx:specVersion></rdf:RDF>",
    "SPDX 2 as RDF/XML": f"{RDF}/>",
    "SPDX-2.3 as XML": "<Document><SPDXID>x</SPDXID><spdxVersion>SPDX-2.3</spdxVersion></Document>",
    "SPDX 2 as Turtle": f"@prefix spdx: <{SPDX}> .\n",
    "https://spdx.org/rdf/4.0/": '{"@context": "https://spdx.org/rdf/4.0/x", "@graph": []}',
    "SARIF 2.1.0": '{"version": "2.1.0", "runs": []}',
    "the configuration of a model (llama)": '{"architectures": ["L"], "model_type": "llama"}',
    "a Python pickle": pickle.dumps({"a": 1}),
    "a web page (HTML)": "<!doctype html><title>Sign in</title>",
    "a server's error message": '{"error": "Invalid username or password."}',
    "compressed with gzip": gzip.compress(b"{}"),
    "a PDF 1.7": b"%PDF-1.7\n",
    "empty": "",
    "wrapped in a Markdown code fence": "```json\n{}\n```\n",
    "JSON with comments": "// made by hand\n{}",
    "a ZIP archive": b"PK\x03\x04\x14\0",
    "a weights file": b"\x08\0\0\0\0\0\0\0{}      ",
    "a data file": b"PAR1",
    "PUBLIC KEY as PEM": "-----BEGIN PUBLIC KEY-----\n",
    "its first element is testsuites": "<testsuites/>",
    "a signature in cosign's older form": '{"base64Signature": "YQ=="}',
    "the meta.yaml of an MLflow run": "run_id: a\nartifact_uri: b\n",
    "the metadata of a W&B run": '{"startedAt": "x", "program": "train.py"}',
    "a dvc.yaml": "stages:\n  train:\n    cmd: python train.py\n",
    "a binary file of unknown format": b"\x01\0\x02",
    "JSON of unknown format: its fields are a, b": '{"a": 1, "b": 2}',
    "text of unknown format": "once upon a time",
}


@pytest.mark.parametrize("what", TRIED)
@pytest.mark.parametrize("as_format", [None, "cyclonedx"])
def test_refusal_names_the_format_its_version_and_what_helps(tmp_path: Path, what: str, as_format: str | None) -> None:
    data = TRIED[what]
    path = tmp_path / "document"
    path.write_bytes(data.encode() if isinstance(data, str) else data)
    is_known = "unknown format" not in what
    with pytest.raises(OperatingError) as caught:
        import_path(path, OPTIONS, as_format if is_known else None)
    assert caught.value.code == "IMPORT-04" or what.startswith("https")
    if as_format is None or what not in ("a dvc.yaml", "https://spdx.org/rdf/4.0/"):
        assert what in caught.value.fact
    assert "ask whoever wrote it" not in caught.value.next_step


def test_table_has_each_format_that_is_read() -> None:
    inside = {"oms", "slsa", "vsa", "lfs"}  # inside of others, or told by its whole text
    assert {one for one in READ if one != "mlflow-store"} | inside == set(FORMATS)
    assert all(one.next_step for one in FORMAT_RULES if one.what not in READ)


def test_long_remarks_do_not_make_the_search_long(tmp_path: Path) -> None:
    for text in ("<!-- a -->" * 50_000 + "<!--", f"{RDF}>" + SPDX * 20_000, "# a\n" * 10_000, "---\n" + "a: 1\n" * 99):
        (tmp_path / "d").write_text(text)
        with pytest.raises(OperatingError):
            import_path(tmp_path / "d", OPTIONS)


def test_folder_without_a_run_names_what_could_be_given(tmp_path: Path) -> None:
    (tmp_path / "README.md").write_text("# hello")
    with pytest.raises(OperatingError, match=r"IMPORT-04 .*contains no MLflow or W&B run.* such as .*README\.md"):
        import_path(tmp_path, OPTIONS)


def test_format_that_is_named_and_is_another_is_refused(tmp_path: Path) -> None:
    (tmp_path / "d").write_text('{"bomFormat": "CycloneDX", "specVersion": "1.6"}')
    with pytest.raises(
        OperatingError, match=r"IMPORT-04 .*in the format cyclonedx, not spdx\. Next: use --as cyclonedx"
    ):
        import_path(tmp_path / "d", OPTIONS, "spdx")


# --- several documents in one file ----------------------------------------------------------------

KEY = ec.generate_private_key(ec.SECP256R1())
SIGNED = ImportOptions(trust=TrustedSigners(keys=[VerifyingKey(KEY.public_key())]))


def statement(name: str) -> bytes:
    subject = [{"name": name, "digest": {"sha256": name * 64}}]
    said = {"predicateType": "https://example.org/p/v1", "predicate": {"n": 1}, "subject": subject}
    return json.dumps({"_type": "https://in-toto.io/Statement/v1", **said}).encode()


def test_envelopes_one_a_line_are_imported_together(tmp_path: Path) -> None:
    envelopes = [json.dumps(make_envelope(statement(name), [KEY])).encode() for name in "ab"]
    for text in (b"\n".join(envelopes), b"\r\n\r\n".join(envelopes) + b"\n", b"[" + b",".join(envelopes) + b"]"):
        (tmp_path / "x.intoto.jsonl").write_bytes(text)
        imported = import_path(tmp_path / "x.intoto.jsonl", SIGNED)
        assert (imported.checked, len(imported.statements), len(imported.evidence)) == (Checked.SIGNED, 2, 1)
        assert imported.evidence[0].data == text
        assert len(make_attestations(imported).statements) == 3
    other = json.dumps(make_envelope(statement("c"), [ec.generate_private_key(ec.SECP256R1())])).encode()
    (tmp_path / "x").write_bytes(b"\n".join([*envelopes, other]))
    with pytest.raises(OperatingError, match=r"IMPORT-08 .*x line 3"):
        import_path(tmp_path / "x", SIGNED)
    (tmp_path / "x").write_bytes(b"\n".join([envelopes[0], statement("a")]))
    assert import_path(tmp_path / "x", SIGNED).checked is Checked.DECLARED


def test_one_document_over_several_lines_is_one(tmp_path: Path) -> None:
    (tmp_path / "x").write_bytes(dump_json(make_envelope(statement("a"), [KEY])))
    assert len(import_path(tmp_path / "x", SIGNED).statements) == 1


# --- each format by its name ----------------------------------------------------------------------


def specimens(folder: Path) -> dict[str, bytes]:
    """One small document of each format."""
    provenance = {
        "buildDefinition": {"buildType": "https://e.org/t", "externalParameters": {}},
        "runDetails": {"builder": {"id": "https://e.org/ci"}},
    }
    summary = {
        "verifier": {"id": "https://e.org/v"},
        "timeVerified": "2026-01-01T00:00:00Z",
        "resourceUri": "https://e.org/r",
        "policy": {"uri": "https://e.org/p"},
        "verificationResult": "PASSED",
        "verifiedLevels": ["SLSA_BUILD_LEVEL_1"],
    }
    said = {kind: json.loads(statement("a")) for kind in ("slsa", "vsa")}
    said["slsa"] |= {"predicateType": "https://slsa.dev/provenance/v1", "predicate": provenance}
    said["vsa"] |= {"predicateType": "https://slsa.dev/verification_summary/v1", "predicate": summary}
    envelope = make_envelope(statement("a"), [KEY])
    bundle = {"mediaType": BUNDLE_MEDIA_TYPE, "verificationMaterial": {"publicKey": {}}, "dsseEnvelope": envelope}
    graph = [{"type": "ai_AIPackage", "spdxId": "urn:a", "name": "m"}]
    return {
        "oms": make_bundle(measure_folder(make_folder(folder / "m"), Serialization()), KEY),
        "sigstore": json.dumps(bundle).encode(),
        "dsse": json.dumps(envelope).encode(),
        "intoto": statement("a"),
        "slsa": json.dumps(said["slsa"]).encode(),
        "vsa": json.dumps(said["vsa"]).encode(),
        "croissant": b'{"@context": {}, "@type": "sc:Dataset", "name": "d"}',
        "card": b"---\nlicense: mit\n---\n",
        "lfs": b"version https://git-lfs.github.com/spec/v1\noid sha256:" + b"ab" * 32 + b"\nsize 5\n",
        "mlflow": b'{"run": {"info": {"run_id": "a"}}}',
        "dvc": b"outs:\n- path: a\n",
        "wandb": b'{"storagePolicy": "x", "contents": {}}',
        "cyclonedx": b'{"bomFormat": "CycloneDX", "specVersion": "1.7"}',
        "spdx": json.dumps({"@context": "https://spdx.org/rdf/3.0.1/spdx-context.jsonld", "@graph": graph}).encode(),
    }


def test_every_format_is_read_by_its_name_and_without(tmp_path: Path) -> None:
    documents = specimens(tmp_path)
    assert documents.keys() == set(FORMATS)
    for name, data in documents.items():
        (tmp_path / "document").write_bytes(data)
        for given in (name, None):
            imported = import_path(tmp_path / "document", OPTIONS, given)
            assert (imported.checked, imported.evidence[0].data) == (Checked.DECLARED, data)
            assert make_attestations(imported).statements
        others = set(FORMATS) - {name, "intoto", "card", "dvc"}
        for other in others - ({"slsa", "vsa"} if name in ("intoto", "dsse", "sigstore") else set()):
            with pytest.raises(OperatingError, match=r"IMPORT-0[45]"):
                import_path(tmp_path / "document", OPTIONS, other)
