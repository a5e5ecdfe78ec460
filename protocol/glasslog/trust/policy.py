"""Trust policies (C2SP tlog-policy): the signatures that a checkpoint needs in order to be trusted.

Any policy can be parsed and evaluated (nested groups, ``any``, ``all``, k). glasslog writes one layout, the *BFT
layout*. Each validator has a 0x01 log line, an Ed25519 and an ML-DSA-44 witness line, and a group of *any* of the two,
so that its keys never count twice. The group ``bft`` needs k = n - floor((n - 1) / 3) of these groups. ``Policy.bft``
rejects any other layout. The file says *any* for other programs, which may not know ML-DSA: glasslog itself counts a
validator only with both cosignatures (VF1).

An updated policy also lists the validators of earlier epochs, in lines that other programs read as comments (Y18).
"""

from __future__ import annotations

import re
from base64 import b64encode
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import TYPE_CHECKING

from glasslog.crypto.checkpoint import Checkpoint, Cosigner, check_line, find_cosigning_time
from glasslog.crypto.identity import TYPE_COSIGNATURE_V1, TYPE_ED25519, TYPE_SUBTREE_V1, VerifierKey, decode_base64
from glasslog.crypto.signed_note import Note, verify_note
from glasslog.errors import DecodeError, ProofError, UnconfirmedError, UndecidedError
from glasslog.ledger.membership import Membership, quorum_size

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

POLICY_BYTES_MAX = 1 << 20
NONE = "none"
BFT_GROUP = "bft"
EARLIER_KEYWORD = "#glasslog-earlier-epoch"
LOG_TYPES = (TYPE_ED25519, TYPE_SUBTREE_V1)
WITNESS_TYPES = (TYPE_COSIGNATURE_V1, TYPE_SUBTREE_V1)
INCOMPLETE_STEP = "validators publish both, so this copy was altered: get it again from another source"

_BAD_OCTET = re.compile(rb"[^\t\n\x20-\x7e\x80-\xff]")
_DECIMAL = re.compile("[1-9][0-9]{0,5}", re.ASCII)
_SIZE = re.compile("[1-9][0-9]{0,18}", re.ASCII)
_MEMBER = re.compile(r"([a-z0-9](?:[a-z0-9.-]*[a-z0-9])?)@([A-Z]{2,8})", re.ASCII)


@dataclass(frozen=True, slots=True)
class Witness:
    """A witness's cosigning key, under a name that is local to the trust policy file."""

    name: str
    key: VerifierKey
    url: str = ""


@dataclass(frozen=True, slots=True)
class Group:
    """A policy group, satisfied by ``threshold`` of its ``members``, which are witnesses or earlier groups."""

    name: str
    threshold: int
    members: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Evaluation:
    """The result of evaluating a signed checkpoint against a trust policy.

    ``log_keys`` and ``cosigned`` are the logs, witnesses and groups that signed. The quorum group has ``known``
    members, of which ``counted`` are satisfied and ``needed`` are required. ``incomplete`` are the validators that
    cosigned, but do not count because they did not with both keys.
    """

    satisfied: bool
    log_keys: tuple[VerifierKey, ...]
    cosigned: tuple[str, ...]
    counted: int
    needed: int
    known: int
    incomplete: tuple[str, ...]

    def refuse_incomplete(self) -> None:
        """Raise ``UnconfirmedError`` POLICY-02 if the policy is not satisfied and a validator is ``incomplete``."""
        if self.incomplete and not self.satisfied:
            fact = (
                "a validator counts only with an Ed25519 and an ML-DSA cosignature of the same time, and the "
                f"checkpoint lacks one of them for {', '.join(self.incomplete)}"
            )
            raise UnconfirmedError("POLICY-02", fact, INCOMPLETE_STEP)


@dataclass(frozen=True, slots=True)
class PolicyMember:
    """One validator of a policy: name, jurisdiction, and its raw public keys (32, 32 and 1,312 bytes)."""

    name: str
    jurisdiction: str
    log: bytes
    ed25519: bytes
    mldsa44: bytes


