"""``glasslog log policy``: show and export a trust policy, and update it to a log's current epoch (Y12)."""

from __future__ import annotations

import re
from dataclasses import replace
from enum import StrEnum
from itertools import pairwise
from pathlib import Path
from time import time
from typing import Annotated, cast

import typer

from glasslog.light.epoch_transitions import advance_policy, warn_of_retired_keys
from glasslog.text.plurals import count_of
from glasslog.trust.policy import BFT_GROUP, Policy, select_validators, write_addresses
from glasslog_api.policy_update import compare_epochs, follow_epochs, review_earlier_epochs
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_document, print_error, print_json, print_line
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import write_atomically
from glasslog_host.files.output_files import write_output
from glasslog_host.shell_commands import format_command
from glasslog_reader.trust_files import load_policy, read_policy_file

_ADDRESS = re.compile(r"https?://[!\"$-~]+")  # excludes #, which starts a comment in a policy


class EarlierEpochs(StrEnum):
    """The earlier epochs that an updated trust policy has."""

    KEEP = "keep"
    ALL = "all"
    NONE = "none"


def update(
    policy: Annotated[Path, typer.Option(help="Your current trust policy.")],
    log: Annotated[
        str, typer.Option(metavar="PATH|URL", help="The log: a node's or mirror's URL, or a mirror's folder.")
    ],
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="Write the new policy here instead of replacing yours.")
    ] = None,
    earlier_epochs: Annotated[
        EarlierEpochs,
        typer.Option(help="Whose old proofs to accept: epochs that you trusted or passed, all of the log's, or none."),
    ] = EarlierEpochs.KEEP,
    json: JsonFlag = False,
) -> None:
    """Update your trust policy to the log's current validators.

    Each epoch transition must be signed by a quorum of validators that you already trust. The new policy keeps the
    earlier epochs, so that their proofs still verify offline, unless one of their keys was reported as compromised.
    """
    trusted = Policy.parse(read_policy_file(policy))
    epochs, ended, unreached = follow_epochs(log, select_validators(trusted))
    caution = warn_of_retired_keys(ended, int(time())) if ended else ""
    steps = [compare_epochs(*pair) for pair in pairwise(epochs)]
    updated = advance_policy(trusted, epochs)
    if earlier_epochs is EarlierEpochs.NONE:
        updated = replace(updated, earlier=())
    adds_all = earlier_epochs is EarlierEpochs.ALL
    updated, left_out = review_earlier_epochs(log, policy, trusted, updated, adds_all=adds_all)
    kept = policy.with_name(f"{policy.name}.epoch-{epochs[0].number}") if steps and output is None else None
    if kept is not None:
        write_output(kept, trusted.format())
    if updated != trusted or output is not None:
        write_output(output or policy, updated.format())
    if json:
        paths = {"policy": str(output or policy), "kept": None if kept is None else str(kept)}
        notes = {"caution": caution or None, "unreached": unreached}
        omitted = [{"epoch": number, "reason": why} for number, why in left_out.items()]
        earlier = {"earlier_epochs": _list_earlier(updated), "left_out": omitted}
        print_json({"epoch": epochs[-1].number or None, "steps": steps, **paths, **notes, **earlier})
        return
    for step in steps:
        print_line(f"epoch {step['epoch']}, from size {step['begins']} on: {_describe_transition(step)}")
    if steps:
        print_line(f"{output or policy}: the policy of epoch {epochs[-1].number}")
    elif updated.earlier != trusted.earlier:
        print_line(f"{output or policy}: the same validators, with {len(updated.earlier)} earlier epochs")
    else:
        print_line(f"{policy} is already the newest policy that can be proved from {log}")
    _print_earlier(updated, left_out)
    if kept is not None:
        print_line(
            f"{kept}: your previous policy, for other tools and for copies of the log in epoch {epochs[0].number}"
        )
    if unreached is not None:
        fact = f"{log} is in epoch {unreached} without an epoch transition proof, as happens after a repair"
        print_line(f"{fact}: compare your policy with what two institutes publish")
    if trusted.has_witnesses:
        print_line("The policy still requires its witnesses. This update did not need their cosignatures.")
    if caution:
        print_line(f"Your policy's epoch ended over a year ago: {caution}")


def _list_earlier(policy: Policy) -> list[dict[str, object]]:
    return [
        {"epoch": epoch.number, "final_size": epoch.final_size, "validators": [each.name for each in epoch.members]}
        for epoch in policy.earlier
    ]


def _print_earlier(policy: Policy, left_out: dict[int, str]) -> None:
    for epoch in policy.earlier:
        names = ", ".join(member.name for member in epoch.members)
        print_line(
            f"Offline proofs up to log size {epoch.final_size} verify by the keys of epoch {epoch.number}: {names}"
        )
    for number, why in left_out.items():
        print_line(f"Epoch {number} is left out, so its proofs need the log: {why}")


def _describe_transition(step: dict[str, object]) -> str:
    words = {"joined": "joined", "left": "left", "renewed": "with new keys"}
    changes = [f"{words[key]} {', '.join(names)}" for key in words if (names := cast("list[str]", step[key]))]
    counts = f"{count_of(cast('int', step['validators']), 'validator')}, a quorum of {step['quorum']}"
    return f"{counts}; {'; '.join(changes) or 'the same validators'}"


