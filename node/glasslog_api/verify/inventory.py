"""List what an allowlist allows and refuses: the verdict of ``verify`` on each pin and release by its authors."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from functools import partial
from hashlib import sha256
from pathlib import Path

from glasslog.claims.index.file_listing import Listing
from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.typed_attestation import digest_of
from glasslog.claims.index.withdrawals import list_withdrawals
from glasslog.claims.verdict.objections import Code, Objection
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.field_types import STATEMENT
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin, digest_source, name_pin
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.text.quoting import quote_title
from glasslog_api.verify.allowlist_file import apply_allowlist
from glasslog_api.verify.request import LogCopy, Options, Request
from glasslog_api.verify.result import REFUSED, UNDETERMINED, AllowlistUsed, Reason, VerificationError, replace_reasons
from glasslog_api.verify.rules.log_verdict import LogJudge, list_objecting
from glasslog_api.verify.rules.references import list_objections
from glasslog_api.verify.rules.selection import Outcome
from glasslog_api.verify.search.entry_search import EntrySearch
from glasslog_api.verify.search.log_search import LogSearch
from glasslog_api.verify.search.pinned_commits import ReferenceJudge
from glasslog_host.errors import refuse
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.log_entry import Entry, select
from glasslog_reader.searching.query import Query

ASSUMPTION = (
    "The files are assumed to match, and references in them, such as an adapter's base, are seen only if a pin "
    "records them. Only `glasslog verify` checks both."
)
_DEPENDS_ON_FILES = Reason(
    "pins-differ",
    "its pins list different files, so the verdict depends on which files are loaded",
    "verify the files, or have all pinners pin the same files",
)
_LISTED_TYPES = frozenset(kind.type_uri() for kind in (Pin, Release, Model))


class Verdict(StrEnum):
    """The verdicts of an inventory. Programs rely on the values."""

    ALLOWED = "allowed"
    REFUSED = "refused"
    UNDETERMINED = "undetermined"


@dataclass(frozen=True, slots=True, kw_only=True)
class InventoryRow:
    """A pinned commit, another pinned source with its files, or a release.

    Attributes:
        key: What tells it from other rows, which may have the same ``model``. It does not depend on the allowlist.
        model: Its address or source, or ``NAME@VERSION``.
        title: The same for messages.
        verdict: The verdict that matching files would get.
        rule: The allowlist with the rule that allows it; None unless it is allowed.
        reasons: Why it is not allowed.
        license: The licence that its release or model card declares.
        authors: The authors in the allowlist who pinned or released it.
        descriptions: Those of its attestations, and of the withdrawals that concern it, in log order.
        index: The last entry that pinned, released or withdrew it, or that objects to it.
        changed_ms: When that entry was logged.
    """

    key: str
    model: str
    title: str
    verdict: Verdict
    rule: AllowlistUsed | None
    reasons: Sequence[Reason]
    license: str | None
    authors: Sequence[str]
    descriptions: Sequence[str]
    index: int
    changed_ms: int

    @property
    def is_settled(self) -> bool:
        """Whether the verdict stands until the log's entries or the allowlist change."""
        depends_on_files = _DEPENDS_ON_FILES in self.reasons or self.codes == [Code.OUTSIDE_REFERENCE]
        return self.verdict is not Verdict.UNDETERMINED or depends_on_files or Code.UNREADABLE_WITHDRAWAL in self.codes

    @property
    def codes(self) -> list[str]:
        """The distinct codes of the reasons."""
        return list(dict.fromkeys(reason.code for reason in self.reasons))

    def to_value(self) -> dict[str, object]:
        """Return the row as JSON values."""
        return {
            "model": self.model,
            "verdict": self.verdict.value,
            "rule": None if self.rule is None else self.rule.rule,
            "reasons": self.codes,
            "license": self.license,
            "authors": list(self.authors),
            "descriptions": list(self.descriptions),
            "changed": format_timestamp(self.changed_ms),
        }


