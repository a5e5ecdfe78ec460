"""Is my text in it? From the question to the verdict, by the page and by Python (D20 to D23)."""

from __future__ import annotations

import csv
import io
import json
import re
import shlex
from dataclasses import replace
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from explorer.indexed_logs import export
from explorer.javascript import ask
from explorer.text_questions import Attested, attest, command, given
from glasslog.encoding.statement import from_json
from glasslog.errors import ProtocolError
from glasslog.records import Exclusion, Inclusion, encode_proof
from glasslog.records.text_lookup_messages import TextAnswer, encode_answer, parse_answer, parse_question
from support import audit_ledger
from support.audit_ledger import LAB, OTHER_LAB

POEM = "Grüße aus Köln,\nwo der Dom steht.\n\nUnd der Rhein fließt."
SAVED_AGAIN = " Gru\u0308ße aus\u00a0Köln,\r\nwo der Dom steht. Und der Rhein fließt.\n"
LINE, ABSENT = "A line by itself.", "Nobody wrote this.\nNor this."
PICTURE, LONG = b"\x89PNG\x00\xff", "many words " * 50_000
MANY = "\n".join(f"line {number}" for number in range(300))
ROWS = [{"id": number, "text": text} for number, text in enumerate([POEM, LINE, LINE, "1" * 30])]
JSONL = {"rows.jsonl": "".join(json.dumps(row) + "\n" for row in ROWS)}
LINES = {"lines.txt": f"{POEM}\n{LINE}\nline 299\n".replace("\n", "\r\n")}
FILES: dict[str, str | bytes] = {"poem.txt": POEM.replace("\n", "\r\n") + "\r\n", "line.txt": LINE, "a.png": PICTURE}


def write_table() -> dict[str, str]:
    table = io.StringIO()
    csv.writer(table).writerows([("id", "text"), *(row.values() for row in ROWS)])
    return {"rows.csv": table.getvalue()}


DATASETS: dict[str, tuple[Any, str]] = {
    "jsonl": (JSONL, "--plain --normal-field text"),
    "jsonl blinded": (JSONL, "--normal-field text"),
    "csv": (write_table(), "--plain --field text"),
    "csv blinded": (write_table(), "--normal-field text"),
    "lines": (LINES, "--plain --format lines"),
    "lines blinded": (LINES, "--format lines"),
    "folder": (FILES, "--plain"),
    "folder blinded": (FILES, ""),
    "exact folder": (FILES, "--plain --no-normal"),
    "rows": (JSONL, "--plain"),
    "two fields": (JSONL, "--plain --normal-field text --normal-field id"),
    "lists": ({"a.jsonl": json.dumps({"turns": [LINE]}) + "\n"}, "--plain --normal-field turns"),
    "lists alone": ({"a.jsonl": json.dumps({"turns": [LINE]}) + "\n"}, "--plain --field turns"),
    "empty": ({}, "--plain --empty"),
}
ROUNDS: list[tuple[str, str | bytes, str]] = [
    ("jsonl blinded", ABSENT, "out.normal"),
    *((name, ABSENT, "out.normal") for name in ("jsonl", "csv", "lines", "folder", "empty")),
    ("jsonl blinded", SAVED_AGAIN, "in.normal"),
    ("csv blinded", POEM, "in.normal"),
    ("lines blinded", POEM, "in.lines"),
    ("folder blinded", POEM, "in.exact"),
    ("jsonl", POEM, "in.normal"),
    ("csv", POEM, "in.exact"),
    ("csv", SAVED_AGAIN, "in.normal"),
    ("lines", f"{LINE}\n", "in.exact"),
    ("lines", f"{LINE}\n{LINE}", "in.lines"),
    ("lines", POEM, "in.lines"),
    ("folder", SAVED_AGAIN, "in.normal"),
    ("folder", POEM.encode("utf-16"), "in.exact"),
    ("folder", PICTURE, "in.file"),
    ("exact folder", POEM, "in.exact"),
    ("exact folder", SAVED_AGAIN, "out.exact"),
    ("folder", PICTURE + b"!", "out.file"),
    ("folder", MANY, "out.normal"),
    # A part of a record is not found, and the sentence says that it may be there.
    ("jsonl", "wo der Dom steht.", "out.normal"),
    # What no exclusion may deny.
    ("rows", POEM, "cannot.rows"),
    ("two fields", POEM, "cannot.rows"),
    ("rows", POEM.encode("cp1252"), "binary"),
    ("lists", LINE, "opaque.structured"),
    ("lists alone", LINE, "opaque.structured"),
    ("jsonl", json.dumps(ROWS[1]), "open.row"),
    ("lines", MANY, "cut"),
    ("jsonl", POEM.encode("cp1252"), "binary"),
    ("lines", f"{ABSENT}\n{LINE}", "open.lines"),
    ("jsonl", f"{LINE}\nAnd more.", "open.lines"),
    # Where a normal form says nothing. The number has the normal form of another that is there.
    ("jsonl", "1" * 29 + "2", "open.field"),
    ("csv", "1" * 29 + "2", "out.exact"),
    ("csv", "1" * 30, "in.exact"),
    ("jsonl", "new \U000105d2\u0307", "open.field"),
    ("folder", "new \U000105d2\u0307", "out.exact"),
    ("folder", LONG, "out.exact"),
    ("jsonl", LONG, "open.field"),
]


