"""Find the attestations that an argument refers to: by file, by id or by log entry (V5, V6)."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from urllib.parse import quote

from glasslog.encoding.codec import read_item
from glasslog.encoding.statement import ENVELOPE_TYPE, Statement, decode_statement, from_json
from glasslog.errors import DecodeError, ProtocolError
from glasslog_api.arguments import OnNote, OnProgress, StrPath, ignore_note, optional_path
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import in_utf8

_ID = re.compile("[0-9a-fA-F]{64}")
_ENTRY = re.compile(r"(?P<index>[0-9]{1,19})|(?!10\.[0-9])(?P<group>[^/:\s]+)/(?P<position>[0-9]{1,9})")
_SIGNATURES = (b"in-toto.io/Statement/", b"glasslog/bundle/v")  # a publisher bundle contains ordinary ones
_HEAD_BYTES = 1 << 16
FILE_BYTES_MAX = 64 << 20
_CBOR_HEADS = (b"\xa3", b"\xa4")  # a statement is a map of three or four fields


@dataclass(frozen=True, slots=True)
class LookupSources:
    """The places to look up attestations besides files: a log, the user's node and their spool (send queue)."""

    log: str | None = None
    policy: Path | None = None
    node: str | None = None
    token_file: Path | None = None
    spool: Path | None = None
    on_note: OnNote = ignore_note
    on_progress: OnProgress | None = None


def make_sources(
    log: StrPath | None,
    policy: StrPath | None,
    node: StrPath | None,
    token_file: StrPath | None,
    spool: StrPath | None,
    on_note: OnNote,
) -> LookupSources:
    """Collect the lookup sources from an API function's arguments."""
    log, node = (None if value is None else os.fspath(value) for value in (log, node))
    return LookupSources(log, optional_path(policy), node, optional_path(token_file), optional_path(spool), on_note)


def is_id(word: str) -> bool:
    """Return whether a text is 64 hexadecimal digits: an attestation id or another 32-byte digest."""
    return _ID.fullmatch(word) is not None


def find_statements(word: str, places: LookupSources) -> Sequence[Statement] | None:
    """Return the attestations that a reference names: a file, ``FILE/NUMBER``, an id or a log entry.

    A publisher's attestation is returned in its envelope. Return None for anything else: another kind of file, a name,
    or an id with no source to look it up in.

    Raises:
        OperatingError: ATTEST-05 for an entry without a log, or without a readable attestation; EXPORT-01, IMPORT-nn
            for a malformed file; EXPORT-05 if it does not verify; the log's or the node's own code.
    """
    if (found := read_file(word)) is not None:
        return found
    entry = _ENTRY.fullmatch(word)
    if Path(word).exists() or (entry is None and not is_id(word)):
        return None
    if places.log is not None:
        return [_read_logged(word.lower() if entry is None else word, places.log, places)]
    if (kept := _read_spool(word.lower(), places.spool)) is not None:
        return [kept]
    if entry is None:
        return None if places.node is None else _find_envelope(word.lower(), places.node, places)
    if places.node is None:
        if (found := find_in_default_log(word, places)) is not None:
            return found
        what = "a log index" if entry["index"] else "a log entry"
        step = (
            "add --log with the log's address or a copy, or --node with your node; to use it as a name, put it "
            "in a --facts file"
        )
        raise OperatingError("ATTEST-05", f"{word} is {what}, and no log is given to look it up in", step)
    fetched = _fetch_from_node(entry, places.node, places.token_file)
    return [_check_envelope(fetched, word, places.node, places)]


def is_queued(identifier: bytes, node: str | None, spool: Path | None) -> bool:
    """Return whether an attestation waits in the user's spool or at the user's node."""
    from glasslog_lab.client import Client

    if _read_spool(identifier.hex(), spool) is not None:
        return True
    if node is None:
        return False
    with Client(node, patience=0) as client:
        return client.state(identifier.hex()) is not None


