"""Secrecy from the command line: seal, open, disclose, erase, escrow, the clock (specs/secrecy.md)."""

from __future__ import annotations

import json as json_text
import time
from datetime import UTC, datetime
from hashlib import sha256
from pathlib import Path
from typing import Annotated

import typer

from glasslog.bundle.disclosure import check_openings, disclosure_statement
from glasslog.bundle.form import BUNDLE_BYTES_MAX, Bundle
from glasslog.bundle.verifying import read_policy
from glasslog.entry import SealedEntry, decode_leaf, read_prefix
from glasslog.policy import POLICY_BYTES_MAX
from glasslog.sealing import bars
from glasslog.sealing.envelope import ENVELOPE_BYTES_MAX, Reader, ReaderKey
from glasslog.sealing.openings import encode_openings
from glasslog.sealing.sealed import SEALED_ITEM, FieldOpening, StatementOpening, open_field
from glasslog.statement import JSON_BYTES_MAX, Statement, decode_statement, encode_statement, from_json, to_json
from glasslog_cli.lab.emit import AsIs, Destination, Waivers, check_items, emit, with_destination
from glasslog_host.commands import spell_command
from glasslog_host.contexts import describe_policy
from glasslog_host.errors import OperatingError, as_operating
from glasslog_host.files import make_private_folder, read_small, write_private
from glasslog_host.showing import show_entry
from glasslog_host.texts import in_utf8, plain_lines
from glasslog_lab.node_address import spell_for_node
from glasslog_lab.sealing.envelopes import disclose as make_disclosure
from glasslog_lab.sealing.envelopes import join_secret, new_reader_key, open_disclosure, open_share, split_secret
from glasslog_lab.sealing.seal_clock import PERIOD_SECONDS, queue_item, tick
from glasslog_lab.sealing.vault import Vault, read_private

VAULT_HELP = "The vault's folder."
_VAULT_LABEL = "vault"
_KEY_BYTES_MAX = 65_536
EntryId = Annotated[str, typer.Argument(metavar="ID", help="What `seal` printed.")]
BundlePath = Annotated[Path, typer.Option(help="The entry's bundle: glasslog prove.")]
VaultPath = Annotated[Path, typer.Option(help=VAULT_HELP)]
Output = Annotated[Path, typer.Option("--output", "-o", help="Where to write it.")]
Json = Annotated[bool, typer.Option("--json", help="Print one JSON object.")]


def new_vault(vault: Annotated[Path, typer.Argument(help="A folder that is not there yet.")]) -> None:
    """Make an empty vault."""
    Vault.create(vault)
    step = spell_command("escrow", "split", "--help")
    typer.echo(f"{vault}: an empty vault. Next: share its key among custodians, so that it is not lost: {step}")


def list_vault(vault: Annotated[Path, typer.Argument(help=VAULT_HELP)]) -> None:
    """List what a vault can open, and what was erased."""
    opened = Vault.open(vault)
    for name in opened.names():
        typer.echo(f"{name} {opened.read(name).form}")
    for name, at in opened.erased().items():
        typer.echo(f"{name} erased {at}")


