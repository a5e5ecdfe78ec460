"""A seeded generator of small signed logs that have everything that the verdict on a release depends on.

    generated = make_log(7)
    site, policy = generated.write(folder)
    oracle = Oracle(generated.record)
    for release in oracle.releases:
        print(release.index, oracle.objections(release))

A log has few authors, names and weights, so that its entries often concern each other.
"""

import random
from dataclasses import dataclass, replace
from hashlib import sha256

from explorer.indexed_logs import export
from explorer.mirrors import write_mirror
from glasslog.search_index.shards import SMALL
from support.audit_ledger import LAB, OTHER_LAB, World, make_validator
from support.monitored_log import THIRD_LAB
from verdict.downloads import FAMILIES, VARIANTS, get_download
from verdict.log_writer import LABS, LogWriter, sponsor_of
from verdict.oracle_log import identify
from verdict.record import (
    MODEL,
    RUN,
    Admission,
    CompromiseNotice,
    Dataset,
    Entry,
    Finding,
    KeySet,
    Model,
    Reference,
    Release,
    Replay,
    Run,
    Segment,
    Withdrawal,
)

DEFAULT_SEEDS = range(20)
INDEXED_EVERY = 20
NAMES = ("atlas", "basalt", "cedar", "delta")
REASONS_FOR_CAUSE = ("rights", "consent-revoked", "safety", "order", "contamination", "other")
_WORKS = (Model, Release, Dataset, Run)
_STAGES = 2


@dataclass(frozen=True)
class GeneratedLog:
    """`stages` are the same log at earlier sizes. `scripted` is the record without the intruder's entries."""

    seed: int
    world: World
    record: tuple[Entry, ...]
    scripted: tuple[Entry, ...]
    stages: tuple[World, ...]
    is_indexed: bool

    def write(self, folder):
        """Write a mirror and its latest trust policy, and return their paths."""
        site, policy = folder / "site", folder / "policy"
        if self.is_indexed:
            export(self.world, site)
        else:
            self.world.publish()
            write_mirror(self.world, site)
        policy.write_bytes(self.world.policy.format())
        return site, policy


def make_log(seed, *, indexed=None, intrusions=()):
    """Return the log of a seed.

    Args:
        seed: Any integer. The same seed always gives the same log.
        indexed: Spread the entries over 4,096 leaves with a search index. Default: for one seed in `INDEXED_EVERY`.
        intrusions: Pairs of a position and a seed. For each, a publisher whom nobody cites logs something hostile
            after the scripted entry at that position. The scripted entries stay the same, but for their indices.
    """
    is_indexed = seed % INDEXED_EVERY == INDEXED_EVERY - 1 if indexed is None else indexed
    writer = LogWriter()
    intruder = _Intruder(writer, make_log(seed, indexed=False).record, intrusions) if intrusions else None
    script = Script(writer, random.Random(seed), intruder)
    stages = script.play(is_indexed=is_indexed)
    return GeneratedLog(seed, writer.world, tuple(writer.entries), tuple(script.scripted), tuple(stages), is_indexed)