@dataclass(frozen=True, slots=True)
class EarlierEpoch:
    """An ended epoch, whose validators are trusted for checkpoints of at most ``final_size`` leaves."""

    number: int
    final_size: int
    members: tuple[PolicyMember, ...]

    def format(self) -> list[str]:
        """Return the epoch's lines in a trust policy file, one for each validator."""
        return [
            f"{EARLIER_KEYWORD} {self.number} {self.final_size} {member.name}@{member.jurisdiction} "
            + " ".join([b64encode(key).decode() for key in (member.log, member.ed25519, member.mldsa44)])
            for member in self.members
        ]


@dataclass(frozen=True, slots=True)
class Bft:
    """The validators and quorum size of a policy in the BFT layout."""

    origin: str
    network: str
    quorum: int
    members: tuple[PolicyMember, ...]
    cosigners: tuple[Cosigner, ...]

    @property
    def keys(self) -> tuple[VerifierKey, ...]:
        """All validators' keys, in the canonical order of a checkpoint's signature lines."""
        return tuple([key for cosigner in self.cosigners for key in cosigner])

    def may_name_validator(self, key_name: str) -> bool:
        """Return whether a validator of this log, in any epoch, could sign under this key name."""
        return key_name == self.origin or key_name.partition("/")[2] == self.network


