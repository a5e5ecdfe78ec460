"""``glasslog node encrypt-keys``: keys that only a passphrase opens."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from glasslog_cli.output import print_line
from glasslog_host.errors import refuse
from glasslog_host.keys import Lock, check_private_folder, relock_keys
from glasslog_host.passphrases import FILE_VARIABLE, ask_new_passphrase, read_passphrase


def command(
    folder: Annotated[
        Path, typer.Argument(metavar="FOLDER", help="A folder of keys: a node's, or a governance key's.")
    ],
    new: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Take the new passphrase from this file's first line.")
    ] = None,
    undo: Annotated[bool, typer.Option("--undo", help="Write the keys in the clear again.")] = False,
) -> None:
    """Encrypt a folder of keys, or change their passphrase. The node reads them, and the passphrase, when it starts."""
    if undo and new is not None:
        refuse("PASS-04", "--undo and --new are both given")
    check_private_folder(folder)  # before anybody types
    lock = None if undo else Lock(ask_new_passphrase() if new is None else read_passphrase(new))
    done = relock_keys(folder, lock)
    if not done:
        refuse("FILE-01", f"{folder} holds no keys", "name the folder that `keys` in the node's configuration names")
    if lock is None:
        print_line(f"{folder}: {len(done)} keys are in the clear again.")
        return
    print_line(f"{folder}: {len(done)} keys are encrypted. Whoever loses the passphrase has lost them.")
    print_line(f"Whatever needs them asks for it, or reads it from the file that {FILE_VARIABLE} names.")