class _Choices:
    """Random choices among `entries`, and the attestations that authors and third parties make alike."""

    def __init__(self, numbers, entries):
        self.numbers, self.entries = numbers, entries

    def chance(self, probability):
        return self.numbers.random() < probability

    def choose_weighted(self, weights):
        return self.numbers.choices(list(weights), list(weights.values()))[0]

    def pick(self, kinds, author=None):
        """Return an entry of these kinds, or None. Recent ones are likelier, which makes lineages deep."""
        found = [entry for entry in self.entries if isinstance(entry.body, kinds) and author in (None, entry.signer)]
        if not found:
            return None
        return self.numbers.choice(found[-3:] if self.chance(0.4) else found)

    def cite(self, entry, author):
        """Return a reference to an entry, in one of the forms that `author` might use."""
        kind, digest = identify(entry.body)
        identifier = entry.id
        if entry.envelope is not None and self.chance(0.1 if entry.signer == author else 0.9):
            identifier = entry.envelope.id
        has_no_root = kind == MODEL and entry.body.contents.root is None
        form = self.choose_weighted({"both": 1 if has_no_root else 6, "id": 6 if has_no_root else 1, "digest": 2})
        return Reference(kind, None if form == "id" else digest, None if form == "digest" else identifier)

    def cite_some(self, kinds, author, counts):
        entries = [self.pick(kinds) for _ in range(self.numbers.choice(counts))]
        return tuple(self.cite(entry, author) for entry in entries if entry is not None)

    def make_withdrawal(self, entry, reason=None):
        reason = reason or self.choose_weighted({"error": 2, "superseded": 2, "cause": 5})
        if reason == "cause":
            reason = self.numbers.choice(REASONS_FOR_CAUSE)
        successor = self.pick((Model, Release), entry.signer if self.chance(0.8) else None)
        successor_id = successor.id if successor is not None and self.chance(0.3) else None
        identifier = entry.envelope.id if entry.envelope is not None and self.chance(0.15) else entry.id
        if not isinstance(entry.body, _WORKS):
            return Withdrawal(Reference(MODEL, id=identifier), reason)
        kind, digest = identify(entry.body)
        form = self.choose_weighted({"id": 5, "both": 1, "digest": 3})
        target = Reference(kind, None if form == "id" else digest, None if form == "digest" else identifier)
        has_no_root = kind == MODEL and entry.body.contents.root is None
        return Withdrawal(target, reason, successor_id, as_sha256=form == "digest" and has_no_root and self.chance(0.5))

    def make_test(self):
        """Return a replay of a run, or a finding about a model or dataset."""
        tested = self.pick(Run) if self.chance(0.4) else None
        if tested is not None:
            outcome, *sampled = self.numbers.choice(
                [("diverged", "diverged"), ("diverged", "exact"), ("exact", "exact", "diverged"), ("exact", "exact")]
            )
            return Replay(tested.body.head, outcome, tuple(sampled))
        suspect = self.pick((Model, Dataset))
        compared = self.pick(type(suspect.body))
        outcome, grade, stated_grade = self.choose_weighted(
            {
                ("linked", "evidence", "evidence"): 5,
                ("linked", "lead", "lead"): 2,
                ("linked", "lead", "evidence"): 1,
                ("not-linked", "nothing", "nothing"): 1,
            }
        )
        references = Reference(*identify(suspect.body)), Reference(*identify(compared.body))
        return Finding(*references, outcome, grade, stated_grade)

    def attack(self, attest, author):
        """Log what a third party might, to discredit or take over somebody else's work."""
        victim = self.pick(_WORKS)
        match self.choose_weighted({"copy": 3, "claim": 3, "withdraw": 2, "test": 2, "extend": 1}):
            case "copy":
                attested = attest(author, victim.body)
            case "claim":
                model = replace(
                    self.pick(Model).body, bases=self.cite_some(Model, author, (0, 1)), license="GPL-3.0-only"
                )
                claimed = attest(author, model)
                attested = attest(author, Release(claimed.id, "1", model.contents)) if self.chance(0.7) else claimed
            case "withdraw":
                attested = victim
            case "test":
                attest(author, self.make_test())
                return
            case "extend":
                run, model = self.pick(Run), self.pick(Model)
                head = bytes(32) if run is None else run.body.head
                attest(author, Segment(head, identify(model.body)[1]))
                return
        if attested is victim or self.chance(0.5):
            attest(author, self.make_withdrawal(attested))


