"""Exact draws, measured: with which chances a lab drew its answers, and how a suspect fits them (specs/coins.md, B19).

The chances are made again from the lab's own model, in the order in which it serves: temperature, cuts, coins.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from copy import copy
from dataclasses import dataclass
from importlib import import_module
from itertools import pairwise
from pathlib import Path
from random import Random
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from glasslog.detection.draws import CUT, STRENGTHS, Drawn, Fit, add_up
from glasslog_host.errors import refuse
from glasslog_host.texts import quote
from glasslog_lab.coins.answers import read_outputs
from glasslog_lab.coins.key import ServingKey
from glasslog_lab.coins.language_models import LanguageModel, Torch
from glasslog_lab.coins.measuring import Passage, Reader, Scores, Tokens, share_out
from glasslog_lab.coins.own_model import write_turn
from glasslog_lab.coins.places import Text, Vocabulary
from glasslog_lab.coins.rows import Row, find_member, read_number
from glasslog_lab.coins.serving import Coins
from glasslog_lab.progress import Steps, tell_nobody

TOKENS_MAX = 4_096  # of a prompt and its answer: what stands behind them is not counted
SCORES_AT_ONCE = 1 << 23  # one for each place and token: 64 MB, several times
_RAREST = 1e-12
_LEAST = -9.0  # logarithm: rarer tokens tell how a text was cut again rather than how it was drawn
_DOUBT = 10.0  # a token has to come so often until half of what is seen after it is believed


class Answered(NamedTuple):
    """An answer in tokens, behind what was read before it."""

    before: Sequence[int]
    drawn: Sequence[int]


@dataclass(frozen=True)
class Server:
    """With which chances a lab's own model draws the next token.

    ``silent`` says of each token whether it is one that no answer shows, as that which ends it. ``cuts`` come between
    temperature and coins.
    """

    model: Reader
    silent: NDArray[np.bool_]
    temperature: float = 1.0
    cuts: Sequence[Callable[[Scores], Scores]] = ()
    coins: Coins | None = None

    def find_chances(self, passage: Passage) -> Scores:
        """Return the chances of all tokens at each place, if what came was not silent: a row of zeros if it had to be.

        Answers do not show where the model could have ended and did not, so nothing may depend on it.
        """
        scores = read_all(self.model, passage, self.silent.size) / self.temperature
        scores = np.where(np.isnan(scores), -np.inf, scores)
        for cut in self.cuts:
            scores = cut(scores)
        if self.coins is not None:
            scores = self.coins.favour(scores, [*_follow(self.coins.vocabulary, passage)])
        return share_out(np.where(self.silent, np.nan, scores))


def read_all(model: Reader, passage: Passage, size: int) -> Scores:
    """Return what a model says of each of ``size`` tokens, at each place of a passage."""
    every = np.broadcast_to(np.arange(size), (len(passage.tokens) - passage.first, size))
    return model.read([passage]).look_up(np.ascontiguousarray(every))


def _follow(vocabulary: Vocabulary, passage: Passage) -> Iterator[Text]:
    """Yield the text before each place, as a server has read it by then."""
    text = Text(vocabulary)
    text.extend(passage.tokens[: passage.first])
    for token in passage.tokens[passage.first :]:
        yield copy(text)
        text.extend([token])


def fit(chances: Scores, numbers: Scores, drawn: Tokens, strengths: Sequence[float] = ()) -> Fit:
    """Return how numbers for each token fit those that were drawn with these chances, a row for each place."""
    came = np.take_along_axis(numbers, drawn[:, None], 1)[:, 0]
    usual = (chances * numbers).sum(1)
    variance = (chances * (numbers - usual[:, None]) ** 2).sum(1)
    gains = [one * came - np.log((chances * np.exp(one * numbers)).sum(1)) for one in strengths]
    return Fit(drawn.size, float((came - usual).sum()), float(variance.sum()), tuple([float(g.sum()) for g in gains]))


@dataclass
class Measuring:
    """How a suspect fits answers beyond a reference; all three models read the same tokens, ``longest`` at most."""

    server: Server
    reference: Reader
    suspect: Reader
    longest: int = TOKENS_MAX
    steps: Steps = tell_nobody
    scores_at_once: int = SCORES_AT_ONCE

    def measure(self, group: Sequence[Answered], others: Sequence[Answered] = ()) -> tuple[Drawn, Drawn]:
        """Return how the suspect fits each answer of a group and each other one, and what fits them without it.

        The chances themselves fit if the temperature was another, and what the reference prefers to them if the weights
        were. What others got more often than the chances say fits the group if anything was, as the coins of a key.
        """
        seen = set[int]()
        some, rest = ([*_list_new(each, seen)] for each in (group, others))
        usual = Surplus(rest, self.server.silent) if rest else None
        return self._measure(some, "answers", usual), self._measure(rest, "other answers", None)

    def _measure(self, answers: Sequence[Passage], what: str, usual: Surplus | None) -> Drawn:
        fits, checks = list[Fit](), list[Sequence[Fit]]()
        for done, one in enumerate(answers, 1):
            found = [each for passage in self._cut(one) if (each := self._fit(passage, usual))]
            if found:
                fits.append(add_up(each[0] for each in found))
                checks += [each[1:] for each in found]
            self.steps(what, done, len(answers))
        return Drawn(fits, [add_up(column) for column in zip(*checks, strict=True)])

    def _cut(self, one: Passage) -> Iterator[Passage]:
        """Yield a passage in pieces whose scores fit into memory, each behind all that stands before it."""
        stop, places = min(len(one.tokens), self.longest), max(1, self.scores_at_once // self.server.silent.size)
        for first in range(one.first, stop, places):
            yield Passage(one.tokens[: min(first + places, stop)], first)

    def _fit(self, passage: Passage, usual: Surplus | None) -> Sequence[Fit]:
        """Return how the suspect's preferences fit, and then each check; nothing if nothing could be drawn."""
        chances, drawn = self.server.find_chances(passage), np.array(passage.tokens[passage.first :], np.int64)
        counted = _is_shown(drawn, self.server.silent) & chances.any(1)
        if not counted.any():
            return ()
        chances, drawn = chances[counted], drawn[counted]
        own, expected, other = (
            np.log(np.maximum(one, _RAREST))
            for one in (chances, *(self._read(model, passage)[counted] for model in (self.reference, self.suspect)))
        )
        found = [fit(chances, np.clip(other - expected, -CUT, CUT), drawn, STRENGTHS)]
        found += [fit(chances, one, drawn) for one in (np.maximum(own, _LEAST), np.clip(expected - own, -CUT, CUT))]
        if usual is not None:
            before = np.array(passage.tokens[passage.first - 1 : -1], np.int64)[counted]
            found.append(fit(chances, usual.weigh(before, chances), drawn, STRENGTHS))
        return found

    def _read(self, model: Reader, passage: Passage) -> Scores:
        silent = self.server.silent
        return share_out(np.where(silent, np.nan, read_all(model, passage, silent.size)))


