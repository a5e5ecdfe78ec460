"""The stored index, the checkpoints of reading version 3 and the score tables of 0.8.0 give the same results today."""

from __future__ import annotations

from functools import partial
from hashlib import sha256
from pathlib import Path

import pytest

import glasslog
from glasslog.encoding.statement import encode_statement
from glasslog_artifacts.weights.attestation import measure_to_attest
from support.reading_records import describe_reading
from support.sharded_corpus import ANSWERABLE, list_proofs, write_shard
from surface.stored import COMMITS, read_expected, unpack_sample
from surface.stored_operator import ask, check_verdict, run_as_operator

RELEASE = COMMITS["0.8.0"]
FORM, SHARDS, ROWS = "jsonl.gz", 3, 40  # of the corpus in the sample `stored_index`
SECRET = Path("crawl.records.secret")
# Each run of `watermark test` draws its own keys for comparison.
RANDOM = {f"fresh_keys.{name}" for name in ("mean", "deviation", "largest", "as_far")}


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    (folder := tmp_path / "sample").mkdir()
    monkeypatch.chdir(folder)
    return folder


# --- the stored index ---


@pytest.fixture
def index_url(folder: Path) -> str:
    unpack_sample(RELEASE, "stored_index", folder)
    return f"local://{folder}/bucket/crawl.records"


def test_stored_index_of_version_1_gives_the_same_attestation_and_proofs(folder: Path, index_url: str) -> None:
    assert Path("bucket/crawl.records").read_bytes().startswith(b"glasslog-stored-index/v1\n")
    expected = read_expected(folder)
    proofs = list_proofs(index_url, SECRET, FORM, SHARDS, ROWS)
    assert [sha256(proof).hexdigest() for proof in proofs] == expected["proofs"]
    from_index = glasslog.attest_dataset(from_index=index_url, source="crawled")
    attested = glasslog.attest_dataset("crawl", index=index_url, jobs=1, **ANSWERABLE)
    assert from_index.raw_statement["subject"] == attested.raw_statement["subject"]
    assert sha256(encode_statement(attested.raw_statement)).hexdigest() == expected["statement"]


def test_stored_index_takes_a_further_shard(index_url: str) -> None:
    write_shard(Path("crawl"), FORM, SHARDS, ROWS)
    updated = glasslog.attest_dataset("crawl", index=index_url, jobs=1, **ANSWERABLE)
    new = glasslog.attest_dataset("crawl", index="new.records", secret=SECRET, jobs=1, **ANSWERABLE)
    assert updated.raw_statement == new.raw_statement
    prove = partial(list_proofs, secret=SECRET, form=FORM, shards=SHARDS + 1, rows=ROWS)
    assert prove(index_url) == prove("new.records")


# --- reading version 3 ---


def test_reading_versions_2_and_3_give_the_released_roots(folder: Path) -> None:
    readings = read_expected(unpack_sample(RELEASE, "reading_3", folder))["readings"]
    for name, released in readings.items():
        for number, expected in released.items():
            assert describe_reading(partial(measure_to_attest, Path(name), reading=int(number))) == expected, name


@pytest.mark.parametrize("name", ["plain-zstd", "plain-safetensors", "plain-by-rank", "types"])
def test_checkpoint_that_only_version_3_reads_is_attested_with_that_version(folder: Path, name: str) -> None:
    released = read_expected(unpack_sample(RELEASE, "reading_3", folder))["readings"][name]
    assert released["2"] != released["3"]
    (attested,) = ask(folder, f"attest model {name} --reading 3")["statements"]
    predicate = attested["statement"]["predicate"]
    assert predicate["reading"] == 3
    assert predicate["contentRoot"]["digest"] == {"glasslogTensorsV1": released["3"]["roots"]["content"]}


# --- the weighting owner-v2; tests/frameworks/test_owner_weighting.py measures with the stored plan ---


def test_score_tables_of_version_2_give_the_released_grades(folder: Path) -> None:
    verdicts = read_expected(unpack_sample(RELEASE, "watermark", folder))["verdicts"]
    assert Path("student.table").read_bytes().startswith(b"glasslog coins table v2\n")
    assert [verdict["exit code"] for verdict in verdicts.values()] == [0, 4, 0]  # the control shows nothing
    for command, released in verdicts.items():
        check_verdict(folder, command, {path: value for path, value in released.items() if path not in RANDOM})


def test_stored_key_and_vault_give_a_new_case_file(folder: Path) -> None:
    unpack_sample(RELEASE, "watermark", folder)
    log = "--log mirror --policy policy"
    (secret,) = run_as_operator(folder, "vault list vault").stdout.splitlines()
    run_as_operator(folder, f"vault reveal {secret.split()[0]} --vault vault -o new.opening")
    run_as_operator(folder, f"watermark reveal first.key --opening new.opening -o new.case {log}")
    assert ask(folder, f"watermark test student.table --case new.case {log}")["grade"] == "evidence"
