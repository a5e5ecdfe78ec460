"""``glasslog.register``: audit a log, and write all its releases, datasets and withdrawals as tables (RG1)."""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from dataclasses import asdict, dataclass
from hashlib import sha256
from pathlib import Path
from typing import Any

from glasslog.audit import Report, Verdict
from glasslog.claims.assessment.answer.doubts import list_doubts
from glasslog.claims.index.attestation_index import Claims
from glasslog.text.sentences import say
from glasslog_api.arguments import OnProgress, StrPath, translate_errors
from glasslog_api.assess_model import find_recency, has_unwitnessed_refusal
from glasslog_api.audit_log import resolve_settings
from glasslog_api.register.author_rows import list_authors
from glasslog_api.register.register_files import (
    EarlierCheckpoint,
    build_database,
    read_earlier,
    replace_database,
    replace_folder,
)
from glasslog_api.register.saved_rows import SavedRows
from glasslog_api.register.tables import CheckpointRow, DatasetRow, ReleaseRow, Row, WithdrawalRow
from glasslog_host.advice import python_interface
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_write, make_private_folder
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_host.files.user_folders import find_cache_folder
from glasslog_reader.auditing.auditor import AuditOptions
from glasslog_reader.auditing.copy_identity import identify_copy
from glasslog_reader.log_view import LogView
from glasslog_reader.sources.entry_reader import read_published


@dataclass(frozen=True, slots=True, kw_only=True)
class RegisterResult:
    """A register that was written.

    Attributes:
        path: The database, or the folder of CSV files.
        origin: The log's name.
        size: The size of the checkpoint that all rows belong to.
        date: When the log reached that size.
        rows: The number of rows in each table.
        notes: What limits the states in it, such as the age of the copy.
        trust_policy: The ``path``, ``source`` and ``sha256`` of the trust policy.
    """

    path: str
    origin: str
    size: int
    date: str
    rows: dict[str, int]
    notes: list[str]
    trust_policy: dict[str, str | None] | None

    def to_dict(self) -> dict[str, Any]:
        """Return the result as ``glasslog log register --json`` prints it."""
        return asdict(self)


@python_interface()
def register(
    path: StrPath,
    *,
    log: StrPath | None = None,
    policy: StrPath | None = None,
    csv: bool = False,
    on_progress: OnProgress | None = None,
) -> RegisterResult:
    """Audit a log, and write its releases, datasets, lineage, withdrawals and authors as a SQLite database.

    An earlier register at ``path`` is replaced only by that of a log which extends its checkpoint. The audit's progress
    is kept in the user's cache folder, so the next call for the same copy reads only the new entries.

    Args:
        path: The database or, with ``csv``, the folder.
        log: A URL, a mirror's folder or a node's data folder. Default: ``GLASSLOG_LOG``, then the context.
        policy: The trust policy's file. Default: ``GLASSLOG_POLICY``, then the context.
        csv: Write a folder with one CSV file for each table.
        on_progress: Called with a stage (``"auditing"``, ``"listing"``), the units done and the total.

    Returns:
        The checkpoint, and the number of rows in each table.

    Raises:
        OperatingError: The log or the trust policy is not named or cannot be read; REGISTER-01 the audit does not find
            the log intact; REGISTER-02 the log does not extend the earlier register; REGISTER-03 something else is at
            ``path``; FILE-08 it cannot be written.

    Example:
        >>> result = glasslog.register("register.db", log="replica", policy="policy")
        >>> result.rows["releases"]
        1
    """
    with translate_errors():
        target, trusted, used = resolve_settings(log, policy)
        if trusted is None:
            fact = "no trust policy is given, and anybody can forge a log that is consistent in itself"
            refuse("REGISTER-01", fact, "give the log's trust policy with --policy")
        destination = Path(path)
        read_earlier(destination, as_csv=csv)  # so that a wrong path costs no audit
        if not destination.absolute().parent.is_dir():
            refuse("FILE-08", f"the folder of {destination} does not exist", "create it first")

        def show_listing(done: int, total: int) -> None:
            if on_progress is not None:
                on_progress("listing", done, total)

        options = AuditOptions(state=_locate_state(target), checks_rules=False)
        with LogView(target, trusted, options=options, progress=lambda: nullcontext(on_progress)) as view:
            # A node's store may have entries that no checkpoint covers yet.
            auditor = view.auditor
            note, _, checkpoint = read_published(view.audited_part.source)
            claims = auditor.claims(checkpoint.size)
            report = view.audit(claims)
            claims = claims.unguarded  # each row's state says whether a withheld entry may change it
            _require_intact(report)
            assert claims.size == report.published == checkpoint.size, "a source has one checkpoint"
            _require_extension(read_earlier(destination, as_csv=csv), claims, report, destination)

            saved = SavedRows(auditor, claims, report)
            saved.update(show_listing)
            doubts = list_doubts(report, find_recency(view, report, None, None), lacks_documentation=False)
            last = _describe_checkpoint(claims, report, note)
            rows = _list_rows(saved, view, report, doubts)
            counts = _write(destination, (row for part in (rows, list_authors(claims), [last]) for row in part), csv)
            notes = [*doubts, *report.withheld_sentences, *view.witnessed.notes, *report.labels.cautions()]

    return RegisterResult(
        path=os.fspath(path),
        origin=last.origin,
        size=last.size,
        date=last.date,
        rows=counts,
        notes=notes,
        trust_policy=used.to_value(),
    )


