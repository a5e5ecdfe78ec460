"""Log a story's moves as real, signed attestations, and write the log as a mirror."""

from dataclasses import replace
from functools import singledispatchmethod
from hashlib import sha256
from itertools import count
from types import SimpleNamespace
from zlib import crc32

from explorer.indexed_logs import bundles_of, export, grow, vouch
from explorer.mirrors import write_mirror
from glasslog.custody.replay_sampling import DRAW, draw_segments
from glasslog.detection.overlap.challenge_file_formats import PublicText
from glasslog.detection.overlap.finding import _describe_parameters
from glasslog.errors import AdmissionError
from glasslog.ledger.entry import SealedEntry, encode_leaf
from glasslog.predicates import examiner_results as results
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.evaluation import Evaluation
from glasslog.predicates.field_types import (
    HEAD,
    RECORDS,
    SEALED,
    STATEMENT,
    TENSORS,
    Commitment,
    Organisation,
    Resource,
)
from glasslog.predicates.watermark import WatermarkCommitment
from glasslog.predicates.weight_watermark import WeightWatermarkCommitment, WeightWatermarkPlan
from glasslog.publishers.statements import check_relayable
from glasslog.search_index.shards import SMALL
from glasslog_store.site.search_index import update_index
from support import graded_findings as graded
from support.audit_ledger import START, make_author, make_validator
from verdict import record
from verdict.disputes import SWAPPED, DisputeLog, cite_on_hub, digest
from verdict.downloads import get_download
from verdict.rivals import moves as m
from verdict.rivals.improvised import improvise

_BYSTANDER = "bystander.example"


def download_of(model):
    return get_download(f"tensors-{crc32(model.encode()) % 10**6}-plain")


def root_of(work):
    return digest(work) if m.is_dataset(work) or work == m.API else download_of(work).listed.root


def _name(work):
    algorithm = RECORDS if m.is_dataset(work) else "sha256" if work == m.API else TENSORS
    return Resource(name=work, digest={algorithm: root_of(work)})


def _run_of(model):
    return digest("run", model)


def _make_segment(model, number):
    is_last = number == m.SEGMENTS[-1]
    previous = _make_segment(model, number - 1).head if number > 1 else None
    return record.Segment(
        _run_of(model), root_of(model) if is_last else digest(model, number), number, previous, "", is_last
    )


def _cite_entry(entry):
    """Return the digest by which others cite an entry. For a publisher's entry, it is that of the envelope."""
    return {STATEMENT: (entry.envelope or entry).id}


def _evaluate(model):
    tool = Resource(digest={"sha256": digest("harness")})
    evaluation = Evaluation(metric="accuracy", value="0.9", dataset=tool, harness=tool, assurance_level="self-reported")
    return evaluation.statement(Subject(model, _name(model).digest))


def _is_relayable(statement):
    try:
        check_relayable(statement)
    except AdmissionError:  # some types are only for members
        return False
    return True


def _seal_filler(number):
    return encode_leaf(SealedEntry(_BYSTANDER, number, bytes(32)))