@dataclass(frozen=True, slots=True)
class Policy:
    """A trust policy: logs, witnesses, groups (each after its members) and the quorum's name, or ``none``.

    ``earlier`` are ended epochs, oldest first. Only offline proofs use them; ``evaluate`` and ``check`` do not.
    """

    logs: tuple[tuple[VerifierKey, str], ...]
    witnesses: tuple[Witness, ...]
    groups: tuple[Group, ...]
    quorum: str
    earlier: tuple[EarlierEpoch, ...] = ()

    # --- files ------------------------------------------------------------------------------------

    @classmethod
    def parse(cls, data: bytes) -> Policy:
        """Parse a trust policy file.

        Raises:
            DecodeError: POLICY-01 invalid byte or malformed line; POLICY-03 invalid key; POLICY-04 duplicate key;
                POLICY-05 invalid name; POLICY-06 invalid reference; POLICY-07 invalid threshold; POLICY-08 invalid
                quorum line.
        """
        if len(data) > POLICY_BYTES_MAX:
            raise DecodeError("POLICY-01", f"the policy has {len(data)} bytes, at most {POLICY_BYTES_MAX} allowed")
        if b"\0" in data:
            raise DecodeError("POLICY-01", "it has NUL bytes, as text in UTF-16 or UTF-32 has; save it as UTF-8")
        if bad := _BAD_OCTET.search(data):
            raise DecodeError("POLICY-01", f"octet {data[bad.start()]:#04x} at byte {bad.start()} is not allowed")
        if data and not data.endswith(b"\n"):
            raise DecodeError("POLICY-01", "the last line does not end in a newline")
        parser = _Parser()
        # Names are opaque octets (C2SP tlog-policy, "Character set"): surrogate escapes keep different ones different.
        for number, line in enumerate(data.decode("utf-8", "surrogateescape").split("\n"), 1):
            fields = [field for field in re.split("[ \t]+", line) if field]
            if fields[:1] == [EARLIER_KEYWORD]:
                parser.read_earlier(number, fields[1:])
            elif fields and not fields[0].startswith("#"):
                parser.read(number, fields)
        return parser.finish()

    def format(self) -> bytes:
        """Return the canonical file: single spaces; logs, witnesses, groups, quorum, earlier epochs."""
        lines = [" ".join(("log", key.format(), *([url] if url else []))) for key, url in self.logs]
        for witness in self.witnesses:
            url = [witness.url] if witness.url else []
            lines.append(" ".join(("witness", witness.name, witness.key.format(), *url)))
        for group in self.groups:
            threshold = "any" if group.threshold == 1 else str(group.threshold)
            lines.append(" ".join(("group", group.name, threshold, *group.members)))
        lines.append(f"quorum {self.quorum}")
        lines += [line for epoch in self.earlier for line in epoch.format()]
        return ("\n".join(lines) + "\n").encode("utf-8", "surrogateescape")

    @classmethod
    def build(cls, origin: str, network: str, members: Sequence[PolicyMember]) -> Policy:
        """Return the BFT policy for these validators; raise ``ValueError`` for invalid names or keys."""
        ordered = sorted(members, key=lambda member: member.name.encode())
        logs: list[tuple[VerifierKey, str]] = []
        witnesses: list[Witness] = []
        groups: list[Group] = []
        for member in ordered:
            label = f"{member.name}@{member.jurisdiction}"
            if not _MEMBER.fullmatch(label):
                raise ValueError(f"{label!r} is not a member's name and jurisdiction")
            cosigner = Cosigner.build(
                origin, f"{member.name}/{network}", log=member.log, ed25519=member.ed25519, mldsa44=member.mldsa44
            )
            logs.append((cosigner.log, ""))
            witnesses += [Witness(f"{label}/ed", cosigner.ed25519), Witness(f"{label}/pq", cosigner.mldsa44)]
            groups.append(Group(label, 1, (f"{label}/ed", f"{label}/pq")))
        labels = tuple([group.name for group in groups])
        bft = Group(BFT_GROUP, quorum_size(len(labels)), labels)
        return cls.parse(cls(tuple(logs), tuple(witnesses), (*groups, bft), BFT_GROUP).format())

    # --- evaluation -------------------------------------------------------------------------------

    def evaluate(self, note: Note, *, strict: bool = False) -> Evaluation:
        """Verify the signatures on a checkpoint and count them. A missed quorum is reported, not raised.

        ``strict`` requires a policy in the BFT layout, and rejects unknown, repeated or misplaced signature lines.
        Raises as ``Checkpoint.parse``, ``verify_note`` and, if ``strict``, ``bft``.
        """
        checkpoint = Checkpoint.parse(note.text)
        keys = self.bft().keys if strict else self.keys
        if strict and _has_other_log_order(note, keys):
            fact = "the trust policy has its log lines in another order than the checkpoint has their signatures"
            raise UndecidedError("POLICY-10", fact, "use the trust policy exactly as a member publishes it")
        verified = frozenset(verify_note(note, keys, check=check_line, strict=strict))
        log_keys = tuple([key for key, _ in self.logs if key in verified and key.name == checkpoint.origin])
        satisfied = {witness.name: witness.key in verified for witness in self.witnesses}
        tally = {name: (int(is_satisfied), 1, 1) for name, is_satisfied in satisfied.items()}
        validators = self._list_cosigning_keys()
        incomplete: list[str] = []
        for group in self.groups:
            counted = sum(satisfied[name] for name in group.members)
            satisfied[group.name] = counted >= group.threshold
            if counted and group.name in validators:
                # ``verify_note`` has verified every line by these keys.
                satisfied[group.name] = find_cosigning_time(note, validators[group.name]) is not None
                if not satisfied[group.name]:
                    incomplete.append(group.name)
            tally[group.name] = (counted, group.threshold, len(group.members))
        quorum_met = self.quorum == NONE or satisfied[self.quorum]
        cosigned = tuple([name for name, is_satisfied in satisfied.items() if is_satisfied])
        counts = tally.get(self.quorum, (0, 0, 0))
        return Evaluation(bool(log_keys) and quorum_met, log_keys, cosigned, *counts, tuple(incomplete))

    def _list_cosigning_keys(self) -> dict[str, list[VerifierKey]]:
        """Return each validator's two cosigning keys, by the name of its group. Witnesses are not validators."""
        keys = {witness.name: witness.key for witness in self.witnesses}
        labels = next((group.members for group in self.groups if group.name == BFT_GROUP), ())
        validators: dict[str, list[VerifierKey]] = {}
        for label in labels:
            names = (f"{label}/ed", f"{label}/pq")
            if all(name in keys for name in names):
                validators[label] = [keys[name] for name in names]
        return validators

    def check(self, note: Note, *, strict: bool = False) -> Evaluation:
        """Verify that a signed checkpoint satisfies the policy (VF1), and return the evaluation.

        Raises:
            UnconfirmedError: POLICY-09 if no log of this policy signed; POLICY-02 if the quorum is not met.
            ProtocolError: As ``evaluate``.
        """
        evaluation = self.evaluate(note, strict=strict)
        if not evaluation.log_keys:
            raise UnconfirmedError("POLICY-09", "the checkpoint carries no signature by a log of this policy")
        evaluation.refuse_incomplete()
        if not evaluation.satisfied:
            fact = f"{evaluation.counted} of {evaluation.known} known cosigners signed, {evaluation.needed} needed"
            raise UnconfirmedError("POLICY-02", fact)
        return evaluation

    @property
    def keys(self) -> tuple[VerifierKey, ...]:
        """Every key, logs first, as the file lists them."""
        return (*[key for key, _ in self.logs], *[witness.key for witness in self.witnesses])

    @property
    def has_witnesses(self) -> bool:
        """Whether the policy has groups of external witnesses after the validators'."""
        return BFT_GROUP in [group.name for group in self.groups[:-1]]

    # --- the BFT layout ---------------------------------------------------------------------------

    def bft(self) -> Bft:
        """Return the validators and quorum size of a policy in the BFT layout.

        Raises:
            ProofError: POLICY-10 for another layout; POLICY-11 if k is not n - floor((n - 1) / 3); POLICY-12 if the
                policy also names external witnesses (specs/protocol/witnessing.md, N7).
        """
        if self.has_witnesses:
            raise ProofError("POLICY-12", "the trust policy requires witnesses, which this command cannot check")
        *singles, bft = self.groups or (Group("", 0, ()),)
        if self.quorum != BFT_GROUP or bft.name != BFT_GROUP:
            raise ProofError(
                "POLICY-10", "the policy's quorum must be its last group, named bft, with one subgroup per validator"
            )
        if bft.members != tuple([group.name for group in singles]):
            raise ProofError("POLICY-10", "group bft does not list each validator's group once, in order")
        count = len(singles)
        if bft.threshold != quorum_size(count):
            raise ProofError(
                "POLICY-11",
                f"group bft requires {bft.threshold} of {count} validators, but the quorum size is "
                f"{quorum_size(count)}",
            )
        if len(self.logs) != count or len(self.witnesses) != 2 * count:
            fact = f"{len(self.logs)} log and {len(self.witnesses)} witness lines do not match {count} validators"
            raise ProofError("POLICY-10", fact)
        network = self.witnesses[0].key.name.partition("/")[2]
        origin = self.logs[0][0].name
        members: list[PolicyMember] = []
        for place, group in enumerate(singles):
            log, (ed25519, mldsa44) = self.logs[place][0], self.witnesses[2 * place : 2 * place + 2]
            members.append(_read_member(group, network, origin, (log, ed25519, mldsa44)))
        names = [member.name for member in members]
        if names != sorted(set(names)):
            raise ProofError("POLICY-10", "the validators are not in the order of their names, each once")
        cosigners = [
            Cosigner(self.logs[place][0], self.witnesses[2 * place].key, self.witnesses[2 * place + 1].key)
            for place in range(count)
        ]
        return Bft(origin, network, bft.threshold, tuple(members), tuple(cosigners))

    def of_epoch(self, epoch: EarlierEpoch) -> Policy:
        """Return the trust policy of an earlier epoch's validators.

        Raises:
            ProofError: POLICY-10 if their keys are invalid; as ``bft``.
        """
        bft = self.bft()
        try:
            return Policy.build(bft.origin, bft.network, epoch.members)
        except (ValueError, DecodeError) as error:
            fact = f"the keys of the earlier epoch {epoch.number} are invalid: {error}"
            raise ProofError("POLICY-10", fact) from error


