"""``glasslog vault``: commitments, selective disclosure, key escrow and stored originals (secrecy.md)."""

from __future__ import annotations

import json as json_text
import time
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Annotated

import typer

from glasslog.bundle.disclosure import check_openings, disclosure_statement, fits, open_bundle
from glasslog.bundle.encoding import BUNDLE_BYTES_MAX, entry_bundle
from glasslog.encoding.statement import (
    JSON_BYTES_MAX,
    Statement,
    decode_statement,
    encode_statement,
    from_json,
    to_json,
)
from glasslog.errors import ProtocolError
from glasslog.publishers.statements import make_sealed
from glasslog.sealing import sealed_evaluation_thresholds
from glasslog.sealing.commitments import SEALED_ITEM, FieldOpening, StatementOpening, open_field
from glasslog.sealing.disclosure_encryption import ENVELOPE_BYTES_MAX, Reader, ReaderKey
from glasslog.sealing.openings import OPENINGS_BYTES_MAX, decode_openings, encode_openings, select_opening
from glasslog.sealing.publisher_commitments import SealedLeaf, read_sealed_leaf
from glasslog.text.plurals import count_of
from glasslog_cli.attest.destination import Destination, check_items, emit, with_destination
from glasslog_cli.options import AsIs, JsonFlag, Waivers
from glasslog_cli.output import (
    print_document,
    print_error,
    print_json,
    print_line,
    print_lines,
    print_result,
    print_text,
)
from glasslog_host.contexts import describe_policy, find_selected
from glasslog_host.entry_preview import show_entry
from glasslog_host.errors import OperatingError, RequestError, as_operating
from glasslog_host.files.file_io import make_private_folder, read_small, write_private
from glasslog_host.shell_commands import format_command, quote_word
from glasslog_host.text_files import in_utf8
from glasslog_lab.sealing.cited_document_store import erase_original, keep_original, verify_originals
from glasslog_lab.sealing.encryption_and_escrow import disclose as make_disclosure
from glasslog_lab.sealing.encryption_and_escrow import (
    join_secret,
    new_reader_key,
    open_disclosure,
    open_share,
    split_secret,
)
from glasslog_lab.sealing.periodic_commitments import PERIOD_SECONDS, Move, find_period, queue_item, tick
from glasslog_lab.sealing.vault import Vault, name_item, read_private
from glasslog_lab.submission.node_address import format_node_command

EXIT_DAMAGED = 1
Store = Annotated[
    Path,
    typer.Option(
        "--store",
        envvar="GLASSLOG_EVIDENCE",
        help="The folder that stores the original documents that attestations cite.",
    ),
]
VAULT_HELP = "The vault's folder."
_VAULT_LABEL = "vault"
_KEY_BYTES_MAX = 65_536
EntryId = Annotated[
    str, typer.Argument(metavar="ID", help="The entry's vault ID, as printed by `glasslog vault seal`.")
]
BundlePath = Annotated[Path, typer.Option(help="The entry's proof bundle, from `glasslog log prove`.")]
VaultPath = Annotated[Path, typer.Option(help=VAULT_HELP)]
Output = Annotated[Path, typer.Option("--output", "-o", help="The output file.")]


def add_originals(
    files: Annotated[list[Path], typer.Argument(help="The files to store.")],
    store: Store,
    media_type: Annotated[str | None, typer.Option(help="The files' media type.")] = None,
    json: JsonFlag = False,
) -> None:
    """Store copies of documents, and print the references by which attestations cite them."""
    kept = [keep_original(store, path, media_type) for path in files]
    named = [f"{resource.name}=sha256:{(resource.digest or {})['sha256'].hex()}" for resource in kept]  # type: ignore[union-attr]  # bytes, as add makes them
    if json:
        print_json({"evidence": named})
        return
    for name in named:
        print_line(name)
    print_error(f"Next: cite it in an attestation with `--evidence {quote_word(named[0])}`")


