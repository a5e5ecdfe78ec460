"""Who is no member yet can publish through an institute, and a key that is a member's no more can enter nothing."""

from __future__ import annotations

import secrets
from pathlib import Path

import trio
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from glasslog.consensus.messages import BlockBody
from glasslog.consensus.wire import encode_message
from glasslog.crypto.cose import signature_structure
from glasslog.crypto.identity import Ed25519Key
from glasslog.encoding import codec
from glasslog.ledger.block_body import build_block
from glasslog.ledger.entry import number_entry
from glasslog.scitt.transparent_statement import CWT_CLAIMS, ISS, SUB
from glasslog_host.files.genesis_file import load_genesis
from glasslog_host.keys.key_files import Purpose, read_key
from glasslog_node.startup import make_transport
from glasslog_store.store import Store
from glasslog_trials.testnet_runner import open_client
from support.waiting import PATIENCE
from system.chaos.rig import peer_faults, statement_of, until
from system.lifecycle.door import LAB
from system.lifecycle.life import Life

_ALGORITHM, _ED25519, _COSE_SIGN1 = 1, -19, 18


def _sign(key: Ed25519PrivateKey, issuer: str) -> bytes:
    """Return a Signed Statement, as any SCITT client makes one."""
    protected = codec.encode({_ALGORITHM: _ED25519, CWT_CLAIMS: {ISS: issuer, SUB: "model"}})
    payload = b'{"model": "first"}'
    signature = key.sign(signature_structure(protected, payload))
    return codec.encode(codec.Tagged(_COSE_SIGN1, [protected, {}, payload, signature]))


async def publish_as_guest(life: Life, lab: str, host: str) -> None:
    """A lab that waits for its place publishes under its own signature, without the institute's token."""
    key, issuer, folder = Ed25519PrivateKey.generate(), f"https://{lab}", life.net / host
    (folder / "guest.pem").write_bytes(key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo))
    (folder / "issuers").write_text(f"{issuer} guest.pem\n")
    settings = '[http]\nscitt_issuers = "issuers"\nscitt_without_token = true\n'
    (folder / "config.toml").write_text((folder / "config.toml").read_text().replace("[http]\n", settings))
    await life.restart(host)
    statement = _sign(key, issuer)
    headers = {"content-type": "application/cose", "prefer": "wait=60"}
    async with open_client(life.members[host].config, timeout=PATIENCE) as client:
        refused = await client.post("/entries", content=_sign(Ed25519PrivateKey.generate(), issuer), headers=headers)
        assert refused.status_code == 400, "a statement under the lab's name is taken by another key"
        taken = await client.post("/entries", content=statement, headers=headers)
        assert taken.status_code == 201, taken.content
        index = int(taken.headers["location"].rpartition("/")[2])
    await life.type(life.auditor, f"log prove {index} -o guest.bundle --node {life.address(host)}")
    await life.type(life.auditor, "verify guest.bundle --policy policy", says=host)
    assert statement in (life.auditor / "guest.bundle").read_bytes()


async def check_old_key_is_void(life: Life, stolen: Path) -> None:
    """Every validator refuses the very block that is due if the old key signed it, even over the lab's own links."""
    lab = life.members[LAB]
    await life.stop(LAB)
    network = load_genesis(lab.config.genesis)
    with Store.open(life.members[life.validators[0]].config.data, readonly=True) as store:
        epochs, tip = store.epochs(), store.tip(LAB)
    assert tip is not None
    block = build_block(
        [number_entry(LAB, tip.next_entry, statement_of(secrets.token_bytes(32)))],
        genesis_hash=network.hash,
        author=LAB,
        seq=tip.seq + 1,
        prev=tip.hash,
        first=tip.next_entry,
        time=1,
        term=epochs[-1].members.term,
        sign=Ed25519Key(read_key(stolen, Purpose.AUTHOR, LAB).seed).sign,
    )
    transport = make_transport(lab.config, epochs[-1].members.author(LAB), network, epochs)

    async def listen() -> None:
        async for _ in transport.events:
            pass

    async def is_refused_by_all() -> bool:
        transport.send(life.validators, encode_message(BlockBody(block.leaf, block.entries)))
        await trio.sleep(1)
        return all([(await peer_faults(life.members[name]))[LAB, "BLOCK-05"] for name in life.validators])

    async with trio.open_nursery() as nursery:
        await nursery.start(transport.run)
        nursery.start_soon(listen)
        await until("every validator refuses the block of the old key", is_refused_by_all)
        nursery.cancel_scope.cancel()
    await life.start(LAB)
    await life.publish(LAB)
