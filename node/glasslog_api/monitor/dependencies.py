"""Report what the log has against a watched model or dataset and its declared inputs (MN8).

Every objection of ``release_status`` becomes an alert. The monitor also reports events that no verdict rests on,
such as an uncited author's withdrawal, a publisher's finding, or a finding that was withdrawn.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple, cast

from glasslog.claims import Claims
from glasslog.claims.disputes.examiners import Weight
from glasslog.claims.disputes.finding_descriptions import examine
from glasslog.claims.disputes.finding_weighing import WeighedFinding
from glasslog.claims.disputes.result_weighing import list_replaced, weigh_results
from glasslog.claims.index.compromised_keys import find_signing_key
from glasslog.claims.index.examiner_checks import list_findings
from glasslog.claims.index.logged_pins import LoggedPin, list_observations, list_pins_of_weights
from glasslog.claims.index.publisher_names import find_author
from glasslog.claims.index.typed_attestation import Claim, digest_of, list_mentions
from glasslog.claims.index.weights_identity import WEIGHTS_KEY, Weights
from glasslog.claims.index.withdrawals import identify_weights, list_attestations, stands
from glasslog.claims.lineage.declared_bases import find_work
from glasslog.claims.lineage.lineage import follow
from glasslog.claims.lineage.lineage_parts import PartKind, list_links, list_parts
from glasslog.claims.lineage.pinned_sources import (
    PinnedSource,
    digest_base,
    list_card_bases,
    list_pinned_sources,
    list_released_models,
)
from glasslog.claims.verdict.objections import Code, Level, Objection, find_successor, name_work
from glasslog.claims.verdict.release_status import ReleaseStatus, list_statuses, release_status
from glasslog.detection.finding_text import name_resource
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.examiner_results import Finding, GradedFinding, Replay
from glasslog.predicates.field_types import GIT_COMMIT, PUBLISHER, SOURCE, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin
from glasslog.predicates.publishers import Admission
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from glasslog.publishers.statements import sponsor_of
from glasslog.reconfiguration.former_authors import note_former_authors
from glasslog.text.quoting import truncate
from glasslog.text.sentences import say
from glasslog_api.monitor.outbox import Alert, name_author

_WORDS_MAX = 1_000  # characters of an author's own explanation
_WORKS = (Model, Release, Dataset, TrainingRun)
_UNCITED = "Nothing on the way to it cites this author: only the digest is the same."
_ALERT_KINDS = {
    Code.WITHDRAWN: "withdrawal",
    Code.DISOWNED: "withdrawal",
    Code.VERSION_CONFLICT: "withdrawal",
    Code.SOURCE_WITHDRAWN: "withdrawal",
    Code.SOURCE_REPLACED: "withdrawal",
    Code.UNCITED_WITHDRAWAL: "withdrawal",
    Code.OTHER_PUBLISHER_WITHDREW: "withdrawal",
    Code.UNREADABLE_WITHDRAWAL: "withdrawal",
    Code.PINS_DISAGREE: "pins",
    Code.KEY_COMPROMISED: "keys",
    Code.NAME_COMPROMISED: "keys",
    Code.SOURCE_COMPROMISED: "keys",
    Code.SUSPENDED: "keys",
    Code.REPLAY_DIVERGED: "finding",
    Code.EVIDENCE: "finding",
    Code.LEAD: "finding",
    Code.RELATED_RESULT: "finding",
}
"""The other notes need no alert: a withdrawal has its own, which names the successor, and the rest is no news."""


class Dependency(NamedTuple):
    """A watched model or dataset as ``author`` attests it; without an author, as its first authors do.

    If it ``is_pinned``, only certain pins are watched. ``root`` is their largest file's digest if they have none.
    """

    root: bytes
    author: str
    label: str
    is_pinned: bool = False


class Inspection:
    """The state of one dependency in the log. ``keys`` are the digests by which a new entry can change that state.

    ``pins`` are the log indices of the watched pins, for a dependency that ``is_pinned``.
    """

    def __init__(self, claims: Claims, watched: Dependency, pins: Iterable[int] = ()) -> None:
        self._claims, self._watched, self._pins = claims, watched, sorted(pins)
        self.keys, self.is_logged = {watched.root}, False
        self._tracked = set[int]()
        parts = self._list_parts()
        events = [alert for (kind, digest), authors in parts.items() for alert in self._inspect(kind, digest, authors)]
        statuses: list[ReleaseStatus] = []
        for kind, author in self._list_claimants():
            self._track_verdict(kind, author, watched.root)
            events += self._inspect_replaced(author)
            statuses += list_statuses(claims, author, watched.root, kind)
            if kind is PartKind.MODEL:
                events += self._note_former(self._list_works(claims.by(author), kind, watched.root))
        pinned = [self._inspect_pin(pin) for pin in self._list_pins()]
        events += self._note_former(status.work for status in pinned)
        for author in {status.work.author for status in (*statuses, *pinned)}:
            self._track_results(author)
        alerts: dict[tuple[str, object], Alert] = {}
        for alert in events:
            alerts.setdefault((alert.kind, alert.key), alert)
        of_claims = [alert for status in statuses for alert in self._list_objections(status)]
        of_pins = [alert for status in pinned for alert in self._list_objections(status)]
        # A pinner's withdrawal is also a note on the others' pins, and the refusal says more.
        for alert in (*of_claims, *sorted(of_pins, key=lambda alert: not _is_refusal(alert))):
            # An event and the objection that it causes are one alert, with the key that the event always had.
            event = alerts.get((alert.kind, alert.key), alert)
            alerts[alert.kind, alert.key] = replace(event, details={**alert.details, **event.details})
        self.alerts = [replace(alert, details={"objection": None, **alert.details}) for alert in alerts.values()]
        if statuses or pinned:
            flagging = {each.indices[-1] for status in (*statuses, *pinned) for each in status.objections if each.flags}
            self.alerts = [self._add_weight(alert, counts=alert.index in flagging) for alert in self.alerts]

    def _add_weight(self, alert: Alert, *, counts: bool) -> Alert:
        """Say first whether a result counts, because an alert also reports results that no verdict rests on."""
        if alert.kind != "finding":
            return alert
        weight = "counts" if counts else "is its author's claim, and does not count"
        text = f"This result {weight} against “{truncate(self._watched.label)}”. {alert.text}"
        return replace(alert, text=text, details={**alert.details, "counts": counts})

    def _note_former(self, works: Iterable[Claim[Predicate]]) -> Iterator[Alert]:
        """Report each author of these attestations that can no longer write, as of the change that barred it (Y14)."""
        epochs = self._claims.epoch_history
        for author, work in {work.author: work for work in works}.items():
            notes = [note_former_authors(epochs, epoch.begins, [author]) for epoch in epochs]
            if notes and notes[-1]:
                since = max((number + 1 for number, found in enumerate(notes) if not found), default=0)
                index = epochs[since].begins - 1
                text = " ".join([*notes[-1], self._name_watch()])
                yield replace(self._alert(work, "members", (index, author), text), index=index)

    def _inspect_replaced(self, author: str) -> Iterator[Alert]:
        """Follow the weights that the watched ones replace under one name and version, whose results still apply."""
        concerns = f"This concerns earlier weights with the name and version of “{truncate(self._watched.label)}”."
        for root in filter(None, (model.weights for model in list_replaced(self._claims, author, self._watched.root))):
            self._track_verdict(PartKind.MODEL, author, root)
            for node in follow(self._claims.by(author).logged, root).nodes.values():
                yield from self._list_tests(node.kind, node.digest, concerns)

    def _track_results(self, author: str) -> None:
        """Watch what can change a result's weight: other results, and the earlier work of a link with its bases."""
        results = weigh_results(self._claims, find_work(self._claims, self._watched.root, author))
        for replay in results.replays:
            self._track(replay.claim)
        for link in results.findings:
            self._track(link.claim)
            if not link.is_adverse or link.author_weight is not Weight.COUNTS:
                continue
            self.keys.add(link.earlier.digest)
            if link.earlier.author is not None:
                kind = PartKind.DATASET if link.earlier.is_dataset else PartKind.MODEL
                self._track_verdict(kind, link.earlier.author, link.earlier.digest)
            for finding in (each for base in link.explaining for each in list_findings(self._claims, base.digest)):
                self._track(finding)

    def _list_claimants(self) -> list[tuple[PartKind, str]]:
        """Return the authors whose claims on the watched digest are followed, as a model and as a dataset."""
        if self._watched.is_pinned:
            return []
        root, named = self._watched.root, self._watched.author and find_author(self._claims, self._watched.author)
        return [
            (kind, author)
            for kind in (PartKind.MODEL, PartKind.DATASET)
            for author in ([named] if named else sorted(self._list_first(kind, root, is_root=True)))
        ]

    def _track_verdict(self, kind: PartKind, author: str, root: bytes) -> None:
        """Watch all that the verdict reads, which includes the inputs that retracted attestations declare (VD5)."""
        own = self._claims.by(author)
        work = Dataset if kind is PartKind.DATASET else Model
        for model in own.logged.of(Model, TENSORS, root):
            self._track_contents(model)
        for part in (*list_parts(own, work, root), *list_parts(own.logged, work, root)):
            self._track_weights(Weights(frozenset([part.digest])))  # a base that nobody attests has only its root
            for attestation in part.attestations:
                self._track(attestation)
                self._track_contents(attestation)
            for pin in list_pins_of_weights(self._claims.logged.trusting([author]), part.digest):
                self._track_pin(pin)
        self._track_sources(list_pinned_sources(self._claims, list_links(own, work, root), (), {author}))

    def _list_pins(self) -> list[Claim[Pin]]:
        """Return the watched pins: the given author's, or else the members' and those of a publisher that was first."""
        root, author, _, is_pinned = self._watched
        everyone = self._claims.logged.with_publishers
        if is_pinned:
            return [cast("Claim[Pin]", everyone.at(index)) for index in self._pins]
        if author:
            return list_pins_of_weights(everyone.by(find_author(self._claims, author)), root)
        pins = list_pins_of_weights(everyone, root)
        has_claim = bool(self._list_first(PartKind.MODEL, root, is_root=True))
        return [pin for pin in pins if pin.credit is None or (pin.author == pins[0].author and not has_claim)]

    def _inspect_pin(self, pin: Claim[Pin]) -> ReleaseStatus:
        """Return the verdict on a watched pin, and watch all that it reads (PN6)."""
        self.is_logged, view = True, self._claims.logged.trusting([pin.author])
        for other in (pin, *list_observations(view, pin), *list_pins_of_weights(view, LoggedPin(pin).root)):
            self._track_pin(other)
        for work in self._list_works(view, PartKind.MODEL, self._watched.root):
            self._track(work)
        self._track_sources(list_pinned_sources(self._claims, (), list_card_bases(self._claims, pin), {pin.author}))
        for root in filter(None, (model.weights for model in list_released_models(self._claims, pin, {pin.author}))):
            self._track_verdict(PartKind.MODEL, pin.author, root)
        return release_status(self._claims, pin)

    def _track_sources(self, sources: Iterable[PinnedSource]) -> None:
        """Watch the pins of base models, and the digests that a future pin of one would have."""
        for source in sources:
            self.keys.update(filter(None, (digest_of(source.reference, name) for name in (SOURCE, GIT_COMMIT))))
            self.keys.update(digest_base(source.reference) if source.link is None else ())
            for pin in source.pins:
                self._track_pin(pin)

    def _track_pin(self, pin: Claim[Pin]) -> None:
        self.keys.update(pin.digests(GIT_COMMIT))
        self._track_contents(pin)

    def _track_contents(self, work: Claim[Predicate]) -> None:
        if work.index not in self._tracked and isinstance(work.predicate, Model | Pin):
            self._tracked.add(work.index)
            self._track(work)
            self._track_weights(identify_weights(cast("Claim[Model | Pin]", work)))

    def _track_weights(self, weights: Weights) -> None:
        """Watch every attestation of the same weights, and the digests that a future one would have (VD7)."""
        self.keys.update(weights.keys)
        everyone = self._claims.logged.with_publishers
        # A pin can lift a withdrawal without reaching these weights, and its retraction then restores it (VD8).
        sharing = [work for key in weights.keys for work in everyone.about(WEIGHTS_KEY, key)]
        for same in (*sharing, *list_attestations(everyone, weights)):
            self._track(same)
            self.keys.update(same.identities(TENSORS), same.digests(GIT_COMMIT))

    def _list_objections(self, status: ReleaseStatus) -> Iterator[Alert]:
        for objection in status.objections:
            if (kind := _ALERT_KINDS.get(objection.code)) is not None and objection.about is not None:
                yield self._describe_objection(kind, status, objection, objection.about)

    def _describe_objection(
        self, kind: str, status: ReleaseStatus, objection: Objection, about: Claim[Predicate]
    ) -> Alert:
        index = objection.indices[-1]
        key: tuple[int | str, ...]
        if index == about.disowned_at:
            kind, key = "withdrawal", (index,)
        elif objection.code is Code.VERSION_CONFLICT:  # the later release is the news, not the earlier one
            index, key = about.index, (about.index,)
        elif objection.code is Code.PINS_DISAGREE:
            key = (min(index, about.index), index := max(index, about.index))
        else:
            suffixes: dict[str, tuple[int | str, ...]] = {
                "withdrawal": (),
                "finding": (0,),
                "keys": (objection.code.value,),
            }
            key = (index, *suffixes[kind])
        cause = self._claims.logged.with_publishers.at(index) or self._claims.unreadable_at(index) or about
        by = ", pinned by" if isinstance(status.work.predicate, Pin) else " by"
        text = f"{status.title}{by} {name_author(status.work)}: {objection.fact}. {self._name_watch()}"
        alert = replace(self._alert(cause, kind, key, text, objection=objection.to_value()), index=index)
        return replace(alert, key=key) if objection.code is Code.PINS_DISAGREE else alert  # one, if both are watched

    def _name_watch(self) -> str:
        return f"This concerns “{truncate(self._watched.label)}”."

    def _list_works(self, view: Claims, kind: PartKind, digest: bytes) -> list[Claim[Predicate]]:
        return [claim for claim in view.logged.about(kind.algorithm, digest) if isinstance(claim.predicate, _WORKS)]

    def _list_first(self, kind: PartKind, digest: bytes, *, is_root: bool) -> set[str]:
        """Return the first member that attests a digest; for the watched one, also a publisher that came earlier."""
        works = self._list_works(self._claims.with_publishers if is_root else self._claims, kind, digest)
        members = [work.author for work in works if sponsor_of(work.author) is None]
        return {*members[:1], *(work.author for work in works[:1])}

    def _list_parts(self) -> dict[tuple[PartKind, bytes], dict[str, bool]]:
        """Return the lineage's nodes, each with the authors that can withdraw it, and whether they are cited (Q6)."""
        parts: dict[tuple[PartKind, bytes], dict[str, bool]] = defaultdict(dict)
        root, followed = self._watched.root, set[tuple[PartKind, bytes, str]]()
        parts[PartKind.MODEL, root], parts[PartKind.DATASET, root] = {}, {}
        queue = deque[tuple[PartKind, bytes, str, bool]](
            (kind, root, author, True) for kind, author in self._list_claimants()
        )
        while queue:
            kind, digest, author, is_cited = queue.popleft()
            if (kind, digest, author) in followed:
                continue
            followed.add((kind, digest, author))
            lineage = follow(self._claims.by(author), digest, kind)
            cited = {(node.digest, view.author) for node, view in lineage.cited if is_cited}
            for edge in lineage.edges:  # an own attestation that was withdrawn as an error resolves to nobody
                own = parts[lineage.nodes[edge.source].kind, edge.source]
                own.setdefault(edge.author, (edge.target, edge.author) in cited)
            for node in lineage.nodes.values():
                found, views = parts[node.kind, node.digest], lineage.views[node.digest]
                for name, before in ((view.author or "", view.before) for view in views):
                    found[name] = found.get(name, False) or (node.digest, name) in cited
                    if before is not None and self._has_more(name, node.kind, node.digest, before):
                        queue.append((node.kind, node.digest, name, found[name]))
                if not views:
                    first = self._list_first(node.kind, node.digest, is_root=False)
                    queue += [(node.kind, node.digest, name, False) for name in first]
        return parts

    def _has_more(self, author: str, kind: PartKind, digest: bytes, before: int) -> bool:
        """Return whether an author attested more about a digest after it was cited, which a lineage omits."""
        return any(claim.index >= before for claim in self._claims.by(author).about(kind.algorithm, digest))

    def _inspect(self, kind: PartKind, digest: bytes, authors: dict[str, bool]) -> Iterator[Alert]:
        label, is_root = f"“{truncate(self._watched.label)}”", digest == self._watched.root
        concerns = self._name_watch() if is_root else f"{label} depends on this {kind.label}."
        for author, is_cited in authors.items():
            for work in self._list_works(self._claims.by(author), kind, digest):
                self.is_logged |= is_root
                self.keys.update(mention.digest for mention in list_mentions(work.predicate))
                self._track(work)
                yield from self._list_withdrawals(work, concerns if is_cited else f"{concerns} {_UNCITED}")
        yield from self._list_tests(kind, digest, concerns)

    def _is_later_reference(self, claim: Claim[Predicate], kind: PartKind, digest: bytes) -> bool:
        """Return whether a link has a work as its reference, and could flag it because the suspect is older."""
        if (
            not isinstance(test := claim.predicate, GradedFinding)
            or digest_of(test.reference, kind.algorithm) != digest
        ):
            return False
        finding = cast("Claim[GradedFinding]", claim)
        return WeighedFinding(self._claims, finding, find_work(self._claims, digest)).is_adverse

    def _list_tests(self, kind: PartKind, digest: bytes, concerns: str) -> Iterator[Alert]:
        self.keys.add(digest)
        everyone = self._claims.logged.with_publishers
        tests = {claim.index: claim for claim in everyone.about(kind.algorithm, digest)}
        tests |= {
            claim.index: claim
            for claim in everyone.naming(kind.algorithm, digest)
            if _tests(claim, kind, digest) or self._is_later_reference(claim, kind, digest)
        }
        for claim in tests.values():
            if (described := self._describe_test(claim)) is not None:
                self._track(claim)
                is_retracted = not stands(self._claims, claim)
                key, text = (claim.index, int(is_retracted)), f"{described[0]} {concerns}"
                yield self._alert(claim, "finding", key, text, withdrawn=is_retracted, **described[1])

    def _track(self, claim: Claim[Predicate]) -> None:
        self.keys.update(filter(None, (claim.id, claim.envelope, claim.credit and claim.credit.publisher)))
        # A compromise notice names the key of a member, who may have signed this entry or its publisher's admission.
        signed = [claim] if claim.credit is None else self._claims.of(Admission, PUBLISHER, claim.credit.publisher)
        keys = (find_signing_key(self._claims.epoch_history, entry.author, entry.index) for entry in signed)
        self.keys.update(filter(None, keys))

    def _alert(
        self, claim: Claim[Predicate], kind: str, key: tuple[int | str, ...], text: str, **details: object
    ) -> Alert:
        root, label = self._watched.root, self._watched.label
        return Alert.about(claim, kind, (root, *key), text, watched={"root": root.hex(), "label": label}, **details)

    def _list_withdrawals(self, work: Claim[Predicate], concerns: str) -> Iterator[Alert]:
        name = str(getattr(work.predicate, "purl", "") or getattr(work.predicate, "name", "") or "")
        what = f"its {work.predicate.NAME} “{truncate(name)}” (log index {work.index})"
        for claim in self._claims.logged.withdrawing(work):
            notice = claim.predicate
            text = f"{name_author(claim)} withdrew {what} as of {notice.since}, reason: {notice.reason}"
            text += f", “{truncate(notice.description, _WORDS_MAX)}”" if notice.description else ""
            details = {"reason": notice.reason, "since": notice.since, "target": work.index}
            if (successor := find_successor(self._claims, claim)) is not None:
                text += f"; its successor is {name_work(self._claims, successor)}"
            yield self._alert(claim, "withdrawal", (claim.index,), f"{text}. {concerns}", **details)
        if work.disowned_at is not None and work.credit is not None:
            text = f"{name_author(work)} disowned {what}: it denies having made it. {concerns}"
            alert = self._alert(work, "withdrawal", (work.disowned_at,), text, reason="disowned", target=work.index)
            yield replace(alert, index=work.disowned_at)

    def _describe_test(self, claim: Claim[Predicate]) -> tuple[str, dict[str, object]] | None:
        """Describe a finding that links its suspect to something, or a replay that diverged; None for anything else."""
        test = claim.predicate
        if isinstance(test, GradedFinding) and test.outcome == "linked":
            found = examine(self._claims.logged, cast("Claim[GradedFinding]", claim))
            limits = f"{say('finding.does-not-show')} “{found.does_not_show}”"
            return " ".join([found.brief, *found.facts, limits]), {"finding": found.to_value()}
        if isinstance(test, Finding) and test.outcome == "linked":
            names = name_resource(test.suspect), name_resource(test.reference)
            told = "links “{}” to “{}” by a method of its own, which has no grade".format(*names)
        elif isinstance(test, Replay) and test.worst_outcome == "diverged":
            told = f"attests that its replay of the run “{truncate(claim.subjects[0].called)}” diverged"
        else:
            return None
        is_standing = stands(self._claims, claim)
        status = "This is its own, unverified claim." if is_standing else "It has withdrawn or disowned this result."
        return f"{name_author(claim)} {told}. {status}", {}


def _is_refusal(alert: Alert) -> bool:
    return cast("dict[str, object]", alert.details["objection"])["level"] == Level.REFUSAL


def _tests(claim: Claim[Predicate], kind: PartKind, digest: bytes) -> bool:
    """Return whether an attestation has a digest as its suspect or replayed run, whatever its subject is."""
    tested = getattr(claim.predicate, "run" if isinstance(claim.predicate, Replay) else "suspect", None)
    return digest_of(tested, kind.algorithm) == digest
