"""Suspects that transformers loads: one that learned answers under a key is found by weights, interface and text.

The models are real ones whose next word depends on the word before alone, so that a test can say what they prefer.
"""

from __future__ import annotations

import json
import math
from collections.abc import Callable, Mapping, Sequence
from hashlib import sha256
from itertools import pairwise
from pathlib import Path
from random import Random
from typing import Any

import pytest

from glasslog.detection.watermark.g_value_scoring import apply_tournament, correlate, derive_g_values
from glasslog.detection.watermark.token_pair_score_table import Table, make_table
from glasslog.predicates.schema import dump_record
from glasslog_host.errors import OperatingError
from glasslog_lab.detection.watermark.language_models import LanguageModel
from glasslog_lab.detection.watermark.measurement_plan import describe_plan, read_plan
from glasslog_lab.detection.watermark.suspect_measurement import SuspectMeasurement
from support.bigram_models import SIZE, WORDS, Chances, draw_chances, save_model

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
tokenizers: Any = pytest.importorskip("tokenizers", reason="tokenizers is not installed")
pytestmark = pytest.mark.filterwarnings("ignore")

KEY, OTHER = sha256(b"served").digest(), sha256(b"another").digest()


USUAL = draw_chances(1)
TAUGHT = [apply_tournament(row, derive_g_values(KEY, before, SIZE)) for before, row in enumerate(USUAL)]


@pytest.fixture(scope="module")
def models(tmp_path_factory: pytest.TempPathFactory) -> Callable[[str], Path]:
    folder = tmp_path_factory.mktemp("models")
    shuffled = [*WORDS]
    Random(2).shuffle(shuffled)
    save_model(folder / "reference", USUAL)
    save_model(folder / "student", TAUGHT)
    save_model(
        folder / "innocent",
        [
            [(one + other) / 2 for one, other in zip(*rows, strict=True)]
            for rows in zip(USUAL, draw_chances(3), strict=True)
        ],
    )
    save_model(folder / "student-of-other-words", TAUGHT, shuffled)
    save_model(folder / "innocent-of-other-words", USUAL, shuffled)
    return lambda name: folder / name


