"""The log's side of C2SP tlog-witness: build requests and verify witnesses' responses (specs/protocol/witnessing.md).

A witness is not a network member. It remembers a log's latest checkpoint and cosigns only consistent extensions. So
even if all validators collude, they cannot show a split view to clients that require its cosignature.
"""

from __future__ import annotations

import re
from base64 import b64encode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from types import MappingProxyType

from glasslog.crypto.checkpoint import check_line
from glasslog.crypto.identity import VerifierKey
from glasslog.crypto.merkle import SIZE_MAX
from glasslog.crypto.signed_note import NOTE_LINES_MAX, Note, NoteLine, verify_note
from glasslog.errors import DecodeError, ProofError, SignatureError, UndecidedError
from glasslog.trust.policy import BFT_GROUP, Group, Policy, Witness, select_validators, select_witnesses

REQUEST_BYTES_MAX = 10 << 10  # what the strictest public witness reads
ANSWER_BYTES_MAX = 64 << 10
PROOF_HASHES_MAX = 63
_SIZE = re.compile(rb"(0|[1-9][0-9]{0,18})\n")


def format_request(old_size: int, proof: Sequence[bytes], note: Note) -> bytes:
    """Return the body of ``add-checkpoint``: ``old``, a line for each hash, an empty line, and the checkpoint.

    Only the log's own signatures are sent (N2), as many as fit ``REQUEST_BYTES_MAX``.

    Raises:
        ProofError: WITNESS-01, the log has not signed the checkpoint.
    """
    if not 0 <= old_size <= SIZE_MAX or len(proof) > PROOF_HASHES_MAX:
        raise ValueError(f"the old size {old_size} is out of range, or the proof of {len(proof)} hashes is too long")
    head = "".join([f"old {old_size}\n", *[f"{b64encode(value).decode()}\n" for value in proof], "\n"]).encode()
    origin = note.text.partition("\n")[0]
    body = head + note.text.encode() + b"\n"
    signed = False
    for line in note.lines:
        added = line.format().encode()
        if line.name == origin and len(body) + len(added) <= REQUEST_BYTES_MAX:
            body += added
            signed = True
    if not signed:
        raise ProofError("WITNESS-01", f"the checkpoint has no signature under the log's own name, {origin}")
    return body


def read_cosignatures(answer: bytes, text: str, keys: Sequence[VerifierKey]) -> tuple[NoteLine, ...]:
    """Verify a witness's response for the checkpoint ``text``, and return the lines by ``keys``, in their order.

    Raises:
        DecodeError: WITNESS-02 or NOTE-nn if the response is not a list of signature lines.
        SignatureError: NOTE-05 for an invalid cosignature; WITNESS-03 if none is by these keys, or one has no time.
    """
    if len(answer) > ANSWER_BYTES_MAX:
        raise DecodeError("WITNESS-02", f"the response has more than {ANSWER_BYTES_MAX} bytes")
    note = Note.parse(f"{text}\n".encode() + answer)
    if note.text != text:
        raise DecodeError("WITNESS-02", "the response contains more than signature lines")
    verified = set(verify_note(note, keys, check=check_line))
    lines = {(line.name, line.key_id): line for line in note.lines}
    found = tuple([lines[key.name, key.key_id] for key in keys if key in verified])
    if not found:
        raise SignatureError("WITNESS-03", "the response has no signature by a key of this witness")
    if not all(line.time for line in found):
        raise SignatureError(
            "WITNESS-03", "a cosignature has no timestamp, so it says nothing about the largest tree seen"
        )
    return found


def read_size(answer: bytes) -> int:
    """Return the witness's tree size from a 409 Conflict response; raise ``DecodeError`` WITNESS-02 if malformed."""
    found = _SIZE.fullmatch(answer)
    if found is None or int(found[1]) > SIZE_MAX:
        raise DecodeError("WITNESS-02", "the 409 response is not a decimal size followed by a newline")
    return int(found[1])


def count_witness_room(note: Note) -> int:
    """Return how many witnesses' lines fit beside the validators' cosignatures and one log signature (N4).

    That is at least 33 for up to 49 validators, and 13 for the largest network.
    """
    origin = note.text.partition("\n")[0]
    return NOTE_LINES_MAX - 1 - sum(line.name != origin for line in note.lines)