@dataclass(frozen=True, slots=True)
class _Model:
    """The subject of a row. Its ``own`` entries are in log order, and its files are compared with ``candidates``."""

    key: str
    name: str
    title: str
    license: str | None
    own: Sequence[Entry]
    candidates: Sequence[Entry]


def read_request(allowlist: Path, log: str | None, policy: Path | None, trust: Sequence[str] = ()) -> Request:
    """Return the request that ``verify`` would make with these options, for the one copy that they name.

    Raises:
        OperatingError: ALLOWLIST-04, there is no log; as ``apply_allowlist``.
    """
    options = Options(allowlist=allowlist, log=log, policy=policy, trust=trust)
    request = apply_allowlist(allowlist, options, options.parse_requirements())
    if request.copies.named is None:
        fact = f"the allowlist {allowlist} has no log, and only a log lists the pins and releases"
        refuse("ALLOWLIST-04", fact, "add --log ADDRESS")
    return replace(request, log=LogCopy(request.copies.named))


def list_inventory(log: LogJudge) -> list[InventoryRow]:
    """Return the rows, the one that changed last first. Raises OperatingError as ``Lookup.find`` and ``SeenLog``."""
    if log.lag is not None:
        raise log.lag
    entries = _find_entries(log.witnessed, log.request.authors)
    models = [*_group_pins(entries), *_group_releases(entries)]
    for lookup in (log.witnessed, log.signed):
        lookup.expect_searches(len(models))
    judge = partial(_judge_with_references, log.prepare_verdicts(), ReferenceJudge(log))
    rows: list[InventoryRow] = []
    for model in models:
        search = EntrySearch(log.witnessed, model.name, model.candidates)
        outcome = judge(search)
        # Without files every pin counts as a match, but pins of different files do not add up to min_pins.
        if not isinstance(outcome, VerificationError) and len(selections := _split_by_files(model.candidates)) > 1:
            each = (judge(EntrySearch(log.witnessed, model.name, pins)) for pins in selections)
            unknown = VerificationError(UNDETERMINED, [_DEPENDS_ON_FILES])
            outcome = next((found for found in each if not isinstance(found, VerificationError)), unknown)
        rows.append(_make_row(model, outcome, search, log.signed))
    return sorted(rows, key=lambda row: (-row.index, row.model, row.key))


def _judge_with_references(
    judge: Callable[[LogSearch, Sequence[Objection]], Outcome], references: ReferenceJudge, search: LogSearch
) -> Outcome:
    """Return the verdict on a model and on the references that its accepted pin records."""
    outcome = judge(search, ())
    if isinstance(outcome, VerificationError) or not isinstance(attested := outcome[0].attested, LoggedPin):
        return outcome
    if not (checked := references.check(attested.contents)):
        return outcome
    refused = [each for each in checked if each.status == REFUSED]
    outcome = judge(search, list_objections(refused or checked))  # a rule may excuse them
    if isinstance(outcome, VerificationError) and not refused:
        return replace_reasons(outcome, UNDETERMINED, outcome.reasons)
    return outcome


def _find_entries(lookup: Lookup, authors: Sequence[str]) -> list[Entry]:
    found = {entry.index: entry for each in authors for entry in lookup.stream(Query(types=_LISTED_TYPES, author=each))}
    return [found[index] for index in sorted(found)]


class _FileKeys:
    """Gives equal keys to the attestations that list the same files. Monitors keep the keys in their state."""

    def __init__(self) -> None:
        self._listings = defaultdict[str, list[Listing]](list)

    def find(self, contents: Model | Pin) -> str:
        listed = contents.files if contents.manifest is None else (contents.manifest,)
        files = sorted((file.name or "", digest_of(file, "sha256") or b"") for file in listed)
        key = sha256(repr(files or contents.content_root).encode()).hexdigest()
        # Equal SHA-256 digests may have been copied, so a list that differs in its other digests gets its own key.
        listing, known = Listing.of(contents), self._listings[key]
        position = next((at for at, each in enumerate(known) if each.agrees(listing)), len(known))
        if position == len(known):
            known.append(listing)
        return f"{key}-{position}" if position else key