def show(policy: Annotated[Path, typer.Option(help="The trust policy's file.")], json: JsonFlag = False) -> None:
    """Show a trust policy's validators, jurisdictions, key fingerprints, witnesses and quorum."""
    trusted = Policy.parse(read_policy_file(policy))
    bft = select_validators(trusted).bft()
    witnesses, demanded = _list_witnesses(trusted), _describe_demand(trusted)
    validators = [
        {
            "name": member.name,
            "jurisdiction": member.jurisdiction,
            "log": cosigner.log.fingerprint,
            "ed25519": cosigner.ed25519.fingerprint,
            "mldsa44": cosigner.mldsa44.fingerprint,
            "vkey": cosigner.log.format(),
            **({"address": address} if address else {}),
        }
        for member, cosigner, (_, address) in zip(bft.members, bft.cosigners, trusted.logs, strict=True)
    ]
    if json:
        value: dict[str, object] = {"origin": bft.origin, "network": bft.network, "quorum": bft.quorum}
        value |= {"validators": validators, "earlier_epochs": _list_earlier(trusted)}
        if witnesses:
            value |= {"witnesses": witnesses, "demanded": demanded}
        print_json(value)
        return
    count, faulty = len(validators), len(validators) - bft.quorum
    print_line(f"Network {bft.network}, log {bft.origin}")
    print_line(f"A checkpoint is accepted when {bft.quorum} of these {count} validators have cosigned it,")
    print_line(f"so up to {faulty} of them may be Byzantine or offline.")
    for validator in validators:
        print_line()
        print_line(f"  {validator['name']} ({validator['jurisdiction']})")
        if "address" in validator:
            print_line(f"    address        {validator['address']}")
        print_line(f"    log signature  {validator['log']}")
        print_line(f"    Ed25519        {validator['ed25519']}")
        print_line(f"    ML-DSA-44      {validator['mldsa44']}")
        print_line(f"    for tools      {validator['vkey']}")
    if trusted.earlier:
        print_line()
        _print_earlier(trusted, {})
    if witnesses:
        print_line()
        print_line(f"The policy also names external witnesses. It requires: {demanded}")
        for name, fingerprint in witnesses.items():
            print_line(f"    {name:<14} {fingerprint}")
        print_line("Readers then accept only what these witnesses cosigned. To check LOG, an address or a copy:")
        print_line(f"    {format_command('log', 'witness', 'check', log='LOG', policy=policy)}")
    print_line()
    print_line("Before you trust this file, compare these fingerprints with those that each validator publishes.")
    print_line('If a tool takes a single log key, give it the "for tools" key of the validator that it reads from.')


def export_policy(
    given: Annotated[Path, typer.Option("--policy", help="The trust policy's file.")],
    validator: Annotated[
        str | None,
        typer.Option(
            metavar="MEMBER",
            help="Keep only this validator's `log` line, as the torchwood tools require.",
        ),
    ] = None,
    address: Annotated[
        list[str] | None, typer.Option(metavar="MEMBER=URL", help="The URL at which a validator serves the log.")
    ] = None,
) -> None:
    """Print a trust policy for other transparency-log tools.

    The output of --validator is only for those tools: glasslog needs the complete policy.
    """
    trusted = Policy.parse(read_policy_file(given))
    names = [member.name for member in select_validators(trusted).bft().members]
    addresses = dict([_read_address(text) for text in address or []])
    for name in (*addresses, *([validator] if validator is not None else [])):
        if name not in names:
            refuse("TRUST-02", f"{given} has no validator {name!r}", f"name one of {', '.join(names)}")
    written = write_addresses(trusted, addresses)
    if validator is not None:  # for tools that require every listed log to sign
        written = replace(written, logs=(written.logs[names.index(validator)],))
    print_document(written.format().decode())


def write_public_address(path: Path | None, url: str) -> None:
    """Write the address of a single operator's log into its trust policy, so that readers need no ``--log``.

    Raises:
        OperatingError: TRUST-02, the URL is invalid, or this is no such policy; as ``load_policy``; FILE-08.
    """
    if not _ADDRESS.fullmatch(url):
        refuse("TRUST-02", f"{url!r} is not an http or https URL", "write it as https://log.acme.example")
    if path is None:
        refuse("TRUST-02", "there is no trust policy to write the address into", "add --policy FILE")
    policy = load_policy(path, witnesses=True)
    operator, *others = select_validators(policy).bft().members
    if others:
        command = format_command("log", "policy", "export", policy=path, address=f"MEMBER={url}")
        fact = f"{path} has an address for each of its {1 + len(others)} validators"
        refuse("TRUST-02", fact, f"leave out --public, and write a policy with this address for one: `{command}`")

    addressed = write_addresses(policy, {operator.name: url})
    if addressed != policy:
        write_atomically(path, addressed.format())
        print_error(f"{path} now has the address {url}. Give it to everybody who verifies your models again.")


def _read_address(text: str) -> tuple[str, str]:
    name, _, url = text.partition("=")
    if not _ADDRESS.fullmatch(url):
        refuse("TRUST-02", f"--address {text!r} is not MEMBER=URL")
    return name, url


def _list_witnesses(policy: Policy) -> dict[str, str]:
    """Return the fingerprints of a policy's external witnesses, by name."""
    validators = select_validators(policy).witnesses
    return {witness.name: witness.key.fingerprint for witness in policy.witnesses if witness not in validators}


def _describe_demand(policy: Policy) -> str:
    """Describe a policy's quorum rule as text, with the validators as a single term."""
    groups = {group.name: group for group in policy.groups}

    def describe(name: str) -> str:
        group = groups.get(name)
        if name == BFT_GROUP:
            return "the validators above"
        if group is None:
            return name
        if group.threshold == 1 and all(member.startswith(f"{name}/") for member in group.members):
            return name  # a single witness with several keys
        members = [describe(member) for member in group.members]
        if group.threshold == len(members):
            return " and ".join(members)
        return f"{group.threshold} of ({', '.join(members)})"

    return describe(policy.quorum)
