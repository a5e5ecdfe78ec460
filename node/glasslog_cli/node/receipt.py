"""``glasslog log receipt``: collect validators' SCITT receipts for an entry, and count the signers."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog.entry import SIGNED_START
from glasslog.errors import ProofError
from glasslog.scitt.transparent import TRANSPARENT_BYTES_MAX, TransparentStatement
from glasslog_cli.node.gathering import Gathering
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_error, print_json, print_line, print_lines
from glasslog_cli.reading.transparent import Trust, describe
from glasslog_host.commands import spell_command
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import RequestError
from glasslog_host.files import read_small, write_whole

_ENTRY = "The file of a Signed Statement, its SHA-256, or a log index."
_FROM = "A validator's address: http://HOST:PORT or unix:PATH."
_OUTPUT = "Write the Signed Statement together with its receipts, as a Transparent Statement."


def command(
    entry: Annotated[str, typer.Argument(metavar="ENTRY", help=_ENTRY)],
    validators: Annotated[list[str], typer.Option("--from", metavar="ADDRESS", help=_FROM)],
    policy: Annotated[Path, typer.Option(help="The trust policy, which lists the validators and the quorum.")],
    keys: Annotated[
        Path | None,
        typer.Option(help="The validators' receipt keys. Default: the file receipt-keys next to the trust policy."),
    ] = None,
    output: Annotated[Path | None, typer.Option("--output", "-o", help=_OUTPUT)] = None,
    wait: Annotated[float, typer.Option(help="Seconds to wait for an entry that is not published yet.")] = 30.0,
    json: JsonFlag = False,
) -> None:
    """Collect SCITT receipts for an entry, and count the distinct validators that signed them.

    Only keys that you already have are trusted; none is fetched from a validator. `glasslog verify` checks the output
    file offline.
    """
    trust = Trust.load(policy, keys)
    leaf = _read_statement(Path(entry)) if Path(entry).is_file() else None
    gathering = Gathering(validators, trust.keys, seconds=wait)
    entry_id = entry if leaf is None else TransparentStatement(leaf, ()).id.hex()
    refusal: ProofError | None = None
    for candidate in gathering.find(entry_id, leaf):
        receipts = gathering.collect(candidate.index, candidate.size)
        try:
            signers = trust.count(receipts, candidate.leaf)
            break
        except ProofError as error:
            refusal = refusal or error  # report the best supported candidate's error
    else:
        _report_failures(gathering)
        assert refusal is not None, "find() raises if there is no candidate"
        raise RequestError(refusal.code, refusal.fact, "name more validators: --node ADDRESS", status=0)
    if output is not None:
        if not candidate.leaf.startswith(SIGNED_START):
            fact = f"entry {candidate.index} is not a Signed Statement, so it cannot carry receipts"
            step = spell_command("log", "prove", candidate.index, "-o", output, node=validators[0])
            raise RequestError("RECEIPT-10", fact, f"get its bundle, which proves more: {step}", status=0)
        write_whole(output, TransparentStatement(candidate.leaf, receipts).encode())
    value, lines = describe(candidate.leaf, signers, trust.bft)
    used = describe_policy(policy)
    if json:
        print_json({**value, "output": None if output is None else str(output), "trust_policy": used.to_value()})
        return
    print_lines([*lines, used.line])
    _report_failures(gathering)
    if output is not None:
        step = spell_command("verify", output, policy=policy, keys=keys)
        print_line(f"{output}: {len(receipts)} receipts. Next: {step}")


def _read_statement(path: Path) -> bytes:
    return TransparentStatement.parse(read_small(path, TRANSPARENT_BYTES_MAX)).leaf


def _report_failures(gathering: Gathering) -> None:
    for address, error in gathering.failures.items():
        print_error(f"{address} gave no receipt: {error.code} {error.fact}")
