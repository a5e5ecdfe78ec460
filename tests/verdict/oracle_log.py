"""The oracle's reading of a record: who signed what (publishers.md), and what is withdrawn (Q14, VD1, VD2, VD8).

Like `verdict.oracle`, this is written from the specification and imports nothing of glasslog.
"""

from collections import Counter, defaultdict
from dataclasses import dataclass, replace
from functools import cache
from hashlib import sha256
from math import inf

from verdict.oracle_weights import covers, differ, is_descriptive, list_digests, weigh
from verdict.record import (
    DATASET,
    MODEL,
    RUN,
    Admission,
    Dataset,
    Entry,
    KeySet,
    Model,
    Pin,
    Release,
    Run,
    UnreadableWithdrawal,
    Withdrawal,
)


def identify_weights(contents):
    """Return the content root, or else the files digest (VD1)."""
    if contents.root is not None:
        return contents.root
    if contents.manifest is not None:
        return contents.manifest
    essential = [digest for name, digest in contents.files if not is_descriptive(name)]
    digests = sorted(set(essential or [digest for _, digest in contents.files]))
    return digests[0] if len(digests) == 1 else sha256(b"glasslog/model-files/v1" + b"".join(digests)).digest()


def identify(body):
    """Return the kind and digest of the model, dataset or run that a body attests; None for other bodies."""
    match body:
        case Model() | Release():
            return MODEL, identify_weights(body.contents)
        case Dataset():
            return DATASET, body.root
        case Run():
            return RUN, body.head
    return None


def list_same_files(one, other):
    """Return whether both contents list files or a manifest, and these are the same (VD1)."""
    if one.files and other.files:
        ours, theirs = (sorted(list_digests(each).values(), key=lambda both: both[0]) for each in (one, other))
        return len(ours) == len(theirs) and not any(map(differ, ours, theirs, strict=True))
    return one.manifest is not None and one.manifest == other.manifest


def have_same_files(one, other):
    if not (one.files or one.manifest) or not (other.files or other.manifest):
        return identify_weights(one) == identify_weights(other)
    return list_same_files(one, other)


def may_have_same_files(one, other):
    """Return whether the files are the same by either digest, which is enough for a withdrawal (VD1)."""
    for algorithm in range(2):
        ours, theirs = (Counter(both[algorithm] for both in list_digests(each).values()) for each in (one, other))
        if ours and ours == theirs and None not in ours:
            return True
    return have_same_files(one, other)


def is_for_cause(withdrawal):
    return withdrawal.body.reason not in ("error", "superseded")


@dataclass(eq=False)
class Attestation:
    """A member's entry or a credited envelope. `author` is the member's name or the publisher's ID."""

    entry: Entry
    disowned_at: int | None = None

    def __post_init__(self):
        self.index, self.author, self.body = self.entry.index, self.entry.signer, self.entry.body
        self.envelope = self.entry.envelope
        self.ids = {self.entry.id} if self.envelope is None else {self.entry.id, self.envelope.id}
        self.about = identify(self.body)

    @property
    def is_by_member(self):
        return self.envelope is None

    @property
    def is_disowned(self):
        return self.disowned_at is not None


