"""Format a verified proof bundle as JSON and as text."""

from __future__ import annotations

from json import dumps, loads
from typing import TYPE_CHECKING

from glasslog.encoding.statement import ENVELOPE_TYPE, to_json
from glasslog.ledger.independence import name_jurisdiction
from glasslog.ledger.timestamps import format_timestamp

if TYPE_CHECKING:
    from glasslog.bundle.verifier import Verified
    from glasslog.encoding.codec import Value

REVOCATION_CHECKED = "valid when the entry was logged, and not disowned since"
REVOCATION_UNCHECKED = (
    "revocation not checked offline, nor suspension, disowning, gaps in the sequence or an earlier owner of the name; "
    "add --log ADDRESS"
)


def bundle_to_json(verified: Verified, *, revocation_checked: bool = False) -> dict[str, object]:
    """Return a verified bundle as a JSON object."""
    field = None if verified.field is None else {"name": verified.field[0], "value": _plain(verified.field[1])}
    credited: dict[str, object] = {}
    if (credit := verified.credit) is not None:
        credited = {"publisher": credit.publisher.hex(), "sponsor": credit.name.partition("@")[2]}
        credited |= {"envelope": (verified.envelope or b"").hex(), "revocation_checked": revocation_checked}
    return {
        "verified": True,
        "status": 0,
        "statement": None if verified.statement is None else loads(to_json(verified.statement)),
        "field": field,
        "kind": verified.kind.name.lower(),
        "author": verified.author,
        "author_jurisdiction": verified.author_jurisdiction,
        **credited,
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
        "independence": verified.independence.to_value(),
        "author_time": format_timestamp(verified.author_time),
        "no_later_than": format_timestamp(1000 * verified.no_later_than),
        "finalized_by": [
            {"name": signer.name, "jurisdiction": signer.jurisdiction, "time": format_timestamp(1000 * signer.time)}
            for signer in verified.finalized_by
        ],
        "quorum": verified.quorum,
        "validators": verified.validators,
        "sentence": verified.sentence(
            format_timestamp(1000 * verified.no_later_than), revocation_checked=revocation_checked
        ),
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


def describe_bundle(verified: Verified, about: str | None, *, revocation_checked: bool = False) -> list[str]:
    """Return a verified bundle as lines of text. They number the entry only by its log index, as the explorer does."""
    names = ", ".join(f"{signer.name} ({name_jurisdiction(signer.jurisdiction)})" for signer in verified.finalized_by)
    counted = f"{len(verified.finalized_by)} of {verified.validators} validators, {verified.quorum} needed"
    if verified.validators == 1:
        counted = "the log's only validator"
    by_author = format_timestamp(verified.author_time)
    by_validators = format_timestamp(1000 * verified.no_later_than)
    bound = "" if verified.date is not None and verified.date.is_bounded else f"no later than {by_validators}; "
    clock = "the author's own" if verified.credit is None else "the sponsor's"

    lines = ["VERIFIED", *_describe_author(verified, revocation_checked=revocation_checked)]
    if about is not None:
        lines.append(f"  about         {about}")
    if verified.date is not None:
        lines.append(f"  date          {verified.date}")
    lines += [
        f"  attested      {bound}at {by_author} by {clock} clock",
        f"  log           {verified.origin}, log index {verified.index} at size {verified.size}",
        f"  finalized by  {names}: {counted}",
    ]
    if verified.statement is not None:
        first, *rest = dumps(loads(to_json(verified.statement)), indent=2, ensure_ascii=False).split("\n")
        lines += [f"  statement     {first}", *(f"  {line}" for line in rest)]
    if verified.field is not None:
        lines.append(f"  field         {verified.field[0]} = {_plain(verified.field[1])}")
    return [*lines, verified.sentence(by_validators, revocation_checked=revocation_checked)]


def _describe_author(verified: Verified, *, revocation_checked: bool) -> list[str]:
    if (credit := verified.credit) is not None:
        return [
            f"  author        {credit.name}, a publisher and not a member of the network",
            f"  ID            {credit.publisher.hex()}",
            f"  sponsor       {credit.name.partition('@')[2]}",
            f"  key           {REVOCATION_CHECKED if revocation_checked else REVOCATION_UNCHECKED}",
        ]
    lines = [f"  author        {verified.author} ({name_jurisdiction(verified.author_jurisdiction)})"]
    if verified.statement is not None and verified.statement["predicateType"] == ENVELOPE_TYPE:
        lines.append(
            "  envelope      this bundle shows only that the author relayed it, not that a publisher signed it"
        )
    return lines
