"""The oracle for logs with pins, and for readers who accept further authors (specs/protocol/pins.md and VD5).

Like `verdict.oracle`, this is written from the specification and imports nothing of glasslog.
"""

from copy import copy

from verdict.oracle import FINAL, Oracle, having
from verdict.oracle_lineage import is_searchable
from verdict.oracle_log import is_for_cause
from verdict.oracle_weights import confirms, differ, list_digests, weigh_root
from verdict.record import MODEL, RUN, Model, Pin

PIN_CODES = frozenset(("pins-disagree", "other-publisher-withdrew"))


def _normalize(source):
    """PN2."""
    source = source.rstrip("/")
    return source.lower() if source.lower().startswith("hf://") else source


def _list_declared(pin):
    """Return the sources that a pin's model card names, and those that the cards which it quotes name (PN7)."""
    return [*pin.body.card_bases, *pin.body.quoted]


def _object(code, causes):
    return {(code, (cause.index,)) for cause in causes}


def _disagree(one, other):
    """PN3."""
    if one.contents.manifest or other.contents.manifest:
        is_comparable = one.contents.manifest and other.contents.manifest and one.include == other.include
        return bool(is_comparable) and one.contents.manifest != other.contents.manifest
    for first, second in ((one, other), (other, one)):
        theirs = list_digests(second.contents)
        for name, digests in list_digests(first.contents).items():
            if differ(theirs[name], digests) if name in theirs else second.include in ((), first.include):
                return True
    return False


def _lists_all(one, other):
    """Return whether an observation lists all files of another, and does not disagree with it (PN3)."""
    if one.contents.manifest or other.contents.manifest:
        return (one.contents.manifest, one.include) == (other.contents.manifest, other.include)
    return confirms(one.contents, other.contents) and not _disagree(one, other)


