"""Compare other members' notices with this validator's entries, and confirm those that are true (WH3)."""

from __future__ import annotations

from collections import defaultdict
from hashlib import sha256

import structlog
import trio

from glasslog.claims.index.stub_description import make_stub
from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import STATEMENT_START
from glasslog.ledger.stub import STUB_START
from glasslog.withholding.notices import Notice, make_notice
from glasslog_host.errors import RequestError
from glasslog_node.network.token_bucket import TokenBucket
from glasslog_node.submission.request_body_parser import batch_of
from glasslog_node.submission.service import Author
from glasslog_store.damage import UnreadableLogError
from glasslog_store.store import Store

# Each confirmation spends this validator's byte budget, so no member may cause many.
_BURST = 256
_SECONDS_EACH = 60.0


class Confirmer:
    """The notices that a validator has not compared yet, by member."""

    def __init__(self, store: Store, author: Author) -> None:
        self._store = store
        self._author = author
        self._vouched = set[bytes]()  # the leaf hashes that this validator has logged a notice about
        self._waiting = defaultdict[str, list[Notice]](list)
        self._allowances = defaultdict[str, TokenBucket](lambda: TokenBucket(1 / _SECONDS_EACH, _BURST))
        self._log: structlog.typing.FilteringBoundLogger = structlog.get_logger("withholding")

    def add(self, notice: Notice, *, is_own: bool) -> None:
        """Take the next notice of the log."""
        if is_own:
            self._vouched.add(notice.leaf_hash)
        elif notice.says.action == "withhold":
            self._waiting[notice.author].append(notice)

    async def confirm_next(self) -> None:
        """Deal with each member's newest notices, as far as its allowance goes."""
        for member, waiting in self._waiting.items():
            while waiting:
                if waiting[-1].leaf_hash not in self._vouched:
                    if not self._allowances[member].take(1, trio.current_time()):
                        break
                    try:
                        await self._confirm(waiting[-1])
                    except (RequestError, UnreadableLogError) as error:
                        self._log.warning("a notice is not confirmed yet", notice=waiting[-1].at, reason=error.fact)
                        break
                waiting.pop()

    async def _confirm(self, notice: Notice) -> None:
        index = notice.says.index
        leaf = await trio.to_thread.run_sync(self._store.entry, index) or b""
        if leaf.startswith(STUB_START):
            return  # this node has only another copy's word for it
        stub = make_stub(leaf, self._store.genesis_hash) if leaf.startswith(STATEMENT_START) else None
        if stub is None or not notice.describes(index, stub):
            fields = {"code": "WITHHOLD-04", "member": notice.author, "notice": notice.at, "entry": index}
            self._log.error("a notice does not describe its entry", **fields)
            return
        statement = encode_statement(make_notice("confirm", index, stub))
        key = f"withholding-{sha256(statement).hexdigest()[:48]}"  # the same after a restart
        await self._author.submit(batch_of([statement], as_is=True), key=key)
        self._vouched.add(notice.leaf_hash)
        self._log.warning("confirmed that a member withholds an entry", member=notice.author, entry=index)
