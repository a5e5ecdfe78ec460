"""Say what an audit's result means and what to do about it. A fork and a damaged copy need different steps."""

from __future__ import annotations

from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path

from glasslog.audit import Finding, FindingKind, Report, Verdict
from glasslog.ledger.timestamps import format_timestamp
from glasslog.text.plurals import count_of
from glasslog_host.contexts import PolicyUsed
from glasslog_host.shell_commands import format_command
from glasslog_reader.trust_files import load_policy

# These rules are about the leaves alone, so every copy with the same Merkle root breaks them too.
_LEAF_RULES = frozenset(f"AUDIT-{number:02}" for number in (*range(2, 12), 25))
_CERTIFICATE_RULE = "AUDIT-19"
_NEW_FOLDER = "fresh-copy"
_ANY_ADDRESS = "URL"


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """The first line of an audit's text, the sentence that explains it, and the next step, if one is needed."""

    headline: str
    explanation: str
    next_step: str | None


def diagnose(report: Report, policy: PolicyUsed, evidence: Path | None) -> Diagnosis:
    """Return the diagnosis of an audit. ``evidence`` is the folder to which proof of misbehaviour was written."""
    # A fork comes first, because a new download could replace the proof of it.
    if any(comparison.contradicts for comparison in report.comparisons):
        return _diagnose_fork(report, evidence)

    if report.verdict is Verdict.BROKEN:
        diagnosis = _diagnose_broken(report, policy)
    elif report.is_partial and not report.has_unknown_format:
        diagnosis = Diagnosis(_write_headline(report), report.conclusion, _advise_download(report, policy))
    else:
        diagnosis = Diagnosis(_write_headline(report), report.conclusion, report.next_step)
    if evidence is None:
        return diagnosis

    # A member can sign two versions of its own messages without forking the log.
    steps = [f"send the folder {evidence} to the log's members", diagnosis.next_step]
    return replace(diagnosis, next_step=". Then ".join(filter(None, steps)))


def _diagnose_fork(report: Report, evidence: Path | None) -> Diagnosis:
    explanation = f"Validators finalized two versions of {report.origin or 'the log'}. Rely on neither for now."
    if not report.is_split:
        explanation += " This copy has other faults too."
    proof = "Add --evidence-out evidence to save the proof for them"
    if evidence is not None:
        proof = f"Send them the folder {evidence}"
    next_step = f"keep both copies unchanged, and contact every member of the log. {proof}"
    return Diagnosis(f"BROKEN  {report.label}: the log has forked", explanation, next_step)


def _write_headline(report: Report) -> str:
    """Return the first line for a copy that is not broken."""
    if report.verdict is Verdict.INTACT:
        assert report.cosigned is not None, "an intact log has a checkpoint that a quorum signed"
        leaves = count_of(report.published, "leaf", "leaves")
        signers = count_of(len(report.finalized_by), "validator")
        signed = format_timestamp(1000 * report.cosigned)
        word = "INTACT"
        if report.withheld:
            word = f"INTACT EXCEPT FOR {count_of(len(report.withheld), 'WITHHELD ENTRY', 'WITHHELD ENTRIES')}"
        return f"{word}  {report.label}: {leaves} of {report.origin}, signed by {signers} at {signed}"
    if report.is_partial:
        return f"UNDETERMINED: the log could not be read completely  {report.label}"
    if report.has_unexplained_stub:
        return f"UNCONFIRMED: this copy withholds an entry, and too few validators confirm it  {report.label}"
    if report.shows is FindingKind.UNCONFIRMED:
        return f"UNCONFIRMED: the log is complete, but your trust policy does not confirm it  {report.label}"
    if report.policy_confirms:
        return f"UNDETERMINED: a comparison could not rule out a split view  {report.label}"
    return f"UNCONFIRMED: the log is self-consistent, but no trust policy confirms it  {report.label}"


def _diagnose_broken(report: Report, policy: PolicyUsed) -> Diagnosis:
    """Blame validators only for what their signatures prove. Anybody who held the copy can cause any other fault."""
    broken = f"BROKEN  {report.label}"
    findings = [*report.findings.kept, *report.findings.rest.values()]
    faults = [finding for finding in findings if finding.shows is FindingKind.BROKEN]

    tell_members = "keep this copy unchanged, and send it to every member of the log"
    if policy.path is not None and any(_is_signed_fault(fault, report) for fault in faults):
        explanation = "A quorum signed the leaves that break them, so a new download would not help. Do not rely on it."
        return Diagnosis(f"{broken}: the log breaks its own rules", explanation, tell_members)

    if all(fault.rule == "AUDIT-27" for fault in faults):
        return Diagnosis(f"{broken}: a withheld entry is described falsely", report.conclusion, tell_members)

    # Valid certificates are in conflict, or a damaged store has filed one under the wrong view.
    if all(fault.rule == _CERTIFICATE_RULE for fault in faults):
        explanation = "Either its store is damaged, or validators signed conflicting votes. Do not rely on it."
        return Diagnosis(f"{broken}: this copy's certificates do not fit its log", explanation, tell_members)

    next_step = _advise_download(report, policy)
    return Diagnosis(f"{broken}: this copy is damaged or was altered", report.conclusion, next_step)


def _is_signed_fault(fault: Finding, report: Report) -> bool:
    """Return whether a fault is in leaves that hash to the root which a quorum signed."""
    if report.cosigned is None or report.published_root is None:
        return False
    return fault.rule in _LEAF_RULES and fault.leaf is not None and fault.leaf < report.published


def _advise_download(report: Report, policy: PolicyUsed) -> str:
    """Return the step that gets a sound copy. It uses a new folder, because a sync repairs no altered file."""
    config = Path(report.label).parent / "config.toml"
    if Path(f"{report.label}.mark").exists() and config.exists():
        return f"let its node repair this store: {format_command('node', 'check', '--scrub', node=config)}"
    source = _find_source(report, policy)
    command = format_command(
        "log", "mirror", "sync", _name_new_folder(), log=source or _ANY_ADDRESS, policy=policy.path
    )
    if source is None:
        return f"download the log again, with a member's address as {_ANY_ADDRESS}: {command}"
    return f"download the log again: {command}"


def _find_source(report: Report, policy: PolicyUsed) -> str | None:
    """Return where to get the log: a compared copy that is not behind, a validator, or the audited address again."""
    for comparison in report.comparisons:
        is_usable = comparison.second.source is not None and not comparison.undecided and comparison.lag >= 0
        if comparison.first.label == report.label and is_usable:
            return comparison.second.label

    if policy.path is not None and policy.sha256 is not None:  # a pipe cannot be read twice
        for _, address in load_policy(Path(policy.path), witnesses=True).logs:
            if address and address.rstrip("/") != report.label.rstrip("/"):
                return address

    return report.label if "://" in report.label else None


def _name_new_folder() -> str:
    names = (_NEW_FOLDER if number == 1 else f"{_NEW_FOLDER}-{number}" for number in count(1))
    return next(name for name in names if not Path(name).exists())
