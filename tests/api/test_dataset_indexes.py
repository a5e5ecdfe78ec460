"""`attest dataset` never loses the index or the secret of an earlier dataset (specs/protocol/datasets.md)."""

import json
from pathlib import Path

import pytest

import glasslog
from support.command_line import run_cli


@pytest.fixture(autouse=True)
def _work_in(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(name, word):
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text(json.dumps({"text": " ".join(f"{word}{n}" for n in range(60)), "id": 1}) + "\n")
    return name


def attest(dataset, **options):
    return glasslog.attest_dataset(dataset, source="crawled", jobs=1, **options)


def read_files():
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file()}


@pytest.mark.parametrize("second", ["de/train.jsonl", "en/train.jsonl"], ids=["another file", "changed"])
@pytest.mark.parametrize("word", ["two", "longer"], ids=["same size", "other size"])
def test_other_data_of_the_same_name_gets_its_own_index_and_secret(second, word):
    first = attest(write("en/train.jsonl", "one"))
    kept = Path(first.index).read_bytes()
    other = attest(write(second, word))
    assert (first.index, other.index) == ("train.jsonl.records", "train.jsonl-2.records")
    assert Path(first.index).read_bytes() == kept
    assert Path(first.secret).read_text() != Path(other.secret).read_text()
    assert attest(second).id == other.id
    assert attest(write("en/train.jsonl", "one")).id == first.id


@pytest.mark.parametrize(
    "options",
    [{"options": glasslog.ReadOptions(normal_fields=("text",))}, {"one_in": 4}],
    ids=["normal form", "n-grams"],
)
def test_other_options_keep_the_records_root_and_the_earlier_files(options):
    first = attest(write("a.jsonl", "one"), answerable=True)
    before = read_files()
    second = attest("a.jsonl", answerable=True, **options)
    assert (second.records_root, second.index) == (first.records_root, "a.jsonl-2.records")
    assert before.items() <= read_files().items()


def test_an_index_that_is_named_is_not_replaced_by_another_root():
    attest(write("a.jsonl", "one"), index="data.records")
    write("b.jsonl", "two")
    before = read_files()
    with pytest.raises(glasslog.OperatingError, match="DATA-36"):
        attest("b.jsonl", index="data.records")
    assert read_files() == before


def test_two_stored_indexes_of_one_name_do_not_share_a_secret(tmp_path):
    urls = [f"memory://{tmp_path.name}/{folder}/web.records" for folder in "ab"]
    first, second = (attest(write(f"{word}.jsonl", word), index=url) for word, url in zip("ab", urls, strict=True))
    assert first.secret == "web.records.secret"
    assert Path(first.secret).read_text() != Path(second.secret).read_text()
    assert [attest(None, from_index=url).id for url in urls] == [first.id, second.id]


def test_the_indexes_in_a_dataset_folder_do_not_become_its_records():
    write("a.jsonl", "one")
    attest(".")
    write("b.jsonl", "two")
    second = attest(".")
    assert second.records == 2
    assert attest(".").id == attest(".", dry_run=True).id == second.id


def test_a_dry_run_leaves_no_file_and_previews_a_known_root():
    command = ["attest", "dataset", write("a.jsonl", "one"), "--source", "crawled", "--answerable", "--json"]
    before = read_files()
    assert "roots of the real attestation will differ" in run_cli(*command, "--dry-run").stderr
    assert read_files() == before
    (real,) = run_cli(*command).json["statements"]
    assert run_cli(*command, "--dry-run").json["statements"][0]["id"] == real["id"]
    write("a.jsonl", "two")
    before = read_files()
    assert Path("a.jsonl.records") in before
    assert run_cli(*command, "--dry-run").returncode == 0
    assert read_files() == before
