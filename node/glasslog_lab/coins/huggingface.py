"""Hugging Face: ``coins.generate(model, ...)`` answers as ``model.generate(...)`` does, under the coins of a key.

Coins come last, after temperature, top-k and top-p, on the chances that are sampled from. ``generate`` has one place
there, that of ``watermarking_config``; what stands in ``logits_processor`` comes before the temperature.
"""

from __future__ import annotations

import warnings
from collections import deque
from collections.abc import Mapping
from copy import copy
from pathlib import Path
from typing import Any, Self, TypeAlias

from glasslog_lab.coins.places import Text, Tokenizer, Vocabulary
from glasslog_lab.coins.serving import Array, Coins

Model: TypeAlias = Any  # transformers need not be there

_POSITIONAL = ("inputs", "generation_config", "logits_processor", "stopping_criteria", "prefix_allowed_tokens_fn")
_ROLLBACK_STEPS = 128  # speculative decoding rejects fewer tokens than this; beyond it the text is read again


class CoinsProcessor:
    """A logits processor of one generation, and what ``generate`` takes to make one."""

    def __init__(self, coins: Coins) -> None:
        self.coins = coins
        self._states = deque[list[Text]](maxlen=_ROLLBACK_STEPS)
        self._seen: Array = None

    @classmethod
    def read(cls, path: Path, tokenizer: Tokenizer) -> Self:
        """Return the processor of a key file, for a model with this tokenizer; raises as ``Coins.read``."""
        return cls(Coins.read(path, Vocabulary.read(tokenizer)))

    def generate(self, model: Model, *args: Any, coins: bool = True, **options: Any) -> Array:  # noqa: ANN401 - the model's own
        """Return ``model.generate(*args, **options)``, watermarked. Warns if the options rule that out (B7)."""
        named = dict(zip(_POSITIONAL, args, strict=False)) | options
        if coins and (reason := _find_obstacle(model, named)):
            warnings.warn(f"glasslog: the output is not watermarked, because {reason}", stacklevel=2)
        elif coins and (given := named.get("generation_config")) is not None and "watermarking_config" not in named:
            config = copy(given)  # transformers deprecates options beside a configuration
            config.watermarking_config = self
            args = tuple(config if value is given else value for value in args)
            options = {name: config if value is given else value for name, value in options.items()}
        elif coins:
            options["watermarking_config"] = self
        return model.generate(*args, **options)

    def __call__(self, input_ids: Array, scores: Array) -> Array:
        """Return the watermarked scores of the next tokens. Only tokens that are new since the last calls are read."""
        seen, states, shared = self._seen, self._states, 0
        if seen is not None and len(seen) == len(input_ids) and seen.device == input_ids.device:
            shared = min(seen.shape[1], input_ids.shape[1])
            shared = int(((seen[:, :shared] != input_ids[:, :shared]).any(0).cumsum(0) == 0).sum())
        while states and (not shared or states[-1][0].length > shared):  # rejected draft tokens, or other texts
            states.pop()
        texts = [*map(copy, states[-1])] if states else [Text(self.coins.vocabulary) for _ in input_ids]
        for text, tokens in zip(texts, input_ids[:, texts[0].length :].tolist(), strict=True):
            text.extend(tokens)
        states.append(texts)
        self._seen = input_ids + 0  # a copy: the caller may reuse its buffer
        return self.coins.favour(scores, texts)

    def construct_processor(self, vocab_size: int, device: object = None) -> CoinsProcessor:  # noqa: ARG002 - as it is called
        """Return a processor for one generation, as ``generate`` asks a ``watermarking_config`` for it."""
        return CoinsProcessor(self.coins)

    def validate(self) -> None:
        """Have nothing to object: ``generate`` asks."""

    def to_dict(self) -> dict[str, str]:
        """Return what may be saved with a model's settings: nothing of the key."""
        return {}

    def __deepcopy__(self, memo: object) -> Self:
        return self


def _find_obstacle(model: Model, options: Mapping[str, Any]) -> str | None:
    """Return why these options and their defaults do not sample one output freely; None if they do."""
    given = options.get("generation_config")

    def find(name: str) -> Any:  # noqa: ANN401 - any option
        for place in (options.get(name), getattr(given, name, None), getattr(model.generation_config, name, None)):
            if place is not None:
                return place
        return None

    obstacles = {
        "beam search is used: pass num_beams=1": (find("num_beams") or 1) > 1,
        "decoding is greedy: pass do_sample=True": not find("do_sample"),
        "decoding is greedy: pass a top_k above 1": find("top_k") == 1,
        "num_return_sequences is above 1: repeat the prompt in a batch": (find("num_return_sequences") or 1) > 1,
        "prefix_allowed_tokens_fn prescribes a format": options.get("prefix_allowed_tokens_fn") is not None,
    }
    return next((reason for reason, applies in obstacles.items() if applies), None)
