"""A plan with the weighting owner-v2, from ``watermark init`` to the test (B20 to B23).

The models are real ones whose next word depends on the word before alone, so that a test can say what they prefer.
"""

from __future__ import annotations

import json
import math
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from hashlib import sha256
from http.server import BaseHTTPRequestHandler
from itertools import pairwise
from pathlib import Path
from random import Random
from typing import Any

import pytest

from glasslog.detection.watermark.g_value_scoring import apply_tournament, derive_g_values
from glasslog.detection.watermark.token_pair_score_table import Table
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.measurement_plan import read_plan
from glasslog_trials.testnet import Testnet as Network
from support.bigram_models import SIZE, WORDS, Chances, draw_chances, save_model
from support.command_line import COMMAND, Outcome, run_cli
from support.forged_plans import forge_probabilities
from support.running_testnet import published_size, run_testnet
from support.waiting import wait_until
from support.web_server import run_server
from surface.stored import COMMITS, unpack_sample

tokenizers: Any = pytest.importorskip("tokenizers", reason="tokenizers is not installed")
pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
pytestmark = [pytest.mark.filterwarnings("ignore"), pytest.mark.xdist_group("owner-weighting")]

TEACHER, BASE = draw_chances(1), draw_chances(2)
SHUFFLED = Random(2).sample(WORDS, SIZE)
FINISHED = ("texts.jsonl", "probabilities.safetensors")


def mix(first: Chances, second: Chances, share: float) -> Chances:
    rows = zip(first, second, strict=True)
    return [[(1 - share) * one + share * other for one, other in zip(*pair, strict=True)] for pair in rows]


def glasslog(*arguments: object, status: int = 0) -> Outcome:
    done = run_cli(*arguments)
    assert done.returncode == status, done
    return done


@dataclass
class Case:
    """An owner with a prepared plan and a key, and suspects with another tokenizer."""

    folder: Path
    network: Network
    announced: dict[str, Any] | None = None
    taught: Chances = ()

    def write_plan(self, plan: Path, places: int = 20_000) -> Path:
        plan.mkdir()
        shutil.copy(self.folder / "teacher" / "tokenizer.json", plan)
        shutil.copy(self.folder / "listed.json", plan)
        prompts = [" ".join(Random(number).choices(WORDS[3:], k=3)) for number in range(100)]
        (plan / "prompts.jsonl").write_text("\n".join(map(json.dumps, prompts)))
        (plan / "plan.toml").write_text(f'places = {places}\nreferences = ["listed.json"]\n')
        return plan

    def list_init_words(self, plan: Path, name: str, model: object = None) -> list[str]:
        options = "--plan", plan, "--vault", self.folder / "vault", "--group", name, "-o", self.folder / f"{name}.key"
        node = "--institute", self.network.validators[0].name, "--node", self.network.labs[0].config_path
        return [*map(str, ("watermark", "init", "--model", model or self.folder / "teacher", *options, *node))]

    def measure(self, suspect: object, table: Path, *more: object, plan: Path | None = None, **how: Any) -> Outcome:
        reference = self.folder / how.pop("reference", "base")
        options = "--plan", plan or self.folder / "plan", "--reference", reference, "-o", table
        return glasslog("watermark", "measure", suspect, *options, *more, **how)

    def precheck(self, table: Path) -> float:
        return run_cli("watermark", "precheck", table, "--key", self.folder / "first.key", "--json").json["z"]