class _Intruder:
    """A publisher who knows the whole log in advance, so it can also copy a statement before its author logs it.

    It is never the first to log a root that a finding compares. That would prove the work to be older (DS1).
    """

    def __init__(self, writer, foreseen, intrusions):
        self._writer, self._foreseen = writer, foreseen
        self._intrusions = [(position % len(foreseen), seed) for position, seed in intrusions]
        self._publisher = None

    def _list_known(self, position):
        findings = [entry.body for entry in self._foreseen if isinstance(entry.body, Finding)]
        hidden = {side.digest for finding in findings for side in (finding.suspect, finding.reference)}
        hidden -= {_find_root(entry) for entry in self._foreseen[: position + 1]}
        return [entry for entry in self._foreseen if _find_root(entry) not in hidden]

    def act(self, position):
        known = self._list_known(position)
        if not any(isinstance(entry.body, Model) for entry in known):
            return  # the intrusions wait for a model to attack
        due = [seed for at, seed in self._intrusions if at <= position]
        self._intrusions = [(at, seed) for at, seed in self._intrusions if at > position]
        for seed in due:
            choices = _Choices(random.Random(seed), known)
            if self._publisher is None:
                self._publisher = self._writer.create_publisher(f"intruder@{choices.numbers.choice(LABS)}")
                _admit(self._writer.attest, self._publisher)
            choices.attack(self._writer.attest, self._publisher.id)


def _find_root(entry):
    return identify(entry.body)[1] if isinstance(entry.body, _WORKS) else None


def _admit(attest, publisher):
    sponsor = sponsor_of(publisher.name)
    attest(sponsor, KeySet(publisher.id, 0, (publisher.name,), (0,)))
    attest(sponsor, Admission(publisher.name, publisher.id, "active"))


