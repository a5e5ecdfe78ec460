"""Format a verified proof bundle as JSON and as text."""

from __future__ import annotations

from json import dumps, loads
from typing import TYPE_CHECKING

from glasslog.statement import to_json
from glasslog.timestamps import format_timestamp

if TYPE_CHECKING:
    from glasslog.bundle.verifier import Verified
    from glasslog.codec import Value


def bundle_to_json(verified: Verified) -> dict[str, object]:
    """Return a verified bundle as a JSON object."""
    field = None if verified.field is None else {"name": verified.field[0], "value": _plain(verified.field[1])}
    return {
        "verified": True,
        "status": 0,
        "statement": None if verified.statement is None else loads(to_json(verified.statement)),
        "field": field,
        "kind": verified.kind.name.lower(),
        "author": verified.author,
        "author_jurisdiction": verified.author_jurisdiction,
        "entry": verified.number,
        "block": verified.block,
        "block_hash": verified.block_hash.hex(),
        "index": verified.index,
        "leaf": verified.leaf.hex(),
        "origin": verified.origin,
        "network": verified.network,
        "genesis_hash": verified.genesis_hash.hex(),
        "size": verified.size,
        "root": verified.root.hex(),
        **({"date": None, "date_basis": None} if verified.date is None else verified.date.to_value()),
        "author_time": format_timestamp(verified.author_time),
        "no_later_than": format_timestamp(1000 * verified.no_later_than),
        "finalized_by": [
            {"name": signer.name, "jurisdiction": signer.jurisdiction, "time": format_timestamp(1000 * signer.time)}
            for signer in verified.finalized_by
        ],
        "quorum": verified.quorum,
        "validators": verified.validators,
        "sentence": verified.sentence(format_timestamp(1000 * verified.no_later_than)),
    }


def _plain(value: Value) -> object:
    """Convert a revealed field's value to JSON, with bytes in hexadecimal."""
    if isinstance(value, bytes):
        return value.hex()
    if isinstance(value, list):
        return [_plain(item) for item in value]
    if isinstance(value, dict):
        return {str(key): _plain(item) for key, item in value.items()}
    return value


def describe_bundle(verified: Verified) -> list[str]:
    """Return a verified bundle as lines of text."""
    names = ", ".join(f"{signer.name} ({signer.jurisdiction})" for signer in verified.finalized_by)
    counted = f"{len(verified.finalized_by)} of {verified.validators} validators, {verified.quorum} needed"
    author = f"{verified.author} ({verified.author_jurisdiction}), entry {verified.number}, block {verified.block}"
    by_author, by_validators = format_timestamp(verified.author_time), format_timestamp(1000 * verified.no_later_than)
    bound = "" if verified.date is not None and verified.date.is_bounded else f"no later than {by_validators}; "
    lines = [
        "VERIFIED",
        f"  author        {author}",
        *([] if verified.date is None else [f"  date          {verified.date}"]),
        f"  attested      {bound}at {by_author} by the author's own clock",
        f"  log           {verified.origin}, log index {verified.index} at size {verified.size}",
        f"  finalized by  {names}: {counted}",
    ]
    if verified.statement is not None:
        first, *rest = dumps(loads(to_json(verified.statement)), indent=2, ensure_ascii=False).split("\n")
        lines += [f"  statement     {first}", *(f"  {line}" for line in rest)]
    if verified.field is not None:
        lines.append(f"  field         {verified.field[0]} = {_plain(verified.field[1])}")
    return [*lines, verified.sentence(format_timestamp(1000 * verified.no_later_than))]