@pytest.fixture(scope="module")
def case(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Case]:
    folder = tmp_path_factory.mktemp("owner")
    save_model(folder / "teacher", TEACHER)
    save_model(folder / "listed", BASE)
    save_model(folder / "base", BASE, SHUFFLED)
    glasslog("attest", "model", folder / "listed", "-o", folder / "listed.json")
    glasslog("vault", "new", folder / "vault")
    with run_testnet(folder / "net") as network:
        made = Case(folder, network)
        glasslog("attest", "model", folder / "base", "--node", network.validators[2].config_path, "--wait")
        done = glasslog(*made.list_init_words(made.write_plan(folder / "plan"), "first"), "--json")
        assert "An examiner will see its texts" in done.stderr
        made.announced = done.json
        key = ServingKey.read(folder / "first.key").key
        served = [apply_tournament(row, derive_g_values(key, before, SIZE)) for before, row in enumerate(TEACHER)]
        control = mix(mix(BASE, TEACHER, 0.7), draw_chances(3), 0.1)
        made.taught = mix(control, served, 0.1)
        save_model(folder / "student", made.taught, SHUFFLED)
        save_model(folder / "control", control, SHUFFLED)
        yield made


def read_files(plan: Path) -> dict[str, tuple[int, int, bytes]]:
    return {path.name: (path.stat().st_ino, path.stat().st_mtime_ns, path.read_bytes()) for path in plan.iterdir()}


def digest_files(model: Path) -> dict[str, str]:
    return {path.name: sha256(path.read_bytes()).hexdigest() for path in model.glob("*.json")}


# --- preparing ----------------------------------------------------------------------------------------


def test_a_prepared_plan_is_reused_unchanged_and_needs_no_weights(case: Case) -> None:
    plan = case.folder / "plan"
    before = read_files(plan)
    assert set(before) == {*FINISHED, "prompts.jsonl", "plan.toml", "tokenizer.json", "listed.json"}
    assert glasslog(*case.list_init_words(plan, "first"), "--json").json["coins"] == case.announced["coins"]
    glasslog("attest", "model", case.folder / "teacher", "-o", case.folder / "teacher.json")
    second = glasslog(*case.list_init_words(plan, "second", case.folder / "teacher.json"), "--json")
    assert (second.json["plan"], "warning" in second.stderr) == (case.announced["plan"], False)
    refusal = glasslog(*case.list_init_words(plan, "third", "ab" * 32), status=2)
    assert "was computed with another model" in refusal.stderr
    assert read_files(plan) == before


def test_a_new_plan_gets_the_stronger_weighting(case: Case) -> None:
    assert read_plan(case.folder / "plan").settings.weighting == "owner-v2"


@pytest.mark.parametrize("why", ["it has a key", "it names the weighting"])
def test_a_plan_keeps_the_earlier_weighting(case: Case, tmp_path: Path, why: str) -> None:
    plan = case.write_plan(tmp_path / "plan")
    (plan / "prompts.jsonl").write_text(json.dumps(why))  # or the other tests' plans would be this one
    if why == "it has a key":
        glasslog(*case.list_init_words(plan, "stored", "ab" * 32))
    else:
        (plan / "plan.toml").write_text('weighting = "reference-v1"\nreferences = ["listed.json"]\n')
    before = read_files(plan)
    glasslog(*case.list_init_words(plan, why.replace(" ", "-")))
    assert read_files(plan) == before


def test_an_output_keeps_the_space_after_its_prompt(case: Case) -> None:
    """This tokenizer, like SentencePiece, decodes an output by itself without its leading space."""
    texts = [json.loads(line) for line in (case.folder / "plan" / "texts.jsonl").read_text().splitlines()]
    assert {word for text in texts for word in text.split(" ")} <= set(WORDS)


def test_a_killed_preparation_resumes_to_the_same_files(case: Case, tmp_path: Path) -> None:
    plan = case.write_plan(tmp_path / "plan")
    words = case.list_init_words(plan, "killed")
    kept = {}
    for is_due in (lambda: any(plan.glob(".preparing/[0-9a-f]*")), (plan / "texts.jsonl").exists):
        with subprocess.Popen([*COMMAND, *words], stderr=subprocess.DEVNULL) as process:
            while not is_due():  # without a pause, because each stage takes less than a second
                assert process.poll() is None
            process.kill()
        assert all(path.stat().st_mtime_ns == time for path, time in kept.items() if path.exists())
        kept |= {path: path.stat().st_mtime_ns for path in [*plan.glob(".preparing/[0-9a-f]*"), *plan.glob("texts*")]}
    glasslog(*words)
    assert (plan / "texts.jsonl").stat().st_mtime_ns == kept[plan / "texts.jsonl"]
    assert all((plan / name).read_bytes() == (case.folder / "plan" / name).read_bytes() for name in FINISHED)
    assert not (plan / ".preparing").exists()


