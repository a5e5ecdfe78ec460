"""The objections that the log can have to a model, with their levels and their wording (verdict.md, VD5).

The checks decide which objections apply, and call one function here for each. Its docstring says what the log shows.
Every text that an author chose is quoted, so that it cannot pass for glasslog's own words.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import cast

from glasslog.claims.index.attestation_index import Claims
from glasslog.claims.index.logged_releases import LoggedRelease, pair_release
from glasslog.claims.index.typed_attestation import Claim, digest_of
from glasslog.claims.index.withdrawals import Cause, index_withdrawals, list_withdrawals
from glasslog.ledger.timestamps import format_timestamp
from glasslog.predicates.base import Predicate
from glasslog.predicates.field_types import STATEMENT
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.pin import Pin, name_pin
from glasslog.predicates.publishers import Admission
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import UnreadableWithdrawal, Withdrawal
from glasslog.text.quoting import quote_name, quote_text, quote_title

_FILES_NAMED = 3  # differing files that a message names before it only counts the rest
_EXPLANATION_MAX = 300  # characters of an author's explanation
_KIND_IN_WORDS = {"training-run": "run", "pin": "pinned model"}  # other predicates are called by their names


class Level(StrEnum):
    """How much an objection weighs. A warning refuses a model only if the reader is strict, and a note never does."""

    REFUSAL = "refusal"
    WARNING = "warning"
    NOTE = "note"


class Code(StrEnum):
    """The kinds of objection. Programs rely on the values."""

    # Refusals that no reader can accept
    WITHDRAWN = "withdrawn"
    DISOWNED = "disowned"
    KEY_COMPROMISED = "key-compromised"
    NAME_COMPROMISED = "name-compromised"
    NOT_CREDITED = "not-credited"
    VERSION_CONFLICT = "version-conflict"

    # Refusals and warnings that a reader can accept
    SOURCE_WITHDRAWN = "source-withdrawn"
    SOURCE_COMPROMISED = "source-compromised"
    SUSPENDED = "suspended"
    REPLAY_DIVERGED = "replay-diverged"
    EVIDENCE = "evidence"
    PINS_DISAGREE = "pins-disagree"
    INCOMPLETE_SEARCH = "incomplete-search"
    OTHER_PUBLISHER_WITHDREW = "other-publisher-withdrew"
    UNREADABLE_WITHDRAWAL = "unreadable-withdrawal"
    OUTSIDE_REFERENCE = "outside-reference"

    # About the reader's copy of the log, which then gives no verdict
    STALE_CHECKPOINT = "stale-checkpoint"

    # Notes
    SOURCE_REPLACED = "source-replaced"
    UNCITED_WITHDRAWAL = "uncited-withdrawal"
    OTHER_RELEASE_WITHDRAWN = "other-release-withdrawn"
    OTHER_LICENSE = "other-license"
    SUCCESSOR = "successor"
    FORMER_NAME = "former-name"
    LEAD = "lead"
    RELATED_RESULT = "related-result"
    COMPETING_CLAIM = "competing-claim"


LEVELS = {
    Code.WITHDRAWN: Level.REFUSAL,
    Code.DISOWNED: Level.REFUSAL,
    Code.KEY_COMPROMISED: Level.REFUSAL,
    Code.NAME_COMPROMISED: Level.REFUSAL,
    Code.NOT_CREDITED: Level.REFUSAL,
    Code.VERSION_CONFLICT: Level.REFUSAL,
    Code.SOURCE_WITHDRAWN: Level.REFUSAL,
    Code.SOURCE_COMPROMISED: Level.REFUSAL,
    Code.SUSPENDED: Level.REFUSAL,
    Code.REPLAY_DIVERGED: Level.WARNING,
    Code.EVIDENCE: Level.WARNING,
    Code.PINS_DISAGREE: Level.WARNING,
    Code.STALE_CHECKPOINT: Level.REFUSAL,
    Code.INCOMPLETE_SEARCH: Level.REFUSAL,
    Code.OTHER_PUBLISHER_WITHDREW: Level.REFUSAL,
    Code.UNREADABLE_WITHDRAWAL: Level.REFUSAL,
    Code.OUTSIDE_REFERENCE: Level.REFUSAL,
    Code.SOURCE_REPLACED: Level.NOTE,
    Code.UNCITED_WITHDRAWAL: Level.NOTE,
    Code.OTHER_RELEASE_WITHDRAWN: Level.NOTE,
    Code.OTHER_LICENSE: Level.NOTE,
    Code.SUCCESSOR: Level.NOTE,
    Code.FORMER_NAME: Level.NOTE,
    Code.LEAD: Level.NOTE,
    Code.RELATED_RESULT: Level.NOTE,
    Code.COMPETING_CLAIM: Level.NOTE,
}
"""The level of each code. A warning that is corroborated becomes a refusal (``Objection.level``)."""

ACCEPTABLE: frozenset[Code] = frozenset(
    {
        Code.SOURCE_WITHDRAWN,
        Code.SOURCE_COMPROMISED,
        Code.SUSPENDED,
        Code.REPLAY_DIVERGED,
        Code.EVIDENCE,
        Code.PINS_DISAGREE,
        Code.INCOMPLETE_SEARCH,
        Code.OTHER_PUBLISHER_WITHDREW,
        Code.UNREADABLE_WITHDRAWAL,
        Code.OUTSIDE_REFERENCE,
    }
)
"""The objections that a reader may judge and accept, because their cause need not apply to the model or to its use."""

NOTES_OF_WITHDRAWALS = (Code.SOURCE_REPLACED, Code.UNCITED_WITHDRAWAL, Code.OTHER_RELEASE_WITHDRAWN)


@dataclass(frozen=True, slots=True)
class Objection:
    """Something that the log has against a model.

    Attributes:
        code: Its kind.
        fact: What the log shows.
        next_step: What a user of the model should do; empty for a note.
        about: The attestation that it concerns: the release, or a part of its lineage.
        indices: The log indices of the entries that cause it, such as a withdrawal.
        prevents_verdict: Whether ``verify`` gives no verdict because of it, whichever objections the user accepts.
        flags: Whether it is a result that counts against the model. A lead is only a note even then.
        is_claim: Whether it rests on an author whom the reader does not rely on, which makes it a note.
        is_corroborated: Whether it rests on more than the word of validators who may all be dishonest, which makes a
            warning a refusal.
    """

    code: Code
    fact: str
    next_step: str = ""
    about: Claim[Predicate] | None = None
    indices: tuple[int, ...] = ()
    prevents_verdict: bool = False
    flags: bool = False
    is_claim: bool = False
    is_corroborated: bool = False

    @property
    def level(self) -> Level:
        """Whether this refuses the model, warns of it, or is only a note."""
        if self.is_claim:
            return Level.NOTE
        if self.is_corroborated:
            return Level.REFUSAL
        return LEVELS[self.code]

    @property
    def is_acceptable(self) -> bool:
        """Whether this is a refusal or a warning that a reader who has judged it can accept."""
        if self.level is Level.NOTE or self.prevents_verdict:
            return False
        return self.code in ACCEPTABLE

    @property
    def is_final(self) -> bool:
        """Whether this shows that the entry itself is withdrawn, or is not what its author stands for."""
        return self.level is Level.REFUSAL and self.code not in ACCEPTABLE

    @property
    def sentence(self) -> str:
        """The fact as a sentence. One that begins with an author's name keeps that name's spelling."""
        if self.fact.startswith(("a ", "the ", "this ")):
            return f"{self.fact[0].upper()}{self.fact[1:]}."
        return f"{self.fact}."

    def to_value(self) -> dict[str, object]:
        """Return the objection as JSON values, which are the same from every command."""
        about_index = None
        if self.about is not None:
            about_index = self.about.index
        return {
            "code": self.code.value,
            "level": self.level.value,
            "fact": self.fact,
            "next": self.next_step or None,
            "about": about_index,
            "indices": list(self.indices),
        }


def name_work(claims: Claims, work: Claim[Predicate]) -> str:
    """Return the name of a model, release, pin, dataset or run, with its version if it has one."""
    if isinstance(work.predicate, Pin):
        return name_pin(work.predicate)
    if isinstance(work.predicate, Release):
        released = pair_release(claims.everyone, cast("Claim[Release]", work))
        if released is None:
            return quote_name(work.predicate.purl)  # Only the model attestation has the name.
        return released.title
    name = getattr(work.predicate, "name", None) or work.subjects[0].called
    version = getattr(work.predicate, "version", None)
    return quote_title(name, version)


def describe_work(claims: Claims, work: Claim[Predicate]) -> str:
    """Return the kind and name of a work."""
    kind = _KIND_IN_WORDS.get(work.predicate.NAME, work.predicate.NAME)
    return f"the {kind} {name_work(claims, work)}"


def _describe_withdrawal(withdrawal: Claim[Withdrawal]) -> str:
    notice = withdrawal.predicate
    text = f"as of {notice.since} (log index {withdrawal.index}), reason: {notice.reason}"
    if notice.description is not None:
        text += f", {quote_text(notice.description, _EXPLANATION_MAX)}"
    return text


def _list_indices(entries: Sequence[Claim[Predicate]]) -> tuple[int, ...]:
    return tuple(entry.index for entry in entries)


# --- withdrawals ---


def find_successor(claims: Claims, withdrawal: Claim[Withdrawal]) -> Claim[Predicate] | None:
    """Return the attestation that a withdrawal names as the replacement, if the same author has logged it."""
    successor_id = digest_of(withdrawal.predicate.superseded_by, STATEMENT)
    return claims.everyone.logged.by(withdrawal.author).by_id(successor_id)


def withdrawn(claims: Claims, work: Claim[Predicate], withdrawal: Claim[Withdrawal]) -> Objection:
    """The author withdrew the release, its weights or its files, or the pinner withdrew its pin."""
    if isinstance(work.predicate, Pin):
        fact = f"{work.author} withdrew its pin of this model {_describe_withdrawal(withdrawal)}"
        step = f"do not load it; ask {work.author} what to use instead"
    else:
        fact = f"{work.author} withdrew it {_describe_withdrawal(withdrawal)}"
        step = f"do not load it; {_advise_replacement(claims, withdrawal)}"
    return Objection(Code.WITHDRAWN, fact, step, about=work, indices=(withdrawal.index,))


def _advise_replacement(claims: Claims, withdrawal: Claim[Withdrawal]) -> str:
    """Return how a user can get a replacement for a withdrawn release."""
    replacement = find_successor(claims, withdrawal)
    if replacement is not None:
        name = name_work(claims, replacement)
        if list_withdrawals(claims, replacement):
            return f"ask the publisher, who also withdrew its successor {name}"
        return f"get and verify {name}, which the publisher names instead"

    # The withdrawal may name a successor that this copy of the log does not have.
    successor_id = digest_of(withdrawal.predicate.superseded_by, STATEMENT)
    if successor_id is not None:
        return f"the publisher names attestation {successor_id.hex()} as its replacement"
    return "ask the publisher for a replacement"


def weights_withdrawn(claims: Claims, work: Claim[Predicate], cause: Cause) -> Objection:
    """The author withdrew another attestation of the same weights, which the user may not know by that name."""
    other = describe_work(claims, cause.work)
    fact = f"{work.author} withdrew the same weights, in {other}, {_describe_withdrawal(cause.withdrawal)}"
    step = f"do not load it; ask {work.author} what to use instead"
    return Objection(Code.WITHDRAWN, fact, step, about=work, indices=(cause.withdrawal.index,))


def _describe_unreadable(withdrawal: Claim[UnreadableWithdrawal], what: str) -> str:
    return (
        f"{withdrawal.author} logged a withdrawal that concerns {what} (log index {withdrawal.index}), and this "
        "version of glasslog cannot read it"
    )


def own_unreadable_withdrawal(work: Claim[Predicate], withdrawal: Claim[UnreadableWithdrawal]) -> Objection:
    """The author may have withdrawn the release or pin, in a form that is malformed or newer than this reader."""
    if isinstance(work.predicate, Pin):
        again = "pin the model with `glasslog pin --again`"
    else:
        again = "release the model under a new version"
    ask = f"ask {work.author} what it means; if nothing is wrong, its author can {again}"
    step = f"do not load it yet; upgrade glasslog, or {ask}"
    fact = _describe_unreadable(withdrawal, "this model")
    return Objection(
        Code.UNREADABLE_WITHDRAWAL, fact, step, about=work, indices=(withdrawal.index,), prevents_verdict=True
    )


def unreadable_withdrawal(
    work: Claim[Predicate], withdrawal: Claim[UnreadableWithdrawal], *, is_of_source: bool
) -> Objection:
    """An accepted author may have withdrawn these weights, or an author who counts may have withdrawn a source."""
    if is_of_source:
        fact = _describe_unreadable(withdrawal, "this model's lineage")
    else:
        fact = _describe_unreadable(withdrawal, "this model")
    step = f"upgrade glasslog, or ask {withdrawal.author} what it means"
    return Objection(Code.UNREADABLE_WITHDRAWAL, fact, step, about=work, indices=(withdrawal.index,))


def other_license(claims: Claims, work: Claim[Predicate], licence: str) -> Objection:
    """The same weights are also pinned or released under another licence. The log does not show which one is true."""
    entry = f"{name_work(claims, work)} (log index {work.index})"
    quoted = quote_name(licence)
    if isinstance(work.predicate, Pin):
        fact = f"{work.author} also pinned these weights as {entry}, whose model card declares the licence {quoted}"
    else:
        fact = f"{work.author} also released these weights as {entry}, with the licence {quoted}"
    return Objection(Code.OTHER_LICENSE, fact, about=work, indices=(work.index,))


def other_release_withdrawn(work: Claim[Predicate], withdrawal: Claim[Withdrawal]) -> Objection:
    """The author withdrew another release of the same weights for cause, in a way that leaves this one valid."""
    fact = f"{work.author} withdrew another release of these weights {_describe_withdrawal(withdrawal)}"
    return Objection(Code.OTHER_RELEASE_WITHDRAWN, fact, about=work, indices=(withdrawal.index,))


def other_author_withdrew(
    claims: Claims, work: Claim[Predicate], withdrawal: Claim[Withdrawal], *, is_accepted: bool
) -> Objection:
    """Another author withdrew its attestation of the same weights for cause.

    Any member can cause this, so its words are repeated only if the user accepts that author.
    """
    if isinstance(work.predicate, Pin):
        what = f"{work.author} withdrew its pin of these weights"
    else:
        what = f"{work.author} withdrew its attestation of these weights"
    if not is_accepted:
        fact = f"{what} (log index {withdrawal.index}), reason: {withdrawal.predicate.reason}"
        return Objection(Code.UNCITED_WITHDRAWAL, fact, about=work, indices=(withdrawal.index,))
    fact = f"{what}, {name_work(claims, work)}, {_describe_withdrawal(withdrawal)}"
    step = "check whether the reason applies to your use"
    return Objection(Code.OTHER_PUBLISHER_WITHDREW, fact, step, about=work, indices=(withdrawal.index,))


def source_withdrawn(claims: Claims, source: Claim[Predicate], withdrawal: Claim[Withdrawal]) -> Objection:
    """The author of a cited source withdrew it, or a release of it, for cause; or a pinner withdrew its pin of it."""
    if isinstance(source.predicate, Pin):
        what = f"its pin of {name_work(claims, source)}, which is in this model's lineage,"
        fact = f"{source.author} withdrew {what} {_describe_withdrawal(withdrawal)}"
        step = f"ask {source.author} whether the reason also applies to this model"
        return Objection(Code.SOURCE_WITHDRAWN, fact, step, about=source, indices=(withdrawal.index,))
    what = describe_work(claims, source)
    if withdrawal.index not in index_withdrawals(claims, source):
        what = f"a release of {what}"  # The source's own attestation is not withdrawn.
    fact = f"{source.author} withdrew {what} in its lineage {_describe_withdrawal(withdrawal)}"
    step = "ask the publisher whether the reason also applies to this model"
    return Objection(Code.SOURCE_WITHDRAWN, fact, step, about=source, indices=(withdrawal.index,))


def source_replaced(claims: Claims, source: Claim[Predicate], withdrawal: Claim[Withdrawal]) -> Objection:
    """The author of a cited source withdrew it as superseded or as an error."""
    fact = source_withdrawn(claims, source, withdrawal).fact
    return Objection(Code.SOURCE_REPLACED, fact, about=source, indices=(withdrawal.index,))


def uncited_withdrawal(digest: bytes, work: Claim[Predicate], withdrawal: Claim[Withdrawal]) -> Objection:
    """An attestation that the lineage does not cite, but that has a source's digest, was withdrawn for cause.

    Any member can cause this, so neither its name for the source nor its explanation is repeated.
    """
    fact = (
        f"{work.author} withdrew its attestation of the source {digest.hex()[:16]} (log index {withdrawal.index}), "
        f"reason: {withdrawal.predicate.reason}; the lineage does not cite that attestation"
    )
    return Objection(Code.UNCITED_WITHDRAWAL, fact, about=work, indices=(withdrawal.index,))


def successor(claims: Claims, work: Claim[Predicate], replacement: Claim[Predicate]) -> Objection:
    """A withdrawal names a replacement."""
    entry = f"{name_work(claims, replacement)} (log index {replacement.index})"
    fact = f"{work.author} names {entry} as the successor of {name_work(claims, work)}"
    if list_withdrawals(claims, replacement):
        fact += ", but has withdrawn that too"
    return Objection(Code.SUCCESSOR, fact, about=work, indices=(replacement.index,))


def version_conflict(released: LoggedRelease, earlier: LoggedRelease) -> Objection:
    """The name and version already stood for other files."""
    index = earlier.release.index
    fact = f"{released.author} had already released other files as {released.title} (log index {index})"
    step = "do not load it; ask the publisher to release these files under a new version"
    return Objection(Code.VERSION_CONFLICT, fact, step, about=released.release, indices=(index,))


# --- signers ---


def disowned(entry: Claim[Predicate], key_set_index: int) -> Objection:
    """A publisher denies having signed an entry."""
    fact = (
        f"{entry.author} denies that it signed the entry at log index {entry.index}, "
        f"in the key set at log index {key_set_index}"
    )
    if isinstance(entry.predicate, Pin):
        step = "do not load it; ask the publisher whether it will pin it again"
    else:
        step = "do not load it; ask the publisher whether it will release it again"
    return Objection(Code.DISOWNED, fact, step, about=entry, indices=(key_set_index,))


def key_compromised(entry: Claim[Predicate], notices: Sequence[Claim[CompromiseNotice]]) -> Objection:
    """The member's key that signed an entry was reported as compromised."""
    if isinstance(entry.predicate, Release):
        what = "this release"
    else:
        what = f"the entry at log index {entry.index}"
    fact = f"{_name_reporters(notices)} that the key which signed {what} may have been compromised at the time"
    if isinstance(entry.predicate, Pin):
        step = f"do not load it; ask {entry.author} to withdraw the pin as an error, and to pin the model again"
    else:
        step = "do not load it; ask the publisher to release it again under a new version"
    return Objection(Code.KEY_COMPROMISED, fact, step, about=entry, indices=_list_indices(notices))


