"""Read and attest a test plan: a folder with the texts, prompts and settings for measuring future suspects (B2).

``texts.jsonl`` and ``prompts.jsonl`` have one text per line, as a JSON string or an object with ``text``. For labels,
``inputs.jsonl`` has objects with ``input`` and two ``candidates``. ``tokenizer.json`` is a Hugging Face tokenizer, and
the optional ``plan.toml`` has settings and reference models.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple, NoReturn, cast

from glasslog.encoding.statement import Statement
from glasslog.gate.rejections_and_waivers import make_waiver
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import TENSORS, Commitment, Resource
from glasslog.predicates.schema import dump_record
from glasslog.predicates.watermark import NamedSuspects, WatermarkPlan
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import cannot_read, read_small, write_atomically
from glasslog_host.text_files import TextError, decode_text, quote
from glasslog_host.version import NAME, read_version
from glasslog_lab.detection.watermark.key_file import Use
from glasslog_lab.detection.watermark.plan_settings import (
    OWNER_WEIGHTING,
    Settings,
    SuspectList,
    add_owner_weighting,
    read_settings,
)

TEXTS, PROMPTS, INPUTS = "texts.jsonl", "prompts.jsonl", "inputs.jsonl"
TOKENIZER, SETTINGS = "tokenizer.json", "plan.toml"
PROBABILITIES = "probabilities.safetensors"
FILE_BYTES_MAX = 256 << 20

_OPENING_WORDS = 8
_OPENING_CHARACTERS_MAX = 80  # some scripts have no spaces
_OPENINGS_MAX = 1_000  # a text-only suspect is asked every prompt
_SPACE = re.compile("[ \t\n]*")
_FILES = {"texts": TEXTS, "prompts": PROMPTS, "inputs": INPUTS, "tokenizer": TOKENIZER, "probabilities": PROBABILITIES}
_SETTINGS = ("window", "layers", "weighting", "skipped", "kept", "places", "length", "temperature")


class Choice(NamedTuple):
    """An input with two candidate outputs, of which the key picks one."""

    input: Any
    candidates: tuple[str, str]

    def identify(self) -> bytes:
        """Return a digest of the input and its two candidates, regardless of their order."""
        encoded = json.dumps([self.input, sorted(self.candidates)], sort_keys=True).encode()
        return sha256(encoded).digest()


class PlanGap(NamedTuple):
    """A part of a plan that is missing or unsuitable, so that later tests are weaker or impossible."""

    part: str
    fact: str
    remedy: str

    @property
    def waiver(self) -> str:
        """The value of ``--waive`` that accepts this gap."""
        return make_waiver("watermark plan", self.part)


@dataclass(frozen=True, slots=True)
class Plan:
    """A parsed test plan. ``digests`` has each file's SHA-256, and ``references`` are hexadecimal content roots."""

    folder: Path
    settings: Settings
    references: Sequence[str]
    texts: Sequence[str]
    prompts: Sequence[str]
    inputs: Sequence[Choice]
    tokenizer: Path | None
    digests: dict[str, bytes]
    suspects: SuspectList | None = None
    probabilities: bytes | None = field(default=None, repr=False)
    names_weighting: bool = False

    @property
    def needs_probabilities(self) -> bool:
        """Whether suspects are scored with the served model's probabilities (specs/protocol/watermark.md, B20)."""
        return self.settings.weighting == OWNER_WEIGHTING

    def list_gaps(self, use: Use) -> list[PlanGap]:
        """Return each omitted optional part that limits later tests."""
        gaps = list[PlanGap]()
        if use == "text" and not self.prompts:
            fact = f"{self.folder} has no {PROMPTS}, so a suspect that returns only text can never be tested"
            gaps.append(PlanGap(PROMPTS, fact, f"write {PROMPTS}"))
        if use != "labels" and not self.references:
            fact = f"{self.folder} names no reference models, and evidence needs a third party's older model"
            gaps.append(PlanGap("references", fact, f"add `references` to {SETTINGS}"))
        return gaps


