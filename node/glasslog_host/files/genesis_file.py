"""Read and write the genesis file: the log's first leaves in a form that people can read and compare.

It has a header line, then one line per leaf in log order (specs/protocol/log.md, L1)::

    glasslog-genesis/v1 <network-name> <genesis-hash, hexadecimal>
    genesis <leaf, base64>
    validator institute-de.example DE <leaf, base64>
    author lab-1.example JP <leaf, base64>

The readable words cannot mislead: a file is accepted only if formatting its leaves reproduces it exactly.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

from glasslog.crypto.merkle import hash_leaf, root
from glasslog.errors import ProtocolError
from glasslog.ledger.entry import Genesis, Member, MembershipLeaf, Role, encode_leaf
from glasslog.ledger.membership import Membership, read_genesis
from glasslog.limits import LEAF_BYTES_MAX, MEMBERS_MAX
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import trimmed_lines

_MAGIC = "glasslog-genesis/v1"
GENESIS_FILE_BYTES_MAX = 32 << 20
_ROLE_WORDS = {Role.VALIDATOR: "validator", Role.AUTHOR: "author", Role.OBSERVER: "observer"}
_OTHER_COPY = "fetch the genesis file again and compare its first line with another institute's"


@dataclass(frozen=True)
class NetworkGenesis:
    """A network's first leaves, with the decoded genesis and founding membership."""

    leaves: tuple[bytes, ...]
    genesis: Genesis
    membership: Membership

    @property
    def hash(self) -> bytes:
        """The genesis-hash, which every signature in the network covers."""
        return self.membership.genesis_hash

    def member(self, name: str) -> Member:
        """Return the founding member of this name.

        Raises:
            OperatingError: GENESIS-04, there is none.
        """
        member = self.membership.member(name)
        if member is None:
            fact = f"{name} is not a member of {self.genesis.network}"
            raise OperatingError("GENESIS-04", fact)
        return member


def found_network(network: str, origin: str, time: int, members: Sequence[Member]) -> NetworkGenesis:
    """Return the genesis of a new network with these members; ``time`` is Unix time in milliseconds.

    Raises:
        AdmissionError: the members violate a membership rule, such as A11 on jurisdictions.
    """
    ordered = sorted(members, key=lambda member: member.name.encode())
    leaves = [encode_leaf(MembershipLeaf(1, member)) for member in ordered]
    committed = root(b"".join(map(hash_leaf, leaves)))
    first = encode_leaf(Genesis(network, origin, time, committed, is_waived=any(member.waives for member in ordered)))
    return _read_leaves((first, *leaves))


def print_genesis(network: NetworkGenesis) -> str:
    """Return the text of the genesis file."""
    head = f"{_MAGIC} {network.genesis.network} {sha256(network.leaves[0]).hexdigest()}"
    lines = [head, f"genesis {base64.b64encode(network.leaves[0]).decode()}"]
    for member, leaf in zip(network.membership.members, network.leaves[1:], strict=True):
        words = f"{_ROLE_WORDS[member.role]} {member.name} {member.jurisdiction}"
        lines.append(f"{words} {base64.b64encode(leaf).decode()}")
    return "\n".join(lines) + "\n"


def parse_genesis(text: str) -> NetworkGenesis:
    """Parse and verify the text of a genesis file.

    Raises:
        ProtocolError: GENESIS-01 to GENESIS-03, MEMBER-nn or CBOR-nn, as ``read_genesis``.
        OperatingError: GENESIS-05, not a genesis file, or edited.
    """
    lines = text.split("\n")
    if not lines[0].startswith(f"{_MAGIC} "):
        raise OperatingError("GENESIS-05", "line 1 does not begin a genesis file of this version")
    if lines[-1] or not 3 <= len(lines) <= MEMBERS_MAX + 3:
        raise OperatingError("GENESIS-05", "the file is truncated or has the wrong number of lines")
    network = _read_leaves(tuple(_leaf(number, line) for number, line in enumerate(lines[1:-1], 2)))
    if print_genesis(network) != text:
        raise OperatingError("GENESIS-05", "the readable text does not match the encoded leaves")
    return network


def load_genesis(path: Path) -> NetworkGenesis:
    """Read and verify a genesis file.

    Raises:
        OperatingError: FILE-01 unreadable, GENESIS-05 not such a file, or any rule that its leaves break.
    """
    step = "check the path; for a node it is `genesis` in the configuration"
    data = trimmed_lines(read_small(path, GENESIS_FILE_BYTES_MAX, step), GENESIS_FILE_BYTES_MAX)
    try:
        return parse_genesis(data.decode("ascii", "replace"))
    except (ProtocolError, OperatingError) as e:
        raise OperatingError(e.code, f"{path}: {e.fact}", _OTHER_COPY) from e


def _leaf(number: int, line: str) -> bytes:
    try:
        leaf = base64.b64decode(line.rpartition(" ")[2], validate=True)
    except binascii.Error, ValueError:
        raise OperatingError("GENESIS-05", f"line {number} does not end in a base64 leaf") from None
    if len(leaf) > LEAF_BYTES_MAX:
        raise OperatingError("GENESIS-05", f"line {number} has an oversized leaf of {len(leaf)} bytes")
    return leaf


def _read_leaves(leaves: tuple[bytes, ...]) -> NetworkGenesis:
    genesis, membership = read_genesis(leaves)
    return NetworkGenesis(leaves, genesis, membership)