def admission_compromised(entry: Claim[Predicate], name: str, notices: Sequence[Claim[CompromiseNotice]]) -> Objection:
    """The sponsor's key that admitted a name was reported as compromised."""
    fact = f"{_name_reporters(notices)} that the key which admitted {name} may have been compromised at the time"
    step = "get the publisher's ID from the publisher, and verify against that ID instead of the name"
    return Objection(Code.KEY_COMPROMISED, fact, step, about=entry, indices=_list_indices(notices))


def _name_reporters(notices: Sequence[Claim[CompromiseNotice]]) -> str:
    authors = [notice.author for notice in notices]
    if len(authors) == 1:
        return f"{authors[0]} reports"
    return f"the validators {', '.join(authors)} report"


def name_compromised(entry: Claim[Predicate], admission: Claim[Admission]) -> Objection:
    """The sponsor marked the name as compromised from before an entry."""
    fact = (
        f"the sponsor {admission.author} reports (log index {admission.index}) that somebody else may have controlled "
        f"{admission.subjects[0].name} from log index {admission.predicate.compromised_from} on"
    )
    step = "do not load it; ask the publisher, through a contact that you already trust, for a new release"
    return Objection(Code.NAME_COMPROMISED, fact, step, about=entry, indices=(admission.index,))


def name_not_active(entry: Claim[Predicate], name: str) -> Objection:
    """The required name was suspended when the publisher signed under another one, and still is."""
    assert entry.credit is not None, "only a publisher has several names"
    signer = f"{entry.credit.name} (ID {entry.credit.publisher.hex()})"
    fact = f"the name {name} is suspended, and the release is by {signer}"
    step = "do not load it, unless you trust that name or ID; then verify against it"
    return Objection(Code.NOT_CREDITED, fact, step, about=entry)