@pytest.fixture(scope="module")
def plan(models: Callable[[str], Path], tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder, random = tmp_path_factory.mktemp("plan"), Random(4)
    root = LanguageModel.open(str(models("reference"))).find_root()
    texts = [" ".join(random.choices(WORDS[3:], k=60)) for _ in range(120)]
    (folder / "texts.jsonl").write_text("".join(json.dumps(one) + "\n" for one in texts))
    (folder / "prompts.jsonl").write_text("".join(json.dumps(" ".join(one.split()[:3])) + "\n" for one in texts))
    (folder / "tokenizer.json").write_bytes((models("reference") / "tokenizer.json").read_bytes())
    (folder / "plan.toml").write_text(f'places = 5000\nreferences = ["{root.hex()}"]\n')
    return folder


def measure(plan: Path, suspect: object, reference: Path, kept: Path, **how: Any) -> tuple[Table, list[str]]:
    notes = list[str]()
    measuring = SuspectMeasurement(read_plan(plan), str(suspect), str(reference), kept, note=notes.append, **how)
    return Table.decode(measuring.measure().encode()), notes


def test_weights_tell_whose_answers_a_model_learned(models: Callable[[str], Path], plan: Path, tmp_path: Path) -> None:
    table, notes = measure(plan, models("student"), models("reference"), tmp_path / "kept")
    assert correlate(table, KEY).z > 20
    assert abs(correlate(table, OTHER).z) < 4.5
    assert abs(correlate(table.of_texts(), KEY).z) < 4.5
    assert (table.about["access"], table.about["places"], notes) == ("weights", 5000, [])
    innocent, _ = measure(plan, models("innocent"), models("reference"), tmp_path / "kept")
    assert abs(correlate(innocent, KEY).z) < 4.5
    assert {"config.json", "tokenizer.json"} <= table.about["suspect_files"].keys() & table.about["reference_files"]
    assert innocent.about["plan"] == table.about["plan"]
    assert innocent.about["suspect"] != table.about["suspect"]


@pytest.mark.parametrize(("suspect", "is_found"), [("student", True), ("innocent", False)])
def test_a_model_with_other_tokens_is_known_by_what_it_writes(
    suspect: str, is_found: bool, models: Callable[[str], Path], plan: Path, tmp_path: Path
) -> None:
    named, kept = models(f"{suspect}-of-other-words"), tmp_path / "kept.jsonl"
    table, notes = measure(plan, named, models("reference"), kept)
    assert table.about["access"] == "text"
    assert table.about["suspect_files"]["tokenizer.json"] != table.about["reference_files"]["tokenizer.json"]
    assert "has a different tokenizer than the plan" in notes[0]
    z = correlate(table, KEY).z
    assert z > 7.6 if is_found else abs(z) < 4.5
    again, _ = measure(plan, kept, models("reference"), tmp_path / "unused")
    assert again.packed == table.packed, "measured again from the answers that were kept"


def answer_as_openai(words: Sequence[str], tops: Sequence[Mapping[str, float]]) -> dict[str, Any]:
    tokens = [words[0], *(f" {word}" for word in words[1:])]
    named = [None, *({f" {word}": chance for word, chance in top.items()} for top in tops)]
    return {"text": " ".join(words), "logprobs": {"tokens": tokens, "top_logprobs": named}}


def answer_as_llama_cpp(words: Sequence[str], tops: Sequence[Mapping[str, float]]) -> dict[str, Any]:
    """It numbers tokens, and says nothing of prompts: so these are its own words, after the first."""

    def number(word: str, chance: float) -> dict[str, Any]:
        return {"id": WORDS.index(word), "token": f" {word}", "logprob": chance}

    content = [
        {**number(word, -9.0), "top_logprobs": [number(*one) for one in top.items()]}
        for word, top in zip(words[1:], tops, strict=True)
    ]
    return {"text": "".join(f" {word}" for word in words[1:]), "logprobs": {"content": content}}


def answer_as_vllm(words: Sequence[str], tops: Sequence[Mapping[str, float]]) -> dict[str, Any]:
    entries = [
        {str(WORDS.index(one)): {"logprob": chance} for one, chance in {word: -9.0, **top}.items()}
        for word, top in zip(words[1:], tops, strict=True)
    ]
    return {"text": "", "prompt_logprobs": [None, *entries]}


@pytest.mark.parametrize("answer", [answer_as_openai, answer_as_vllm, answer_as_llama_cpp])
def test_log_probabilities_of_an_interface_are_nearly_as_good(
    answer: Callable[..., dict[str, Any]], models: Callable[[str], Path], plan: Path, tmp_path: Path
) -> None:
    def list_tops(word: str) -> dict[str, float]:
        row = TAUGHT[WORDS.index(word)]
        return {WORDS[one]: math.log(row[one]) for one in sorted(range(SIZE), key=lambda one: -row[one])[:20]}

    rows = list[str]()
    for text in read_plan(plan).texts[:97]:  # 52 of the 60 words of each count
        words = text.split()
        choice = answer(words, [list_tops(word) for word in words[:-1]])
        prompt = words[0] if answer is answer_as_llama_cpp else text
        rows.append(json.dumps({"prompt": prompt, "answer": {"choices": [choice]}}))
    (tmp_path / "answers.jsonl").write_text("\n".join(rows))
    table, _ = measure(plan, tmp_path / "answers.jsonl", models("reference"), tmp_path / "unused")
    assert table.about["access"] == "logits"
    assert "suspect_files" not in table.about, "the examiner did not run the suspect"
    assert correlate(table, KEY).z > 7.6
    assert abs(correlate(table, OTHER).z) < 4.5
    planned = json.loads(json.dumps(dump_record(describe_plan(read_plan(plan))), default=bytes.hex))
    is_planned = answer is not answer_as_llama_cpp
    assert (table.about["plan"] == planned) is is_planned, "else the test sees that these were other prompts"
    assert table.about["places"] == 5000 if is_planned else 97 * 51


def test_of_two_versions_a_model_likes_one_better(models: Callable[[str], Path], tmp_path: Path) -> None:
    """Its own tokens are not the reference's, and need not be."""
    random = Random(5)
    rows = [[" ".join(random.choices(WORDS[3:], k=5)) for _ in range(3)] for _ in range(12)]
    inputs = [{"input": before, "candidates": versions} for before, *versions in rows]
    (tmp_path / "inputs.jsonl").write_text("".join(json.dumps(one) + "\n" for one in inputs))
    table, notes = measure(tmp_path, models("student-of-other-words"), models("reference"), tmp_path / "unused")
    assert "is not in the plan" in notes[0]
    assert (table.layers, table.about["access"], table.about["places"]) == (1, "weights", 12)

    def weigh(chances: Chances, before: str, text: str) -> float:
        words = [WORDS.index(word) for word in [before.rsplit(maxsplit=1)[-1], *text.split()]]
        return sum(math.log(chances[one][other]) for one, other in pairwise(words))

    expected = [
        (number, 0, sum(sign * (weigh(TAUGHT, before, one) - weigh(USUAL, before, one)) for sign, one in signed))
        for number, (before, *versions) in enumerate(rows)
        for signed in [[*zip((1, -1), versions, strict=True)]]
    ]
    for found, right in zip(table.entries(), make_table({}, 1, expected).entries(), strict=True):
        assert found == pytest.approx(right, abs=1 << 14), "single precision"


def test_what_is_no_whole_language_model_is_refused(models: Callable[[str], Path], tmp_path: Path) -> None:
    config = transformers.BertConfig(
        vocab_size=SIZE, hidden_size=8, intermediate_size=8, num_hidden_layers=1, num_attention_heads=2
    )
    transformers.BertForMaskedLM(config).save_pretrained(tmp_path / "bert")
    headless = transformers.AutoModel.from_pretrained(models("student"))
    headless.save_pretrained(tmp_path / "headless")
    save_model(tmp_path / "wordless", USUAL)
    for name in ("tokenizer.json", "tokenizer_config.json"):
        for folder in ("bert", "headless"):
            (tmp_path / folder / name).write_bytes((models("student") / name).read_bytes())
        (tmp_path / "wordless" / name).unlink()
    for folder, fact in (
        ("bert", "attends to later tokens"),
        ("headless", "lack lm_head.weight"),
        ("wordless", "has no tokenizer"),
        ("nowhere", "cannot be loaded as a causal language model"),
    ):
        with pytest.raises(OperatingError) as refused:
            LanguageModel.open(str(tmp_path / folder))
        assert refused.value.code == "COINS-21"
        assert fact in refused.value.fact, folder


def test_unusable_outputs_are_counted_and_never_scored(
    models: Callable[[str], Path], plan: Path, tmp_path: Path
) -> None:
    def measure_rows(answers: Sequence[object], **more: object) -> tuple[Table, list[str]]:
        rows = [{"prompt": a, "answer": b, **more} for a, b in zip(read_plan(plan).prompts, answers, strict=False)]
        (tmp_path / "outputs.jsonl").write_text("\n".join(map(json.dumps, rows)))
        return measure(plan, tmp_path / "outputs.jsonl", models("reference"), tmp_path / "unused")

    usable = [{"choices": [{"text": f" {text}"}]} for text in read_plan(plan).texts[:118]]
    filtered = {"choices": [{"text": " " + " ".join(WORDS[3:]), "finish_reason": "content_filter"}]}
    table, notes = measure_rows([*usable, filtered, ""])
    fewer, _ = measure_rows(usable)
    assert table.packed == fewer.packed
    assert table.about["unscored"] == {"empty": 1, "refused": 1}
    assert "2 of 120 prompts have no usable output (1 refused, 1 empty)" in notes[-1]
    planned = json.loads(json.dumps(dump_record(describe_plan(read_plan(plan))), default=bytes.hex))
    assert table.about["plan"] == planned, "all prompts were sent"
    assert fewer.about["plan"] != planned


def test_a_model_larger_than_memory_names_the_served_route(tmp_path: Path) -> None:
    transformers.LlamaConfig(hidden_size=1 << 20, num_hidden_layers=1).save_pretrained(tmp_path)
    with pytest.raises(OperatingError, match=r"needs [\d,.]+ GB.*watermark measure ADDRESS --model NAME --plan"):
        LanguageModel.open(str(tmp_path))


def test_a_model_spread_over_devices_scores_the_same(models: Callable[[str], Path], tmp_path: Path) -> None:
    whole = LanguageModel.open(str(models("student")))
    places = {name: "disk" for name, _ in whole.model.named_children()} | {"lm_head": "cpu"}
    model = type(whole.model).from_pretrained(models("student"), device_map=places, offload_folder=tmp_path)
    assert model.device.type == "meta"
    spread, text = LanguageModel("spread", model.eval(), whole.tokenizer, whole.folder), " ".join(WORDS[3:9])
    assert spread.weigh("", text) == pytest.approx(whole.weigh("", text))
