"""``glasslog node keys``: encrypt a node's keys, and manage its receipt and governance keys."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_json, print_line
from glasslog_host.errors import refuse
from glasslog_host.keys import Lock, check_private_folder, relock_keys
from glasslog_host.passphrases import FILE_VARIABLE, ask_new_passphrase, read_passphrase


def command(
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
    lock = None if undo else Lock(ask_new_passphrase() if new is None else read_passphrase(new))
    done = relock_keys(folder, lock)
    if not done:
        refuse("FILE-01", f"{folder} holds no keys", "name the folder that `keys` in the node's configuration names")
    if json:
        print_json({"folder": str(folder), "keys": len(done), "encrypted": lock is not None})
        return
    if lock is None:
        print_line(f"{folder}: {len(done)} keys are in the clear again.")
        return
    print_line(f"{folder}: {len(done)} keys are encrypted. They cannot be recovered without the passphrase.")
    print_line(f"Commands ask for it, or read it from the file that {FILE_VARIABLE} names.")
