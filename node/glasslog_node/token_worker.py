"""The process in which a node uses its PKCS#11 token, so that a vendor's module cannot block or crash the node.

Each line of standard input is a JSON request that names a token, with pairs of a public key and a message. Each line of
standard output has their signatures or an error. The process ends with its input.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING

from glasslog_host.errors import OperatingError
from glasslog_host.keys.checkpoint_keys import parse_token_uri
from glasslog_host.keys.governance_key import open_token

if TYPE_CHECKING:
    from glasslog_host.keys.pkcs11_keys import Token, TokenKey


class _Signer:
    """Signs in one session for as long as that works."""

    def __init__(self) -> None:
        self._opened = ExitStack()
        self._uri = ""
        self._token: Token | None = None
        self._keys: dict[bytes, TokenKey] = {}

    def sign(
        self, uri: str, logins: Path, requests: Sequence[tuple[bytes, bytes]], *, retries_pin: bool
    ) -> list[bytes]:
        """Return a signature for each public key and message. Raises OperatingError PKCS11-nn."""
        if self._token is not None and uri == self._uri:
            try:
                return self._sign_with(self._token, requests)
            except OperatingError:
                pass  # a session does not outlast a restart of the token, and a new one shows the true cause
        self.close()
        token = self._opened.enter_context(open_token(parse_token_uri(uri), logins, retries_pin=retries_pin))
        signatures = self._sign_with(token, requests)
        self._uri = uri
        self._token = token
        return signatures

    def _sign_with(self, token: Token, requests: Sequence[tuple[bytes, bytes]]) -> list[bytes]:
        for public, _ in requests:
            if public not in self._keys:
                self._keys[public] = token.require_key("this validator", public)
        return [self._keys[public].sign(message) for public, message in requests]

    def close(self) -> None:
        """Log out."""
        self._token = None
        self._keys.clear()
        self._opened.close()


def main() -> None:
    """Answer requests until standard input ends."""
    answers = os.fdopen(os.dup(sys.stdout.fileno()), "w")
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())  # some modules print
    signer = _Signer()
    for line in sys.stdin:
        request = json.loads(line)
        pairs = [(bytes.fromhex(public), bytes.fromhex(message)) for public, message in request["sign"]]
        try:
            signatures = signer.sign(request["uri"], Path(request["logins"]), pairs, retries_pin=request["retries_pin"])
            answer = {"signatures": [signature.hex() for signature in signatures]}
        except OperatingError as error:
            answer = {"error": [error.code, error.fact, error.next_step]}
        answers.write(json.dumps(answer) + "\n")
        answers.flush()
    signer.close()


if __name__ == "__main__":
    main()
