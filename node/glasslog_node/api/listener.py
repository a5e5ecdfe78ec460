"""A node's listening socket, which is bound again if its file is deleted (specs/protocol/storage.md, S31)."""

from __future__ import annotations

import socket
from collections.abc import Callable
from pathlib import Path

from glasslog_host.node_address import UNIX_PREFIX
from glasslog_store.open_files import OpenFiles


class Listener:
    """The socket at ``host:port`` or ``unix:/path``. It raises the errors of ``open_socket``."""

    def __init__(self, bind: str, open_socket: Callable[[str], socket.socket]) -> None:
        self._bind = bind
        self._open_socket = open_socket
        self._paths = [Path(bind.removeprefix(UNIX_PREFIX))] if bind.startswith(UNIX_PREFIX) else []
        self.socket = open_socket(bind)
        self._opened = OpenFiles(self._paths)

    def find_changed_file(self) -> str | None:
        """Return what happened to a Unix socket's file, without which no client can connect."""
        return self._opened.find_change()

    def renew(self) -> None:
        """Bind again if that file has changed. No server may use the socket meanwhile."""
        if self.find_changed_file() is None:
            return
        self.socket.close()
        self.socket = self._open_socket(self._bind)
        self._opened = OpenFiles(self._paths)

    def close(self) -> None:
        """Close the socket and remove its file, so that the next start finds no stale one."""
        if self.find_changed_file() is None:  # otherwise the file may be another process's
            for path in self._paths:
                path.unlink(missing_ok=True)
        self.socket.close()