def read_plan(folder: Path) -> Plan:
    """Read and validate a plan folder (specs/protocol/watermark.md, B2).

    Raises:
        OperatingError: COINS-10 if it is incomplete or invalid; FILE-01 if it is missing; FILE-09 if a file is too
            large.
    """
    digests = dict[str, bytes]()

    def read(name: str) -> bytes | None:
        if name not in names:
            return None
        data = read_small(folder / name, FILE_BYTES_MAX)
        digests[name] = sha256(data).digest()
        return data

    names = _list_names(folder)
    texts, prompts = (_read_lines(folder / name, read(name), _take_text) for name in (TEXTS, PROMPTS))
    inputs = _read_lines(folder / INPUTS, read(INPUTS), _take_choice)
    if not texts and not prompts and not inputs:
        step = f"write {TEXTS} or {PROMPTS}, one text a line, or {INPUTS} for labels"
        refuse("COINS-10", f"{folder} contains none of {TEXTS}, {PROMPTS} and {INPUTS}", step)
    if inputs and (texts or prompts):
        step = f"make two plans, and a secret for each: one with {INPUTS}, one with the texts"
        refuse("COINS-10", f"{folder} contains both {INPUTS} and texts, but a plan can have only one kind", step)
    _refuse_twice(folder / INPUTS, inputs)
    tokenizer = read(TOKENIZER)
    if tokenizer is not None:
        _check_tokenizer(folder / TOKENIZER, tokenizer)
    elif not inputs:
        step = "copy the tokenizer from your model's folder; `save_pretrained` of transformers writes one"
        refuse("COINS-10", f"{folder} has no {TOKENIZER}", step)
    config = read_settings(folder / SETTINGS, read(SETTINGS), for_inputs=bool(inputs))
    path = None if tokenizer is None else folder / TOKENIZER
    plan = Plan(folder, config.settings, config.references, texts, prompts, inputs, path, digests, config.suspects)
    probabilities = read(PROBABILITIES) if plan.needs_probabilities else None
    return replace(plan, probabilities=probabilities, names_weighting=config.names_weighting)


def choose_owner_weighting(plan: Plan) -> Plan:
    """Write the weighting ``owner-v2`` into the settings of a text plan that names none, and return the changed plan.

    The folder has to say so itself, because an examiner gets only the folder. Raises as ``read_plan``, and FILE-08.
    """
    path = plan.folder / SETTINGS
    settings = read_small(path, FILE_BYTES_MAX) if SETTINGS in plan.digests else b""
    write_atomically(path, add_owner_weighting(settings))
    return read_plan(plan.folder)


def add_prompts(plan: Plan) -> Plan:
    """Write the opening of each text as a prompt of a plan that has none, and return the changed plan.

    Raises as ``read_plan``, and FILE-08.
    """
    openings = (" ".join(text.split()[:_OPENING_WORDS])[:_OPENING_CHARACTERS_MAX] for text in plan.texts)
    prompts = list(dict.fromkeys(openings))[:_OPENINGS_MAX]
    lines = "".join(json.dumps(prompt) + "\n" for prompt in prompts)
    write_atomically(plan.folder / PROMPTS, lines.encode())
    return read_plan(plan.folder)


def _list_names(folder: Path) -> set[str]:
    """List a plan folder, and reject misnamed plan files that would be silently ignored."""
    try:
        names = {path.name for path in folder.iterdir()}
    except OSError as error:
        raise cannot_read(folder, error, "name the plan's folder; unpack it first if it is an archive") from error
    for name in (TEXTS, PROMPTS, INPUTS, TOKENIZER, SETTINGS):
        stem, _, suffix = name.partition(".")
        for other in sorted(names - {name}) if name not in names else ():
            word = re.split(r"[^a-z0-9_]+", other.lower())
            if word[0] == stem and (suffix in word or name in (TEXTS, PROMPTS, INPUTS)):
                fact = f"{folder} has {quote(other)}, which would be ignored: only the name {name} is read"
                refuse("COINS-10", fact, f"rename it to {name}, or remove it from the folder")
    return names


def _read_lines[T](path: Path, data: bytes | None, take: Callable[[Any], T]) -> tuple[T, ...]:
    """Parse a file of JSON Lines or one JSON array, converting each value with ``take``."""
    if data is None:
        return ()
    found = list[T]()
    for line, value in _read_values(path, data):
        try:
            found.append(take(value))
        except ValueError as error:
            refuse("COINS-10", f"{path} line {line} {error}")
    if not found:
        refuse("COINS-10", f"{path} is empty", "write one entry per line, or remove the file")
    return tuple(found)