@as_operating()
def seal(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    statement: Annotated[Path, typer.Argument(help="One in-toto statement, JSON.")],
    vault: VaultPath,
    output: Annotated[Path | None, typer.Option("--output", "-o", help="The item for the node: FILE.sealed.")] = None,
    whole: Annotated[bool, typer.Option("--whole", help="To be opened whole or not at all.")] = False,
    queue: Annotated[bool, typer.Option("--queue", help="Leave it to seal-clock: one entry per period.")] = False,
    public: Annotated[bool, typer.Option("--show-public", help="Print what others will see, and stop.")] = False,
    author: Annotated[str, typer.Option(help="With --show-public: your member name.")] = "author",
    json: Json = False,
    as_is: AsIs = False,
    waive: Waivers = None,
) -> None:
    """Seal a statement: content and salts go into the vault, 69 bytes go to the node."""
    value = from_json(in_utf8(read_small(statement, JSON_BYTES_MAX)))
    encoded = encode_statement(value)
    check_items([encoded], Destination(as_is=as_is, waive=waive))
    if public:
        typer.echo("\n  ".join(show_entry(SEALED_ITEM + bytes(66), author)))
        return
    if queue == (output is not None):
        raise OperatingError("SEAL-29", "either -o or --queue")
    opened = Vault.open(vault)
    if output is None:
        name, item = opened.keep(value, whole=whole)
        queue_item(opened, item)
        step = f"from a timer, {spell_command('seal-clock', vault=vault, outbox='outbox')}"
    else:
        name, step = seal_into(opened, value, output, whole=whole)
    if json:
        typer.echo(json_text.dumps({"id": name, "item": None if output is None else str(output)}))
    else:
        typer.echo(f"sealed as {name}. Next: {step}")


def seal_into(
    vault: Vault, statement: Statement, output: Path, *, whole: bool = True, replace: bool = False
) -> tuple[str, str]:
    """Seal a statement into a file for the node, and return its ID in the vault and the next step.

    Raises:
        OperatingError: FILE-10, the file is there and not to be replaced; FILE-08.
        DecodeError: as ``Vault.keep``.
    """
    name, item = vault.keep(statement, whole=whole)
    write_private(output, item, replace=replace)
    return name, spell_for_node("submit", output, "--wait", key=f"seal-{name}")


@as_operating()
def opening(
    entry: EntryId,
    vault: VaultPath,
    field: Annotated[list[str] | None, typer.Option(help="A field to open; all where none is named.")] = None,
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="Where; without it the names are listed.")
    ] = None,
) -> None:
    """Write what opens an entry, for `glasslog prove --opening`; without -o list its fields."""
    kept = Vault.open(vault).read(entry)
    if output is None:
        fields = getattr(kept.content, "fields", {})
        typer.echo("\n".join(fields) if fields else "sealed whole: it has no fields to open alone")
        return
    openings = kept.openings(field)
    write_private(output, encode_openings(openings))
    shown = open_field(openings[0])[1][0] if isinstance(openings[0], FieldOpening) else None
    step = spell_for_node("prove", "ENTRY", "-o", "bundle", opening=output, field=shown)
    typer.echo(f"{output}: whoever has it can read what it opens. Next: {step}, and ENTRY the entry's index in the log")


@as_operating()
def disclose(
    entry: EntryId,
    vault: VaultPath,
    bundle: BundlePath,
    to: Annotated[Path, typer.Option(help="The auditor's public key.")],
    output: Output,
    receipt: Annotated[Path, typer.Option(help="Where to write the statement that says so, to be sealed.")],
    field: Annotated[list[str] | None, typer.Option(help="A field to open; all where none is named.")] = None,
) -> None:
    """Encrypt an entry's openings and bundle to one auditor, and write the statement that records it."""
    reader, data = _read_reader(to), read_small(bundle, BUNDLE_BYTES_MAX)
    made = make_disclosure(data, Vault.open(vault).read(entry).openings(field), reader)
    leaf = Bundle.decode(data).entry
    _, author, number = read_prefix(leaf)
    said = disclosure_statement(made, author=author, number=number, entry=leaf, opened=field or [], at=_now())
    write_private(receipt, to_json(said).encode())
    write_private(output, made)
    step = spell_command("seal", receipt, "-o", receipt.with_name(f"{receipt.name}.sealed"), vault=vault)
    typer.echo(f"{output}: for {reader.name} ({reader.fingerprint.hex()[:16]}) only. Next: {step}")


