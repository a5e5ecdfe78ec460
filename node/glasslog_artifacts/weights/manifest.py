"""The manifest: a separate list of a model's files, for a model that has too many to fit into its attestation."""

from __future__ import annotations

from json.encoder import encode_basestring_ascii

from glasslog.predicates.field_types import File

MANIFEST_NAME = "files.ndjson"
MANIFEST_TYPE = "application/x-ndjson"


def write_manifest(files: tuple[File, ...]) -> bytes:
    """Return the file manifest: one JSON line per file."""
    text, lines = encode_basestring_ascii, list[str]()
    for file in files:
        digests = ""
        for name, digest in sorted(file.digest.items()):
            if isinstance(digest, bytes):
                digests += f', {text(name)}: "{digest.hex()}"'
        lines.append(f'{{"bytes": {file.bytes}, "digest": {{{digests[2:]}}}, "name": {text(file.name)}}}\n')
    return "".join(lines).encode()