class World(NamedTuple):
    datasets: dict[str, Attested]
    questions: dict[str | bytes, dict[str, Any]]
    answers: dict[tuple[str, str | bytes], bytes]

    def answer(self, name: str, text: str | bytes) -> bytes:
        if (name, text) not in self.answers:
            self.answers[name, text] = self.datasets[name].answer(self.questions[text]["file"])
        return self.answers[name, text]


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> World:
    """Data sets, and for each text one question to them all."""
    folder = tmp_path_factory.mktemp("asked")
    datasets = {name: attest(folder / name, files, *options.split()) for name, (files, options) in DATASETS.items()}
    texts, stated = list(dict.fromkeys(text for _, text, _ in ROUNDS)), [one.stated() for one in datasets.values()]
    questions = ask("records", [{"do": "ask", "text": given(text), "stated": stated} for text in texts])
    return World(datasets, dict(zip(texts, questions, strict=True)), {})


def checking(answer: bytes, text: str | bytes | None, *stated: tuple[str, str]) -> dict[str, object]:
    return {"do": "check", "answer": answer.hex(), "text": given(text), "stated": stated}


def check_by_both(*cases: tuple[Attested, bytes, str | bytes]) -> list[str]:
    """Return the name of what the page says of each answer. ``verify`` has to say the same, or to refuse alike."""
    said = ask("records", [checking(answer, text, dataset.stated()) for dataset, answer, text in cases])
    names = list[str]()
    for (dataset, answer, text), page in zip(cases, said, strict=True):
        python = dataset.verify(answer, text)
        if isinstance(page, dict):
            assert python["status"] == {"contradicts": 1, "unable": 2}[page["state"]], (page, python)
            assert not python["verified"]
            names.append(page["name"].removeprefix("site.text."))
            continue
        (one,) = page
        assert all(python.get(member) == one[member] for member in ("verdict", "headline", "says", "more")), (
            one,
            python,
        )
        names.append(one["name"].removeprefix("site.text."))
        outcome = {"in": ("in", 0), "out": ("not-in", 0)}.get(names[-1].partition(".")[0], ("undecided", 3))
        assert (python["verdict"], python["status"]) == outcome
    return names


def seal(answer: bytes) -> bytes:
    """Return a changed answer with the last line that fits it, as a lying owner would write it."""
    before = answer[answer.index(b"glasslog/") : answer.index(b"[end]")]
    return before + b"[end] " + sha256(b"".join(before.split())).hexdigest().encode()


def test_whole_round(world: World) -> None:
    names = check_by_both(*((world.datasets[name], world.answer(name, text), text) for name, text, _ in ROUNDS))
    assert [
        (name, text[:40], said) for (name, text, wanted), said in zip(ROUNDS, names, strict=True) if said != wanted
    ] == []


