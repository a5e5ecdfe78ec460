"""Parse a file of a suspect model's outputs (specs/protocol/watermark.md, B12).

Each row has a ``prompt`` and an ``answer``, which is plain text or a complete response of an OpenAI-compatible API. A
response may include log-probabilities of the prompt or of the generated tokens.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import accumulate
from pathlib import Path
from typing import Any, Literal, NamedTuple, NoReturn, get_args

from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab.detection.watermark.input_files import Row, Rows, find_field, read_number, read_rows
from glasslog_lab.detection.watermark.tokenization import Answer

ANSWER_NAMES = ("answer", "completion", "response")
_BANNED = -1_000.0  # some APIs use such values for impossible tokens
_OFFSET_TOLERANCE = 4  # tolerance of a token's character offset, after tokens that split a character
_THINKING = re.compile(r"\s*<think>.*?(?:</think>\s*|\Z)", re.DOTALL)  # from servers without a reasoning parser
_REASONING_FIELDS = ("reasoning", "reasoning_content", "reasoning_details")
_FILTERED = ("content_filter", "refusal")
_INTERRUPTED = ("error", "abort", "insufficient_system_resource")
_OUT_OF_TOKENS = ("length", "model_length", "max_tokens")

Problem = Literal["refused", "empty", "truncated", "failed"]


class TopLogprobs(NamedTuple):
    """An API's top log-probabilities at one position, with the token there and its character offset.

    Tokens are strings or IDs. Positions given by ID have no offset and are consecutive.
    """

    token: str | int
    start: int | None
    chances: Mapping[str | int, float]


@dataclass(frozen=True, slots=True)
class Output:
    """One response to a prompt. It is scored only if it has no ``problem``.

    ``raw`` is the text as received, ``text`` the same without an echoed prompt or reasoning. ``is_echo`` means that
    ``told`` describes the prompt. ``request`` has the request's parameters, where they are known.
    """

    prompt: str
    raw: str = ""
    text: str = ""
    told: Sequence[TopLogprobs] = ()
    is_echo: bool = False
    is_chat: bool = False
    problem: Problem | None = None
    request: Mapping[str, Any] | None = None

    @property
    def digested(self) -> tuple[str, str]:
        """The prompt and text as hashed into a ``draws-v1`` root. Logged roots depend on this exact form."""
        return self.prompt, self.raw.removeprefix(self.prompt)


@dataclass(frozen=True, slots=True)
class SavedOutputs:
    """The usable outputs in a file, with their log-probabilities (``told``) where available.

    ``is_echo`` means that the log-probabilities describe the prompts. ``notes`` say how the file was read. ``unusable``
    has the prompt and problem of every other row. ``lacks_temperature`` means that the API rejected the temperature.
    """

    answers: Sequence[Answer]
    told: Sequence[Sequence[TopLogprobs]]
    is_echo: bool
    sha256: bytes
    notes: Sequence[str] = ()
    unusable: Sequence[tuple[str, Problem]] = ()
    lacks_temperature: bool = False

    def arrange(self, prompts: Sequence[str]) -> SavedOutputs:
        """Sort the outputs into the order of ``prompts``, with outputs for other prompts last."""
        order_of = {prompt: position for position, prompt in enumerate(prompts)}
        order = sorted(range(len(self.answers)), key=lambda at: order_of.get(self.answers[at].prompt, len(prompts)))
        return replace(self, answers=[self.answers[at] for at in order], told=[self.told[at] for at in order])

    def list_unscored(self, prompts: Sequence[str]) -> list[tuple[str, Problem]]:
        """Return the prompts that were sent but have no usable output, each with its last problem."""
        missing, problems = Counter(prompts) - Counter(answer.prompt for answer in self.answers), dict(self.unusable)
        return [(prompt, problems[prompt]) for prompt in missing.elements() if prompt in problems]

    def require_exactly(self, prompts: Sequence[str], kind: str) -> None:
        """Raise COINS-22 unless each of a plan's texts or prompts was sent once, and nothing else (B23)."""
        asked = Counter(answer.prompt for answer in self.answers)
        asked.update(prompt for prompt, _ in self.list_unscored(prompts))
        missing, others = (Counter(prompts) - asked).total(), (asked - Counter(prompts)).total()
        if missing or others:
            fact = (
                f"the responses lack {missing:,} of the plan's {len(prompts):,} {kind}, and have {others:,} others, so "
                "their table could not be tested"
            )
            refuse("COINS-22", fact, f"request one response for each of the plan's {kind}")


def count_problems(problems: Iterable[str]) -> str:
    """Format problem counts, such as ``2 refused, 1 empty``."""
    return ", ".join(f"{count:,} {problem}" for problem, count in Counter(problems).most_common())


