"""A validator's checkpoint keys of which some are in a PKCS#11 token, and the process that signs with those."""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import inf
from pathlib import Path

import trio

from glasslog.crypto.checkpoint import Checkpoint, cosignature_v1_message, subtree_v1_message
from glasslog.crypto.identity import Ed25519Key, MlDsa44Key
from glasslog.ledger.entry import Member
from glasslog_host.errors import OperatingError
from glasslog_host.keys.checkpoint_keys import CHECKPOINT_KEYS
from glasslog_host.keys.key_files import Purpose
from glasslog_host.keys.login_record import locate_node_record
from glasslog_host.keys.membership_requests import find_optional_key, list_public_keys
from glasslog_node.config import NodeConfig

ANSWER_SECONDS = 30.0  # then the process is replaced; a network HSM can take several seconds to log in
_TRIAL = b"glasslog-trial"  # no protocol message starts with it


@dataclass(frozen=True, slots=True)
class TokenKeys:
    """The checkpoint keys of the cosigner ``name``: each is either in ``in_files``, or in the token at ``uri``.

    The file ``logins`` records failed logins to that token.
    """

    name: str
    uri: str
    logins: Path
    in_token: Mapping[Purpose, bytes]
    in_files: Mapping[Purpose, Ed25519Key | MlDsa44Key]


def find_token_keys(config: NodeConfig, member: Member, network: str) -> TokenKeys | None:
    """Return a validator's checkpoint keys; None if no token is configured, or if all of them are files.

    The token is not contacted, so that a node starts and votes without it.

    Raises:
        OperatingError: KEY-nn, a key file is readable by others, or damaged.
    """
    if config.checkpoint_keys is None:
        return None
    in_token = dict[Purpose, bytes]()
    in_files = dict[Purpose, Ed25519Key | MlDsa44Key]()
    for purpose, public in list_public_keys(member).items():
        if purpose not in CHECKPOINT_KEYS or public is None:
            continue
        key = find_optional_key(config.keys, purpose, config.name, public)
        if key is None:
            in_token[purpose] = public
        elif purpose is Purpose.COSIGN_MLDSA44:
            in_files[purpose] = MlDsa44Key(key.seed)
        else:
            in_files[purpose] = Ed25519Key(key.seed)
    if not in_token:
        return None
    logins = locate_node_record(config.data)
    return TokenKeys(f"{member.name}/{network}", config.checkpoint_keys, logins, in_token, in_files)


class TokenProcess:
    """The worker that uses a token. It is started when needed, and replaced if it hangs or ends."""

    def __init__(self, *, retries_pin: bool = False) -> None:
        """``retries_pin`` is as for ``Token``."""
        self._retries_pin = retries_pin
        self._process: trio.Process | None = None
        self._turn = trio.Lock()
        self._asked_at = inf

    @property
    def waiting_seconds(self) -> float:
        """For how long the present request has had no answer; 0 if there is none."""
        return max(0.0, trio.current_time() - self._asked_at)

    async def cosign(self, keys: TokenKeys, checkpoint: Checkpoint, time: int) -> tuple[bytes, bytes, bytes]:
        """Return the signatures of ``CosignerKeys.sign``. Raises OperatingError PKCS11-nn."""
        messages = {
            Purpose.LOG: checkpoint.text.encode(),
            Purpose.COSIGN_ED25519: cosignature_v1_message(time, checkpoint.text),
            Purpose.COSIGN_MLDSA44: subtree_v1_message(keys.name, time, checkpoint),
        }
        requests = [(public, messages[purpose]) for purpose, public in keys.in_token.items()]
        signatures = dict(zip(keys.in_token, await self._sign(keys, requests), strict=True))
        for purpose, key in keys.in_files.items():
            signatures[purpose] = key.sign(messages[purpose])
        return signatures[Purpose.LOG], signatures[Purpose.COSIGN_ED25519], signatures[Purpose.COSIGN_MLDSA44]

    async def check(self, keys: TokenKeys) -> None:
        """Raise OperatingError PKCS11-nn unless the token signs with each key that it should have."""
        await self._sign(keys, [(public, _TRIAL) for public in keys.in_token.values()])

    async def _sign(self, keys: TokenKeys, requests: Sequence[tuple[bytes, bytes]]) -> list[bytes]:
        pairs = [[public.hex(), message.hex()] for public, message in requests]
        request = {"uri": keys.uri, "logins": str(keys.logins), "retries_pin": self._retries_pin, "sign": pairs}
        line = b""
        async with self._turn:
            self._asked_at = trio.current_time()
            try:
                with trio.fail_after(ANSWER_SECONDS):
                    line = await self._exchange(json.dumps(request).encode() + b"\n")
            except trio.TooSlowError:
                raise describe_silence(ANSWER_SECONDS) from None
            except (OSError, trio.BrokenResourceError) as error:
                raise OperatingError("PKCS11-11", f"the process that uses the token failed: {error}") from error
            finally:
                self._asked_at = inf
                if not line:  # a late answer must not be taken for that of the next request
                    await self.aclose()
        answer = json.loads(line)
        if "error" in answer:
            raise OperatingError(*answer["error"])
        return [bytes.fromhex(signature) for signature in answer["signatures"]]

    async def _exchange(self, request: bytes) -> bytes:
        if self._process is None:
            # In a session of its own, it outlasts Ctrl-C until the node stops, and has no terminal to ask for a PIN.
            command = [sys.executable, "-P", "-m", "glasslog_node.token_worker"]
            self._process = await trio.lowlevel.open_process(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True
            )
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        await self._process.stdin.send_all(request)
        line = b""
        while not line.endswith(b"\n"):
            part = await self._process.stdout.receive_some()
            if not part:
                raise trio.BrokenResourceError(f"it ended with status {await self._process.wait()}")
            line += part
        return line

    async def aclose(self) -> None:
        """End the worker. It gets a moment to log out."""
        process = self._process
        self._process = None
        if process is None:
            return
        assert process.stdin is not None
        assert process.stdout is not None
        with trio.move_on_after(1, shield=True):
            await process.stdin.aclose()
            await process.wait()
        process.kill()
        with trio.move_on_after(1, shield=True):  # a process that is blocked in a driver cannot be killed at once
            await process.stdout.aclose()
            await process.wait()


def describe_silence(seconds: float) -> OperatingError:
    """Return the error for a token that hangs."""
    return OperatingError("PKCS11-11", f"the token has not answered for {seconds:.0f} s")
