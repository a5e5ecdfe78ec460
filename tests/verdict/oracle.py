"""What the log has against each release, according to specs/protocol/verdict.md.

The oracle is written from the specification, reads only a `verdict.record`, and imports nothing of glasslog. It is
slow and direct on purpose. If it disagrees with a reader, the specification decides which of them to change.
It does not weigh replays and findings: `verdict.expected` adds the objections and flags that come from those.

An objection is a pair of its code and the log indices of its cause. An author is a member's name or a publisher's ID.
"""

from collections import defaultdict
from functools import cache
from math import inf

from verdict.oracle_lineage import Lineage, is_searchable
from verdict.oracle_log import Attestation, CreditedLog, have_same_files, is_for_cause
from verdict.record import MODEL, RUN, CompromiseNotice, Entry, Model, Pin, Release, Segment

FINAL = frozenset(("withdrawn", "disowned", "key-compromised", "name-compromised", "not-credited", "version-conflict"))
REFUSALS = FINAL | {"source-withdrawn", "source-compromised", "suspended", "unreadable-withdrawal"}
WARNINGS = frozenset(("replay-diverged", "evidence"))  # unless they are corroborated
NOTES = frozenset(
    (
        "source-replaced",
        "uncited-withdrawal",
        "other-release-withdrawn",
        "other-license",
        "successor",
        "former-name",
        "lead",
        "related-result",
        "competing-claim",
    )
)
CODES = REFUSALS | WARNINGS | NOTES


def having(objections, codes):
    return {(code, indices) for code, indices in objections if code in codes}


