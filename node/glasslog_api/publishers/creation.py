"""Create a publisher's folder: with a new identity, or from the secret of a key for another machine."""

from __future__ import annotations

import json
import secrets
from base64 import b64decode, b64encode
from pathlib import Path
from typing import NamedTuple

from glasslog.crypto.identity import Ed25519Key
from glasslog.encoding.codec import is_name
from glasslog.limits import NAME_BYTES_MAX
from glasslog.predicates.publishers import KeySet, is_publisher_name
from glasslog.publishers.request import encode_request
from glasslog.publishers.statements import encode_key, publisher_id, sign_key_set
from glasslog.text.encoded_values import find_encoded
from glasslog.trust.policy import EARLIER_KEYWORD
from glasslog_api.publishers.status import PublisherStatus, check_publisher
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.files.file_io import write_private
from glasslog_host.keys.key_files import SEED_BYTES, KeyEncryption, Purpose, SecretKey, create_keys_folder, key_path
from glasslog_host.keys.key_files import encode_key as encode_key_file
from glasslog_host.text_files import in_utf8, quote
from glasslog_lab.client import PATIENCE_SECONDS
from glasslog_lab.submission.publisher.folder import POLICY_FILE, SETTINGS_FILE, PublisherFolder
from glasslog_lab.submission.publisher.relay_requests import describe_relay
from glasslog_reader.log_view import open_lookup
from glasslog_reader.lookup import Lookup
from glasslog_reader.trust_files import read_policy_file

SECRET_PREFIX = "glasslog-publisher-key:"  # noqa: S105 - only the prefix


def make_name(label: str, sponsor: str) -> str:
    """Return ``label@sponsor``. Raises OperatingError PUBLISHER-05 for an invalid label."""
    if not is_name(label):
        step = f"use up to {NAME_BYTES_MAX} lower-case letters, digits, dots and hyphens, such as acme"
        refuse("PUBLISHER-05", f"{quote(label)} is not a valid label", step)
    return f"{label}@{sponsor}"


def find_sponsor(url: str, lookup: Lookup) -> str:
    """Return the member that relays at ``url``, after checking what the relay claims against the verified log.

    Raises:
        OperatingError: PUBLISHER-02 it does not relay, or not for this network, or not as a member; CLIENT-nn.
    """
    sponsor, genesis = describe_relay(url, PATIENCE_SECONDS)
    if genesis != lookup.genesis_hash.hex():
        refuse("PUBLISHER-02", f"{url} relays for another network than that of the trust policy")
    with as_operating():
        if lookup.epochs[-1].members.author_key(sponsor) is None:
            refuse("PUBLISHER-02", f"{url} claims to be {quote(sponsor)}, which may not add entries to {lookup.origin}")
    return sponsor


def require_free(lookup: Lookup, name: str, publisher: bytes | None, command: str) -> None:
    """Raise OperatingError ENVELOPE-05 if the log has given a name to another publisher."""
    if (holder := lookup.find_holder(name)) is not None and holder != publisher:
        refuse(
            "ENVELOPE-05", f"{name} already belongs to the publisher {holder.hex()}", f"use another label: {command}"
        )


def create_publisher(
    path: Path,
    name: str,
    genesis_hash: bytes,
    url: str,
    root_file: Path | None = None,
    lock: KeyEncryption | None = None,
) -> PublisherFolder:
    """Create a root key, a signing key and an admission request. Nothing is sent.

    Raises:
        OperatingError: FILE-10 the root key's file exists; FILE-08; KEY-03.
    """
    root_seed, seed = secrets.token_bytes(SEED_BYTES), secrets.token_bytes(SEED_BYTES)
    root = Ed25519Key(root_seed)
    request = encode_request(sign_key_set(genesis_hash, root, 0, [name], [Ed25519Key(seed).public]))
    folder = PublisherFolder(path, name, publisher_id(root.public), genesis_hash, url, request)
    create_keys_folder(path)
    text = encode_key_file(SecretKey(Purpose.PUBLISHER_ROOT, folder.id.hex(), root_seed), lock)
    write_private(root_file or key_path(path, Purpose.PUBLISHER_ROOT), text.encode())
    folder.write_key(seed)
    folder.save()
    return folder


