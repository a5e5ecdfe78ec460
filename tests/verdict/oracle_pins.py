"""The oracle for logs with pins, and for readers who accept further authors (specs/protocol/pins.md and VD5).

Like `verdict.oracle`, this is written from the specification and imports nothing of glasslog.
"""

from verdict.oracle import REFUSALS, Oracle, _weigh_test, having
from verdict.oracle_lineage import is_searchable
from verdict.oracle_log import is_for_cause
from verdict.record import MODEL, RUN, Finding, Model, Pin, Release

PIN_CODES = frozenset(("pins-disagree", "other-publisher-withdrew"))


def _normalize(source):
    """PN2."""
    source = source.rstrip("/")
    return source.lower() if source.lower().startswith("hf://") else source


def _have_same_weights(one, other):
    """PN4."""
    one, other = one.body.contents, other.body.contents
    digests = [sorted(digest for _, digest in contents.files) for contents in (one, other)]
    return (one.root is not None and one.root == other.root) or (bool(one.files) and digests[0] == digests[1])


def _disagree(one, other):
    """PN3."""
    if one.contents.manifest or other.contents.manifest:
        is_comparable = one.contents.manifest and other.contents.manifest and one.include == other.include
        return bool(is_comparable) and one.contents.manifest != other.contents.manifest
    for first, second in ((one, other), (other, one)):
        theirs = dict(second.contents.files)
        for name, digest in first.contents.files:
            if theirs[name] != digest if name in theirs else second.include in ((), first.include):
                return True
    return False


def _lists_all(one, other):
    """Return whether an observation lists all files of another, and does not disagree with it (PN3)."""
    if one.contents.manifest or other.contents.manifest:
        return (one.contents.manifest, one.include) == (other.contents.manifest, other.include)
    return set(other.contents.files) <= set(one.contents.files) and not _disagree(one, other)


