"""Submit the result of ``attest_model`` or ``attest_dataset`` to a node or a spool.

Attestations of an author's own work are not sent if they would contradict one another or the log.
"""

from __future__ import annotations

import json
import time
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Any

from glasslog.encoding.statement import Statement, encode_statement, to_json
from glasslog.errors import ProtocolError
from glasslog.gate.rejections_and_waivers import Waive, make_waiver, read_waivers
from glasslog.predicates.base import statement_id
from glasslog.predicates.field_types import STATEMENT
from glasslog_api.attest.attestation_lookup import LookupSources
from glasslog_host.contexts import resolve_node
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.shell_commands import format_command
from glasslog_lab.submission.node_address import find_node

if TYPE_CHECKING:
    from glasslog_lab.client import Receipt
    from glasslog_reader.lineage_rules_precheck import Problem


NOT_SENT = "nothing was sent, because "
_UNKNOWN_AUTHOR = "unknown.invalid"
_QUICK_TYPES = (
    ":model:",
    ":dataset:",
)  # loading the custody rules would take longer than attesting a small model or dataset
_OWN_WORK = ("dataset", "evaluation", "model", "release", "training-run", "training-segment")
_REMEDIES = {
    "parent-mismatch": "correct --parent, or use `glasslog publish`, which derives the initial weights from the base",
    "output-mismatch": "check that the model and the run belong together; `glasslog publish` links them by itself",
    "dangling-reference": "check the reference, and submit what it names first, with --wait",
}
_OWNERS_OBJECTIONS = {
    "licence-forbids": "ask the owner of that model or dataset to allow this use, or train without it",
    "withdrawn-used": "train without that model or dataset, or with one that replaces it",
}


def refuse_contradictions(problems: Sequence[Problem], next_step: str | None = None) -> None:
    """Raise the error PUBLISH-04 if pending attestations would certainly fail a custody rule."""
    if contradictions := [problem for problem in problems if problem.is_contradiction]:
        found = "; ".join(f"{problem.rule}: {problem.fact}" for problem in contradictions[:5])
        next_step = next_step or _advise_on_objection(contradictions)
        raise OperatingError("PUBLISH-04", f"{NOT_SENT}a custody rule would fail. {found}", next_step)


def _advise_on_objection(contradictions: Sequence[Problem]) -> str | None:
    """Return the next step after an owner's terms or withdrawal. The rule's fact names the source only by digest."""
    for problem in contradictions:
        step = _OWNERS_OBJECTIONS.get(problem.rule)
        if step is not None and problem.indices:
            return f"{step}; see log index {problem.indices[-1]}"
        if step is not None:
            return step
    return None


def list_warnings(
    statements: Sequence[Statement], node: str | None, *, refuses: bool = False, waivers: Collection[str] | None = None
) -> list[str]:
    """Run the custody rules on pending attestations, and return a line for each contradiction.

    ``node`` is where they are about to be submitted. If it is None, they are compared with the log of the default
    node, if there is one, and models and datasets are not checked. If the log cannot be read, one line says so, and
    the attestations are still checked against one another.

    With ``refuses``, a contradiction stops them. With ``waivers``, so does one in the author's own work that is not
    waived.

    Raises:
        OperatingError: PUBLISH-04, only if there is a log to compare with.
    """
    types = {str(statement["predicateType"]) for statement in statements}
    if node is None and all(any(quick in uri for quick in _QUICK_TYPES) for uri in types):
        return []
    lines: list[str] = []
    try:
        from glasslog_reader.lineage_rules_precheck import precheck

        try:
            problems, size = _check_against_log(statements, node, lines)
        except (OperatingError, ProtocolError) as error:
            lines.append(f"warning: not checked against the log for contradictions: {error.code} {error.fact}")
            problems, size = None, None
        if problems is None:
            problems = precheck(statements, _UNKNOWN_AUTHOR, None)
    except Exception as error:  # noqa: BLE001 - an advisory check must not stop the submission
        return [f"warning: not checked for contradictions: {type(error).__name__}: {error}"]
    if refuses and size is not None:
        remedies = (_REMEDIES.get(problem.rule) for problem in problems if problem.is_contradiction)
        refuse_contradictions(problems, next(remedies, None))
    if waivers is not None and size is not None:
        _refuse_unwaived(problems, statements, waivers)
    failures = [problem for problem in problems if problem.is_failure and problem.severity.weighs]
    if node is not None:  # a mistyped id or head is only a gap, but a permanent one; files may be submitted together
        failures += [p for p in problems if p.rule == "dangling-reference" and p.fact.endswith("is not in the log")]
    return lines + [_describe(problem, size, statements, node) for problem in failures]


def _refuse_unwaived(problems: Sequence[Problem], statements: Sequence[Statement], waivers: Collection[str]) -> None:
    """Refuse a contradiction in the author's own work. An examiner's result is meant to contradict what it examines."""
    own_work = {at for at, statement in enumerate(statements) if statement["predicateType"] in _list_own_work_types()}
    found = [each for each in problems if each.is_contradiction and own_work.intersection(each.pending)]
    waiver = make_waiver("contradictions", sorted({each.rule for each in found}), [*map(statement_id, statements)])
    if found and waiver not in waivers:
        remedy = _advise_on_objection(found) or _REMEDIES.get(found[0].rule, "correct the attestation")
        refuse_contradictions(found, f"{remedy}; or, to log it as it is, add --waive {waiver}")


def _list_own_work_types() -> set[str]:
    from glasslog.predicates.registry import PREDICATES  # lazy: it imports every predicate

    return {predicate.type_uri() for predicate in PREDICATES if predicate.NAME in _OWN_WORK}


