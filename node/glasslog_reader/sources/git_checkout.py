"""Recognise a log's files that a Git checkout altered, so that such a copy is unreadable and not broken (P7)."""

from __future__ import annotations

from glasslog_host.errors import refuse

_LFS_POINTER = b"version https://git-lfs.github.com/"
_LFS_POINTER_BYTES_MAX = 1_024
_CONVERTED_SEPARATOR = "\r\n\r\n\N{EM DASH} ".encode()  # between a signed checkpoint's text and its first signature


def has_converted_checkpoint(data: bytes) -> bool:
    """Return whether the data contains a signed checkpoint, and all its line ends were converted from LF to CRLF."""
    return _CONVERTED_SEPARATOR in data and data.count(b"\n") == data.count(b"\r\n")


def require_unaltered(where: str, path: str, data: bytes) -> None:
    """Check the file at a ``path`` of a log's layout; ``where`` names it in errors.

    Raises:
        OperatingError: SOURCE-07, it is a Git LFS pointer, or a signed checkpoint with converted line ends.
    """
    if len(data) <= _LFS_POINTER_BYTES_MAX and data.startswith(_LFS_POINTER):
        fact = f"{where} is a Git LFS pointer: its content was not downloaded"
        refuse("SOURCE-07", fact, "run `git lfs pull` in the clone that this copy of the log comes from")
    if not path.startswith(("tile/", "index/")) and has_converted_checkpoint(data):  # authors choose entries' bytes
        fact = f"the line ends of {where} were converted to CRLF, as Git does with core.autocrlf"
        step = (
            "clone the copy again with `git clone --config core.autocrlf=false URL`; "
            "its maintainer can prevent this with the line `* -text` in .gitattributes"
        )
        refuse("SOURCE-07", fact, step)