def suspended(entry: Claim[Predicate], admission: Claim[Admission]) -> Objection:
    """The sponsor suspended the publisher."""
    fact = f"the sponsor {admission.author} suspended {admission.subjects[0].name} (log index {admission.index})"
    compromised_from = admission.predicate.compromised_from
    if compromised_from is not None:
        fact += f", and reports it as compromised from log index {compromised_from} on"
    step = f"ask {admission.author} why, because a stolen key is one reason for a suspension"
    return Objection(Code.SUSPENDED, fact, step, about=entry, indices=(admission.index,))


def former_name(entry: Claim[Predicate], admission: Claim[Admission], active: Sequence[str]) -> Objection:
    """The name is suspended, but the publisher continues under another one."""
    fact = f"{suspended(entry, admission).fact}, and the publisher continues as {', '.join(active)}"
    return Objection(Code.FORMER_NAME, fact, about=entry, indices=(admission.index,))


def source_compromised(claims: Claims, source: Claim[Predicate], cause: Objection) -> Objection:
    """A cited source may not be its author's."""
    fact = f"{describe_work(claims, source)} in its lineage may not come from {source.author}: {cause.fact}"
    step = f"ask {source.author} whether it is theirs"
    return Objection(Code.SOURCE_COMPROMISED, fact, step, about=source, indices=cause.indices)


