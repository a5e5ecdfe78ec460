"""Generate attestations that differ as real ones do, so that no cache of byte layouts flatters a benchmark.

Statements are built as plain maps, because the predicate classes would take about as long as the nodes that are
measured. The tests check the result with the strict decoder, the pre-submission check and an audit.
"""

from __future__ import annotations

import random
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from hashlib import sha256
from typing import Any
from urllib.parse import quote

import cbor2

from glasslog.crypto.identity import Ed25519Key
from glasslog.encoding.statement import STATEMENT_TYPE, encode_statement
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import HEAD, STATEMENT, STEPS, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.publishers import Admission, Quota
from glasslog.predicates.release import Release
from glasslog.predicates.training import BUILD_TYPE, LOSS_POINTS_MAX, TrainingRun, TrainingSegment
from glasslog.publishers.statements import make_admission, publisher_id, sign_envelope, sign_key_set

type _Map = dict[Any, Any]

_PUBLISHERS = 16
_PUBLISHED_SHARE = 1 / 8  # of the trainings; their attestations are in envelopes
_NON_ASCII_SHARE = 1 / 4  # of the trainings' names
_LOSS_CURVE_SHARE = 1 / 2  # of the runs
_SEGMENTS_MAX = 9
_SHARD_COUNTS = (1, 1, 1, 1, 2, 2, 3, 4, 5, 8, 14, 30)
_ADMISSION = Admission(status="active", quota=Quota(entries_per_day=1 << 30, bytes_per_day=1 << 40))
_FIRST_START = datetime(2026, 1, 1, tzinfo=UTC)
_ASCII_WORDS = (
    "Tiny", "llama", "Qwen2.5", "mistral", "gemma", "phi", "OLMo", "bert", "whisper", "0.5B", "7B", "70b", "8x22B",
    "base", "instruct", "chat", "sft", "dpo", "lora", "code", "math", "vision", "medical", "de", "v3", "distilled",
)  # fmt: skip
_NON_ASCII_WORDS = (
    "Übersetzer",
    "modèle",
    "español",
    "tiếng Việt",
    "Türkçe",
    "модель",
    "диалог",
    "γλώσσα",
    "通义千问",
    "对话模型",
    "日本語",
    "さくら",
    "한국어",
    "نموذج",
    "עברית",
    "हिन्दी",
    "ภาษาไทย",
)
_OTHER_FILES = (
    "config.json",
    "tokenizer.json",
    "README.md",
    "tokenizer_config.json",
    "generation_config.json",
    "LICENSE",
    "special_tokens_map.json",
    "merges.txt",
)
_HYPERPARAMETERS = ("seed", "batch_size", "warmup_steps", "max_length", "epochs", "lora_rank", "accumulation_steps")
_LICENCES = ("MIT", "Apache-2.0", "CC-BY-4.0", "CC-BY-NC-SA-4.0", "BSD-3-Clause")


@dataclass(slots=True)
class _Publisher:
    """A publisher, with keys that are only for benchmarks, and the number of envelopes that it has signed."""

    name: str
    root: Ed25519Key
    key: Ed25519Key
    signed: int = 0