def read_usable_outputs(
    path: Path, length: int = 0, *, as_text: bool = False, prefers_echoes: bool = False
) -> SavedOutputs:
    """Read the outputs that a plan with this output ``length`` can score, and count the others.

    Of a file with both kinds, ``as_text`` selects the generated outputs, and ``prefers_echoes`` the scored prompts.

    Raises:
        OperatingError: COINS-22 if none is usable; as ``read_outputs``.
    """
    rows, outputs = read_outputs(path, length)
    usable = [output for output in outputs if output.problem is None]
    unusable: list[tuple[str, Problem]] = [
        (output.prompt, output.problem) for output in outputs if output.problem is not None
    ]
    counts = count_problems(problem for _, problem in unusable)
    if not usable:
        step = "request the outputs again: name the API's address as the suspect"
        refuse("COINS-22", f"{quote(str(path))} has no usable output: {counts}", step)
    if as_text:
        usable = [output for output in usable if not output.is_echo] or usable
    elif prefers_echoes:
        usable = [output for output in usable if output.is_echo] or usable
    kinds = {output.is_echo for output in usable if output.told or output.request}
    if len(kinds) > 1:
        fact = f"{quote(str(path))} mixes log-probabilities of prompts and of generated text"
        refuse("COINS-22", fact, "request all outputs in the same way, or add --text to score only the generated text")
    notes = [f"{path}: {len(unusable):,} of {len(outputs):,} responses are not scored: {counts}"] if unusable else []
    return SavedOutputs(
        [Answer(output.prompt, output.text) for output in usable],
        [output.told for output in usable],
        kinds == {True},
        rows.sha256,
        [*rows.notes, *notes],
        unusable,
        any(output.request and not output.is_echo and "temperature" not in output.request for output in usable),
    )


def read_outputs(path: Path, length: int = 0) -> tuple[Rows, list[Output]]:
    """Read a file's rows and the output in each.

    Raises:
        OperatingError: COINS-22 if it is empty, or a row lacks its prompt or answer; as ``read_rows``.
    """
    rows = read_rows(path)
    if not rows.rows:
        refuse("COINS-22", f"{quote(str(path))} has no outputs")
    return rows, [_read_row(path, number, row, length) for number, row in enumerate(rows.rows, 1)]


def _read_row(path: Path, number: int, row: Row, length: int) -> Output:
    def object_to(fact: str) -> NoReturn:
        step = 'write each row as {"prompt": …, "answer": …}, where the answer is text or the complete API response'
        refuse("COINS-22", f"{quote(str(path))} row {number} {fact}", step)

    named = [name for alias in ANSWER_NAMES if (name := find_field(row, alias)) is not None]
    if not isinstance(prompt := row.get(find_field(row, "prompt") or ""), str) or len(named) != 1:
        object_to(f"needs one prompt and one answer, but has {', '.join(map(quote, [*row][:5])) or 'nothing'}")
    answer, is_ours = row[named[0]], "asked" in row  # `gather` writes "asked", "request" and the problem's name
    for problem in get_args(Problem):
        if is_ours and problem in row:
            return Output(prompt, problem=problem)
    request = row.get("request")
    try:
        return read_output(prompt, answer, length, request if is_ours and isinstance(request, dict) else None)
    except ValueError:
        if is_ours or (isinstance(answer, dict) and answer.get("error")):
            return Output(prompt, problem="failed")
        object_to("has an answer that is neither text nor an OpenAI-compatible response")


def read_output(prompt: str, response: Any, length: int = 0, request: Mapping[str, Any] | None = None) -> Output:  # noqa: ANN401 - any JSON
    """Extract the output from a response. ``length`` is the number of tokens that the plan asks for.

    Raises:
        ValueError: if the response is neither text nor an API response.
    """
    if response is None or isinstance(response, str):
        text = (response or "").removeprefix(prompt)
        return Output(prompt, response or "", text, problem=None if text.strip() else "empty")
    try:
        choice: Any = response["choices"][0]
        usage: Any = response.get("usage") or {}
        output = _read_completion(prompt, choice, usage, request) if "text" in choice else _read_message(prompt, choice)
        problem = None if output.is_echo else _find_problem(output, choice, usage, length)
    except (TypeError, KeyError, IndexError, AttributeError) as error:
        raise ValueError("no answer") from error
    return replace(output, problem=problem, request=request)


def _read_message(prompt: str, choice: Mapping[str, Any]) -> Output:
    """Read the output in a chat message, which never counts as an echoed prompt even if it begins with the prompt."""
    content: Any = choice["message"].get("content") or ""
    raw = content if isinstance(content, str) else "".join(part["text"] for part in content if part["type"] == "text")
    text = raw[thinking.end() :] if (thinking := _THINKING.match(raw)) else raw
    return Output(prompt, raw, text, _read_logprobs(choice, len(prompt), text), is_chat=True)