# --- other members' pins and claims ---


def pins_disagree(pin: Claim[Pin], other: Claim[Pin], files: Sequence[str], *, counts: bool) -> Objection:
    """Two pins of one commit have different files. The log does not show which pinner received the true ones."""
    names = ", ".join(quote_name(name) for name in files[:_FILES_NAMED])
    if len(files) > _FILES_NAMED:
        names += f" and {len(files) - _FILES_NAMED:,} more"
    fact = (
        f"{pin.author} (log index {pin.index}) and {other.author} (log index {other.index}) report different bytes for "
        f"{name_pin(pin.predicate)}, in {names}"
    )
    if not counts:
        return Objection(Code.PINS_DISAGREE, fact, about=pin, indices=(other.index,), is_claim=True)
    step = "ask both where they downloaded it: they were served different files, or one of the pins is false"
    return Objection(Code.PINS_DISAGREE, fact, step, about=pin, indices=(other.index,))


def competing_claim(claims: Claims, first: Claim[Predicate]) -> Objection:
    """Another member logged the same weights."""
    fact = f"{first.author} also logged these weights, as {name_work(claims, first)} (log index {first.index})"
    return Objection(Code.COMPETING_CLAIM, fact, about=first, indices=(first.index,))


# --- the reader's copy of the log ---


