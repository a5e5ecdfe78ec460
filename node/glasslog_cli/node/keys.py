"""``glasslog node keys``: encrypt a node's keys, and manage its receipt key."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from glasslog.encoding.statement import encode_statement
from glasslog.scitt.receipt_keys import declare, format_keyring
from glasslog_cli.node.client import connect_admin
from glasslog_cli.options import ConfigOption, JsonFlag
from glasslog_cli.output import print_error, print_json, print_line, print_text
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.keys.key_files import KeyEncryption, Purpose, check_private_folder, reencrypt_keys
from glasslog_host.keys.passphrases import FILE_VARIABLE, ask_new_passphrase, read_passphrase
from glasslog_host.shell_commands import format_command
from glasslog_node.config import NodeConfig, load_config

if TYPE_CHECKING:
    from glasslog.scitt.receipt_keys import ReceiptSigner


_NEW = "Create or rotate the key. The old key is declared in the log before it is retired."
_ED25519 = "With --new: use Ed25519 instead of P-256, which more SCITT clients support."
_DECLARE = "Publish the key in the log through the running node, so that a trust policy is enough to find it."


def manage_receipt_key(
    config: ConfigOption,
    new: Annotated[bool, typer.Option("--new", help=_NEW)] = False,
    ed25519: Annotated[bool, typer.Option("--ed25519", help=_ED25519)] = False,
    declared: Annotated[bool, typer.Option("--declare", help=_DECLARE)] = False,
    json: JsonFlag = False,
) -> None:
    """Print the public key that signs a node's receipts; optionally create, rotate or declare it."""
    from glasslog_node.scitt.receipt_keys import make_signer, read_signers, replace_key

    settings = load_config(config)
    signers = read_signers(settings.keys, settings.name)
    if new:
        key, signer = make_signer(settings.name, Purpose.RECEIPT_ED25519 if ed25519 else Purpose.RECEIPT_ES256)
        if signers or declared:  # declare first, so that no receipt is signed by a key that could be lost
            _declare(config, settings, [*signers[:1], signer])
        replace_key(settings.keys, key)
    elif not signers:
        step = format_command("node", "keys", "receipt", "--new", node=config)
        raise OperatingError("KEY-10", f"there is no receipt key in {settings.keys}", step)
    else:
        signer = signers[0]
        if declared:
            _declare(config, settings, [signer])
    line = format_keyring({settings.name: [signer.public]}).decode().strip()
    if json:
        print_json({"name": settings.name, "kid": signer.public.kid.hex(), "key": line.split()[1], "new": new})
        return
    print_text(line + "\n")
    if new:
        print_error("The node signs with this key after its next restart.")


def _declare(path: Path, settings: NodeConfig, signers: list[ReceiptSigner]) -> None:
    from glasslog_host.files.genesis_file import load_genesis

    origin = load_genesis(settings.genesis).genesis.origin
    with connect_admin(path) as node:
        for signer in signers:
            body = encode_statement(declare(signer, origin, settings.name))
            # The idempotency key is the key's id, so repeating the command declares it only once.
            node.submit(body, "application/cbor", f"receipt-{signer.public.kid.hex()[:48]}")


def encrypt_keys(
    folder: Annotated[
        Path, typer.Argument(metavar="FOLDER", help="A node's key folder, or the folder of a governance key.")
    ],
    new: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Read the new passphrase from this file's first line, instead of asking."),
    ] = None,
    undo: Annotated[bool, typer.Option("--undo", help="Decrypt the keys.")] = False,
    json: JsonFlag = False,
) -> None:
    """Encrypt a folder of keys, or change their passphrase. The node needs the passphrase when it starts."""
    if undo and new is not None:
        refuse("PASS-04", "--undo and --new are both given")
    check_private_folder(folder)  # before asking for a passphrase
    lock = None if undo else KeyEncryption(ask_new_passphrase() if new is None else read_passphrase(new))
    done = reencrypt_keys(folder, lock)
    if not done:
        refuse(
            "FILE-01", f"{folder} contains no keys", "give the folder that is set as `keys` in the node's configuration"
        )
    if json:
        print_json({"folder": str(folder), "keys": len(done), "encrypted": lock is not None})
        return
    if lock is None:
        print_line(f"{folder}: {len(done)} keys are decrypted.")
        return
    print_line(f"{folder}: {len(done)} keys are encrypted. They cannot be recovered without the passphrase.")
    print_line(f"Commands prompt for the passphrase, or read it from the file in {FILE_VARIABLE}.")
