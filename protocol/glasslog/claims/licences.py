"""Look up the conditions of common model and data licences, given as SPDX expressions (Q8).

Conditions are taken from the licence texts; identifiers are SPDX's (https://spdx.org/licenses/, list 3.27).
"""

from __future__ import annotations

import re
from enum import Enum
from functools import cache


class Trait(Enum):
    """A condition of a licence."""

    NON_COMMERCIAL = "non-commercial use only"
    NO_DERIVATIVES = "no derivatives"
    SHARE_ALIKE = "share-alike"
    USE_RESTRICTED = "use restrictions"

    @property
    def carries_on(self) -> bool:
        """Whether the condition also applies to derived works."""
        return self is not Trait.NO_DERIVATIVES


_FREE = frozenset(
    {
        "0BSD", "AFL-3.0", "Apache-2.0", "Artistic-2.0", "BSD-2-Clause", "BSD-3-Clause", "BSL-1.0", "CC0-1.0",
        "CDLA-Permissive-1.0", "CDLA-Permissive-2.0", "ISC", "MIT", "MIT-0", "ODC-By-1.0", "PDDL-1.0", "PSF-2.0",
        "UPL-1.0", "Unlicense", "Zlib",
    }
)  # fmt: skip
_SHARE_ALIKE = re.compile(
    r"(A?GPL-[123]\.0|LGPL-[23]\.[01]|MPL-[12]\.[01]|EPL-[12]\.0|EUPL-1\.[12]|CDLA-Sharing-1\.0|ODbL-1\.0)(-only|-or-later)?"
)
_CREATIVE_COMMONS = re.compile(r"CC-BY(-NC)?(-SA|-ND)?-[1-4]\.[05](-[A-Z]{2,3})?")
_USE_RESTRICTED = frozenset(
    {"LicenseRef-OpenRAIL", "LicenseRef-CreativeML-OpenRAIL-M", "LicenseRef-BigScience-RAIL-1.0"}
)


@cache
def read_traits(expression: str | None) -> frozenset[Trait] | None:
    """Return the conditions of an SPDX expression; None if they are unknown or it contains parentheses.

    ``A OR B`` has the conditions common to both, since the licensee may choose. ``A AND B`` has those of either.
    """
    if expression is None or "(" in expression or ")" in expression:
        return None
    choices = [_read_all(choice) for choice in expression.split(" OR ")]
    known = [choice for choice in choices if choice is not None]
    if len(known) < len(choices):
        return None
    return known[0].intersection(*known)


def _read_all(conjunction: str) -> frozenset[Trait] | None:
    parts = [_read_one(part.split(" WITH ")[0].strip().removesuffix("+")) for part in conjunction.split(" AND ")]
    known = [part for part in parts if part is not None]
    if len(known) < len(parts):
        return None
    return known[0].union(*known)


def _read_one(identifier: str) -> frozenset[Trait] | None:
    if identifier in _FREE:
        return frozenset()
    if identifier in _USE_RESTRICTED:
        return frozenset({Trait.USE_RESTRICTED})
    if _SHARE_ALIKE.fullmatch(identifier):
        return frozenset({Trait.SHARE_ALIKE})
    commons = _CREATIVE_COMMONS.fullmatch(identifier)
    if commons is None:
        return None
    traits = {Trait.NON_COMMERCIAL} if commons[1] else set[Trait]()
    traits |= {"-SA": {Trait.SHARE_ALIKE}, "-ND": {Trait.NO_DERIVATIVES}}.get(commons[2] or "", set[Trait]())
    return frozenset(traits)