def check_originals(store: Store, json: JsonFlag = False) -> None:
    """Check every stored original document against its digest.

    Exit status: 0 all intact, 1 a file is damaged or does not belong in the store.
    """
    found = verify_originals(store)
    if json:
        facts = {"whole": len(found.whole), "damaged": list(found.damaged), "foreign": list(found.foreign)}
        print_json(facts)
    else:
        for digest in found.damaged:
            print_line(f"damaged: {digest}")
        for name in found.foreign:
            print_line(f"not an original: {name}")
        print_line(
            f"{len(found.whole)} intact, {len(found.damaged)} damaged, {count_of(len(found.foreign), 'other file')}"
        )
    if found.damaged or found.foreign:
        raise typer.Exit(EXIT_DAMAGED)


def delete_original(
    digest: Annotated[str, typer.Argument(help="The original's SHA-256, in hexadecimal.")],
    store: Store,
    yes: Annotated[bool, typer.Option("--yes", help="Confirm. This cannot be undone.")] = False,
    json: JsonFlag = False,
) -> None:
    """Delete a stored original document. Attestations that cite it, and their proofs, are unaffected."""
    if not yes:
        raise OperatingError("EVID-06", "erasing cannot be undone")
    if not erase_original(store, digest):
        raise OperatingError("EVID-03", f"{store} has no original {digest}")
    print_result(
        {"digest": digest, "erased": True},
        [f"{digest} erased. Its digest stays in the log, but can no longer be matched to a document"],
        json=json,
    )


def new_vault(
    vault: Annotated[Path, typer.Argument(help="A folder that does not exist yet.")], json: JsonFlag = False
) -> None:
    """Create an empty vault, which keeps the contents of sealed attestations."""
    Vault.create(vault)
    step = format_command("vault", "escrow", "split", "--help")
    print_result(
        {"vault": str(vault)},
        [
            f"{vault}: an empty vault. Back up the whole folder regularly, but without vault.key.",
            f"Next: split that key among custodians: {step}",
        ],
        json=json,
    )


def list_vault(vault: Annotated[Path, typer.Argument(help=VAULT_HELP)], json: JsonFlag = False) -> None:
    """List a vault's entries, including erased ones."""
    opened = Vault.open(vault)
    entries = [opened.read(name) for name in opened.names()]
    forms, erased = {entry.id: entry.form for entry in entries}, opened.erased()
    batches = {name_item(item): f", in period-{entry.id}.sealed" for entry in entries for item in entry.members}
    lines = [f"{name} {form}{batches.get(name, '')}" for name, form in forms.items()]
    lines += [f"{name} erased {at}" for name, at in erased.items()]
    print_result({"entries": forms, "erased": erased}, lines, json=json)


@as_operating()
def seal(  # noqa: PLR0913, PLR0917  Typer's manner: an option is an argument
    statement: Annotated[Path, typer.Argument(help="One attestation, as an in-toto statement in JSON.")],
    vault: VaultPath,
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="Where to write the commitment to submit: FILE.sealed.")
    ] = None,
    whole: Annotated[
        bool, typer.Option("--whole", help="Allow revealing only the complete attestation, not single fields.")
    ] = False,
    queue: Annotated[
        bool,
        typer.Option(
            "--queue", help="Queue the commitment for `glasslog vault heartbeat`, which submits one entry per period."
        ),
    ] = False,
    public: Annotated[
        bool, typer.Option("--dry-run", help="Print what would become public, and seal nothing.")
    ] = False,
    author: Annotated[str, typer.Option(help="With --dry-run: your member name.")] = "author",
    json: JsonFlag = False,
    as_is: AsIs = False,
    waive: Waivers = None,
) -> None:
    """Commit to an attestation without publishing its contents.

    The contents and salts go into the vault. Only a 69-byte commitment goes to the log.
    """
    value = from_json(in_utf8(read_small(statement, JSON_BYTES_MAX)))
    encoded = encode_statement(value)
    check_items([encoded], Destination(as_is=as_is, waive=waive))
    if public:
        print_sealed_entry(author)
        return
    if queue == (output is not None):
        raise OperatingError("SEAL-29", "give exactly one of -o and --queue")
    opened = Vault.open(vault)
    if output is None:
        name, item = opened.keep(value, whole=whole)
        queue_item(opened, item)
        step = f"run this from a timer: {format_command('vault', 'heartbeat', vault=vault, outbox='outbox')}"
    else:
        name, step = seal_into(opened, value, output, whole=whole)
    print_result(
        {"id": name, "item": None if output is None else str(output)}, [f"sealed as {name}. Next: {step}"], json=json
    )


