"""What the Python verifier reads in an input of each format, spelt as ``drivers/formats.ts`` spells it."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from hashlib import sha256
from typing import Any, NamedTuple

from explorer.javascript import ask
from glasslog.bundle.disclosure import check_openings
from glasslog.bundle.encoding import Bundle, PlacedLeaf
from glasslog.bundle.signers import find_signers
from glasslog.bundle.verifier import Finalizer, read_policy, verify_bundle
from glasslog.crypto import cose, merkle, tiles
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.identity import VerifierKey, verify_ed25519, verify_mldsa44
from glasslog.crypto.signed_note import Note
from glasslog.encoding import codec
from glasslog.encoding.lenient_cbor import decode_wellformed
from glasslog.encoding.statement import Statement, decode_statement
from glasslog.errors import ProofError, ProtocolError
from glasslog.ledger import entry
from glasslog.ledger.block import decode_header_leaf
from glasslog.ledger.independence import Independence
from glasslog.ledger.membership import read_genesis
from glasslog.ledger.timestamps import Date, read_clock_declaration
from glasslog.light.epoch_transitions import Epoch, EpochTransitionProof, verify_checkpoint
from glasslog.predicates.base import read_subjects
from glasslog.rule_versions import NEWEST, Rules
from glasslog.scitt.receipt import INCLUSION, CoseReceipt, count_signers
from glasslog.scitt.receipt_keys import parse_keyring
from glasslog.scitt.transparent_statement import TransparentStatement
from glasslog.sealing.openings import RevealedContent, decode_openings, read_openings
from glasslog.trust.policy import Policy, make_policy
from glasslog.trust.tlog_proof import TlogProof
from support.complete_blocks import verify_block

Case = tuple[Any, ...]
"""The name of a format, and what is given to its reader."""
_SAFE = 1 << 53
_KEYS = ("network", "vote", "log", "cosign", "postQuantum", "author", "governance")


# --- values ---------------------------------------------------------------------------------------


def spell(value: Any, *, as_item: bool = False) -> Any:
    """Spell CBOR as a ``Value`` of the library, or as an ``Item``, which tells floats and has keys of any kind."""
    match value:
        case float():
            number = value if math.isfinite(value) else None
            return {"value": number} if as_item else number
        case int() if abs(value) >= _SAFE:
            return str(value)
        case list():
            return [spell(one, as_item=as_item) for one in value]
        case dict() if as_item:
            return [[spell(key), spell(one, as_item=True)] for key, one in value.items()]
        case dict():
            return {key: spell(one) for key, one in value.items()}
        case codec.Tagged():
            return {"tag": spell(value.tag), "item": spell(value.value, as_item=True)}
        case _:
            return value


def plain(value: Any) -> Any:
    """Bytes as hexadecimal, and counters from 2**53 on as the nearest float, which is what JavaScript has of them."""
    match value:
        case bytes():
            return value.hex()
        case int() if abs(value) >= _SAFE:
            return float(value)
        case list() | tuple():
            return [plain(one) for one in value]
        case dict():
            return {key: plain(one) for key, one in value.items()}
        case _:
            return value


def holds[T](found: T) -> T:
    if not found:
        raise ProofError("PROOF-03", "it does not hold")
    return found


def _octets(text: str) -> bytes:
    return text.encode("utf-8", "surrogateescape")


def _item(data: bytes) -> object:
    return spell(codec.decode(data, size_max=len(data), tags=(18,)), as_item=True), data


def _value(data: bytes) -> object:
    value = codec.decode(data, size_max=len(data), text_keys_only=True)
    return spell(value), isinstance(value, list) and data


def tell_statement(statement: Statement | None) -> object:
    if statement is None:
        return None
    return {
        "id": sha256(codec.encode(statement)).digest(),
        "type": statement["predicateType"],
        "subjects": [{"name": one.name, "digest": one.digest} for one in read_subjects(statement)],
        "predicate": spell(statement.get("predicate", {})),
        "value": spell(statement),
    }


# --- leaves ---------------------------------------------------------------------------------------


def tell_member(member: entry.Member) -> dict[str, object]:
    return {"name": member.name, "role": member.role.name.lower(), "jurisdiction": member.jurisdiction}


def tell_independence(label: Independence) -> dict[str, object]:
    validators = [{"name": name, "jurisdiction": jurisdiction} for name, jurisdiction in label.validators]
    return {"kind": label.kind.value, "validators": validators}


def tell_date(date: Date) -> dict[str, object]:
    return {"time": date.time, "isBounded": date.is_bounded, "isOperators": date.is_operators}


def _signed(data: bytes) -> object:
    signed = cose.parse_signed_statement(data)
    headers = spell(signed.headers, as_item=True)
    return {"protected": signed.protected, "headers": headers, "payload": signed.payload, "signature": signed.signature}


def _leaf(data: bytes) -> object:
    told: dict[str, object]
    match leaf := entry.decode_leaf(data):
        case entry.StatementEntry():
            told = {"author": leaf.author, "number": leaf.seq}
            told["statement"] = tell_statement(decode_statement(leaf.statement))
        case entry.SealedEntry():
            told = {"author": leaf.author, "number": leaf.seq, "commitment": leaf.commitment}
        case entry.HeightEnd():
            told = {"height": leaf.height, "view": leaf.view, "epoch": leaf.epoch, "time": leaf.time}
            told |= {"members": leaf.membership_hash, "blocks": leaf.block_count}
        case entry.HeaderLeaf():
            told = {"sign1": leaf.sign1}
        case entry.Genesis():
            told = {"network": leaf.network, "origin": leaf.origin, "time": leaf.time, "members": leaf.membership_hash}
            told["isWaived"] = leaf.is_waived
        case entry.MembershipLeaf():
            keys = dict(zip(_KEYS, leaf.member.key_fields, strict=True))
            told = {"epoch": leaf.epoch, "member": tell_member(leaf.member), "keys": keys, "waives": leaf.member.waives}
        case entry.ChangeLeaf():
            told = {"change": leaf.change}
        case entry.SignedStatementLeaf():
            told = {"signed": _signed(data)}
    return {"kind": entry.leaf_kind(data).name.lower(), **told}


def _entry(data: bytes, author: str, number: int, version: int) -> object:
    entry.check_entry(data, author, number, Rules.of(version))
    return entry.leaf_kind(data).name.lower()


def _vote(data: bytes) -> object:
    said = read_clock_declaration(data)
    return said and {"author": said.author, "id": said.statement, "follows": said.follows}


def _header(data: bytes) -> object:
    header, payload, signature = decode_header_leaf(data)
    rules = Rules.of(1) if header.epoch is None else NEWEST
    return {
        "genesis": header.genesis_hash,
        "author": header.author,
        "block": header.seq,
        "previous": header.prev,
        "first": header.first,
        "count": header.count,
        "root": header.entries_root,
        "time": header.time,
        "version": rules.version,
        "epoch": 1 if header.epoch is None else header.epoch,
        "signed": cose.to_be_signed(payload, rules),
        "signature": signature,
    }


def _block(leaf: bytes, entries: bytes, founding: Sequence[bytes]) -> object:
    members = read_genesis(founding)[1]
    known: dict[str, Any] = {"genesis_hash": members.genesis_hash, "author_key": members.author_key}
    return verify_block(leaf, entries, verify=verify_ed25519, **known).header.count


def _founding(leaves: Sequence[bytes]) -> object:
    genesis, members = read_genesis(holds(leaves))
    return make_policy(genesis.origin, genesis.network, members).format().decode()


def _inclusion(index: int, size: int, leaf: bytes, path: Sequence[bytes], root: bytes) -> object:
    merkle.verify_inclusion(index, size, leaf, path, root)
    return True


def _consistency(older: int, newer: int, first: bytes, proof: Sequence[bytes], second: bytes) -> object:
    merkle.verify_consistency(older, newer, proof, first, second)
    return True


# --- notes and policies ---------------------------------------------------------------------------


def _key(key: VerifierKey) -> object:
    return {"name": key.name, "label": f"{key.name}+{key.key_id.hex()}", "type": key.type, "key": key.key}


def _note(data: bytes) -> object:
    note = Note.parse(data)
    lines = [
        {"name": line.name, "label": f"{line.name}+{line.key_id.hex()}", "signature": line.signature}
        for line in note.lines
    ]
    return {"text": note.text, "lines": lines}


def _checkpoint(checkpoint: Checkpoint) -> dict[str, object]:
    return {"origin": checkpoint.origin, "size": checkpoint.size, "root": checkpoint.root}


def _policy(text: str) -> object:
    policy = Policy.parse(_octets(text))
    return {
        "logs": [_key(key) for key, _ in policy.logs],
        "witnesses": [[one.name, _key(one.key)] for one in policy.witnesses],
        "groups": [[one.name, {"needed": one.threshold, "members": one.members}] for one in policy.groups],
        "quorum": policy.quorum,
    }


def _read_validators(text: str) -> Policy:
    """As a command reads the file (specs/protocol/auditing.md, Over HTTP)."""
    return read_policy(_octets(text.removeprefix("\ufeff").replace("\r\n", "\n")))


def _validators(text: str) -> object:
    bft = _read_validators(text).bft()
    return Policy.build(bft.origin, bft.network, bft.members).format().decode()


def _satisfied(data: bytes, policy: str) -> None:
    Policy.parse(_octets(policy)).check(Note.parse(data))


def tell_cosigners(finalizers: Iterable[Finalizer]) -> object:
    return [
        {"name": one.name, "role": "validator", "jurisdiction": one.jurisdiction, "time": one.time * 1_000}
        for one in finalizers
    ]


def _finalized(data: bytes, text: str) -> object:
    policy = _read_validators(text)
    head = verify_checkpoint(data, policy)
    cosigners = tell_cosigners(head.finalized_by)
    return {**_checkpoint(head.checkpoint), "note": data, "cosigners": cosigners}


def _hand_over(data: bytes, policy: str) -> object:
    head, epoch = EpochTransitionProof.decode(data).follow(Epoch(0, _read_validators(policy)), b"")
    size, root = head.checkpoint.size, head.checkpoint.root
    return {"policy": epoch.policy.format().decode(), "epoch": epoch.number, "size": size, "root": root}


# --- proofs ---------------------------------------------------------------------------------------


def _tlog_proof_form(data: bytes) -> object:
    proof = TlogProof.parse(data)
    return {"index": proof.index, "path": proof.path, "note": proof.checkpoint}


def _tlog_proof(data: bytes, leaf: bytes, policy: str) -> object:
    proof = TlogProof.parse(data)
    proof.verify(merkle.hash_leaf(leaf), Policy.parse(_octets(policy)))
    return {**_checkpoint(Checkpoint.parse(Note.parse(proof.checkpoint).text)), "index": proof.index}


def _placed(placed: PlacedLeaf) -> dict[str, object]:
    return {"index": placed.index, "leaf": placed.leaf, "path": merkle.split_path(placed.path)}


def _bundle_form(data: bytes) -> object:
    bundle = Bundle.decode(data)
    own = _placed(PlacedLeaf(bundle.index, bundle.entry, bundle.entry_path))
    own |= {"position": bundle.position, "inBlock": merkle.split_path(bundle.block_path)}
    date = bundle.date and {
        "ending": _placed(bundle.date.ending),
        "before": bundle.date.before and _placed(bundle.date.before),
        "rules": [_placed(rule) for rule in bundle.date.rules],
    }
    return own, bundle.members, date, bundle.opening is not None, bundle.checkpoint


def _field(value: codec.Value) -> object:
    try:
        return spell(codec.decode(codec.encode(value), size_max=1 << 20, text_keys_only=True))
    except ProtocolError:
        return spell(value, as_item=True)


def _opened(opened: RevealedContent) -> object:
    fields = [[name, _field(value)] for name, value in opened.fields.items()] if opened.count else []
    return {"fields": fields, "isComplete": opened.complete, "statement": tell_statement(opened.statement)}


def _openings(data: bytes) -> object:
    opened = read_openings(decode_openings(data))
    return {"salt": opened.salt, "content": opened.content_root, "opened": _opened(opened)}


def _bundle(data: bytes, text: str, openings: bytes | None) -> object:
    policy = _read_validators(text)
    shown, bundle = verify_bundle(data, policy), Bundle.decode(data)
    signers = find_signers(Note.parse(bundle.checkpoint), policy)
    bft = signers.bft
    opened = bundle.opening and read_openings([bundle.opening])
    if openings is not None:
        opened = check_openings(replace(bundle, opening=None).encode(), decode_openings(openings))
    admitted = entry.decode_leaf(bundle.member)
    assert isinstance(admitted, entry.MembershipLeaf)
    return {
        "origin": shown.origin,
        "network": shown.network,
        "genesis": shown.genesis_hash,
        "size": shown.size,
        "root": shown.root,
        "note": bundle.checkpoint,
        "quorum": shown.quorum,
        "index": shown.index,
        "leaf": shown.leaf,
        "cosigners": tell_cosigners(shown.finalized_by),
        "validators": [
            {"name": one.name, "role": "validator", "jurisdiction": one.jurisdiction} for one in bft.members
        ],
        "author": tell_member(admitted.member),
        "kind": shown.kind.name.lower(),
        "number": shown.number,
        "statement": tell_statement(None if bundle.opening else shown.statement),
        "block": shown.block,
        "authorTime": shown.author_time,
        "noLaterThan": shown.no_later_than * 1_000,
        "date": shown.date and tell_date(shown.date),
        "independence": tell_independence(shown.independence),
        "hasWaiver": entry.decode_leaf(bundle.genesis).is_waived,
        "earlierEpoch": signers.earlier and signers.earlier.number,
        "opened": opened and _opened(opened),
    }


# --- receipts -------------------------------------------------------------------------------------


def _receipt_keys(text: str) -> object:
    return sorted(f"{name} {key.kid.hex()}" for name, held in parse_keyring(_octets(text)).items() for key in held)


def _receipt_form(data: bytes) -> object:
    one = CoseReceipt.parse(data)
    return {
        "algorithm": spell(one.algorithm),
        "kid": one.kid,
        "issuer": one.issuer,
        "path": one.path,
        "checkpoint": _checkpoint(one.checkpoint),
        "isInclusion": one.kind == INCLUSION,
        "numbers": one.numbers,
        "signed": cose.signature_structure(one.protected, one.checkpoint.root),
        "signature": one.signature,
    }


def _receipt(data: bytes, of: bytes | str, keys: str) -> object:
    one = CoseReceipt.parse(data)
    held = parse_keyring(_octets(keys))
    name, key = holds([(name, key) for name in held for key in held[name] if key.kid == one.kid])[0]
    if isinstance(of, str):
        one.verify_consistency(Checkpoint.parse(of), key)
    else:
        one.verify_inclusion(of, key)
    return {**_checkpoint(one.checkpoint), "validator": name, "index": None if isinstance(of, str) else one.numbers[1]}


def _transparent_form(data: bytes) -> object:
    statement = TransparentStatement.parse(data)
    return {"leaf": statement.leaf, "receipts": statement.receipts}


def _transparent(data: bytes, policy: str, keys: str) -> object:
    statement, bft, held = (
        TransparentStatement.parse(data),
        _read_validators(policy).bft(),
        parse_keyring(_octets(keys)),
    )
    theirs = {one.name: held.get(one.name, ()) for one in bft.members}
    signers = count_signers(statement.receipts, statement.leaf, bft.origin, theirs, needed=bft.quorum)
    told = {"index": signers.index, "validators": signers.validators, "leaf": statement.leaf}
    return {**_checkpoint(signers.checkpoint), **told, "signed": _signed(statement.leaf)}


JUDGES: Mapping[str, Callable[..., object]] = {
    "item": _item,
    "value": _value,
    "loose": lambda data: spell(decode_wellformed(data), as_item=True),
    "statement": lambda data, version: (tell_statement(decode_statement(data, Rules.of(version))), data),
    "leaf": _leaf,
    "entry": _entry,
    "vote": _vote,
    "signed": _signed,
    "header": _header,
    "block": _block,
    "entries": tiles.split_entries,
    "tile-path": lambda level, *at: tiles.entries_path(*at) if level == "entries" else tiles.tile_path(level, *at),
    "founding": _founding,
    "inclusion": _inclusion,
    "consistency": _consistency,
    "ed25519": lambda *given: holds(verify_ed25519(*given)),
    "mldsa44": lambda *given: holds(verify_mldsa44(*given)),
    "key": lambda text: _key(VerifierKey.parse(text)),
    "note": _note,
    "checkpoint": lambda data: _checkpoint(Checkpoint.parse(Note.parse(data).text)),
    "policy": _policy,
    "validators": _validators,
    "satisfied": _satisfied,
    "finalized": _finalized,
    "hand-over": _hand_over,
    "tlog-proof-form": _tlog_proof_form,
    "tlog-proof": _tlog_proof,
    "bundle-form": _bundle_form,
    "bundle": _bundle,
    "openings": _openings,
    "receipt-keys": _receipt_keys,
    "receipt-form": _receipt_form,
    "receipt": _receipt,
    "transparent-form": _transparent_form,
    "transparent": _transparent,
}


# --- comparing ------------------------------------------------------------------------------------


class Agreed(NamedTuple):
    """Whether both took each case, and how many of each format they took and refused."""

    taken: list[bool]
    passed: Counter[str]
    refused: Counter[str]


def ask_library(cases: Sequence[Case]) -> list[dict[str, Any]]:
    """Return what the TypeScript library reads in each case, or its refusal."""
    table: dict[bytes | str, int] = {}

    def name(given: object) -> object:
        if isinstance(given, bytes | str):
            return {"at": table.setdefault(given, len(table))}
        return [name(one) for one in given] if isinstance(given, list | tuple) else given

    named = [[case[0], *map(name, case[1:])] for case in cases]
    listed = [{"bytes": one.hex()} if isinstance(one, bytes) else one for one in table]
    answers: list[dict[str, Any]] = ask("formats", {"table": listed, "cases": named}, timeout=1_800)
    return answers


def compare(cases: Sequence[Case]) -> Agreed:
    """Require that both implementations refuse the same cases, and read the same in all others."""
    agreed, differences = Agreed([], Counter(), Counter()), list[str]()
    for case, theirs in zip(cases, ask_library(cases), strict=True):
        try:
            ours = {"read": plain(JUDGES[case[0]](*case[1:]))}
        except ProtocolError as error:
            ours = {"refused": str(error)}
        if ("refused" not in theirs) if "refused" in ours else (plain(theirs) != ours):
            differences.append(f"{plain(case)!s:.700}\n  Python: {ours!s:.700}\n  TypeScript: {theirs!s:.700}")
        agreed.taken.append("read" in ours)
        (agreed.passed if "read" in ours else agreed.refused)[case[0]] += 1
    assert not differences, "\n".join([f"{len(differences)} of {len(cases)} differ", *differences[:12]])
    formats = sorted(agreed.passed | agreed.refused)
    counts = ", ".join(f"{one} {agreed.passed[one]}/{agreed.refused[one]}" for one in formats)
    print(f"{agreed.passed.total()} passed/{agreed.refused.total()} refused: {counts}")  # noqa: T201 - for pytest -s
    return agreed
