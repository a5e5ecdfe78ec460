"""Choose an operator's next step from the connection errors of validators that a node cannot reach."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from glasslog.ledger.entry import Member
from glasslog_node.network.dialling import DNS_ADVICE, UNRESOLVED
from glasslog_node.network.transport import NOT_ADMITTED, UNKNOWN_KEY, PeerState


def suggest_for_missing(missing: Sequence[Member], links: Mapping[str, PeerState]) -> str:
    """Return the next step for absent validators. A timeout does not show which side is at fault."""
    errors = [error for member in missing if member.name in links and (error := links[member.name].last_error)]
    if any(error.startswith(UNKNOWN_KEY) for error in errors):
        return (
            "check their addresses; if they rotated their keys, add the new ones to network.keys and restart, or "
            "restore this node from a member's URL"
        )
    if NOT_ADMITTED in errors:
        return (
            "they answer, but accept none of this node's network keys: ask them whether you are a member in their "
            "epoch, and if your keys were rotated, put the newest copy of the key folder in place and restart"
        )
    if any(UNRESOLVED in error for error in errors):
        return DNS_ADVICE
    if all(error.endswith("connection refused") for error in errors):
        return "start them"
    if any(link.connected for link in links.values()):
        return "check that they are running and reachable from this machine: `glasslog node status` has the errors"
    return "check this machine's network and firewall, since it reaches no peer; then check that they are running"