def stale_checkpoint(time_ms: int) -> Objection:
    """The checkpoint is so old that the copy may lack a withdrawal."""
    fact = f"this copy of the log ends at {format_timestamp(time_ms)}, so it would not show a later withdrawal"
    return Objection(Code.STALE_CHECKPOINT, fact, "use a current node or mirror, and check this machine's clock")


def future_checkpoint(time_ms: int) -> Objection:
    """The checkpoint is dated ahead of the reader's clock, so its date does not show how old it is."""
    fact = (
        f"the checkpoint is dated {format_timestamp(time_ms)}, which is in the future by this machine's clock, so its "
        "age is unknown and it may lack a withdrawal"
    )
    step = "check this machine's clock; if it is right, tell the log's operator that the log is dated ahead"
    return Objection(Code.STALE_CHECKPOINT, fact, step)


def outside_reference(fact: str, cure: str) -> Objection:
    """The model's files make a loader fetch something that the reader's rules do not allow."""
    return Objection(Code.OUTSIDE_REFERENCE, fact, cure)


def incomplete_search() -> Objection:
    """A search limit was reached before all cited sources and their tests were read."""
    fact = "the lineage is too large to search completely, so a withdrawn source or a failed test may be missing here"
    return Objection(Code.INCOMPLETE_SEARCH, fact, "assess the model, which reads the whole log")
