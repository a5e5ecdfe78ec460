"""Regenerate the SPDX licence identifiers from the list in ``packaging``: ``python deploy/tools/licences.py``."""

from __future__ import annotations

import textwrap
from pathlib import Path

from packaging.licenses import _spdx

FILE = Path(__file__).resolve().parents[2] / "protocol" / "glasslog" / "predicates" / "spdx_licence_ids.py"
TEMPLATE = '''"""The identifiers on SPDX's licence list, version {version}, written by ``deploy/tools/licences.py``."""

from __future__ import annotations

_LICENCES = """
{licences}
"""
_EXCEPTIONS = """
{exceptions}
"""
LICENCES = frozenset(_LICENCES.split())
EXCEPTIONS = frozenset(_EXCEPTIONS.split())
'''


def render() -> str:
    """Return the module's text."""
    licences, exceptions = (
        textwrap.fill(" ".join(sorted(one["id"] for one in table.values())), 120, break_on_hyphens=False)
        for table in (_spdx.LICENSES, _spdx.EXCEPTIONS)
    )
    return TEMPLATE.format(version=_spdx.VERSION, licences=licences, exceptions=exceptions)


if __name__ == "__main__":
    FILE.write_text(render())
