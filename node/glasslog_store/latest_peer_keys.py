"""Remember the members' latest network keys outside the store, so that they survive its loss (epochs.md, Y13).

A node that starts again from the genesis would otherwise know only the founders' first keys, and reach no peer.
The lines of ``data.peers`` are the SHA-256 of the rest, the genesis hash and the epoch, and each member's name and key.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

from glasslog.ledger.membership import Membership
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small, write_atomically

_BYTES_MAX = 1 << 20

log = logging.getLogger(__name__)


def _locate(store: Path) -> Path:
    return store.with_name(store.name + ".peers")


def read_later_peer_keys(store: Path, present: Membership) -> dict[str, bytes]:
    """Return the network keys of a later epoch of this network, by member; none if the file is damaged."""
    with suppress(OperatingError):
        check, _, body = read_small(_locate(store), _BYTES_MAX).partition(b"\n")
        if check == sha256(body).hexdigest().encode():
            (genesis_hash, epoch), *members = (line.split() for line in body.decode().splitlines())
            if genesis_hash == present.genesis_hash.hex() and int(epoch) > present.epoch:
                return {name: bytes.fromhex(key) for name, key in members}
    return {}


def keep_peer_keys(store: Path, present: Membership) -> None:
    """Record an epoch's network keys, unless those of a later one are known. A failure is only logged."""
    if present.epoch == 1 or read_later_peer_keys(store, present):
        return
    lines = [f"{present.genesis_hash.hex()} {present.epoch}"]
    lines += [f"{member.name} {member.network_key.hex()}" for member in present.members if member.network_key]
    body = "".join(f"{line}\n" for line in lines).encode()
    try:
        write_atomically(_locate(store), sha256(body).hexdigest().encode() + b"\n" + body)
    except OperatingError as error:
        log.warning("cannot record the members' network keys: %s", error.fact)
