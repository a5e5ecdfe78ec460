"""Change a publisher's keys and sponsor, with key sets that its root key signs (PB7)."""

from __future__ import annotations

import secrets
from base64 import b64decode
from collections.abc import Iterable, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path

from glasslog.crypto.identity import Ed25519Key
from glasslog.encoding.statement import Statement, encode_statement
from glasslog.publishers.request import encode_request
from glasslog.publishers.statements import encode_key, publisher_id, sign_key_set
from glasslog_api.publishers.creation import encode_secret, find_sponsor, make_name, require_free
from glasslog_api.publishers.status import PublisherStatus, check_publisher
from glasslog_api.publishers.stolen_keys import LapsedWithdrawal, list_lapsed
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import write_private
from glasslog_host.keys.key_files import SEED_BYTES, Purpose, decode_key, key_path, read_private_file
from glasslog_host.shell_commands import format_command
from glasslog_lab.client import PATIENCE_SECONDS
from glasslog_lab.submission.publisher.folder import NEXT_KEY, PublisherFolder
from glasslog_lab.submission.publisher.journal import COUNTER_MAX, open_journal
from glasslog_lab.submission.publisher.relay_requests import RelayRequests
from glasslog_lab.submission.publisher.verified_log import poll_log
from glasslog_reader.log_view import open_lookup

PUBLISH_SECONDS = 30
_OTHER_MEMBER = "run the command again with --via URL, the relay of another member"


@dataclass(frozen=True, slots=True)
class KeyChange:
    """A change of keys.

    Attributes:
        rotate: Replace this machine's key.
        add: The new file for the secret of another machine's key.
        revoke: Keys to remove, in base64.
        from_index: The first log index from which their entries are disowned.
    """

    rotate: bool = False
    add: Path | None = None
    revoke: Sequence[str] = ()
    from_index: int | None = None


def change_keys(
    folder: PublisherFolder, change: KeyChange, root_file: Path | None, via: str | None, log: str, policy: Path
) -> PublisherStatus:
    """Log a new key set through the sponsor or the relay ``via``, and return the status once the log shows it.

    Raises:
        OperatingError: PUBLISHER-04 to PUBLISHER-06 or PUBLISHER-09; ENVELOPE-nn or RELAY-nn from the relay; as
            ``check_publisher``.
    """
    try:
        status = check_publisher(folder, log, policy)
    except OperatingError as error:
        if via is None and error.code.startswith("SOURCE-"):
            raise OperatingError(error.code, error.fact, _OTHER_MEMBER) from error
        raise
    if (current := status.key_set) is None:
        refuse("ENVELOPE-06", f"{folder.name} is not admitted yet", "see the request with `glasslog publisher status`")
    if unknown := [key for key in change.revoke if key not in status.list_keys()]:
        refuse(
            "PUBLISHER-05", f"{unknown[0]} is not a key of {folder.name}", "list them with `glasslog publisher keys`"
        )
    if change.from_index is not None and change.from_index > status.size:
        fact = f"--from is {change.from_index:,}, but the log has only {status.size:,} items"
        refuse("PUBLISHER-05", fact, "give the log index of the first entry that you did not sign")
    root, revoked = _read_root(folder, root_file), [b64decode(key) for key in change.revoke]
    keys = [key for key in current.keys if key not in revoked and not (change.rotate and key == status.key)]
    disowned = [] if change.from_index is None else [(key, change.from_index) for key in revoked]
    if change.rotate:
        if not key_path(folder.path / NEXT_KEY, Purpose.PUBLISHER_SIGNING).exists():  # else an attempt was interrupted
            folder.write_key(secrets.token_bytes(SEED_BYTES), NEXT_KEY)
        keys.append(folder.read_key(NEXT_KEY).public)
    if change.add is not None:
        seed = secrets.token_bytes(SEED_BYTES)
        write_private(change.add, encode_secret(folder, seed, policy).encode())
        keys.append(Ed25519Key(seed).public)
    try:
        key_set, serial = _sign(folder, root, current.serial, current.names, keys, disowned)
        claimed_size = _send(folder, key_set, via)
        status = poll_log(
            lambda: check_publisher(folder, log, policy),
            lambda seen: _is_accepted(key_set, seen) or seen.size >= claimed_size,
        )
        if not _is_accepted(key_set, status):
            refuse("PUBLISHER-06", f"the verified log does not show key set {serial} as accepted", _OTHER_MEMBER)
    except OperatingError:
        if change.add is not None:
            change.add.unlink()
        raise
    return status