@with_destination
@as_operating()
def announce_bar(
    *,
    entry: EntryId,
    vault: VaultPath,
    bundle: BundlePath,
    open_by: Annotated[str, typer.Option(metavar="YYYY-MM-DD", help="From this day on an unopened bar counts.")],
    name: Annotated[str, typer.Option(help="What the public statement calls it.")] = "sealed bar",
    to: Destination,
) -> None:
    """State that a sealed entry is an evaluation bar, and by which day you will open it."""
    if open_by <= _now()[:10]:
        raise OperatingError("SEAL-14", f"{open_by} is no day to come, so the bar would count as unopened at once")
    _, leaf, _ = _read_bar(entry, vault, bundle)
    emit([bars.announce_bar(leaf.commitment, name=name, open_by=open_by)], to)
    step = spell_command("sealed-bar", "open", entry, vault=vault, bundle=bundle)
    typer.echo(f"Before {open_by}, open it: {step}", err=True)


@with_destination
@as_operating()
def open_bar(*, entry: EntryId, vault: VaultPath, bundle: BundlePath, to: Destination) -> None:
    """State a sealed evaluation bar in the clear, with what shows that it is the one that was announced."""
    opening, leaf, genesis_hash = _read_bar(entry, vault, bundle)
    bar = decode_statement(opening.statement)
    opened = bars.open_bar(bar, genesis_hash=genesis_hash, author=leaf.author, number=leaf.seq, salt=opening.salt)
    emit([opened], to)


def _read_bar(entry: str, vault: Path, bundle: Path) -> tuple[StatementOpening, SealedEntry, bytes]:
    """Return what opens a sealed bar, its entry in the log, and the hash of that log's genesis.

    Raises:
        OperatingError: SEAL-14, what was sealed is no bar, or can be opened in parts.
        ProtocolError: BUNDLE-08, the bundle is another entry's.
    """
    kept = Vault.open(vault).read(entry)
    if kept.statement is None or kept.statement["predicateType"] != bars.BAR_TYPE:
        raise OperatingError("SEAL-14", f"{entry} is no evaluation bar")
    (opening, *_), data = kept.openings(None), read_small(bundle, BUNDLE_BYTES_MAX)
    if not isinstance(opening, StatementOpening):
        raise OperatingError("SEAL-14", f"{entry} was sealed by fields, and a bar is opened whole")
    check_openings(data, [opening])
    proven = Bundle.decode(data)
    leaf = decode_leaf(proven.entry)
    assert isinstance(leaf, SealedEntry), "or nothing would open it"
    return opening, leaf, sha256(proven.genesis).digest()


@as_operating()
def open_file(
    file: Annotated[Path, typer.Argument(help="A disclosure, as `disclose` writes it.")],
    key: Annotated[Path, typer.Option(help="Your private key.")],
    policy: Annotated[Path, typer.Option(help="The policy: whose signatures you trust.")],
    json: Json = False,
) -> None:
    """Decrypt a disclosure, verify all of it, and print what it opens."""
    disclosed = open_disclosure(read_small(file, ENVELOPE_BYTES_MAX), _read_key(key))
    trusted = read_policy(plain_lines(read_small(policy, POLICY_BYTES_MAX), POLICY_BYTES_MAX))
    verified, opened = disclosed.verify(trusted)
    statement = None if opened.statement is None else to_json(opened.statement)
    if json:
        value: dict[str, object] = {
            "verified": True, "status": 0, "author": verified.author,
            "entry": verified.number, "index": verified.index, "count": opened.count,
            "fields": {name: item.hex() if isinstance(item, bytes) else item for name, item in opened.fields.items()},
            "statement": None if statement is None else json_text.loads(statement),
            "trust_policy": describe_policy(policy).to_value(),
        }  # fmt: skip
        typer.echo(json_text.dumps(value))
        return
    typer.echo(f"VERIFIED sealed entry {verified.number} of {verified.author}, log index {verified.index}")
    typer.echo(describe_policy(policy).line)
    typer.echo(opened.render())
    if statement is not None:
        typer.echo(statement)


