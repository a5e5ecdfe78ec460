"""One statement refers to another by its file, its id or its entry; what is stated is what the log knows it by (V5)."""

from __future__ import annotations

import json
import re
from hashlib import sha256
from pathlib import Path
from typing import Any, cast

import pytest
import typer
from typer.testing import Result

from glasslog.encoding.statement import encode_statement, from_json, to_json
from glasslog.predicates.base import Predicate, statement_id
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.examiner_results import Replay
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.reference_fields import ABOUT, REFERENCES, REPEATED
from glasslog.predicates.registry import PREDICATES
from glasslog.predicates.release import ContentSummary, Release
from glasslog.predicates.schema import ListKind, RecordKind, list_members
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.usage_terms_and_reports import ApiUsage, Rights
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_api.attest.references import References, parse_resource
from glasslog_artifacts.datasets.dataset_digests import measure_dataset
from glasslog_cli.attest.generated_commands import make_command
from glasslog_cli.command_dispatch import build_app
from glasslog_cli.command_table import COMMANDS
from glasslog_cli.record import _resolve_datasets
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder import Memory, Recorder
from glasslog_lab.spool import Spool, pack
from lab.formats.world import (
    HEAD_ROOT,
    RECORDS_ROOT,
    ROOT,
    dataset_statement,
    evaluation_statement,
    model_statement,
    run_statement,
    segment_statement,
)
from support.command_line import invoke
from support.weights_files import make_given, make_safetensors

# Files, programs, documents, keys and roots: known by digests of their own, and stated nowhere.
THINGS = {
    "anchors",
    "beacon",
    "commitment",
    "content_root",
    "data_order",
    "documentation",
    "domains_listed",
    "environment",
    "epoch",
    "evidence",
    "file",
    "genesis",
    "harness",
    "head",
    "incident",
    "initial_weights",
    "key",
    "manifest",
    "metadata",
    "optimizer_root",
    "order_root",
    "params_root",
    "policy",
    "previous",
    "previous_head",
    "program",
    "records_root",
    "reply",
    "report",
    "root",
    "sealed",
    "seeds",
    "software",
    "steps_root",
    "successor",
    "recipe",
    "tokenizer",
    "kit",
    "rank_heads",
    "data_roots",
}
RELEASE = ("--purl", "pkg:generic/m@1", "--placed", "2026-12-18", "--access", "weights")
EVALUATION = ("--metric", "m", "--value", "1", "--harness", "h", "--assurance-level", "self-reported")
MODEL, EVALUATED = statement_id(model_statement()).hex(), statement_id(evaluation_statement()).hex()
CITED_MODEL = {TENSORS: ROOT.hex(), STATEMENT: MODEL}
CITED_DATA = {RECORDS: RECORDS_ROOT.hex(), STATEMENT: statement_id(dataset_statement()).hex()}
CITED_RUN = {HEAD: HEAD_ROOT.hex(), STATEMENT: statement_id(run_statement()).hex()}


def run(predicate: type[Predicate], *words: object) -> Result:
    app = typer.Typer()
    app.command()(make_command(predicate))
    if predicate is Withdrawal:  # without a destination it would go to a node
        words = (*words, "-o", "withdrawal.json")
    return invoke(*words, app=app, catch_exceptions=False)


def attest(predicate: type[Predicate], *words: object) -> dict[str, Any]:
    done = run(predicate, *words)
    assert done.exit_code == 0, done.output
    text = Path("withdrawal.json").read_text() if predicate is Withdrawal else done.stdout
    found: dict[str, Any] = json.loads(text)["predicate"]
    return found


