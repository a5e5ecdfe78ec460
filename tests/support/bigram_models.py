"""Models as transformers saves them, whose next word depends on the word before alone: a test sets their chances."""

from __future__ import annotations

import math
from collections.abc import Sequence
from importlib import import_module
from pathlib import Path
from random import Random

WORDS = ["[UNK]", "[END]", "a", *[f"{one}{other}" for one in "bdfgklmnprst" for other in "aeiou"][:57]]
SIZE = len(WORDS)
Chances = Sequence[Sequence[float]]


def draw_chances(seed: int) -> Chances:
    random = Random(seed)
    rows = [[0.0, 0.0, *(math.exp(random.gauss(0, 1.2)) for _ in WORDS[2:])] for _ in WORDS]
    return [[one / sum(row) for one in row] for row in rows]


def save_model(folder: Path, chances: Chances, words: Sequence[str] = WORDS) -> Path:
    """Save a model with these chances, which go by ``WORDS``; its own tokenizer may number the words otherwise."""
    torch, transformers, tokenizers = (import_module(name) for name in ("torch", "transformers", "tokenizers"))
    config = transformers.LlamaConfig(
        vocab_size=SIZE,
        hidden_size=SIZE,
        intermediate_size=8,
        num_hidden_layers=1,
        num_attention_heads=2,
        num_key_value_heads=2,
        max_position_embeddings=128,
        eos_token_id=words.index("[END]"),
        bos_token_id=None,
    )
    model, order = transformers.LlamaForCausalLM(config), [WORDS.index(word) for word in words]
    with torch.no_grad():
        for layer in model.model.layers:
            layer.self_attn.o_proj.weight.zero_()
            layer.mlp.down_proj.weight.zero_()
        model.model.embed_tokens.weight.copy_(torch.eye(SIZE))
        scores = torch.log(torch.tensor(chances).clamp_min(1e-9))[order][:, order]
        model.lm_head.weight.copy_(scores.T / math.sqrt(SIZE))
    model.save_pretrained(folder)
    inner = tokenizers.Tokenizer(
        tokenizers.models.WordLevel({word: number for number, word in enumerate(words)}, unk_token="[UNK]")
    )
    inner.pre_tokenizer = tokenizers.pre_tokenizers.WhitespaceSplit()
    transformers.PreTrainedTokenizerFast(tokenizer_object=inner, unk_token="[UNK]", eos_token="[END]").save_pretrained(
        folder
    )
    return folder
