"""Steps 11 to 13 of VF4: reconfigurations and their approvals."""

from copy import deepcopy
from dataclasses import replace

from conformance_tools.log_builder import (
    LAB,
    OTHER_LAB,
    START_MS,
    WRONG_HASH,
    Log,
    Member,
    cbor,
    digest,
    make_members,
    merkle_root,
    write_policy,
)
from conformance_tools.registry import CASES, REFUSED, UNDETERMINED, VERIFIED, Case, case, mirror_inputs

FOUNDERS = make_members()


def reconfigured(members=FOUNDERS, *, founders=None, **changes):
    log = Log(founders)
    log.attest()
    log.reconfigure(members, **changes)
    log.attest()
    return mirror_inputs(log)


def approve(change, member, use="governance"):
    return [member.name, 1, member.key(use).sign(cbor(["glasslog/approval/v1", digest(change), 1]))]


APPROVED = Log([*FOUNDERS[:4], Member(LAB, listed={"governance": Member(LAB).key("governance").public})])
APPROVED.attest()
CHANGE = APPROVED.reconfigure()
APPROVALS = [approve(CHANGE, member) for member in FOUNDERS[:3]]


def with_approvals(approvals, change=CHANGE):
    return mirror_inputs(APPROVED, {"change/1": cbor([change, approvals])})


@case("VF4.10", REFUSED)
def reconfiguration_with_later_time():
    """The time of a reconfiguration is two milliseconds after the previous height's."""
    return reconfigured(end={"time": START_MS + 1_002})


@case("VF4.10", REFUSED)
def reconfiguration_skips_a_view():
    """The view of a reconfiguration is two after the previous height's."""
    return reconfigured(end={"view": 4})


@case("VF4.11", VERIFIED)
def several_reconfigurations():
    """A single operator grows into a consortium, which is reconfigured twice in a row, once by copies."""
    log = Log(make_members(1, waiver=True))
    log.reconfigure(FOUNDERS)
    for author in (LAB, LAB, OTHER_LAB):
        log.add_block(author=author)
    log.end_height()
    log.attest(author=OTHER_LAB)
    log.reconfigure(make_members(5), tokens=[["br.example", WRONG_HASH], ["de.example", WRONG_HASH]])
    log.reconfigure(by_copies=True)
    log.attest()
    return mirror_inputs(log)


WRONG_CHANGES = {
    "genesis_hash": (WRONG_HASH, "is for another network"),
    "ends": (2, "ends another epoch"),
    "members_before": (WRONG_HASH, "starts from other members"),
    "members_after": (WRONG_HASH, "commits to other members than those after it"),
    "version": (1, "keeps rules version 1"),
    "tip": (WRONG_HASH, "extends another height than the one before it"),
    "by_copies": (True, "is by copies, but keeps the cosigning keys"),
    "tokens": ([["br.example", WRONG_HASH]] * 2, "has two tokens of one validator"),
}
for field, (value, fault) in WRONG_CHANGES.items():
    name = f"mirror/reconfiguration-with-wrong-{field.replace('_', '-')}"
    CASES.append(Case(name, "VF4.11", f"A reconfiguration {fault}.", REFUSED, reconfigured(**{field: value})))


@case("VF4.11", VERIFIED)
def rules_three():
    """A log adopts rules version 3, is reconfigured again without tokens, and has blocks in both epochs."""
    log = Log()
    for _ in range(2):
        log.attest()
        log.reconfigure(FOUNDERS, version=3)
    log.attest()
    return mirror_inputs(log)


@case("VF4.11", REFUSED)
def rules_downgraded():
    """A reconfiguration returns from rules version 3 to version 2."""
    log = Log()
    for version in (3, 2):
        log.attest()
        log.reconfigure(FOUNDERS, version=version)
    return mirror_inputs(log)


@case("VF4.11", UNDETERMINED)
def newer_rules():
    """A reconfiguration adopts rules version 99."""
    return reconfigured(version=99)


@case("VF4.11", UNDETERMINED)
def newer_reconfiguration():
    """A reconfiguration has version 19 of its format."""
    return reconfigured(label="glasslog/change/v19")


@case("VF4.11", REFUSED)
def waiver_added():
    """A reconfiguration adds the waiver."""
    return reconfigured(make_members(waiver=True))


@case("VF4.11", REFUSED)
def consortium_ended():
    """Validators who have the waiver but form a consortium move into one jurisdiction."""
    founders = make_members(waiver=True)
    return reconfigured([replace(member, jurisdiction="DE") for member in founders], founders=founders)


@case("VF4.11", REFUSED)
def too_few_governance_keys():
    """Two of the next four validators have no governance key."""
    return reconfigured([*(replace(member, listed={"governance": None}) for member in FOUNDERS[:2]), *FOUNDERS[2:]])


