"""Faults of evidence: an honest key is accused, or the same twice (A14)."""

from __future__ import annotations

from system.mutants.mutant import Edit, Mutant

EVIDENCE, TALLY, REPLICA = (f"consensus/{name}.py" for name in ("equivocation_evidence", "vote_tally", "replica"))

MUTANTS = (
    Mutant(
        "accuses whoever notarized and nullified a view",
        "A14",
        (
            Edit(EVIDENCE, "if kinds == {VoteKind.NULLIFY, VoteKind.FINALIZE}:", "if len(kinds) == 2:"),
            Edit(
                TALLY,
                "{VoteKind.NULLIFY: VoteKind.FINALIZE, VoteKind.FINALIZE: VoteKind.NULLIFY}",
                "{VoteKind.NULLIFY: VoteKind.NOTARIZE, VoteKind.NOTARIZE: VoteKind.NULLIFY}",
            ),
        ),
        ("A14 ",),
    ),
    Mutant(
        "accuses whoever notarized and finalized a view",
        "A14",
        (
            Edit(EVIDENCE, "if kinds == {VoteKind.NULLIFY, VoteKind.FINALIZE}:", "if len(kinds) == 2:"),
            Edit(
                TALLY,
                "{VoteKind.NULLIFY: VoteKind.FINALIZE, VoteKind.FINALIZE: VoteKind.NULLIFY}",
                "{VoteKind.NOTARIZE: VoteKind.FINALIZE, VoteKind.FINALIZE: VoteKind.NOTARIZE}",
            ),
        ),
        ("A14 ",),
    ),
    Mutant(
        "accuses whoever says the same twice",
        "A14",
        (
            Edit(EVIDENCE, "if len(kinds) == 1 and vote.digest != other.digest:", "if len(kinds) == 1:"),
            Edit(
                TALLY,
                "return first if first.digest != vote.digest else None",
                "return first if first is not vote else None",
            ),
        ),
        ("A14 ",),
    ),
    Mutant(
        "accuses the wrong validator",
        "A14",
        (
            Edit(
                TALLY,
                "return of_votes(fault, self._membership.validators[vote.voter].name,",
                "return of_votes(fault, self._membership.validators[vote.voter - 1].name,",
            ),
        ),
        ("A14 ",),
    ),
    Mutant(
        "keeps the same evidence again after a restart",
        "A14",
        (Edit(REPLICA, "            self._note_accused(decode_evidence(data))\n", ""),),
        ("A14 ",),
    ),
    Mutant(
        "convicts by votes of two views",
        "A14",
        (Edit(EVIDENCE, "if vote_a.view != vote_b.view or fault_of(vote_a, vote_b)", "if fault_of(vote_a, vote_b)"),),
        ("failed",),
        test="tests/protocol/consensus/test_equivocation_evidence.py::test_votes_of_different_views_voters_epochs_or_of_nobody_convict_nobody",
        needs="the judge of others' evidence stands outside consensus",
    ),
    Mutant(
        "convicts by votes that the accused did not sign",
        "A14",
        (Edit(EVIDENCE, "if not verify(membership.vote_key(vote.voter), message, vote.signature):", "if False:"),),
        ("failed",),
        test="tests/protocol/consensus/test_equivocation_evidence.py::test_flipped_byte_never_convicts",
        needs="the judge of others' evidence stands outside consensus",
    ),
)
