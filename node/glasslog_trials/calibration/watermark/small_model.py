"""A small language model of 0.12 million parameters, which trains in seconds on one CPU."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from importlib import import_module
from typing import Any, Self

import numpy as np

from glasslog_trials.calibration.watermark.training_text_loader import ROW, VOCABULARY, Rows

torch: Any = import_module("torch")  # optional: only calibration needs it
functional: Any = import_module("torch.nn.functional")

type Tensor = Any
type LogitsProcessor = Callable[[Tensor, Tensor], Tensor]
"""A logits processor that takes the scores and the newly generated tokens."""

WIDTH, HEADS, INNER = 64, 4, 256
BATCH = 32
AT_ONCE = 800  # batch size for generating and scoring


class SmallModel:
    """A one-layer transformer, stored as a dictionary of weights.

    The optional weight ``habits`` is a bigram bias that is subtracted from the logits.
    """

    def __init__(self, weights: Mapping[str, Tensor]) -> None:
        self.weights = dict(weights)

    @classmethod
    def begin(cls, seed: int) -> Self:
        """Return an untrained model."""
        generator = torch.Generator().manual_seed(seed)
        shapes = {
            "words": (VOCABULARY, WIDTH),
            "places": (ROW, WIDTH),
            "look": (3 * WIDTH, WIDTH),
            "gather": (WIDTH, WIDTH),
            "widen": (INNER, WIDTH),
            "narrow": (WIDTH, INNER),
            "next": (VOCABULARY, WIDTH),
        }
        inner = {"look", "widen", "gather", "narrow"}
        sizes = {name: shape[1] ** -0.5 if name in inner else 0.02 for name, shape in shapes.items()}
        return cls({name: sizes[name] * torch.randn(shape, generator=generator) for name, shape in shapes.items()})

    def score(self, tokens: Tensor, memory: list[Tensor] | None = None) -> Tensor:
        """Return the next-token logits at each position. ``memory`` is the key-value cache for incremental decoding."""
        weights, (count, length) = self.weights, tokens.shape
        start = memory[0].shape[3] if memory else 0
        hidden = weights["words"][tokens] + weights["places"][start : start + length]
        looked = functional.linear(_normalize(hidden), weights["look"]).view(count, length, 3, HEADS, -1)
        asked, known = looked.permute(2, 0, 3, 1, 4).split([1, 2])
        if memory is not None:
            known = torch.cat([*memory, known], 3)
            memory[:] = [known]
        seen = functional.scaled_dot_product_attention(asked[0], known[0], known[1], is_causal=length > 1)
        hidden = hidden + functional.linear(seen.transpose(1, 2).flatten(2), weights["gather"])
        inner = functional.relu(functional.linear(_normalize(hidden), weights["widen"]))
        scores = functional.linear(_normalize(hidden + functional.linear(inner, weights["narrow"])), weights["next"])
        return scores - weights["habits"][tokens] if "habits" in weights else scores

    def learn(self, rows: Rows, seed: int, rate: float) -> Self:
        """Return a copy of the model trained for one epoch on the rows, shuffled by ``seed``."""
        weights = {name: weight.clone().requires_grad_() for name, weight in self.weights.items()}
        learner = type(self)(weights)
        optimizer = torch.optim.AdamW(weights.values(), lr=rate, weight_decay=0.05, betas=(0.9, 0.95), fused=True)
        texts = torch.from_numpy(rows[np.random.default_rng(seed).permutation(len(rows))])
        steps = math.ceil(len(rows) / BATCH)
        for step, batch in enumerate(texts.split(BATCH)):
            decay = 0.05 + 0.475 * (1 + math.cos(math.pi * step / steps))
            optimizer.param_groups[0]["lr"] = rate * min(1, (step + 1) / 30) * decay
            scores = learner.score(batch[:, :-1])
            loss = functional.cross_entropy(scores.flatten(0, 1), batch[:, 1:].flatten())
            optimizer.zero_grad()
            loss.backward()
            torch.nn.utils.clip_grad_norm_(weights.values(), 1.0)
            optimizer.step()
        return type(self)({name: weight.detach() for name, weight in weights.items()})

    def write(
        self,
        prompts: Rows,
        seed: int,
        *,
        temperature: float = 1.0,
        begin: Callable[[int], LogitsProcessor] | None = None,
        kept: Rows | None = None,
    ) -> Rows:
        """Generate one row per prompt, greedily if the temperature is 0.

        ``begin`` creates a logits processor for a given batch size. Nonnegative tokens in ``kept`` are forced.
        """
        generator = torch.Generator().manual_seed(seed)
        written = list[Rows]()
        for start in range(0, len(prompts), AT_ONCE):
            batch = torch.from_numpy(prompts[start : start + AT_ONCE])
            old = None if kept is None else torch.from_numpy(kept[start : start + AT_ONCE])
            with torch.inference_mode():
                written.append(self._write(batch, generator, temperature, begin and begin(len(batch)), old).numpy())
        return np.concatenate(written)

    def _write(
        self, texts: Tensor, generator: Tensor, temperature: float, favour: LogitsProcessor | None, kept: Tensor
    ) -> Tensor:
        memory, last = list[Tensor](), texts
        while texts.shape[1] < ROW:
            scores = self.score(last, memory)[:, -1]
            if temperature:
                scores = scores / temperature
                scores = favour(scores, last) if favour else scores
                cumulative = functional.softmax(scores, -1).cumsum(-1)
                drawn = torch.rand(len(last), 1, generator=generator) * cumulative[:, -1:]
                last = torch.searchsorted(cumulative, drawn).clamp_max(VOCABULARY - 1)
            else:
                last = scores.argmax(-1, keepdim=True)
            if kept is not None:
                old = kept[:, texts.shape[1], None]
                last = torch.where(old < 0, last, old)
            texts = torch.cat([texts, last], 1)
        return texts


def _normalize(hidden: Tensor) -> Tensor:
    return functional.layer_norm(hidden, (WIDTH,))
