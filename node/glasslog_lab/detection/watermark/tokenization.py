"""Tokenize texts and outputs and split them into passages of one forward pass."""

from __future__ import annotations

import re
from array import array
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property
from importlib import import_module
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from glasslog_host.errors import OperatingError
from glasslog_host.install_hints import lacks_package
from glasslog_lab.detection.watermark.pair_scores import Passage
from glasslog_lab.detection.watermark.plan_settings import Settings
from glasslog_lab.detection.watermark.token_eligibility import Vocabulary

PASSAGE_TOKENS = 512  # longer texts are split to save memory; a g-value depends on one previous token only
_TEXTS_AT_ONCE = 64
_CONTEXT_SHARE = 4  # a quarter of a later passage repeats the end of the previous one
_BYTE_TOKEN = re.compile("<0x[0-9A-F]{2}>")  # SentencePiece's fallback for unknown characters


class Answer(NamedTuple):
    """A prompt and the text that a suspect generated for it."""

    prompt: str
    text: str


class TokenizedText(NamedTuple):
    """A text's token IDs with their character offsets."""

    tokens: Sequence[int]
    starts: Sequence[int]
    ends: Sequence[int]

    def find_boundaries(self) -> dict[int, int]:
        """Return, by the character offset at which a token ends, the index of the next token.

        Ends are compared because tokenizers disagree on whether a token starts at its leading space. There is no
        boundary within a character, or after a token that covers no text.
        """
        boundaries = dict[int, int]()
        for index in range(1, len(self.tokens)):
            end = self.ends[index - 1]
            if self.starts[index - 1] < end <= self.starts[index]:
                boundaries[end] = index
        return boundaries


class Tokenizer:
    """A Hugging Face tokenizer. The watermark is defined on the plan's, whatever tokenizer the suspect uses."""

    def __init__(self, path: Path, content: str | None = None) -> None:
        """Load a ``tokenizer.json``, or the ``content`` that transformers has made of the files at ``path``.

        Raises:
            OperatingError: EXTRA-01 if the package `tokenizers` is missing; COINS-10 if it rejects the file.
        """
        try:
            tokenizers: Any = import_module("tokenizers")
        except ImportError:
            raise lacks_package(path.name, "tokenizers") from None
        self._inner: Any
        try:
            if content is None:
                self._inner = tokenizers.Tokenizer.from_file(str(path))
            else:
                self._inner = tokenizers.Tokenizer.from_str(content)
        except Exception as error:  # noqa: BLE001  it raises no narrower one
            fact = f"the package `tokenizers` cannot read {path}: {error}"
            raise OperatingError("COINS-10", fact, "update that package, or copy the file again") from None
        self._inner.no_truncation()  # some tokenizers are saved with their training settings
        self._inner.no_padding()

    @cached_property
    def words(self) -> dict[str, int]:
        """The vocabulary without added and special tokens."""
        return dict(self._inner.get_vocab(with_added_tokens=False))

    @property
    def size(self) -> int:
        """The vocabulary size."""
        return int(self._inner.get_vocab_size())

    @cached_property
    def texts(self) -> Sequence[str]:
        """Each token's text as it appears in the middle of a sequence."""
        start = self._inner.encode("a", add_special_tokens=False).ids
        skipped = len(self._inner.decode(start))
        pairs = [[*start, token] for token in range(self.size)]
        return [text[skipped:] for text in self._inner.decode_batch(pairs, skip_special_tokens=False)]

    @cached_property
    def written(self) -> dict[str, int]:
        """Token IDs by text, omitting ambiguous texts."""
        times = Counter(self.texts)
        return {
            text: token for token, text in enumerate(self.texts) if text and times[text] == 1 and "\ufffd" not in text
        }

    @cached_property
    def token_by_text(self) -> dict[str, int]:
        """The token that a model would write for each text: never a byte token if an ordinary one has that text."""
        bytes_only = {token for word, token in self.words.items() if _BYTE_TOKEN.fullmatch(word)}
        ordinary = sorted(set(self.words.values()) - bytes_only, reverse=True)  # the lowest ID comes last, and stays
        return {self.texts[token]: token for token in (*bytes_only, *ordinary) if token < self.size}

    @cached_property
    def vocabulary(self) -> Vocabulary:
        """The tokens' texts, with those that can be watermarked (specs/protocol/watermark.md, B7)."""
        added = set(range(self.size)) - set(self.words.values())
        return Vocabulary(self.texts, added)

    @cached_property
    def eligible(self) -> NDArray[np.bool_]:
        """A mask of the tokens that can be watermarked."""
        return np.frombuffer(self.vocabulary.words, np.uint8) > 0

    def decode_continuation(self, tokens: Sequence[int]) -> str:
        """Return the text of tokens that follow others. By themselves, some tokenizers drop their leading space."""
        start = self._inner.encode("a", add_special_tokens=False).ids
        return str(self._inner.decode([*start, *tokens])[len(self._inner.decode(start)) :])

    def cut(self, texts: Iterable[str]) -> Iterator[TokenizedText]:
        """Tokenize texts in batches."""
        rest = iter(texts)
        while batch := list(islice(rest, _TEXTS_AT_ONCE)):
            for encoding in self._inner.encode_batch(batch):
                offsets = encoding.offsets
                starts = array("I", [start for start, _ in offsets])
                ends = array("I", [end for _, end in offsets])
                yield TokenizedText(array("I", encoding.ids), starts, ends)