def _read_values(path: Path, data: bytes) -> Iterator[tuple[int, Any]]:
    """Yield each value of a JSON sequence or array, with its line number."""
    try:
        place = _Cursor(path, decode_text(data))
    except TextError as error:
        refuse("COINS-10", f"{path} {error.fact}", error.next_step)
    is_array = place.accept("[")
    while place.mark and not (is_array and place.mark == "]"):
        yield place.line, place.read_value()
        ended = place.line
        is_apart = place.skip_space() or not place.mark
        if not place.accept(",") and (is_array or not is_apart) and not (is_array and place.mark == "]"):
            fact = "several values without a comma between them" if place.mark else "an array that is never closed"
            refuse("COINS-10", f"{path} line {ended} has {fact}")
    if is_array and (not place.accept("]") or place.mark):
        fact = "extra content after its array" if place.mark else "an array that is never closed"
        refuse("COINS-10", f"{path} line {place.line} has {fact}")


class _Cursor:
    """A cursor in JSON text. ``mark`` is the next character that is not white space."""

    def __init__(self, path: Path, text: str) -> None:
        self._path, self._text, self._at, self.line = path, text, 0, 1
        self.skip_space()

    @property
    def mark(self) -> str:
        return self._text[self._at : self._at + 1]

    def skip_space(self) -> bool:
        """Skip white space, and return whether it included a line break."""
        found, line = _SPACE.match(self._text, self._at), self.line
        self._move(self._at if found is None else found.end())
        return self.line != line

    def accept(self, mark: str) -> bool:
        """Skip this character and the following white space if it is next, and return whether it was."""
        if self.mark != mark:
            return False
        self._at += 1
        self.skip_space()
        return True

    def read_value(self) -> Any:  # noqa: ANN401 - any JSON
        try:
            value, end = _DECODER.raw_decode(self._text, self._at)
        except RecursionError:
            refuse("COINS-10", f"{self._path} line {self.line} is nested too deeply")
        except ValueError as error:
            _explain(self._path, self.line, self._text[self._at : self._at + 200], error)
        self._move(end)
        return value

    def _move(self, at: int) -> None:
        self.line += self._text.count("\n", self._at, at)
        self._at = at


def _explain(path: Path, line: int, text: str, error: ValueError) -> NoReturn:
    """Raise COINS-10 for invalid JSON. The usual cause is text without quotation marks."""
    begins = text.partition("\n")[0][:40]
    if text[:1] not in '{["-0123456789tfn':
        step = 'write each text as JSON on its own line: {"text": "…"}'
        refuse("COINS-10", f"{path} line {line} is not JSON: it begins with {quote(begins)}", step)
    fault = error.msg if isinstance(error, json.JSONDecodeError) else str(error)
    refuse("COINS-10", f"{path} line {line} is not JSON: {fault[:1].lower()}{fault[1:]}")


