"""Trace a weights file back to its training data, using only the log.

The file's SHA-256 is looked up in a copy of the log, and each attestation found supplies the next digest. Every
attestation used is then checked offline against the trust policy.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path

import trio

from glasslog.bundle.verifier import verify_bundle
from glasslog.encoding.statement import Statement, decode_statement
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog.predicates.base import Predicate, statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.evaluation import Evaluation, EvaluationBar
from glasslog.predicates.examiner_results import Replay
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.model import Model
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun, TrainingSegment
from glasslog.trust.policy import Policy
from glasslog_host.errors import OperatingError
from glasslog_reader.trust_files import load_policy
from glasslog_store import SearchIndex, Store
from glasslog_store.published_log_reader import PublishedLog

_DATASET = "data set"  # as spelt in the JSON output
_NEXT = "inspect the log entries with `glasslog log prove`"


@dataclass(frozen=True, slots=True)
class ProvenAttestation:
    """A logged attestation with the path of its proof bundle."""

    index: int
    author: str
    statement: Statement
    bundle: Path


@dataclass(frozen=True, slots=True)
class LineageLink:
    """One link of a lineage: its log index, type, summary, connection to the next link and proof bundle."""

    index: int
    kind: str
    says: str
    shows: str
    bundle: str


@dataclass(slots=True)
class DemoLineage:
    """A weights file's lineage: its links and the numbers of steps, segments and verified bundles."""

    file: str = ""
    steps: int = 0
    segments: int = 0
    bundles_verified: int = 0
    links: list[LineageLink] = field(default_factory=list[LineageLink])


async def follow(weights: Path, replica: Path, policy: Path, folder: Path) -> DemoLineage:
    """Trace a weights file to its datasets through a copy of the log, and write the bundles to ``folder``.

    Raises:
        OperatingError: DEMO-08 if a link is missing, ambiguous or inconsistent.
        ProtocolError: PRED-nn if an attestation is malformed.
    """
    digest = sha256(await trio.Path(weights).read_bytes()).digest()
    await trio.Path(folder).mkdir(exist_ok=True)
    with Store.open(replica, readonly=True) as store, closing(SearchIndex(replica.with_suffix(".index"))) as index:
        index.catch_up(store)
        log = PublishedLog(store)
        follower = LineageWalker(log.entry, log.bundle, index.by_subject, policy, folder)
        follower.follow(digest)
        return follower.verify()


