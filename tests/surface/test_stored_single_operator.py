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
from surface.stored import find_releases, make_cases, read_results
from surface.stored_commands import run_on_single_operator
from surface.stored_operator import (
    ALLOWLIST,
    ANY_AGE,
    MIRROR,
    OPERATOR,
    POLICY,
    check_verdict,
    describe_verdict,
    run_as_operator,
    unpack_single_operator,
)

RELEASES = find_releases("single_operator")
RELEASED, PINNED = f"--publisher {OPERATOR}", f"--pinned-by {OPERATOR}"
RECIPE = "attest model models/exported --made-from models/trained"
AUDIT = f"audit {MIRROR}"
# The verdicts are stored under the words that the release was given.
RESPELLED = {"log mirror check mirror --policy log/policy": f"log mirror check {MIRROR}"}
RECALLED_OFFLINE = f"verify models/recalled {RELEASED} {POLICY} --offline"
AUDIT_WITH_FIRST_POLICY = "audit --log mirror --policy first.policy"


@pytest.fixture(scope="module", params=make_cases(RELEASES))
def release(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(scope="module")
def folder(release: str, tmp_path_factory: pytest.TempPathFactory) -> Path:
    return unpack_single_operator(release, tmp_path_factory.mktemp("stored"))


@pytest.fixture(scope="module")
def verdicts(release: str) -> dict[str, Any]:
    return read_results(release, "verdicts")


@pytest.mark.parametrize("command", list(read_results(RELEASES[-1], "verdicts")))
def test_verdict_is_the_released_one(
    release: str, folder: Path, verdicts: dict[str, Any], command: str, tmp_path: Path
) -> None:
    released = verdicts[command]
    if command == RECALLED_OFFLINE:  # the withdrawal now counts on a machine that has seen it, and on no other
        describe_verdict(folder, f"verify models/recalled {ALLOWLIST}")
        assert describe_verdict(folder, command)["reasons[0].code"] == "withdrawn"
        folder = unpack_single_operator(release, tmp_path)
        shutil.rmtree(tmp_path / "state", ignore_errors=True)
    if command == AUDIT_WITH_FIRST_POLICY:  # it now follows the transition, and gives the current policy's verdict
        policy = {path: value for path, value in released.items() if path.startswith("trust_policy")}
        released = verdicts[AUDIT] | policy
    check_verdict(folder, RESPELLED.get(command, command), released)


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
    run_as_operator(folder, f"{RECIPE} --recipe again.recipe -o again.json")
    stored = (folder / "exported.recipe").read_bytes()
    assert b"glasslog/recipe/v2" in stored
    assert (folder / "again.recipe").read_bytes() == stored


@pytest.mark.processes
def test_log_continues_and_readers_see_the_changes(release: str, tmp_path: Path) -> None:
    folder = unpack_single_operator(release, tmp_path)
    shutil.copytree(folder / "mirror", folder / "stored-mirror", symlinks=True)

    run_on_single_operator(folder)

    def verify(model: str, options: str = ALLOWLIST) -> tuple[int, str | None]:
        verdict = describe_verdict(folder, f"verify models/{model} {options}")
        return verdict["exit code"], verdict.get("reasons[0].code")

    assert verify("next") == (0, None)
    assert verify("base") == verify("unsafe") == (1, "withdrawn")
    assert verify("tuned") == (1, "source-withdrawn")
    assert verify("pinned-again") == (0, None)
    assert verify("without-root-unsafe", f"{PINNED} {MIRROR} {ANY_AGE}") == (0, None)

    audited = describe_verdict(folder, f"audit {MIRROR} --against stored-mirror")
    assert (audited["verdict"], audited["comparisons[0].contradicts"]) == ("intact", False)