class Script(_Choices):
    """The history of one seed. No choice depends on a log index, so that an intruder's entries change none."""

    def __init__(self, writer, numbers, intruder):
        super().__init__(numbers, [])
        self.writer, self._intruder = writer, intruder
        self.publishers = [writer.create_publisher(name) for name in (f"acme@{LAB}", f"bolt@{OTHER_LAB}")]
        self.hostile = writer.create_publisher(f"hostile@{THIRD_LAB}")
        self.authors = numbers.sample([LAB, OTHER_LAB, *(each.id for each in self.publishers)], numbers.randint(2, 4))
        self.scripted = []  # `entries`, and those that no later step picks
        self._new_digests = 0
        self._has_reconfigured = False

    def play(self, *, is_indexed):
        """Log the history, and return snapshots of it."""
        for publisher in (*self.publishers, self.hostile):
            _admit(self.attest, publisher)
        steps = [self.publish] * 3 + [
            self.choose_weighted(self._weigh_steps()) for _ in range(self.numbers.randint(8, 22))
        ]
        snapshot_after = self.numbers.sample(range(len(steps)), _STAGES)
        last_indexed = len(steps) - self.numbers.randint(1, 4)
        stages = []
        for number, step in enumerate(steps):
            step()
            if is_indexed and number < last_indexed:
                self.writer.pad(SMALL * (number + 1) // (last_indexed + 1))
            if is_indexed and number == last_indexed:
                self.writer.attest_index()
            if number in snapshot_after:
                stages.append(self.writer.snapshot())
        return stages

    def _weigh_steps(self):
        return {
            self.publish: 16,
            self.publish_again: 10,
            self.withdraw: 18,
            self.correct: 6,
            self.examine: 12,
            self.repeat: 4,
            self.report_key: 5,
            self.change_admission: 6,
            self.move: 3,
            self.rotate_key: 5,
            self.log_rejected: 3,
            self.interfere: 10,
            self.reconfigure: 1,
        }

    def attest(self, author, body):
        return self._keep(self.writer.attest(author, body))

    def _keep(self, entry):
        self.entries.append(entry)
        return self._record(entry)

    def _record(self, entry):
        self.scripted.append(entry)
        if self._intruder is not None:
            self._intruder.act(len(self.scripted) - 1)
        return entry

    def _make_digest(self):
        self._new_digests += 1
        return sha256(f"digest {self._new_digests}".encode()).digest()

    def _choose_publisher(self):
        active = [publisher for publisher in self.publishers if publisher.id in self.authors]
        return self.numbers.choice(active or self.publishers)

    def publish(self):
        """Release new weights, which may have base models, and a run with datasets."""
        author = self.numbers.choice(self.authors)
        family = self.numbers.choices(FAMILIES, (3, 1))[0]
        number = sum(isinstance(entry.body, Model) for entry in self.entries)
        contents = self._describe(f"{family}-{number}")
        bases = self.cite_some(Model, author, (0, 1, 1, 1, 1, 2))
        recorded = runs = ()
        if self.chance(0.45):
            run = self._train(author, bases[0] if bases and self.chance(0.7) else None)
            bases = bases if self.chance(0.6) else ()
            links = self.numbers.sample(("segment", "recorded", "release"), self.numbers.randint(1, 3))
            if "segment" in links and contents.root is not None:
                self.attest(author, Segment(run.body.head, contents.root))
            if "recorded" in links and contents.root is not None:
                recorded = (Reference(RUN, run.body.head),)
            if "release" in links or contents.root is None:
                released_run = run if self.chance(0.85) else self.pick(Run)
                runs = (self.cite(released_run, author),)
        model = self.attest(author, Model(self.numbers.choice(NAMES), contents, bases, recorded))
        if self.chance(0.9):
            self._release(model, runs)

    def _describe(self, weights):
        download = get_download(f"{weights}-{self.numbers.choice(VARIANTS)}")
        return download.with_manifest if self.chance(0.06) else download.listed

    def _train(self, author, parent):
        if self.chance(0.6):
            owner = self.numbers.choice(self.authors)
            derived_from = self.cite_some(Dataset, owner, (0, 0, 1))
            generated_by = self.cite_some(Model, owner, (0, 0, 0, 1))
            self.attest(owner, Dataset("corpus", self._make_digest(), derived_from, generated_by))
        datasets = self.cite_some(Dataset, author, (1, 1, 2))
        head = self._make_digest()
        # Separate random numbers leave the rest of each seed's log as it is, with the rare cases that it has.
        chooser = _Choices(random.Random(head), self.entries)
        models = chooser.cite_some(Model, author, (0, 0, 1, 2))
        roles = chooser.numbers.choices(("part", "teacher", "evaluator", "not-stated"), k=len(models))
        other_models = tuple(zip(roles, models, strict=True))
        return self.attest(author, Run("training", head, parent, datasets, other_models=other_models))

    def _release(self, model, runs=()):
        version, day = self.numbers.choice("1123"), self.numbers.randint(1, 28)
        return self.attest(model.signer, Release(model.id, version, model.body.contents, runs, day, model.body.license))

    def publish_again(self):
        """Release logged weights again: from the same attestation, under another name, or with other files."""
        model = self.pick(Model)
        body = replace(model.body, name=self.numbers.choice(NAMES))
        change = self.choose_weighted({"release": 3, "name": 3, "files": 4, "other-root": 1, "only-root": 1})
        if change == "release":
            self._release(model)
            return
        if change == "files":
            body = replace(body, contents=self._describe(body.contents.download.rpartition("-")[0]))
        elif change == "other-root" and body.contents.root is not None:
            # An earlier release of glasslog may have computed another root for the same files (K23).
            body = replace(body, contents=replace(body.contents, root=self._make_digest()))
        elif change == "only-root" and body.contents.root is not None:
            body = replace(body, contents=replace(body.contents, files=(), manifest=None))
        if self.chance(0.3):
            body = replace(body, bases=self.cite_some(Model, model.signer, (0, 1)))
        self._release(self.attest(model.signer, body))

    def withdraw(self):
        kinds = self.choose_weighted({Release: 7, Model: 6, (Dataset, Run): 4, (Replay, Finding): 2, Withdrawal: 1})
        entry = self.pick(kinds) or self.pick(Model)
        if entry.signer in (*LABS, *self.writer.validators, *self.writer.publishers):  # else it has left the network
            self.attest(entry.signer, self.make_withdrawal(entry))

    def correct(self):
        """Withdraw an attestation as an error, and log it again, changed or not."""
        entry = self.pick((Model, Dataset, Run, Release))
        self.attest(entry.signer, self.make_withdrawal(entry, "error"))
        body = entry.body
        if isinstance(body, Model | Dataset) and self.chance(0.7):
            body = replace(body, license="Apache-2.0")
        if isinstance(body, Model) and self.chance(0.4):
            body = replace(body, bases=self.cite_some(Model, entry.signer, (0, 1)))
        corrected = self.attest(entry.signer, body)
        if isinstance(body, Model) and self.chance(0.7):
            self._release(corrected)

    def examine(self):
        examiners = [THIRD_LAB, THIRD_LAB, self.numbers.choice(self.writer.validators), *self.authors]
        self.log_result(self.numbers.choice(examiners), self.make_test())

    def log_result(self, author, result):
        """Log a replay or finding. If its author is no validator, a validator confirms it, so that it can count."""
        if isinstance(result, Replay):
            result = replace(result, heads=self._provide_segments(result.run, len(result.sampled)))
        self.attest(author, result)
        if author not in (validators := self.writer.validators):
            self._record(self.writer.attest(validators[len(self.entries) % len(validators)], result))

    def _provide_segments(self, run, count):
        """Return the heads of a run's first segments. Its author logs those that are missing."""
        author = next(entry.signer for entry in self.entries if isinstance(entry.body, Run) and entry.body.head == run)
        own = [entry.body for entry in self.scripted if entry.signer == author]
        heads = [body.head for body in own if isinstance(body, Segment) and body.run == run]
        while len(heads) < count:
            previous = heads[-1] if heads else run
            segment = Segment(run, sha256(previous).digest(), len(heads) + 1, previous, is_last=False)
            self._record(self.writer.attest(author, segment))
            heads.append(segment.head)
        return tuple(heads[:count])

    def repeat(self):
        entry = self.pick((*_WORKS, Withdrawal))
        if entry.signer in (*LABS, *self.writer.publishers):
            self.attest(entry.signer, entry.body)

    def report_key(self):
        """Report the key that signed some entry: as its owner, as validators, or as other members."""
        entry = self.pick((Model, Release, Dataset, Admission))
        validators = self.numbers.sample(self.writer.validators, 3)
        others = [lab for lab in LABS if lab != entry.member]
        reporters = self.numbers.choice(
            [[entry.member], [entry.member], validators[:1], validators[:2], validators, [*others, validators[0]]]
        )
        for reporter in reporters:
            # The boundary is just before the entry, or just after it.
            offset = 0 if self.chance(0.8) else 1
            by_number = self.chance(0.5)
            notice = CompromiseNotice(
                owner=entry.member,
                key=entry.key,
                use="blocks" if self.chance(0.9) else "receipts",
                since_ms=entry.time_ms + 1_000 * offset,
                last_trusted_entry=entry.number - 1 + offset if by_number else None,
            )
            self.attest(reporter, notice)

    def change_admission(self):
        """Suspend or resume one of a publisher's names, and perhaps mark it as compromised."""
        publisher = self._choose_publisher()
        name = self.numbers.choice(publisher.names)
        is_suspending = self.chance(0.2 if name in publisher.suspended else 0.75)
        first = self.pick(_WORKS, publisher.id) if self.chance(0.4) else None
        compromised_from = None if first is None else first.index + self.numbers.choice((0, 0, 1))
        self._set_status(publisher, name, is_suspending=is_suspending, compromised_from=compromised_from)
        if is_suspending and self.chance(0.3):
            self._set_status(publisher, name, is_suspending=False)

    def _set_status(self, publisher, name, *, is_suspending, compromised_from=None):
        status = "suspended" if is_suspending else "active"
        self.attest(sponsor_of(name), Admission(name, publisher.id, status, compromised_from))
        if is_suspending:
            publisher.suspended.add(name)
        else:
            publisher.suspended.discard(name)

    def move(self):
        """Give a publisher a name with another sponsor. The old name may be suspended, or dropped from the key set."""
        publisher = self._choose_publisher()
        former = publisher.name
        sponsor = self.numbers.choice([lab for lab in LABS if lab != sponsor_of(former)])
        publisher.name = f"{former.partition('@')[0]}@{sponsor}"
        publisher.names = list(dict.fromkeys([*publisher.names, publisher.name]))
        self._log_key_set(publisher)
        self._set_status(publisher, publisher.name, is_suspending=False)
        if self.chance(0.7):
            self._set_status(publisher, former, is_suspending=True)

    def rotate_key(self):
        """Replace a publisher's key, and perhaps disown what some key signed."""
        publisher = self._choose_publisher()
        first = self.pick((*_WORKS, Withdrawal, Finding, Replay), publisher.id)
        publisher.key += 1
        disowned = ((first.envelope.key, first.index),) if first is not None and self.chance(0.75) else ()
        self._log_key_set(publisher, tuple(pair for pair in disowned if pair[0] != publisher.key))
        if disowned and self.chance(0.4):
            self.attest(publisher.id, first.body)

    def _log_key_set(self, publisher, disowned=()):
        names = tuple(publisher.names) if self.chance(0.8) else (publisher.name,)
        serial = 1 + max(entry.body.serial for entry in self.entries if isinstance(entry.body, KeySet))
        self.attest(self.numbers.choice(LABS), KeySet(publisher.id, serial, names, (publisher.key,), disowned))

    def log_rejected(self):
        """Log an entry that would harm a publisher if readers did not apply the acceptance rule."""
        publisher = self._choose_publisher()
        victim = self.pick((Model, Release), publisher.id) or self.pick(Model)
        withdrawal = self.make_withdrawal(victim, "cause")
        sponsor, key, seq = sponsor_of(publisher.name), publisher.key, publisher.keys.seq[publisher.key]
        outsider = self.numbers.choice([lab for lab in LABS if lab != sponsor])
        match self.numbers.choice(("key", "gap", "sponsor", "suspension", "rebinding", "serial")):
            case "key":
                self._keep(self.writer.relay(publisher, withdrawal, sponsor, key + 50, 0))
            case "gap":
                self._keep(self.writer.relay(publisher, withdrawal, sponsor, key, seq + 50))
            case "sponsor":
                self._keep(self.writer.relay(publisher, withdrawal, outsider, key, seq))
            case "suspension":
                self.attest(outsider, Admission(publisher.name, publisher.id, "suspended", 0))
            case "rebinding":
                self.attest(sponsor, Admission(publisher.name, self.hostile.id, "suspended", 0))
            case "serial":
                self.attest(outsider, KeySet(publisher.id, 0, (publisher.name,), (key + 50,), ((key, 0),)))

    def interfere(self):
        self.attack(self.attest, self.numbers.choice([THIRD_LAB, self.hostile.id, self.hostile.id, *self.authors]))

    def reconfigure(self):
        """Replace a validator and rotate a lab's keys, with compromise notices on both sides of the change."""
        if self._has_reconfigured:
            return
        self._has_reconfigured = True
        self.report_key()
        joining = make_validator(4, speaks=True, governs=True)
        leaving = self.numbers.choice(self.writer.validators)
        self.writer.world.change(come=[joining], drop=[leaving], renew=[self.numbers.choice(LABS)])
        notice = self.pick(CompromiseNotice).body
        self.attest(self.numbers.choice(self.writer.validators), notice)