def _split_by_files(entries: Sequence[Entry]) -> list[list[Entry]]:
    by_files, keys = defaultdict[str, list[Entry]](list), _FileKeys()
    for entry, pin in select(reversed(entries), Pin):
        by_files[keys.find(pin)].append(entry)
    return list(by_files.values())


def _group_pins(entries: Sequence[Entry]) -> Iterator[_Model]:
    """Yield the pinned models. As in ``find_pins``, a commit or a folder is compared with its pins from any source."""
    by_content, keys = defaultdict[str, list[Entry]](list), _FileKeys()
    by_source = defaultdict[tuple[str, str], list[tuple[Entry, Pin]]](list)
    for entry, pin in select(entries, Pin):
        files = keys.find(pin)
        for content in filter(None, (pin.commit, files)):
            by_content[content].append(entry)
        by_source[digest_source(pin.source).hex(), pin.commit or files].append((entry, pin))
    for (source, content), pins in by_source.items():
        own, newest = [entry for entry, _ in pins], pins[-1][1]
        key = f"pin {source} {content}"
        yield _Model(key, newest.address, name_pin(newest), newest.card_license, own, by_content[content])


def _group_releases(entries: Sequence[Entry]) -> Iterator[_Model]:
    """Yield the released models. One name and version can stand for different files, which are judged separately."""
    attested = defaultdict[tuple[str, bytes | None], list[tuple[Entry, Model]]](list)
    keys = _FileKeys()
    for entry, model in select(entries, Model):
        for identifier in entry.ids:
            attested[entry.author_key, identifier].append((entry, model))
    grouped, licences = defaultdict[tuple[str, str, str], dict[int, Entry]](dict), dict[tuple[str, str, str], str]()
    for entry, release in select(entries, Release):
        for cited, model in attested.get((entry.author_key, digest_of(release.model, STATEMENT)), ()):
            key = (model.name, release.version, keys.find(model))
            grouped[key] |= {cited.index: cited, entry.index: entry}
            licences[key] = release.license
    for (name, version, files), by_index in grouped.items():
        own, title = [by_index[index] for index in sorted(by_index)], f"{name}@{version}"
        yield _Model(
            f"release {title} {files}", title, quote_title(name, version), licences[name, version, files], own, own
        )


def _make_row(model: _Model, outcome: Outcome, search: EntrySearch, lookup: Lookup) -> InventoryRow:
    own = {entry.index: entry for entry in model.own}
    causes = {index for index in list_objecting(outcome) if index < lookup.size}
    for evidence in search.found:
        for attestation in (each.attestation for each in evidence.candidates if each.attestation.index in own):
            causes.update(withdrawal.index for withdrawal in list_withdrawals(evidence.claims, attestation))
    others = filter(None, map(lookup.entry, causes - own.keys()))
    described = sorted([*model.own, *(entry for entry, _ in select(others, Withdrawal))], key=lambda each: each.index)
    index = max([*own, *causes])
    row = InventoryRow(
        key=model.key,
        model=model.name,
        title=model.title,
        verdict=Verdict.UNDETERMINED,
        rule=None,
        reasons=(),
        license=model.license,
        authors=list(dict.fromkeys(entry.author for entry in model.own)),
        descriptions=list(dict.fromkeys(filter(None, map(_read_description, described)))),
        index=index,
        changed_ms=lookup.time_of(index),
    )
    if isinstance(outcome, VerificationError):
        verdict = Verdict.REFUSED if outcome.status == REFUSED else Verdict.UNDETERMINED
        return replace(row, verdict=verdict, reasons=outcome.reasons)
    accepted, rule = outcome
    attested = accepted.attested.attestation.predicate
    licence = attested.card_license if isinstance(attested, Pin) else attested.license
    return replace(row, verdict=Verdict.ALLOWED, rule=rule, license=licence)


def _read_description(entry: Entry) -> str | None:
    return entry.predicate.description if isinstance(entry.predicate, Pin | Model | Withdrawal) else None
