"""Suspects as people have them: behind an interface, or as a file of what they said."""

from __future__ import annotations

import csv
import json
import math
import re
from collections.abc import Callable, Generator, Sequence
from contextlib import contextmanager
from hashlib import sha256
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest
import tenacity

from glasslog.detection.watermark.g_value_scoring import correlate, derive_g_value
from glasslog.detection.watermark.token_pair_score_table import Table
from glasslog.encoding.statement import from_json, to_json
from glasslog.predicates.base import Subject
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.predicates.field_types import STATEMENT, TENSORS, Commitment
from glasslog.predicates.model import Model
from glasslog.predicates.registry import read_statement
from glasslog.predicates.schema import dump_record
from glasslog_host.errors import OperatingError
from glasslog_lab.detection.watermark.api_client import ApiEndpoint, collect_outputs
from glasslog_lab.detection.watermark.measurement_plan import attest_plan, read_plan
from glasslog_lab.detection.watermark.model_outputs import read_output, read_usable_outputs
from glasslog_lab.detection.watermark.plan_settings import Settings
from glasslog_lab.sealing.vault import Vault
from support.command_line import invoke
from support.web_server import run_server

COINS = "ab" * 32
KEY = sha256(b"key").digest()
AT_ONCE = tenacity.wait_none()


# --- labels -----------------------------------------------------------------------------------------


