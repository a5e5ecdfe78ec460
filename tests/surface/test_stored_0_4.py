"""A released single-operator log, with its pins, withdrawals, allowlist and mirror, gives the same verdicts today."""

from __future__ import annotations

import shutil
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from glasslog.bundle.model_proof import ModelProof
from glasslog_host.errors import OperatingError
from glasslog_lab.recorder._form_lists import read_forms
from glasslog_lab.recorder.journal import read_journal
from glasslog_reader.light import LightClient
from glasslog_store import SearchIndex, Store
from support.web_server import Reply, serve
from surface.outputs import split_lines
from surface.outputs_0_4 import (
    ALLOWLIST,
    ANY_AGE,
    PINNED,
    POLICY,
    RECIPE,
    RELEASED,
    VERDICTS,
    describe_verdict,
    load_verdicts,
    run_as_operator,
)
from surface.stored import SINCE_0_4, unpack_single_operator

AUDIT = split_lines(VERDICTS)[0]
AUDIT_WITH_FIRST_POLICY = "audit --log mirror --policy first.policy"


@pytest.fixture(scope="module", params=SINCE_0_4)
def release(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def folder(release: str, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack_single_operator(release, tmp_path_factory.mktemp("stored"))


@pytest.fixture(scope="module")
def verdicts(release: str) -> dict[str, Any]:
    return load_verdicts(release)


@pytest.mark.parametrize("command", split_lines(VERDICTS))
def test_verdict_is_the_released_one(folder: Path, verdicts: dict[str, Any], command: str) -> None:
    released, today = verdicts[command], describe_verdict(folder, command)
    if command == AUDIT_WITH_FIRST_POLICY:  # it now follows the transition, and gives the current policy's verdict
        policy = {path: value for path, value in released.items() if path.startswith("trust_policy")}
        released = verdicts[AUDIT] | policy
    assert {path: today.get(path, "absent") for path in released} == released


@pytest.mark.parametrize(
    ("model", "status", "code"),
    [
        ("current", 0, None),
        ("recalled", 1, "withdrawn"),
        ("tuned", 0, None),
        ("noncommercial", 1, "wrong-license"),
        ("unsafe", 1, "withdrawn"),
        ("unsafe-tuned", 1, "source-withdrawn"),
        ("pinned-again", 0, None),
        ("pinned-again-tuned", 0, None),
    ],
)
def test_recording_has_the_intended_cases(verdicts: dict[str, Any], model: str, status: int, code: str | None) -> None:
    """A mistake in the script could record one and the same error for every model, which later code would repeat."""
    verdict = verdicts[f"verify models/{model} {ALLOWLIST}"]
    assert (verdict["exit code"], verdict.get("reasons[0].code")) == (status, code)


def test_pin_refuses_changed_files(folder: Path, tmp_path: Path) -> None:
    download = shutil.copytree(folder / "models/base", tmp_path / "download")
    (download / "config.json").write_text("{}")
    verdict = describe_verdict(folder, f"verify {download} {PINNED} --log mirror {POLICY} {ANY_AGE}")
    assert (verdict["exit code"], verdict["reasons[0].code"]) == (1, "file-changed")


def test_reader_of_the_mirror_searches_its_tail_range(folder: Path) -> None:
    def read_file(path: str, _earlier_requests: int) -> Reply:
        file = folder / "mirror" / path.lstrip("/")
        return Reply(body=file.read_bytes()) if file.is_file() else Reply(404)

    with serve(read_file) as (address, requested):
        verdict = describe_verdict(folder, f"verify models/recalled {RELEASED} --log {address} {POLICY} {ANY_AGE}")
    assert verdict["reasons[0].code"] == "withdrawn"
    shards = [path for path in requested if path.startswith("/index/tail/")]
    assert {read_file(shard, 0).status for shard in shards} == {200}


def test_node_keeps_its_search_index(folder: Path) -> None:
    log = folder / "log"
    with Store.open(log / "data", readonly=True) as store, closing(SearchIndex(log / "data.index")) as index:
        stored_size = index.size
        # This indexes nothing new, but it empties an index that is of an unknown version.
        assert index.catch_up(store, until=0) == stored_size > 0


def test_proofs_have_both_parts_of_the_supplement(folder: Path) -> None:
    proof = ModelProof.decode((folder / "models/witnessed/glasslog.proof").read_bytes())
    assert (len(proof.transitions), bool(proof.cosignatures)) == (1, True)


def test_light_client_still_requires_its_witness(folder: Path, verdicts: dict[str, Any], tmp_path: Path) -> None:
    client = LightClient.open(folder / "light-client.state")
    assert client.update(folder / "mirror").checkpoint.root.hex() == verdicts[AUDIT]["published_root"]
    unwitnessed = shutil.copytree(folder / "mirror", tmp_path / "mirror", ignore=shutil.ignore_patterns("witnessed"))
    with pytest.raises(OperatingError) as raised:
        client.update(unwitnessed)
    assert raised.value.code == "WITNESS-07"


def test_run_has_its_cast_and_its_average(folder: Path) -> None:
    journal = folder / "glasslog-records/tune.journal"
    forms = read_forms(journal, read_journal(journal))
    assert sorted((form.kind, len(form.lists)) for form in forms) == [("F16", 1), ("average", 3)]


def test_recipe_of_version_2_is_the_one_that_the_same_models_give(folder: Path) -> None:
    run_as_operator(folder, f"{RECIPE} --recipe again.recipe -o again.json", context="none")
    stored = (folder / "exported.recipe").read_bytes()
    assert b"glasslog/recipe/v2" in stored
    assert (folder / "again.recipe").read_bytes() == stored
