"""Faults in online reconfiguration (specs/protocol/online-reconfiguration.md). Simulator seeds find all of them."""

from __future__ import annotations

from system.mutants.mutant import Edit, Mutant
from system.mutants.worlds import online

VALIDATION, PROPOSALS = "consensus/change_validation.py", "consensus/change_proposals.py"
POOL, TRANSITION = "consensus/change_pool.py", "consensus/epoch_transition.py"
PROPOSER = "consensus/proposer.py"

MUTANTS = (
    Mutant(
        "accepts terms that too few approved",
        "RC2",
        (Edit(VALIDATION, "check_approvals(approved.terms, approved.approvals, present, verify)", "pass"),),
        ("RC1 ",),
        online("byzantine first"),
    ),
    Mutant(
        "accepts stale readiness statements",
        "RC3",
        (Edit(VALIDATION, " and statement.time + RECENT_MS >= time", ""),),
        ("RC3 ",),
        online("byzantine first"),
    ),
    Mutant(
        "accepts forged readiness statements",
        "RC3",
        (Edit(VALIDATION, "        check_readiness(statement, following, verify)\n", ""),),
        ("RC3 ",),
        online("byzantine first"),
    ),
    Mutant(
        "does not wait for a validator with a new key",
        "RC3",
        (Edit(VALIDATION, " or list_new_keys(member, present.member(member.name))", ""),),
        ("RC3 ",),
        online("unready"),
    ),
    Mutant(
        "does not wait for a quorum to be ready",
        "RC3",
        (Edit(VALIDATION, "len(missing) > following.faults", "False"),),
        ("RC3 ",),
        online("disks"),
    ),
    Mutant(
        "reports readiness while it is lost",
        "RC3",
        (Edit(POOL, "r.recovery is not None or ", ""),),
        ("RC3 ",),
        online("disks"),
    ),
    Mutant(
        "accepts a proposal of expired terms",
        "RC4",
        (Edit(VALIDATION, "if proposal.time >= terms.expires:", "if False:"),),
        ("RC4 ",),
        online("expiring"),
    ),
    Mutant(
        "does not recompute a reconfiguration proposal",
        "RC5",
        (Edit(PROPOSALS, "if proposal != self._build(support.approved):", "if False:"),),
        ("RC4 ",),
        online("byzantine first"),
    ),
    Mutant(
        "lets a first proposal skip views",
        "RC5",
        (Edit(PROPOSALS, "0 < tip.view == r.view - 1", "0 < tip.view"),),
        ("RC5 ",),
        online("byzantine"),
    ),
    Mutant(
        "accepts a tip of any age",
        "RC5",
        (Edit(PROPOSALS, "self._has_tip(RECENT_MS) or", "self._has_tip(1 << 60) or"),),
        ("RC5 ",),
        online("old tip"),
    ),
    Mutant(
        "accepts a repetition without a certificate",
        "RC5",
        (Edit(PROPOSALS, "if self._is_repetition(proposal):", "if proposal.view > proposal.parent_view + 1:"),),
        ("RC5 ",),
        online("byzantine"),
    ),
    Mutant(
        "accepts a repetition over a view that is not nullified",
        "RC5",
        (Edit(PROPOSALS, "if VoteKind.NULLIFY not in round_.certificates:", "if False:"),),
        ("RC5 ",),
        online("skipped"),
    ),
    Mutant(
        "builds on a reconfiguration proposal as leader",
        "RC5",
        (Edit(PROPOSER, "if certified is not None and certified.support is not None:", "if False:"),),
        ("AGREE-03 ",),
        online("byzantine"),
    ),
    Mutant(
        "accepts a decision with a notarize certificate",
        "RC6",
        (Edit(VALIDATION, " or certificate.kind is not VoteKind.FINALIZE", ""),),
        ("RC6 ",),
        online("byzantine"),
    ),
    Mutant(
        "accepts a decision with the certificate of another proposal",
        "RC6",
        (Edit(VALIDATION, " or not is_for_proposal", ""),),
        ("RC6 ",),
        online("byzantine"),
    ),
    Mutant(
        "does not verify the certificate of a decision",
        "RC6",
        (Edit(VALIDATION, "    Tally(present, verify, 0).verify_certificate(certificate)\n", ""),),
        ("A8 ", "A15 "),
        online("byzantine"),
    ),
    Mutant(
        "lets a closing ignore a certified reconfiguration",
        "RC7",
        (
            Edit(
                "reconfiguration_file.py",
                "return self.adopted is not None and not find_tip(self.closings, self.present).by_copies",
                "return False",
            ),
        ),
        ("RC7 ",),
        online("closing"),
    ),
    Mutant(
        "halts on the certificate of the decided reconfiguration",
        "RC7",
        (Edit(TRANSITION, "(certified is None or certified.change == change)", "False"),),
        ("AGREE-04 ",),
        online("closing"),
    ),
    Mutant(
        "ignores a recovery after the tip",
        "RC8",
        (Edit(TRANSITION, "r.closed > tip.view", "False"),),
        ("Y10 ",),
        online("second crossing"),
    ),
    Mutant(
        "does not store that it crossed as lost",
        "RC8",
        (Edit("consensus/durable_state.py", " or record.is_state_lost", ""),),
        ("A10 ", "RC8 "),
        online("second crossing"),
    ),
)
