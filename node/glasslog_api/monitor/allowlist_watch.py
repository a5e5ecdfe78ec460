"""Compare an allowlist's inventory with the one that was reported last, and alert on what changed (MN12)."""

from __future__ import annotations

import json
import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from glasslog.claims.verdict.objections import Code
from glasslog.light.epoch_transitions import Head
from glasslog_api.monitor.outbox import Alert
from glasslog_api.verify.inventory import InventoryRow, Verdict, list_inventory, read_request
from glasslog_api.verify.request import LogCopy, Request
from glasslog_api.verify.rules.log_verdict import open_log
from glasslog_api.verify.rules.rule_conditions import TOO_FEW_PINS
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.shell_commands import format_command

_NAMED = 5  # models in an alert about several


@dataclass(frozen=True, slots=True)
class Reported:
    """What a monitor has reported of an allowlist. It is saved as JSON, in one transaction with the alerts.

    Attributes:
        verdicts: The verdict, address and title by each row's key. Only a first verdict can be undetermined.
        serial: How many inventories were compared, so that a change that happens again gets another alert ID.
        size: The log's size in the last inventory.
        basis: Everything else that the last inventory depended on.
        retry_after: If that left verdicts open, the time of its checkpoint. Any other checkpoint may settle them.
        problem: Why it left them open, unless the checkpoint's age was the only cause.
    """

    verdicts: dict[str, list[str]] = field(default_factory=dict[str, list[str]])
    serial: int = 0
    size: int = 0
    basis: str = ""
    retry_after: int | None = None
    problem: str = ""

    @classmethod
    def decode(cls, text: str) -> Reported:
        """Return the saved state, or that of a first run for empty text."""
        return cls(**json.loads(text or "{}"))

    def encode(self) -> str:
        """Return the text to save."""
        return json.dumps(asdict(self))


class AllowlistWatch:
    """An allowlist that may be edited while it is watched. ``problem`` says why the file cannot be used as it is now.

    Raises:
        OperatingError: as ``read_request``.
    """

    def __init__(self, path: Path, log: str | None, policy: Path | None, trust: Sequence[str] = ()) -> None:
        self.path, self._log, self._policy, self._trust = path, log, policy, trust
        self.request: Request = read_request(path, log, policy, trust)
        self.problem = ""

    @property
    def max_age(self) -> float:
        """The age of a checkpoint in seconds, beyond which the allowlist allows nothing."""
        return min((demands.max_age or math.inf for demands in self.request.alternatives), default=math.inf)

    def reload(self) -> None:
        """Read the file again. What cannot be used keeps its last value, so that withdrawals are still reported."""
        try:
            edited = read_request(self.path, self._log, self._policy, self._trust)
        except OperatingError as error:
            self.problem = f"{error.code} {error.fact}. Next: {error.next_step}"
            return
        is_moved = (edited.copies.named, edited.policy) != (self.request.copies.named, self.request.policy)
        self.problem = "it now names another log or trust policy. Next: restart the monitor" if is_moved else ""
        self.request = replace(edited, copies=self.request.copies, policy=self.request.policy)

    def compare(self, before: Reported, head: Head, unread: int, software: str) -> tuple[list[Alert], Reported]:
        """Return the alerts and the new state. If nothing that a verdict depends on has changed, the log is not read.

        ``head`` is the newest checkpoint of the allowlist's log, and ``unread`` counts the unwitnessed leaves after it.

        Raises:
            OperatingError: LIGHT-05, the copy has shrunk; as ``list_inventory``.
        """
        request, size = self.request, head.checkpoint.size
        assert request.allowlist is not None, "the request is an allowlist's"
        basis = f"{size} {unread} {request.allowlist.sha256} {describe_policy(request.policy).sha256} {software}"
        basis = " ".join([basis, *self._trust])
        if basis == before.basis and before.retry_after in (None, head.time):
            return [], before
        assert request.copies.named is not None, "the request names a copy"
        # A copy that has shrunk is reported below, in the monitor's own terms.
        with open_log(replace(request, log=LogCopy(request.copies.named))) as log:
            if (found := log.witnessed.size) < (seen := max(size, before.size)):
                fact = f"{request.copies.named} has only {found:,} leaves, but {seen:,} were seen before"
                refuse("LIGHT-05", fact, "check that the copy is updated")
            rows = list_inventory(log)
        unsettled = [row for row in rows if not row.is_settled]
        verdicts = {row.key: [_remember(row, before), row.model, row.title] for row in rows}
        after = Reported(
            verdicts={key: value for key, value in verdicts.items() if value[0]},
            serial=before.serial + 1,
            size=found,
            basis=basis,
            retry_after=head.time if unsettled else None,
            problem=_describe_unsettled(unsettled),
        )
        return list(_Changes(self.path, before, after).describe(rows)), after


