"""The Hugging Face Hub's licence identifiers that SPDX does not list, with their names in attestations.

The source is the table in huggingface.co/docs/hub/repositories-licenses. Logged pins have these names, so none changes.
"""

from __future__ import annotations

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