def _has_other_log_order(note: Note, keys: Sequence[VerifierKey]) -> bool:
    """Return whether the signatures would be in order if each log key belonged to the cosigner that follows it."""
    known = {(key.name, key.key_id): place for place, key in enumerate(keys)}  # three for each validator
    places = [known.get((line.name, line.key_id), -1) for line in note.lines]
    moved = [place if place % 3 else after - after % 3 for place, after in pairwise(places)] + places[-1:]
    return len(set(places) - {-1}) == len(places) and places != sorted(places) and moved == sorted(set(moved))


def _read_member(group: Group, network: str, origin: str, lines: tuple[VerifierKey, Witness, Witness]) -> PolicyMember:
    """Build a validator from its policy group, its log line and its two witness lines."""
    log, ed25519, mldsa44 = lines
    label = _MEMBER.fullmatch(group.name)
    if label is None:
        raise ProofError("POLICY-10", f"group {group.name} is not named member@JURISDICTION")
    name = label[1]
    if group != Group(group.name, 1, (f"{group.name}/ed", f"{group.name}/pq")):
        raise ProofError("POLICY-10", f"group {group.name} is not defined as `any` of the validator's two keys")
    if [ed25519.name, mldsa44.name] != [*group.members]:
        raise ProofError("POLICY-10", f"the witness lines of {name} are missing or out of order")
    if [log.type, ed25519.key.type, mldsa44.key.type] != [TYPE_ED25519, TYPE_COSIGNATURE_V1, TYPE_SUBTREE_V1]:
        raise ProofError("POLICY-10", f"a key of {name} has the wrong type for its policy line")
    if {ed25519.key.name, mldsa44.key.name} != {f"{name}/{network}"} or log.name != origin:
        raise ProofError("POLICY-10", f"a key of {name} is named for another member, network or log")
    return PolicyMember(name, label[2], log.key, ed25519.key.key, mldsa44.key.key)