def refused(code: str, predicate: type[Predicate], *words: object) -> str:
    with pytest.raises(OperatingError) as caught:
        run(predicate, *words)
    assert caught.value.code == code, caught.value
    assert "\n" not in str(caught.value)
    return str(caught.value)


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    everything = [dataset_statement(), run_statement(), segment_statement(), model_statement(), evaluation_statement()]
    for name, statement in zip(("d", "r", "s", "m", "e"), everything, strict=True):
        (tmp_path / f"{name}.json").write_text(json.dumps(json.loads(to_json(statement)), indent=2))
    (tmp_path / "all.jsonl").write_text("".join(to_json(one) + "\n" for one in everything))
    (tmp_path / "all.json").write_text("[" + ",\n".join(map(to_json, everything)) + "]")
    (tmp_path / "all.cbor").write_bytes(b"".join(map(encode_statement, everything)))
    (tmp_path / "notes.pdf").write_bytes(b"%PDF")
    (tmp_path / "lfs.pdf").write_text("version https://git-lfs.github.com/spec/v1\noid sha256:00\nsize 1\n")
    return tmp_path


def test_release_takes_what_its_model_said_and_names_statements_by_id() -> None:
    done = run(Release, "--about", "m.json", "--evaluations", "e.json", *RELEASE)
    said = json.loads(done.stdout)["predicate"]
    assert said["model"] == {"name": "tiny", "digest": {STATEMENT: MODEL}}
    assert said["evaluations"] == [{"digest": {STATEMENT: EVALUATED}}]
    assert (said["version"], said["license"]) == ("1.0", "Apache-2.0")
    assert said["runs"] == [{"digest": {HEAD: HEAD_ROOT.hex()}}]
    assert "copied from m.json: license, model, runs, version" in done.stderr
    assert attest(Release, "--about", "m.json", *RELEASE, "--version", "2", "--license", "MIT")["version"] == "2"


@pytest.mark.parametrize("file", ["all.jsonl", "all.json", "all.cbor"])
def test_of_several_statements_those_that_fit_are_taken(file: str) -> None:
    said = attest(Release, "--about", file, "--evaluations", file, "--runs", file, *RELEASE)
    assert (said["model"]["digest"], said["evaluations"]) == ({STATEMENT: MODEL}, [{"digest": {STATEMENT: EVALUATED}}])
    assert said["runs"] == [{"name": "run 7", "digest": CITED_RUN}]
    assert attest(Evaluation, "--about", f"{file}/3", "--dataset", f"{file}/0", *EVALUATION)["dataset"]["digest"] == {
        RECORDS: RECORDS_ROOT.hex()
    }
    words = ("--reason", "error", "--since", "2026-12-18", "--subject", "x=sha256:" + "ab" * 32)
    assert f"choose one: {file}/0, {file}/1" in refused("ATTEST-06", Withdrawal, "--target", file, *words)
    assert "counted from 0" in refused("ATTEST-05", Withdrawal, "--target", f"{file}/9", *words)


def test_what_a_statement_is_about_is_said_once() -> None:
    withdrawn = attest(Withdrawal, "--about", "e.json", "--reason", "error", "--since", "2026-12-18")
    assert withdrawn["target"]["digest"] == {STATEMENT: EVALUATED}
    granted = attest(Rights, "--about", "d.json", "--kind", "policy", "--assigner", "Lab")
    assert granted["target"] == [{"name": "digits & more", "digest": {RECORDS: RECORDS_ROOT.hex()}}]
    assert "predicate.beacon" in refused("PRED-02", Replay, "--about", "r.json")  # and not its run, which is taken


def test_what_json_printed_is_a_file_of_statements_too(folder: Path) -> None:
    words = ("--about", "m.json", "--dataset", "d.json", *EVALUATION, "--json")
    printed = run(Evaluation, *words).stdout
    (folder / "printed.json").write_text(printed)
    said = attest(Release, "--about", "m.json", "--evaluations", "printed.json", *RELEASE)
    assert said["evaluations"] == [{"digest": {STATEMENT: json.loads(printed)["statements"][0]["id"]}}]


def test_release_on_results_of_other_weights_is_told_beforehand(folder: Path) -> None:
    assert run(Evaluation, "--subject", "x=sha256:" + "ab" * 32, "--dataset", "d", *EVALUATION, "-o", "x.json").stdout
    done = run(Release, "--about", "m.json", "--evaluations", "e.json", "--evaluations", "x.json", *RELEASE)
    assert [line for line in done.stderr.splitlines() if "shares no subject" in line] == [
        "warning: x.json shares no subject with this release"
    ]