def add_cosignatures(note: Note, witnesses: Sequence[Sequence[NoteLine]]) -> Note:
    """Return a signed checkpoint with each witness's cosignatures appended (N4).

    Standard clients read at most 100 lines. Above that, all log signatures but the first are dropped, then the last
    witnesses' second cosignatures, and then the last witnesses. A validator's cosignatures always stay, because it
    counts only with both.
    """
    room = count_witness_room(note)
    kept = [lines for lines in witnesses if lines][:room]
    spare = room - len(kept)
    added: list[NoteLine] = []
    for first, *further in kept:
        fitting = further[:spare]
        added += [first, *fitting]
        spare -= len(fitting)
    own = note.lines
    if len(own) + len(added) > NOTE_LINES_MAX:
        origin = note.text.partition("\n")[0]
        log_signature = [line for line in own if line.name == origin][:1]
        own = tuple([line for line in own if line.name != origin or line in log_signature])
    return Note(note.text, (*own, *added))


# --- policies that name witnesses (N7) ------------------------------------------------------------

WITNESSES_GROUP = "witnesses"
WITNESSED_GROUP = "witnessed"


@dataclass(frozen=True, slots=True)
class Witnessed:
    """The cosignatures that satisfy a trust policy's witnesses.

    Attributes:
        names: The key names of the policy's witnesses that cosigned.
        time: The latest time, in seconds since 1970, at or after which enough of them cosigned.
        cosignatures: The signature lines of all witnesses, also of those that only other readers' policies name.
    """

    names: tuple[str, ...]
    time: int
    cosignatures: bytes

    @property
    def sentence(self) -> str:
        """The sentence with which a verdict names the witnesses."""
        return f"The checkpoint is witnessed by {', '.join(self.names)}, as your trust policy requires."


def check_witnesses(note: Note, policy: Policy) -> Witnessed:
    """Verify the witnesses' part of a trust policy that has one. The validators' part is left to the caller.

    Raises:
        UndecidedError: WITNESS-11 if too few witnesses cosigned.
        ProtocolError: NOTE-05 for an invalid cosignature; CHECKPOINT-nn; as ``select_witnesses``.
    """
    rules = select_witnesses(policy)
    known = {(key.name, key.key_id) for key in rules.keys}
    lines = sorted([line for line in note.lines if (line.name, line.key_id) in known], key=lambda line: -line.time)
    names = tuple(sorted({line.name for line in lines}))
    if rules.quorum not in rules.evaluate(Note(note.text, tuple(lines))).cosigned:
        silent = sorted({key.name for key in rules.keys}.difference(names))
        fact = (
            f"too few of the trust policy's witnesses cosigned the checkpoint; {', '.join(silent) or 'a key'} did not"
        )
        raise UndecidedError("WITNESS-11", fact)
    time = next(
        line.time
        for count, line in enumerate(lines, 1)
        if rules.quorum in rules.evaluate(Note(note.text, tuple(lines[:count]))).cosigned
    )
    own = drop_witness_lines(note, policy).lines
    return Witnessed(names, time, "".join([line.format() for line in note.lines if line not in own]).encode())


def drop_witness_lines(note: Note, policy: Policy) -> Note:
    """Return a witnessed checkpoint as its validators signed it, in any epoch (N8)."""
    bft, witnesses = select_validators(policy).bft(), {key.name for key in select_witnesses(policy).keys}
    named = [line for line in note.lines if bft.may_name_validator(line.name)]
    return Note(note.text, tuple([line for line in named if line.name not in witnesses]))


def demand_witnesses(
    policy: Policy,
    witnesses: Mapping[str, Sequence[VerifierKey]],
    needed: int,
    addresses: Mapping[str, str] = MappingProxyType({}),
) -> Policy:
    """Return ``policy`` extended to require cosignatures from ``needed`` of these witnesses.

    Each witness is a group of *any* of its keys, so that it never counts twice. ``addresses`` are the witnesses'
    submission prefixes, which some programs read.

    Raises:
        DecodeError: POLICY-nn if names or keys conflict.
        ProofError: POLICY-nn if ``policy`` is not in the BFT layout.
    """
    policy.bft()
    lines, groups = list(policy.witnesses), list(policy.groups)
    for name, keys in witnesses.items():
        named = [Witness(f"{name}/{key.type:02x}", key, addresses.get(name, "")) for key in keys]
        lines += named
        groups.append(Group(name, 1, tuple([witness.name for witness in named])))
    groups += [
        Group(WITNESSES_GROUP, needed, tuple(witnesses)),
        Group(WITNESSED_GROUP, 2, (BFT_GROUP, WITNESSES_GROUP)),
    ]
    return Policy.parse(replace(policy, witnesses=tuple(lines), groups=tuple(groups), quorum=WITNESSED_GROUP).format())
