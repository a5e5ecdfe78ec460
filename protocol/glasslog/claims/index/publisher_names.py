"""Resolve a publisher's name or ID, as a user gives it, to the author under which its attestations are filed."""

from __future__ import annotations

import re

from glasslog.claims.index.attestation_index import Claims


def find_id(claims: Claims, name_or_id: str) -> bytes | None:
    """Return the ID of the admitted publisher with this name or hexadecimal ID; None if there is none."""
    if re.fullmatch("[0-9a-fA-F]{64}", name_or_id):
        return publisher if claims.registry.sponsors(publisher := bytes.fromhex(name_or_id)) else None
    record = claims.registry.name(name_or_id) if name_or_id.isascii() else None
    return None if record is None else record.publisher


def find_author(claims: Claims, name_or_id: str) -> str:
    """Return the author under which a publisher's attestations are filed. Any other text is returned as it is."""
    publisher = find_id(claims, name_or_id)
    return (publisher and claims.registry.author(publisher)) or name_or_id