def erase(
    entry: EntryId,
    vault: VaultPath,
    yes: Annotated[bool, typer.Option("--yes", help="Do it: nothing brings it back.")] = False,
) -> None:
    """Destroy an entry's key and content. Its commitment stays in the ledger and proves nothing any more."""
    if not yes:
        raise OperatingError("SEAL-29", "erasing cannot be undone", "add --yes")
    Vault.open(vault).erase(entry, at=_now())
    typer.echo(f"{entry} erased. Openings handed out before, and shares of its key in escrow, are not in our hands")


def reader_key(
    name: Annotated[str, typer.Argument(help="The reader's name: an auditor's or a custodian's.")],
    output: Output,
) -> None:
    """Make the key pair of an auditor or custodian: OUTPUT is private, OUTPUT.pub goes to labs."""
    key = new_reader_key(name)
    write_private(output, key.format().encode())
    write_private(output.with_name(output.name + ".pub"), key.public.format().encode())
    typer.echo(f"{output}.pub: fingerprint {key.public.fingerprint.hex()}. Next: tell it to the labs by another way")


@as_operating()
def escrow_split(
    vault: VaultPath,
    needed: Annotated[int, typer.Option(help="How many shares are enough.")],
    to: Annotated[list[Path], typer.Option(help="A custodian's public key; once for each.")],
    folder: Annotated[Path, typer.Option(help="Where to write the envelopes.")],
    entry: Annotated[str | None, typer.Option(help="One entry's key instead of the vault's.")] = None,
) -> None:
    """Split a key among custodians: any --needed of them can give it back, fewer learn nothing."""
    opened = Vault.open(vault)
    readers = [_read_reader(path) for path in to]
    secret = opened.key if entry is None else opened.read_key(entry)
    make_private_folder(folder)
    for reader, envelope in zip(readers, split_secret(secret, entry or _VAULT_LABEL, needed, readers), strict=True):
        write_private(folder / f"{reader.name}.share", envelope)
    typer.echo(f"{folder}: {len(readers)} envelopes, {needed} needed. Next: give each to its custodian")


@as_operating()
def escrow_open(
    file: Annotated[Path, typer.Argument(help="The envelope you were given.")],
    key: Annotated[Path, typer.Option(help="Your private key.")],
    output: Output,
) -> None:
    """Take a custodian's share out of its envelope."""
    write_private(output, open_share(read_small(file, ENVELOPE_BYTES_MAX), _read_key(key)))
    typer.echo(f"{output}: give it to whoever joins the shares, and to nobody else")


@as_operating()
def escrow_join(
    shares: Annotated[list[Path], typer.Argument(help="Opened shares.")],
    vault: VaultPath,
) -> None:
    """Join shares and put the key back where it belongs."""
    label, secret = join_secret([read_small(path, 1 << 20) for path in shares])
    if label == _VAULT_LABEL:
        Vault.create(vault, secret)
    else:
        Vault.open(vault).restore_key(label, secret)
    typer.echo(f"{vault}: the key of {label} is back")


@as_operating()
def seal_clock(
    vault: VaultPath,
    outbox: Annotated[Path, typer.Option(help="Where the period's item goes, to be submitted at once.")],
    period: Annotated[int, typer.Option(help="Seconds.", min=60)] = PERIOD_SECONDS,
) -> None:
    """Seal the period's one entry, run or no run. Call it from a timer, a fixed time after each period begins."""
    make_private_folder(outbox)

    def send(item: bytes, key: str) -> None:
        write_private(outbox / f"{key}.sealed", item, replace=True)

    move = tick(Vault.open(vault), int(time.time()), send, period_seconds=period)
    typer.echo(move.value)


def _read_reader(path: Path) -> Reader:
    return Reader.parse(read_small(path, _KEY_BYTES_MAX).decode("utf-8", "replace"))


def _read_key(path: Path) -> ReaderKey:
    data = read_private(path, _KEY_BYTES_MAX)
    if data is None:
        raise OperatingError("FILE-01", f"cannot read {path}: there is no such file")
    return ReaderKey.parse(data.decode("utf-8", "replace"))


def _now() -> str:
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