def _find_envelope(word: str, node: str, places: LookupSources) -> Sequence[Statement] | None:
    """Return the envelope for an id in a node's log, because another author cannot cite the id inside it (PB10)."""
    from glasslog_lab.client import Client

    try:
        found = _find_relayed(word, node, places)
        if found is None or not is_envelope(found):
            return None
        with Client(node, patience=0) as client:
            return [found] if client.state(word) is None else None  # the user's own copy may be unpublished
    except OperatingError as error:
        if error.code.startswith("ATTEST-"):
            raise
        return None  # a spool must work while the node is down


def is_envelope(statement: Statement) -> bool:
    """Return whether a statement is a sponsor's envelope around a publisher's attestation."""
    return statement["predicateType"] == ENVELOPE_TYPE


def _check_envelope(statement: Statement, word: str, log: str, places: LookupSources) -> Statement:
    """Return a logged statement. An envelope must be credited; if ``word`` is its inner id, it must be the only one."""
    if not is_envelope(statement):
        return statement
    from glasslog.predicates.base import statement_id

    found = _find_relayed(word if is_id(word) else statement_id(statement).hex(), log, places)
    if found is None:
        raise OperatingError("ATTEST-05", f"{word} is in no envelope that counts for a publisher")
    return found


def find_in_default_log(word: str, places: LookupSources) -> Sequence[Statement] | None:
    """Look up an id or entry in the log of the environment or context; None if they name no log.

    This is the last resort, so that attesting works offline. Raises as ``find_statements``.
    """
    from glasslog_host.contexts import resolve_log, resolve_policy

    if (log := resolve_log()) is None:
        return None
    policy = resolve_policy(places.policy)
    return find_statements(word, replace(places, log=log.value, policy=None if policy is None else policy.path))


def read_file(word: str) -> Sequence[Statement] | None:
    """Return the attestations in a file, or one of them for ``FILE/NUMBER``; None if there is no such file.

    Raises as ``find_statements``.
    """
    path = Path(word)
    if path.is_file():
        return _read_if_statements(path)
    place, _, number = word.rpartition("/")
    if not (place and number.isascii() and number.isdigit() and Path(place).is_file()):
        return None
    found = _read_if_statements(Path(place))
    if found is None or int(number) >= len(found):
        contents = "no attestation" if found is None else f"{len(found)} attestations, counted from 0"
        raise OperatingError("ATTEST-05", f"there is no {word}: {place} has {contents}")
    return [found[int(number)]]


def _read_if_statements(path: Path) -> Sequence[Statement] | None:
    from glasslog.bundle.encoding import is_bundle

    with path.open("rb") as file:
        head = file.read(_HEAD_BYTES)
    plain = head.replace(b"\0", b"").replace(b"\\/", b"/")  # ignore UTF-16's zero bytes and JSON's escaped slashes
    if not any(signature in plain for signature in _SIGNATURES):
        return None
    if is_bundle(head):
        return [_open_bundle(read_small(path, FILE_BYTES_MAX), str(path))]
    return read_statements(path)


def read_statements(path: Path) -> list[Statement]:
    """Read the statements in a file, in any form that ``-o`` writes: JSON, a JSON list, JSONL or CBOR.

    Raises:
        OperatingError: FILE-nn if it cannot be read; EXPORT-01 if it has no statements.
    """
    return parse_statements(read_small(path, FILE_BYTES_MAX), path)


def parse_statements(data: bytes, path: Path) -> list[Statement]:
    """Return the statements in the contents of a file; raises as ``read_statements``."""
    from glasslog.bundle.encoding import is_bundle
    from glasslog_lab.strict_json import load_json

    if is_bundle(data):
        step = f"give the attestation's own file; `{format_command('verify', path, '--json')}` prints its statement"
        raise OperatingError("EXPORT-01", f"{path} is a proof bundle, not a file of attestations", step)
    data = in_utf8(data)
    try:
        if data[:1] in _CBOR_HEADS:
            return _read_sequence(data)
        if data.lstrip().startswith(b"["):
            listed = load_json(data, str(path))
            assert isinstance(listed, list), "JSON that begins with a bracket is a list"
            return [from_json(json.dumps(item)) for item in listed]
        try:
            return [from_json(data)]
        except DecodeError:
            if (printed := _read_printed(data)) is not None:
                return printed
            lines = [line for line in data.splitlines() if line.strip()]
            if len(lines) < 2:
                raise
            return [from_json(line) for line in lines]
    except DecodeError as error:
        raise OperatingError("EXPORT-01", f"{path} has no attestations: {error.code} {error.fact}") from error