def print_sealed_entry(author: str | None) -> None:
    """Print what the log shows of any sealed entry, for a dry run."""
    if _is_publisher():
        print_text(f"{to_json(make_sealed(bytes(32))).replace('0' * 64, '<commitment>')}\n")
        print_line("  a 32-byte commitment, in an envelope with your name, ID, key, sequence number and signature")
        return
    entry, explanation = show_entry(SEALED_ITEM + bytes(66), author)
    print_text(f"{entry}\n")
    print_line(f"  {explanation}")


def seal_into(
    vault: Vault, statement: Statement, output: Path, *, whole: bool = True, replace: bool = False
) -> tuple[str, str]:
    """Seal a statement and write its commitment to a file. Return its vault ID and the command that submits it.

    Raises:
        OperatingError: FILE-10 if the file exists and ``replace`` is false; FILE-08.
        DecodeError: As ``Vault.keep``.
    """
    name, item = vault.keep(statement, whole=whole)
    write_private(output, item, replace=replace)
    return name, _format_step("log", "submit", output, "--wait", key=f"seal-{name}")


@as_operating()
def reveal(
    entry: EntryId,
    vault: VaultPath,
    field: Annotated[list[str] | None, typer.Option(help="A field to reveal. Default: all.")] = None,
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="The output file. Without it, the entry's fields are listed.")
    ] = None,
    json: JsonFlag = False,
) -> None:
    """Write the opening that reveals a sealed entry, or some of its fields.

    Give the file to `glasslog log prove --opening`.
    """
    opened = Vault.open(vault)
    kept = opened.read(entry)
    if output is None:
        fields = getattr(kept.content, "fields", {})
        print_result(
            {"fields": list(fields)},
            fields or ["the entry was sealed as a whole: it has no separate fields"],
            json=json,
        )
        return
    if find_period(opened, kept.content.item) is not None:
        fact = f"{entry} was logged in a period's batch, and a proof bundle cannot carry the opening of such an entry"
        step = f"disclose it to each reader instead: {format_command('vault', 'disclose', '--help')}"
        raise OperatingError("SEAL-25", fact, step)
    openings = kept.openings(field)
    write_private(output, encode_openings(openings))
    shown = open_field(openings[0])[1][0] if isinstance(openings[0], FieldOpening) else None
    step = _format_step("log", "prove", "ENTRY", "-o", "bundle", opening=output, field=shown)
    joint = "where ENTRY is" if _is_publisher() else "and ENTRY"
    print_result(
        {"id": entry, "opening": str(output)},
        [f"{output}: anyone who has this file can read what it reveals. Next: {step}, {joint} the entry's log index"],
        json=json,
    )


@as_operating()
def disclose(
    entry: EntryId,
    vault: VaultPath,
    bundle: BundlePath,
    to: Annotated[Path, typer.Option(help="The auditor's public key, from `glasslog vault keygen`.")],
    output: Output,
    receipt: Annotated[
        Path, typer.Option(help="Where to write the attestation that records this disclosure, for you to seal.")
    ],
    field: Annotated[list[str] | None, typer.Option(help="A field to disclose. Default: all.")] = None,
    json: JsonFlag = False,
) -> None:
    """Disclose a sealed entry to one auditor, encrypted with their public key."""
    reader, data = _read_reader(to), read_small(bundle, BUNDLE_BYTES_MAX)
    disclosure = _make_disclosure(Vault.open(vault), entry, field, data, reader)
    leaf = entry_bundle(data).entry
    _, author, number, _ = read_sealed_leaf(leaf)
    statement = disclosure_statement(
        disclosure, author=author, number=number, entry=leaf, opened=field or [], at=_now()
    )
    write_private(receipt, to_json(statement).encode())
    write_private(output, disclosure)
    step = format_command("vault", "seal", receipt, "-o", receipt.with_name(f"{receipt.name}.sealed"), vault=vault)
    print_result(
        {"disclosure": str(output), "receipt": str(receipt), "reader": reader.name},
        [f"{output}: for {reader.name} ({reader.fingerprint.hex()[:16]}) only. Next: {step}"],
        json=json,
    )


