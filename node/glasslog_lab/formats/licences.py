"""Normalise licence names and URLs to SPDX expressions.

Croissant and Hugging Face use URLs; CycloneDX and SPDX use identifiers. Any other value is reported to the user and
never published as a licence (M13).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

from glasslog.predicates.hub_licence_ids import CUSTOM_PREFIX, HUB_LICENCES, SAYS_NOTHING, name_custom_licence
from glasslog.predicates.licences import correct_licence

_ADDRESS = re.compile(r"(?:https?://)?(?:www\.)?([a-z0-9-]+(?:\.[a-z0-9-]+)*\.[a-z]{2,})(/\S*)?", re.IGNORECASE)
_ENDING = re.compile(r"(\.[a-z]{2}(-[a-z]{2})?)?(\.(html?|txt|json|jsonld|rdf|md|php))?/*$")  # gpl-3.0.en.html
_DEED = re.compile(r"/(?:deed|legalcode)[^/]*$")
_COMMONS = re.compile(r"/licenses/(by(?:-nc)?(?:-sa|-nd)?)/([1-4]\.[05])(?:/([a-z]{2}|igo))?")
_GNU = re.compile(r"/licenses/(?:old-licenses/)?(a?gpl|lgpl|fdl)-([123]\.[0-3])(?:-standalone)?")
# Hosts whose last path segment is a licence identifier.
_NAMED_LAST = {
    "spdx.org": "/licenses/",
    "choosealicense.com": "/licenses/",
    "opensource.org": "/licenses?/",
    "licenses.nuget.org": "/",
}
_NAME = re.compile("[A-Za-z0-9.-]{2,60}")  # a Hugging Face licence name that SPDX does not list, such as llama3.1
_TEXTS = {
    "apache.org/licenses/license-2.0": "Apache-2.0",
    "creativecommons.org/publicdomain/zero/1.0": "CC0-1.0",
    "mozilla.org/mpl/2.0": "MPL-2.0",
    "mozilla.org/en-us/mpl/2.0": "MPL-2.0",
    "unlicense.org": "Unlicense",
    "eclipse.org/legal/epl-2.0": "EPL-2.0",
    "boost.org/license_1_0": "BSL-1.0",
    "cdla.dev/permissive-1-0": "CDLA-Permissive-1.0",
    "cdla.dev/permissive-2-0": "CDLA-Permissive-2.0",
    "cdla.dev/sharing-1-0": "CDLA-Sharing-1.0",
    "opendatacommons.org/licenses/by/1-0": "ODC-By-1.0",
    "opendatacommons.org/licenses/odbl/1-0": "ODbL-1.0",
    "opendatacommons.org/licenses/pddl/1-0": "PDDL-1.0",
    "opendatacommons.org/licenses/by": "ODC-By-1.0",
    "opendatacommons.org/licenses/odbl": "ODbL-1.0",
    "opendatacommons.org/licenses/pddl": "PDDL-1.0",
    "govdata.de/dl-de/by-2-0": "DL-DE-BY-2.0",
    "govdata.de/dl-de/zero-2-0": "DL-DE-ZERO-2.0",
    "nationalarchives.gov.uk/doc/open-government-licence/version/3": "OGL-UK-3.0",
    "opensource.org/licenses/apache2.0": "Apache-2.0",
    "opensource.org/licenses/bsd-license": "BSD-2-Clause",
    "opensource.org/licenses/mit-license": "MIT",
}


def read_licence(text: str) -> str | None:
    """Convert a licence name or URL to an SPDX expression, or return None."""
    text = text.strip()
    address = _ADDRESS.fullmatch(text)
    if address is not None and "/" in text:
        return _read_address(address[1].lower(), re.split("[?#]", address[2] or "")[0].lower())
    known = HUB_LICENCES.get(text.lower()) or correct_licence(text)
    if known is not None or text.lower() in SAYS_NOTHING or not _NAME.fullmatch(text):
        return known
    return CUSTOM_PREFIX + text


def read_card_licence(licences: Sequence[str], names: Sequence[str], joint: str) -> tuple[str | None, tuple[str, ...]]:
    """Combine the fields ``license`` and ``license_name`` of a Hugging Face card, with the result of ``read_licences``.

    Only ``license`` can name a standard licence. A name stands for ``other``, or adds terms to the other licences.
    """
    standard = [text for text in licences if text.lower() != "other"]
    if len(standard) < len(licences):
        named = [name_custom_licence(name) for name in names] or ["other"]
        return read_licences([*standard, *named], joint)
    expression, unknown = read_licences(standard, joint)
    declared = set(map(read_licence, standard))
    added = [name_custom_licence(name) for name in names if read_licence(name) not in declared]
    return (None, unknown) if expression is None else read_licences([expression, *added])


def read_licences(texts: Iterable[str], joint: str = " AND ") -> tuple[str | None, tuple[str, ...]]:
    """Combine licences into one SPDX expression, and also return the unrecognised ones.

    The expression is None if any licence is unrecognised, because the rest would understate the terms.
    """
    listed = list(dict.fromkeys(texts))
    found = [read_licence(text) for text in listed]
    unknown = tuple(text for text, known in zip(listed, found, strict=True) if known is None)
    known = [text for text in dict.fromkeys(found) if text is not None]
    if unknown or not known:
        return None, unknown
    return joint.join(text if len(known) == 1 or " " not in text else f"({text})" for text in known), ()


def note_unknown(unknown: Iterable[str], where: str) -> tuple[str, ...]:
    """Return a warning for each unrecognised licence."""
    return tuple(f"{where}: the licence {name[:120]!r} is not on the SPDX list and was omitted" for name in unknown)


def _read_address(host: str, path: str) -> str | None:
    path = _DEED.sub("", path.rstrip("/")) if host == "creativecommons.org" else path
    plain = _ENDING.sub("", path)
    if (known := _TEXTS.get(f"{host}{plain}")) is not None:
        return known
    if host == "creativecommons.org" and (found := _COMMONS.fullmatch(path)):
        ported = f"-{found[3]}" if found[3] is not None else ""
        return correct_licence(f"cc-{found[1]}-{found[2]}{ported}")
    if host == "gnu.org" and (found := _GNU.fullmatch(plain)):
        return correct_licence(f"{found[1]}-{found[2]}")
    if host in _NAMED_LAST and re.fullmatch(f"{_NAMED_LAST[host]}[^/]+", plain):
        return correct_licence(plain.rpartition("/")[2])
    return None
