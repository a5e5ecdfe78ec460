"""The watermark key file. Its holder can forge and remove the watermark."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, Literal, Self, get_args

from glasslog.detection.watermark.g_value_scoring import LAYERS_MAX
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import write_private
from glasslog_lab.sealing.vault import read_private

Use = Literal["text", "labels", "dataset"]
_FORMAT_FIELD = "glasslog-coins-key"
_BYTES_MAX = 65_536
_NEXT = "name the key file that `glasslog watermark init` wrote"


@dataclass(frozen=True, slots=True)
class ServingKey:
    """A watermark key with its settings. ``coins`` is the ID of the attestation that announced its secret."""

    key: bytes = field(repr=False)
    coins: bytes
    use: Use
    layers: int
    group: str | None = None
    institute: str | None = None  # the operator of the beacon that went into the key
    quality: str | None = None  # the summary from `watermark evaluate`, once it has run
    publisher: str | None = None  # the owner's ID in hexadecimal, if it is a publisher

    def require(self, use: Use) -> None:
        """Raise COINS-13 unless the watermark key was created for this use, such as text or labels."""
        if self.use != use:
            step = f"create one with `glasslog watermark init --use {use}`"
            refuse("COINS-13", f"the key is for {self.use}, not for {use}", step)

    def write(self, path: Path) -> None:
        """Write a key file that only its owner can read.

        Raises:
            OperatingError: FILE-10 if the file exists; FILE-08 if it cannot be written.
        """
        self._write(path, replace=False)

    def note_quality(self, path: Path, measured: str) -> None:
        """Record a quality evaluation in the key file. Raises as ``write``."""
        self._write(path, replace=True, quality=measured)

    def _write(self, path: Path, *, replace: bool, **other: str) -> None:
        value = {**asdict(self), "key": self.key.hex(), "coins": self.coins.hex(), **other}
        data = json.dumps({_FORMAT_FIELD: 1, **value}, indent=2).encode() + b"\n"
        write_private(path, data, replace=replace)

    @classmethod
    def read(cls, path: Path) -> Self:
        """Read a key file.

        Args:
            path: The file that ``glasslog watermark init`` wrote.

        Returns:
            The key and its settings.

        Raises:
            OperatingError: FILE-01 if it is missing; SEAL-20 if other users can read it; COINS-10 if it is invalid.
        """
        data = read_private(path, _BYTES_MAX)
        if data is None:
            refuse("FILE-01", f"{path} does not exist")
        try:
            value: dict[str, Any] = json.loads(data)
            del value[_FORMAT_FIELD]
            value |= {"key": bytes.fromhex(value["key"]), "coins": bytes.fromhex(value["coins"])}
            found = cls(**value)
        except ValueError, KeyError, TypeError, AttributeError, RecursionError:
            found = None
        if found is None or not found.is_valid:
            refuse("COINS-10", f"{path} is not a watermark key file", _NEXT)
        return found

    @property
    def is_valid(self) -> bool:
        """Whether all fields are valid. A truncated key would silently give different g-values."""
        sizes = {len(self.key), len(self.coins)} == {32}
        return sizes and self.use in get_args(Use) and type(self.layers) is int and 1 <= self.layers <= LAYERS_MAX
