"""Overlap from attesting to the finding: true shares, and what either side could try to change them."""

from __future__ import annotations

import gzip
import io
import json
import os
import random
import subprocess
import sys
import tarfile
import zipfile
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.detection.overlap.challenge_file_formats import Challenge, rank
from glasslog.detection.overlap.ngrams import WORDS, hash_sequence, largest_kept, split_words
from glasslog.detection.overlap.overlap_inputs import PUBLIC_EPOCH
from glasslog.encoding.statement import from_json
from glasslog_artifacts.datasets.ngrams.ngram_hashing import Hasher
from support.audit_ledger import LAB, OTHER_LAB, World, make_single_operator
from support.example_counts import few
from support.overlap_cases import EXAMINER, CaseFolder, change_words, find_index, make_case, make_texts, run, write_rows
from support.paths import SPECS
from support.waiting import PATIENCE

EPOCH = sha256(b"drawn afterwards").digest()
RULES = ("H6", "H7", "H8", "H10", "H11")
OWN, STRANGE = make_texts(150, 60, 1), make_texts(150, 60, 2)
PAGES = [page.read_text("utf-8") for page in sorted(SPECS.rglob("*.md"))]


class Asked:
    """A case that went through, its files, and the options by which later steps find them."""

    def __init__(self, folder: Path, *options: object, world: World | None = None) -> None:
        self.folder = folder
        self.case = make_case(folder, OWN, [*STRANGE, *OWN[:60]], *options, world=world)
        self.where = ("--case", self.case.path, "--policy", self.case.policy)
        self.secret = () if options else ("--secret", folder / "own.records.secret")
        self.questions, self.answers = folder / "questions", folder / "answers"
        self.ask("-o", self.questions)
        run(
            "dataset",
            "overlap",
            "respond",
            self.questions,
            "--index",
            find_index(folder),
            *self.where,
            "-o",
            self.answers,
        )

    def ask(self, *options: object, code: str | None = None) -> Any:
        words = (self.folder / "own.jsonl", *self.where, *self.secret, "--examiner", EXAMINER, *options)
        return run("dataset", "overlap", "challenge", *words, code=code)

    def verify(self, *options: object, code: str | None = None) -> Any:
        said = run(
            "dataset",
            "overlap",
            "verify",
            self.questions,
            self.answers,
            *(options or (*self.where, "--pairs", 1)),
            code=code,
        )
        return said if code else said["predicate"]


@pytest.fixture(scope="module")
def asked(tmp_path_factory: pytest.TempPathFactory) -> Asked:
    return Asked(tmp_path_factory.mktemp("overlap"), "--plain")