def _make_disclosure(vault: Vault, entry: str, fields: list[str] | None, bundle: bytes, reader: Reader) -> bytes:
    """Return the encrypted disclosure of an entry that was logged alone, or in a period's batch."""
    kept = vault.read(entry)
    openings = kept.openings(fields)
    period = None if fits(bundle, openings[0]) else find_period(vault, kept.content.item)
    if period is None:
        return make_disclosure(bundle, openings, reader)
    place = period.openings([f"/{period.members.index(kept.content.item)}"])
    if not fits(bundle, place[0]):
        fact = f"{entry} was logged in a period's batch, and the bundle is of another entry"
        step = f"give the bundle of the entry that was submitted as period-{period.id}.sealed"
        raise OperatingError("BUNDLE-08", fact, step)
    return make_disclosure(bundle, place, reader, member=openings)


@with_destination
@as_operating()
def announce_threshold(
    *,
    entry: EntryId,
    vault: VaultPath,
    bundle: BundlePath,
    open_by: Annotated[
        str,
        typer.Option(
            metavar="YYYY-MM-DD",
            help="The deadline for revealing. From this day on, an unrevealed threshold counts against you.",
        ),
    ],
    name: Annotated[str, typer.Option(help="The threshold's public name.")] = "sealed bar",
    to: Destination,
) -> None:
    """Announce that a sealed entry is an evaluation's pass threshold, and when you will reveal it."""
    if open_by <= _now()[:10]:
        raise OperatingError("SEAL-14", f"{open_by} is not in the future, so the threshold would be overdue at once")
    _, leaf, _ = _read_threshold(entry, vault, bundle)
    emit([sealed_evaluation_thresholds.announce_threshold(leaf.commitment, name=name, open_by=open_by)], to)
    sending = {"node": to.node, "token_file": to.token_file, "spool": to.spool, "wait": to.node is not None}
    step = format_command("vault", "threshold", "reveal", entry, vault=vault, bundle=bundle, **sending)
    print_error(f"Reveal it before {open_by}: {step}")


@with_destination
@as_operating()
def reveal_threshold(*, entry: EntryId, vault: VaultPath, bundle: BundlePath, to: Destination) -> None:
    """Publish a sealed pass threshold, with the proof that it is the one that you announced."""
    opening, leaf, genesis_hash = _read_threshold(entry, vault, bundle)
    threshold = decode_statement(opening.statement)
    opened = sealed_evaluation_thresholds.reveal_threshold(
        threshold,
        genesis_hash=genesis_hash,
        author=leaf.author,
        number=leaf.number,
        salt=opening.salt,
        publisher=leaf.publisher,
    )
    emit([opened], to)


def _read_threshold(entry: str, vault: Path, bundle: Path) -> tuple[StatementOpening, SealedLeaf, bytes]:
    """Return a sealed threshold's opening, its log entry, and the hash of the log's genesis.

    Raises:
        OperatingError: SEAL-14 if the entry is not a threshold, or was sealed field by field.
        ProtocolError: BUNDLE-08 if the bundle is for another entry.
    """
    kept = Vault.open(vault).read(entry)
    if kept.statement is None or kept.statement["predicateType"] != sealed_evaluation_thresholds.THRESHOLD_TYPE:
        raise OperatingError("SEAL-14", f"{entry} is not an evaluation threshold")
    (opening, *_), data = kept.openings(None), read_small(bundle, BUNDLE_BYTES_MAX)
    if not isinstance(opening, StatementOpening):
        raise OperatingError(
            "SEAL-14", f"{entry} was sealed field by field, and a threshold must be sealed with --whole"
        )
    check_openings(data, [opening])
    proven = entry_bundle(data)
    return opening, read_sealed_leaf(proven.entry), sha256(proven.genesis).digest()