class Secret(NamedTuple):
    """All that a machine needs to publish with a key of its own."""

    name: str
    publisher: bytes
    genesis_hash: bytes
    url: str
    seed: bytes
    policy: bytes


def encode_secret(folder: PublisherFolder, seed: bytes, policy: Path) -> str:
    """Return a ``Secret`` as one line of text, which fits a CI system's secret variable."""
    fields = [folder.name, folder.id.hex(), folder.genesis_hash.hex(), folder.url, seed.hex()]
    lines = read_policy_file(policy).decode().splitlines(keepends=True)
    current = "".join(line for line in lines if not line.startswith(EARLIER_KEYWORD))  # secrets have a size limit
    return f"{SECRET_PREFIX}{b64encode(json.dumps([*fields, current]).encode()).decode()}\n"


def decode_secret(data: bytes) -> Secret:
    """Parse the text of ``encode_secret``. Raises OperatingError PUBLISHER-05, which never quotes the text."""
    text = in_utf8(data).decode(errors="replace")
    found = find_encoded(
        text if SECRET_PREFIX in "".join(text.split()) else SECRET_PREFIX + text, SECRET_PREFIX, _read_secret
    )
    if len(found) == 1:
        return found[0]
    step = "give the complete line that `glasslog publisher keys --add FILE` wrote"
    raise OperatingError("PUBLISHER-05", "the input is not a publisher's key, or is incomplete", step)


def _read_secret(body: str) -> Secret:
    try:
        name, publisher, genesis, url, seed, policy = map(str, json.loads(b64decode(body, validate=True)))
    except (TypeError, RecursionError) as error:
        raise ValueError("not a list of fields") from error
    secret = Secret(name, bytes.fromhex(publisher), bytes.fromhex(genesis), url, bytes.fromhex(seed), policy.encode())
    if not (is_publisher_name(name) and len(secret.seed) == SEED_BYTES and url.startswith(("http://", "https://"))):
        raise ValueError("an invalid field")
    return secret


def import_secret(path: Path, secret: Secret, url: str) -> tuple[PublisherFolder, PublisherStatus]:
    """Set a folder up with a secret's key and the sponsor at ``url``, if the verified log lists both.

    Raises:
        OperatingError: PUBLISHER-05 the folder is another publisher's; ENVELOPE-07; as ``find_sponsor``.
    """
    if (path / SETTINGS_FILE).exists() and PublisherFolder.read(path).id != secret.publisher:
        refuse("PUBLISHER-05", f"{path} belongs to another publisher", "choose another name with --context NAME")
    create_keys_folder(path)
    if not (policy := path / POLICY_FILE).exists() or not (path / SETTINGS_FILE).exists():
        write_private(policy, secret.policy, replace=True)
    with open_lookup(url, policy) as lookup:
        sponsor, records = find_sponsor(url, lookup), lookup.find_publisher_records(secret.publisher)
    key_sets = [entry.predicate for entry in records if isinstance(entry.predicate, KeySet)]
    key = Ed25519Key(secret.seed).public
    if not key_sets or encode_key(key) not in key_sets[-1].keys:
        step = "create another with `glasslog publisher keys --add FILE`"
        refuse("ENVELOPE-07", f"the key set of {secret.name} does not list the key {encode_key(key)}", step)
    names = [name for name in key_sets[-1].names if name.endswith(f"@{sponsor}")]
    if not names:
        refuse("ENVELOPE-07", f"{sponsor} is not a sponsor of {secret.name}", "give a sponsor with --sponsor URL")
    name = secret.name if secret.name in names else names[0]
    folder = PublisherFolder(path, name, secret.publisher, secret.genesis_hash, url)
    folder.write_key(secret.seed)
    folder.save()
    return folder, check_publisher(folder, url, policy)
