"""Run readers over the consortium and the single-operator log that ``make_0_6.py`` stored."""

from __future__ import annotations

import json
import tarfile
from pathlib import Path
from typing import Any

from tar_archives import extract_archive

from surface.outputs_0_4 import ALLOWLIST, MIRROR
from surface.stored import FOLDER, STORED_ROOT

ADDED_IN_0_6 = "added_0_6"
LAB = "lab-1.example"
LAB_NODE = f"--node network/{LAB}/config.toml"
NETWORK_POLICY = "--policy network/policy"
STORED_EPOCH = 3
LATE_INPUT = f"{STORED_ROOT}/validation.jsonl"
AUDIT = f"audit --log network-mirror {NETWORK_POLICY}"

# `make_0_6.py` says what each file holds, and what happened to each model.
# `verify` would ask the Hub about references, so only `log list` judges those.
VERDICTS = f"""
    {AUDIT}
    audit --log network/institute-de.example/data {NETWORK_POLICY}
    network change show network/waiting.change
    network change show completing.change

    audit {MIRROR}
    log list {ALLOWLIST}
    verify models/released {ALLOWLIST}
    verify models/vetoed {ALLOWLIST}
"""


def unpack_consortium(release: str, folder: Path) -> Path:
    """Unpack what ``vectors/released/make_0_6.py`` stored, and return the working folder."""
    with tarfile.open(FOLDER / release / "consortium.tar.xz") as archive:
        extract_archive(archive, folder)
    return folder / ADDED_IN_0_6


def load_consortium_verdicts(release: str) -> dict[str, dict[str, Any]]:
    """Return what ``describe_verdict`` gave for each command, with a release's own code."""
    verdicts: dict[str, dict[str, Any]] = json.loads((FOLDER / release / "consortium_verdicts.json").read_text())
    return verdicts
