"""``glasslog vault originals``: a content-addressed store for documents that attestations cite."""

from __future__ import annotations

from pathlib import Path
from shlex import quote
from typing import Annotated

import typer

from glasslog_cli.options import JsonFlag
from glasslog_cli.output import (
    print_error,
    print_json,
    print_line,
    print_result,
)
from glasslog_host.errors import OperatingError
from glasslog_lab.evidence import erase_original, keep_original, verify_originals

EXIT_DAMAGED = 1
Store = Annotated[
    Path, typer.Option("--store", envvar="GLASSLOG_EVIDENCE", help="The folder that stores the originals.")
]


def add(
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
    print_error(f"Next: cite it in an attestation: --evidence {quote(named[0])}")


def verify(store: Store, json: JsonFlag = False) -> None:
    """Check every stored original against its digest.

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
        print_line(f"{len(found.whole)} intact, {len(found.damaged)} damaged, {len(found.foreign)} other files")
    if found.damaged or found.foreign:
        raise typer.Exit(EXIT_DAMAGED)


def erase(
    digest: Annotated[str, typer.Argument(help="The original's SHA-256, in hexadecimal.")],
    store: Store,
    yes: Annotated[bool, typer.Option("--yes", help="Confirm. This cannot be undone.")] = False,
    json: JsonFlag = False,
) -> None:
    """Delete a stored original. Attestations that cite it, and their proofs, are unaffected."""
    if not yes:
        raise OperatingError("EVID-06", "erasing cannot be undone")
    if not erase_original(store, digest):
        raise OperatingError("EVID-03", f"{store} has no original {digest}")
    print_result(
        {"digest": digest, "erased": True},
        [f"{digest} erased. Its digest stays in the log, but can no longer be matched to a document"],
        json=json,
    )
