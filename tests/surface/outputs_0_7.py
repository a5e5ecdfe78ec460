"""Run readers over the network and the training run that ``make_0_7.py`` stored."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path
from typing import Any

from tar_archives import extract_archive

from glasslog.consensus.messages import StoredTransitions, TransitionCheckpoint, TransitionRequest
from surface.outputs_0_4 import ALLOWLIST, ANY_AGE
from surface.outputs_0_6 import AUDIT, LAB, NETWORK_POLICY
from surface.stored import FOLDER, STORED_ROOT, replace_root

ADDED_IN_0_7 = "added_0_7"
STORED_EPOCH = 4  # after the founding reconfiguration, a change of the lab's quota, and a key rotation
EXAMINER = "institute-jp.example"

JOURNAL = "glasslog-records/run.journal"
FIRST_JOB_STEPS = 130  # enough records for a resume cache, and enough segments for a packed proof
STEPS = 134
VERIFY_OFFLINE = f"verify trained --publisher {LAB} {NETWORK_POLICY} --offline --require run"

REJECTED_KEY = "mixed"
REJECTED_SIZES = [1, 6_000, 1]
"""The paddings of one submission's statements, in bytes. Only the second statement exceeds the lab's quota."""

LINK_3_MESSAGES = {
    23: StoredTransitions(b"\x0e"),
    24: TransitionRequest(1),
    25: TransitionCheckpoint(1, b"a signed checkpoint"),
}

# `make_0_7.py` says what each file holds. The offline verdict lists every statement in the packed proof.
VERDICTS = f"""
    {AUDIT}
    audit --log network/{LAB}/data {NETWORK_POLICY}
    {VERIFY_OFFLINE}
    verify trained --publisher {LAB} --log network-mirror {NETWORK_POLICY} {ANY_AGE}
    verify trained {ALLOWLIST}
"""


def unpack_pretraining(release: str, folder: Path) -> Path:
    """Unpack what ``vectors/released/make_0_7.py`` stored, and return the working folder."""
    with tarfile.open(FOLDER / release / "pretraining.tar.xz") as archive:
        extract_archive(archive, folder)
    replace_root(folder, STORED_ROOT, str(folder))
    return folder / ADDED_IN_0_7


def load_pretraining_verdicts(release: str) -> dict[str, dict[str, Any]]:
    """Return what ``describe_verdict`` gave for each command, with a release's own code."""
    verdicts: dict[str, dict[str, Any]] = json.loads((FOLDER / release / "pretraining_verdicts.json").read_text())
    return verdicts