@dataclass(slots=True)
class LineageWalker:
    """A lineage walker that looks up each digest, saves the proof, and reads the next digest from the attestation."""

    read_leaf: Callable[[int], bytes | None]
    make_bundle: Callable[[int], bytes]
    find_subject: Callable[[bytes], list[int]]
    policy: Path
    folder: Path
    lineage: DemoLineage = field(default_factory=DemoLineage)
    _found: dict[int, ProvenAttestation] = field(default_factory=dict[int, ProvenAttestation])

    def follow(self, file: bytes) -> None:
        """Trace the file with this SHA-256."""
        self.lineage.file = file.hex()
        released, release = self._find_one(Release, file, "the file's SHA-256")
        modelled, model = self._find_one(Model, file, "the file's SHA-256")
        self._need(_is_id(release.model, modelled), "the release refers to a different model attestation")
        content = _digest(model.content_root, TENSORS)
        self._add(
            released,
            "release",
            f"{release.purl}, {release.license}, released {release.placed}",
            f"refers to model {modelled.index}, its run and its evaluation",
        )
        self._add(
            modelled,
            "model",
            f"{model.tensors} tensors, {model.parameters or 0:,} parameters",
            f"the file's content root is {content.hex()[:8]}…",
        )
        run_head = _digest(release.runs[0] if release.runs else None, HEAD)
        first = self._segments(content, run_head)
        self._evaluation(release, content, run_head, first)
        self._run(run_head, first)

    def verify(self) -> DemoLineage:
        """Verify every attestation's bundle offline, and return the lineage in log order."""
        policy = load_policy(self.policy)
        for found in self._found.values():
            self._verify(found, policy)
        self.lineage.bundles_verified = len(self._found)
        self.lineage.links.sort(key=lambda link: link.index)
        return self.lineage

    def _segments(self, content: bytes, run: bytes) -> int:
        """Walk the segment chain from these weights back to the run, and return the first segment's log index."""
        lineage = self.lineage
        found, segment = self._last_segment(content, run)
        self._need(segment.closed == "finished", "the last segment does not mark the run as finished")
        lineage.steps, lineage.segments = segment.last_step, segment.number
        while True:
            previous, number, first_step = _digest(segment.previous_head, HEAD), segment.number, segment.first_step
            self._need(not segment.seams, f"segment {number} has a discontinuity: {segment.seams}")
            self._need(
                segment.records > segment.last_step - first_step, f"segment {number} has fewer records than steps"
            )
            weights = _digest(segment.params_root, TENSORS).hex()[:8]
            summary = f"steps {first_step} to {segment.last_step}, weights {weights}…"
            self._add(found, "segment", summary, f"extends hash chain {previous.hex()[:8]}…")
            if previous == run:
                self._need((number, first_step) == (1, 1), "the first segment does not begin with step 1")
                return found.index
            last = found.index
            found, segment = self._find_one(TrainingSegment, previous, f"the head before segment {number}")
            self._need(
                (segment.number, segment.last_step) == (number - 1, first_step - 1) and found.index < last,
                f"segment {number} does not directly follow the segment that it cites as its predecessor",
            )

    def _last_segment(self, content: bytes, run: bytes) -> tuple[ProvenAttestation, TrainingSegment]:
        named = [
            (found, segment)
            for found, segment in self._all(TrainingSegment, content)
            if _digest(segment.run, HEAD) == run and _digest(segment.params_root, TENSORS) == content
        ]
        self._need(len(named) == 1, f"expected one segment that ends with these weights, found {len(named)}")
        return named[0]

    def _evaluation(self, release: Release, content: bytes, run: bytes, first_segment: int) -> None:
        named = [
            pair for pair in self._all(Evaluation, content) if _is_id((release.evaluations or (None,))[0], pair[0])
        ]
        self._need(len(named) == 1, "the evaluation that the release refers to is missing")
        found, evaluation = named[0]
        met = "met" if evaluation.passed else "missed"
        self._add(
            found,
            "evaluation",
            f"{evaluation.metric} {evaluation.value}, {met} the threshold of {evaluation.threshold}",
            f"measured on {evaluation.sample_size} test digits",
        )
        bars = [pair for pair in self._all(EvaluationBar, run) if _is_id(evaluation.bar, pair[0])]
        self._need(
            len(bars) == 1 and bars[0][0].index < first_segment, "the threshold was not registered before training"
        )
        bar_found, bar = bars[0]
        self._add(bar_found, "bar", f"{bar.metric} at least {bar.threshold}", "registered before the first step")
        tested, test = self._find_one(Dataset, _digest(evaluation.dataset, RECORDS), "the test set's records root")
        self._add(tested, _DATASET, f"{test.name}: {test.records} records, {test.license}", "the test data")

    def _run(self, head: bytes, first_segment: int) -> None:
        found, run = self._find_one(TrainingRun, head, "the run's initial chain head")
        self._need(
            run.level == "L2" and found.index < first_segment,
            "the run did not commit to recording every update before its first segment",
        )
        self._add(
            found,
            "training run",
            f"level L2, data order {_digest(run.data_order, 'sha256').hex()[:8]}…",
            "data order, seed and initial weights committed before step 1",
        )
        for pair in self._all(Replay, head):
            replay_found, replay = pair
            done = f"segments {', '.join(self._numbers(replay))} of {replay.segments}"
            self._add(
                replay_found,
                "replay",
                f"{replay_found.author} replayed {done}: {replay.outcome}",
                f"catches one falsified segment {float(replay.detection_probability or 0):.0%} of the time",
            )
        trained, data = self._find_one(Dataset, _digest(run.datasets[0], RECORDS), "the dataset's records root")
        self._add(trained, _DATASET, f"{data.name}: {data.records} records, {data.license}", "the training data")

    def _numbers(self, replay: Replay) -> list[str]:
        """Return the numbers of the segments that a replay covered."""
        numbers = list[str]()
        for sample in replay.sampled:
            _, segment = self._find_one(TrainingSegment, _digest(sample.segment, HEAD), "a replayed segment's head")
            numbers.append(str(segment.number))
        return numbers

    def _find_one[P: Predicate](self, kind: type[P], digest: bytes, what: str) -> tuple[ProvenAttestation, P]:
        found = self._all(kind, digest)
        self._need(
            len(found) == 1,
            f"expected one attestation of type {kind.NAME} for {what}, {digest.hex()[:16]}…, found {len(found)}",
        )
        return found[0]

    def _all[P: Predicate](self, kind: type[P], digest: bytes) -> list[tuple[ProvenAttestation, P]]:
        """Return every attestation of one type that has ``digest`` as a subject."""
        indices = self.find_subject(digest)
        taken = [self._take(index) for index in indices]
        return [
            (found, kind.read(found.statement))
            for found in taken
            if found.statement["predicateType"] == kind.type_uri()
        ]

    def _take(self, index: int) -> ProvenAttestation:
        if index not in self._found:
            bundle = self.folder / f"{index}.bundle"
            bundle.write_bytes(self.make_bundle(index))
            entry = decode_leaf(self.read_leaf(index) or b"")
            assert isinstance(entry, StatementEntry), "the index covers only attestations"
            self._found[index] = ProvenAttestation(index, entry.author, decode_statement(entry.statement), bundle)
        return self._found[index]

    def _verify(self, found: ProvenAttestation, policy: Policy) -> None:
        try:
            verified = verify_bundle(found.bundle.read_bytes(), policy)
        except ProtocolError as error:
            fact = f"the lineage is broken: the bundle of log index {found.index} does not verify: {error.fact}"
            raise OperatingError("DEMO-08", fact, _NEXT) from error
        self._need(
            (verified.index, verified.statement) == (found.index, found.statement),
            f"the bundle of log index {found.index} proves a different entry",
        )

    def _add(self, found: ProvenAttestation, kind: str, says: str, shows: str) -> None:
        self.lineage.links.append(LineageLink(found.index, kind, says, shows, str(found.bundle)))

    @staticmethod
    def _need(condition: bool, fact: str) -> None:
        if not condition:
            raise OperatingError("DEMO-08", f"the lineage is broken: {fact}", _NEXT)


def _digest(resource: Resource | Commitment | None, name: str) -> bytes:
    digest = None if resource is None or resource.digest is None else resource.digest.get(name)
    if not isinstance(digest, bytes):
        raise OperatingError("DEMO-08", f"the lineage is broken: a required {name} digest is missing", _NEXT)
    return digest


def _is_id(resource: Resource | None, found: ProvenAttestation) -> bool:
    return resource is not None and _digest(resource, STATEMENT) == statement_id(found.statement)
