"""Faults that lose the records of an epoch's end."""

from __future__ import annotations

from system.mutants.mutant import Edit, Mutant

FILES = "tests/protocol/test_reconfiguration_file.py::test_"
PROOFS = "tests/protocol/consensus/test_transition_sync.py::test_"
SYNC = "consensus/transition_sync.py"
NEEDS = "a node that missed several epochs, and a peer that offers their proofs"

MUTANTS = (
    Mutant(
        "cannot read the file of a long closing",
        "Y6",
        (Edit("reconfiguration_file.py", '"run", _HEIGHTS_MAX', '"run", 256'),),
        ("failed",),
        test=FILES + "closing_after_many_unfinalized_heights_is_read_back",
        needs="a change file, which simulated operators do not write",
    ),
    Mutant(
        "requests only the latest transition proof",
        "Y11",
        (Edit(SYNC, "in range(self._count):", "in range(self._count)[-2:]:"),),
        ("failed",),
        test=PROOFS + "missing_proofs_are_fetched_and_served_after_a_restart",
        needs=NEEDS,
    ),
    Mutant(
        "stores a transition checkpoint without a quorum",
        "Y11",
        (Edit(SYNC, "len(lines) >= members.quorum and ", ""),),
        ("failed",),
        test=PROOFS + "wrong_checkpoint_is_rejected",
        needs=NEEDS,
    ),
    Mutant(
        "stores a forged transition checkpoint",
        "Y11",
        (Edit(SYNC, "scheme.verify(line)", "True"),),
        ("failed",),
        test=PROOFS + "wrong_checkpoint_is_rejected",
        needs=NEEDS,
    ),
    Mutant(
        "stores a transition checkpoint of another log size or root",
        "Y11",
        (Edit(SYNC, "(line.size, line.root) == (start.size, start.root)", "True"),),
        ("failed",),
        test=PROOFS + "wrong_checkpoint_is_rejected",
        needs=NEEDS,
    ),
)
