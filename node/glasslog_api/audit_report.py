"""Create an audit report from a copy of the log, or reproduce one from its bundle."""

from __future__ import annotations

import time
from collections.abc import Generator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path
from tempfile import TemporaryDirectory

from glasslog.audit import Report, Verdict, audit, audit_against
from glasslog.audit.report import Software
from glasslog.bundle.verifier import read_policy
from glasslog.claims import Claims
from glasslog.crypto.signed_note import NOTE_BYTES_MAX, Note
from glasslog.errors import ProtocolError
from glasslog.ledger.timestamps import format_timestamp
from glasslog.report import ReportDocument, ReportInputs
from glasslog.trust.policy import Policy
from glasslog.trust.witness_protocol import check_witnesses, drop_witness_lines
from glasslog_api.fork_detection import require_distinct
from glasslog_api.logged_model import find_model
from glasslog_api.model_argument_resolution import identify_weights
from glasslog_host.contexts import PolicyUsed
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_write, read_small
from glasslog_host.files.output_files import check_output
from glasslog_host.on_demand_node import is_own_current_store
from glasslog_reader.auditing.auditor import measure_software
from glasslog_reader.log_view import LogView
from glasslog_reader.reporting.report_bundle import (
    COPIES_MAX,
    LIST_MAX,
    REPLY_BYTES_MAX,
    TEXT_MAX,
    PublishedLog,
    ReportBundle,
    add_report,
    copy_bundle,
    examine,
    name_copies,
    open_bundle,
    write_bundle,
)
from glasslog_reader.reporting.signature import ExaminerKeys
from glasslog_reader.sources import open_side
from glasslog_reader.trust_files import about_file, read_policy_file
from glasslog_reader.trusted_examiners import read_trust

_EXAMINERS_MAX = 16


def make_order(  # noqa: PLR0913 - one argument for each option of the command
    policy: Path,
    policy_source: str,
    question: str,
    scope: str,
    examiners: Sequence[str],
    reply: Path | None,
    keys: ExaminerKeys | None,
    *,
    trust: Sequence[str] = (),
    max_age: int | None = None,
) -> ReportInputs:
    """Validate the examiner's inputs, and return them as the request for a report."""
    texts = (policy_source, question, scope, *examiners)
    if max(map(len, texts)) > TEXT_MAX:
        refuse("REPORT-01", f"a text argument has more than {TEXT_MAX} characters")
    if len(examiners) > _EXAMINERS_MAX:
        refuse("REPORT-01", f"more than {_EXAMINERS_MAX} examiners", "name their organisation")
    if len(trust) > LIST_MAX:
        refuse("REPORT-01", f"--trust is given more than {LIST_MAX} times", "leave some out")
    reply_bytes = None if reply is None else read_small(reply, REPLY_BYTES_MAX)
    try:
        "".join(texts).encode()
        (reply_bytes or b"").decode()
    except UnicodeError as error:
        what = "an argument" if isinstance(error, UnicodeEncodeError) else reply
        step = "save it as plain text in UTF-8, and send other documents alongside the report"
        raise OperatingError("REPORT-01", f"{what} is not a UTF-8 text", step) from error
    data = read_policy_file(policy)
    with about_file(policy):
        read_policy(data, witnesses=True)
    return ReportInputs(
        question=question,
        scope=scope or "the whole log at this size; nothing outside it",
        policy=data,
        policy_source=policy_source,
        model=None,
        examiners=tuple(examiners),
        keys=() if keys is None else keys.public,
        finished=format_timestamp(int(1000 * time.time())),
        software=measure_software(),
        reply=reply_bytes,
        trust=read_trust(trust),
        max_age=max_age,
    )


class _ModelRequest:
    """The request for a report, whose model is looked up during the report's own audit."""

    def __init__(self, order: ReportInputs, model: str | None, publisher: str | None, target: str) -> None:
        self._weights, self._target = None if model is None else identify_weights(model), target
        self.order = (
            order if self._weights is None else replace(order, model=self._weights.digests[0], publisher=publisher)
        )

    def complete(self, claims: Claims, report: Report) -> ReportInputs:
        """Set the root under which the log has the model. If that is a part of a release, the scope says so."""
        weights, scope = self._weights, self.order.scope
        if weights is None or (len(weights.digests) == 1 and weights.no_root is None and not weights.files):
            return self.order
        found = find_model(claims, report, weights, self.order.publisher, self._target)
        if found.listed is not None:
            scope = " ".join([f"{scope.removesuffix('.')}.", *found.listed.describe()]).removesuffix(".")
        if len(scope) > TEXT_MAX:
            refuse("REPORT-01", f"with the note on the model's files, the scope has more than {TEXT_MAX} characters")
        self.order = replace(self.order, model=found.root, publisher=found.publisher, scope=scope)
        return self.order


