"""Answers that transformers drew, and a student of them: the chances are made again from model, settings and key."""

from __future__ import annotations

import itertools
import json
import math
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import pytest
from typer.testing import Result

from glasslog.bundle.builder import make_dated_bundle
from glasslog.detection.grading import recompute_grade
from glasslog.encoding.statement import from_json
from glasslog.predicates.examiner_results import GradedFinding
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.watermark.huggingface import WatermarkProcessor
from support.bigram_models import SIZE, WORDS, draw_chances, save_model
from support.command_line import invoke
from support.watermark_ledger import OWNER, Trial

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
pytestmark = pytest.mark.filterwarnings("ignore")

COUNT, LENGTH = 100, 40
USUAL = draw_chances(1)
OWN = [
    [math.sqrt(one * other) for one, other in zip(*rows, strict=True)]
    for rows in zip(USUAL, draw_chances(8), strict=True)
]
Serve = Callable[..., tuple[Path, Path]]


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("draws")
    save_model(folder / "base", USUAL)
    save_model(folder / "own", [[one / sum(row) for one in row] for row in OWN])
    ServingKey(b"\x05" * 32, bytes(32), "text", 6).write(folder / "lab.key")
    return folder


def serve(folder: Path, name: str, *, coins: bool = False, **settings: Any) -> None:
    """Write the answers of a group and others, and save a student of the group's."""
    own = transformers.AutoModelForCausalLM.from_pretrained(folder / "own")
    tokenizer = transformers.AutoTokenizer.from_pretrained(folder / "own")
    processor = WatermarkProcessor.read(folder / "lab.key", tokenizer)
    prompts = [f"{WORDS[3 + at % 50]} {WORDS[3 + at // 50]}" for at in range(2 * COUNT)]
    torch.manual_seed(3)
    inputs = tokenizer(prompts, return_tensors="pt")
    settings = {"top_k": 0, **settings}
    drawn = processor.generate(
        own,
        watermark=coins,
        input_ids=inputs.input_ids,
        attention_mask=inputs.attention_mask,
        do_sample=True,
        max_new_tokens=LENGTH,
        pad_token_id=0,
        **settings,
    ).tolist()
    rows: list[dict[str, Any]] = [
        {"prompt": prompt, "answer": " " + tokenizer.decode(tokens[2:])}
        for prompt, tokens in zip(prompts, drawn, strict=True)
    ]
    for row, tokens in zip(rows[::2], drawn[::2], strict=True):
        row |= {"prompt_tokens": tokens[:2], "tokens": tokens[2:]}
    for part, some in (("group", rows[:COUNT]), ("others", rows[COUNT:])):
        (folder / f"{name}-{part}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in some))
    counts = [[3 * one for one in row] for row in USUAL]
    for tokens in drawn[:COUNT]:
        for before, word in itertools.pairwise(tokens):
            counts[before][word] += 1
    save_model(folder / f"{name}-student", [[one / sum(row) for one in row] for row in counts])


def look(folder: Path, name: str, suspect: str, *more: object, others: bool = True) -> Result:
    models = {"model": "own", "reference": "base", "suspect": suspect}
    words: list[object] = ["watermark", "test-keyless", folder / f"{name}-group.jsonl"]
    words += ["--others", folder / f"{name}-others.jsonl"] if others else []
    words += [word for option, model in models.items() for word in (f"--{option}", folder / model)]
    return invoke(*words, *more)


def read_value(done: Result) -> Mapping[str, Any]:
    assert done.stdout, done.exception
    value: Mapping[str, Any] = json.loads(done.stdout)
    return value


def test_a_student_is_a_lead_and_the_finding_says_no_more(folder: Path, tmp_path: Path) -> None:
    serve(folder, "plain")
    stated = tmp_path / "finding.json"
    done = look(folder, "plain", "plain-student", "--examiner", "lab-1.example", "-o", stated)
    assert done.exit_code == 3, (done.output, done.exception)
    assert done.output.startswith("A LEAD\nThe suspect fits these outputs better than that day's other outputs.\n")
    said = GradedFinding.read(from_json(stated.read_bytes()))
    assert (said.test, said.grade, recompute_grade(said).grade) == ("draws", "lead", "lead")
    assert look(folder, "plain", "base").exit_code == 4
    alone = look(folder, "plain", "plain-student", "--json", others=False)
    assert (alone.exit_code, read_value(alone)["outcome"]) == (4, "inconclusive")
    assert "no examiner is given" in str(look(folder, "plain", "base", "-o", stated).exception)


def test_the_log_tells_whether_these_are_the_answers_of_the_day(folder: Path, tmp_path: Path) -> None:
    serve(folder, "logged")
    parts = [(folder / f"logged-{part}.jsonl").read_text() for part in ("others", "group")]
    served, trial, bundles = tmp_path / "served.jsonl", Trial(), list[int]()
    for rows in ("".join(parts), parts[0]):
        served.write_text(rows)
        facts, stated = tmp_path / "day.json", tmp_path / "usage.json"
        assert invoke("watermark", "commit-day", served, "--date", "2027-01-31", "-o", facts).exit_code == 0
        subject, agreement = f"teacher=sha256:{'ab' * 32}", f"sha256:{'cd' * 32}"
        words = "--facts", facts, "--subject", subject, "--agreement", agreement, "-o", stated
        assert invoke("attest", "usage", *words).exit_code == 0
        bundles.append(trial.say(OWNER, from_json(stated.read_bytes())))
    bundles.append(trial.state_model())
    trial.world.publish()
    (tmp_path / "policy").write_bytes(trial.world.policy.format())
    found = list[Result]()
    for index in bundles:
        (tmp_path / "bundle").write_bytes(make_dated_bundle(trial.world.reader(), index))
        day = "--day", tmp_path / "bundle", "--policy", tmp_path / "policy"
        found.append(look(folder, "logged", "logged-student", *day))
    whole, lacking, other = found
    assert (whole.exit_code, lacking.exit_code) == (3, 1), (whole.output, lacking.output)
    assert f"passed   COINS-26  {OWNER} had committed to these outputs and the others by 20" in whole.output
    assert f"differ from those that {OWNER} had committed to" in lacking.output
    assert "does not commit to a day's outputs" in str(other.exception)


def test_settings_and_key_that_did_not_serve_void_it(folder: Path) -> None:
    serve(folder, "coined", coins=True, temperature=0.8, top_k=30, top_p=0.95)
    key = "--key", folder / "lab.key"
    right = *key, "--temperature", 0.8, "--top-k", 30, "--top-p", 0.95
    served = read_value(look(folder, "coined", "coined-student", *right, "--json"))
    assert served["rules"][0]["state"] == "held", served
    for wrong in (right[2:], right[:2]):
        done = look(folder, "coined", "coined-student", *wrong)
        assert (done.exit_code, done.output.partition("\n")[0]) == (1, "NOT TESTED"), done.output


def test_another_tokenizer_is_refused(folder: Path) -> None:
    save_model(folder / "other", USUAL, [*WORDS[:3], *WORDS[:2:-1]])
    assert len(WORDS) == SIZE
    serve(folder, "short")
    assert "has a different tokenizer than" in str(look(folder, "short", "other").exception)