def make_policy(origin: str, network: str, membership: Membership) -> Policy:
    """Return the trust policy for an epoch's validators."""
    members: list[PolicyMember] = []
    for validator in membership.validators:
        assert validator.log_key is not None
        assert validator.cosign_ed25519 is not None
        assert validator.cosign_mldsa44 is not None
        keys = (validator.log_key, validator.cosign_ed25519, validator.cosign_mldsa44)
        members.append(PolicyMember(validator.name, validator.jurisdiction, *keys))
    return Policy.build(origin, network, members)


# --- editing a policy, and exporting it for other programs (specs/protocol/log.md, L15) --------------------


def select_validators(policy: Policy) -> Policy:
    """Return the policy without its external witnesses."""
    names = [group.name for group in policy.groups]
    if BFT_GROUP not in names:
        return policy
    groups = policy.groups[: names.index(BFT_GROUP) + 1]
    members = {member for group in groups for member in group.members}
    validators = tuple([witness for witness in policy.witnesses if witness.name in members])
    return replace(policy, witnesses=validators, groups=groups, quorum=BFT_GROUP)


def select_witnesses(policy: Policy) -> Policy:
    """Return what a policy with external witnesses requires besides its validators, as a policy without logs (N7).

    Raises:
        ProofError: POLICY-10 if its quorum could be met without the validators, or without any witness.
    """
    own = select_validators(policy)
    *groups, last = policy.groups[len(own.groups) :]
    others = tuple([member for member in last.members if member != BFT_GROUP])
    if policy.quorum != last.name or not others or not last.threshold == len(last.members) > len(others):
        raise ProofError("POLICY-10", "the policy's quorum must be its last group, and require both bft and witnesses")
    witnesses = tuple([witness for witness in policy.witnesses if witness not in own.witnesses])
    return Policy((), witnesses, (*groups, Group(last.name, len(others), others)), last.name)


def replace_validators(policy: Policy, newer: Policy) -> Policy:
    """Return the policy with *newer*'s validators, keeping witnesses, earlier epochs and remaining validators' URLs.

    Raises:
        ProofError: as ``write_addresses``.
    """
    own = select_validators(policy)
    others = tuple([witness for witness in policy.witnesses if witness not in own.witnesses])
    groups = policy.groups[len(own.groups) :]
    after = replace(policy, logs=newer.logs, witnesses=(*newer.witnesses, *others), groups=(*newer.groups, *groups))
    pairs = zip(own.bft().members, own.logs, strict=True)
    addresses = {member.name: url for member, (_, url) in pairs if url}
    return write_addresses(after, addresses)


def write_addresses(policy: Policy, addresses: Mapping[str, str]) -> Policy:
    """Return the policy with these URLs, by validator name, on each validator's three lines.

    URLs say where to find signatures, and do not affect trust.

    Raises:
        ProofError: POLICY-10 or POLICY-11 if the policy is not in the BFT layout.
    """
    logs, urls = list(policy.logs), dict[str, str]()
    for place, member in enumerate(select_validators(policy).bft().members):
        if member.name in addresses:
            address = addresses[member.name]
            logs[place] = (logs[place][0], address)
            urls |= {f"{member.name}@{member.jurisdiction}/{kind}": address for kind in ("ed", "pq")}
    witnesses = [replace(witness, url=urls.get(witness.name, witness.url)) for witness in policy.witnesses]
    return replace(policy, logs=tuple(logs), witnesses=tuple(witnesses))


# --- reading files --------------------------------------------------------------------------------


