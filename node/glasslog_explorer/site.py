"""What makes a copy of the log a site besides the search index: the page and the policy (specs/mirror.md, P11)."""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import sha256
from typing import NamedTuple

from glasslog.change.tenure import Tenure, Tenures, list_signing
from glasslog.entry import Genesis
from glasslog.errors import ProtocolError
from glasslog.note import Note
from glasslog.policy import make_policy
from glasslog.predicates.base import Subject
from glasslog.statement import Statement, decode_statement
from glasslog_explorer.index import Indexed, state_index
from glasslog_explorer.page import Copy, make_page

PAGE = "index.html"
POLICY = "policy"


class Front(NamedTuple):
    """The two files, which are the same wherever the same release makes them for one epoch and one list of copies."""

    page: bytes
    policy: bytes


def make_front(genesis: Genesis, tenure: Tenure, copies: Iterable[Copy]) -> Front:
    """Return the page and the policy of an epoch."""
    policy = format_policy(genesis, tenure)
    return Front(make_page(policy.decode(), tenure.members.genesis_hash, genesis.origin, copies), policy)


def format_policy(genesis: Genesis, tenure: Tenure) -> bytes:
    """Return the policy of an epoch as its leaves have it: without addresses or witnesses."""
    return make_policy(genesis.origin, genesis.network, tenure.members).format()


def state_site(indexed: Indexed, page: bytes) -> Statement:
    """Return the statement by which a validator vouches for an index, and for the page that it serves (P16)."""
    return state_index(indexed, Subject(PAGE, {"sha256": sha256(page).digest()}))


def names_page(statement: bytes, digest: bytes) -> bool:
    """Say whether a statement of the index also vouches for the page with this SHA-256."""
    match decode_statement(statement):
        case {"subject": [_, {"name": name, "digest": {"sha256": stated}}, *_]}:
            return (name, stated) == (PAGE, digest)
        case _:
            return False


def choose_tenure(genesis: Genesis, tenures: Tenures, size: int, note: bytes) -> Tenure:
    """Return the newest epoch of a log with this published note; where one ends, the next once its validators signed.

    A page with the next policy could not verify the last note of the epoch before.
    """
    *ending, newest = list_signing(tenures, size)
    if not ending:
        return newest
    try:
        make_policy(genesis.origin, genesis.network, newest.members).check(Note.parse(note))
    except ProtocolError:
        return ending[-1]
    return newest