def choose_copy(target: str, against: Sequence[str], order: ReportInputs) -> tuple[str, list[str]]:
    """Return the longest complete copy of the log, and the others to compare it with (G10).

    ``target`` stays the examined copy if it was altered or the copies disagree, so that the report says so.
    """
    require_distinct([target, *against])
    if len(against) > COPIES_MAX:
        refuse("REPORT-01", f"more than {COPIES_MAX} copies to compare with", "leave some out")
    policy = read_policy(order.policy, witnesses=True)
    sizes = dict[str, int]()
    for other in against:
        # A checkpoint's file, or a copy without the required cosignatures, can only be compared.
        with suppress(OperatingError, ProtocolError), _open_published(other, policy) as log:
            sizes[other] = log.size
    if not sizes:
        return target, list(against)

    with _open_published(target, policy) as own, ExitStack() as stack:
        validators = own.follow(order).policy
        report = audit(own, validators)
        complete_size = 0 if report.is_partial else own.size
        sides = [stack.enter_context(open_side(other)) for other in against]
        audit_against(report, own, name_copies([(side.note, side.source) for side in sides]), validators)
    if report.verdict is Verdict.BROKEN:
        return target, list(against)
    for other in sorted(sizes, key=lambda other: -sizes[other]):
        # If a longer copy cannot be read, the report says how much of the log it did not examine.
        with suppress(OperatingError, ProtocolError), _open_published(other, policy) as log:
            if log.size <= complete_size:
                continue
            other_report = audit(log, log.follow(order).policy)
            if other_report.verdict is Verdict.INTACT:
                return other, [target if each == other else each for each in against]
    return target, list(against)


@contextmanager
def _open_published(target: str, policy: Policy) -> Generator[PublishedLog]:
    with LogView(target, policy) as view:
        yield PublishedLog(view.witnessed.source)


def create_report(
    target: str,
    order: ReportInputs,
    bundle: Path | None,
    against: Sequence[str],
    model: str | None,
    publisher: str | None,
) -> ReportDocument:
    """Audit the log at ``target`` and return the report, also writing a report bundle if a path is given.

    ``target`` and ``against`` are the result of ``choose_copy``.
    """
    request = _ModelRequest(order, model, publisher, target)
    with ExitStack() as stack:
        limited = stack.enter_context(LogView(target, read_policy(order.policy, witnesses=True))).witnessed
        source, cosignatures = limited.source, None if limited.witnessed is None else limited.witnessed.cosignatures
        if limited.witnessed is not None:
            request.order = replace(request.order, witnessed_at=limited.witnessed.time)
        if model is not None and is_own_current_store(target) and not limited.unread:
            request.order = replace(request.order, is_own_store=True)
        sides = [stack.enter_context(open_side(other)) for other in against]
        for other, side in zip(against, sides, strict=True):
            if side.note is not None and len(side.note) > NOTE_BYTES_MAX:
                fact = f"{other} is not a signed checkpoint: it has more than {NOTE_BYTES_MAX} bytes"
                refuse("REPORT-01", fact, "give a copy of the log, a checkpoint or a proof bundle")
        others = name_copies([(side.note, side.source) for side in sides])
        if bundle is None:
            return examine(PublishedLog(source), order, others, request.complete)
        check_output(bundle)
        try:
            # Examine a bundle, not the log, so that recipients get exactly the data that was examined.
            # It is a draft, because its manifest must name the model's root, which is known only after the audit.
            draft = Path(stack.enter_context(TemporaryDirectory(dir=bundle.parent, prefix=".")), bundle.name)
            with draft.open("w+b") as file:
                write_bundle(file, order, source, others, cosignatures)
            with open_bundle(draft) as opened:
                document = examine(opened.log, order, opened.others, request.complete)
            with bundle.open("w+b") as file:
                copy_bundle(draft, file, request.order, others)
                add_report(file, document.to_json())
        except OSError as error:
            raise cannot_write(bundle, error) from error
    return document


@dataclass(frozen=True, slots=True)
class OriginalReport:
    """The software that made a bundled report, and the fields that differ when reproduced (None: no report).

    ``unwitnessed`` says why the bundle does not satisfy the witnesses that its trust policy requires.
    """

    maker: Software
    differing: tuple[str, ...] | None
    unwitnessed: str | None = None
    concludes_otherwise: bool = False


def reproduce_report(path: Path) -> tuple[ReportDocument, OriginalReport, PolicyUsed]:
    """Recreate the report in a bundle; return it, its differences from the original, and the trust policy."""
    with open_bundle(path) as opened:
        witnessed_at, unwitnessed = _check_witnessed(opened)
        order = replace(opened.order, software=measure_software(), witnessed_at=witnessed_at)
        document = examine(opened.log, order, opened.others)
        differing = None if opened.report is None else document.differing(opened.report)
        used = PolicyUsed(str(path), "the report bundle", sha256(opened.order.policy).hexdigest())
        is_revised = opened.report is not None and document.concludes_otherwise(opened.report)
        return document, OriginalReport(opened.order.software, differing, unwitnessed, is_revised), used


def _check_witnessed(opened: ReportBundle) -> tuple[int | None, str | None]:
    """Return when the witnesses of a bundle's trust policy cosigned, or else why they are not satisfied."""
    policy, checkpoint = read_policy(opened.order.policy, witnesses=True), opened.log.checkpoint()
    if not policy.has_witnesses:
        return None, None
    if checkpoint is None or opened.cosignatures is None:
        return None, "the bundle has none of their cosignatures"
    try:
        signed = drop_witness_lines(Note.parse(checkpoint), policy).format()
        witnessed = check_witnesses(Note.parse(signed + opened.cosignatures), policy)
    except ProtocolError as error:
        return None, error.fact
    return witnessed.time, None