def test_words_in_a_facts_file_say_the_same(folder: Path) -> None:
    (folder / "facts.toml").write_text("""
        version = "1"
        provider = "Lab"
        models = ["tiny 1.0"]
        baseModels = ["m.json"]
        size = [{ modality = "text", band = "less than 1 billion tokens" }]
        sources = [{ category = "public-dataset", datasets = ["all.jsonl", "other set"], models = ["m.json"] }]
        reservationMeasures = "none"
        illegalContentMeasures = "none"
    """)
    said = attest(ContentSummary, "--about", "m.json", "--facts", "facts.toml")
    assert said["provider"] == {"name": "Lab"}
    assert [one.get("digest") for one in said["sources"][0]["datasets"]] == [CITED_DATA, None]
    assert said["baseModels"] == said["sources"][0]["models"] == [{"name": "tiny", "digest": {TENSORS: ROOT.hex()}}]


def test_bare_id_is_stated_as_one_where_nothing_else_can_be_meant(folder: Path) -> None:
    said = attest(Release, "--about", "m.json", "--evaluations", EVALUATED.upper(), "--model", MODEL, *RELEASE)
    assert said["evaluations"] == [{"digest": {STATEMENT: EVALUATED}}]
    assert said["model"] == {"digest": {STATEMENT: MODEL}}
    dataset = statement_id(dataset_statement())
    words = ("--about", "m.json", "--dataset", dataset.hex(), *EVALUATION)
    assert f"{RECORDS}:{dataset.hex()}" in refused("ATTEST-07", Evaluation, *words)
    # What waits in the spool, or was sent from there, is looked up there: no network is needed.
    (waiting,) = pack([encode_statement(dataset_statement())])
    Spool(folder / "spool").put(waiting)
    done = run(Evaluation, *words, "--spool", "spool", "--dry-run")
    assert RECORDS_ROOT.hex() in done.stdout
    assert "an id has 64" in refused(
        "ATTEST-07", Release, "--about", "m.json", "--evaluations", EVALUATED[:63], *RELEASE
    )


def test_statement_of_a_spooled_submission_is_named_by_its_position(folder: Path) -> None:
    (several,) = pack([encode_statement(one) for one in (model_statement(), dataset_statement())])
    Spool(folder / "spool" / "done").put(several)
    words = ("--about", "m.json", *EVALUATION, "--spool", "spool", "--dry-run", "--dataset")
    assert RECORDS_ROOT.hex() in run(Evaluation, *words, f"{several.key}/1").stdout
    refused("ATTEST-07", Evaluation, *words, several.key)
    refused("ATTEST-05", Evaluation, *words, f"{several.key}/2")


def test_file_is_a_file_whatever_its_name(folder: Path) -> None:
    (folder / "17").write_bytes(b"x")
    said = attest(Evaluation, "--about", "m.json", "--dataset", "17", *EVALUATION)["dataset"]
    assert said == {"name": "17", "digest": {"sha256": sha256(b"x").hexdigest()}}


def test_weights_and_indexes_are_known_by_what_is_in_them(folder: Path) -> None:
    (folder / "w.safetensors").write_bytes(make_safetensors({"a": make_given("F32", (2,))}))
    (folder / "rows.jsonl").write_text('{"a":1}\n{"a":2}\n')
    measured = measure_dataset(folder / "rows.jsonl", folder / "rows.records")
    said = attest(Release, "--about", "m.json", "--model", "w.safetensors", *RELEASE)["model"]
    assert said["digest"]["sha256"] == sha256((folder / "w.safetensors").read_bytes()).hexdigest()
    assert len(said["digest"][TENSORS]) == 64
    said = attest(Evaluation, "--about", "m.json", "--dataset", "rows.records", *EVALUATION)["dataset"]
    assert said == {"name": "rows", "digest": {RECORDS: measured.records_root.hex()}}