@pytest.mark.parametrize(
    ("fault", "fact"),
    [
        ("no weights", "computing it needs the model's weights"),
        ("another tokenizer", "tokenizer.json is not the tokenizer of"),
        ("short texts", "no text in texts.jsonl is longer than the 8 tokens"),
        ("silent model", "ends its output at once"),
        ("edited texts", "was computed before a change of texts.jsonl"),
        ("truncated file", "is damaged or truncated"),
        ("zeroed block", "is damaged or truncated"),
        ("no prose", "the watermark would affect no position"),
    ],
)
def test_a_plan_that_cannot_be_prepared_logs_nothing(case: Case, tmp_path: Path, fault: str, fact: str) -> None:
    plan, model = case.write_plan(tmp_path / "plan"), None
    if fault == "no weights":
        model = case.folder / "listed.json"
        (plan / "plan.toml").write_text('weighting = "owner-v2"\nreferences = ["listed.json"]\n')
    elif fault == "another tokenizer":
        model = case.folder / "base"
    elif fault == "short texts":
        (plan / "texts.jsonl").write_text('"ba be bi"')
    elif fault == "no prose":
        model = save_model(tmp_path / "certain", [[float(word == "ba") for word in WORDS]] * SIZE)
    elif fault == "zeroed block":
        shutil.copytree(case.folder / "plan", plan, dirs_exist_ok=True)
        (plan / FINISHED[1]).write_bytes((plan / FINISHED[1]).read_bytes()[:-4096] + bytes(4096))
    elif fault == "silent model":
        model = save_model(tmp_path / "silent", [[float(word == "[END]") for word in WORDS]] * SIZE)
    else:
        shutil.copytree(case.folder / "plan", plan, dirs_exist_ok=True)
        edited = plan / FINISHED[fault == "truncated file"]
        edited.write_bytes(edited.read_bytes()[:-1])
    secrets = set((case.folder / "vault" / "coins").iterdir())
    assert fact in glasslog(*case.list_init_words(plan, "refused", model), status=2).stderr
    assert set((case.folder / "vault" / "coins").iterdir()) == secrets


# --- measuring ----------------------------------------------------------------------------------------


@pytest.mark.parametrize("reference", ["base", "listed"])
def test_a_student_with_another_tokenizer_is_measured_by_its_weights(case: Case, tmp_path: Path, reference) -> None:
    for suspect in ("student", "control"):
        case.measure(case.folder / suspect, tmp_path / suspect, reference=reference)
    about = Table.decode((tmp_path / "student").read_bytes()).about
    assert about["access"] == "weights"
    assert about["suspect_files"] == digest_files(case.folder / "student")
    assert about["reference_files"] == digest_files(case.folder / reference)
    assert case.precheck(tmp_path / "student") > 12
    assert abs(case.precheck(tmp_path / "control")) < 4.5


def test_measuring_opens_neither_the_key_nor_the_vault(case: Case, tmp_path: Path) -> None:
    program = (
        "import sys, runpy\n"
        "sys.addaudithook(lambda event, values: event == 'open' and print('opens', values[0], file=sys.stderr))\n"
        "runpy.run_module('glasslog_cli', run_name='__main__')"
    )
    words = ["watermark", "measure", "student", "--plan", "plan", "--reference", "base", "-o", tmp_path / "table"]
    done = subprocess.run([sys.executable, "-c", program, *words], cwd=case.folder, capture_output=True, check=True)
    opened = [line for line in done.stderr.decode().splitlines() if not line.endswith((".py", ".pyc"))]
    assert "opens plan/probabilities.safetensors" in opened
    assert not [line for line in opened if line.endswith(".key") or "vault" in line]


