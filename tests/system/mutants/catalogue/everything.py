"""All mutants, by area."""

from __future__ import annotations

from system.mutants.catalogue import (
    blocks,
    durability,
    epochs,
    evidence,
    faulty_members,
    online,
    publication,
    recovery,
    transitions,
    validation,
    votes,
)
from system.mutants.mutant import Mutant

AREAS: dict[str, tuple[Mutant, ...]] = {
    "votes": votes.MUTANTS,
    "durability": durability.MUTANTS,
    "blocks": blocks.MUTANTS,
    "recovery": recovery.MUTANTS,
    "evidence": evidence.MUTANTS,
    "publication": publication.MUTANTS,
    "epochs": epochs.MUTANTS,
    "online": online.MUTANTS,
    "faulty members": faulty_members.MUTANTS,
    "validation": validation.MUTANTS,
    "transitions": transitions.MUTANTS,
}
MUTANTS = tuple(mutant for mutants in AREAS.values() for mutant in mutants)