@case("VF4.11", REFUSED)
def undeclared_jurisdiction():
    """A single operator gains validators without declaring its jurisdiction."""
    operator = replace(FOUNDERS[0], jurisdiction="ZZ")
    return reconfigured([operator, *FOUNDERS[1:]], founders=make_members(1, waiver=True))


@case("VF4.12", VERIFIED)
def approved():
    """Three of four validators approved the reconfiguration."""
    return with_approvals(APPROVALS)


@case("VF4.12", UNDETERMINED)
def too_few_approvals():
    """The mirror has two approvals where q is 3."""
    return with_approvals(APPROVALS[:2])


@case("VF4.12", UNDETERMINED)
def approvals_truncated():
    """The file of approvals lacks its last byte."""
    return mirror_inputs(APPROVED, {"change/1": cbor([CHANGE, APPROVALS])[:-1]})


@case("VF4.12", REFUSED)
def approval_with_wrong_key():
    """A fourth approval is signed with a vote key."""
    return with_approvals([*APPROVALS, approve(CHANGE, FOUNDERS[3], "vote")])


@case("VF4.12", REFUSED)
def approval_by_a_lab():
    """The third approval is by a lab that has a governance key."""
    return with_approvals([*APPROVALS[:2], approve(CHANGE, Member(LAB))])


@case("VF4.12", REFUSED)
def approval_repeated():
    """The third approval repeats the second."""
    return with_approvals([*APPROVALS[:2], APPROVALS[1]])


@case("VF4.12", REFUSED)
def approvals_of_another_change():
    """A quorum approved another reconfiguration than the logged one."""
    other = CHANGE.replace(APPROVED.genesis_hash, WRONG_HASH)
    return with_approvals([approve(other, member) for member in FOUNDERS[:3]], other)


def decided_by_consensus(*, rules=3, valid_for=1, kind=3, voters=3, use="vote", later=0, stopped=None, proven=True):
    """Return a mirror whose second reconfiguration was finalized when its proposal was repeated."""
    log = Log()
    log.attest()
    log.reconfigure(FOUNDERS, version=rules)
    log.attest()
    tip_view, tip, before = log.view, log.proposal, merkle_root(log.membership)
    change = log.reconfigure(FOUNDERS, version=3)
    expires, view = log.time + valid_for, tip_view + 2
    terms = cbor(["glasslog/change-terms/v1", log.genesis_hash, 2, before, merkle_root(log.membership), 3, expires])
    approvals = [[member.name, stopped, member.key("governance").sign(terms)] for member in FOUNDERS[:3]]
    tree = len(log.leaves), merkle_root(log.leaves)
    proposal = cbor([2, view, len(log.ends), tip_view, tip, log.time, [], *tree, change])
    ballot = [2, view, kind, digest(b"glasslog/proposal/v1\0" + proposal)]
    vote = cbor(["glasslog/vote/v1", log.genesis_hash, *ballot])
    certificate = cbor([*ballot, list(range(voters)), [member.key(use).sign(vote) for member in FOUNDERS[:voters]]])
    finality = [expires + later, proposal, certificate] if proven else []
    return mirror_inputs(log, {"change/2": cbor([change, approvals, *finality])})


@case("VF4.12", VERIFIED)
def decision_by_consensus():
    """Three institutes approved terms, and three validators finalized the reconfiguration just before the expiry."""
    return decided_by_consensus()


WRONG_DECISIONS = {
    "under-rules-two": ({"rules": 2}, "ends an epoch of rules version 2"),
    "expired": ({"valid_for": 0}, "has a proposal whose time is the expiry"),
    "prolonged": ({"later": 1}, "has a later expiry than the approved one"),
    "only-notarized": ({"kind": 1}, "has a notarize certificate"),
    "with-two-votes": ({"voters": 2}, "has two votes where q is 3"),
    "with-wrong-keys": ({"use": "author"}, "has votes that are signed with author keys"),
    "with-stopped-validators": ({"stopped": 1}, "has approvals that are marked as those of a closing"),
    "without-finality": ({"proven": False}, "has only the approvals of its terms"),
}
for name, (options, fault) in WRONG_DECISIONS.items():
    inputs = decided_by_consensus(**options)
    CASES.append(Case(f"mirror/decision-{name}", "VF4.12", f"A decision by consensus {fault}.", REFUSED, inputs))


@case("VF4.13", VERIFIED)
def closing_checkpoint():
    """The old validators signed the size at which their epoch ends."""
    return mirror_inputs(APPROVED, {"checkpoint": APPROVED.checkpoint(FOUNDERS)}, policy=write_policy(FOUNDERS))


@case("VF4.13", UNDETERMINED)
def signed_with_retired_keys():
    """The policy's validators signed a height after the end of their epoch."""
    log = deepcopy(APPROVED)
    log.attest()
    return mirror_inputs(log, {"checkpoint": log.checkpoint(FOUNDERS)}, policy=write_policy(FOUNDERS))