def _remember(row: InventoryRow, before: Reported) -> str:
    """Return the verdict to save; empty for none. An open verdict, as from a stale copy, changes nothing."""
    if row.is_settled:
        return Verdict.ALLOWED if row.verdict is Verdict.ALLOWED else Verdict.REFUSED
    if row.key in before.verdicts:
        return before.verdicts[row.key][0]
    return "" if before.serial else Verdict.UNDETERMINED


def _describe_unsettled(rows: Sequence[InventoryRow]) -> str:
    """Say which models have no verdict. The alert about a stale copy already covers all of its models."""
    if not (rows := [row for row in rows if row.codes != [Code.STALE_CHECKPOINT]]):
        return ""
    reason = rows[0].reasons[0]
    return f"there is no verdict on {_name(rows)}: {reason.fact} ({reason.code}). Next: {reason.next_step}"


def _name(rows: Sequence[InventoryRow]) -> str:
    more = f" and {len(rows) - _NAMED:,} more" if rows[_NAMED:] else ""
    return ", ".join(row.title for row in rows[:_NAMED]) + more


@dataclass(frozen=True, slots=True)
class _Changes:
    """The difference between two inventories of the allowlist in ``path``."""

    path: Path
    before: Reported
    after: Reported

    def describe(self, rows: Sequence[InventoryRow]) -> Iterator[Alert]:
        """Yield an alert for each change in log order, and one for each verdict among the models of the first run."""
        initial = defaultdict[str, list[InventoryRow]](list)
        for row in reversed([row for row in rows if row.is_settled]):
            verdict, earlier = self.after.verdicts[row.key][0], self.before.verdicts.get(row.key, [""])[0]
            if not self.before.serial or earlier == Verdict.UNDETERMINED:
                initial[verdict].append(row)
            elif verdict != earlier and (earlier or row.codes != [TOO_FEW_PINS]):  # a first pin of two is no news
                yield self._describe_row(verdict, row)
        for verdict, found in sorted(initial.items()):
            yield self._describe_row(verdict, found[0]) if len(found) == 1 else self._summarize(verdict, found[::-1])
        for key, (earlier, model, title) in self.before.verdicts.items():
            if key not in self.after.verdicts and earlier != Verdict.REFUSED:
                text = f"{self.path} refuses {title}: no rule names its authors any more."
                details = {"model": model, "verdict": Verdict.REFUSED.value, "rule": None, "reasons": ["no-rule"]}
                yield Alert(Verdict.REFUSED.value, self._identify(key), text, details=details)

    def _identify(self, key: str) -> tuple[int | str, ...]:
        return key, self.after.serial, self.after.basis

    def _describe_row(self, verdict: str, row: InventoryRow) -> Alert:
        if row.rule is not None:
            text = f"{self.path} allows {row.title} by {row.rule.rule_title}. Its authors: {', '.join(row.authors)}."
        else:
            verb = "refuses" if row.verdict is Verdict.REFUSED else "may refuse"
            text = f"{self.path} {verb} {row.title}: {'; '.join(reason.fact for reason in row.reasons)}."
        return Alert(str(verdict), self._identify(row.key), text, details=row.to_value())

    def _summarize(self, verdict: str, rows: Sequence[InventoryRow]) -> Alert:
        verb = "allows" if verdict == Verdict.ALLOWED else "does not allow"
        command = format_command("log", "list", allowlist=self.path)
        text = f"So far, {self.path} {verb} {len(rows):,} models: {_name(rows)}. `{command}` lists them."
        details = {"count": len(rows), "models": [row.model for row in rows[:_NAMED]]}
        return Alert(str(verdict), self._identify(""), text, details=details)
