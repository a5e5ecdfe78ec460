"""Reach a node's admin socket, and recognise the submissions that need it."""

from __future__ import annotations

import os
import re
from collections.abc import Generator
from contextlib import contextmanager
from pathlib import Path

from glasslog_host.files.temporary_files import temporary_folder
from glasslog_host.node_address import UNIX_PREFIX

UNIX_PATH_BYTES_MAX = 100  # sun_path holds 108 bytes on Linux, 104 on the BSDs, with its final zero
MEMBER_ONLY = re.compile(
    rb"urn:glasslog:predicate:"
    rb"(compromise-notice|validator-rules|search-index|receipt-key|publisher|publisher-keys|relayed|sealed"
    rb"|withholding):v\d+"
)
"""The attestation types that speak for the member's keys, node or publishers, and need the scope ``member``."""


def prefers_admin_socket(admin: str, token: str | None, body: bytes) -> bool:
    """Return whether to submit through the admin socket: this user may open it, and the token may not be enough."""
    if token is not None and not MEMBER_ONLY.search(body):
        return False
    return os.access(admin.removeprefix(UNIX_PREFIX), os.W_OK)


@contextmanager
def shorten_socket_path(path: str) -> Generator[str]:
    """Yield a path to the same socket that fits in ``sun_path``, through a temporary link to its folder if needed."""
    if len(os.fsencode(path)) <= UNIX_PATH_BYTES_MAX:
        yield path
        return
    target = Path(path).absolute()
    with temporary_folder("/tmp") as folder:  # noqa: S108 - TMPDIR may be too long itself
        link = folder / "d"
        link.symlink_to(target.parent)
        yield str(link / target.name)