@pytest.fixture(scope="module")
def index(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return an index of strange texts that anybody can look into."""
    folder = tmp_path_factory.mktemp("index")
    data = write_rows(folder / "strange.jsonl", STRANGE)
    words = ("attest", "dataset", data, "--source", "other", "--overlap", "--one-in", 10, "--plain", "--json")
    run(*words, "--index", folder / "records")
    return folder / "records.overlap"


def states(finding: dict[str, Any]) -> dict[str, str]:
    return {one["rule"]: one["state"] for one in finding["rules"]}


# --- the procedure --------------------------------------------------------------------------------


def test_a_share_is_found_with_its_bounds_and_is_evidence(asked: Asked) -> None:
    finding = asked.verify()
    share = finding["share"]
    assert float(share["low"]) < 0.4 < float(share["high"])
    assert (finding["outcome"], finding["grade"]) == ("linked", "evidence")
    assert states(finding) == dict.fromkeys(RULES, "held")
    first, *_ = finding["says"].split(": ")
    assert first == (
        f"Of 400 n-grams from dataset 10, sampled after both datasets were committed, "
        f"{share['found']} are in dataset 13"
    )
    assert "only what the other party indexed" in finding["doesNotShow"]


def test_datasets_that_a_single_operator_ordered_give_a_lead(tmp_path: Path) -> None:
    """Z11."""
    finding = Asked(tmp_path, "--plain", world=make_single_operator()).verify()
    assert (finding["outcome"], finding["grade"]) == ("linked", "lead")
    assert states(finding) == {**dict.fromkeys(RULES, "held"), "Z11": "broken"}


@pytest.mark.extended
def test_blinded_data_sets_are_asked_as_others_are(tmp_path: Path) -> None:
    asked = Asked(tmp_path)
    finding = asked.verify()
    assert (finding["outcome"], finding["grade"]) == ("linked", "evidence")
    assert float(finding["share"]["low"]) < 0.4 < float(finding["share"]["high"])
    own, secret = asked.folder / "own.jsonl", tmp_path / "own.records.secret"
    words = ("dataset", "overlap", "respond", asked.questions, "--index", find_index(tmp_path), *asked.where)
    run(*words, "--secret", secret, code="DATA-30")
    assert run(*words, "--json", "-o", tmp_path / "again")["found"] == finding["share"]["found"]
    assert (tmp_path / "again").read_bytes() == asked.answers.read_bytes()
    run("dataset", "overlap", "challenge", own, *asked.where, "--examiner", EXAMINER, code="OVERLAP-04")


def test_anybody_who_asks_again_has_the_same_questions(asked: Asked, tmp_path: Path) -> None:
    asked.ask("-o", tmp_path / "again")
    assert (tmp_path / "again").read_bytes() == asked.questions.read_bytes()


def test_more_pairs_that_were_asked_about_widen_the_bounds(asked: Asked) -> None:
    one, many = asked.verify(), asked.verify(*asked.where, "--pairs", 50)
    assert float(many["share"]["low"]) < float(one["share"]["low"])
    assert many["tries"][0]["count"] == "50"


def test_a_finding_is_a_lead_where_a_rule_was_not_kept(asked: Asked) -> None:
    for options, broken in (
        ((*asked.where,), {"H10": "unknown"}),
        ((*asked.where, "--pairs", 1, "--examiner", "Another Institute"), {"H8": "unknown"}),
        ((*asked.where, "--pairs", 1, "--examiner", LAB), {"H8": "broken"}),
    ):
        finding = asked.verify(*options)
        assert (finding["outcome"], finding["grade"]) == ("linked", "lead")
        assert states(finding) == {**dict.fromkeys(RULES, "held"), **broken}


def test_a_small_data_set_is_told_what_gives_more_questions(tmp_path: Path) -> None:
    case = tmp_path / "case"
    case.mkdir()
    for name, texts in (("own", OWN[:2]), ("other", STRANGE)):
        data = write_rows(tmp_path / f"{name}.jsonl", texts)
        words = ("attest", "dataset", data, "--source", "other", "--overlap", "--one-in", 4, "--plain")
        run(*words, "--index", tmp_path / name, "-o", case / f"{name}.json")
    ask = (
        "dataset",
        "overlap",
        "challenge",
        tmp_path / "own.jsonl",
        "--case",
        case,
        "--examiner",
        EXAMINER,
        "-o",
        tmp_path / "q",
    )
    assert "--one-in 1` keeps more" in run(*ask)  # but no 400: there are 106 sequences


def test_public_texts_are_not_asked_for(asked: Asked, tmp_path: Path) -> None:
    public = write_rows(tmp_path / "public.jsonl", OWN[:60])
    twice = write_rows(tmp_path / "again.jsonl", OWN[:70])
    said = asked.ask("--public", public, "--public", twice, "-o", tmp_path / "questions")
    left, struck = (int(said.split(mark)[0].split()[-1]) for mark in (" n-grams", " are in the public"))
    assert left == pytest.approx(8 * struck / 7, rel=0.2)
    answers = tmp_path / "answers"
    run(
        "dataset",
        "overlap",
        "respond",
        tmp_path / "questions",
        "--index",
        find_index(asked.folder),
        *asked.where,
        "-o",
        answers,
    )
    finding = run("dataset", "overlap", "verify", tmp_path / "questions", answers, *asked.where, "--pairs", 1)[
        "predicate"
    ]
    assert (finding["outcome"], finding["grade"], finding["share"]["found"]) == ("not-linked", "nothing", 0)
    assert "none is in dataset 13: an overlap below 0.75 %" in finding["says"]
    assert "n-grams that occur in the listed public texts were excluded" in finding["says"]
    assert "public.jsonl" in finding["method"]["parameters"]
    assert "all" in asked.ask("--public", asked.folder / "own.jsonl", code="OVERLAP-07").fact


@pytest.mark.extended
def test_a_sample_is_counted(index: Path, tmp_path: Path) -> None:
    sample = write_rows(tmp_path / "seized.jsonl", STRANGE[:100])
    said = run("dataset", "overlap", "count", sample, "--index", index, "--json")
    assert said["found"] == said["sequences"] > 400
    assert (said["low"], said["high"]) == (pytest.approx(1, abs=0.01), 1)
    (tmp_path / "disk").mkdir()
    (tmp_path / "disk" / "notes.txt").write_text("\n".join(STRANGE))
    (tmp_path / "disk" / "letter.doc").write_bytes(b"\xd0\xcf\x11\xe0\0" * 99)
    assert "1 of the sample's records have no text" in run(
        "dataset", "overlap", "count", tmp_path / "disk", "--index", index
    )
    sample = write_rows(tmp_path / "short.jsonl", ["not so long"])
    assert "of the 0 n-grams" in run("dataset", "overlap", "count", sample, "--index", index, code="OVERLAP-07").fact


# --- what is refused ------------------------------------------------------------------------------


def test_questions_that_were_changed_are_not_answered(asked: Asked, tmp_path: Path) -> None:
    data = asked.questions.read_bytes()
    word = OWN[0].split()[0].encode()
    (tmp_path / "questions").write_bytes(data.replace(word, word[::-1]))
    index = find_index(asked.folder)
    error = run(
        "dataset", "overlap", "respond", tmp_path / "questions", "--index", index, *asked.where, code="OVERLAP-02"
    )
    assert "not proven to be in the owner's dataset" in error.fact
    (tmp_path / "questions").write_bytes(data[:-9])
    run("dataset", "overlap", "respond", tmp_path / "questions", "--index", index, *asked.where, code="OVERLAP-01")
    run(
        "dataset",
        "overlap",
        "respond",
        asked.questions,
        "--index",
        asked.folder / "own.records",
        *asked.where,
        code="OVERLAP-01",
    )


def test_another_index_than_the_logged_one_answers_nothing(asked: Asked, tmp_path: Path) -> None:
    index, other = tmp_path / "x.records", asked.folder / "other.jsonl"
    run("attest", "dataset", other, "--source", "other", "--overlap", "--plain", "--index", index, "--json")
    words = ("dataset", "overlap", "respond", asked.questions, "--index", f"{index}.overlap", *asked.where)
    assert "but the challenge is for" in run(*words, code="OVERLAP-03").fact


def test_an_examiner_without_a_name_is_refused_before_anybody_answers(asked: Asked, tmp_path: Path) -> None:
    """The finding could not name it, and that came out once both sides had done their part."""
    words = (asked.folder / "own.jsonl", *asked.where, "-o", tmp_path / "questions")
    for name in ("", "x" * 300):
        run("dataset", "overlap", "challenge", *words, "--examiner", name, code="PRED-04")
    assert not (tmp_path / "questions").exists()


def test_only_the_logged_data_set_can_be_asked_from(asked: Asked, tmp_path: Path) -> None:
    """An owner who leaves records out, or adds some, comes to another root (H8)."""
    part = write_rows(tmp_path / "own.jsonl", OWN[:60])
    words = ("dataset", "overlap", "challenge", part, *asked.where, *asked.secret, "--examiner", EXAMINER)
    assert "neither dataset in the case" in run(*words, code="OVERLAP-04").fact


def test_a_table_is_asked_from_as_it_was_attested(tmp_path: Path) -> None:
    """What decides the root of a data set can be said again, and what lies beside its files is none of them."""
    folder, case = tmp_path / "own", tmp_path / "own" / "case"
    case.mkdir(parents=True)
    rows = "".join(f"{at}|{text}\n" for at, text in enumerate(OWN))
    (folder / "own.csv").write_text(f"from a spreadsheet\nid|text\n{rows}", "cp1252")
    options = ("--separator", "|", "--skip-lines", 1, "--encoding", "cp1252")
    other = write_rows(tmp_path / "other.jsonl", OWN)
    words = ("attest", "dataset", "--source", "other", "--overlap", "--one-in", 10, "--plain")
    run(*words, folder, *options, "--index", folder / "own.records", "-o", case / "own.json")
    run(*words, other, "--index", tmp_path / "other.records", "-o", case / "other.json")
    ask = (
        "dataset",
        "overlap",
        "challenge",
        folder,
        *options,
        "--case",
        case,
        "--examiner",
        EXAMINER,
        "-o",
        folder / "questions",
    )
    for _ in range(2):
        assert run(*ask, "--json")["questions"] == 400
    run(*ask, "--field", "text", code="OVERLAP-04")


def test_a_case_needs_the_first_random_bytes_of_somebody_else(tmp_path: Path) -> None:
    case = CaseFolder(tmp_path)
    where = ("--overlap", "--case", case.path, "--policy", case.policy)
    own, other = write_rows(tmp_path / "own.jsonl", OWN), write_rows(tmp_path / "other.jsonl", STRANGE)
    words = ("attest", "dataset", other, "--source", "other", "--index", tmp_path / "i", "--json", "--plain")
    case.draw("beacon-0")
    case.attest("own", LAB, own, "--plain")
    assert "1 dataset" in run(*words, *where, code="OVERLAP-04").fact
    case.attest("same", OTHER_LAB, own, "--plain")
    assert "their datasets are identical" in run(*words, *where, code="OVERLAP-04").fact
    (case.path / "same").unlink()
    size = len(case.world.leaves)
    case.attest("other", OTHER_LAB, other, "--plain")
    case.draw("held-back", after=size)  # whoever leads a height could read them before it fixes its data
    case.draw("party", OTHER_LAB)  # of the other side: nobody has to believe that they are random
    case.draw("party-2", OTHER_LAB)
    assert "beacon value that was published after both" in run(*words, *where, code="OVERLAP-04").fact
    case.draw("beacon-1")
    first = run(*words, *where)["statements"][0]["statement"]["predicate"]["overlap"]["epoch"]
    case.draw("beacon-2")
    assert run(*words, *where)["statements"][0]["statement"]["predicate"]["overlap"]["epoch"] == first
    (case.path / "beacon-1").unlink()
    assert "first beacon value after" in run(*words, *where, code="OVERLAP-05").fact


def test_without_a_log_there_are_leads(tmp_path: Path) -> None:
    """Both sides attest with the public epoch, and hand one another their statements."""
    case = tmp_path / "case"
    case.mkdir()
    for name, texts in (("own", OWN), ("other", [*STRANGE, *OWN])):
        data = write_rows(tmp_path / f"{name}.jsonl", texts)
        words = ("attest", "dataset", data, "--source", "other", "--overlap", "--one-in", 10, "--plain")
        run(*words, "--index", tmp_path / name, "-o", case / f"{name}.json")
    files = tmp_path / "questions", tmp_path / "answers"
    run(
        "dataset",
        "overlap",
        "challenge",
        tmp_path / "own.jsonl",
        "--case",
        case,
        "--examiner",
        EXAMINER,
        "-o",
        files[0],
    )
    run(
        "dataset", "overlap", "respond", files[0], "--index", tmp_path / "other.overlap", "--case", case, "-o", files[1]
    )
    finding = run("dataset", "overlap", "verify", *files, "--case", case, "--pairs", 1)["predicate"]
    assert (finding["outcome"], finding["grade"]) == ("linked", "lead")
    assert states(finding) == {**dict.fromkeys(RULES, "held"), "H6": "broken", "H7": "broken"}
    assert "from the dataset “own.jsonl”, 400 are in the dataset “other.jsonl”" in finding["says"]
    assert "either side could have prepared" in finding["says"]
    assert "No log shows who attested the challenged index" in finding["rules"][1]["note"]


# --- attesting ------------------------------------------------------------------------------------


def test_an_index_of_sequences_changes_nothing_else(tmp_path: Path) -> None:
    data = write_rows(tmp_path / "own.jsonl", OWN)
    words = ("attest", "dataset", data, "--source", "other", "--json", "--plain", "--index", tmp_path / "i")
    plain = run(*words)["statements"][0]["statement"]
    index = (tmp_path / "i").read_bytes()
    more = run(*words, "--overlap", "--one-in", 100)["statements"][0]["statement"]
    assert (tmp_path / "i").read_bytes() == index
    said = more["predicate"].pop("overlap")
    assert more == plain
    assert said["oneIn"] == 100
    assert said["epoch"]["digest"]["sha256"] == PUBLIC_EPOCH.hex()
    run(*words, "--one-in", 5, code="DATA-34")
    run("attest", "dataset", "--from-index", tmp_path / "i", "--source", "other", "--overlap", code="DATA-34")


def test_what_lies_beside_a_data_set_is_no_part_of_it(tmp_path: Path) -> None:
    write_rows(tmp_path / "own.jsonl", OWN)
    words = ("attest", "dataset", tmp_path, "--source", "other", "--json", "--plain", "--index", tmp_path / "i")
    first, second = (run(*words, "--overlap", "--one-in", 10)["statements"][0]["statement"] for _ in range(2))
    assert first == second


def write_tar(path: Path, texts: list[str]) -> None:
    with tarfile.open(path, "w") as archive:
        for at, text in enumerate(texts):
            for name, data in ((f"{at:03}.png", b"\x89PNG\0"), (f"{at:03}.txt", text.encode())):
                info = tarfile.TarInfo(name)
                info.size = len(data)
                archive.addfile(info, io.BytesIO(data))


def write_table(texts: list[str], separator: str = ",") -> str:
    return f"id{separator}text\r\n" + "".join(f"{at}{separator}{text}\r\n" for at, text in enumerate(texts))


def write_as(folder: Path, form: str, texts: list[str]) -> Path:
    """Write texts as people keep them."""
    path = folder / f"texts.{form}"
    if form == "tar":
        write_tar(path, texts)
    elif form == "parquet":
        arrow, parquet = pytest.importorskip("pyarrow"), pytest.importorskip("pyarrow.parquet")
        rows = {
            "text": arrow.array([text.encode() for text in texts[:75]] + [None] * 75, arrow.binary()),
            "more": texts,
        }
        parquet.write_table(arrow.table(rows), path)
    elif form == "zip":
        with zipfile.ZipFile(path, "w") as archive:
            for at, text in enumerate(texts):
                archive.writestr(f"{at}.txt", text)
    else:
        path.write_bytes(
            {
                "csv": write_table(texts).encode("utf-8-sig"),
                "tsv": write_table(texts, "\t").encode("utf-16"),
                "json": json.dumps([[text.upper()] for text in texts]).encode(),
                "txt": "\n\n".join(texts).encode("utf-16"),
                "jsonl.gz": gzip.compress("".join(json.dumps(text) + "\n" for text in texts).encode()),
            }[form]
        )
    return path


@pytest.mark.extended
@pytest.mark.parametrize("form", ["csv", "tsv", "json", "txt", "jsonl.gz", "tar", "zip", "parquet"])
def test_texts_are_found_in_whatever_files_they_come(index: Path, tmp_path: Path, form: str) -> None:
    sample = write_as(tmp_path, form, STRANGE)
    said = run("dataset", "overlap", "count", sample, "--index", index, "--json")
    assert said["found"] > 700
    assert said["sequences"] - said["found"] < (150 if form == "txt" else 1)  # where one text ends and the next begins


@pytest.mark.parametrize("form", ["csv", "json", "tar", "txt", "parquet"])
def test_questions_show_records_of_whatever_files(tmp_path: Path, form: str) -> None:
    """What a reader finds in a record is what the other side finds in the record that it is shown."""
    case = tmp_path / "case"
    case.mkdir()
    own, other = write_as(tmp_path, form, OWN), write_rows(tmp_path / "other.jsonl", OWN)
    for at, data in enumerate((own, other)):
        words = ("attest", "dataset", data, "--source", "other", "--overlap", "--one-in", 10, "--plain")
        run(*words, "--index", tmp_path / f"i{at}", "-o", case / f"{at}.json")
    run(
        "dataset",
        "overlap",
        "challenge",
        own,
        "--case",
        case,
        "--examiner",
        EXAMINER,
        "-o",
        tmp_path / "q",
        "--questions",
        100,
    )
    questions = Challenge.decode((tmp_path / "q").read_bytes())
    assert len(questions.verify()) == 100


def test_many_long_texts_are_read_some_at_a_time(monkeypatch: pytest.MonkeyPatch) -> None:
    whole = Hasher(EPOCH, 3).find(STRANGE)
    monkeypatch.setattr("glasslog_artifacts.datasets.ngrams.ngram_hashing._TOGETHER_CHARACTERS", 1_000)
    for part, expected in zip(Hasher(EPOCH, 3).find(STRANGE), whole, strict=True):
        assert part.tolist() == expected.tolist()


@pytest.mark.extended
def test_a_second_index_is_not_the_one_to_be_asked(tmp_path: Path) -> None:
    """Else the other side could make another as soon as it knows what was drawn (H7)."""
    case = make_case(tmp_path, OWN, [*STRANGE, *OWN[:60]], "--plain")
    where = ("--case", case.path, "--policy", case.policy)
    first = (case.path / "index").read_bytes()
    again = ("--overlap", "--one-in", 11, "--plain", *where)
    case.attest("index-2", OTHER_LAB, tmp_path / "other.jsonl", *again)
    case.draw("beacon-3")
    files = tmp_path / "questions", tmp_path / "answers"

    def ask() -> Challenge:
        run("dataset", "overlap", "challenge", tmp_path / "own.jsonl", *where, "--examiner", EXAMINER, "-o", files[0])
        return Challenge.decode(files[0].read_bytes())

    assert ask().one_in == 10
    (case.path / "index").unlink()
    assert ask().one_in == 11
    run("dataset", "overlap", "respond", files[0], "--index", find_index(tmp_path), *where, "-o", files[1])
    (case.path / "index").write_bytes(first)
    finding = run("dataset", "overlap", "verify", *files, *where, "--pairs", 1)["predicate"]
    assert (finding["grade"], states(finding)["H7"]) == ("lead", "broken")
    assert "had logged another index" in finding["rules"][1]["note"]
    assert "sampled after both datasets were committed" in finding["says"]  # which is true all the same


def test_nobody_logs_an_index_for_another(tmp_path: Path) -> None:
    """Else the owner's own texts, called the other side's index, would be evidence against it (H7)."""
    case = CaseFolder(tmp_path)
    own, other = write_rows(tmp_path / "own.jsonl", OWN), write_rows(tmp_path / "other.jsonl", STRANGE)
    where = ("--case", case.path, "--policy", case.policy)
    case.draw("beacon-0")
    case.attest("own", LAB, own, "--plain")
    case.attest("other", OTHER_LAB, other, "--plain")
    stated = json.loads((tmp_path / "other.other.json").read_text())
    case.log("claimed", LAB, from_json(json.dumps(stated)))
    case.draw("beacon-1")
    words = ("attest", "dataset", own, "--source", "other", "--plain", "--overlap", "--one-in", 10, *where)
    said = run(*words, "--index", tmp_path / "forged", "--json")["statements"][0]["statement"]
    stated["predicate"]["overlap"] = said["predicate"]["overlap"]
    case.log("forged", LAB, from_json(json.dumps(stated)))
    case.draw("beacon-2")
    ask = ("dataset", "overlap", "challenge", own, *where, "--examiner", EXAMINER, "-o", tmp_path / "questions")
    assert "an n-gram index" in run(*ask, code="OVERLAP-04").fact
    (case.path / "other").unlink()  # now only the owner stated the other's root
    run(*ask)
    [index] = tmp_path.glob("forged.overlap-*")
    run("dataset", "overlap", "respond", tmp_path / "questions", "--index", index, *where, "-o", tmp_path / "answers")
    verify = ("dataset", "overlap", "verify", tmp_path / "questions", tmp_path / "answers", *where, "--pairs", 1)
    finding = run(*verify)["predicate"]
    assert (finding["outcome"], finding["grade"], states(finding)["H7"]) == ("linked", "lead", "broken")
    assert f"{LAB} logged both datasets" in finding["rules"][1]["note"]


def test_a_case_without_the_bytes_that_questions_rest_on_says_so(asked: Asked, tmp_path: Path) -> None:
    for path in asked.case.path.iterdir():
        if path.name != "beacon-2":
            (tmp_path / path.name).write_bytes(path.read_bytes())
    words = (asked.questions, asked.answers, "--case", tmp_path, "--policy", asked.case.policy)
    assert "the challenge was sampled" in run("dataset", "overlap", "verify", *words, code="OVERLAP-04").fact


def test_a_text_too_long_for_a_record_is_refused_and_not_passed_over(tmp_path: Path) -> None:
    data = tmp_path / "book.txt"
    data.write_bytes(b"a line of nine words that is written often\n" * 400_000)
    words = ("attest", "dataset", data, "--source", "other", "--plain", "--index", tmp_path / "i", "--json")
    error = run(*words, "--overlap", code="OVERLAP-06")
    assert "--format lines" in error.next_step
    assert not (tmp_path / "i").exists()


def test_a_data_set_without_text_says_so(tmp_path: Path) -> None:
    (tmp_path / "picture.png").write_bytes(b"\x89PNG\0" * 9)
    words = ("attest", "dataset", tmp_path / "picture.png", "--source", "other", "--index", tmp_path / "i", "--overlap")
    assert "no text of at least eight words" in run(*words, code="OVERLAP-07").fact
    assert [one.name for one in tmp_path.iterdir()] == ["picture.png"]
    data = write_rows(tmp_path / "few.jsonl", OWN[:2])
    asked = ("attest", "dataset", data, "--source", "other", "--index", tmp_path / "i", "--overlap", "--one-in", 99_999)
    error = run(*asked, "--plain", code="OVERLAP-07")
    assert "106 n-grams" in error.fact
    assert "--one-in 1" in error.next_step


# --- estimates, and who would like others ---------------------------------------------------------


def index_texts(texts: list[str], epoch: bytes = EPOCH, one_in: int = 1) -> set[int]:
    return set(Hasher(epoch, one_in).find(texts).numbers.tolist())


def ask_for(own: set[int], other: set[int], draw: bytes, count: int = 400) -> float:
    """Return the share that is found of those which the draw asks for."""
    chosen = sorted(own, key=lambda number: rank(number, draw))[:count]
    return sum(number in other for number in chosen) / len(chosen)


@settings(max_examples=few(40))
@given(st.lists(st.text("ab é\n我们.", max_size=60), max_size=8), st.sampled_from([1, 3]))
def test_many_texts_at_once_give_what_the_definition_says(texts: list[str], one_in: int) -> None:
    found = Hasher(EPOCH, one_in).find(texts)
    expected = [
        (hash_sequence(words[at : at + WORDS], EPOCH), place, at)
        for place, words in enumerate(map(split_words, texts))
        for at in range(len(words) - WORDS + 1)
    ]
    kept = [one for one in expected if one[0] <= largest_kept(one_in)]
    assert list(zip(*(part.tolist() for part in found), strict=True)) == kept


@pytest.mark.extended
@pytest.mark.parametrize("changed", [0.0, 0.05, 0.15])
def test_estimates_on_real_texts_are_near_the_truth(changed: float) -> None:
    """Half of these pages, with some words changed, among others."""
    copied = [change_words(" ".join(split_words(page)), changed, at) for at, page in enumerate(PAGES[::2])]
    own, other = index_texts(PAGES), index_texts([*copied, *STRANGE])
    truth = len(own & other) / len(own)
    share = len(index_texts(PAGES[::2])) / len(own)  # pages differ in length, and each new one changes the selection
    assert truth == pytest.approx(share * (1 - changed) ** WORDS, abs=0.15)
    few_kept = ask_for(index_texts(PAGES, one_in=20), index_texts([*copied, *STRANGE], one_in=20), EPOCH)
    assert few_kept == pytest.approx(truth, abs=4 * (truth * (1 - truth) / 400) ** 0.5)


def test_padding_moves_nothing_that_was_drawn_afterwards() -> None:
    """The owner adds snippets of the other's texts: those that a known draw would ask for."""
    ranked = sorted(
        (rank(hash_sequence(words[at : at + WORDS], PUBLIC_EPOCH), PUBLIC_EPOCH), " ".join(words[at : at + WORDS]))
        for words in map(str.split, STRANGE)
        for at in range(len(words) - WORDS + 1)
    )
    padded = [*OWN, *[snippet for _, snippet in ranked[:200]]]
    known = ask_for(index_texts(padded, PUBLIC_EPOCH), index_texts(STRANGE, PUBLIC_EPOCH), PUBLIC_EPOCH)
    drawn = ask_for(index_texts(padded), index_texts(STRANGE), EPOCH)
    assert known > 0.3
    assert drawn < 0.06


def test_changed_samples_move_nothing_that_was_drawn_afterwards() -> None:
    """Who took everything changes a word in each sequence that a known epoch keeps."""
    chance, changed = random.Random(5), list[str]()
    for text in OWN:
        words = text.split()
        while len(found := Hasher(PUBLIC_EPOCH, 20).find([" ".join(words)]).words):
            words[int(found[0]) + chance.randrange(WORDS)] += "s"
        changed.append(" ".join(words))
    known = ask_for(index_texts(OWN, PUBLIC_EPOCH, 20), index_texts(changed, PUBLIC_EPOCH, 20), PUBLIC_EPOCH)
    drawn = ask_for(index_texts(OWN, one_in=20), index_texts(changed, one_in=20), EPOCH)
    assert known == 0
    assert drawn > 0.5


def test_leaving_out_the_questions_moves_nothing_where_they_are_drawn_after_the_index() -> None:
    """Who took everything has the owner's texts, so it could know which sequences a known draw asks for (H7)."""
    own = index_texts(OWN)
    without = own - set(sorted(own, key=lambda number: rank(number, PUBLIC_EPOCH))[:400])
    assert ask_for(own, without, PUBLIC_EPOCH) == 0
    assert ask_for(own, without, EPOCH) > 0.9


@pytest.mark.processes
def test_numpy_is_named_where_it_is_missing(tmp_path: Path) -> None:
    (tmp_path / "sitecustomize.py").write_text("import sys\nsys.modules['numpy'] = None\n")
    data = write_rows(tmp_path / "own.jsonl", OWN)
    words = ("attest", "dataset", data, "--source", "other", "--plain", "--index", tmp_path / "i", "--json")
    for options in ([], ["--overlap"]):
        command = [sys.executable, "-m", "glasslog_cli", *words, *options]
        environment = os.environ | {"PYTHONPATH": str(tmp_path)}
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=PATIENCE, check=False)
        assert done.returncode != 0
        assert all(part in done.stdout + done.stderr for part in ("EXTRA-01", "numpy>=2", "fsspec")), done