@pytest.fixture
def plan(tmp_path: Path) -> Path:
    folder = tmp_path / "plan"
    folder.mkdir()
    rows = [{"input": f"picture {number}", "candidates": ["3", "8"]} for number in range(200)]
    (folder / "inputs.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))
    return folder


def prefer(number: int) -> float:
    """The probability that a student of coins gives to the first candidate."""
    return 0.7 if derive_g_value(KEY, number) else 0.2


def write_csv(path: Path, header: Sequence[str], rows: Sequence[Sequence[object]], encoding: str = "utf-8") -> Path:
    with path.open("w", newline="", encoding=encoding) as file:
        csv.writer(file, delimiter=";" if encoding == "utf-16" else ",").writerows([header, *rows])
    return path


def write_json(path: Path, rows: Sequence[object]) -> Path:
    path.write_text("".join(json.dumps(row) + "\n" for row in rows))
    return path


FORMS: dict[str, Callable[[Path], Path]] = {
    "probabilities of all classes": lambda folder: write_csv(
        folder / "s.csv", ["1", "3", "8"], [[0.05, prefer(one), 0.95 - prefer(one)] for one in range(200)]
    ),
    "saved by a spreadsheet": lambda folder: write_csv(
        folder / "s.csv",
        ["Input ", "3", "8"],
        [
            [f"picture {one}", str(prefer(one)).replace(".", ","), str(round(0.95 - prefer(one), 2)).replace(".", ",")]
            for one in range(200)
        ],
        "utf-16",
    ),
    "log-odds": lambda folder: write_json(
        folder / "s.jsonl", [{"log_odds": math.log(prefer(one) / (0.95 - prefer(one)))} for one in range(200)]
    ),
}


@pytest.mark.parametrize("form", FORMS)
def test_labels_are_measured_from_what_a_classifier_gives(form: str, plan: Path, tmp_path: Path) -> None:
    done = invoke("watermark", "measure", FORMS[form](tmp_path), "--plan", plan, "-o", tmp_path / "table", "--json")
    assert done.exit_code == 0, done.output
    table = Table.decode((tmp_path / "table").read_bytes())
    assert (table.layers, len(table), table.about["places"], table.about["access"]) == (1, 200, 200, "logits")
    assert correlate(table, KEY).z > 10
    stated = read_statement(attest_plan(read_plan(plan), bytes(32)))
    assert table.about["plan"] == json.loads(json.dumps(dump_record(stated), default=bytes.hex)), "as a test has it"
    assert json.loads(done.stdout)["sha256"] == sha256((tmp_path / "table").read_bytes()).hexdigest()


@pytest.mark.parametrize(
    ("rows", "fact"),
    [
        ([{"3": 0.5, "8": 0.5}] * 199, "has 199 rows, but the plan has 200 inputs"),
        ([{"3": 0.5, "9": 0.5}] * 200, "row 1 has neither log_odds nor both '3' and '8'"),
        ([{"3": 0.5, "8": 0.5}, {"3": 3.5, "8": 0.5}] * 100, "row 2 has a value that is not a probability"),
        ([{"3": 0.5, "8": 0.5, "input": "picture 1"}] * 200, "row 1 has a different input"),
        ([{"log_odds": "much"}] * 200, "row 1: log_odds is not a finite number"),
        ([[0.5, 0.5]] * 200, "row 1 has no named fields"),
    ],
)
def test_labels_that_do_not_fit_the_plan_are_refused(rows: list[Any], fact: str, plan: Path, tmp_path: Path) -> None:
    done = invoke(
        "watermark", "measure", write_json(tmp_path / "s.jsonl", rows), "--plan", plan, "-o", tmp_path / "table"
    )
    assert fact in str(done.exception)
    assert not (tmp_path / "table").exists()


def test_a_measurement_is_logged_before_the_secret_is_opened(plan: Path, tmp_path: Path) -> None:
    table, suspect = tmp_path / "table", FORMS["log-odds"](tmp_path)
    assert "Next: log it" in invoke("watermark", "measure", suspect, "--plan", plan, "-o", table).output
    before = table.read_bytes()
    refused = invoke("watermark", "measure", table, "--plan", plan, "-o", table, "--attest")
    assert "--watermark ID" in str(refused.exception)
    logged = invoke(
        "watermark",
        "measure",
        table,
        "--plan",
        plan,
        "-o",
        table,
        "--attest",
        "--watermark",
        COINS,
        "--examiner",
        "Audit House",
    )
    assert logged.exit_code == 0, logged.output
    assert table.read_bytes() == before, "it was measured already"
    said = read_statement(from_json((tmp_path / "table.finding.json").read_bytes()))
    assert isinstance(said, GradedFinding)
    assert (said.outcome, said.grade, said.measurement and said.measurement.digest) == (
        "pending",
        "nothing",
        {"sha256": sha256(before).digest()},
    )
    assert said.suspect.digest == {"sha256": sha256(suspect.read_bytes()).digest()}
    assert said.reference.digest == {STATEMENT: bytes.fromhex(COINS)}
    assert f"watermark reveal {COINS} --log LOG" in logged.output
    assert f"watermark test {table} --log LOG --policy POLICY --case CASE" in logged.output


def test_a_measurement_can_be_sealed_until_the_test(plan: Path, tmp_path: Path) -> None:
    table, vault = tmp_path / "table", Vault.create(tmp_path / "vault")
    words = "--attest", "--watermark", COINS, "--examiner", "Audit House", "--vault", tmp_path / "vault"
    done = invoke("watermark", "measure", FORMS["log-odds"](tmp_path), "--plan", plan, "-o", table, *words)
    assert done.exit_code == 0, done.output
    [name] = vault.names()
    statement = vault.read(name).statement
    said = None if statement is None else read_statement(statement)
    assert isinstance(said, GradedFinding)
    assert said.outcome == "pending"
    assert (tmp_path / "table.finding.sealed").stat().st_size < 100
    assert not (tmp_path / "table.finding.json").exists()
    assert "--unlogged" in done.output
    assert "--pending BUNDLE" in done.output


def test_a_file_of_weights_is_no_file_of_answers(plan: Path, tmp_path: Path) -> None:
    (tmp_path / "model.gguf").write_bytes(b"GGUF")
    done = invoke("watermark", "measure", tmp_path / "model.gguf", "--plan", plan, "-o", tmp_path / "table")
    assert "name the folder" in str(done.exception)


def test_answers_of_a_known_model_are_logged_as_that_model_s(plan: Path, tmp_path: Path) -> None:
    """Then the log says since when there is this suspect, and nobody's word is needed for it."""
    suspect, table = FORMS["log-odds"](tmp_path), tmp_path / "table"
    measure = ["watermark", "measure", suspect, "--plan", plan, "-o", table, "--of", COINS]
    done = invoke(*measure, "--json")
    assert json.loads(done.stdout)["suspect"] == {TENSORS: COINS}
    measure[2] = table
    assert "--of needs a file of outputs" in str(invoke(*measure).exception)


def test_a_finding_does_not_call_a_model_by_the_file_of_its_answers(plan: Path, tmp_path: Path) -> None:
    """The digest beside the name is that of the weights."""
    root, stated, table = {TENSORS: bytes.fromhex(COINS)}, tmp_path / "model.json", tmp_path / "table"
    model = Model(name="reader 2", format="safetensors", content_root=Commitment(digest=root))
    stated.write_text(to_json(model.statement(Subject("reader 2", root))))
    measure = ["watermark", "measure", FORMS["log-odds"](tmp_path), "--plan", plan, "-o", table]
    for of, name in ((stated, "reader 2"), (COINS, "suspect")):
        assert (
            invoke(*measure, "--of", of, "--attest", "--watermark", COINS, "--examiner", "An Institute").exit_code == 0
        )
        (subject,) = json.loads((tmp_path / "table.finding.json").read_text())["subject"]
        assert subject == {"name": name, "digest": {TENSORS: COINS}}


# --- interfaces ---------------------------------------------------------------------------------------

TEXTS, PROMPTS = ["one text to read", "another text"], ["a prompt to go on with", "one more"]


@contextmanager
def serve(answer: Callable[[dict[str, Any]], tuple[int, Any]]) -> Generator[tuple[str, list[dict[str, Any]]]]:
    """An interface like OpenAI's, and what it was asked."""
    asked = list[dict[str, Any]]()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = json.loads(self.rfile.read(int(self.headers["content-length"])))
            asked.append({**body, "path": self.path, "authorization": self.headers.get("authorization")})
            status, value = answer(body)
            data = value if isinstance(value, bytes) else json.dumps(value).encode()
            self.send_response(status)
            self.send_header("content-length", str(len(data)))
            self.end_headers()
            self.wfile.write(data)

        def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the library's name
            """Say nothing."""

    with run_server(Handler) as address:
        yield address, asked


def tell(text: str) -> dict[str, Any]:
    """Log-probabilities word by word."""
    words = [text[one.start() : one.end()] for one in re.finditer(r" ?\w+", text)]
    return {"tokens": words, "top_logprobs": [{word: -1.0, " so": -2.0} for word in words]}


@pytest.mark.parametrize("first", ["The", "Notwithstanding"])
def test_an_echo_of_vllm_is_read_by_its_text_whatever_its_first_word(first: str) -> None:
    """vLLM adds the numbered form to every echo, and SentencePiece a start token and a leading space."""
    prompt, tokens = f"{first} rain it fell", ["<s>", f" {first}", " rain", " it", " fell", " so"]
    choice = {
        "text": f"{prompt} so",
        "logprobs": {"tokens": tokens, "top_logprobs": [None, *({token: -1.0} for token in tokens[1:])]},
        "prompt_logprobs": [None, *({"7": {"logprob": -1.0, "decoded_token": token}} for token in tokens[1:-1])],
    }
    output = read_output(prompt, {"choices": [choice], "usage": {"completion_tokens": 1}}, request={"echo": True})
    assert output.is_echo
    assert [(each.token, each.start) for each in output.told] == [
        (token, choice["text"].index(token)) for token in tokens[2:]
    ]


def test_log_probabilities_of_texts_are_asked_for_first_kept_and_asked_for_once(tmp_path: Path) -> None:
    busy = [True]

    def answer(body: dict[str, Any]) -> tuple[int, Any]:
        if "prompt_logprobs" in body:
            return 400, {"error": "prompt_logprobs is not known"}
        if body["prompt"] == TEXTS[1] and busy:
            busy.clear()
            return 429, {"error": "too many requests"}
        return 200, {"choices": [{"text": body["prompt"] + " so", "logprobs": tell(body["prompt"] + " so")}]}

    kept = tmp_path / "answers.jsonl"
    with serve(answer) as (address, asked):
        interface = ApiEndpoint(address, "suspect", "a-token", waiting=AT_ONCE)
        collect_outputs(interface, TEXTS, PROMPTS, Settings(), kept)
        assert {(one["path"], one["model"], one["authorization"]) for one in asked} == {
            ("/v1/completions", "suspect", "Bearer a-token")
        }
        whole = kept.read_bytes()
        kept.write_bytes(whole[:-9])  # stopped as it wrote
        asked.clear()
        collect_outputs(interface, TEXTS, PROMPTS, Settings(), kept)
        assert [one["prompt"] for one in asked if "echo" in one] == TEXTS[1:], "nothing is paid for twice"
        assert kept.read_bytes() == whole
        with pytest.raises(OperatingError, match="a different suspect"):
            collect_outputs(ApiEndpoint(address, "somebody"), TEXTS, PROMPTS, Settings(), kept)
    found = read_usable_outputs(kept)
    assert [(one.prompt, one.text) for one in found.answers] == [(one, " so") for one in TEXTS]
    assert found.is_echo
    assert [(one.token, one.start) for one in found.told[1]] == [("another", 0), (" text", 7), (" so", 12)]


def test_a_suspect_that_only_converses_goes_on_with_the_prompts(tmp_path: Path) -> None:
    def answer(body: dict[str, Any]) -> tuple[int, Any]:
        if "logprobs" in body:
            return 400, {"error": "no logprobs"}
        return 200, {"choices": [{"message": {"content": f"about {body['messages'][0]['content']}"}}]}

    kept = tmp_path / "answers.jsonl"
    with serve(answer) as (address, asked):
        collect_outputs(
            ApiEndpoint(f"{address}/v1/chat/completions", "suspect"), TEXTS, PROMPTS, Settings(length=9), kept
        )
    assert {(one["path"], one["max_tokens"]) for one in asked} == {("/v1/chat/completions", 9)}
    found = read_usable_outputs(kept)
    assert [(one.prompt, one.text) for one in found.answers] == [(one, f"about {one}") for one in PROMPTS]
    assert not found.is_echo
    assert not any(found.told)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("status", "said", "fact"),
    [
        (401, {}, "requires a valid API key"),
        (404, b"no such page", "rejected the request: 404 no such page"),
        (500, b"broken", "failed: 500 broken"),
        (200, b"<html>", "is not JSON"),
        (200, {"choices": []}, "is not a completion"),
    ],
)
def test_an_interface_that_is_none_is_refused_at_once(status: int, said: Any, fact: str, tmp_path: Path) -> None:
    with serve(lambda _body: (status, said)) as (address, asked), pytest.raises(OperatingError) as refused:
        collect_outputs(ApiEndpoint(address, "suspect"), TEXTS, PROMPTS, Settings(), tmp_path / "kept.jsonl")
    assert fact in refused.value.fact
    assert len(asked) <= 6
    assert not (tmp_path / "kept.jsonl").exists()


@pytest.mark.parametrize(
    ("row", "fact"),
    [
        ({"prompt": "a"}, "needs one prompt and one answer, but has 'prompt'"),
        ({"prompt": "a", "answer": "b", "response": "c"}, "needs one prompt and one answer"),
        ({"prompt": "a", "answer": {"choices": []}}, "has an answer that is neither text nor an OpenAI-compatible"),
        ({"prompt": "a", "answer": 3}, "has an answer that is neither text nor an OpenAI-compatible"),
    ],
)
def test_rows_that_are_no_answers_are_refused(row: object, fact: str, tmp_path: Path) -> None:
    with pytest.raises(OperatingError) as refused:
        read_usable_outputs(write_json(tmp_path / "a.jsonl", [{"prompt": "x", "answer": "y"}, row]))
    assert refused.value.code == "COINS-22"
    assert f"row 2 {fact}" in refused.value.fact
