"""The memberships that may follow a single operator's, and those that must never follow a larger one (log.md, L17)."""

from __future__ import annotations

from dataclasses import replace
from random import Random

from glasslog.ledger.entry import Member, Role
from glasslog.ledger.membership import Membership
from system.simulation.suite import make_member


def draw_after_one(present: Membership, random: Random, *, grows: bool) -> Membership:
    """The operator may rotate its vote key. If the log grows, the observers join, in its country or in three others."""
    (operator,), vote_use = present.validators, f"vote {present.epoch + 1}"
    waives = not grows or random.random() < 0.4
    members = list[Member]()
    for member in present.members:
        if member == operator and random.random() < 0.3:
            members.append(make_member(member.name, member.role, member.jurisdiction, author=True, vote_use=vote_use))
        elif member.role is Role.OBSERVER and grows:
            place = operator.jurisdiction if waives else f"N{chr(65 + int(member.name[1:]))}"
            members.append(make_member(member.name, Role.VALIDATOR, place, author=False, vote_use=vote_use))
        else:
            members.append(member)
    return _follow(present, members, waives=waives)


def list_forbidden(present: Membership) -> list[Membership]:
    """Return valid memberships that the next epoch must not have: with the waiver added, or with one validator."""
    if len(present.validators) == 1:
        return []
    alone = _follow(present, [each for each in present.members if each not in present.validators[1:]], waives=True)
    return [alone] if present.is_waived else [alone, _follow(present, list(present.members), waives=True)]


def _follow(present: Membership, members: list[Member], *, waives: bool) -> Membership:
    following = tuple([replace(member, waives=waives) for member in members])
    return Membership(present.epoch + 1, present.genesis_hash, following, max(present.version, 2))