def select_positions(texts: Iterable[TokenizedText], settings: Settings) -> Iterator[tuple[TokenizedText, range]]:
    """Yield each text with the indices of the tokens that a plan has probabilities for, until it has enough."""
    left = settings.places
    first = max(1, settings.skipped)
    for text in texts:
        positions = range(first, min(len(text.tokens), first + left))
        yield text, positions
        left -= len(positions)
        if not left:
            return


def cover_tokens(tokens: Sequence[int], scored: range, longest: int, number: int = 0) -> Iterator[Passage]:
    """Yield passages that score each of these tokens of text ``number`` once. They overlap to give context."""
    first = scored.start
    while first < scored.stop:
        begin = 0 if first < longest else first - max(1, longest // _CONTEXT_SHARE)
        end = min(begin + longest, scored.stop)
        yield Passage(tokens[begin:end], first - begin, number, begin)
        first = end


def split_texts(texts: Iterable[TokenizedText], settings: Settings, longest: int = PASSAGE_TOKENS) -> Iterator[Passage]:
    """Split a plan's texts into passages, up to the plan's number of token positions."""
    left = settings.places
    for number, text in enumerate(texts):
        for passage in _split_tokens(text.tokens, number, 0, max(1, settings.skipped), settings, longest):
            tokens = passage.tokens[: passage.first + left]
            yield passage._replace(tokens=tokens)
            left -= len(tokens) - passage.first
            if not left:
                return


def split_outputs(
    answers: Sequence[Answer], tokenizer: Tokenizer, settings: Settings, longest: int = PASSAGE_TOKENS
) -> Iterator[Passage]:
    """Split prompts with their outputs into passages, up to the plan's output length.

    The prompt and the first ``skipped`` tokens of the output are not scored.
    """
    texts = tokenizer.cut(output.prompt + output.text for output in answers)
    for number, (answer, text) in enumerate(zip(answers, texts, strict=True)):
        start = next((at for at, place in enumerate(text.starts) if place >= len(answer.prompt)), len(text.tokens))
        tokens, first = text.tokens[: start + settings.length], max(1, start + settings.skipped)
        begin = max(0, min(len(tokens) - longest, first - 1))  # keep the end of a long prompt
        yield from _split_tokens(tokens, number, begin, first, settings, longest)


def _split_tokens(
    tokens: Sequence[int], number: int, begin: int, first: int, settings: Settings, longest: int
) -> Iterator[Passage]:
    """Split the tokens from ``begin`` on into passages. The first ``skipped`` tokens of each are not scored."""
    while begin < len(tokens):
        piece = tokens[begin : begin + longest]
        if len(piece) > first - begin:
            yield Passage(piece, first - begin, number, begin)
        begin += longest
        first = begin + max(1, settings.skipped)