@pytest.mark.parametrize(
    ("code", "option", "word", "said"),
    [
        ("ATTEST-06", "--evaluations", "m.json", "is an attestation of type model, but evaluations takes one of"),
        ("ATTEST-06", "--evaluations", "notes.pdf", "notes.pdf is not an attestation"),
        ("FILE-01", "--evaluations", "f.json", "cannot read f.json: there is no such file"),
        ("FILE-01", "--model", "absent.safetensors", "there is no such file"),
        ("FILE-01", "--runs", "./absent", "there is no such file"),
        ("ATTEST-02", "--runs", "", "is empty"),
        ("FILE-06", "--evidence", "lfs.pdf", "is a Git LFS pointer"),
        ("ATTEST-05", "--evaluations", "17", "17 is a log index, and no log is given.* --log with"),
        ("ATTEST-05", "--evaluations", "my-key/0", "my-key/0 is a log entry"),
    ],
)
def test_what_cannot_be_meant_is_refused(code: str, option: str, word: str, said: str) -> None:
    assert re.search(said, refused(code, Release, "--about", "m.json", *RELEASE, option, word))


def test_digests_are_read_as_other_tools_print_them() -> None:
    digest = sha256(b"x").digest()
    for word in (f"sha256:{digest.hex()}", f"SHA-256:{digest.hex().upper()}", f"a b=SHA256:{digest.hex()}"):
        assert parse_resource(word).digest == {"sha256": digest}
    assert parse_resource("gitCommit:" + "ab" * 20).digest == {"gitCommit": b"\xab" * 20}
    assert parse_resource("other:" + "ab" * 16).digest == {"other": b"\xab" * 16}
    for word in (f"sha256:{digest.hex()[1:]}", "sha256:zz", digest.hex(), digest.hex().upper(), "ab" * 20):
        with pytest.raises(OperatingError, match="ATTEST-07"):
            parse_resource(word)
    assert parse_resource("https://example.org/?q=sha1:1").uri is not None


def test_rows_that_look_like_statements_are_a_file(folder: Path) -> None:
    (folder / "dump.jsonl").write_text('{"_index":"a","_type":"doc","_id":"1"}\n')
    said = attest(Evaluation, "--about", "m.json", "--dataset", "dump.jsonl", *EVALUATION)["dataset"]
    assert said["digest"] == {"sha256": sha256((folder / "dump.jsonl").read_bytes()).hexdigest()}
    (folder / "escaped.json").write_text((folder / "d.json").read_text().replace("/", "\\/"))
    said = attest(Evaluation, "--about", "m.json", "--dataset", "escaped.json", *EVALUATION)["dataset"]
    assert said["digest"] == {RECORDS: RECORDS_ROOT.hex()}


def test_names_and_addresses_stay_what_they_are() -> None:
    said = attest(Evaluation, "--about", "m.json", "--dataset", "org/c4-v1.1", *EVALUATION)
    assert said["dataset"] == {"name": "org/c4-v1.1"}
    for word in ("doi:10.5281/1234", "https://example.org/sets/5.json"):
        assert attest(Evaluation, "--about", "m.json", "--dataset", word, *EVALUATION)["dataset"] == {"uri": word}
    assert References().refer(Evaluation, "dataset", "10.5281/1234")[0].name == "10.5281/1234"


def test_subjects_need_a_statement(folder: Path) -> None:
    (folder / "x.json").write_text("{}")
    for word, said in (
        ("x.json", "ATTEST-03 x.json is not an attestation"),
        ("y.json", "FILE-01 cannot read y.json"),
        (MODEL, f"ATTEST-03 the subjects of {MODEL} cannot be determined from its id alone"),
    ):
        assert said in refused(said.split()[0], Release, "--about", word, *RELEASE)
    refused("ATTEST-06", Evaluation, "--about", "s.json", "--dataset", "s.json", *EVALUATION)
    (folder / "two.jsonl").write_text(to_json(dataset_statement()) + "\n" + to_json(run_statement()) + "\n")
    assert "about takes one of type model" in refused("ATTEST-06", Release, "--about", "two.jsonl", *RELEASE)