def _take_fields(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    fields = dict(pairs)
    if len(fields) != len(pairs):
        raise ValueError("an object has a duplicate field")
    return fields


def _refuse_constant(word: str) -> NoReturn:
    raise ValueError(f"{word} is not allowed in JSON")


_DECODER = json.JSONDecoder(object_pairs_hook=_take_fields, parse_constant=_refuse_constant)


def _take_text(value: Any) -> str:  # noqa: ANN401 - any JSON
    if isinstance(value, dict):
        fields = cast("dict[str, Any]", value)
        if "text" not in fields:
            raise ValueError(f"has no `text` field; it has {', '.join(map(quote, list(fields)[:5])) or 'nothing'}")
        value = fields["text"]
    if not isinstance(value, str) or not value.strip():
        raise ValueError(f"is empty or not a string: {quote(json.dumps(value)[:40])}")
    _check_characters(value)
    return value


def _take_choice(value: Any) -> Choice:  # noqa: ANN401 - any JSON
    if not isinstance(value, dict) or "input" not in value or "candidates" not in value:
        raise ValueError('does not have the form {"input": …, "candidates": ["one", "other"]}')
    fields = cast("dict[str, Any]", value)
    given = cast("list[object]", fields["candidates"] if isinstance(fields["candidates"], list) else [])
    if len(given) != 2:
        raise ValueError("does not have exactly two candidates")
    if not all((isinstance(candidate, str) and candidate) or type(candidate) is int for candidate in given):
        raise ValueError("has a candidate that is neither a string nor an integer")
    first, second = map(str, given)
    if first == second:
        raise ValueError(f"has the candidate {quote(first)} twice")
    _check_characters(json.dumps(fields, ensure_ascii=False))
    return Choice(fields["input"], (first, second))


def _check_characters(text: str) -> None:
    try:
        text.encode()
    except UnicodeEncodeError:
        raise ValueError("has an unpaired surrogate, which is not a valid character") from None


def _refuse_twice(path: Path, inputs: Sequence[Choice]) -> None:
    """Reject duplicate inputs, which would get two conflicting g-values."""
    seen = dict[bytes, int]()
    for number, choice in enumerate(inputs, 1):
        first = seen.setdefault(choice.identify(), number)
        if first != number:
            refuse("COINS-10", f"{path}: inputs {first} and {number} are the same", "remove one of them")


def _check_tokenizer(path: Path, data: bytes) -> None:
    """Reject a file that the package `tokenizers` would not load, such as one with a byte order mark."""
    try:
        value: Any = json.loads(data.decode())
        is_valid = isinstance(value["model"], dict)
    except ValueError, RecursionError, TypeError, LookupError:
        is_valid = False
    if not is_valid:
        step = "copy the file again unchanged; `save_pretrained` of transformers writes one"
        refuse("COINS-10", f"{path} is not a Hugging Face tokenizer file", step)


def attest_plan(plan: Plan, model: bytes) -> Statement:
    """Build the attestation that commits to a test plan for the model with this content root.

    Raises:
        DecodeError: STMT-01 if the plan lists too many references.
    """
    return describe_plan(plan).statement(Subject("model", {TENSORS: model}))


def list_differences(plan: Plan, stated: WatermarkPlan) -> list[str]:
    """Describe each difference between a plan folder and an attested plan.

    The program version is ignored, because later versions read the same settings.
    """
    found, here = list[str](), describe_plan(plan)
    for attribute, name in _FILES.items():
        mine, theirs = getattr(here, attribute), getattr(stated, attribute)
        if _digests(mine) != _digests(theirs):
            fact = (
                "is not in the attested plan"
                if theirs is None
                else "is missing"
                if mine is None
                else "differs from the attested file"
            )
            found.append(f"{name} {fact}")
    for setting in _SETTINGS:
        mine, theirs = getattr(here, setting), getattr(stated, setting)
        if mine != theirs:
            found.append(f"{setting} is {mine}, but {theirs} in the attested plan")
    if {*map(_root, here.references)} != {*map(_root, stated.references)}:
        found.append("the references differ")
    if here.suspects != stated.suspects:
        found.append("the list of suspects differs")
    return found


def describe_plan(plan: Plan) -> WatermarkPlan:
    """Convert a plan to its predicate, omitting settings that it does not use."""
    settings, suspects = plan.settings, plan.suspects
    fixed = {name: Commitment(digest={"sha256": digest}) for name, digest in plan.digests.items()}
    listed = None if suspects is None else Commitment(digest={"sha256": suspects.digest})
    return WatermarkPlan(
        texts=fixed.get(TEXTS),
        prompts=fixed.get(PROMPTS),
        inputs=fixed.get(INPUTS),
        tokenizer=fixed.get(TOKENIZER),
        probabilities=fixed.get(PROBABILITIES),
        references=tuple(Resource(digest={TENSORS: bytes.fromhex(root)}) for root in plan.references),
        program=Resource(name=f"{NAME} {read_version()}"),
        window=settings.window,
        layers=settings.layers,
        weighting=settings.weighting,
        skipped=None if plan.inputs else settings.skipped,
        kept=None if plan.inputs else settings.kept,
        places=settings.places if plan.texts else None,
        length=settings.length if plan.prompts else None,
        temperature=settings.temperature if plan.prompts else None,
        suspects=None if suspects is None or listed is None else NamedSuspects(list=listed, count=suspects.count),
    )


def make_table_header(suspect: Mapping[str, bytes], access: str, plan: WatermarkPlan) -> dict[str, Any]:
    """Build a score table's header from the suspect's digests, the access type and the plan that was followed."""
    fields = json.loads(json.dumps(dump_record(plan), default=bytes.hex))
    return {"suspect": {name: digest.hex() for name, digest in suspect.items()}, "access": access, "plan": fields}


def _digests(fixed: Commitment | None) -> Mapping[str, bytes | str]:
    return {} if fixed is None else fixed.digest


def _root(reference: Resource) -> bytes | str | None:
    return (reference.digest or {}).get(TENSORS)