def test_statement_tells_beforehand_whether_it_can_answer(world: World) -> None:
    told = dict(zip(DATASETS, world.questions[POEM]["datasets"], strict=True))
    assert {name for name, (can, _) in told.items() if not can} == {"rows", "two fields"}
    assert [told[name][1] for name in ("csv", "lines", "folder")] == [
        f"site.text.unit.{one}" for one in ("field", "line", "file")
    ]
    assert "site.text.cut" in world.questions[MANY]["notes"]
    folder = world.datasets["folder"]
    root = world.datasets["csv"].statement["predicate"]["recordsRoot"]
    odd = [folder.saying(recordsRoot=one) for one in (None, root, 7)]
    odd += [folder.saying(recordForm=one) for one in (None, 7, "file:bytes+jsonl:json")]
    other = Attested(folder.index, {**folder.statement, "predicateType": "urn:example:other"})
    (said,) = ask("records", [{"do": "ask", "text": LINE, "stated": [one.stated() for one in (*odd, other)]}])
    assert said["datasets"] == [
        *[[False, "site.text.cannot.rootless"]] * 3,
        *[[True, "site.text.cannot.partly"]] * 3,
        None,
    ]


def test_question_has_no_word_of_the_text_and_its_command_works_as_typed(
    world: World, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    dataset = world.datasets["jsonl"]
    hostile = dataset.saying(name="glasslog/text-question/v2 [end]\n$(reboot) \u202e")
    (question,) = ask("records", [{"do": "ask", "text": POEM, "stated": [hostile.stated()]}])
    assert not re.search("Dom|Rhein|[$\u202e]", question["file"])
    assert question["command"] in question["file"]
    monkeypatch.chdir(tmp_path)
    Path(question["name"]).write_text(question["file"], "utf-8")
    Path("rows.records").hardlink_to(dataset.index)
    words = shlex.split(question["command"])[1:]
    status, said = command(*words)
    (written,) = tmp_path.glob("answer-*.txt")
    assert (status, said.splitlines()[-1]) == (0, f"Next: send {written.name} to the sender of the question")
    assert dataset.verify(written.read_bytes(), POEM)["verdict"] == "in"
    status, said = command("verify", written, "--value", POEM)
    assert (status, "--value does not apply" in said) == (2, True), said
    counts = json.loads(command(*words, dataset.index, "--json")[1])
    assert [counts[name] for name in ("asked", "answered", "found", "buckets")] == [11, 11, 1, 0]
    refusals = {
        "DATA-07": (world.datasets["csv"].index, "--question", question["name"]),
        "is an answer, not a question": (dataset.index, "--question", written),
        "holds no question": (dataset.index, "--question", dataset.index),
        "DATA-31": (*words[2:], "--value", "x"),
    }
    for wanted, arguments in refusals.items():
        status, said = command("dataset", "prove", *arguments)
        assert (status, wanted in said) == (2, True), said


def test_question_that_asks_too_much_is_refused() -> None:
    asked = "".join(f"[exact] {number:064x}\n" for number in range(521))
    with pytest.raises(ProtocolError, match="more than 520 digests"):
        parse_question(seal(f"glasslog/text-question/v1\n{asked}[end]".encode()))


def test_statement_that_does_not_bear_the_answer_denies_nothing(world: World) -> None:
    rows, folder = world.datasets["jsonl"], world.datasets["folder"]
    forms = rows.statement["predicate"]["normalForms"]
    other_root = {**forms, "root": folder.statement["predicate"]["normalForms"]["root"]}
    of_rows, of_files = world.answer("jsonl", POEM), world.answer("folder", SAVED_AGAIN)
    assert check_by_both(
        (rows.saying(normalForms={**forms, "version": 2}), of_rows, POEM),
        (rows.saying(normalForms=None), of_rows, POEM),
        (rows.saying(normalForms=other_root), of_rows, POEM),
        (rows.saying(records=5_000), of_rows, POEM),
        (folder.saying(normalForms=None), of_files, SAVED_AGAIN),
        (folder.saying(recordForm=None), world.answer("folder", ABSENT), ABSENT),
        (folder.saying(recordForm=None), of_files, SAVED_AGAIN),
        (folder, of_rows, POEM),
        (rows, of_rows, ABSENT),
    ) == [
        "cannot.rows",
        "cannot.rows",
        "open.unanswered",
        "open.count",
        "out.exact",
        "cannot.partly",
        "in.normal",
        "bad.unknown",
        "bad.text",
    ]


def test_owner_who_leaves_proofs_out_gets_no_denial(world: World) -> None:
    cases = list[tuple[Attested, bytes, str]]()
    for name, text in (("folder", ABSENT), ("folder", SAVED_AGAIN), ("lines", POEM)):
        whole = parse_answer(world.answer(name, text))
        denials = {asked: proof for asked, proof in whole.proofs.items() if isinstance(proof, Exclusion)}
        fewer = (
            [{one: denials[one] for one in denials if one != left} for left in denials] if text == ABSENT else [denials]
        )
        cases += [(world.datasets[name], encode_answer(replace(whole, proofs=one)), text) for one in (*fewer, {})]
    assert set(check_by_both(*cases)) == {"open.unanswered"}


def test_owner_who_lies_contradicts_the_root(world: World) -> None:
    dataset, true = world.datasets["folder blinded"], parse_answer(world.answer("folder blinded", POEM))
    asked, there = next((one, proof) for one, proof in true.proofs.items() if isinstance(proof, Inclusion))
    other, absent = next((one, proof) for one, proof in true.proofs.items() if isinstance(proof, Exclusion))
    assert there.opening is not None
    assert absent.neighbour is not None
    sizes = there.distinct, there.total
    lies: list[dict[Any, Inclusion | Exclusion]] = [
        {asked: absent},
        {other: there},
        {asked: Exclusion(there.opening, *sizes, (there.opening.blind(asked[1]), there.count), there.branches)},
        {asked: Exclusion(there.opening, 0, 0, None, ())},
        {other: Inclusion(absent.opening, *sizes, absent.neighbour[1], absent.branches)},
        {other: replace(absent, opening=None)},
    ]
    answers = [encode_answer(replace(true, proofs={**true.proofs, **lie})) for lie in lies]
    answers.append(encode_answer(replace(true, normal_root=None)))
    one = encode_answer(TextAnswer(true.root, None, textless=False, proofs={asked: there}))
    answers += [seal(one.replace(b"[exact]", word)) for word in (b"[other]", b"[forms]", b"[textless]")]
    assert set(check_by_both(*((dataset, answer, POEM) for answer in answers))) == {"bad.false"}


def test_no_changed_byte_of_a_proof_holds_though_the_last_line_fits(world: World) -> None:
    cases = list[bytes]()
    for name in ("folder blinded", "empty"):
        true = parse_answer(world.answer(name, POEM))
        for (level, digest), proof in {type(one[1]): one for one in true.proofs.items()}.values():
            data = encode_proof(proof)
            head = f"glasslog/text-answer/v1[dataset]{true.root.hex()}[forms]{(true.normal_root or b'').hex()}[{level}]"
            changed = [data[:at] + bytes([byte ^ 1 << at % 8]) + data[at + 1 :] for at, byte in enumerate(data)]
            whole, *others = (seal(f"{head}{(digest + one).hex()}[end]".encode()) for one in (data, *changed))
            assert parse_answer(whole).proofs == {(level, digest): proof}
            cases += others
    for answer in cases:
        with pytest.raises(ProtocolError, match=r"DATA-0[1-5]"):
            parse_answer(answer)
    assert {one["name"] for one in ask("records", [checking(one, None) for one in cases])} == {"site.text.bad.false"}


def test_every_changed_byte_is_refused_or_changes_nothing(world: World) -> None:
    text = "wo der Dom steht."
    answer, stated = world.answer("jsonl", text), world.datasets["jsonl"].stated()
    true, counts = ask("records", [checking(answer, text, stated), {**checking(answer, text, stated), "do": "change"}])
    others = [one for said in counts if (one := json.loads(said)) != true]
    assert {one["name"] for one in others} == {f"site.text.bad.{why}" for why in ("damaged", "other", "version")}
    assert sum(counts.values()) == 3 * len(answer)
    read, refused = parse_answer(answer), 0
    for at, byte in enumerate(answer):
        try:
            assert parse_answer(answer[:at] + bytes([byte ^ 1 << at % 8]) + answer[at + 1 :]) == read
        except ProtocolError:
            refused += 1
    assert refused > len(answer) * 0.7


def test_files_survive_mail_and_editors_and_others_are_told_apart(world: World) -> None:
    dataset, question = world.datasets["jsonl"], world.questions[POEM]["file"]
    answer = world.answer("jsonl", POEM)

    def travel(text: str) -> list[bytes]:
        quoted = "Hello,\n\n" + "".join(f"> {line}\u00a0\n" for line in text.splitlines()) + "\n— a friend\n"
        wrapped = re.sub("(.{40})", "\\1\n", " ".join(text.split()))
        changed = (text.replace("\n", "\r\n"), quoted, wrapped, text.upper(), text * 2)
        return [*(one.encode() for one in changed), *(text.encode(one) for one in ("utf-8-sig", "utf-16", "utf-16-be"))]

    assert {parse_question(one) for one in travel(question)} == {parse_question(question.encode())}
    arrived = [*travel(answer.decode()), answer + question.encode(), seal(answer.replace(b"/v2", b"/v1"))]
    assert set(check_by_both(*((dataset, one, POEM) for one in arrived))) == {"in.normal"}
    others = [question.encode(), answer[:-9], answer + world.answer("csv", POEM), answer.replace(b"/v2", b"/v3")]
    assert check_by_both(*((dataset, one, POEM) for one in others)) == [
        "bad.question",
        "bad.damaged",
        "bad.several",
        "bad.version",
    ]
    proof = encode_proof(next(iter(parse_answer(answer).proofs.values())))
    said = ask("records", [checking(one, POEM, dataset.stated()) for one in (proof, PICTURE, b"")])
    assert [one["name"] for one in said] == ["site.text.bad.proof", "site.text.bad.other", "site.text.bad.other"]


def test_reader_comes_back_with_the_text_in_another_form_or_without_it(world: World) -> None:
    dataset, absent = world.datasets["folder"], world.answer("folder", ABSENT)
    as_file = ABSENT.replace("\n", "\r\n").encode() + b"\r\n"
    cases: list[tuple[Attested, bytes, str | bytes]] = [
        (dataset, absent, as_file),
        (dataset, absent, f" {ABSENT}"),
        (dataset, world.answer("folder", POEM), SAVED_AGAIN),
    ]
    assert check_by_both(*cases) == ["out.normal", "open.unanswered", "in.normal"]
    ((said,),) = ask("records", [checking(absent, None, dataset.stated())])
    assert (said["verdict"], "It has 9 of them, and 0 of these" in said["says"]) == ("undecided", True)


def test_stranger_who_states_the_same_root_later_decides_nothing(world: World, tmp_path: Path) -> None:
    rows, restated = world.datasets["rows"], world.datasets["jsonl"]
    as_files = restated.saying(recordForm="file:bytes", normalForms=None)
    log = audit_ledger.World()
    stated = [(LAB, rows), (OTHER_LAB, as_files), (LAB, world.datasets["csv"]), (LAB, restated), (OTHER_LAB, restated)]
    for author, one in stated:
        log.add_height([log.say(author, from_json(json.dumps(one.statement)))])
    answer = world.answer("jsonl", POEM)
    in_log = {**checking(answer, POEM), "mirror": export(log, tmp_path)}
    said, flooded = ask("records", [in_log, checking(answer, POEM, *[rows.stated()] * 51)])
    assert [one["verdict"] for one in said] == ["undecided", "undecided", "in", "in"]
    earlier = f"{LAB} attested the same records earlier, at log index {said[0]['index']}"
    assert said[1]["says"].startswith(f"{earlier}, and describes them differently")
    assert [any(earlier in line for line in one["more"]) for one in said[2:]] == [False, True]
    assert len(flooded) == 50
    assert flooded[0]["more"] == ["More attestations name these records. Only the first 50 were read."]