class PinOracle(Oracle):
    """The oracle of a reader who accepts these further authors. `pins` are the credited pins, in log order."""

    def __init__(self, record, accepted=()):
        super().__init__(record)
        self.accepted = frozenset(accepted)
        self.pins = self.log.every(Pin)

    # --- PN3 and PN4 ---

    def _list_observations(self, pin):
        """Return the other pins of a commit, by members, the pinner and accepted authors."""
        return [
            other
            for other in self.pins
            if other is not pin and pin.body.commit is not None and other.body.commit == pin.body.commit
            if _normalize(other.body.source) == _normalize(pin.body.source) and self._is_weighed(other, pin)
        ]

    def _is_weighed(self, attestation, work):
        return attestation.is_by_member or attestation.author in {work.author, *self.accepted}

    def _list_same_weights(self, pin):
        return [other for other in self.log.by(pin.author, Pin) if other is pin or _have_same_weights(pin, other)]

    def _list_for_cause(self, pin):
        others = [other for other in self._list_same_weights(pin) if not other.is_disowned]
        return {each for other in others for each in self.log.list_naming(other) if is_for_cause(each)}

    def _list_pin_withdrawals(self, pin):
        return {*self.log.list_naming(pin), *(each for each in self._list_for_cause(pin) if each.index > pin.index)}

    def _list_lasting(self, pin):
        again = [each for each in self._list_same_weights(pin) if not (each.is_disowned or self.log.list_naming(each))]
        return {each for each in self._list_for_cause(pin) if not any(other.index > each.index for other in again)}

    def _is_standing(self, pin):
        return not self._list_pin_withdrawals(pin) and not having(self._check_signer(pin, None), REFUSALS)

    def confirming(self, pin):
        """Return the other authors whose observations confirm a pin."""
        others = [other for other in self._list_observations(pin) if other.author != pin.author]
        return {other.author for other in others if self._is_standing(other) and _lists_all(other.body, pin.body)}

    # --- PN5 ---

    def _follow_cards(self, sources, author):
        """Return the pins that model cards which name these sources lead to."""
        found, waiting = set(), list(sources)
        while waiting:
            source = _normalize(waiting.pop())
            for pin in self.pins:
                is_counted = pin.author in {author, *self.accepted}
                if is_counted and _normalize(pin.body.source) == source and pin not in found:
                    found.add(pin)
                    waiting += () if self.log.is_retracted(pin) else pin.body.card_bases
        return found

    def _list_base_pins(self, lineage, *, cited_only):
        found, author = set(), lineage.model.author
        for citer, reference, digest, is_cited in lineage.bases:
            if cited_only and not is_cited:
                continue
            counted = [pin for pin in self.pins if pin.author in {author, citer, *self.accepted}]
            of_commit = [pin for pin in counted if reference.commit and pin.body.commit == reference.commit]
            of_weights = [pin for pin in counted if pin.body.contents.root == digest]
            read = [pin for pin in of_commit or of_weights if not self.log.is_retracted(pin)]
            sources = [*reference.card_bases, *(source for pin in read for source in pin.body.card_bases)]
            found |= {*of_commit, *of_weights, *self._follow_cards(sources, author)}
        return found

    def _list_pinned_weights(self, lineage):
        return {(MODEL, pin.body.contents.root) for pin in self._list_base_pins(lineage, cited_only=False)}

    def _list_causes(self, work):
        """Return the withdrawals by which the author of an attestation objects to its weights or data."""
        if work.is_disowned:
            return set()
        if isinstance(work.body, Pin):
            return self._list_lasting(work)
        return set(filter(is_for_cause, self.log.list_naming(work)))

    def _check_sources(self, lineage, own_withdrawals):
        """Add the pins of the bases, and the withdrawals of accepted authors."""
        found = super()._check_sources(lineage, own_withdrawals)
        pins = self._list_base_pins(lineage, cited_only=True)
        found |= {("source-withdrawn", (each.index,)) for pin in pins for each in self._list_lasting(pin)}

        reported = {indices[0] for _, indices in having(found, ("source-withdrawn", "source-replaced"))}
        reported |= {withdrawal.index for withdrawal in own_withdrawals}
        found -= having(found, ["uncited-withdrawal"])
        others = {source.about for source in lineage.sources if source.about[0] != RUN} - {lineage.model.about}
        resolved = {source.about for source in lineage.sources if source.attestations}
        cited = {(part.about, each.author) for part in lineage.sources if part.is_cited for each in part.attestations}
        for work in self.log.attestations:
            about = (MODEL, work.body.contents.root) if isinstance(work.body, Pin) else work.about
            is_weighed = self._is_weighed(work, lineage.model) or (about, work.author) in cited
            if about in others and is_weighed and (about in resolved or is_searchable(work)):
                is_accepted = work.author in self.accepted - {lineage.model.author}
                code = "source-withdrawn" if is_accepted else "uncited-withdrawal"
                found |= {(code, (each.index,)) for each in self._list_causes(work) if each.index not in reported}
        return found

    # --- PN6 ---

    def pin_objections(self, pin):
        """Return the objections to a pin."""
        found = self._check_signer(pin, None)
        for withdrawal in self._list_pin_withdrawals(pin):
            found.add(("withdrawn", (withdrawal.index,)))
            successors = [each for each in self.log.by(pin.author) if withdrawal.body.successor in each.ids]
            found |= {("successor", (successor.index,)) for successor in successors[:1]}
        for other in self._list_observations(pin):
            if _disagree(pin.body, other.body) and self._is_standing(other):
                found.add(("pins-disagree", (other.index,)))
        bases = self._follow_cards(pin.body.card_bases, pin.author)
        found |= {("source-withdrawn", (each.index,)) for base in bases for each in self._list_lasting(base)}
        return found | self._check_others(pin) | self._check_findings(pin, bases)

    def _check_others(self, pin):
        root, found = pin.body.contents.root, set()
        works = [each for each in self.log.every((Model, Release, Pin)) if root and each.body.contents.root == root]
        for other in self._list_observations(pin):
            works += [other] if _lists_all(other.body, pin.body) or _lists_all(pin.body, other.body) else []
        for work in works:
            if self._is_weighed(work, pin) and not (work.author == pin.author and isinstance(work.body, Pin)):
                is_accepted = work.author in {pin.author, *self.accepted}
                code = "other-publisher-withdrew" if is_accepted else "uncited-withdrawal"
                found |= {(code, (withdrawal.index,)) for withdrawal in self._list_causes(work)}
        return found

    def _check_findings(self, pin, bases):
        itself, found = {(MODEL, pin.body.contents.root)}, set()
        declared = {(MODEL, base.body.contents.root) for base in bases}
        for test in self.log.every(Finding):
            is_weighed = test.is_by_member or test.author == pin.author
            if is_weighed and not test.is_disowned and not self.log.list_naming(test):
                code = _weigh_test(test.body, declared, itself, itself)
                found |= set() if code is None else {(code, (test.index,))}
        return found