class Surplus:
    """Which tokens came after each token in some answers, beyond what the chances at a place say."""

    def __init__(self, answers: Sequence[Passage], silent: NDArray[np.bool_]) -> None:
        self._came = defaultdict[int, Counter[int]](Counter)
        for one in answers:
            for before, token in pairwise(one.tokens[one.first - 1 :]):
                if token < silent.size and not silent[token]:
                    self._came[before][token] += 1

    def weigh(self, before: Tokens, chances: Scores) -> Scores:
        """Return how much likelier each token is than its chance, going by what came after the same tokens before."""
        found: Scores = np.zeros_like(chances)
        for row, previous in enumerate(before.tolist()):
            if came := self._came.get(previous):
                tokens, whole = [*came], came.total() + _DOUBT
                expected = chances[row, tokens]
                found[row] = np.log(_DOUBT / whole)
                likelier = (np.array([*came.values()]) + _DOUBT * expected) / whole
                found[row, tokens] = np.log(likelier / np.maximum(expected, _RAREST))
        return np.clip(found, -1, 1)  # a text that was cut otherwise than drawn has a few tokens that could hardly come


def _is_shown(tokens: Tokens, silent: NDArray[np.bool_]) -> NDArray[np.bool_]:
    """Return for each token whether an answer shows it."""
    known: NDArray[np.bool_] = tokens < silent.size
    return known & ~silent[np.where(known, tokens, 0)]


def _list_new(answers: Sequence[Answered], seen: set[int]) -> Iterator[Passage]:
    """Yield answers from where on nobody had got the same before: what is written down twice was drawn once.

    Which of several counts must not depend on what they say, so they come in an order that owes nothing to it.
    ``seen`` are the beginnings that were read.
    """
    for one in Random(0).sample(answers, len(answers)):  # noqa: S311 - no secret
        state, first = hash(tuple(one.before)), len(one.drawn)
        for place, token in enumerate(one.drawn):
            if state not in seen:
                first = min(first, place)
                seen.add(state)
            state = hash((state, token))
        yield Passage([*one.before, *one.drawn], max(1, len(one.before) + first))