class StoryLog(DisputeLog):
    """The log of a story. `moves_at` has the move of each log index."""

    def __init__(self, story):
        super().__init__((*m.MEMBERS, _BYSTANDER))
        self._story, self._first_root = story, self.world.state.root
        self._ids, self._logged = {}, {}
        for move in story.moves:
            if "@" in move.by and move.by not in self._ids:
                self._ids[move.by] = self.admit(*move.by.split("@"))
            first = len(self.entries)
            for body in self._play(move):
                if move.by not in self._ids or _is_relayable(self._make_statement(body)):
                    self.attest(self._ids.get(move.by, move.by), body)
            self._logged[move] = self.entries[first:]
        self.moves_at = {entry.index: move for move, entries in self._logged.items() for entry in entries}

    def export(self, folder, *, has_index):
        """Write the mirror `site` and the file `policy`, and return what the explorer's driver needs to open them."""
        world, site = self.world, folder / "site"
        if has_index:
            grow(world, SMALL + 3, _BYSTANDER, _seal_filler)
            vouch(world, update_index(site, len(world.leaves), bundles_of(world.leaves)), *self.validators)
            opened = export(world, site)
        else:
            world.publish()
            opened = write_mirror(world, site)
        (folder / "policy").write_text(opened["policy"])
        return opened

    def _make_statement(self, body):
        return body if isinstance(body, dict) else super()._make_statement(body)

    def _list_own(self, kind, work):
        return m.select(self._logged, kind, work=work, by=self._story.truth(work).owner)

    def _cite(self, work):
        """Cite a Hub repository, or a work with the id of its owner's attestation, as the commands do."""
        if m.is_url(work):
            return record.Reference(record.DATASET, url=work)
        if work.startswith(m.HUB):
            return cite_on_hub(work.removeprefix(m.HUB), root_of(work.removeprefix(m.HUB)))
        attested = self._list_own((m.Attest, m.Collect), work)
        identifier = _cite_entry(self._logged[attested[0]][0])[STATEMENT] if attested else None
        return record.Reference(record.DATASET if m.is_dataset(work) else record.MODEL, root_of(work), identifier)

    @singledispatchmethod
    def _play(self, move):
        """Yield a move's statements, or bodies of `verdict.record`. Each is logged before the next one is made."""
        raise NotImplementedError(move)

    @_play.register
    def _collect(self, move: m.Collect):
        dataset = record.Dataset(move.work, root_of(move.work))
        if move.source:
            relation = "derived_from" if m.is_dataset(move.source) or m.is_url(move.source) else "generated_by"
            dataset = replace(dataset, **{relation: (self._cite(move.source),)})
        yield dataset

    @_play.register
    def _train(self, move: m.Train):
        base = move.base and self._cite(move.base)
        initial = base.digest if base else digest("initial", move.work)
        data = m.data_of(move.work)
        run = self._make_statement(
            record.Run(f"{move.work}-run", _run_of(move.work), base, (self._cite(data),), initial)
        )
        run["predicate"]["dataOrder"] = self._make_statement(record.Dataset(data, root_of(data)))["predicate"][
            "orderRoot"
        ]
        yield run

    @_play.register
    def _segment(self, move: m.Segment):
        yield replace(_make_segment(move.work, move.number), gap=SWAPPED * move.has_gap)

    @_play.register
    def _attest(self, move: m.Attest):
        bases = (self._cite(move.base),) if move.base else ()
        yield record.Model(move.work, download_of(move.work).listed, bases, license=move.license)

    @_play.register
    def _publish(self, move: m.Publish):
        model = replace(next(self._attest(move)), name=move.replaces or move.work)
        yield model
        runs = (record.Reference(record.RUN, _run_of(move.work)),) * move.has_run
        body = record.Release(self.entries[-1].id, "1", model.contents, runs, license=move.license)
        release = self._make_statement(body)
        release["predicate"]["purl"] = f"pkg:generic/{model.name}@1"
        if move.has_run:  # with an evaluation too, the model's lineage has no gap
            yield _evaluate(move.work)
            release["predicate"]["evaluations"] = [{"digest": {STATEMENT: self.entries[-1].id}}]
        yield release | {"subject": self._make_statement(model)["subject"]}

    @_play.register
    def _pin(self, move: m.Pin):
        yield record.Pin(f"hf://acme/{move.work}", root_of(move.work).hex()[:40], download_of(move.work).listed)

    @_play.register
    def _commit_key(self, move: m.CommitKey):
        marked = _name(m.data_of(move.work) if move.use == "dataset" else move.work)
        is_of_weights = move.use == "weights"
        plan = (
            WeightWatermarkPlan(master=marked, method="rows-v1", strength="0.01")
            if is_of_weights
            else graded.plan(None)[0]
        )
        statement = plan.statement(Subject(marked.name, marked.digest))
        yield statement
        secret = Commitment(digest={SEALED: digest(move)})
        fields = {"secret": secret, "plan": Resource(digest={STATEMENT: statement_id(statement)}), "use": move.use}
        key = WeightWatermarkCommitment(**fields, number=move.copy) if is_of_weights else WatermarkCommitment(**fields)
        yield key.statement(Subject("secret", secret.digest))

    @_play.register
    def _replay(self, move: m.Replay):
        run = _run_of(move.work)
        author = (self._list_own(m.Train, move.work) or m.select(self._logged, m.Train, work=move.work))[0].by
        segments = {
            each.number: self._logged[each][0] for each in m.select(self._logged, m.Segment, by=author, work=move.work)
        }
        entries = [segments[number] for number in move.sampled]
        heads = [_cite_entry(entry) if entry.envelope else {HEAD: entry.body.head} for entry in entries]
        if move.defect == "segment":
            heads[-1] = {HEAD: digest("no such segment")}
        outcomes = ["exact"] * (len(heads) - 1) + [move.outcome]
        beacon = {"old beacon": self._first_root, "unknown beacon": digest("no such root")}.get(move.defect)
        wrong_count = len(heads) if len(heads) < len(segments) else len(segments) + 1
        eligible = wrong_count if move.defect in ("count", "eligible") else len(segments)
        yield results.Replay(
            run=Commitment(digest={HEAD: run}),
            beacon=Resource(digest={"sha256": beacon or self._add_beacon(run, len(segments), move.sampled)}),
            segments=wrong_count if move.defect == "count" else len(segments),
            draw=DRAW,
            eligible=eligible,
            batches=True,
            data_roots=(Commitment(digest=_name(m.data_of(move.work)).digest),),
            sampled=tuple(
                results.ReplayedSegment(segment=Commitment(digest=head), outcome=outcome)
                for head, outcome in zip(heads, outcomes, strict=True)
            ),
            detection_probability=f"{len(heads) * 1000 // eligible / 1000:g}",
            outcome=move.outcome,
            same_environment="same",
        ).statement(Subject("run", {HEAD: run}))

    def _add_beacon(self, run, total, sampled):
        """Add a height whose root draws this sample, so that changes to other moves do not change the replay."""
        wanted = tuple(number - 1 for number in sampled)
        number = self.world.state.tip(_BYSTANDER, self.log.genesis_hash).next_entry
        block = self.world.make_block([_seal_filler(number)], author=_BYSTANDER)
        for time in count(self.world.state.time + 1):
            trial = self.snapshot()
            trial.certificates, trial.proposals, trial.tips = {}, dict(trial.proposals), dict(trial.tips)
            trial.add_height([block], time=time)
            if draw_segments(trial.state.root, run, range(total), len(wanted)) == wanted:
                break
        self.world.add_height([block], time=time)
        return self.world.state.root

    @_play.register
    def _accuse(self, move: m.Accuse):
        yield results.Finding(
            suspect=_name(move.work),
            reference=_name(move.reference),
            access="metadata",
            method=results.Method(name="inquiry"),
            statistic="0",
            threshold="0",
            null_calibration=results.NullCalibration(pairs="0", described="No test was run.", false_positive_rate="1"),
            outcome="inconclusive",
            examiner=Organisation(name=move.by),
            limitations="We suspect a copy.",
        ).statement(Subject(move.work, _name(move.work).digest))

    @_play.register
    def _compare(self, move: m.Compare):
        if m.is_dataset(move.work):
            finding = replace(graded.GRADED, **graded.OF_DATA)
            if move.measured_base:
                challenge = SimpleNamespace(one_in=1, public=[PublicText(move.measured_base, digest("unblinded"), 1)])
                finding = replace(finding, method=replace(finding.method, parameters=_describe_parameters(challenge)))
            absent = {
                "share": results.Share(estimate="0", low="0", high="0.0092", confidence="0.95", asked=400, found=0)
            }
        else:
            finding, absent = replace(graded.GRADED, **graded.OF_WEIGHTS), {"statistic": None}
            evidence = (_name(move.measured_base),) if move.measured_base else ()
            finding = replace(
                finding, evidence=evidence, rules=(graded.rule("F7", "held"), graded.rule("F8", "unknown"))
            )
        if move.outcome != "linked":
            finding = replace(finding, grade="nothing", says="No link was found.", **absent)
        yield _state_finding(move, finding, _name(move.reference))

    @_play.register
    def _detect(self, move: m.Detect):
        key = m.select(self._logged, m.CommitKey, work=move.reference)[move.copy - 1]
        annotations = None if key.use == "weights" or move.outcome == "pending" else {"owner": key.by}
        plan, announced = self._logged[key]
        cited = {STATEMENT: digest("no such key")} if move.defect else _cite_entry(announced)
        finding = replace(graded.GRADED, access="text" if move.work == m.API else "weights")
        if key.use == "weights":
            copy = results.MarkedCopy(owner=key.by, number=move.copy, announced=announced.index)
            finding = replace(graded.LEAK, copy=None if move.outcome == "pending" else copy)
            cited |= _name(move.reference).digest
        numbers = {"linked": {}, "pending": graded.UNTESTED, "unable": graded.UNABLE}.get(move.outcome, graded.NEGATIVE)
        finding = replace(
            replace(finding, **numbers),
            measurement=Commitment(digest={"sha256": digest("table", move.by, move.work)}),
            plan=None if move.defect or move.outcome == "pending" else Resource(digest=_cite_entry(plan)),
        )
        yield _state_finding(move, finding, Resource(digest=cited, annotations=annotations))

    @_play.register
    def _withdraw(self, move: m.Withdraw):
        for entry in reversed(self._logged[move.target]):
            yield record.Withdrawal(record.Reference(record.MODEL, id=entry.id), move.reason)

    @_play.register
    def _disown(self, move: m.Disown):
        key = sha256(self.world.keys_of(move.work).author.public).digest()
        yield record.CompromiseNotice(move.work, key, "blocks", START, None)

    @_play.register
    def _admit(self, move: m.Admit):
        if move.replaces is None:
            self.world.change(come=[make_author(move.work)])
        else:
            number = int(move.work.removeprefix("institute-").removesuffix(".example"))
            self.world.change(come=[make_validator(number, speaks=True, governs=True)], drop=[move.replaces])
        return ()

    @_play.register
    def _improvise(self, move: m.Improvise):
        model = self._logged[m.select(self._logged, m.Publish, work=move.work)[0]][0]
        weights, identifier = _name(move.work).digest, _cite_entry(model)
        others = [identifier, _name(m.data_of(move.work)).digest, {HEAD: _run_of(move.work)}, {"sha256": digest(move)}]
        yield improvise(move.type, move.seed, [weights, weights, weights | identifier, *others])


def _state_finding(move, finding, reference):
    suspect, examiner = _name(move.work), Organisation(name=move.by)
    finding = replace(finding, suspect=suspect, reference=reference, outcome=move.outcome, examiner=examiner)
    return finding.statement(Subject(move.work, suspect.digest))