@as_operating()
def decrypt(
    file: Annotated[Path, typer.Argument(help="A disclosure, as written by `glasslog vault disclose`.")],
    key: Annotated[Path, typer.Option(help="Your private key.")],
    policy: Annotated[Path, typer.Option(help="The trust policy: the validators whose signatures you accept.")],
    json: JsonFlag = False,
) -> None:
    """Decrypt a disclosure, verify it, and print the disclosed contents."""
    from glasslog_reader.trust_files import load_policy

    trusted = load_policy(policy)
    disclosed = open_disclosure(read_small(file, ENVELOPE_BYTES_MAX), _read_key(key))
    verified, opened = disclosed.verify(trusted)
    statement = None if opened.statement is None else to_json(opened.statement)
    credit = verified.credit
    number = verified.number if credit is None else credit.seq
    if json:
        value: dict[str, object] = {
            "verified": True,
            "status": 0,
            "author": verified.author,
            "entry": number,
            "index": verified.index,
            "count": opened.count,
            "fields": {name: item.hex() if isinstance(item, bytes) else item for name, item in opened.fields.items()},
            "statement": None if statement is None else json_text.loads(statement),
            "trust_policy": describe_policy(policy).to_value(),
        }
        print_json(
            value | ({} if credit is None else {"publisher": credit.publisher.hex(), "revocation_checked": False})
        )
        return
    entry = f"sealed entry {number} of {verified.author}, log index {verified.index}"
    print_line(f"VERIFIED offline: {entry}", verdict="pass")
    print_line("No log was asked whether its key was later revoked or reported as compromised")
    if credit is not None:
        print_line(f"Publisher ID {credit.publisher.hex()}")
    print_line(describe_policy(policy).line)
    print_lines(opened.render().split("\n"))
    if statement is not None:
        print_document(f"{statement}\n")


def erase(
    entry: EntryId,
    vault: VaultPath,
    yes: Annotated[bool, typer.Option("--yes", help="Confirm. This cannot be undone.")] = False,
    json: JsonFlag = False,
) -> None:
    """Destroy a sealed entry's key and contents.

    Its commitment stays in the log, but can no longer be revealed from this vault.
    """
    if not yes:
        raise OperatingError("SEAL-29", "erasing cannot be undone", "add --yes")
    from glasslog_lab.detection.watermark.setup_progress import forget_erased_names

    opened = Vault.open(vault)
    opened.erase(entry, at=_now())
    forget_erased_names(opened)
    print_result(
        {"id": entry, "erased": True},
        [f"{entry} erased. This does not affect earlier backups, openings already handed out, or escrowed shares"],
        json=json,
    )


def keygen(
    name: Annotated[str, typer.Argument(help="The name of the auditor or custodian.")],
    output: Output,
    json: JsonFlag = False,
) -> None:
    """Create an encryption key pair for an auditor or custodian.

    Keep the output file private, and give the .pub file beside it to labs.
    """
    key = new_reader_key(name)
    write_private(output, key.format().encode())
    write_private(output.with_name(output.name + ".pub"), key.public.format().encode())
    fingerprint = key.public.fingerprint.hex()
    line = f"{output}.pub: fingerprint {fingerprint}. Next: confirm it to the labs over another channel"
    print_result({"key": str(output), "public_key": f"{output}.pub", "fingerprint": fingerprint}, [line], json=json)