class CreditedLog:
    """The attestations, admissions and key sets that count."""

    def __init__(self, record):
        self.attestations = []
        self.admissions = defaultdict(list)  # entries by name
        self.key_sets = defaultdict(list)  # entries by publisher ID
        self.first_names = {}  # by publisher ID
        self.measured = {}  # by model attestation: the true contents of a download that `verify` has read (VD1)
        self._credited = Counter()  # by publisher ID and key
        for entry in record:
            if entry.envelope is not None:
                self._take_envelope(entry)
            elif isinstance(entry.body, Admission):
                self._take_admission(entry)
            elif isinstance(entry.body, KeySet):
                self._take_key_set(entry)
            else:
                self.attestations.append(Attestation(entry))

        # The log is complete now, so each question has one answer.
        for query in (self.every, self.by, self.list_naming, self.find_model, self.list_releases, self.list_for_cause):
            setattr(self, query.__name__, cache(query))

    def _take_admission(self, entry):
        """PB2."""
        name = entry.body.name
        earlier = self.admissions[name]
        is_rebinding = bool(earlier) and earlier[0].body.publisher != entry.body.publisher
        if entry.member == name.partition("@")[2] and not is_rebinding:
            earlier.append(entry)

    def _take_key_set(self, entry):
        """PB3 and PB7."""
        key_set = entry.body
        earlier = self.key_sets[key_set.publisher]
        if earlier and key_set.serial <= earlier[-1].body.serial:
            return
        earlier.append(entry)
        for key, first_index in key_set.disowned:
            for attestation in self.by(key_set.publisher):
                if attestation.envelope.key == key and attestation.index >= first_index and not attestation.is_disowned:
                    attestation.disowned_at = entry.index

    def _take_envelope(self, entry):
        """PB6 and PB8."""
        envelope = entry.envelope
        admissions, key_sets = self.admissions[envelope.name], self.key_sets[envelope.publisher]
        if not admissions or not key_sets or entry.member != envelope.name.partition("@")[2]:
            return
        admission, key_set = admissions[-1].body, key_sets[-1].body
        is_admitted = admission.status == "active" and admission.publisher == envelope.publisher
        is_listed = envelope.name in key_set.names and envelope.key in key_set.keys
        if is_admitted and is_listed and envelope.seq == self._credited[envelope.publisher, envelope.key]:
            self._credited[envelope.publisher, envelope.key] += 1
            self.first_names.setdefault(envelope.publisher, envelope.name)
            self.attestations.append(Attestation(entry))

    def every(self, kinds):
        return [attestation for attestation in self.attestations if isinstance(attestation.body, kinds)]

    def by(self, author, kinds=object):
        return [attestation for attestation in self.every(kinds) if attestation.author == author]

    def list_naming(self, attestation):
        """Return the withdrawals that name an attestation and apply to it (Q14)."""
        found = []
        for withdrawal in self.by(attestation.author, Withdrawal):
            target = withdrawal.body.target
            if target.id is not None:
                is_named = target.id in attestation.ids
            elif isinstance(attestation.body, Pin):
                is_root = target.kind == MODEL and not withdrawal.body.as_sha256
                is_named = is_root and target.digest == attestation.body.contents.root
            else:
                is_named = (target.kind, target.digest) == attestation.about
            is_too_early = withdrawal.body.reason == "error" and withdrawal.index < attestation.index
            if is_named and not is_too_early and not withdrawal.is_disowned:
                found.append(withdrawal)
        return found

    def is_retracted(self, attestation, before=inf):
        """Return whether an attestation was disowned, or withdrawn as an error, before a log index."""
        errors = [each.index for each in self.list_naming(attestation) if each.body.reason == "error"]
        retractions = [*errors, attestation.disowned_at] if attestation.is_disowned else errors
        return any(index < before for index in retractions)

    def find_model(self, release):
        """Return the copy of its model attestation that a release rests on; None if its author has none (VD1)."""
        copies = [model for model in self.by(release.author, Model) if release.body.model in model.ids]
        standing = [model for model in copies if not self.is_retracted(model)]
        return standing[0] if standing else copies[-1] if copies else None

    def list_releases(self, author):
        """Return the author's releases that have a model attestation."""
        return [release for release in self.by(author, Release) if self.find_model(release) is not None]

    def weigh(self, work):
        """Return the weights of a pin or model attestation, or of the model attestation that a release cites."""
        return weigh(self.find_contents(work).body.contents)

    def weigh_measured(self, work):
        """Return the weights of the work under verdict, with what is known about its download."""
        measured = self.measured.get(self.find_contents(work))
        return self.weigh(work) if measured is None else self.weigh(work).join(weigh(measured))

    def find_contents(self, work):
        """Return the attestation that lists a work's files."""
        return self.find_model(work) if isinstance(work.body, Release) else work

    def reaches(self, work, weights):
        """Return whether a pin, model attestation or release reaches some weights (VD7)."""
        if work.is_disowned:
            return False
        if not isinstance(work.body, Release):
            return self.weigh(work).reach(weights)
        model = self.find_model(work)
        return work.about[1] in weights.roots or (model is not None and self.reaches(model, weights))

    def list_for_cause(self, author, kinds):
        """Return pairs of an author's withdrawal for cause and an attestation of these kinds that it names."""
        return [
            (each, work) for work in self.by(author, kinds) for each in self.list_naming(work) if is_for_cause(each)
        ]

    def list_reaching(self, author, weights, kinds):
        """Return an author's withdrawals for cause that name an attestation which reaches some weights."""
        return {each for each, work in self.list_for_cause(author, kinds) if self.reaches(work, weights)}

    def list_lasting(self, author, weights, listing, kinds=(Pin, Model, Release)):
        """Return an author's lasting withdrawals of some weights, whose files these attestations list (VD8)."""
        return {
            withdrawal
            for withdrawal, work in self.list_for_cause(author, kinds)
            if self.reaches(work, weights) and not self._is_lifted(withdrawal, work, weights, listing)
        }

    def has_files(self, approval, listing):
        """Return whether an approval has the files of one of these attestations, if they list any (VD8)."""
        bodies = [self._correct(self.find_contents(each)) for each in listing]
        bodies = [body for body in bodies if body.contents.files or body.contents.manifest]
        approved = self.find_contents(approval).body
        return not bodies or any(covers(approved, body) for body in bodies)

    def _correct(self, work):
        is_measured = work in self.measured and work.body.contents.files
        return replace(work.body, contents=self.measured[work]) if is_measured else work.body

    def _is_lifted(self, withdrawal, withdrawn, weights, listing):
        has_contents = not isinstance(withdrawn.body, Release) or self.find_model(withdrawn) is not None
        shared = self.weigh(withdrawn).roots & weights.roots if has_contents else set()
        shared_files = self.weigh(withdrawn).weights_files & weights.files if has_contents and not shared else set()
        for pin in self.by(withdrawal.author, Pin):
            overridden = [each for each in self.by(withdrawal.author, Withdrawal) if pin.body.overrides in each.ids]
            is_informed = any(withdrawal.index <= each.index < pin.index for each in overridden)
            pinned = self.weigh(pin)
            is_of_both = self.reaches(withdrawn, pinned) and (pinned.reach(weights) or weights.reach(pinned))
            has_files = any(each.variants and each.weights_files <= pinned.files for each in weights.by_algorithm)
            is_complete = (has_files or shared <= pinned.roots) and shared_files <= pinned.files
            is_complete = is_complete and self.has_files(pin, listing)
            if is_informed and is_of_both and is_complete and not self.is_retracted(pin):
                return True
        return False

    def list_withdrawals(self, attestation):
        """Return the withdrawals of an attestation (VD2 and PN4)."""
        author, found = attestation.author, set(self.list_naming(attestation))
        if isinstance(attestation.body, Pin):
            weights = self.weigh(attestation)
            found |= self.list_lasting(author, weights, [attestation])
            found |= {each for each in self.list_reaching(author, weights, Pin) if each.index > attestation.index}
        if isinstance(attestation.body, Model):
            weights = self.weigh_measured(attestation)
            found |= self.list_reaching(author, weights, Model) | self.list_lasting(author, weights, [attestation], Pin)
        if isinstance(attestation.body, Release) and (model := self.find_model(attestation)) is not None:
            found |= self.list_withdrawals(model)
            found.update(self._list_withdrawals_of_other_releases(attestation, model))
        if isinstance(attestation.body, Dataset):
            same = [each for each in self.by(author, Dataset) if each.about == attestation.about]
            named = {each for other in same if not other.is_disowned for each in self.list_naming(other)}
            found |= set(filter(is_for_cause, named))
        return found

    def list_unreadable(self, author, works, weights):
        """Return an author's unreadable withdrawals that name these works or weights, or its own of them (VD10)."""
        same = [work for work in self.by(author, (Pin, Model, Release)) if weights and self.reaches(work, weights)]
        models = [self.find_model(work) for work in works if isinstance(work.body, Release)]
        digests = set(weights.roots if weights else ())
        for work in (*works, *same, *models):
            digests |= work.ids | ({work.about[1]} if work.about else set())
            digests |= self.weigh(work).roots if isinstance(work.body, Pin | Model) else set()
        found = (each for each in self.by(author, UnreadableWithdrawal) if not each.is_disowned)
        return {each for each in found if {each.body.target.id, each.body.target.digest} & digests}

    def is_renewal(self, work, withdrawal):
        """Return whether a work follows an unreadable withdrawal, and is not what that has named in advance."""
        earlier = [each for each in self.by(work.author) if each.entry.id == work.entry.id]
        is_foreseen = withdrawal.body.target.id in work.ids and earlier[0].index > withdrawal.index
        return work.index > withdrawal.index and not is_foreseen

    def list_own_unreadable(self, work):
        found = self.list_unreadable(work.author, [work], self.weigh_measured(work))
        return {each for each in found if not self.is_renewal(work, each)}

    def list_lasting_unreadable(self, authors, works, weights, listing):
        for author in authors:
            for withdrawal in self.list_unreadable(author, works, weights):
                approvals = [work for work in works if work.author == author] + [
                    work
                    for work in self.by(author, (Pin, Release))
                    if weights and self.reaches(work, weights) and not self.list_naming(work)
                    if self.find_contents(work) and self.has_files(work, listing)
                ]
                if not any(self.is_renewal(work, withdrawal) for work in approvals):
                    yield withdrawal

    def _list_withdrawals_of_other_releases(self, release, model):
        for other in self.list_releases(release.author):
            if other is release or not self.reaches(other, self.weigh(model)):
                continue
            # A publisher's model attestation has two ids, and each release can cite either.
            is_same_model = self.find_model(other).entry.id == model.entry.id
            is_same_version = is_same_model and other.body.version == release.body.version
            has_same_files = may_have_same_files(self.find_model(other).body.contents, model.body.contents)
            for withdrawal in self.list_naming(other):
                if is_same_version and withdrawal.body.reason != "error":
                    yield withdrawal
                if has_same_files and is_for_cause(withdrawal) and withdrawal.index > release.index:
                    yield withdrawal
