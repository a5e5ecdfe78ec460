"""A publisher's folder on one machine.

::

    publisher.json                the name, ID and network, and the sponsor's address
    publisher-signing.key         this machine's signing key
    next/publisher-signing.key    its successor, until the log has the key set that lists it
    publisher-root.key            the root key, until its owner takes it offline
    policy                        the trust policy, if the key was imported
    journal.sqlite                what this machine has signed, and how far it has read the log
"""

from __future__ import annotations

import json
from dataclasses import dataclass, field
from pathlib import Path

from glasslog.crypto.identity import Ed25519Key
from glasslog.predicates.publishers import is_publisher_name
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import read_small, write_private
from glasslog_host.keys.key_files import Purpose, SecretKey, create_keys_folder, encode_key, key_path, read_key

SETTINGS_FILE = "publisher.json"
POLICY_FILE = "policy"
NEXT_KEY = "next"
_VERSION = 1


@dataclass(frozen=True, slots=True)
class PublisherFolder:
    """The settings in a publisher's folder. ``request`` is the admission request for ``name``, if one was made here."""

    path: Path
    name: str
    id: bytes
    genesis_hash: bytes
    url: str
    request: str | None = field(default=None, repr=False)

    @classmethod
    def read(cls, path: Path) -> PublisherFolder:
        """Read a folder's settings.

        Raises:
            OperatingError: FILE-01 they cannot be read; PUBLISHER-01 they are damaged or of a newer version.
        """
        file = path / SETTINGS_FILE
        data = read_small(file, 1 << 20, "give a folder that `glasslog publisher new` or `publisher import` created")
        try:
            value = json.loads(data)
            identity = bytes.fromhex(value["publisher"]), bytes.fromhex(value["genesis"])
            if value["version"] != _VERSION or not is_publisher_name(value["name"]):
                refuse("PUBLISHER-01", f"{file} has an unknown version or an invalid name")
            return cls(path, value["name"], *identity, str(value["url"]), value.get("request"))
        except (ValueError, TypeError, KeyError, AttributeError, RecursionError) as error:
            raise OperatingError("PUBLISHER-01", f"{file} is damaged") from error

    def save(self) -> None:
        """Write the settings atomically. Raises OperatingError FILE-08 or KEY-03."""
        value = {
            "version": _VERSION,
            "name": self.name,
            "publisher": self.id.hex(),
            "genesis": self.genesis_hash.hex(),
            "url": self.url,
            "request": self.request,
        }
        create_keys_folder(self.path)
        write_private(self.path / SETTINGS_FILE, (json.dumps(value, indent=2) + "\n").encode(), replace=True)

    def read_key(self, below: str = "") -> Ed25519Key:
        """Return the signing key, or the one in a subfolder. Raises as ``key_files.read_key``."""
        return Ed25519Key(read_key(self.path / below, Purpose.PUBLISHER_SIGNING, self.id.hex()).seed)

    def write_key(self, seed: bytes, below: str = "") -> None:
        """Store the signing key, or one in a subfolder. Raises as ``save``."""
        create_keys_folder(self.path / below)
        text = encode_key(SecretKey(Purpose.PUBLISHER_SIGNING, self.id.hex(), seed))
        write_private(key_path(self.path / below, Purpose.PUBLISHER_SIGNING), text.encode(), replace=True)