@as_operating()
def escrow_split(
    vault: VaultPath,
    needed: Annotated[int, typer.Option(help="The number of shares needed to recover the key.")],
    to: Annotated[list[Path], typer.Option(help="A custodian's public key. Give one for each custodian.")],
    folder: Annotated[Path, typer.Option(help="Where to write the encrypted shares.")],
    entry: Annotated[str | None, typer.Option(help="Split this entry's key instead of the vault's.")] = None,
    json: JsonFlag = False,
) -> None:
    """Split a key among custodians. Any --needed of them can recover it; fewer learn nothing."""
    opened = Vault.open(vault)
    readers = [_read_reader(path) for path in to]
    secret = opened.key if entry is None else opened.read_key(entry)
    make_private_folder(folder)
    for reader, envelope in zip(readers, split_secret(secret, entry or _VAULT_LABEL, needed, readers), strict=True):
        write_private(folder / f"{reader.name}.share", envelope)
    value = {"shares": [str(folder / f"{reader.name}.share") for reader in readers], "needed": needed}
    line = f"{folder}: {len(readers)} encrypted shares, {needed} needed. Next: give each to its custodian"
    print_result(value, [line], json=json)


@as_operating()
def escrow_decrypt(
    file: Annotated[Path, typer.Argument(help="Your encrypted share.")],
    key: Annotated[Path, typer.Option(help="Your private key.")],
    output: Output,
    json: JsonFlag = False,
) -> None:
    """Decrypt a custodian's share."""
    write_private(output, open_share(read_small(file, ENVELOPE_BYTES_MAX), _read_key(key)))
    print_result({"share": str(output)}, [f"{output}: give it only to the person who combines the shares"], json=json)


@as_operating()
def escrow_combine(
    shares: Annotated[list[Path], typer.Argument(help="Decrypted shares.")], vault: VaultPath, json: JsonFlag = False
) -> None:
    """Combine shares, and restore the key to the vault."""
    label, secret = join_secret([read_small(path, 1 << 20) for path in shares])
    if label == _VAULT_LABEL:
        Vault.restore(vault, secret)
    else:
        Vault.open(vault).restore_key(label, secret)
    print_result({"vault": str(vault), "restored": label}, [f"{vault}: the key of {label} is restored"], json=json)


@as_operating()
def heartbeat(
    vault: VaultPath,
    outbox: Annotated[Path, typer.Option(help="Where to write this period's commitment. Submit it at once.")],
    period: Annotated[int, typer.Option(help="The period's length in seconds.", min=60)] = PERIOD_SECONDS,
) -> None:
    """Emit exactly one sealed entry per period, a dummy if none is queued, to hide your activity.

    Run this from a timer, at a fixed offset after the start of each period.
    """
    make_private_folder(outbox)

    def send(item: bytes, key: str) -> None:
        path = outbox / f"{key}.sealed"
        write_private(path, item, replace=True)
        print_line(f"{path}: this period's entry. Next: {_format_step('log', 'submit', path, '--wait')}")

    if tick(Vault.open(vault), int(time.time()), send, period_seconds=period) is Move.REST:
        print_line(Move.REST.value)


def choose_opening(path: Path, field: str | None) -> Callable[[bytes], bytes]:
    """Read the opening for ``log prove --opening``, and return the function that adds it to a proof bundle."""
    openings = decode_openings(read_small(path, OPENINGS_BYTES_MAX, "name a file that `glasslog vault reveal` wrote"))
    try:
        chosen = select_opening(openings, field)
    except ProtocolError as error:
        names = [open_field(opening)[1][0] for opening in openings if isinstance(opening, FieldOpening)]
        step = f"name one with --field: {', '.join(names)}" if names else "leave --field out"
        raise RequestError(error.code, error.fact, step, status=0) from error
    return partial(open_bundle, opening=chosen)


def _format_step(*words: object, **options: object) -> str:
    """Format a command that needs the node. A publisher has no configuration file: its context names the sponsor."""
    return (format_command if _is_publisher() else format_node_command)(*words, **options)


def _is_publisher() -> bool:
    return (selected := find_selected()) is not None and selected[1].publisher is not None


def _read_reader(path: Path) -> Reader:
    return Reader.parse(read_small(path, _KEY_BYTES_MAX).decode("utf-8", "replace"))


def _read_key(path: Path) -> ReaderKey:
    data = read_private(path, _KEY_BYTES_MAX)
    if data is None:
        raise OperatingError("FILE-01", f"cannot read {path}: there is no such file")
    return ReaderKey.parse(data.decode("utf-8", "replace"))


def _now() -> str:
    return datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