class Oracle:
    """`releases` are the credited releases that have a model attestation, in log order."""

    accepted = frozenset()  # `oracle_pins` has the oracle of a reader who accepts further authors

    def __init__(self, record):
        self.log = CreditedLog(record)
        self.releases = [release for release in self.log.every(Release) if self.log.find_model(release) is not None]
        self._trace = cache(self._trace)

    def _trace(self, author, weights):
        return Lineage(self.log, author, weights)

    def name_author(self, author):
        """Return the name under which readers show an author (PB8)."""
        return self.log.first_names.get(author, author)

    def list_claims(self):
        """Return every pair of an author and weights that it attested."""
        return list(dict.fromkeys((work.author, work.about[1]) for work in self.log.every(Model)))

    def objections(self, work, trusted_as=None):
        """Return the objections to a release, or to a model attestation (VD5).

        `trusted_as` is the name or ID by which the reader identifies a publisher.
        """
        model = self.log.find_model(work) if isinstance(work.body, Release) else work
        withdrawals = self.log.list_withdrawals(work)
        found = {("withdrawn", (withdrawal.index,)) for withdrawal in withdrawals}
        if work is not model:
            others = set(self._list_related_withdrawals(model)) - set(withdrawals)
            found |= {("other-release-withdrawn", (withdrawal.index,)) for withdrawal in others}
            found |= self._list_other_licenses(work)
        found |= self._check_signer(work, trusted_as)
        if model.is_disowned:
            found.add(("disowned", (model.disowned_at,)))
        found |= {("version-conflict", (earlier.index,)) for earlier in list(self._list_conflicts(work))[:1]}

        found |= self._check_sources(self._trace(work.author, model.about[1]), withdrawals)
        return found | self._list_competing_claims(model)

    def levels(self, work, objections):
        """Return the level of each of these objections to a work (VD5)."""
        levels, causes = {}, {}
        relied_on = {work.author, *self.accepted}
        for code, indices in objections:
            if code in NOTES:
                levels[code, indices] = "note"
            elif code not in (*WARNINGS, "pins-disagree"):
                levels[code, indices] = "refusal"
            else:
                cause = next(each for each in self.log.attestations if each.index == indices[0])
                is_chosen = cause.author in relied_on or cause.author in cause.entry.validators
                if code == "pins-disagree" and not is_chosen:
                    levels[code, indices] = "note"
                else:
                    causes[code, indices] = cause
        for (code, indices), cause in causes.items():
            alike = [each for (other, _), each in causes.items() if other == code]
            is_corroborated = cause.author in relied_on or _find_enough_validators(alike)
            levels[code, indices] = "refusal" if is_corroborated else "warning"
        return levels

    def having_level(self, work, objections, *wanted):
        return {objection for objection, level in self.levels(work, objections).items() if level in wanted}

    def statuses(self, author, weights):
        """Return the objections that a reader who starts from weights gives, by log index of the release (VD6)."""
        works = [release for release in self.log.list_releases(author) if release.about == (MODEL, weights)]
        works = works or [model for model in self.log.by(author, Model) if model.about == (MODEL, weights)]
        works = [work for work in works if not self.log.is_retracted(work)] or works
        objections = {work: self.objections(work) for work in works}
        chosen = {}

        def rank(work):
            refusals = self.having_level(work, objections[work], "refusal")
            return len(having(refusals, FINAL)), len(refusals), -work.index

        for work in sorted(works, key=rank):
            chosen.setdefault(self.title(work), work)
        return {work.index: objections[work] for work in chosen.values()}

    def is_born_withdrawn(self, author, contents):
        """Return whether a new model attestation of these contents would already be withdrawn (Q14 and VD2)."""
        model = Model("new-name", contents)
        entry = Entry(inf, b"new id", model, author, 0, b"", 0, frozenset())
        return bool(self.log.list_withdrawals(Attestation(entry)))

    def title(self, work):
        """Return the name and version of a release, or the name of a model attestation."""
        if isinstance(work.body, Model):
            return work.body.name, None
        return self.log.find_model(work).body.name, work.body.version

    def flags_of_claim(self, author, weights):
        """Return the flags that a claim's objections raise in a report or in the explorer (Q17)."""
        flags = set()
        for code, _ in set().union(*self.statuses(author, weights).values()):
            if code in ("withdrawn", "version-conflict", "source-withdrawn", "suspended", "unreadable-withdrawal"):
                flags.add(code)
            elif code in ("disowned", "key-compromised", "name-compromised", "source-compromised"):
                flags.add("key")
        return flags

    def list_claimants(self, author, weights):
        """Return those of the members and this author who claim some weights, in the order of their claims (Q5)."""
        entries = [
            each
            for each in self.log.attestations
            if (each.is_by_member or each.author == author) and not each.is_disowned
            if each.about == (MODEL, weights) or (isinstance(each.body, Segment) and each.body.output == weights)
        ]
        authors = dict.fromkeys(each.author for each in entries)
        return [each for each in authors if self._list_licenses(each, weights)]

    def is_contested(self, author, weights):
        """Return whether a claim and the earlier ones conflict. The reader trusts the author of no later one (Q5)."""
        claimants = self.list_claimants(author, weights)
        if author in claimants:
            del claimants[claimants.index(author) + 1 :]
        licenses = {self._list_licenses(each, weights) for each in claimants}
        return len(licenses) > 1 or sum(self._trace(each, weights).has_own_run for each in claimants) > 1

    def _list_licenses(self, author, weights):
        works = [work for work in self.log.by(author, (Model, Release)) if work.about == (MODEL, weights)]
        return frozenset(work.body.license for work in works if not self.log.is_retracted(work))

    def _list_conflicts(self, work):
        if not isinstance(work.body, Release):
            return
        listed = self.log.find_model(work).body.contents
        known = [listed, self.log.measured.get(self.log.find_model(work), listed) if listed.files else listed]
        for earlier in self.log.list_releases(work.author):
            model = self.log.find_model(earlier)
            is_standing = not self.log.is_retracted(earlier) and not self.log.is_retracted(model)
            is_same_version = earlier.index < work.index and self.title(earlier) == self.title(work)
            is_same = all(have_same_files(model.body.contents, contents) for contents in known)
            if is_same_version and is_standing and not is_same:
                yield earlier

    # --- VD3 ----------------------------------------------------------------------------------------

    def _check_signer(self, attestation, trusted_as):
        if attestation.is_by_member:
            return self._check_key(attestation.entry)
        found = {("disowned", (attestation.disowned_at,))} if attestation.is_disowned else set()
        names = {attestation.envelope.name}
        if trusted_as != attestation.author:
            name = trusted_as or attestation.envelope.name
            names.add(name)
            found |= self._check_name(attestation, name)
        for admission in (admission for name in names for admission in self.log.admissions[name]):
            first = admission.body.compromised_from
            if first is not None and first <= attestation.index < admission.index:
                found.add(("name-compromised", (admission.index,)))
        return found | self._check_suspension(attestation)

    def _check_key(self, entry):
        """Return the objection to a member's entry that enough compromise notices cover."""
        covering = [notice for notice in self.log.every(CompromiseNotice) if _covers(notice.body, entry)]
        if own := [notice.index for notice in covering if notice.author == entry.member]:
            return {("key-compromised", (own[0],))}
        if enough := _find_enough_validators(covering):
            return {("key-compromised", enough)}
        return set()

    def _check_name(self, attestation, name):
        """Return the objections for a reader who relies on one of the publisher's names."""
        admissions = self.log.admissions[name]
        earlier = [admission for admission in admissions if admission.index < attestation.index]
        was_active = bool(earlier) and earlier[-1].body.status == "active"
        if was_active or admissions[-1].body.status == "active":
            return self._check_key(earlier[-1] if was_active else admissions[-1])
        return {("not-credited", ())}

    def _check_suspension(self, attestation):
        publisher, found = attestation.author, set()
        for name in (attestation.envelope.name, self.log.first_names[publisher]):
            latest = self.log.admissions[name][-1]
            if latest.body.status == "suspended" and latest.body.compromised_from is not None:
                found.add(("suspended", (latest.index,)))
        latest = self.log.admissions[attestation.envelope.name][-1]
        if latest.body.status == "suspended" and latest.body.compromised_from is None:
            listed = [self.log.admissions[name] for name in self.log.key_sets[publisher][-1].body.names]
            current = [admissions[-1].body for admissions in listed if admissions]
            has_moved = any(each.status == "active" and each.publisher == publisher for each in current)
            found.add(("former-name" if has_moved else "suspended", (latest.index,)))
        return found

    # --- VD5 ----------------------------------------------------------------------------------------

    def _check_sources(self, lineage, own_withdrawals):
        found, withdrawals, cited = set(), set(), defaultdict(set)
        for source in lineage.sources:
            for attestation in source.attestations if source.is_cited else ():
                cited[source.about, attestation.author].add(attestation)
        cited.pop((lineage.model.about, lineage.model.author), None)
        for attestations in cited.values():
            withdrawals.update(self._list_source_withdrawals(attestations))
            in_order = sorted(attestations, key=lambda each: each.index)
            refusals = [having(self._check_signer(each, each.author), FINAL) for each in in_order]
            if all(refusals):
                _, cause = min(refusals[0])  # `disowned` sorts first
                found.add(("source-compromised", cause))
        for withdrawal in withdrawals:
            found.add(("source-withdrawn" if is_for_cause(withdrawal) else "source-replaced", (withdrawal.index,)))

        reported = withdrawals | own_withdrawals
        others = {source.about for source in lineage.sources if source.about[0] != RUN} - {lineage.model.about}
        resolved = {source.about for source in lineage.sources if source.attestations}
        for work in self.log.attestations:
            if not (work.about in resolved or is_searchable(work)):
                continue
            is_weighed = work.is_by_member or work.author == lineage.model.author or (work.about, work.author) in cited
            if work.about in others and is_weighed and not work.is_disowned:
                further = set(filter(is_for_cause, self.log.list_naming(work))) - reported
                found |= {("uncited-withdrawal", (withdrawal.index,)) for withdrawal in further}
        for withdrawal in reported:
            successors = [each for each in self.log.by(withdrawal.author) if withdrawal.body.successor in each.ids]
            found |= {("successor", (successor.index,)) for successor in successors[:1]}
        return found

    def _list_source_withdrawals(self, attestations):
        for attestation in attestations:
            yield from self.log.list_withdrawals(attestation)
            if not isinstance(attestation.body, Model):
                continue
            releases = self.log.list_releases(attestation.author)
            citing = [each for each in releases if each.body.model in attestation.ids and not each.is_disowned]
            for release in citing:
                yield from self.log.list_withdrawals(release)
            for withdrawal in self._list_related_withdrawals(attestation):
                if not any(release.index > withdrawal.index for release in citing):
                    yield withdrawal

    def _list_related_withdrawals(self, model):
        for release in self.log.list_releases(model.author):
            if self.log.reaches(release, self.log.weigh(model)):
                yield from filter(is_for_cause, self.log.list_naming(release))

    def _list_other_licenses(self, work):
        first_indices, weights = {}, self.log.weigh_measured(work)
        for other in self.log.every((Pin, Release)):
            is_counted = other.author in {work.author, *self.accepted} and not self.log.list_naming(other)
            if is_counted and other.body.license not in (None, work.body.license) and self.log.reaches(other, weights):
                first_indices.setdefault(other.body.license, other.index)
        return {("other-license", (index,)) for index in first_indices.values()}

    def _list_competing_claims(self, model):
        works = [work for work in self.log.attestations if work.about == model.about]
        members = {work.author for work in works if work.is_by_member and not self.log.is_retracted(work)}
        first_indices = [
            min(work.index for work in works if work.author == member) for member in members - {model.author}
        ]
        return {("competing-claim", (index,)) for index in first_indices}


def _find_enough_validators(attestations):
    """Return the log indices of the first attestations of f + 1 validators of one epoch, if there are so many."""
    in_order = sorted(attestations, key=lambda each: each.index)
    for last in in_order:
        validators = last.entry.validators
        first_indices = {}
        for each in in_order:
            if each.index <= last.index and each.author in validators:
                first_indices.setdefault(each.author, each.index)
        tolerated = (len(validators) - 1) // 3
        if len(first_indices) > tolerated:
            return tuple(sorted(first_indices.values()))
    return ()


def _covers(notice, entry):
    if notice.use != "blocks" or notice.key != entry.key:
        return False
    if notice.last_trusted_entry is not None:
        return entry.number > notice.last_trusted_entry
    return entry.time_ms >= notice.since_ms