def _read_completion(
    prompt: str, choice: Mapping[str, Any], usage: Mapping[str, Any], request: Mapping[str, Any] | None
) -> Output:
    raw: str = choice["text"] or ""
    told = _read_logprobs(choice, 0, raw)
    is_generated = 0 < len(told) <= (read_number(usage.get("completion_tokens")) or 0)
    is_echoed = raw.startswith(prompt) and not is_generated and (request is None or request.get("echo"))
    # vLLM adds the numbered form to every echo. Only the tokens' text means the same under another tokenizer.
    numbered: list[dict[str, Any] | None] = choice.get("prompt_logprobs") or []
    if numbered and not (is_echoed and told):
        places = [
            TopLogprobs("", None, {int(name): _read_logprob(entry["logprob"]) for name, entry in (place or {}).items()})
            for place in numbered
        ]
        return Output(prompt, raw, raw.removeprefix(prompt), places, is_echo=True)
    if is_echoed:
        return Output(prompt, raw, raw.removeprefix(prompt), told, is_echo=bool(told))
    return Output(prompt, raw, raw, _read_logprobs(choice, len(prompt), raw))


def _find_problem(output: Output, choice: Mapping[str, Any], usage: Mapping[str, Any], length: int) -> Problem | None:
    """Return why an output cannot be scored. This must never depend on a key or a score (B1)."""
    message: Mapping[str, Any] = choice.get("message") or {}
    reason = choice.get("finish_reason")
    if message.get("refusal") or reason in _FILTERED:
        return "refused"
    if choice.get("error") or reason in _INTERRUPTED:
        return "truncated"
    if reason in _OUT_OF_TOKENS:
        details: Mapping[str, Any] = usage.get("completion_tokens_details") or {}
        total, hidden = read_number(usage.get("completion_tokens")), read_number(details.get("reasoning_tokens"))
        has_reasoned = hidden or output.text != output.raw or any(map(message.get, _REASONING_FIELDS))
        if total and (hidden or not has_reasoned):
            visible = total - (hidden or 0)
        elif has_reasoned:  # the usage does not tell the two apart, so take a lower bound
            visible = max(len(output.told), len(output.text.split()), len(output.text.encode()) // 8)
        else:  # without a usage, only an upper bound shows that tokens are missing
            visible = len(output.text.encode())
        if visible < length or (has_reasoned and not output.text.strip()):
            return "truncated"
    return None if output.text.strip() else "empty"


def _read_logprobs(choice: Mapping[str, Any], before: int, text: str) -> Sequence[TopLogprobs]:
    """Return the token log-probabilities of a text that starts at character offset ``before``."""
    listed: Any = choice.get("logprobs") or {}
    tokens: list[str] = listed.get("tokens") or []
    tops: list[Any] = [(top or {}).items() for top in listed.get("top_logprobs") or ()]
    named: list[str | int] = [*tokens]
    if content := listed.get("content"):
        tokens, named = [entry["token"] for entry in content], [_name(entry) for entry in content]
        tops = [[(_name(top), top["logprob"]) for top in entry.get("top_logprobs") or ()] for entry in content]
    if not tokens or not any(tops) or not text:
        return ()
    # vLLM and llama.cpp list the reasoning tokens too, ahead of those of the message.
    written = "".join(tokens)
    start = max(written.rfind(text), written.find("</think>") + len("</think>") if "</think>" in written else 0)
    first = sum(end <= start for end in accumulate(map(len, tokens))) if start and "message" in choice else 0
    places = _find_offsets(tokens[first:], before, text)
    return [
        TopLogprobs(name, place, {token: _read_logprob(value) for token, value in top})
        for name, place, top in zip(named[first:], places, tops[first:], strict=True)
        if place is not None
    ]


def _name(entry: Mapping[str, Any]) -> str | int:
    """Return a token's ID if given, otherwise its text, which is ambiguous for partial characters."""
    return int(entry["id"]) if "id" in entry else str(entry["token"])


def _find_offsets(tokens: Sequence[str], before: int, text: str) -> Iterator[int | None]:
    """Yield each token's character offset in prompt plus output, or None if its text is not found.

    The joined tokens differ from the text by special tokens, by parts of characters, and by the space that
    SentencePiece puts before the first word. A token that is not found may still stand for as many characters.
    """
    at, unmatched = 0, 0
    for token in tokens:
        found = text.find(token, at, at + unmatched + len(token) + _OFFSET_TOLERANCE)
        if found < 0:
            unmatched += len(token)
            yield None
        else:
            at, unmatched = found + len(token), 0
            yield before + found


def _read_logprob(value: Any) -> float:  # noqa: ANN401 - any JSON
    number = _BANNED if value is None else read_number(value)  # null is how some servers write minus infinity
    if number is None:
        raise ValueError("no log-probability")
    return number if number > _BANNED else float("nan")
