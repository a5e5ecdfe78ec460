"""Turn the bodies of `verdict.record` into real attestations, log them, and keep the record."""

from copy import copy
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

from explorer.indexed_logs import bundles_of, grow, vouch
from glasslog.claims.index.weights_identity import cite_variant
from glasslog.ledger.entry import number_entry
from glasslog.predicates.base import Subject, list_subjects, statement_id
from glasslog.predicates.examiner_results import Replay, ReplayedSegment
from glasslog.predicates.field_types import HEAD, RECORDS, STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.model import CardClaims, RecordedState, add_cards, pin_base
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.pin import Pin, refer_to_source
from glasslog.predicates.publishers import Admission, Quota
from glasslog.predicates.reference_fields import add_role
from glasslog.predicates.release import Release
from glasslog.predicates.training import ModelRole, Seam
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.publishers.statements import make_admission
from glasslog.search_index.shards import SMALL
from glasslog_api.verify.files.model_files import cite_main
from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
from glasslog_artifacts.weights.manifest import MANIFEST_NAME
from glasslog_store.site.search_index import update_index
from support import claims_ledger, graded_findings
from support.audit_ledger import LAB, OTHER_LAB, make_author, make_statement
from support.monitored_log import THIRD_LAB
from support.publisher_log import PublisherLog
from support.publishers import FakePublisher
from verdict import record
from verdict.downloads import get_download

LABS = (LAB, OTHER_LAB, THIRD_LAB)
ALGORITHMS = {record.MODEL: TENSORS, record.DATASET: RECORDS, record.RUN: HEAD}
_MINUTE_MS = 60_000
_FILLER = make_statement(0)


@dataclass
class Publisher:
    """A publisher's keys, and what it would need to know to sign its next envelope."""

    keys: FakePublisher
    name: str
    names: list[str]
    key: int = 0
    suspended: set[str] = field(default_factory=set)

    @property
    def id(self):
        return self.keys.id.hex()