def _locate_state(target: str) -> Path | None:
    """Return the file for the audit's progress. It is trusted, so it is not kept beside a register that is shared."""
    if (cache := find_cache_folder()) is None:
        return None
    with suppress(OSError, OperatingError):  # without a cache, every call audits the whole log
        make_private_folder(cache / "registers")
        if os.access(cache / "registers", os.W_OK):
            return cache / "registers" / sha256(os.fsencode(identify_copy(target).location)).hexdigest()[:32]
    return None


def _require_intact(report: Report) -> None:
    if report.verdict is Verdict.INTACT:
        return
    fact = f"no register was written. {report.conclusion}"
    if (finding := report.findings.most_severe) is not None and report.verdict is Verdict.BROKEN:
        fact += f" {finding.rule}: {finding.fact}"
    refuse("REGISTER-01", fact.removesuffix("."), report.next_step)


def _require_extension(earlier: EarlierCheckpoint | None, claims: Claims, report: Report, path: Path) -> None:
    """Refuse a log that would erase what the earlier register has, such as a withdrawal."""
    if earlier is None or claims.size_at(earlier.root) == earlier.size:
        return
    if earlier.origin != report.origin:
        refuse("REGISTER-02", f"{path} is the register of another log, {earlier.origin}", "name another path")
    if earlier.size > report.published:
        fact = f"{path} is of size {earlier.size:,}, and this copy of the log has only {report.published:,} leaves"
        refuse("REGISTER-02", fact, "use a newer copy, or name another path")
    refuse("REGISTER-02", f"the log's first {earlier.size:,} leaves are not those of {path}, so it may have forked")


def _describe_checkpoint(claims: Claims, report: Report, note: bytes) -> CheckpointRow:
    date = report.date(claims.size - 1, claims.now)
    return CheckpointRow(
        origin=report.origin or "",
        size=report.published,
        root=(report.published_root or b"").hex(),
        date=date.moment,
        date_basis=date.basis,
        sealed_entries=sum(not is_revealed for _, _, is_revealed in claims.store.seals()),
        unreadable_entries=claims.store.counts().unreadable,
        signed_checkpoint=note.decode(),
    )


def _list_rows(saved: SavedRows, view: LogView, report: Report, doubts: list[str]) -> Iterator[Row]:
    """Yield the saved rows with what depends on this checkpoint and on the present time."""
    for described, time in saved:
        row, *lineage = described.rows
        assert isinstance(row, ReleaseRow | DatasetRow | WithdrawalRow), "an entry's own row comes first"
        date = report.date(row.log_index, time)
        row = row._replace(date=date.moment, date_basis=date.basis)
        if row.state == "not-flagged" and doubts:
            row = row._replace(state="unknown", reason=doubts[0])
        elif row.state == "not-flagged" and has_unwitnessed_refusal(view, described.judged, ()):
            row = row._replace(state="unknown", reason=say("answer.why.unwitnessed"))
        yield row
        yield from lineage


def _write(path: Path, rows: Iterator[Row], as_csv: bool) -> dict[str, int]:
    try:
        if as_csv:
            path.mkdir(exist_ok=True)
        with temporary_folder(path if as_csv else path.absolute().parent) as scratch:
            built = scratch / "register.db"
            counts = build_database(built, rows)
            (replace_folder if as_csv else replace_database)(built, path)
    except OSError as error:
        raise cannot_write(path, error) from error
    except sqlite3.OperationalError as error:
        raise OperatingError("FILE-08", f"cannot write {path}: {error}") from error
    return counts