def test_agreement_is_the_statement_of_rights(folder: Path) -> None:
    words = ("--about", "d.json", "--kind", "agreement", "--assigner", "Lab", "-o", "rights.json")
    assert run(Rights, *words).exit_code == 0
    (folder / "usage.toml").write_text("""
        side = "user"
        agreement = "rights.json"
        period = { start = "2026-01-01" }
        volumes = [{ unit = "requests", amount = "3" }]
    """)
    said = attest(ApiUsage, "--about", "m.json", "--facts", "usage.toml")["agreement"]
    assert said == {"digest": {STATEMENT: statement_id(from_json((folder / "rights.json").read_text())).hex()}}


def test_models_data_sets_and_runs_refer_alike(folder: Path) -> None:
    """The commands that measure take the same words; 64 digits alone are what they always were there, a root."""
    app = build_app()

    def call(*words: object) -> dict[str, Any]:
        done = invoke("attest", *words, app=app, catch_exceptions=False)
        assert done.exit_code == 0, done.output
        found: dict[str, Any] = json.loads(done.stdout.splitlines()[0] if "run" in words else done.stdout)["predicate"]
        return found

    (folder / "w.safetensors").write_bytes(make_safetensors({"a": make_given("F32", (2,))}))
    words = ("--base-model", "m.json", "--base-model", "AB" * 32, "--base-model", "org/name")
    assert call("model", "w.safetensors", *words)["baseModel"] == [
        {"name": "tiny", "digest": CITED_MODEL},
        {"digest": {TENSORS: "ab" * 32}},
        {"name": "org/name"},
    ]
    (folder / "rows.csv").write_text("a,b\n1,2\n")
    rights = ("--about", "d.json", "--kind", "policy", "--assigner", "Lab", "-o", "rights.json")
    assert run(Rights, *rights).exit_code == 0
    said = call(
        "dataset", "rows.csv", "--plain", "--source", "other", "--derived-from", "d.json", "--rights", "rights.json"
    )
    assert said["derivedFrom"] == [{"name": "digits & more", "digest": CITED_DATA}]
    assert list(said["rights"][0]["digest"]) == [STATEMENT]
    state = [Memory("w", "F32", (1,), memoryview(bytearray(4)))]
    with Recorder(folder / "records", every=3, strict=True).begin(state) as recorder:
        recorder.step(state)
    said = call("run", "records/run.journal", "--dataset", "d.json", "--dataset", "ab" * 32, "--parent", "m.json")
    assert said["datasets"] == [{"digest": CITED_DATA}, {"digest": {RECORDS: "ab" * 32}}]
    assert said["parent"] == {"digest": CITED_MODEL}
    (recorded,) = _resolve_datasets(["d.json"])
    assert {name: digest.hex() for name, digest in recorded.digest.items()} == CITED_DATA
    with pytest.raises(OperatingError, match="RECORD-10 'mnist' does not resolve to a 32-byte root"):
        call("run", "records/run.journal", "--dataset", "mnist")


def list_referring(record: type[Any]) -> set[tuple[type[object], str]]:
    found = set[tuple[type[object], str]]()
    for member in list_members(record):
        kind = member.kind.item if isinstance(member.kind, ListKind) else member.kind
        if isinstance(kind, RecordKind):
            found |= {(record, member.field)} if kind.record in (Resource, Commitment) else list_referring(kind.record)
    return found


def test_every_member_that_can_refer_to_a_statement_says_to_which() -> None:
    """Of those that a person states. What commands write by themselves names what they know."""
    places = {
        place.rpartition(":")[2] for _, place in cast("dict[str, tuple[str, str]]", COMMANDS["attest"][1]).values()
    }
    stated = {place.partition("_")[2].replace("_", "-") for place in places}  # attest_model, state_rights
    predicates = [one for one in PREDICATES if one.label() in {*stated, TrainingRun.NAME}]
    all_of_them = {one for predicate in predicates for one in list_referring(predicate)}
    assert REFERENCES.keys() <= all_of_them
    undecided = {(record.__name__, field) for record, field in all_of_them - REFERENCES.keys() if field not in THINGS}
    assert undecided == {("Rights", "agreement")}  # the contract itself; of API usage it is the statement of rights
    assert all((predicate, field) in REFERENCES for predicate, field in REPEATED.items())
    assert ABOUT.keys() <= set(PREDICATES)