class LogWriter:
    """Logs each attestation in a height of its own, a minute after the last. `entries` is the record."""

    def __init__(self, labs=LABS):
        self.log = PublisherLog(authors=[make_author(name) for name in labs], governs=True)
        self.world = self.log.world
        self.entries = []
        self.publishers = {}  # by ID

    def create_publisher(self, name):
        publisher = Publisher(FakePublisher(name, self.log.genesis_hash), name, [name])
        self.publishers[publisher.id] = publisher
        return publisher

    def attest(self, author, body):
        """Log a body as a member, or as the publisher with this ID, and return its entry."""
        if author not in self.publishers:
            statement = self._make_statement(body)
            return self._append(author, statement, statement_id(statement), body)
        publisher = self.publishers[author]
        seq = publisher.keys.seq[publisher.key]
        if publisher.name not in publisher.suspended:  # a rejected envelope does not use up its number
            publisher.keys.seq[publisher.key] += 1
        return self.relay(publisher, body, sponsor_of(publisher.name), publisher.key, seq)

    def relay(self, publisher, body, member, key, seq):
        """Log an envelope with any key and number, as any member."""
        inner = self._make_statement(body)
        outer = publisher.keys.envelope(inner, key=key, name=publisher.name, seq=seq)
        envelope = record.Envelope(statement_id(outer), publisher.name, publisher.id, key, seq)
        return self._append(member, outer, statement_id(inner), body, envelope)

    def pad(self, size):
        """Add entries that concern nobody until the log has this size, if that leaves room for a block."""
        if size - len(self.world.leaves) >= 3:
            grow(self.world, size, OTHER_LAB, lambda number: number_entry(OTHER_LAB, number, _FILLER))

    def attest_index(self):
        """Fill the first range of the search index, and let all validators vouch for it."""
        self.pad(SMALL + 3)
        leaves = self.world.leaves
        with TemporaryDirectory() as folder:
            indexed = update_index(Path(folder), len(leaves), bundles_of(leaves))
        vouch(self.world, indexed, *self.validators)

    def snapshot(self):
        """Return the log as it is now, in a world that later entries do not change."""
        world = copy(self.world)
        for name in ("leaves", "tiles", "records", "spans", "approved", "hand_overs"):
            setattr(world, name, copy(getattr(world, name)))
        return world

    @property
    def validators(self):
        return [member.name for member in self.world.membership.validators]

    def _append(self, member, statement, identifier, body, envelope=None):
        world = self.world
        entry = record.Entry(
            index=len(world.leaves),
            id=identifier,
            body=body,
            member=member,
            number=world.state.tip(member, self.log.genesis_hash).next_entry,
            key=sha256(world.keys_of(member).author.public).digest(),
            time_ms=(world.state.time // _MINUTE_MS + 1) * _MINUTE_MS,
            validators=frozenset(self.validators),
            envelope=envelope,
        )
        world.add_height([world.say(member, statement)], time=entry.time_ms)
        self.entries.append(entry)
        return entry

    def _make_statement(self, body):
        if isinstance(body, record.KeySet):
            keys = self.publishers[body.publisher].keys
            return keys.key_set(body.keys, names=body.names, disowned=body.disowned, serial=body.serial)
        if isinstance(body, record.Replay):
            return _make_replay(body, self.entries)
        return _STATEMENT_MAKERS[type(body)](body)


def sponsor_of(name):
    return name.partition("@")[2]


def _cite(reference):
    if reference.url is not None:
        return Resource(uri=reference.url)
    if reference.commit is not None:
        card = CardClaims(None, tuple(map(refer_to_source, reference.card_bases)))
        return pin_base(reference.repository, reference.commit, reference.digest, card)
    digests = {ALGORITHMS[reference.kind]: reference.digest, STATEMENT: reference.id}
    return Resource(digest={algorithm: digest for algorithm, digest in digests.items() if digest is not None})


def cite_all(references):
    return tuple(map(_cite, references))


def _commit(algorithm, digest):
    return Commitment(digest={algorithm: digest})


def _cite_variants(contents):
    download = get_download(contents.download)
    main = [cite_main(download.measured, download.main)] if contents.root and download.main else []
    return *main, *(cite_variant(name, root) for name, root in contents.variants)


def _list_files(contents):
    sha256s, blake3s = dict(contents.files), dict(contents.blake3)
    listed = (file for file in make_model(get_download(contents.download).measured).files if file.name in sha256s)
    return tuple(
        replace(
            file,
            digest={"sha256": sha256s[file.name]} | ({"blake3": blake3s[file.name]} if file.name in blake3s else {}),
        )
        for file in listed
    )


def _make_model(body):
    contents = body.contents
    root = None if contents.root is None else _commit(TENSORS, contents.root)
    recorded = tuple(RecordedState(run=_commit(HEAD, run.digest), step=9, params_root=root) for run in body.recorded)
    model = make_model(
        get_download(contents.download).measured,
        name=body.name,
        license=body.license,
        content_root=root,
        base_model=cite_all(body.bases),
        recorded=recorded,
        evidence=_cite_variants(contents),
    )
    model = replace(model, files=_list_files(contents))
    if contents.manifest is not None:
        model = replace(model, manifest=Resource(name=MANIFEST_NAME, digest={"sha256": contents.manifest}))
    return make_model_attestation(model)[0]


def _make_release(body):
    release = Release(
        purl=f"pkg:generic/model@{body.version}",
        version=body.version,
        model=Resource(digest={STATEMENT: body.model}),
        runs=cite_all(body.runs),
        license=body.license,
        placed=f"2027-01-{body.day:02}",
        access="weights",
    )
    return release.statement(*list_subjects(_make_model(record.Model("model", body.contents))))


def _quote_cards(body):
    bases = tuple(map(refer_to_source, body.card_bases))
    if not body.quoted:
        return bases
    first, *further = (CardClaims(None, [refer_to_source(source)]) for source in body.quoted)
    return add_cards(bases[0], first, dict(zip(body.quoted, further, strict=False))), *bases[1:]


def _make_pin(body):
    contents = body.contents
    pin = Pin(
        name=body.source.partition("://")[2],
        source=body.source,
        commit=body.commit,
        revision=body.revision,
        include=body.include,
        format="safetensors",
        content_root=None if contents.root is None else _commit(TENSORS, contents.root),
        files=_list_files(contents),
        manifest=contents.manifest and Resource(name=MANIFEST_NAME, digest={"sha256": contents.manifest}),
        card_license=body.license,
        card_base_models=_quote_cards(body),
        overrides=body.overrides and Resource(digest={STATEMENT: body.overrides}),
        evidence=_cite_variants(contents),
    )
    return pin.to_statement()


def _make_dataset(body):
    dataset, _ = claims_ledger.dataset(
        body.name,
        records_root=_commit(RECORDS, body.root),
        derived_from=cite_all(body.derived_from),
        generated_by=cite_all(body.generated_by),
        license=body.license,
    )(None)
    return dataset.statement(Subject(body.name, {RECORDS: body.root}))


def _make_run(body):
    run, _ = claims_ledger.run(
        body.name,
        "noise",
        parent=None if body.parent is None else _cite(body.parent),
        datasets=cite_all(body.datasets),
        other_models=tuple(add_role(_cite(model), ModelRole(role)) for role, model in body.other_models),
        data_order=None,
        build_definition=replace(claims_ledger.BUILD, resolved_dependencies=()),
    )(None)
    if body.initial is not None:
        run = replace(run, initial_weights=_commit(TENSORS, body.initial))
    return run.statement(Subject(body.name, {HEAD: body.head}))


def _make_segment(body):
    head, steps = body.head, (9 * body.number - 8, 9 * body.number)
    segment, _ = claims_ledger.segment("segment", "run", body.number, steps, "run", "output")(None)
    segment = replace(
        segment,
        run=_commit(HEAD, body.run),
        previous_head=_commit(HEAD, body.previous or body.run),
        closed="finished" if body.is_last else "checkpoint",
        seams=(Seam(kind="gap", step=steps[0] + 1, lost=0, reason=body.gap),) if body.gap else (),
        head=_commit(HEAD, head),
        params_root=_commit(TENSORS, body.output),
    )
    return segment.statement(Subject("segment", {HEAD: head, TENSORS: body.output}))


def _make_withdrawal(body):
    target = Resource(digest={"sha256": body.target.digest}) if body.as_sha256 else _cite(body.target)
    successor = None if body.successor is None else Resource(digest={STATEMENT: body.successor})
    withdrawal = Withdrawal(target=target, reason=body.reason, since="2027-01-15", superseded_by=successor)
    return withdrawal.statement(Subject("withdrawn", target.digest))


def _make_unreadable(body):
    return spoil(_make_withdrawal(record.Withdrawal(body.target, "safety", body.successor)), body.defect)


def spoil(withdrawal, defect):
    """Return a withdrawal with a defect of `record.UnreadableWithdrawal`."""
    predicate = dict(withdrawal["predicate"])
    if defect == "reason":
        predicate["reason"] = "recall"
    elif defect == "since":
        del predicate["since"]
    else:
        return withdrawal | {"predicateType": withdrawal["predicateType"].replace("v1", defect)}
    return withdrawal | {"predicate": predicate}


def _make_replay(body, entries):
    """Cite a member's segments by their heads, and a publisher's by their envelopes, as `glasslog replay` does."""
    envelopes = {
        entry.body.head: _commit(STATEMENT, entry.envelope.id)
        for entry in entries
        if isinstance(entry.body, record.Segment) and entry.envelope
    }
    heads = body.heads or [claims_ledger.root("segment", number) for number in range(len(body.sampled))]
    sampled = tuple(
        ReplayedSegment(segment=envelopes.get(head) or _commit(HEAD, head), outcome=outcome)
        for head, outcome in zip(heads, body.sampled, strict=True)
    )
    replay = Replay(
        run=_commit(HEAD, body.run),
        beacon=Resource(digest={"sha256": bytes(32)}),
        segments=body.segments or len(sampled),
        batches=True if body.data else None,
        data_roots=tuple(_commit(RECORDS, root) for root in body.data),
        sampled=sampled,
        detection_probability="1",
        outcome=body.outcome,
        same_environment="same",
    )
    return replay.statement(Subject("run", {HEAD: body.run}))


def _make_finding(body):
    if body.grade == "nothing":
        numbers = graded_findings.NEGATIVE
    elif body.grade == "lead":
        numbers = graded_findings.OF_WEIGHTS  # a fingerprint match is at most a lead, whatever it states
    else:
        numbers = graded_findings.OF_DATA if body.suspect.kind == record.DATASET else {}
    finding = replace(
        replace(graded_findings.GRADED, **numbers),
        suspect=_cite(body.suspect),
        reference=_cite(body.reference),
        outcome=body.outcome,
        grade=body.stated_grade,
    )
    return finding.statement(Subject("suspect", finding.suspect.digest))


def _make_notice(body):
    notice = CompromiseNotice(
        key=_commit("sha256", body.key),
        use=body.use,
        since=datetime.fromtimestamp(body.since_ms // 1_000, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
        last_trusted_entry=body.last_trusted_entry,
        cause="theft",
    )
    return notice.statement(Subject(body.owner, {"sha256": body.key}))


def _make_admission(body):
    quota = Quota(entries_per_day=1000, bytes_per_day=4 << 20)
    admission = Admission(status=body.status, quota=quota, compromised_from=body.compromised_from)
    return make_admission(body.name, bytes.fromhex(body.publisher), admission)


_STATEMENT_MAKERS = {
    record.Model: _make_model,
    record.Release: _make_release,
    record.Pin: _make_pin,
    record.Dataset: _make_dataset,
    record.Run: _make_run,
    record.Segment: _make_segment,
    record.Withdrawal: _make_withdrawal,
    record.UnreadableWithdrawal: _make_unreadable,
    record.Finding: _make_finding,
    record.CompromiseNotice: _make_notice,
    record.Admission: _make_admission,
}