def test_a_reference_needs_the_suspects_tokenizer_or_a_place_in_the_plan(case: Case, tmp_path: Path) -> None:
    done = case.measure(case.folder / "student", tmp_path / "table", reference="teacher", status=2)
    assert "lacks the suspect's tokenizer, and is not listed" in done.stderr


def hide_candidates(model: Path, copy: Path) -> Path:
    """Copy a model with the same weights and vocabulary, but a decoder that misspells some words."""
    shutil.copytree(model, copy)
    tokenizer = tokenizers.Tokenizer.from_file(str(copy / "tokenizer.json"))
    hidden = [tokenizers.decoders.Replace(word, word.upper()) for word in WORDS[3::4]]
    spaces = tokenizers.decoders.Replace(tokenizers.Regex("^"), " ")
    tokenizer.decoder = tokenizers.decoders.Sequence([*hidden, spaces])
    tokenizer.save(str(copy / "tokenizer.json"))
    return copy


def test_an_edited_tokenizer_does_not_choose_the_candidates(case: Case, tmp_path: Path) -> None:
    """A content root covers only weights, so an owner could hide the candidates that speak against its key."""
    edited = {name: hide_candidates(case.folder / name, tmp_path / name) for name in ("listed", "base", "control")}
    case.measure(case.folder / "control", tmp_path / "honest", reference="listed")
    case.measure(case.folder / "control", tmp_path / "handed", reference=edited["listed"])
    handed, honest = (Table.decode((tmp_path / name).read_bytes()) for name in ("handed", "honest"))
    assert (handed.packed, handed.texts) == (honest.packed, honest.texts)
    assert handed.about["reference_files"]["tokenizer.json"] != honest.about["reference_files"]["tokenizer.json"]
    for suspect, reference in ((edited["control"], "base"), (case.folder / "control", edited["base"])):
        refused = case.measure(suspect, tmp_path / "table", reference=reference, status=2)
        assert "lacks the suspect's tokenizer" in refused.stderr


def test_outputs_for_only_some_prompts_are_refused_before_they_can_be_logged(case: Case, tmp_path: Path) -> None:
    prompt = json.loads((case.folder / "plan" / "prompts.jsonl").read_text().splitlines()[0])
    (tmp_path / "part.jsonl").write_text(json.dumps({"prompt": prompt, "answer": " ba be bi" * 9}))
    refused = case.measure(tmp_path / "part.jsonl", tmp_path / "table", reference="listed", status=2)
    assert "lack 99 of the plan's 100 prompts" in refused.stderr


def write_earlier_plan(case: Case, plan: Path) -> Path:
    shutil.copytree(case.folder / "plan", plan)
    (plan / "plan.toml").write_text((plan / "plan.toml").read_text().replace("owner-v2", "reference-v1"))
    return plan


def test_a_model_with_too_few_matching_tokens_is_measured_by_its_outputs(case: Case, tmp_path: Path) -> None:
    """Its tokens are the owner's words with a full stop, so it has none of the owner's candidates."""
    suspect = shutil.copytree(case.folder / "student", tmp_path / "suspect")
    tokenizer = json.loads((suspect / "tokenizer.json").read_text())
    words = tokenizer["model"]["vocab"].items()
    tokenizer["model"]["vocab"] = {word if "[" in word else f"{word} .": number for word, number in words}
    (suspect / "tokenizer.json").write_text(json.dumps(tokenizer))
    refused = case.measure(suspect, tmp_path / "table", status=2)
    assert "to score a suspect's own outputs, name a reference with the plan's tokenizer" in refused.stderr
    done = case.measure(suspect, tmp_path / "table", reference="listed")
    assert "match the plan's at only 0% of the positions, so the suspect's own outputs are scored" in done.stderr
    case.measure(suspect, tmp_path / "earlier", plan=write_earlier_plan(case, tmp_path / "plan"), reference="listed")
    table, earlier = (Table.decode((tmp_path / name).read_bytes()) for name in ("table", "earlier"))
    assert (table.about["access"], table.packed) == ("text", earlier.packed)