def _read_printed(data: bytes) -> list[Statement] | None:
    """Return the statements in a command's ``--json`` output, or None if the data is something else."""
    with suppress(ValueError, RecursionError, KeyError, TypeError):
        value: Any = json.loads(data)
        return [from_json(json.dumps(item["statement"])) for item in value["statements"]]
    return None


def _read_sequence(data: bytes) -> list[Statement]:
    found, at = list[Statement](), 0
    while at < len(data):
        _, end = read_item(data, at)
        found.append(decode_statement(data[at:end]))
        at = end
    return found


def _read_spool(word: str, spool: Path | None) -> Statement | None:
    """Return a queued or sent attestation from a spool (send queue), by its id or as ``SUBMISSION/POSITION``."""
    from glasslog_lab.spool import Spool

    key, _, position = word.partition("/")
    if spool is None or not is_id(key):
        return None
    for folder in (spool, spool / "done"):
        waiting = Spool(folder).read(f"{key}.cbor") if folder.is_dir() else None
        if waiting is None or (
            not position and waiting.ids != (key,)
        ):  # a batch has its own key, which is not an attestation's id
            continue
        at, before = 0, int(position or 0)
        if before < len(waiting.ids):
            for _ in range(before):
                _, at = read_item(waiting.body, at)
            return decode_statement(waiting.body[at : read_item(waiting.body, at)[1]])
    return None


def _read_logged(word: str, log: str, places: LookupSources) -> Statement:
    from glasslog.bundle.encoding import PUBLISHER_HEAD
    from glasslog_api.proof_bundles import make_from_log
    from glasslog_lab.verified_attestations import read_logged, read_trust_policy
    from glasslog_reader.witnessing.witnessed_bundles import load_policy_for_bundles

    required = None if places.policy is None else read_trust_policy(places.policy, witnesses=True)
    try:
        bundle = make_from_log(log, word, policy=required)
    except OperatingError as error:
        if error.code != "PROVE-01" or not is_id(word) or (found := _find_relayed(word, log, places)) is None:
            raise
        return found
    if places.policy is None:
        places.on_note(f"{word} was read from {log} without verification, because no --policy is given")
        statement = _open_bundle(bundle, word)
    else:
        logged = read_logged(bundle, word, load_policy_for_bundles(places.policy, log, [bundle]))
        statement = _open_bundle(bundle, word) if bundle.startswith(PUBLISHER_HEAD) else logged.statement
    return _check_envelope(statement, word, log, places)


def _find_relayed(identifier: str, log: str, places: LookupSources) -> Statement | None:
    from glasslog_api.attest.publisher_references import find_relayed

    return find_relayed(log, places.policy, bytes.fromhex(identifier), places.node)


def _open_bundle(data: bytes, where: str) -> Statement:
    """Return the statement in a proof bundle, without verifying the proof."""
    from glasslog.bundle.encoding import entry_bundle
    from glasslog.ledger.entry import StatementEntry, decode_leaf

    try:
        leaf = decode_leaf(entry_bundle(data).entry)
        if isinstance(leaf, StatementEntry):
            return decode_statement(leaf.statement)
    except ProtocolError as error:
        raise OperatingError("ATTEST-05", f"{where} is a damaged proof bundle: {error}", "fetch it again") from error
    step = "give the attestation's own file or its id"
    raise OperatingError(
        "ATTEST-05", f"{where} is an entry without a readable attestation: it is sealed, or of another kind", step
    )


def _fetch_from_node(entry: re.Match[str], node: str, token_file: Path | None) -> Statement:
    from glasslog_lab.client import Client

    submission, position = quote(entry["group"] or "", safe=""), entry["position"]
    path = f"/v1/bundles/{entry['index']}" if entry["index"] else f"/v1/submissions/{submission}/bundles/{position}"
    with Client(node, token_file=token_file) as client:
        return _open_bundle(client.fetch(path), entry[0])
