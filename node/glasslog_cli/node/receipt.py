"""``glasslog receipt``: gathers validators' receipts of one entry, and counts whose they are."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog.entry import SIGNED_START
from glasslog.errors import ProofError
from glasslog.scitt.transparent import TRANSPARENT_BYTES_MAX, TransparentStatement
from glasslog_cli.node.gathering import Gathering
from glasslog_cli.output import print_error, print_json, print_line
from glasslog_cli.reading.transparent import Trust, describe
from glasslog_host.commands import spell_command
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import RequestError
from glasslog_host.files import read_small, write_whole

_ENTRY = "The file of a Signed Statement, its SHA-256, or a log index."
_FROM = "A validator's address, http://… or unix:/path; once for each."
_OUTPUT = "Write the statement with the receipts in it: a Transparent Statement."


def command(
    entry: Annotated[str, typer.Argument(metavar="ENTRY", help=_ENTRY)],
    validators: Annotated[list[str], typer.Option("--from", metavar="ADDRESS", help=_FROM)],
    policy: Annotated[Path, typer.Option(help="The policy: who the validators are, and how many suffice.")],
    keys: Annotated[Path | None, typer.Option(help="Whose receipts are whose: receipt-keys beside the policy.")] = None,
    output: Annotated[Path | None, typer.Option("--output", "-o", help=_OUTPUT)] = None,
    wait: Annotated[float, typer.Option(help="Seconds to wait for an entry that is not published yet.")] = 30.0,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Gather receipts of one entry from validators, and count the distinct ones by keys that you hold already.

    No key is taken from an address. `glasslog verify` checks the file that -o writes, offline.
    """
    trust = Trust.load(policy, keys)
    leaf = _read_statement(Path(entry)) if Path(entry).is_file() else None
    gathering = Gathering(validators, trust.keys, seconds=wait)
    wanted = entry if leaf is None else TransparentStatement(leaf, ()).id.hex()
    refusal: ProofError | None = None
    for candidate in gathering.find(wanted, leaf):
        receipts = gathering.collect(candidate.index, candidate.size)
        try:
            signers = trust.count(receipts, candidate.leaf)
            break
        except ProofError as error:
            refusal = refusal or error  # of what most of them say
    else:
        _report_silent(gathering)
        assert refusal is not None, "there is a candidate, or it would have been said"
        raise RequestError(refusal.code, refusal.fact, "name more validators: --from ADDRESS", status=0)
    if output is not None:
        if not candidate.leaf.startswith(SIGNED_START):
            fact = f"leaf {candidate.index} is no Signed Statement that could carry receipts"
            step = spell_command("prove", candidate.index, "-o", output, url=validators[0])
            raise RequestError("RECEIPT-10", fact, f"get its bundle, which proves more: {step}", status=0)
        write_whole(output, TransparentStatement(candidate.leaf, receipts).encode())
    value, lines = describe(candidate.leaf, signers, trust.bft)
    used = describe_policy(policy)
    if json:
        print_json({**value, "output": None if output is None else str(output), "trust_policy": used.to_value()})
        return
    for line in [*lines, used.line]:
        print_line(line)
    _report_silent(gathering)
    if output is not None:
        step = spell_command("verify", output, policy=policy, keys=keys)
        print_line(f"{output}: {len(receipts)} receipts. Next: {step}")


def _read_statement(path: Path) -> bytes:
    return TransparentStatement.parse(read_small(path, TRANSPARENT_BYTES_MAX)).leaf


def _report_silent(gathering: Gathering) -> None:
    for address, error in gathering.silent.items():
        print_error(f"{address} gave no receipt: {error.code} {error.fact}")
