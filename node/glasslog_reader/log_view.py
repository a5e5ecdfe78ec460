"""One verified view of a log, which a command opens once and passes on (specs/concepts/architecture.md).

Example::

    with LogView("https://log.example", Path("policy"), indexed=True) as log:
        claims, report = log.read_claims()
        print(log.list_limits())  # what the answer does not cover
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Generator, Iterable, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, TypedDict, Unpack

from glasslog.errors import ProtocolError
from glasslog.trust.policy import Policy, select_validators
from glasslog_host.contexts import find_selected, resolve_publisher
from glasslog_host.errors import ForkedError, OperatingError, as_operating, refuse
from glasslog_host.shell_commands import format_command
from glasslog_reader.light.trust_root import FollowedPolicy, follow_source, read_trust_root
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.newest_checkpoint import open_newest
from glasslog_reader.searching.query import Query
from glasslog_reader.searching.relied_authors import rely_on_works
from glasslog_reader.seen_log import SeenLog
from glasslog_reader.sources import Upstream, open_side, open_source
from glasslog_reader.trust_files import load_policy
from glasslog_reader.witnessing.witnessed_log import (
    LaggingWitnessError,
    WitnessedLog,
    limit_to_witnessed,
    locate_witnessed,
    read_witnessed,
)

if TYPE_CHECKING:
    from glasslog.audit import Listener, Report
    from glasslog.claims import Claims, Search
    from glasslog.claims.index.name_search import NameSearch
    from glasslog_reader.auditing.auditor import AuditOptions, Auditor

type Progress = Callable[[], AbstractContextManager[Callable[[str, int, int], None] | None]]
"""A function whose context lasts for one audit, and gives the callback for its stage, leaves done and total."""

WAIT_SECONDS = 30.0
UNINDEXED_MAX = 1 << 15  # entries that every search of an indexed question would have to read
_UNWITNESSED = ("WITNESS-05", "WITNESS-07", "WITNESS-11", "SOURCE-03")  # these do not prevent an audit


class AskedModel(NamedTuple):
    """The model in question: its digests or attestation IDs, and its author, if that is known."""

    digests: Sequence[bytes]
    author: str | None


class LogView(ExitStack):
    """A copy of a log under a trust policy. Each part is opened on first use, and all are closed together.

    ``read_claims`` and ``search`` audit the whole log or, if ``indexed``, use the search index that validators attest.
    ``lookup`` and ``signed``, through which a verdict reads, always use that index.
    The modules of an audit are imported on demand, because a verdict on a model needs none of them.

    Attributes:
        target: The copy's address or folder. A lookup also accepts a ``unix:`` address and a node's configuration.
        policy: The trust policy's file; None without a policy, or with a parsed one, which is not enough for a lookup.
        indexed: Whether ``read_claims`` and ``search`` use the index.
        seconds: How long the last audit took.
    """

    def __init__(
        self,
        target: str,
        policy: Path | Policy | None,
        *,
        indexed: bool = False,
        options: AuditOptions | None = None,
        progress: Progress = nullcontext,
        source: Upstream | None = None,
    ) -> None:
        """``source`` is the same log, if the caller has it open: a process cannot open a replica's folder twice."""
        if indexed and policy is None:
            refuse("VERIFY-02", "--indexed needs --policy, because only the validators' keys can confirm the index")
        super().__init__()
        self.target, self.indexed, self.seconds = target, indexed, 0.0
        self.policy = None if isinstance(policy, Policy) else policy
        self._parsed_policy = policy if isinstance(policy, Policy) else None
        self._options, self._progress = options, progress
        self._source = source
        self._answer: tuple[Lookup, Claims] | None = None  # a further ``read_claims`` can rely on more authors

    @cached_property
    def trusted(self) -> Policy | None:
        """The trust policy, with its witnesses."""
        return self._parsed_policy if self.policy is None else load_policy(self.policy, witnesses=True)

    @cached_property
    def validators(self) -> Policy | None:
        """The trust policy without its witnesses, for checkpoints that this view has checked against them."""
        return None if self.trusted is None else select_validators(self.trusted)

    def follow(self, source: Upstream) -> FollowedPolicy | None:
        """Return the validators for this part of the log: the policy's, or their successors. None without a policy."""
        return None if self.validators is None else follow_source(source, self.validators)

    def _open_source(self) -> Upstream:
        """Return the whole copy, of which nothing is verified. Raises as ``open_source``."""
        if self._source is None:
            self._source = self.enter_context(open_source(self.target, policy=self.trusted))
        return self._source

    @cached_property
    def witnessed(self) -> WitnessedLog:
        """The part that the policy's witnesses cosigned. Raises as ``limit_to_witnessed``."""
        return limit_to_witnessed(self._open_source(), self.trusted)

    def without_policy(self) -> LogView:
        """Return a view of the whole copy that confirms nothing, for building proofs that are verified afterwards."""
        return LogView(self.target, None, source=self._open_source())

    # --- searches through the index ---

    @cached_property
    def lookup(self) -> Lookup:
        """The search of the witnessed part. Raises as ``open_lookup``."""
        lookup = self.open_lookup()
        if self._source is None:
            self._source = lookup.witnessed.published or lookup.source
        return lookup

    @cached_property
    def signed(self) -> Lookup:
        """The search of all that the validators have signed, which can only object to a model (N10)."""
        try:
            lookup = self.lookup
        except LaggingWitnessError:
            return self.unwitnessed
        if not (unread := lookup.witnessed.unread):
            return lookup
        signed = self.open_lookup(at_least=lookup.size + unread, wait=0, needs_witnesses=False)
        if not signed.extends(lookup.size, lookup.root):  # a URL was read again
            fact = f"the served log differs from the one that witnesses cosigned at size {lookup.size}"
            copies = self.target, locate_witnessed(signed.source)
            raise ForkedError("WITNESS-05", fact, copies, proven=True, policy=self.policy)
        return signed

    @cached_property
    def unwitnessed(self) -> Lookup:
        """The search of the whole log, which has not been compared with a witnessed part. It can only object."""
        return self.open_lookup(needs_witnesses=False)

    def open_lookup(
        self,
        *,
        at_least: int = 0,
        wait: float = WAIT_SECONDS,
        genesis_hash: bytes | None = None,
        needs_witnesses: bool = True,
        earlier: Lookup | None = None,
        skipped: set[int] | None = None,
    ) -> Lookup:
        """Open the newest checkpoint for searching.

        Without a trust policy, this trusts the log's checkpoint and index, which suits only a lab's own node. A
        publisher's sponsor is not its own node, so there the policy of the publisher's context applies.

        Args:
            at_least: The size that the checkpoint must have, such as the last submitted entry's index plus one.
            wait: How many seconds to wait for that size.
            genesis_hash: Without a policy: the network's genesis, from whose validators the checkpoint is verified.
            needs_witnesses: False reads beyond the witnessed checkpoint: only to plan a submission or find objections.
            earlier: A lookup of an older checkpoint, which may be closed. What it has read is not downloaded again.
            skipped: Only to plan a withdrawal: read around a node's damaged entries, and add their log indices here.

        Raises:
            OperatingError: LIGHT-nn, the checkpoint does not satisfy the policy; LOOKUP-04, the log stays smaller than
                ``at_least``; LOOKUP-02 or SOURCE-nn, it cannot be read; WITNESS-nn, the witnesses do not confirm it.
        """
        assert self._parsed_policy is None, "only the policy's file lists the validators of earlier epochs"
        policy = self.policy
        if policy is None and genesis_hash is None:
            policy = _find_publishers_policy(self.target)
        with as_operating(), ExitStack() as stack:
            root = None if policy is None else read_trust_root(policy, None, None)
            if root is not None and not needs_witnesses:
                root = root.with_witnesses(None)
            trusted = None if root is None else root.witnesses or root.epochs[0].policy
            opened = open_newest(stack, self.target, self._source, trusted, at_least=at_least, wait=wait)
            opened[0].require_policys_keys(trusted)
            lookup = Lookup(*opened, policy=policy, trust_root=root or genesis_hash, earlier=earlier, skipped=skipped)
            self.enter_context(stack.pop_all())
        return lookup

    def recall(self, model: bytes) -> SeenLog:
        """Return what this machine has seen of the log and of a model. Raises as ``SeenLog``."""
        assert self.policy is not None, "only a confirmed log is remembered"
        return SeenLog(self.signed, self.policy, model)

    # --- questions, which either audit or use the index ---

    def read_claims(
        self,
        at: int | None = None,
        files: Sequence[bytes] = (),
        *,
        trust: Collection[str] = (),
        about: AskedModel | None = None,
    ) -> tuple[Claims, Report]:
        """Return the attestations below log index ``at``, and what was verified. Without the index, call this once.

        ``files`` are the SHA-256 digests of the weights files in question, by which the index finds a model that has no
        content root. ``trust`` has the examiners whom the reader named. In an indexed answer ``about`` one model,
        the authors on whom it does not rely have an allowance (J24). Raises as ``audit`` or as ``lookup``.
        """
        if not self.indexed:
            claims = self.auditor.claims(at)
            return claims, self.audit(claims)
        from glasslog_reader.searching.indexed_claims import open_indexed_claims

        report = self._indexed_report
        if at not in (None, report.size):
            fact = f"the index answers only for the log's present size, {report.size}"
            refuse("LOOKUP-01", fact, "leave out --at or --indexed")
        if about is None:
            return open_indexed_claims(self.lookup, files, trust), report
        lookup, known = self._answer or (self.lookup.limit_to(trust), None)
        before = lookup.relied_on
        lookup.rely_on(trust)
        rely_on_works(lookup, [*about.digests, *files], about.author)
        if known is None or lookup.relied_on != before:
            known = open_indexed_claims(lookup, files)
        self._answer = lookup, known
        return known, report

    def search(self, search: Search | NameSearch, queries: Iterable[Query]) -> Report:
        """Show a search every entry or, if indexed, those that the queries find. Raises as ``read_claims``."""
        if not self.indexed:
            return self.audit(search)
        report, lookup = self._indexed_report, self.lookup
        for epoch in lookup.epochs:
            search.enter_epoch(epoch)
        for entry in lookup.scan(queries):
            search.take_entry(entry.index, entry.author, entry.leaf, lookup.time_of(entry.index))
        return report

    @staticmethod
    def choose_status(report: Report, queries: Collection[Query], *, is_found: bool) -> int:
        """Return a search's exit status. It is 4, for "not found", only if the whole log could be searched."""
        if is_found or report.status != 0:
            return report.status
        envelopes = [query.for_envelopes() for query in queries]
        is_hidden = any(query.may_match_stub(entry) for entry in report.withheld for query in (*queries, *envelopes))
        return 2 if is_hidden else 4

    def list_limits(self) -> list[str]:
        """Return the sentences that say what the indexed answers so far do not cover; none after an audit."""
        if not self.indexed:
            return []
        return [
            self.lookup.basis,
            "The rest of the log was not audited, and the contents of sealed entries cannot be searched.",
            *(f"{sentence[0].upper()}{sentence[1:]}." for sentence in self.lookup.omitted),
            *self.lookup.witnessed.notes,
        ]

    def describe_limits(self) -> dict[str, object]:
        """Return the JSON field of an indexed answer; nothing after an audit."""
        return {"indexed": self.list_limits()} if self.indexed else {}

    @cached_property
    def _indexed_report(self) -> Report:
        from glasslog_reader.searching.indexed_report import describe_checkpoint

        self.lookup.require_index(UNINDEXED_MAX, "leave out --indexed, or use a node or mirror that serves an index")
        return describe_checkpoint(self.lookup)

    # --- audits ---

    @cached_property
    def auditor(self) -> Auditor:
        """The workers and the database of audits. Use it first, because an open store cannot be forked."""
        from glasslog_reader.auditing.auditor import open_auditor

        return self.enter_context(open_auditor(self._options, log=self.target))

    def audit(self, listener: Listener | None = None, against: Sequence[str] = ()) -> Report:
        """Audit the log, and compare it with other copies. ``listener`` must be divisible between workers.

        Raises:
            OperatingError: A copy or the policy cannot be read; as ``open_auditor``.
        """
        from glasslog.audit import FindingKind, Side, audit_against

        validators, auditor, start = self.validators, self.auditor, time.monotonic()
        witnessed, obstacle = self._find_audited_part()
        source = witnessed.source
        if (followed := self.follow(source)) is not None:
            validators = followed.policy
        with ExitStack() as stack:
            on_progress = stack.enter_context(self._progress())

            def show_progress(done: int) -> None:
                if on_progress is not None:
                    on_progress("auditing", done, source.size)

            others = [stack.enter_context(open_side(other)) for other in against]
            report = auditor.audit(source, self.target, validators, listener, show_progress)
            if self.policy is not None:
                report.renewal = format_command("log", "policy", "update", log=self.target, policy=self.policy)
            report.notices += () if followed is None else followed.notices
            report.notices += [note[0].lower() + note[1:-1] for note in witnessed.notes]
            if obstacle is not None:
                fact = f"{obstacle.fact} ({obstacle.code})"
                report.findings.add("AUDIT-16", "witnesses", fact, None, FindingKind.UNCONFIRMED)
                report.policy_confirms, report.advice = False, obstacle.next_step
            if isinstance(obstacle, ForkedError):  # the comparison names who signed both, and keeps the evidence
                others.append(Side(locate_witnessed(source), read_witnessed(source)))
            if validators is not None and others:
                audit_against(report, source, others, validators)
            if report.withheld and others:
                from glasslog.claims.index.notice_check import check_notices

                check_notices(report, others)
        self.seconds = time.monotonic() - start
        return report

    @property
    def audited_part(self) -> WitnessedLog:
        """The part of the copy that ``audit`` reads. Nothing of it is verified yet."""
        return self._find_audited_part()[0]

    def _find_audited_part(self) -> tuple[WitnessedLog, ProtocolError | OperatingError | None]:
        """Return the part that the policy's witnesses cosigned, or else the whole log and why they did not."""
        whole = WitnessedLog(self._open_source())
        try:
            self.witnessed.require_policys_keys(self.trusted)
        except (ProtocolError, OperatingError) as error:
            if isinstance(error, OperatingError) and error.code not in _UNWITNESSED:
                raise
            return whole, error
        return self.witnessed, None


class _LookupOptions(TypedDict, total=False):
    at_least: int
    wait: float
    genesis_hash: bytes | None
    needs_witnesses: bool
    earlier: Lookup | None
    skipped: set[int] | None


@contextmanager
def open_lookup(log: str | Path, policy: Path | None, **options: Unpack[_LookupOptions]) -> Generator[Lookup]:
    """Open a view for a caller that only searches. The options and errors are those of ``LogView.open_lookup``."""
    with LogView(str(log), policy) as view:
        yield view.open_lookup(**options)


def _find_publishers_policy(log: str) -> Path | None:
    """Return the selected context's trust policy, if it is a publisher's context and ``log`` is the sponsor's relay."""
    with suppress(OperatingError):  # without readable contexts nobody acts as a publisher
        if resolve_publisher(log) is not None and (selected := find_selected()) and selected[1].policy is not None:
            return Path(selected[1].policy)
    return None