class _Parser:
    """A line-by-line policy parser that rejects duplicate names and keys."""

    def __init__(self) -> None:
        self._logs: list[tuple[VerifierKey, str]] = []
        self._witnesses: list[Witness] = []
        self._groups: list[Group] = []
        self._quorum: str | None = None
        self._earlier: list[tuple[int, int, list[PolicyMember]]] = []
        self._names: set[str] = set()
        self._members: set[str] = set()
        self._keys: set[bytes] = set()
        self._key_ids: set[tuple[str, bytes]] = set()

    def read(self, number: int, fields: list[str]) -> None:
        match fields:
            case ["log", vkey, *url] if len(url) <= 1:
                self._logs.append((self._key(number, vkey, LOG_TYPES), "".join(url)))
            case ["witness", name, vkey, *url] if len(url) <= 1:
                self._define(number, name)
                self._witnesses.append(Witness(name, self._key(number, vkey, WITNESS_TYPES), "".join(url)))
            case ["group", name, threshold, *members] if members:
                self._group(number, name, threshold, members)
            case ["quorum", name]:
                if self._quorum is not None:
                    raise DecodeError("POLICY-08", f"line {number} is a second quorum line")
                if name != NONE:
                    self._refer(number, name)
                self._quorum = name
            case _:
                raise DecodeError("POLICY-01", f"line {number} is not a log, witness, group or quorum line")

    def read_earlier(self, number: int, fields: list[str]) -> None:
        epoch, size, label, *encoded = fields if len(fields) == 6 else [""] * 6
        member, keys = _MEMBER.fullmatch(label), [decode_base64(key) or b"" for key in encoded]
        if member is None or not (_DECIMAL.fullmatch(epoch) and _SIZE.fullmatch(size) and all(keys)):
            raise DecodeError("POLICY-01", f"line {number} is not an epoch, its final size, a validator and three keys")
        last = self._earlier[-1][:2] if self._earlier else (0, 0)
        if (int(epoch), int(size)) != last:
            if int(epoch) <= last[0] or int(size) <= last[1]:
                raise DecodeError("POLICY-01", f"line {number}: the earlier epochs and their sizes do not increase")
            self._earlier.append((int(epoch), int(size), []))
        self._earlier[-1][2].append(PolicyMember(member[1], member[2], *keys))

    def finish(self) -> Policy:
        if self._quorum is None:
            raise DecodeError("POLICY-08", "no quorum line")
        earlier = tuple([EarlierEpoch(epoch, size, tuple(members)) for epoch, size, members in self._earlier])
        return Policy(tuple(self._logs), tuple(self._witnesses), tuple(self._groups), self._quorum, earlier)

    def _key(self, number: int, vkey: str, types: tuple[int, ...]) -> VerifierKey:
        try:
            key = VerifierKey.parse(vkey)
        except DecodeError as error:
            raise DecodeError("POLICY-03", f"line {number}: {error.fact}") from error
        if key.type not in types:
            raise DecodeError("POLICY-03", f"line {number}: a key of type {key.type:#04x} does not belong there")
        # A raw key under two names would be one signer counted twice. A key that signs as both log and cosigner would
        # let one kind of signature be substituted for the other.
        if key.key in self._keys or (key.name, key.key_id) in self._key_ids:
            raise DecodeError("POLICY-04", f"line {number}: the key of {key.name} is listed twice")
        self._keys.add(key.key)
        self._key_ids.add((key.name, key.key_id))
        return key

    def _define(self, number: int, name: str) -> None:
        if name == NONE or name in self._names:
            raise DecodeError("POLICY-05", f"line {number} defines {_show(name)} again")
        self._names.add(name)

    def _refer(self, number: int, name: str) -> None:
        if name not in self._names:
            raise DecodeError("POLICY-06", f"line {number} refers to {_show(name)}, which no earlier line defines")

    def _group(self, number: int, name: str, threshold: str, members: list[str]) -> None:
        for member in members:
            self._refer(number, member)
            if member in self._members:
                raise DecodeError(
                    "POLICY-06", f"line {number} lists {_show(member)} as a group member for the second time"
                )
            self._members.add(member)
        words = {"any": 1, "all": len(members)}
        k = words.get(threshold) or (int(threshold) if _DECIMAL.fullmatch(threshold) else 0)
        if not 1 <= k <= len(members):
            raise DecodeError(
                "POLICY-07", f"line {number} has an invalid threshold: {_show(threshold)} of {len(members)}"
            )
        self._define(number, name)
        self._groups.append(Group(name, k, tuple(members)))


def _show(name: str) -> str:
    return name.encode("utf-8", "backslashreplace").decode()
