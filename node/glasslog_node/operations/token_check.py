"""Check a validator's checkpoint keys in a PKCS#11 token, for ``glasslog node check``."""

from __future__ import annotations

from contextlib import aclosing

from glasslog.ledger.entry import Member
from glasslog_host.keys.checkpoint_keys import MLDSA_FILE_COST
from glasslog_host.keys.key_files import Purpose
from glasslog_node.config import NodeConfig
from glasslog_node.token_keys import TokenProcess, find_token_keys


async def check_token_keys(config: NodeConfig, member: Member, network: str) -> str:
    """Have the token sign with each of its keys, and say what the keys that are files cost.

    Raises:
        OperatingError: PKCS11-nn, KEY-nn.
    """
    keys = find_token_keys(config, member, network)
    if keys is None:
        return "the token has no key of this epoch; keys move there by a rotation"
    async with aclosing(TokenProcess(retries_pin=True)) as process:
        await process.check(keys)
    fact = f"the token signs with {', '.join(purpose.value for purpose in keys.in_token)}"
    if not keys.in_files:
        return f"{fact}; no file has a key that readers trust"
    if [*keys.in_files] == [Purpose.COSIGN_MLDSA44]:
        return f"{fact}, but cosign-mldsa44 is a file: {MLDSA_FILE_COST}. A token with ML-DSA avoids that"
    files = ", ".join(purpose.value for purpose in keys.in_files)
    return f"{fact}, but files have {files}: whoever copies them can sign with them, until you rotate them too"
