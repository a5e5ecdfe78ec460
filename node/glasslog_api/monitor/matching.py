"""Turn the index's new entries into alerts for one watchlist (specs/protocol/monitor.md, MN4 to MN8)."""

from __future__ import annotations

import json
from collections.abc import Iterator
from itertools import islice
from typing import cast

from glasslog.claims import Claims
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.publisher_names import find_author, find_id
from glasslog.claims.index.typed_attestation import Claim, digest_of, list_mentions
from glasslog.claims.index.weights_identity import Weights
from glasslog.predicates.base import Predicate
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import GIT_COMMIT, HEAD, PUBLISHER, RECORDS, SOURCE, STATEMENT, TENSORS
from glasslog.predicates.model import Model
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.pin import Pin, name_pin
from glasslog.predicates.release import Release
from glasslog.predicates.training import TrainingRun
from glasslog.predicates.withholding import Withholding
from glasslog.text.quoting import truncate
from glasslog_api.listed_weights import list_followed
from glasslog_api.monitor.dependencies import Dependency, Inspection
from glasslog_api.monitor.log_index import Event, EventKind, LogIndex
from glasslog_api.monitor.outbox import Alert
from glasslog_api.monitor.ownership import Ownership, Prepared, find_root
from glasslog_api.monitor.watchlist import Watch, Watchlist
from glasslog_reader.trusted_examiners import apply_trust

# The index's relations: the dependencies that an entry with a digest affects, the names that were found, the
# authors of the releases that are watched because they list a watched file, and the pins of each pinned dependency.
_AFFECTS, _FOUND, _LISTING, _PINS = "affects", "found", "listing", "pins"
_LISTED = 5  # attestations named in an alert about a block


def match_new(index: LogIndex, watchlist: Watchlist, size: int, prepared: Prepared) -> Iterator[Alert]:
    """Yield the alerts for the entries that were not yet matched against this watchlist.

    The caller commits the index once the alerts are safe.
    """
    start = cast("int", index.get("matched")) if index.get("watchlist") == watchlist.digest else 0
    if start < size:
        for alert in _Matcher(index, watchlist, prepared).match(start):
            if alert.kind not in watchlist.ignored and (alert.index is None or alert.index >= watchlist.since):
                yield alert
        index.set("watchlist", watchlist.digest)
        index.set("matched", size)


