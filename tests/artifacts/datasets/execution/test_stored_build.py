"""A stored index equals one machine's, is updated cheaply, and never proves anything false (D36, D37).

fsspec's ``local://`` is a store that needs no server. ``test_stored_build_processes.py`` uses S3 and Dask.
"""

from __future__ import annotations

import json
import os
import re
import shutil
from dataclasses import dataclass
from pathlib import Path
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

import glasslog
from glasslog_artifacts.datasets.execution import file_groups, stored_build
from glasslog_artifacts.datasets.execution.file_groups import KEYS, SUMMARY, ListedFile, make_groups
from glasslog_artifacts.datasets.index import stored_index
from glasslog_artifacts.datasets.index.index_file import RecordsIndex
from glasslog_artifacts.datasets.index.index_location import locate_index
from glasslog_artifacts.datasets.index.tree_hashing import TILE
from glasslog_host.errors import OperatingError
from support.command_line import run_cli
from support.example_counts import few
from support.sharded_corpus import ANSWERABLE, FORMS, list_proofs, list_texts, write_corpus, write_shard

pytestmark = pytest.mark.usefixtures("in_own_folder")


@pytest.fixture
def in_own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(stored_build, "SLICE_KEYS_MIN", TILE)


@dataclass
class Corpus:
    """A corpus in the current folder, with an index in the store ``bucket``."""

    form: str
    shards: int
    rows: int
    secret: Path | None = Path("secret")

    def __post_init__(self) -> None:
        self.folder = write_corpus(Path("crawl"), self.form, self.shards, self.rows)
        self.bucket = Path("bucket").resolve()
        self.url = f"local://{self.bucket}/crawl.records"

    def attest(self, index: str, **options: object):
        blinding = {"plain": True} if self.secret is None else {"secret": self.secret}
        return glasslog.attest_dataset(self.folder, index=index, jobs=1, **(ANSWERABLE | blinding | options))

    def prove(self, index: str) -> list[bytes]:
        return list_proofs(index, self.secret, self.form, self.shards, self.rows)

    def divide(self, monkeypatch: pytest.MonkeyPatch, groups: int, ranges: int) -> None:
        total = sum(path.stat().st_size + file_groups.FILE_OPENING_BYTES for path in self.folder.rglob("0*"))
        monkeypatch.setattr(file_groups, "GROUP_BYTES_MIN", 1 if groups == self.shards else total // groups)
        monkeypatch.setattr(stored_build, "RANGE_KEYS", 1)
        monkeypatch.setattr(stored_index, "RANGE_BITS_MAX", ranges.bit_length() - 1)

    def list_groups(self) -> dict[Path, int]:
        return {path: path.stat().st_mtime_ns for path in self.bucket.glob(f"*.groups/*{KEYS}")}


def check_same_as_one_machine(corpus: Corpus) -> None:
    alone, stored = corpus.attest("alone.records"), corpus.attest(corpus.url)
    assert stored.raw_statement == alone.raw_statement
    assert corpus.prove(corpus.url) == corpus.prove("alone.records")


@pytest.mark.parametrize(("form", "secret"), [("parquet", Path("secret")), ("jsonl.gz", None), ("year", None)])
def test_attestation_and_proofs_are_those_of_one_machine(form, secret, monkeypatch: pytest.MonkeyPatch) -> None:
    corpus = Corpus(form, 12, 700, secret)  # three slices of the order, the last of them short
    corpus.divide(monkeypatch, 3, 4)
    check_same_as_one_machine(corpus)


MATRIX = [(form, secret, 7, 16) for form in FORMS for secret in (None, Path("secret"))]
MATRIX += [
    (FORMS[(row + column) % 3], Path("secret") if (row + column) % 2 == 0 else None, groups, ranges)
    for row, groups in enumerate((1, 7, 64))
    for column, ranges in enumerate((1, 16, 4_096))
    if (groups, ranges) != (7, 16)
]


@pytest.mark.extended
@pytest.mark.parametrize(("form", "secret", "groups", "ranges"), MATRIX)
def test_the_numbers_of_groups_and_ranges_change_nothing(form, secret, groups, ranges, monkeypatch) -> None:
    corpus = Corpus(form, 64, 70, secret)
    corpus.divide(monkeypatch, groups, ranges)
    check_same_as_one_machine(corpus)
    with RecordsIndex(locate_index(corpus.url)) as index:
        assert (len(corpus.list_groups()), 1 << index.exact.roots.bits) == (groups, ranges)


def test_slices_of_several_tiles_give_the_same_placements(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stored_build, "SLICE_KEYS_MIN", 2 * TILE)
    check_same_as_one_machine(Corpus("jsonl.gz", 7, 2_000, None))


@pytest.mark.parametrize(
    "options", [{"order": False}, {"normal": False}, {"normal_fields": ("text",)}, {"field": "text"}]
)
def test_reading_options_and_from_index_give_the_same_attestation(options) -> None:
    corpus = Corpus("year", 3, 10, None)
    how = {"options": glasslog.ReadOptions(**options), "answerable": False, "one_in": 1_000}
    alone = corpus.attest("alone.records", **how)
    assert corpus.attest(corpus.url, **how).raw_statement == alone.raw_statement
    assert glasslog.attest_dataset(from_index=corpus.url, source="crawled").raw_statement == alone.raw_statement


def test_an_empty_dataset_has_a_stored_index_too() -> None:
    Path("empty.jsonl").touch()
    how = {"source": "crawled", "plain": True, "options": glasslog.ReadOptions(empty=True)}
    url = f"local://{Path.cwd()}/bucket/empty.records"
    assert glasslog.attest_dataset("empty.jsonl", index=url, **how).records_root == (
        glasslog.attest_dataset("empty.jsonl", **how).records_root
    )
    assert "not in the dataset of 0 records" in run_cli("dataset", "prove", url, "--digest", "00" * 32).stdout


# --- updating -----------------------------------------------------------------------------------------


def test_a_changed_corpus_is_indexed_from_its_unchanged_groups(monkeypatch: pytest.MonkeyPatch) -> None:
    corpus = Corpus("jsonl.gz", 20, 5, None)
    corpus.divide(monkeypatch, 5, 2)
    corpus.attest(corpus.url)
    changes = [
        lambda: None,
        lambda: write_shard(corpus.folder, corpus.form, 20, 5),
        (corpus.folder / "0009.jsonl.gz").unlink,
        lambda: write_shard(corpus.folder, corpus.form, 3, 6),
    ]
    for number, change in enumerate(changes):
        before = corpus.list_groups()
        change()
        assert corpus.attest(corpus.url).raw_statement == corpus.attest(f"alone-{number}.records").raw_statement
        assert len(corpus.list_groups().items() - before.items()) == min(number, 1)
    before = corpus.list_groups()
    corpus.attest(corpus.url, cache=False)
    assert len(corpus.list_groups().items() - before.items()) >= 5


@pytest.mark.extended(cases=["another sampling rate", "no n-grams"])
@pytest.mark.parametrize("change", ["a shard is removed", "another sampling rate", "no n-grams"])
def test_a_replaced_index_still_answers_at_the_url_that_the_command_names(change: str) -> None:
    corpus = Corpus("jsonl.gz", 3, 10)
    earlier = corpus.attest(corpus.url)
    expected = corpus.prove(corpus.url)
    if change == "a shard is removed":
        (corpus.folder / "0001.jsonl.gz").unlink()
    options = {"another sampling rate": {"one_in": 2}, "no n-grams": {"answerable": False, "one_in": 1_000}}
    later = corpus.attest(corpus.url, **options.get(change, {}))
    assert later.raw_statement != earlier.raw_statement
    [kept] = re.findall(r"the earlier index is now (\S+),", "\n".join(later.notes))
    assert corpus.prove(kept) == expected
    assert corpus.prove(kept.removeprefix("local://")) == expected  # downloaded
    assert not [note for note in corpus.attest(corpus.url, **options.get(change, {})).notes if "earlier" in note]


@pytest.mark.parametrize("secret", [None, Path("absent"), Path("other")])
def test_a_blinded_index_is_replaced_only_with_its_own_secret(secret: Path | None) -> None:
    corpus = Corpus("jsonl.gz", 3, 10)
    corpus.attest(corpus.url)
    glasslog.attest_dataset(corpus.folder, secret="other", source="crawled")
    before = {path: path.stat().st_mtime_ns for path in Path.cwd().rglob("*")}
    corpus.secret = secret
    with pytest.raises(OperatingError, match=r"DATA-30 .* another root"):
        corpus.attest(corpus.url)
    assert {path: path.stat().st_mtime_ns for path in Path.cwd().rglob("*")} == before


def test_of_two_commands_with_different_secrets_only_the_first_to_finish_attests() -> None:
    corpus = Corpus("jsonl.gz", 3, 10)
    others = []

    def overtake(stage: str, _done: int, _total: int) -> None:
        if stage == "hashing the order":
            others.append(corpus.attest(corpus.url, secret=Path("other")))

    with pytest.raises(OperatingError, match="DATA-30"):
        corpus.attest(corpus.url, on_progress=overtake)
    assert any("all files are read" in note for note in others[0].notes)
    indexed = glasslog.attest_dataset(from_index=corpus.url, secret="other", source="crawled")
    assert indexed.records_root == others[0].records_root


@settings(max_examples=few(200))
@given(st.lists(st.integers(0, 3 << 30), min_size=2, max_size=60), st.data())
def test_adding_or_removing_a_shard_reads_at_most_three_groups(sizes: list[int], data: st.DataObject) -> None:
    files = [ListedFile(f"{number:04}", "json", "", size, "v1") for number, size in enumerate(sizes)]
    odd = data.draw(st.sampled_from(files))
    before, after = data.draw(st.permutations([files, [file for file in files if file != odd]]))
    stored = [group.name + suffix for group in make_groups(before, bytes(32), ()) for suffix in (KEYS, SUMMARY)]
    groups = make_groups(after, bytes(32), set(stored))
    assert [file for group in groups for file in group.files] == after
    assert sum(not group.is_stored for group in groups) <= 3


def test_a_file_without_a_version_is_never_taken_for_an_earlier_one() -> None:
    files = [ListedFile("a", "json", "", 1, "")]
    [group] = make_groups(files, bytes(32), ())
    assert not make_groups(files, bytes(32), {group.name + KEYS, group.name + SUMMARY})[0].is_stored


@pytest.mark.parametrize("stage", ["reading", "merging the exact keys", "merging the sequences keys"])
@pytest.mark.parametrize("shard", ["0000.jsonl.gz", "0005.jsonl.gz"])
def test_a_shard_that_changes_during_the_run_is_refused(stage: str, shard: str, monkeypatch) -> None:
    corpus = Corpus("jsonl.gz", 6, 5, None)
    corpus.divide(monkeypatch, 3, 1)

    def change(name: str, _done: int, _total: int) -> None:
        if name == stage:
            shutil.copyfile(corpus.folder / "0002.jsonl.gz", corpus.folder / shard)

    with pytest.raises(OperatingError, match=f"{shard}' (was|has) changed"):
        corpus.attest(corpus.url, on_progress=change)
    assert not (corpus.bucket / "crawl.records").exists()
    assert corpus.attest(corpus.url).raw_statement == corpus.attest("alone.records").raw_statement


# --- damage -------------------------------------------------------------------------------------------


def damage(path: Path, how: str, random: Random) -> None:
    data = bytearray(path.read_bytes())
    if how == "missing":
        path.unlink()
    elif how == "truncated":
        path.write_bytes(data[: random.randrange(len(data) // 2)])
    else:
        for offset in range(random.randrange(30), len(data), 31):
            data[offset] ^= 1 << random.randrange(8)
        path.write_bytes(data)


@pytest.mark.parametrize("how", ["missing", "truncated", "changed"])
def test_damage_to_any_object_of_an_index_gives_an_error_and_the_next_step_repairs_it(how, monkeypatch) -> None:
    corpus = Corpus("jsonl.gz", 3, 20, None)
    corpus.divide(monkeypatch, 3, 2)
    corpus.attest(corpus.url)

    def read_everything() -> tuple[object, ...]:
        return corpus.prove(corpus.url), glasslog.attest_dataset(from_index=corpus.url, source="crawled").raw_statement

    expected = read_everything()
    objects = [path for path in corpus.bucket.rglob("*") if path.is_file() and ".groups" not in str(path)]
    assert len(objects) == 10  # two heads, two ranges of each kind of key, the order, and the list of files
    for number, path in enumerate(objects):
        damage(path, how, Random(number))
        with pytest.raises(OperatingError, match=r"DATA-26|FILE-01|OVERLAP-01") as error:
            read_everything()
        assert path.name in error.value.fact
        path.unlink(missing_ok=True)
        corpus.attest(corpus.url)
        assert read_everything() == expected


@pytest.mark.parametrize("how", ["missing", "truncated", "changed", "exchanged"])
@pytest.mark.parametrize("suffix", [KEYS, SUMMARY])
def test_a_damaged_group_never_gives_another_root(how: str, suffix: str, monkeypatch: pytest.MonkeyPatch) -> None:
    corpus = Corpus("jsonl.gz", 3, 20, None)
    corpus.divide(monkeypatch, 3, 2)
    expected = corpus.attest(corpus.url).raw_statement
    for parts in corpus.bucket.glob("*.parts"):
        shutil.rmtree(parts)
    path, other, _ = sorted(corpus.bucket.glob(f"*.groups/*{suffix}"))
    if how == "exchanged":
        shutil.copyfile(other, path)
    else:
        damage(path, how, Random(0))
    if suffix == KEYS and how != "missing":
        with pytest.raises(OperatingError, match=f"{path.name}, from which the index is built, is damaged"):
            corpus.attest(corpus.url)
        path.unlink()
    assert corpus.attest(corpus.url).raw_statement == expected


# --- commands -----------------------------------------------------------------------------------------


def glasslog_command(*words: object, status: int = 0):
    done = run_cli(*words)
    assert done.returncode == status, done
    return done


def test_commands_take_the_url_and_find_the_secret_in_the_current_folder() -> None:
    corpus = Corpus("jsonl.gz", 3, 10)
    attest = "attest", "dataset", "crawl", "--source", "crawled", "--index", corpus.url, "--jobs", "1"
    done = glasslog_command(*attest, "--answerable", "--normal-field", "text", "-o", "crawl.json")
    assert "the index will take 112 bytes for each record, and about" in done.stderr
    assert f"dataset prove {corpus.url} RECORD" in done.stderr
    secret = Path("crawl.records.secret").read_text().strip()
    stored = b"".join(path.read_bytes() for path in corpus.bucket.rglob("*") if path.is_file())
    assert secret.encode() not in stored
    assert bytes.fromhex(secret) not in stored

    text = list_texts(1, 10)[4]
    record = "--as", "json", "--value", json.dumps({"text": text})
    glasslog_command("dataset", "prove", corpus.url, *record, "--position", "14", "-o", "proof")
    assert "record 14 of 30" in glasslog_command("verify", "proof", "--statement", "crawl.json", *record).stdout
    Path("text.txt").write_text(f"{text} and more")
    asked = "--statement", "crawl.json", "--content", "text.txt"
    glasslog_command("dataset", "ask", *asked, "-o", "question")
    assert glasslog_command("dataset", "prove", corpus.url, "--question", "question", "-o", "answer", "--json").json[
        "found"
    ]
    glasslog_command("verify", "answer", *asked)
    counted = glasslog_command(
        "dataset", "overlap", "count", "text.txt", "--index", f"{corpus.url}.overlap-text", "--json"
    )
    assert counted.json["found"] > 0

    Path("tokens.bin").write_bytes(b"tokens")
    glasslog_command(
        "attest", "dataset", "tokens.bin", "--source", "crawled", "--derived-from", corpus.url, "-o", "t.json"
    )
    cited, attested = (json.loads(Path(name).read_text())["predicate"] for name in ("t.json", "crawl.json"))
    assert cited["derivedFrom"] == [{"name": "crawl", "digest": attested["recordsRoot"]["digest"]}]

    Path("elsewhere").mkdir()
    os.chdir("elsewhere")
    refused = glasslog_command("attest", "dataset", "../crawl", "--source", "crawled", "--index", corpus.url, status=2)
    assert "another root" in refused.stderr
    assert not [*Path().iterdir()]


def test_an_index_is_the_same_wherever_it_is_copied(monkeypatch: pytest.MonkeyPatch) -> None:
    corpus = Corpus("jsonl.gz", 3, 10, None)
    corpus.attest("alone.records")
    corpus.attest(corpus.url)
    expected = corpus.prove("alone.records")
    assert corpus.prove(str(corpus.bucket / "crawl.records")) == expected  # a stored index that was downloaded
    assert corpus.prove(f"local://{Path.cwd()}/alone.records") == expected  # an index file that was uploaded
    monkeypatch.setattr(stored_index, "HEAD_BYTES_MAX", 100)  # and one that is too large to be read at once
    assert corpus.prove(f"local://{Path.cwd()}/alone.records") == expected


@pytest.mark.parametrize(
    ("index", "fact"),
    [
        ("local://{here}/crawl/index.records", "is inside the dataset"),
        ("LOCAL://{here}/other/../crawl/index.records", "is inside the dataset"),
        ("local://{here}/notes.txt", "already exists, and is not an index"),
        ("local://{here}/other", "is a folder"),
        ("local://{here}/bucket/", "names a bucket or a folder"),
        ("https://127.0.0.1:9/crawl.records", "it is read-only"),
    ],
)
@pytest.mark.parametrize("dataset", ["crawl", "local://{here}/crawl"])
def test_a_place_that_cannot_hold_the_index_is_refused(index: str, fact: str, dataset: str) -> None:
    Path("other").mkdir()
    write_corpus(Path("crawl"), "jsonl.gz", 1, 3)
    Path("notes.txt").write_text("mine")
    words = "attest", "dataset", dataset.format(here=Path.cwd()), "--source", "crawled"
    assert fact in glasslog_command(*words, "--index", index.format(here=Path.cwd()), status=2).stderr
    assert Path("notes.txt").read_text() == "mine"
    assert not [*Path().glob("*.secret")]


def test_a_missing_temporary_folder_is_named_and_the_advice_works() -> None:
    corpus = Corpus("parquet", shards=2, rows=5)
    words = "attest", "dataset", "crawl", "--source", "crawled", "--license", "MIT", "-o", "crawl.json"
    words += "--index", corpus.url, "--tmp", "scratch space", "--jobs", "1"
    refused = run_cli(*words)
    assert "FILE-08 cannot write a temporary file in scratch space: no such file" in refused.stderr
    assert "Next: create that folder" in refused.stderr
    Path("scratch space").mkdir()
    assert run_cli(*words).returncode == 0
