"""Generate the attestations of many trainings, as a lab publishes them: a run, its segments, a model and a release."""

from __future__ import annotations

import secrets
from hashlib import sha256

from glasslog.encoding.statement import Statement, encode_statement
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import HEAD, STATEMENT, STEPS, TENSORS, Commitment, Organisation, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import BuildDefinition, TrainingRun, TrainingSegment

SEGMENTS = 5
TRAINING_ATTESTATIONS = SEGMENTS + 3
_STEPS = 1_000
# Every name and digest of the template has these characters, so that one replacement makes a new training.
_MARK = "0123456789abcdef"
_NAME = f"model-{_MARK}"
_FILES = ("config.json", "model.safetensors", "tokenizer.json")


class AttestationMix:
    """A fast generator of unique trainings, whose attestations refer to each other correctly.

    All trainings have the same eight byte layouts, which favours caches. The sustained load has varied ones instead.
    """

    def __init__(self, author: str) -> None:
        model = _make_model()
        statements = [_make_run(), *map(_make_segment, range(1, SEGMENTS + 1)), model, _make_release(author, model)]
        self._template = [encode_statement(statement) for statement in statements]
        self._model_id = statement_id(model)

    def list(self, trainings: int) -> list[bytes]:
        """Return the attestations of this many new trainings."""
        attestations: list[bytes] = []
        for _ in range(trainings):
            mark = secrets.token_hex(len(_MARK) // 2).encode()
            *others, model, release = (item.replace(_MARK.encode(), mark) for item in self._template)
            attestations += [*others, model, release.replace(self._model_id, sha256(model).digest())]
        return attestations


def _digest(label: str) -> bytes:
    return (_MARK.encode() + sha256(label.encode()).digest())[:32]


def _commit(algorithm: str, label: str) -> Commitment:
    return Commitment(digest={algorithm: _digest(label)})


def _list_files() -> list[Subject]:
    weights = Subject(_NAME, {TENSORS: _digest(f"weights {SEGMENTS}")})
    return [weights, *(Subject(name, {"sha256": _digest(name)}) for name in _FILES)]


def _make_run() -> Statement:
    build = BuildDefinition(build_type="urn:glasslog:buildtype:training:v1", external_parameters={"seed": 1})
    run = TrainingRun(
        name=_NAME,
        build_definition=build,
        level="L2",
        initial_weights=_commit(TENSORS, "weights 0"),
        world_size=1,
        started="2026-01-01T00:00:00Z",
    )
    return run.statement(Subject(_NAME, {HEAD: _digest("head 0")}))


def _make_segment(number: int) -> Statement:
    is_last = number == SEGMENTS
    segment = TrainingSegment(
        run=_commit(HEAD, "head 0"),
        number=number,
        first_step=(number - 1) * _STEPS + 1,
        last_step=number * _STEPS,
        previous_head=_commit(HEAD, f"head {number - 1}"),
        head=_commit(HEAD, f"head {number}"),
        steps_root=_commit(STEPS, f"steps {number}"),
        params_root=_commit(TENSORS, f"weights {number}"),
        records=_STEPS,
        skipped=0,
        closed="finished" if is_last else "continues",
        ended="2026-01-02T00:00:00Z",
    )
    weights = {TENSORS: _digest(f"weights {number}")} if is_last else {}
    return segment.statement(Subject(_NAME, {HEAD: _digest(f"head {number}"), **weights}))


def _make_model() -> Statement:
    root = _commit(TENSORS, f"weights {SEGMENTS}")
    model = Model(name=_NAME, format="safetensors", content_root=root, tensors=291, parameters=7 << 30, license="MIT")
    return model.statement(*_list_files())


def _make_release(author: str, model: Statement) -> Statement:
    release = Release(
        purl=f"pkg:generic/{_NAME}@1",
        version="1",
        provider=Organisation(name=author),
        license="MIT",
        model=Resource(digest={STATEMENT: statement_id(model)}),
        runs=(Resource(digest={HEAD: _digest("head 0")}),),
        placed="2026-01-03",
        access="weights",
    )
    return release.statement(*_list_files())