class _Matcher:
    """One pass over new entries. A dependency is inspected again only if one of them can affect it."""

    def __init__(self, index: LogIndex, watchlist: Watchlist, prepared: Prepared) -> None:
        self._index, self._watchlist, self._claims = index, watchlist, Claims(index)
        self._claims.epoch_history = index.read_epochs()
        self._trusting = apply_trust(self._claims, watchlist.trust).effective()
        self._everyone = self._claims.with_publishers
        self._ownership = Ownership(self._claims, index, watchlist, prepared)
        self._affected = dict[Dependency, None]()
        self._unwatched = dict[str, dict[str, None]]()  # by label: publishers that pinned a watched source
        self._named = [(find_author(self._claims, each.author), each) for each in watchlist.watches if each.name]
        pinnable = (each for each in watchlist.watches if each.source or each.files)
        self._pinnable = [(each.author and find_author(self._claims, each.author), each) for each in pinnable]

    def match(self, start: int) -> Iterator[Alert]:
        if not start:
            self._index.clear_links()
            self._ownership.begin()
            for watch in self._watchlist.watches:
                self._affected.update({Dependency(root, watch.author, watch.label): None for root in watch.roots})
        for claim in filter(None, map(self._everyone.at, self._index.attestations_from(start))):
            yield from self._take(claim)
        self._take_unreadable(start)
        for watch in self._watchlist.watches:
            self._follow_listings(watch, start)
        has_new_epoch = False
        for event in self._index.events_from(start):
            has_new_epoch |= event.kind == EventKind.EPOCH
            if event.kind == EventKind.KEY_SET and event.publisher is not None:
                self._affect(event.publisher)
        if has_new_epoch:  # any dependency's author may have lost the right to write
            self._affect(None)
        for dependency in self._affected:
            pins = self._index.linked(_PINS, dependency.root + dependency.label.encode())
            inspection = Inspection(self._trusting, dependency, map(int, pins))
            value = json.dumps([dependency.root.hex(), *dependency[1:]])
            for key in inspection.keys:
                self._index.link(_AFFECTS, key, value)
            if inspection.is_logged and not dependency.is_pinned:
                self._index.link(_FOUND, dependency.label.encode(), dependency.author)
            yield from inspection.alerts
        for event in self._index.events_from(start):
            yield from self._describe(event)
        yield from self._list_unwatched()
        if not start:
            yield from self._list_unmatched()

    def _take_unreadable(self, start: int) -> None:
        for withdrawal in self._everyone.list_unreadable():
            for key in withdrawal.predicate.named if withdrawal.index >= start else ():
                self._affect(key)

    def _follow_listings(self, watch: Watch, start: int) -> None:
        """Watch the releases of several models that have a watch's files, if they are not yet watched."""
        for model in list_followed(self._claims, watch.roots, watch.files, watch.author) if watch.files else ():
            assert model.weights is not None, "a listing has an identity"
            key = model.weights + watch.label.encode()
            if not start or model.author not in self._index.linked(_LISTING, key):
                self._index.link(_LISTING, key, model.author)
                self._index.link(_FOUND, watch.label.encode(), watch.author)
                self._affected[Dependency(model.weights, model.author, watch.label)] = None

    def _affect(self, key: bytes | None) -> None:
        """Mark the dependencies that a digest concerns, or all of them, for inspection."""
        linked = self._index.list_linked(_AFFECTS) if key is None else self._index.linked(_AFFECTS, key)
        for root, *rest in map(json.loads, linked):
            self._affected[Dependency(bytes.fromhex(root), *rest)] = None

    def _follow_pin(self, pin: Claim[Pin]) -> None:
        """Watch a pin if it is the user's, or has a watched source or watched files. ``Inspection`` finds roots."""
        root, labels = LoggedPin(pin).root, list[str]()
        files = {digest_of(file, "sha256") for file in pin.predicate.files}
        for author, watch in self._pinnable:
            is_listed = bool(watch.files) and files.issuperset(watch.files) and root not in watch.roots
            if not (is_listed or watch.covers(pin.predicate)):
                continue
            if author == pin.author if author else not pin.credit:
                self._index.link(_FOUND, watch.label.encode(), watch.author)
                labels.append(watch.label)
            elif not author and watch.source and pin.credit is not None:
                self._unwatched.setdefault(watch.label, {})[pin.author] = None
        labels += [name_pin(pin.predicate)] if self._ownership.is_me(pin.author) else []
        root = root or _find_largest_file(pin.predicate) or pin.id
        for label in labels:
            self._index.link(_PINS, root + label.encode(), pin.index)
            self._affected[Dependency(root, "", label, is_pinned=True)] = None

    def _take(self, claim: Claim[Predicate]) -> Iterator[Alert]:
        predicate, root = claim.predicate, find_root(self._claims, claim)
        yield from self._ownership.take(claim, root)
        if root is not None and isinstance(predicate, Model | Release | Dataset):
            if isinstance(predicate, Model) and self._ownership.is_me(claim.author):
                self._affected[Dependency(root, claim.author, predicate.name)] = None
            for author, watch in self._named:
                if author == claim.author and any(map(watch.matches, self._list_titles(claim, root))):
                    self._affected[Dependency(root, watch.author, watch.label)] = None
        algorithms = [TENSORS, RECORDS, HEAD, STATEMENT, PUBLISHER]
        if isinstance(predicate, Pin):
            self._follow_pin(cast("Claim[Pin]", claim))
            algorithms += [SOURCE, GIT_COMMIT]
        if not isinstance(predicate, Model | Release | Dataset):  # it may name a model without a root by its file
            algorithms.append("sha256")
        keys = [claim.id, *(key for algorithm in algorithms for key in claim.identities(algorithm))]
        if isinstance(predicate, Model | Pin):
            keys += Weights.of(predicate, claim.subjects).keys
        if isinstance(predicate, CompromiseNotice):
            keys += filter(None, [digest_of(predicate.key, "sha256")])
        if not isinstance(predicate, Model | Dataset | TrainingRun):  # a new use of something does not affect it
            keys += [mention.digest for mention in list_mentions(predicate)]
        for key in dict.fromkeys(keys):
            self._affect(key)
        if isinstance(predicate, CompromiseNotice):
            text = (
                f"{claim.author} reports that a key of {truncate(claim.subjects[0].called)} for {predicate.use} may "
                f"be compromised since {predicate.since}, cause: {predicate.cause}."
            )
            yield Alert.about(claim, "keys", (claim.index,), text)
        if isinstance(predicate, Withholding) and claim.credit is None:
            yield from self._tell_author(claim, predicate)

    def _tell_author(self, claim: Claim[Predicate], notice: Withholding) -> Iterator[Alert]:
        """Yield an alert if a member withholds one of the user's entries, or serves it again."""
        origin = self._index.find_origin(notice.index) if notice.index < claim.index else None
        if origin is None or notice.action == "confirm":
            return
        is_envelope = origin.kind == EventKind.ENVELOPE
        if origin.publisher in self._ownership.publishers if is_envelope else self._ownership.is_me(origin.author):
            verb = "withholds" if notice.action == "withhold" else "no longer withholds"
            text = f"{claim.author} {verb} your entry {notice.index}, under “{truncate(notice.reference or '')}”."
            yield Alert.about(claim, "withheld", (claim.index,), text, entry=notice.index)

    def _list_titles(self, claim: Claim[Predicate], root: bytes) -> set[str]:
        """Return the names of a model, release or dataset, with and without its version."""
        works = [claim, *self._claims.by(claim.author).of(Model, TENSORS, root)]
        names = {work.predicate.name for work in works if isinstance(work.predicate, Model | Dataset)}
        version = getattr(claim.predicate, "version", None)
        return names | {f"{name}@{version}" for name in names if version}

    def _describe(self, event: Event) -> Iterator[Alert]:
        def alert(kind: str, text: str, **details: object) -> Alert:
            return Alert(kind, (event.at, event.name), text, event.at, event.author or None, event.publisher, details)

        if event.kind == EventKind.EPOCH:
            yield alert("members", event.text)
        elif event.kind == EventKind.STUB:
            text = f"Entry {event.at} by {event.author} was withheld where it was read, so it can raise no other alert."
            yield alert("withheld", text, entry=event.at)
        elif event.kind == EventKind.BLOCK:
            if self._ownership.is_me(event.author):
                yield alert("own-entry", f"Logged as {event.author}: {self._list_entries(event)}.", entries=event.size)
        elif event.kind == EventKind.MEMBER:
            if self._ownership.is_me(event.name):
                self._index.link(_FOUND, event.name.encode(), "")
            elif (own := self._ownership.find_likeness(event.name)) is not None:
                yield alert("name", f"The name of the member {event.name} looks like your “{own}”.", yours=own)
        elif (described := self._describe_publisher(event)) is not None:
            yield alert(*described)

    def _describe_publisher(self, event: Event) -> tuple[str, str] | None:
        """Return the kind and text of the alert for an admission, key set or envelope, if it concerns the user."""
        assert event.publisher is not None, "these events are about a publisher"
        who, record = f"{event.name} (publisher {event.publisher.hex()})", self._claims.registry.name(event.name)
        is_named = event.name in self._ownership.names
        is_mine = event.publisher in self._ownership.publishers or (is_named and record is None)
        if event.kind == EventKind.REJECTED:
            text = f"{event.author} logged an entry in the name of {who} that does not count: {event.text}."
            return ("name", text) if is_mine or is_named else None
        if event.kind == EventKind.ENVELOPE:
            return ("own-entry", f"Logged as {who}: {self._list_entries(event)}.") if is_mine else None
        is_first = record is None or event.at <= record.first_index
        if is_mine or (not is_first and self._index.linked(_AFFECTS, event.publisher, 1)):
            if event.kind == EventKind.KEY_SET:
                return "keys", f"{who} has a new key set: {event.text}."
            return "keys", f"{event.author} lists {who} as {event.text}."
        own = self._ownership.find_likeness(event.name.partition("@")[0])
        if event.kind == EventKind.ADMISSION and is_first and own is not None:
            return "name", f"{event.author} admitted {who}, whose name looks like your “{truncate(own)}”."
        return None

    def _list_entries(self, event: Event) -> str:
        claims = self._claims if event.kind == EventKind.BLOCK else self._everyone
        found = islice(filter(None, map(claims.at, range(event.at, event.at + event.size))), _LISTED)
        listed = [f"{claim.predicate.NAME} “{truncate(claim.subjects[0].called)}”" for claim in found]
        if (rest := event.size - len(listed)) and not listed:
            return f"{rest} {'entry that is' if rest == 1 else 'entries that are'} sealed, relayed or of another type"
        return ", ".join(listed) + (f" and {rest} more" if rest else "")

    def _list_unwatched(self) -> Iterator[Alert]:
        """Report that only publishers have pinned a watched source. Anybody can become one, so none is followed."""
        for label, pinners in self._unwatched.items():
            if "" not in self._index.linked(_FOUND, label.encode()):
                names = list(pinners)[:_LISTED]
                text = (
                    f"No member has pinned “{truncate(label)}” so far. Publishers' pins, such as those by "
                    f"{', '.join(names)}, are watched only if you name the publisher, as in --depends-on "
                    f"{names[0]}=source:URL, or with --allowlist."
                )
                yield Alert("unmatched", ("publishers", label), text, details={"publishers": names})

    def _list_unmatched(self) -> Iterator[Alert]:
        """Report the watches that nothing in the log answers to, so that a typo does not read as good news (MN5)."""
        for name in self._watchlist.me:
            if not (self._index.linked(_FOUND, name.encode(), 1) or find_id(self._claims, name)):
                yield Alert("unmatched", (name,), f"The log has no member or publisher {name} so far.")
        for watch in self._watchlist.watches:
            if (text := self._describe_unmatched(watch)) is not None:
                name = watch.name or watch.source
                yield Alert("unmatched", (int(watch.is_own), watch.author, name, *watch.roots), text)

    def _describe_unmatched(self, watch: Watch) -> str | None:
        label = f"“{truncate(watch.label)}”"
        if watch.is_own and watch.roots and not self._ownership.has_fingerprint(watch):
            return f"There is no fingerprint of {label} by you so far, so modified copies of it are not noticed."
        if not watch.author and watch.label in self._unwatched:
            return None
        if not watch.is_own and watch.author not in self._index.linked(_FOUND, watch.label.encode()):
            by = f" by {watch.author}" if watch.author else ""
            kind = "pin" if watch.source else "attestation"
            return f"The log has no {kind} of {label}{by} so far. It is watched for one."
        return None


def _find_largest_file(pin: Pin) -> bytes | None:
    """Return the digest under which a pin without a content root is watched. Saved states and alert ids have it."""
    return digest_of(max(pin.files, key=lambda file: file.bytes, default=None), "sha256")