# --- what a lab has -------------------------------------------------------------------------------------


class Served(NamedTuple):
    """The answers in a file of this ``sha256``, as text and in tokens."""

    texts: Sequence[tuple[str, str]]
    answers: Sequence[Answered]
    sha256: bytes
    notes: Sequence[str]


def read_served(path: Path, own: LanguageModel) -> Served:
    """Return answers that a lab's own model gave.

    A row may have the numbers of its tokens, as ``prompt_tokens`` and ``tokens``. Else they are told from the text.

    Raises:
        OperatingError: as ``read_outputs``; COINS-22, what should be numbers of tokens is none.
    """
    rows, outputs = read_outputs(path)
    answers = list[Answered]()
    for number, (row, output) in enumerate(zip(rows.rows, outputs, strict=True), 1):
        before, drawn = (_read_tokens(path, number, row, name) for name in ("prompt_tokens", "tokens"))
        if before is None or drawn is None:
            answers.append(_cut_answer(own.tokenizer, output.prompt, output.raw if output.is_chat else output.text))
        else:
            answers.append(Answered(before, drawn))
    return Served([output.digested for output in outputs], answers, rows.sha256, rows.notes)


def _read_tokens(path: Path, number: int, row: Row, name: str) -> Sequence[int] | None:
    """Return the numbers of tokens in a row; None if it has none."""
    value = row.get(find_member(row, name) or "")
    if value is None:
        return None
    found = [read_number(one) for one in value] if isinstance(value, list) else [None]
    tokens = [int(one) for one in found if one is not None and one >= 0 and one == int(one)]
    if len(tokens) < len(found):
        fact = f"{quote(str(path))} row {number} has {name} that are no numbers of tokens"
        refuse("COINS-22", fact, "write them as a list, such as [464, 5417], or leave them out")
    return tokens


def _cut_answer(tokenizer: Torch, prompt: str, text: str) -> Answered:
    """Return prompt and answer as a server most likely read and drew them."""
    written = write_turn(tokenizer, prompt)
    is_plain = not tokenizer.chat_template  # else the template has written what stands at the beginning
    before, whole = (tokenizer.encode(one, add_special_tokens=is_plain) for one in (written, written + text))
    if whole[: len(before)] == before:
        return Answered(before, whole[len(before) :])
    return Answered(before, tokenizer.encode(text, add_special_tokens=False))


def serve_again(
    own: LanguageModel, temperature: float, key: Path | None, top_k: int | None, top_p: float | None
) -> Server:
    """Return a lab's own model as it served; raises as ``Coins.read``."""
    vocabulary = Vocabulary.read(own.tokenizer)
    ends = own.model.generation_config.eos_token_id
    silent = np.zeros(len(own.tokenizer), bool)
    silent[[*vocabulary.special, *([] if ends is None else np.atleast_1d(ends))]] = True
    coins = None if key is None else Coins(ServingKey.read(key), vocabulary)
    return Server(own, silent, temperature, [*_list_cuts(top_k, top_p)], coins)


def _list_cuts(top_k: int | None, top_p: float | None) -> Iterator[Callable[[Scores], Scores]]:
    """Yield what leaves only the likeliest tokens, as transformers does it."""
    torch, transformers = import_module("torch"), import_module("transformers")

    def adapt(cut: Torch) -> Callable[[Scores], Scores]:
        return lambda scores: np.asarray(cut(None, torch.from_numpy(scores)).numpy(), np.float64)

    if top_k is not None:
        yield adapt(transformers.TopKLogitsWarper(top_k))
    if top_p is not None:
        yield adapt(transformers.TopPLogitsWarper(top_p))


def find_longest(server: Server, own: LanguageModel, *others: LanguageModel) -> int:
    """Return how many tokens all these models read in one go.

    Raises:
        OperatingError: COINS-21, one has other tokens than the lab's own.
    """
    words = {word: at for word, at in own.tokenizer.get_vocab().items() if not server.silent[at]}
    for one in others:
        known = one.tokenizer.get_vocab()
        if any(known.get(word) != number for word, number in words.items()):
            step = "name one that reads your model's tokens; for others there is `glasslog coins measure`"
            refuse("COINS-21", f"{quote(one.name)} has other tokens than {quote(own.name)}", step)
    room = [getattr(one.model.config, "max_position_embeddings", None) or TOKENS_MAX for one in (own, *others)]
    return min(TOKENS_MAX, *room)
