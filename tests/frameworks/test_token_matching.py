"""Published tokenizers of each kind are matched with the owner's by the text of their tokens (B21)."""

from __future__ import annotations

import json
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from glasslog_lab.detection.watermark.language_models import LanguageModel
from glasslog_lab.detection.watermark.owner_candidates import OwnerCandidates
from glasslog_lab.detection.watermark.owner_score import ScoredPairs
from glasslog_lab.detection.watermark.token_matching import UNMATCHED, MatchedModel, match_vocabularies
from glasslog_lab.detection.watermark.tokenization import Tokenizer

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
tokenizers: Any = pytest.importorskip("tokenizers", reason="tokenizers is not installed")
pytestmark = pytest.mark.filterwarnings("ignore")

PUBLISHED = {
    "byte-level": "openai-community/gpt2",
    "byte-level with trimmed offsets": "FacebookAI/roberta-base",
    "SentencePiece": "FacebookAI/xlm-roberta-base",
    "WordPiece": "google-bert/bert-base-cased",
    "uncased WordPiece": "google-bert/bert-base-uncased",
}
KINDS = [*PUBLISHED, "SentencePiece with byte fallback"]
OWNER = "HuggingFaceTB/SmolLM2-135M-Instruct"
TEXT = (
    "One morning, the old farmer walked to the market and sold unbelievably ripe pomegranates.\n\n"
    "He didn't stay  long, but 🦜 the parrot that he saw there was worth more than 1,200 coins in all."
)


@cache
def load(kind: str):
    if kind in PUBLISHED or kind == OWNER:
        return transformers.AutoTokenizer.from_pretrained(PUBLISHED.get(kind, kind))
    # As Llama 2 has it: a byte token for each letter, with a lower ID than the letter's own token.
    trained = tokenizers.Tokenizer(tokenizers.models.BPE())
    trained.pre_tokenizer = tokenizers.pre_tokenizers.Metaspace()
    trained.train_from_iterator([TEXT.replace("🦜", "")] * 3, tokenizers.trainers.BpeTrainer(show_progress=False))
    model = json.loads(trained.to_str())["model"]
    words = ["<unk>", "<s>", "</s>", *(f"<0x{byte:02X}>" for byte in range(256)), *model["vocab"]]
    vocabulary = {word: number for number, word in enumerate(words)}
    return transformers.LlamaTokenizer(vocab=vocabulary, merges=[tuple(pair) for pair in model["merges"]])


@cache
def wrap(kind: str) -> Tokenizer:
    return Tokenizer(Path(kind), load(kind).backend_tokenizer.to_str())


def decode(kind: str, tokens) -> str:
    return load(kind).decode(list(tokens), skip_special_tokens=True, clean_up_tokenization_spaces=False)


def keep_letters(text: str) -> str:
    return "".join(filter(str.isalnum, text)).lower()


@pytest.mark.parametrize("kind", KINDS)
def test_a_model_has_read_exactly_the_text_before_a_boundary(kind: str) -> None:
    [cut] = wrap(kind).cut([TEXT])
    boundaries = cut.find_boundaries()
    for offset, index in boundaries.items():
        before = decode(kind, cut.tokens[:index])
        assert keep_letters(before) == keep_letters(TEXT[:offset])
        assert "\ufffd" not in before
    ends_of_words = {at for at in range(1, len(TEXT) - 1) if TEXT[at - 1].isalpha() and TEXT[at] == " "}
    assert ends_of_words <= boundaries.keys()


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("owner", [OWNER, "SentencePiece", "WordPiece"])
def test_a_matched_candidate_continues_a_text_as_the_owners_does(owner: str, kind: str) -> None:
    matched = match_vocabularies(wrap(owner), wrap(kind))
    start, own_start = (load(name).encode("the old", add_special_tokens=False) for name in (kind, owner))
    candidates = np.flatnonzero(wrap(owner).eligible & (matched != UNMATCHED))
    for token in candidates[:: len(candidates) // 500 + 1].tolist():
        assert decode(kind, [*start, matched[token]]) == decode(owner, [*own_start, token])
    texts = {wrap(owner).texts[token]: matched[token] for token in candidates.tolist()}
    assert {" the", " old", " and", "s"} <= texts.keys()
    assert texts[" the"] == load(kind).encode("old the", add_special_tokens=False)[-1]
    assert load(kind).convert_ids_to_tokens(int(texts["s"])) in {"s", "##s"}


@pytest.mark.parametrize("kind", ["byte-level", "uncased WordPiece", "SentencePiece with byte fallback"])
@pytest.mark.parametrize("context", [16, 512])
def test_probabilities_are_the_models_own_for_that_text_and_word(kind: str, context: int) -> None:
    """The model has no attention, so a prefix alone gives the same probabilities as a passage of any length."""
    torch.manual_seed(0)
    sizes = {"hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 0, "num_attention_heads": 1}
    config = transformers.LlamaConfig(vocab_size=len(load(kind)), max_position_embeddings=context, **sizes)
    model = transformers.LlamaForCausalLM(config).eval()
    torch.nn.init.normal_(model.lm_head.weight)
    owner, words = wrap(OWNER), [" the", " old", " and"]
    [cut] = owner.cut([TEXT])
    ends = {offset: index for offset, index in cut.find_boundaries().items() if TEXT[offset - 1 : offset + 1][1] == " "}
    ends = {offset: index for offset, index in ends.items() if TEXT[offset - 1].isalpha()}
    previous = np.array([cut.tokens[index - 1] for index in ends.values()])
    tokens = np.tile([owner.written[word] for word in words], (len(ends), 1))
    shares, zeros = np.full(tokens.shape, 1 / 3), np.zeros(len(ends), int)
    plan = OwnerCandidates([TEXT], len(ends), zeros, np.array([*ends]), previous, zeros, tokens, shares)
    matched = MatchedModel(LanguageModel(kind, model, load(kind), Path()), wrap(kind), owner, plan)
    assert matched.known.all()
    pairs = ScoredPairs(previous, tokens, shares, len(ends))
    found = matched.read(pairs, lambda _count: None)

    own_tokens = [load(kind).encode(f"old{word}", add_special_tokens=False)[-1] for word in words]
    prefixes = [load(kind).encode(TEXT[:offset], add_special_tokens=False) for offset in ends]
    with torch.no_grad():
        expected = np.array([model(torch.tensor([ids])).logits[0, -1].log_softmax(-1)[own_tokens] for ids in prefixes])
    assert found.log_probability.reshape(-1, 3) == pytest.approx(expected, abs=1e-3)
    for pair, (before, token) in enumerate(zip(pairs.previous, pairs.token, strict=True)):
        column = expected[:, tokens[0].tolist().index(token)]
        assert found.after_previous[pair] == pytest.approx(column[previous == before].mean() - column.mean(), abs=1e-3)
