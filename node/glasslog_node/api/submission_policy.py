"""Decide whether a caller may submit a batch. Neither ``as_is`` nor a waiver affects this."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import cast

from glasslog.crypto.cose import SIGNED_START, parse_signed_statement
from glasslog.encoding.lenient_cbor import decode_wellformed
from glasslog.errors import ProtocolError
from glasslog_host.errors import RequestError
from glasslog_host.http.admin_socket import MEMBER_ONLY
from glasslog_node.api.access import Call
from glasslog_node.scitt.trusted_issuers import Issuers
from glasslog_node.submission.request_body_parser import Batch

# The idempotency keys of the node's own declarations: whoever used one first would block that declaration.
_RESERVED_KEY = re.compile(
    r"validator-rules-[0-9a-f]{16}-\d+|search-index-[0-9a-f]{32}|(?:receipt|relay|withholding)-[0-9a-f]{48}"
)


def authorize_batch(call: Call, batch: Batch, key: str | None = None, issuers: Issuers | None = None) -> None:
    """Check a batch against the caller's scopes, and note member-only types in its audit record.

    Raises:
        RequestError: ACCESS-04 (403), it needs the scope ``member``; SCITT-07 (400), an issuer is not trusted.
    """
    found = dict(_find_member_only(batch))
    if found:
        call.record["types"] = sorted(set(found.values()))
    if "member" in call.scopes:
        if "admit" not in call.scopes and "publisher" in found.values():
            fact = "an admission needs the scope admit, and the admin socket"
            raise RequestError("ACCESS-04", fact, "use `glasslog publisher admit`", status=403)
        if "admit" not in call.scopes and "withholding" in found.values():  # the node would erase an entry for it
            fact = "a withholding notice needs the admin socket"
            raise RequestError("ACCESS-04", fact, "use `glasslog node withhold`", status=403)
        return
    lacks = f"needs the scope member, which the token {call.record['token']} lacks"
    if found:
        position = min(found)
        fact = f"attestation {position}: the type {found[position]} {lacks}"
        raise RequestError("ACCESS-04", fact, status=403, members={"statement": position})
    if key is not None and _RESERVED_KEY.fullmatch(key):
        raise RequestError("ACCESS-04", f"this idempotency key {lacks}", "use another key", status=403)
    if issuers is not None:
        for item in batch.statements:
            if item.startswith(SIGNED_START):
                issuers.check(item)


def mentions_member_only(batch: Batch) -> bool:
    """Return whether a member-only type occurs anywhere in a batch, so that authorisation has to decode it."""
    return any(map(MEMBER_ONLY.search, batch.statements))


def _find_member_only(batch: Batch) -> Iterator[tuple[int, str]]:
    """Yield the position and name of each member-only attestation, unless an invalid one precedes it.

    A batch with an invalid attestation is refused anyway. A Signed Statement is always a batch of its own, because the
    other parsers reject CBOR tags.
    """
    is_signed = batch.statements[0].startswith(SIGNED_START)
    if not is_signed and not mentions_member_only(batch):
        return
    encoded = batch.items.decode_all()
    for position, inspection in enumerate(batch.items.inspections):
        if inspection is not None:
            stated = inspection.predicate_type
        else:
            value = _read_payload(encoded[position]) if is_signed else None
            stated = str(cast("dict[object, object]", value).get("predicateType")) if isinstance(value, dict) else ""
        if match := MEMBER_ONLY.fullmatch(stated.encode("utf-8", "replace")):
            yield position, match[1].decode()


def _read_payload(signed: bytes) -> object:
    """Decode a Signed Statement's payload as CBOR, else as JSON; None if it is neither."""
    payload = parse_signed_statement(signed).payload or b""
    with suppress(ProtocolError):
        return decode_wellformed(payload, items_max=len(payload))
    with suppress(ValueError, RecursionError):
        return cast("object", json.loads(payload))
    return None
