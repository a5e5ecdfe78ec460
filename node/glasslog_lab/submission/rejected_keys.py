"""Replace an idempotency key that names a slot, such as a version's next release, after the node rejected its entry."""

from __future__ import annotations

from hashlib import sha256

from glasslog_lab.client import Client


def skip_rejected(client: Client, key: str) -> str:
    """Return the key or, if its submission is rejected, a successor on which all senders agree.

    A rejected submission keeps its key, so other content could otherwise never fill the slot. Raises as ``state``.
    """
    while (client.state(key) or {}).get("state") == "rejected":
        key = sha256(key.encode()).hexdigest()
    return key