def _send(folder: PublisherFolder, key_set: Statement, via: str | None) -> int:
    """Send a key set, and return the size of the checkpoint that the relay says has it; 0 if it names none."""
    with closing(RelayRequests(folder, via, PATIENCE_SECONDS)) as relay:
        try:
            request = relay.post_signed(encode_statement(key_set))
        except OperatingError as error:
            step = "run the command again" if error.code == "ENVELOPE-08" else _OTHER_MEMBER
            raise OperatingError(error.code, error.fact, step) from error
        return relay.ask_progress(request, PUBLISH_SECONDS).checkpoint or 0


def _is_accepted(key_set: Statement, status: PublisherStatus) -> bool:
    return any(entry.statement == key_set and entry.rejection is None for entry in status.record.key_sets)


def find_lapsed(status: PublisherStatus, change: KeyChange, log: str, policy: Path) -> list[LapsedWithdrawal]:
    """Return the withdrawals that a logged change has disowned. Raises as ``open_lookup`` and ``list_lapsed``.

    The log is read after the change, so that no server can hide a withdrawal by serving an older copy.
    """
    if change.from_index is None:
        return []
    with open_lookup(log, policy, at_least=status.size) as lookup:
        return list_lapsed(lookup, status.record.id, [b64decode(key) for key in change.revoke], change.from_index)


def join_sponsor(
    folder: PublisherFolder, url: str, label: str | None, root_file: Path | None, policy: Path
) -> tuple[PublisherFolder, PublisherStatus]:
    """Make the member at ``url`` the sponsor. The returned folder has a request unless the log has admitted the name.

    Raises:
        OperatingError: PUBLISHER-02, PUBLISHER-04, PUBLISHER-05 or PUBLISHER-09; ENVELOPE-05 the name is another
            publisher's.
    """
    status = check_publisher(folder, url, policy)
    current, request = status.key_set, None
    names = [] if current is None else current.names
    with open_lookup(url, policy, at_least=status.size) as lookup:
        sponsor = find_sponsor(url, lookup)
        known = [name for name in (*names, folder.name) if name.endswith(f"@{sponsor}")]
        name = known[0] if known and label is None else make_name(label or folder.name.partition("@")[0], sponsor)
        require_free(lookup, name, folder.id, format_command("publisher", "join", url, label="LABEL"))
    if name not in names or status.name_status(name) == "not admitted":
        keys = [folder.read_key().public] if current is None else current.keys
        listed = [name, *(other for other in names if other != name)]
        serial = 0 if current is None else current.serial
        request = encode_request(_sign(folder, _read_root(folder, root_file), serial, listed, keys, ())[0])
    folder = replace(folder, name=name, url=url, request=request)
    folder.save()
    return folder, status


def _sign(
    folder: PublisherFolder,
    root: Ed25519Key,
    logged: int,
    names: Iterable[str],
    keys: Iterable[bytes],
    disowned: Iterable[tuple[bytes, int]],
) -> tuple[Statement, int]:
    """Sign a key set that outranks all signed here, so that a withheld one cannot later undo a revocation."""
    if logged >= COUNTER_MAX:  # no publisher gets here by counting
        fact = f"the log has a key set of {folder.name} with the serial {logged}, which is too high to be replaced"
        suspend = format_command("publisher", "suspend", folder.name, compromised_from="INDEX")
        step = (
            f"if you did not sign it, your root key is stolen: ask the sponsor to run `{suspend}`, and create a new "
            "identity with `glasslog publisher new`"
        )
        refuse("PUBLISHER-09", fact, step)
    with open_journal(folder.path) as journal:
        serial = journal.count("serial", journal.count("serial", logged) + 1)
    try:
        return sign_key_set(folder.genesis_hash, root, serial, names, keys, disowned), serial
    except ValueError as error:
        raise OperatingError(
            "PUBLISHER-05", str(error), "revoke unused keys, or use a sponsor that you have"
        ) from error


def _read_root(folder: PublisherFolder, given: Path | None) -> Ed25519Key:
    path = given or key_path(folder.path, Purpose.PUBLISHER_ROOT)
    if given is None and not path.exists():
        refuse("PUBLISHER-04", f"this needs the root key of {folder.name}, which is not in {folder.path}")
    root = Ed25519Key(decode_key(read_private_file(path), path).seed)
    if publisher_id(root.public) != folder.id:
        refuse("PUBLISHER-04", f"{path} has the key {encode_key(root.public)}, not the root key of {folder.name}")
    return root
