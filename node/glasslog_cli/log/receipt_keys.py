"""``glasslog log policy receipt-keys``: collect the receipt keys that validators declared in a log."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog.audit import Listener, Verdict
from glasslog.audit.listeners import AuditedBlock
from glasslog.encoding.statement import Statement
from glasslog.errors import WITHHELD_CODE
from glasslog.scitt.receipt_keys import TYPES, format_keyring, read_attestation, read_receipt_keys
from glasslog.trust.policy import Policy, select_validators
from glasslog_cli.options import JsonFlag, LogOption
from glasslog_cli.output import print_error, print_json, print_line, print_text
from glasslog_host.errors import OperatingError, RequestError
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command
from glasslog_reader.trust_files import read_policy_file


def collect_receipt_keys(
    log: LogOption,
    policy: Annotated[Path, typer.Option(help="The trust policy.")],
    output: Annotated[Path | None, typer.Option("--output", "-o", help="Write the keys to this file.")] = None,
    json: JsonFlag = False,
) -> None:
    """Collect the receipt keys that validators declared in a log. This audits the whole log.

    The result is a keys file for `glasslog log receipt` and `glasslog verify`.
    """
    from glasslog_cli.audit.command import show_audit_progress
    from glasslog_reader.log_view import LogView

    declared = ReceiptKeyListener()
    with LogView(log, policy, progress=show_audit_progress) as view:
        report = view.audit(declared)
    if report.verdict is not Verdict.INTACT:
        fact = f"{log} failed the audit against {policy}, so its keys may be forged or incomplete"
        raise RequestError("KEY-12", fact, format_command("audit", log=log, policy=policy), status=0)
    for entry in report.withheld:
        if entry.may_have_type(TYPES):  # it may report a key as stolen
            raise OperatingError(WITHHELD_CODE, entry.obstacle)
    bft = select_validators(Policy.parse(read_policy_file(policy))).bft()
    names = [member.name for member in bft.members]
    keys = {
        name: own_keys
        for name, own_keys in read_receipt_keys(declared.attestations, bft.origin).items()
        if name in names
    }
    if not keys:
        raise OperatingError("KEY-11", f"no validator of {policy} declared a receipt key in {log}")
    text = format_keyring(keys)
    if output is not None:
        write_output(output, text)
    missing = [name for name in names if name not in keys]
    if json:
        print_json(
            {"keys": {name: [key.kid.hex() for key in own_keys] for name, own_keys in keys.items()}, "without": missing}
        )
        return
    if output is None:
        print_text(text.decode())
    else:
        print_line(f"{output}: the keys of {len(keys)} of {len(names)} validators")
    if missing:
        print_error(f"these validators have declared no receipt key: {', '.join(missing)}")


class ReceiptKeyListener(Listener):
    """An audit listener that collects the attestations about receipt keys."""

    def __init__(self) -> None:
        self.attestations: list[tuple[str, Statement]] = []

    def take_block(self, block: AuditedBlock) -> None:
        """Collect the receipt-key attestations of a block."""
        if any(kind.encode() in entry for entry in block.entries for kind in TYPES):
            found = map(read_attestation, block.entries)
            self.attestations += [
                attestation
                for attestation in found
                if attestation is not None and attestation[1]["predicateType"] in TYPES
            ]

    def part(self) -> ReceiptKeyListener:
        """Return an empty listener for another range of the log."""
        return ReceiptKeyListener()

    def join(self, part: ReceiptKeyListener) -> None:
        """Append the attestations that another listener collected from the next range of the log."""
        self.attestations += part.attestations
