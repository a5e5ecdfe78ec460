"""Decide which tokens and positions may be watermarked (specs/protocol/watermark.md, B7).

The watermark only shifts probability between interchangeable words. It stays out of code, numbers, names, quotations,
tool calls, structured data and the end of an output.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Self
from unicodedata import category

type Tokenizer = Any  # transformers is optional

_FENCES = ("```", "~~~")
_NO_PROSE = ("``", "~~~", ">", "|", "<")  # line prefixes of code fences, block quotes, tables and markup
_PAIRS = ("`", '"“”„', "«»", "「」", "『』")  # paired delimiters: an odd count means that one is open
_CALL = re.compile(r"(?i:<[^<>\s]{0,40}(?:tool|function|python_tag)[^<>]{0,80}>)|\[/?TOOL_\w+\]")
_CALL_ENDS = re.compile(r"/|(?<![a-z])end(?![a-z])", re.IGNORECASE)


class Vocabulary:
    """A tokenizer's token texts, with masks of the tokens that can be watermarked: lowercase words and word pieces.

    ``words`` marks all of these, and ``begins`` those that start a word. ``special`` tokens separate chat turns.
    """

    def __init__(self, texts: Sequence[str], special: Collection[int] = ()) -> None:
        self.texts = tuple(texts)
        self.special = frozenset(special)
        self.words = bytes(at not in self.special and _is_word(text) for at, text in enumerate(texts))
        self.begins = bytes(word and _begins_word(text) for word, text in zip(self.words, texts, strict=True))

    @classmethod
    def read(cls, tokenizer: Tokenizer) -> Self:
        """Build the vocabulary from a Hugging Face tokenizer."""
        letter = tokenizer.encode("a", add_special_tokens=False)[-1]
        before = tokenizer.decode([letter])  # some tokenizers strip the first token's leading space
        pairs = [[letter, token] for token in range(len(tokenizer))]
        texts = tokenizer.batch_decode(pairs, skip_special_tokens=False, clean_up_tokenization_spaces=False)
        added = tokenizer.added_tokens_decoder.items()
        special = {*tokenizer.all_special_ids, *(number for number, token in added if token.special)}
        return cls([text.removeprefix(before) for text in texts], special)


class SequenceState:
    """Incremental state of one sequence, which decides whether its next token may be watermarked."""

    def __init__(self, vocabulary: Vocabulary) -> None:
        self._vocabulary = vocabulary
        self.previous: int | None = None
        self.length = 0
        self._begin()

    def _begin(self) -> None:
        self._line = ""
        self._fenced = self._called = False
        self._braces = 0

    def extend(self, tokens: Iterable[int]) -> None:
        """Append tokens. A special token starts a new chat turn and resets the state."""
        known, special, parts = self._vocabulary.texts, self._vocabulary.special, list[str]()
        for token in tokens:
            text = known[token] if token < len(known) else ""
            if token in special and not _CALL.search(text):
                self._begin()
                parts.clear()
            else:
                parts.append(text)
            self.previous = token
            self.length += 1
        *lines, self._line = (self._line + "".join(parts)).split("\n")
        for line in lines:
            self._end(line)

    def _end(self, line: str) -> None:
        mark = line.strip()
        if self._fenced:
            self._fenced = not (mark.startswith(_FENCES) and len(set(mark)) == 1)
            return
        self._fenced = mark.startswith(_FENCES) and "`" not in mark.lstrip("`")
        self._braces = self._count_braces(line)
        self._called = self._is_called(line)

    def _count_braces(self, line: str) -> int:
        return max(0, self._braces + line.count("{") - line.count("}"))

    def _is_called(self, line: str) -> bool:
        tags = _CALL.findall(line)
        return not _CALL_ENDS.search(tags[-1]) if tags else self._called

    @property
    def is_closed(self) -> bool:
        """Whether the watermark is off here: in code, quotations, tool calls, tables and structured data."""
        line = self._line
        if self._fenced or self._count_braces(line) or line.lstrip().startswith(_NO_PROSE) or self._is_called(line):
            return True
        return any(sum(map(line.count, marks)) % 2 for marks in _PAIRS)

    @property
    def ends_in_name(self) -> bool:
        """Whether the last word has a capital or a digit, so that a continuation would be part of a name or number."""
        for character in reversed(self._line):
            if character.isspace() or _is_uncased(character):
                return False
            if character.isupper() or character.isnumeric():
                return True
        return False


def _is_word(text: str) -> bool:
    word = text.removeprefix(" ")
    if word.isascii():
        return word.isalpha() and word.islower()
    return all((kind := category(character))[0] in "LM" and kind not in {"Lu", "Lt"} for character in word)


def _begins_word(text: str) -> bool:
    return text.startswith(" ") or _is_uncased(text[0])


def _is_uncased(character: str) -> bool:
    """Return whether a character is a letter of a script without case. Many such scripts have no spaces either."""
    return character.isalpha() and character.lower() == character.upper()
