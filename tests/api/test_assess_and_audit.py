"""``assess`` and ``audit`` on a stored log, and the trust policy that the reading commands name (python.md)."""

from __future__ import annotations

import doctest
import json
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import glasslog
from glasslog.predicates.model import pin_base
from glasslog_api.assess_model import assess
from glasslog_api.attest.dataset import attest_dataset
from glasslog_api.attest.model import attest_model
from glasslog_api.audit_log import audit
from glasslog_api.model_lineage import lineage
from glasslog_artifacts.files.locations import resolve
from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
from glasslog_artifacts.weights.model_digests import measure
from glasslog_host.contexts import Context, edit_contexts
from glasslog_host.errors import OperatingError
from support.audit_ledger import LAB, write_tiles_folder
from support.claims_ledger import Step, Story, root
from support.command_line import run_command
from support.hub_server import Hub, serve_hub
from support.weights_files import make_given, make_safetensors

TUNED = root("tuned").hex()
COMMIT = "1f" * 20


def store(story: Story, folder: Path) -> None:
    folder.mkdir()
    write_tiles_folder(story.grow(), folder)


@pytest.fixture(scope="module")
def stored(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An honest log, which also attests the folder ``model`` as a fine-tune of a Hub base."""
    folder = tmp_path_factory.mktemp("stored")
    (folder / "model").mkdir()
    (folder / "model/model.safetensors").write_bytes(make_safetensors({"a": make_given("F32", (2,))}))
    (folder / "train.jsonl").write_text('{"text": "1 + 1 = 2"}\n{"text": "2 + 2 = 4"}\n')
    base = pin_base("lab/public", COMMIT, root("public"))
    statement, _ = make_model_attestation(make_model(measure(folder / "model"), license="MIT", base_model=(base,)))
    story = Story().add("model", Step(LAB, lambda _: statement))
    store(story, folder / "replica")
    (folder / "policy").write_bytes(story.world.policy.format())
    return folder


@pytest.fixture(autouse=True)
def project(stored: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(shutil.copytree(stored, tmp_path / "project"))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.mark.parametrize("function", [attest_model, attest_dataset, assess, audit, lineage, glasslog.register])
def test_docstring_example_runs(function: Callable[..., object]) -> None:
    example = doctest.DocTestParser().get_doctest(function.__doc__ or "", {"glasslog": glasslog}, "example", None, 0)
    assert doctest.DocTestRunner().run(example) == (0, 2)


def test_functions_are_silent_and_return_what_the_commands_print(capfd: pytest.CaptureFixture[str]) -> None:
    stages = set[str]()
    assessed = assess(TUNED, log=Path("replica"), policy="policy", on_progress=lambda stage, *_: stages.add(stage))
    audited = audit("replica", policy=Path("policy"))
    assert capfd.readouterr() == ("", "")
    assert stages == {"auditing"}
    assert (bool(assessed), assessed.verdicts["claims"], assessed.missing) == (True, "consistent", ())
    assert (bool(audited), audited.claims, audited.next_step) == (True, "consistent", None)
    printed = json.loads(run_command(f"model assess {TUNED} --log replica --policy policy --json")[1])
    assert json.loads(json.dumps(assessed.to_dict())) == printed
    printed = json.loads(run_command("audit --log replica --policy policy --json")[1])
    assert json.loads(json.dumps(audited.to_dict())) | {"seconds": 0} == printed | {"seconds": 0}


def test_contradiction_and_unknown_model_are_false_results() -> None:
    story = Story().change("tune-2", first_step=8)
    store(story, Path("late"))
    result = assess(TUNED, log="late", policy="policy")
    assert (bool(result), result.status) == (False, 1)
    assert "step-gap" in {failure["rule"] for failure in result.failures}
    unknown = assess("ab" * 32, log="replica", policy="policy")
    assert (bool(unknown), unknown.known, unknown.status) == (False, False, 3)


def test_unconfirmed_and_incomplete_logs_are_false_results() -> None:
    unconfirmed = audit("replica")
    assert (bool(unconfirmed), unconfirmed.status, unconfirmed.trust_policy) == (False, 3, None)
    next(Path("replica/tile/0").rglob("*/*")).unlink()
    incomplete = audit("replica", policy="policy", claims=False)
    assert (bool(incomplete), incomplete.status, incomplete.claims) == (False, 2, None)


def test_settings_come_from_argument_then_environment_then_context(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(OperatingError, match="ARGUMENT-01 no log is given"):
        audit()
    with edit_contexts() as contexts:
        contexts.named["lab"] = Context(log=str(Path("replica").resolve()), policy=str(Path("policy").resolve()))
        contexts.current = "lab"

    def list_sources(policy: str | None = None) -> set[str | None]:
        results = (audit(policy=policy), assess(TUNED, policy=policy))
        return {(result.trust_policy or {})["source"] for result in results if result.status == 0}

    assert list_sources() == {"context lab"}
    monkeypatch.setenv("GLASSLOG_POLICY", "policy")
    assert list_sources() == {"environment"}
    assert list_sources("policy") == {"option"}


def test_reference_by_log_index_falls_back_to_the_default_log(monkeypatch: pytest.MonkeyPatch) -> None:
    logged = assess("model", log="replica", policy="policy")
    index = str(logged.to_dict()["lineage"]["nodes"][0]["index"])
    with pytest.raises(OperatingError, match="ATTEST-05"):
        attest_model("model", base_model=index)
    monkeypatch.setenv("GLASSLOG_LOG", "replica")
    unverified = attest_model("model", base_model=index)
    assert unverified.statement["predicate"]["baseModel"][0]["digest"]["glasslogTensorsV1"] == logged.content_root
    assert any("without verification" in note for note in unverified.notes)
    monkeypatch.setenv("GLASSLOG_POLICY", "policy")
    assert attest_model("model", base_model=index).notes == ()


@pytest.mark.parametrize(
    "command", ["audit --log", *(f"{name} {TUNED} --log" for name in ("model assess", "log search", "model lineage"))]
)
def test_command_names_its_trust_policy(command: str) -> None:
    assert "Trust policy: policy (from the command line" in run_command(f"{command} replica --policy policy")[1]
    assert "Trust policy: none" in run_command(f"{command} replica")[1]
    assert json.loads(run_command(f"{command} replica --policy policy --json")[1])["trust_policy"]["path"] == "policy"
    assert json.loads(run_command(f"{command} replica --json")[1])["trust_policy"] is None


def test_lineage_returns_what_the_command_prints() -> None:
    traced = glasslog.lineage(TUNED, log="replica", policy="policy")
    assert (bool(traced), traced.publisher, traced.content_root) == (True, LAB, TUNED)
    assert {node["name"] for node in traced.nodes} == {"tuned", "tune-run", "base", "base-run", "corpus"}
    assert root("base").hex() in {edge["source"] for edge in traced.edges}
    printed = run_command(f"model lineage {TUNED} --log replica --policy policy --json").json
    assert json.loads(json.dumps(traced.to_dict())) == printed
    assert glasslog.lineage("ab" * 32, log="replica", policy="policy").status == 4
    assert glasslog.lineage(TUNED, log="replica").status == 3


def test_the_package_has_the_version_that_the_command_prints() -> None:
    assert run_command("--version --json").json["version"] == glasslog.__version__


def test_assess_fits_one_screen_and_begins_with_its_result() -> None:
    command = f"model assess {TUNED} --log replica --policy policy"
    text, verbose = run_command(command).stdout, run_command(f"{command} --verbose").stdout
    lines = text.splitlines()
    assert lines[0] == f"NOT FLAGGED: tuned@1 by {LAB}"
    assert len(lines) <= 12
    assert all(name in text for name in ("made from", "base", "corpus", "10 steps"))
    assert f"attested by {LAB}" not in text
    assert verbose.splitlines()[0] == lines[0]
    assert "  claims       consistent: " in verbose
    for detail in ("tune-run", "base-run", "claimed by the leader", "Stage 2: "):
        assert detail in verbose


def test_the_first_line_of_assess_says_what_qualifies_the_result() -> None:
    unconfirmed, unknown = (
        f"model assess {TUNED} --log replica",
        f"model assess {'ab' * 32} --log replica --policy policy",
    )
    assert run_command(unconfirmed).stdout.startswith("UNKNOWN in an unconfirmed log: ")
    assert run_command(unknown).stdout.startswith("UNKNOWN: ")
    assert run_command(f"{unconfirmed} --verbose").stdout.startswith("UNKNOWN in an unconfirmed log: ")
    assert "The search covered" in run_command(f"{unknown} --verbose").stdout


def test_lineage_shows_releases_and_pinned_bases() -> None:
    assert "\nrelease pkg:" in run_command(f"model lineage {TUNED} --log replica --policy policy")[1]
    status, output, _ = run_command("model lineage model --log replica --policy policy")
    assert (status, "no attestation" in output) == (0, False)
    assert f"cited as hf://lab/public@{COMMIT[:12]}" in output


@pytest.fixture
def hub(tmp_path: Path) -> Iterator[Hub]:
    yield from serve_hub(tmp_path / "hub")


def test_reading_commands_take_hub_locations_and_snapshots(hub: Hub) -> None:
    hub.push("lab/model", Path("model"))
    for model in ("hf://lab/model", resolve("hf://lab/model").path):
        for command in ("model assess", "log search", "model lineage"):
            _, output, errors = run_command(f"{command} {model} --log replica --policy policy")
            assert output == run_command(f"{command} model --log replica --policy policy")[1], errors
            assert LAB in output