@contextmanager
def serve_model(chances: Chances, kind: str) -> Iterator[str]:
    """Serve a model like OpenAI's API. ``kind`` says in which form it gives the log-probabilities of a prompt."""

    def list_top(word: str) -> dict[str, float]:
        row = chances[WORDS.index(word)]
        return {WORDS[token]: math.log(row[token]) for token in sorted(range(SIZE), key=lambda token: -row[token])[:20]}

    def answer(body: dict[str, Any]) -> dict[str, Any]:
        prompt = body.get("prompt") or body["messages"][0]["content"]
        words = prompt.split()
        if kind == "ids" and "prompt_logprobs" in body:
            rows = [{word: -9.0} | list_top(before) for before, word in pairwise(words)]
            numbered = [{SHUFFLED.index(word): {"logprob": value} for word, value in row.items()} for row in rows]
            return {"text": "", "prompt_logprobs": [None, *numbered]}
        if kind in {"texts", "letters"} and body.get("echo"):
            tokens = [words[0], *(f" {word}" for word in words[1:])] if kind == "texts" else list(prompt)
            tops = [{f" {word}": value for word, value in list_top(before).items()} for before in words[:-1]]
            tops = tops if kind == "texts" else [{letter: -1.0} for letter in tokens[1:]]
            return {"text": prompt, "logprobs": {"tokens": tokens, "top_logprobs": [None, *tops]}}
        random, written = Random(prompt), [words[-1]]
        for _ in range(body["max_tokens"]):
            written += random.choices(WORDS, chances[WORDS.index(written[-1])])
        text = "".join(f" {word}" for word in written[1:])
        return {"message": {"content": text}} if kind == "chat" else {"text": text}

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["content-length"])))
            data = json.dumps({"choices": [answer(body)]}).encode()
            self.send_response(200)
            self.send_header("content-length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

        def log_message(self, *_arguments: object) -> None:
            pass

    with run_server(Handler) as address:
        yield f"{address}/v1/chat/completions" if kind == "chat" else f"{address}/v1"


@pytest.mark.parametrize(("kind", "reference"), [("texts", "base"), ("texts", "listed"), ("ids", "base")])
def test_an_apis_log_probabilities_of_the_texts_are_matched(case: Case, tmp_path: Path, kind, reference) -> None:
    with serve_model(case.taught, kind) as address:
        done = case.measure(address, tmp_path / "table", "--model", "suspect", reference=reference)
    assert "own outputs" not in done.stderr
    assert case.precheck(tmp_path / "table") > 7.6
    saved = tmp_path / "table.answers.jsonl"
    case.measure(saved, tmp_path / "again", reference=reference)
    assert (tmp_path / "again").read_bytes() == (tmp_path / "table").read_bytes()
    saved.write_text("".join(saved.read_text().splitlines(keepends=True)[3:]))
    assert "the responses lack 3 of the plan's" in case.measure(saved, tmp_path / "part", status=2).stderr


@pytest.mark.parametrize(
    ("kind", "cause"),
    [
        ("chat", "a chat API gives no probabilities for the plan's texts"),
        ("plain", "the suspect gave no probabilities for the plan's texts"),
        ("letters", "the suspect's tokens match the plan's at only 0% of the positions"),
    ],
)
def test_other_apis_are_measured_by_their_outputs(case: Case, tmp_path: Path, kind: str, cause: str) -> None:
    options = "--model", "suspect"
    with serve_model(case.taught, kind) as address:
        for _ in range(2):  # the second run finds the saved responses
            done = case.measure(address, tmp_path / "table", *options, reference="listed")
            assert f"{cause}, so the suspect's own outputs are scored" in done.stderr
        earlier_plan = write_earlier_plan(case, tmp_path / "plan")
        case.measure(address, tmp_path / "earlier", *options, "--text", plan=earlier_plan, reference="listed")
    table, earlier = (Table.decode((tmp_path / name).read_bytes()) for name in ("table", "earlier"))
    assert (table.about["access"], table.packed) == ("text", earlier.packed)
    assert len(table) > 1_000


# --- testing ------------------------------------------------------------------------------------------


def write_handed_plans(case: Case, folder: Path) -> dict[str, Path]:
    """Return the plans with which an owner who knows its key could try to frame the control."""
    forge_probabilities(case.folder / "plan", case.folder / "first.key", folder / "forged")
    other_texts = case.write_plan(folder / "other-texts")
    (other_texts / "texts.jsonl").write_text("".join((case.folder / "plan/texts.jsonl").open().readlines()[:50]))
    glasslog(*case.list_init_words(other_texts, "other"))
    weighting = write_earlier_plan(case, folder / "weighting")
    return {"forged": folder / "forged", "other-texts": other_texts, "weighting": weighting}


def test_only_the_logged_plan_gives_a_grade_in_this_release_and_none_in_the_last(case: Case, tmp_path: Path) -> None:
    _, examiner, third, _ = case.network.validators
    for suspect in ("student", "control"):
        glasslog("attest", "model", case.folder / suspect, "--node", third.config_path, "--wait")
    attest = "--attest", "--watermark", case.announced["coins"], "--examiner", "E", "--node", examiner.config_path
    tables = {name: tmp_path / f"{name}.table" for name in ("student", "control", "forged", "other-texts", "weighting")}
    for suspect in ("student", "control"):
        case.measure(case.folder / suspect, tables[suspect], *attest, "--wait")
    for name, plan in write_handed_plans(case, tmp_path).items():
        case.measure(case.folder / "control", tables[name], *attest, "--wait", plan=plan, reference="listed")
    assert case.precheck(tables["forged"]) > 12
    (tmp_path / "forged" / "probabilities.safetensors").unlink()
    refused = case.measure(case.folder / "control", tmp_path / "none", plan=tmp_path / "forged", status=2)
    assert "has no probabilities.safetensors" in refused.stderr

    size = max(map(published_size, case.network.nodes))
    wait_until(lambda: published_size(examiner) >= size)
    log = "--log", examiner.config.data, "--policy", case.network.policy_path
    opening, case_file = tmp_path / "opening", tmp_path / "case"
    glasslog("vault", "reveal", case.announced["secret"], "--vault", case.folder / "vault", "-o", opening)
    glasslog("watermark", "reveal", case.folder / "first.key", "--opening", opening, "-o", case_file, *log)
    tests = {name: ["watermark", "test", table, "--case", case_file, *log] for name, table in tables.items()}
    assert glasslog(*tests["student"]).stdout.startswith("EVIDENCE")
    assert glasslog(*tests["control"], status=4).stdout.startswith("NOTHING FOUND")
    for name, field in (("forged", "probabilities"), ("other-texts", "texts"), ("weighting", "weighting")):
        headline, reason, *_ = glasslog(*tests[name], status=1).stdout.splitlines()
        assert (headline, field in reason) == ("NOT TESTED", True)
    glasslog("audit", *log)


def test_the_plan_of_0_8_gives_a_table_with_the_released_score(tmp_path: Path) -> None:
    folder = unpack_sample(COMMITS["0.8.0"], "watermark", tmp_path)
    options = "--plan", folder / "plan", "--reference", folder / "base", "-o", folder / "new.table"
    glasslog("watermark", "measure", folder / "student", *options)
    new, stored = (
        glasslog("watermark", "precheck", folder / table, "--key", folder / "first.key", "--json").json["z"]
        for table in ("new.table", "student.table")
    )
    assert new == pytest.approx(stored, rel=1e-3)
