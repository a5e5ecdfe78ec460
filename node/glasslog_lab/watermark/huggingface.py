"""Watermark text generated with Hugging Face transformers.

    watermark = WatermarkProcessor.read(Path("watermark.key"), tokenizer)
    output = watermark.generate(model, **inputs, do_sample=True)

The watermark must run last, after temperature, top-k and top-p. ``generate`` therefore passes the processor as
``watermarking_config``, because entries of ``logits_processor`` run before the temperature.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from copy import copy
from pathlib import Path
from typing import Any, Self

from glasslog_host.errors import refuse
from glasslog_lab.detection.watermark.logits_update import Array, Watermarker
from glasslog_lab.detection.watermark.token_eligibility import SequenceState, Tokenizer, Vocabulary

type Model = Any  # transformers is optional

_POSITIONAL = ("inputs", "generation_config", "logits_processor", "stopping_criteria", "prefix_allowed_tokens_fn")
_ROLLBACK_STEPS = 128  # speculative decoding rejects fewer tokens than this; beyond it the text is read again


class WatermarkProcessor:
    """A logits processor that applies the watermark, and that also serves as a ``watermarking_config``.

    Create it with ``read``.
    """

    def __init__(self, watermarker: Watermarker) -> None:
        self.watermarker = watermarker
        self._states = deque[list[SequenceState]](maxlen=_ROLLBACK_STEPS)
        self._seen: Array = None

    @classmethod
    def read(cls, path: Path, tokenizer: Tokenizer) -> Self:
        """Create a processor from a key file.

        Args:
            path: The key file that ``glasslog watermark init`` wrote.
            tokenizer: The model's Hugging Face tokenizer.

        Returns:
            A processor for models with this tokenizer.

        Raises:
            OperatingError: FILE-01 if the file is missing; SEAL-20 if other users can read it; COINS-10 if it is
                invalid; COINS-13 if the key is not for text.
        """
        return cls(Watermarker.read(path, Vocabulary.read(tokenizer)))

    def generate(self, model: Model, *args: Any, watermark: bool = True, **options: Any) -> Array:  # noqa: ANN401 - the model's own
        """Call ``model.generate`` with the watermark applied.

        Args:
            model: A transformers model with a ``generate`` method.
            *args: Positional arguments of ``model.generate``.
            watermark: False to generate without the watermark.
            **options: Keyword arguments of ``model.generate``.

        Returns:
            The result of ``model.generate``.

        Raises:
            OperatingError: COINS-37 if the options rule out the watermark, as greedy decoding and beam search do.
        """
        named = dict(zip(_POSITIONAL, args, strict=False)) | options
        if watermark and (reason := _find_obstacle(model, named)):
            cause, _, cure = reason.partition(": ")
            refuse("COINS-37", f"the output cannot be watermarked, because {cause}", f"{cure}, or pass watermark=False")
        if watermark and (given := named.get("generation_config")) is not None and "watermarking_config" not in named:
            config = copy(given)  # transformers deprecates options beside a configuration
            config.watermarking_config = self
            args = tuple(config if value is given else value for value in args)
            options = {name: config if value is given else value for name, value in options.items()}
        elif watermark:
            options["watermarking_config"] = self
        return model.generate(*args, **options)

    def __call__(self, input_ids: Array, scores: Array) -> Array:
        """Apply the watermark to one decoding step. In a custom loop, call this directly before sampling.

        Args:
            input_ids: The token IDs so far, one row per sequence. Only tokens added since the last call are read.
            scores: The next-token logits, after temperature, top-k and top-p.

        Returns:
            The watermarked logits, with the shape and type of ``scores``.
        """
        seen, states, shared = self._seen, self._states, 0
        if seen is not None and len(seen) == len(input_ids) and seen.device == input_ids.device:
            shared = min(seen.shape[1], input_ids.shape[1])
            shared = int(((seen[:, :shared] != input_ids[:, :shared]).any(0).cumsum(0) == 0).sum())
        while states and (not shared or states[-1][0].length > shared):  # rejected draft tokens, or other texts
            states.pop()
        texts = [*map(copy, states[-1])] if states else [SequenceState(self.watermarker.vocabulary) for _ in input_ids]
        for text, tokens in zip(texts, input_ids[:, texts[0].length :].tolist(), strict=True):
            text.extend(tokens)
        states.append(texts)
        self._seen = input_ids + 0  # a copy: the caller may reuse its buffer
        return self.watermarker.favour(scores, texts)

    def construct_processor(self, vocab_size: int, device: object = None) -> WatermarkProcessor:  # noqa: ARG002 - as it is called
        """Create the processor for one generation; transformers calls this on a ``watermarking_config``.

        Args:
            vocab_size: Unused.
            device: Unused.

        Returns:
            A processor with the same key and fresh state.
        """
        return WatermarkProcessor(self.watermarker)

    def validate(self) -> None:
        """Do nothing; transformers calls this on a ``watermarking_config``."""

    def to_dict(self) -> dict[str, str]:
        """Return an empty dictionary, so that the key is never saved with a generation configuration."""
        return {}

    def __deepcopy__(self, memo: object) -> Self:
        return self


def _find_obstacle(model: Model, options: Mapping[str, Any]) -> str | None:
    """Return why these generation options rule out the watermark, or None if they allow it."""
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
        "a format is prescribed: omit prefix_allowed_tokens_fn": options.get("prefix_allowed_tokens_fn") is not None,
    }
    return next((reason for reason, applies in obstacles.items() if applies), None)