class PinOracle(Oracle):
    """The oracle of a reader who accepts these further authors. `pins` are the credited pins, in log order."""

    def __init__(self, record, accepted=()):
        super().__init__(record)
        self.accepted = frozenset(accepted)
        self.pins = self.log.every(Pin)

    # --- PN3 ---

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

    def _list_lasting(self, authors, weights, listing=()):
        return {withdrawal for author in authors for withdrawal in self.log.list_lasting(author, weights, listing)}

    def _is_standing(self, pin):
        return not self.log.list_withdrawals(pin) and not having(self._check_signer(pin, None), FINAL)

    def confirming(self, pin):
        """Return the other authors whose observations confirm a pin."""
        others = [other for other in self._list_observations(pin) if other.author != pin.author]
        others = [other for other in others if not self.log.list_own_unreadable(other)]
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
                    waiting += () if self.log.is_retracted(pin) else _list_declared(pin)
        return found

    def _list_base_pins(self, lineage):
        """Return pairs of a cited base's pin, and the pins of the commit by which that base is cited."""
        found, author = set(), lineage.model.author
        for citer, reference, base, is_cited in lineage.bases:
            if not is_cited:
                continue
            counted = [pin for pin in self.pins if pin.author in {author, citer, *self.accepted}]
            of_commit = [pin for pin in counted if reference.commit and pin.body.commit == reference.commit]
            of_weights = [pin for pin in counted if pin.body.contents.root == base.about[1]]
            read = [pin for pin in of_commit or of_weights if not self.log.is_retracted(pin)]
            sources = [*reference.card_bases, *(source for pin in read for source in _list_declared(pin))]
            found |= {(pin, tuple(of_commit)) for pin in (*of_commit, *of_weights)}
            found |= {(pin, ()) for pin in self._follow_cards(sources, author)}
        return found

    def _list_causes(self, work):
        """Return the withdrawals by which the author of an attestation objects to its weights or data."""
        if work.is_disowned:
            return set()
        if isinstance(work.body, Pin):
            return self.log.list_lasting(work.author, self.log.weigh(work), (), Pin)
        return set(filter(is_for_cause, self.log.list_naming(work)))

    def _list_base_withdrawals(self, lineage):
        """Yield the withdrawals of the bases' weights, by the second table of VD5."""
        trusted = {lineage.model.author, *self.accepted}
        for pin, of_commit in self._list_base_pins(lineage):
            yield from self._list_lasting({*trusted, pin.author}, self.log.weigh(pin), of_commit)
        for base in (base for _, _, base, is_cited in lineage.bases if is_cited):
            for model in base.attestations:
                yield from self._list_lasting(trusted - {model.author}, self.log.weigh(model), [model])
            if not base.attestations:
                yield from self._list_lasting(trusted, weigh_root(base.about[1]))

    def objections(self, work, trusted_as=None):
        withdrawals = self._list_lasting(self.accepted - {work.author}, self.log.weigh_measured(work), [work])
        lineage = self._trace(work.author, self.log.find_contents(work).about[1])
        unreadable = self._check_unreadable(work, self._list_unreadable_of_sources(lineage))
        return super().objections(work, trusted_as) | _object("other-publisher-withdrew", withdrawals) | unreadable

    # --- VD10 ---

    def _check_unreadable(self, work, of_sources):
        others, weights = self.accepted - {work.author}, self.log.weigh_measured(work)
        of_others = self.log.list_lasting_unreadable(others, [work], weights, [work])
        return _object("unreadable-withdrawal", {*self.log.list_own_unreadable(work), *of_others, *of_sources})

    def _list_unreadable_of_sources(self, lineage):
        trusted, find = {lineage.model.author, *self.accepted}, self.log.list_lasting_unreadable
        for source in (source for source in lineage.sources if source.is_cited):
            for work in source.attestations:
                if (source.about, work.author) != (lineage.model.about, lineage.model.author):
                    weights = self.log.weigh(work) if isinstance(work.body, Model) else None
                    yield from find({*trusted, work.author}, [work], weights, [work] if weights else [])
        for pin, of_commit in self._list_base_pins(lineage):
            yield from find({*trusted, pin.author}, [pin], self.log.weigh(pin), of_commit)
        for base in (base for _, _, base, is_cited in lineage.bases if is_cited and not base.attestations):
            yield from find(trusted, [], weigh_root(base.about[1]), [])

    def _check_sources(self, lineage, own_withdrawals):
        """Add the pins of the bases, and the withdrawals of accepted authors."""
        found = super()._check_sources(lineage, own_withdrawals)
        found |= _object("source-withdrawn", self._list_base_withdrawals(lineage))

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
        for withdrawal in self.log.list_withdrawals(pin):
            found.add(("withdrawn", (withdrawal.index,)))
            successors = [each for each in self.log.by(pin.author) if withdrawal.body.successor in each.ids]
            found |= {("successor", (successor.index,)) for successor in successors[:1]}
        for other in self._list_observations(pin):
            if _disagree(pin.body, other.body) and self._is_standing(other):
                found.add(("pins-disagree", (other.index,)))
        same = [each for each in self.log.by(pin.author, Pin) if self.log.reaches(each, self.log.weigh(pin))]
        further = []
        for each in (each.body for each in same if not self.log.is_retracted(each)):
            for position, source in enumerate(each.card_bases):
                if _normalize(source) != _normalize(pin.body.source):
                    further += [source, *(() if position else each.quoted)]
        bases = self._follow_cards([*_list_declared(pin), *further], pin.author)
        for base in bases:
            found |= _object("source-withdrawn", self._list_lasting({pin.author, *self.accepted}, self.log.weigh(base)))
        trusted, find = {pin.author, *self.accepted}, self.log.list_lasting_unreadable
        of_bases = (each for base in bases for each in find(trusted, [base], self.log.weigh(base), []))
        found |= self._check_unreadable(pin, of_bases) | self._check_released_sources(pin)
        return found | self._check_others(pin) | self._list_other_licenses(pin)

    def _check_released_sources(self, pin):
        """Return the withdrawals in the lineages of the releases of a pin's weights (PN5)."""
        found, weights, trusted = set(), self.log.weigh(pin), {pin.author, *self.accepted}
        for release in self.releases:
            model = self.log.find_model(release)
            if release.author not in trusted or not self.log.reaches(release, weights):
                continue
            lineage = self._trace(model.author, model.about[1])
            is_source = any(
                source.about[1] in weights.roots
                for source in lineage.sources
                if (source.about, {each.author for each in source.attestations}) != (model.about, {model.author})
            )
            if not (is_source or self.log.is_retracted(release) or self.log.is_retracted(model)):
                reader = copy(self)
                reader.accepted = frozenset(trusted)
                found |= having(reader._check_sources(lineage, set()), ["source-withdrawn"])
                found |= _object("unreadable-withdrawal", reader._list_unreadable_of_sources(lineage))
        return found

    def _check_others(self, pin):
        weights, members = self.log.weigh(pin), {each.author for each in self.log.attestations if each.is_by_member}
        by_accepted = self._list_lasting(self.accepted - {pin.author}, weights, [pin])
        by_members = self._list_lasting(members - {pin.author, *self.accepted}, weights, [pin])
        return _object("other-publisher-withdrew", by_accepted) | _object("uncited-withdrawal", by_members)