class VariedAttestations:
    """A seeded generator of trainings by a lab and by its publishers: a run, its segments, a model and a release.

    Every network gets the same attestations. Only the publishers' signatures depend on the genesis hash.
    """

    def __init__(self, author: str, genesis_hash: bytes) -> None:
        self._author = author
        self._genesis_hash = genesis_hash
        self._random = random.Random(0)  # noqa: S311 - no secret
        self._trainings = 0
        self._publishers = [
            _Publisher(f"publisher-{number}@{author}", Ed25519Key(self._digest()), Ed25519Key(self._digest()))
            for number in range(_PUBLISHERS)
        ]

    def list_admissions(self) -> list[bytes]:
        """Return the publishers' key sets and admissions, which the lab must log before the trainings."""
        statements: list[_Map] = []
        for publisher in self._publishers:
            name, root = publisher.name, publisher.root
            statements.append(sign_key_set(self._genesis_hash, root, 0, [name], [publisher.key.public]))
            statements.append(make_admission(name, publisher_id(root.public), _ADMISSION))
        return [encode_statement(statement) for statement in statements]

    def __iter__(self) -> Iterator[bytes]:
        """Yield the attestations of new trainings without end. They must be logged in this order."""
        while True:
            statements = self._make_training()
            if self._random.random() < _PUBLISHED_SHARE:
                publisher = self._random.choice(self._publishers)
                statements = [self._sign(publisher, statement) for statement in statements]
            yield from map(_encode, statements)

    def _sign(self, publisher: _Publisher, statement: _Map) -> _Map:
        identifier, seq = publisher_id(publisher.root.public), publisher.signed
        publisher.signed += 1
        return sign_envelope(self._genesis_hash, publisher.name, identifier, publisher.key, seq, statement)

    def _digest(self) -> bytes:
        return self._random.randbytes(32)

    def _draw_count(self, digits_max: int) -> int:
        """Draw a number whose order of magnitude is uniform, so that the length of its encoding varies."""
        return int(10 ** self._random.uniform(1, digits_max))

    def _draw_name(self) -> str:
        words = self._random.sample(_ASCII_WORDS, self._random.randint(1, 5))
        if self._random.random() < _NON_ASCII_SHARE:
            words += self._random.sample(_NON_ASCII_WORDS, self._random.randint(1, 2))
            self._random.shuffle(words)
        self._trainings += 1
        return self._random.choice("--_ ").join([*words, str(self._trainings)])

    def _make_training(self) -> list[_Map]:
        name, head, weights = self._draw_name(), self._digest(), self._digest()
        started = _FIRST_START + timedelta(seconds=self._random.randrange(300 * 86_400))
        segments = self._make_segments(name, head, weights, started)
        placed = (started + timedelta(days=_SEGMENTS_MAX)).date().isoformat()
        return [self._make_run(name, head, started), *segments, *self._make_release(name, head, weights, placed)]

    def _make_run(self, name: str, head: bytes, started: datetime) -> _Map:
        chosen = self._random.sample(_HYPERPARAMETERS, self._random.randint(1, len(_HYPERPARAMETERS)))
        parameters = {parameter: self._draw_count(5) for parameter in chosen}
        run = {
            "name": name,
            "buildDefinition": {"buildType": BUILD_TYPE, "externalParameters": parameters},
            "level": "L2",
            "initialWeights": _commit(TENSORS, self._digest()),
            "worldSize": 1 << self._random.randrange(10),
            "started": _format_time(started),
        }
        return _make_statement(TrainingRun, run, [_make_subject(name, HEAD, head)])

    def _make_segments(self, name: str, run: bytes, weights: bytes, started: datetime) -> list[_Map]:
        count, steps = self._random.randint(1, _SEGMENTS_MAX), self._draw_count(5)
        duration, tokens = timedelta(seconds=self._draw_count(4)), self._draw_count(6)
        has_loss_curve = self._random.random() < _LOSS_CURVE_SHARE
        previous, statements = run, list[_Map]()
        for number in range(1, count + 1):
            head, is_last, before = self._digest(), number == count, (number - 1) * steps
            segment: _Map = {
                "run": _commit(HEAD, run),
                "number": number,
                "firstStep": before + 1,
                "lastStep": before + steps,
                "previousHead": _commit(HEAD, previous),
                "head": _commit(HEAD, head),
                "stepsRoot": _commit(STEPS, self._digest()),
                "paramsRoot": _commit(TENSORS, weights if is_last else self._digest()),
                "records": steps,
                "skipped": 0,
                "tokens": str(steps * tokens),
                "closed": "finished" if is_last else "continues",
                "ended": _format_time(started + number * duration),
            }
            if has_loss_curve:
                segment["lossCurve"] = self._draw_loss_curve(before, steps)
            subjects = [_make_subject(f"{name}, segment {number}", HEAD, head)]
            if is_last:
                subjects.append(_make_subject(f"{name}, weights after step {before + steps}", TENSORS, weights))
            statements.append(_make_statement(TrainingSegment, segment, subjects))
            previous = head
        return statements

    def _draw_loss_curve(self, before: int, steps: int) -> list[_Map]:
        """Draw a falling, noisy loss, with as many points and digits as the recorder gives it."""
        points = min(steps, LOSS_POINTS_MAX)
        ends = (before + steps * point // points for point in range(1, points + 1))
        return [{"step": end, "mean": f"{self._random.uniform(0.5, 0.9) + 10 * end**-0.2:.4g}"} for end in ends]

    def _draw_files(self) -> list[_Map]:
        shards = self._random.choice(_SHARD_COUNTS)
        names = [f"model-{shard:05}-of-{shards:05}.safetensors" for shard in range(1, shards + 1)]
        names += self._random.sample(_OTHER_FILES, self._random.randint(1, len(_OTHER_FILES)))
        return [
            {"name": name, "digest": {"sha256": self._digest(), "blake3": self._digest()}} for name in sorted(names)
        ]

    def _make_release(self, name: str, run: bytes, weights: bytes, placed: str) -> list[_Map]:
        """Return a model's attestation and its release."""
        files, licence = self._draw_files(), self._random.choice(_LICENCES)
        subjects = [_make_subject(name, TENSORS, weights), *files]
        model = {
            "name": name,
            "format": "safetensors",
            "contentRoot": _commit(TENSORS, weights),
            "tensors": self._draw_count(3),
            "parameters": 10_000 * self._draw_count(8),
            "files": [{**file, "bytes": self._draw_count(10)} for file in files],
            "license": licence,
        }
        attested = _make_statement(Model, model, subjects)
        version = f"{self._random.randrange(4)}.{self._random.randrange(20)}"
        release = {
            "purl": f"pkg:generic/{quote(name)}@{version}",
            "version": version,
            "provider": {"name": self._author},
            "model": _commit(STATEMENT, sha256(_encode(attested)).digest()),
            "runs": [_commit(HEAD, run)],
            "license": licence,
            "placed": placed,
            "access": "weights",
        }
        return [attested, _make_statement(Release, release, subjects)]


def _encode(statement: _Map) -> bytes:
    return cbor2.dumps(statement, canonical=True)


def _commit(algorithm: str, digest: bytes) -> _Map:
    return {"digest": {algorithm: digest}}


def _make_subject(name: str, algorithm: str, digest: bytes) -> _Map:
    return {"name": name, "digest": {algorithm: digest}}


def _make_statement(kind: type[Predicate], predicate: _Map, subjects: list[_Map]) -> _Map:
    return {"_type": STATEMENT_TYPE, "subject": subjects, "predicateType": kind.type_uri(), "predicate": predicate}


def _format_time(time: datetime) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ")