def _check_against_log(
    statements: Sequence[Statement], node: str | None, lines: list[str]
) -> tuple[list[Problem] | None, int | None]:
    """Return the attestations' contradictions and the log's size; None for both if no node identifies the author.

    Warnings that come from no custody rule are added to ``lines``.
    """
    from glasslog_reader.lineage_rules_precheck import precheck

    if resolve_node(node) is None:
        return None, None
    from glasslog_api.attest.publisher_references import open_own_log
    from glasslog_api.attest.withdrawal_targets import list_unmatched

    with open_own_log(node) as (lookup, author):
        lines += (f"warning: {fault.fact}" for fault in list_unmatched(statements, lookup, author, node))
        return precheck(statements, author, lookup), lookup.size


def check_citations(statements: Sequence[Statement], places: LookupSources, waivers: Collection[str] | None) -> None:
    """Check and tell whose attestations the references mean, before they go to a node (PB10, V17).

    Without ``waivers``, as with ``--as-is``, only the references to publishers' attestations are checked.

    Raises:
        OperatingError: ATTEST-05, GATE-09.
    """
    if places.node is None:
        return
    from glasslog_api.attest.cited_sources import check_sources
    from glasslog_api.attest.publisher_references import check_references

    check_references(statements, places.node)
    if waivers is not None:
        for note in check_sources([*map(encode_statement, statements)], places.node, waivers, places.spool):
            places.on_note(note)


def _describe(problem: Problem, size: int | None, statements: Sequence[Statement], node: str | None) -> str:
    cause = f"{problem.rule} ({problem.severity.value}): {problem.fact}"
    if problem.indices:
        cause += f" (see log index {', '.join(map(str, problem.indices[:5]))})"
    if not problem.is_certain:
        cause += ", unless an attestation that was not seen resolves this"
    elif size is not None:
        cause += f", as of log size {size}"
    step = _REMEDIES.get(problem.rule, "correct the attestation")
    if node is not None and problem.pending:
        wrong = sha256(encode_statement(statements[problem.pending[0]])).hexdigest()
        today = time.strftime("%Y-%m-%d", time.gmtime())
        subject = f"attestation={STATEMENT}:{wrong}"
        withdraw = format_command(
            "attest", "withdrawal", target=wrong, subject=subject, reason="error", since=today, node=node
        )
        step += f". It is submitted anyway; to withdraw it: {withdraw}"
    return f"warning: {cause}. Next: {step}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Attestation:
    """An attestation and its submission state.

    Attributes:
        raw_statement: The in-toto statement with digests as bytes, as ``glasslog_lab.client.Client`` takes it.
        receipt: The response of the node or the spool; None if the attestation was not submitted.
        notes: Remarks for the user, such as which files to keep.
    """

    raw_statement: Statement = field(repr=False)
    receipt: Receipt | None = field(default=None, repr=False)
    notes: tuple[str, ...] = field(default=(), repr=False)

    @property
    def statement(self) -> dict[str, Any]:
        """The in-toto statement as JSON values, with digests in hexadecimal."""
        value: dict[str, Any] = json.loads(to_json(self.raw_statement))
        return value

    @property
    def id(self) -> str:
        """The attestation's id, in hexadecimal."""
        with as_operating():
            return sha256(encode_statement(self.raw_statement)).hexdigest()

    @property
    def state(self) -> str:
        """``unsent``, ``spooled``, ``taken`` (stored durably by the node) or ``published``."""
        return "unsent" if self.receipt is None else self.receipt.state

    @property
    def log_index(self) -> int | None:
        """The index of the log entry; None unless the call waited until it was published."""
        return None if self.receipt is None else self.receipt.index(0)

    def to_dict(self) -> dict[str, Any]:
        """Return the result as JSON values."""
        return {
            "id": self.id,
            "statement": self.statement,
            "state": self.state,
            "log_index": self.log_index,
            "submission": None if self.receipt is None else self.receipt.submission,
            "notes": list(self.notes),
        }


@dataclass(frozen=True, slots=True)
class Submitter:
    """The submission options of an API call. In a dry run, or with no node or spool (send queue), nothing is sent."""

    places: LookupSources
    wait: bool
    as_is: bool
    dry_run: bool
    waive: Waive = None

    def check(self, *outputs: Path | None) -> None:
        """Check the destination, and the folders of the files to be written, before any file is read.

        Raises:
            OperatingError: EMIT-02 ``wait`` without a node; CLIENT-03, CLIENT-06 an unusable node address; FILE-08;
                GATE-06 a malformed waiver.
        """
        with as_operating():
            read_waivers(self.waive)
        for path in outputs:
            if path is not None and not path.absolute().parent.is_dir():
                fact = f"cannot write {path}: there is no folder {path.parent}"
                refuse("FILE-08", fact, "create it, or choose another file")
        if self.dry_run:
            return
        if self.places.node is not None:
            find_node(self.places.node, self.places.token_file)
        elif self.wait:
            refuse("EMIT-02", "wait=True needs a node", "pass node=, or leave wait out")

    def submit(self, statement: Statement) -> Receipt | None:
        """Submit the statement and return the receipt; None if there is nowhere to submit it.

        Raises:
            OperatingError: as ``Client.submit``.
        """
        places = self.places
        if self.dry_run or (places.node is None and places.spool is None):
            return None
        from glasslog_lab.client import Client

        waivers = None if self.as_is else read_waivers(self.waive)
        check_citations([statement], places, waivers)
        for warning in list_warnings([statement], places.node, waivers=waivers):
            places.on_note(warning)
        with Client(places.node, token_file=places.token_file, spool=places.spool) as client:
            (receipt,) = client.submit([statement], wait=self.wait, as_is=self.as_is, waive=self.waive)
        return receipt
