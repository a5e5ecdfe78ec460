"""The Hugging Face Hub's licence identifiers that SPDX does not list, with their names in attestations.

The source is the table in huggingface.co/docs/hub/repositories-licenses. Logged pins have these names, so none changes.
"""

from __future__ import annotations

import re

FAMILIES = ("bsd", "cc", "gfdl", "gpl", "lgpl")
"""The identifiers that stand for any of several licences."""

_KEPT = """
apple-amlr apple-ascl bigcode-openrail-m bigscience-openrail-m c-uda deepfloyd-if-license
fair-noncommercial-research-license gemma grok2-community h-research intel-research llama2 llama3 llama3.1 llama3.2
llama3.3 llama4 odbl odc-by open-mdw openmdw-1.0 openmdw-1.1 pddl
"""
HUB_LICENCES = {name: f"LicenseRef-{name}" for name in (*_KEPT.split(), *FAMILIES)} | {
    "bigscience-bloom-rail-1.0": "LicenseRef-BigScience-RAIL-1.0",
    "creativeml-openrail-m": "LicenseRef-CreativeML-OpenRAIL-M",
    "lgpl-lr": "LGPLLR",
    "openrail": "LicenseRef-OpenRAIL",
    "openrail++": "LicenseRef-OpenRAIL-plus-plus",
}

SPDX_NAMES = {"c-uda": "C-UDA-1.0", "odbl": "ODbL-1.0", "odc-by": "ODC-By-1.0", "pddl": "PDDL-1.0"}
"""The Hub names these licences without a version, and SPDX lists only one."""

SAYS_NOTHING = {"other", "unknown", "none", "noassertion", "custom", "license"}
CUSTOM_PREFIX = "LicenseRef-"
_CUSTOM_CHARACTERS_MAX = 100
_OF_THE_HUB = frozenset(name.lower() for name in HUB_LICENCES.values())


def name_custom_licence(name: str) -> str:
    """Return the ``LicenseRef-`` for a card's free-text ``license_name``; ``other`` if it names nothing.

    The card has terms of its own, so the result never equals an identifier of SPDX or the Hub, however it is named.
    """
    plain = re.sub(r"[^A-Za-z0-9.-]+", "-", name.replace("+", "-plus")).strip("-")
    plain = re.sub(rf"\A{CUSTOM_PREFIX}", "", plain, flags=re.IGNORECASE)
    if not plain or plain.lower() in SAYS_NOTHING or len(plain) > _CUSTOM_CHARACTERS_MAX or "://" in name:
        return "other"
    return f"{CUSTOM_PREFIX}other-{plain}" if (CUSTOM_PREFIX + plain).lower() in _OF_THE_HUB else CUSTOM_PREFIX + plain
