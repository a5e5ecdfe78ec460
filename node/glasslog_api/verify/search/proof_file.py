"""Read a model's proof file, and verify it offline against a trust policy."""

from __future__ import annotations

import os
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from glob import glob
from pathlib import Path

from glasslog.bundle.encoding import Bundle
from glasslog.bundle.model_proof import PROOF_BYTES_MAX, PROOF_HEADS, PROOF_NAME, ModelProof
from glasslog.bundle.verifier import Verified
from glasslog.claims.index.logged_releases import list_releases
from glasslog.crypto.checkpoint import Checkpoint
from glasslog.crypto.signed_note import Note
from glasslog.errors import DecodeError, MissingError, ProtocolError, UndecidedError
from glasslog.ledger.entry import MembershipLeaf, Role, decode_leaf
from glasslog.light.proof_files import verify_proof_file
from glasslog_api.arguments import StrPath
from glasslog_api.verify.files.difference_causes import DOWNLOAD_AGAIN
from glasslog_api.verify.result import REFUSED, UNDETERMINED, Reason, VerificationError, reject
from glasslog_api.verify.rules.publishers import (
    credit_entries,
    explain_rejections,
    is_by,
    list_authors,
    list_examiners,
    name_author,
)
from glasslog_api.verify.rules.requirements import Requirements
from glasslog_api.verify.search.evidence import Evidence, Wanted
from glasslog_artifacts.files.locations import Location
from glasslog_artifacts.files.placeholder_files import recognise, recognise_pointer
from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import read_small
from glasslog_reader.entry_claims import make_claims
from glasslog_reader.seen_state import read_remembered_entries
from glasslog_reader.trust_files import load_policy

_FETCH_RAW = "download the raw file (on the Hub, from /resolve/ and not /blob/), signing in if that is required"
_CHECK_OUT_RAW = (
    "in the clone, add the line `* -text` to .git/info/attributes, delete the proof file, "
    'and run `git checkout -- "*.proof"`'
)


def proof_name(location: Location) -> str:
    """Return the name of a model's proof file: in its folder, or beside a single file."""
    return PROOF_NAME if location.is_folder else f"{location.name}.proof"


def find_proof_name(location: Location) -> str:
    """Return the name of the proof file to read. A local folder may hold a single released file with its proof."""
    if location.path is None or not location.is_folder:
        return proof_name(location)
    names = glob("*.proof", root_dir=location.path)  # noqa: PTH207  raises nothing
    return names[0] if len(names) == 1 and os.path.lexists(location.path / Path(names[0]).stem) else PROOF_NAME


def locate_proof(location: Location, name: str | None = None) -> str:
    """Return the path or URL of a model's own proof file. In a folder, it has this name or the one that is found."""
    if location.is_folder:
        return f"{location.text.rstrip('/')}/{name or find_proof_name(location)}"
    return f"{location.text}.proof"


def read_signed_checkpoint(proof: ModelProof) -> Checkpoint | None:
    """Return the checkpoint that a proof file claims, without verifying it; None if it is malformed."""
    try:
        return Checkpoint.parse(Note.parse(proof.bundles[0].checkpoint).text)
    except ProtocolError:
        return None


def read_proof(location: Location, given: StrPath | None) -> ModelProof | None:
    """Return a model's proof file, parsed but not verified; None if it has none.

    Raises:
        OperatingError: FILE-nn it cannot be read.
        ProtocolError: VERIFY-09, VERIFY-10 it is damaged or too new.
    """
    if given is not None:
        return _decode(read_small(Path(given), PROOF_BYTES_MAX))
    data = location.read_file(find_proof_name(location), PROOF_BYTES_MAX)
    return None if data is None else _decode(data)


class _TransferError(DecodeError):
    """A proof file that was not transferred as published, for a known cause. ``next_step`` is the cure."""


@dataclass(frozen=True, slots=True)
class _Content:
    """A file's bytes, as ``recognise`` reads them."""

    data: bytes

    @property
    def size(self) -> int:
        return len(self.data)

    def read_at(self, offset: int, count: int) -> bytes:
        return self.data[offset : offset + count]


def _decode(data: bytes) -> ModelProof:
    try:
        return ModelProof.decode(data)
    except DecodeError as error:
        from glasslog_reader.sources.git_checkout import has_converted_checkpoint  # its package loads the log readers

        if (pointer := recognise_pointer(data)) is not None:
            fact, cure = f"it is {pointer.what}", pointer.next_step.partition(", or ")[0]
        elif (placeholder := recognise(PROOF_NAME, _Content(data))) is not None:
            fact, cure = f"it is {placeholder.what}", _FETCH_RAW
        elif data.startswith(PROOF_HEADS) and has_converted_checkpoint(data):
            fact, cure = "its line ends were converted to CRLF, as Git does for a file marked as text", _CHECK_OUT_RAW
        else:
            raise
        raise _TransferError(error.code, fact, f"{cure}; or verify with --log ADDRESS") from error


class VerifiedProof:
    """A proof file whose bundles satisfy the trust policy.

    Raises:
        VerificationError: There is no proof file, or it does not verify.
        OperatingError: The policy or the proof cannot be read, or the proof needs newer software.
    """

    def __init__(self, location: Location, given: StrPath | None, policy: Path) -> None:
        trusted = load_policy(policy, witnesses=True)
        self._where = where = find_proof_name(location) if given is None else os.fspath(given)
        try:
            proof = read_proof(location, given)
            if proof is None:
                step = "search the log with --log ADDRESS, or name the proof file with --proof FILE"
                is_certain = location.is_folder or location.objects is None  # a server may deny what it has
                fact = f"{location} has no {where}" if is_certain else f"no {where} can be read beside {location}"
                raise VerificationError(UNDETERMINED, [Reason("no-proof", fact, step)])
            verified = verify_proof_file(proof, trusted, int(time.time()))
        except _TransferError as error:
            reject("invalid-proof", f"{where} cannot be verified: {error.fact} ({error.code})", error.next_step)
        except UndecidedError as error:
            if error.code == "WITNESS-11":
                step = "do not load it yet: verify with --log ADDRESS, or ask the publisher for a witnessed proof"
                raise VerificationError(
                    UNDETERMINED, [Reason("not-witnessed", f"{where}: {error.fact}", step)]
                ) from error
            fact = f"your trust policy cannot judge {where}: {error.fact} ({error.code})"
            online = "" if error.code == "POLICY-10" else "verify with --log ADDRESS, or, "
            step = f"do not load it yet: {online}{error.next_step}"
            raise VerificationError(UNDETERMINED, [Reason("unknown-validators", fact, step)]) from error
        except ProtocolError as error:
            if isinstance(error, MissingError) or error.code == "BUNDLE-07":  # it needs newer software
                raise OperatingError(error.code, f"{where}: {error.fact}", error.next_step) from error
            if error.code.startswith(("NOTE-", "POLICY-", "CHECKPOINT-")):
                fact = f"the checkpoint in {where} does not satisfy your trust policy: {error.fact} ({error.code})"
                step = "do not load it; check that the policy is that of the publisher's log, and download it again"
                reject("untrusted-checkpoint", fact, step)
            reject("invalid-proof", f"{where} does not verify: {error.fact} ({error.code})", DOWNLOAD_AGAIN)
        bundles = verified.bundles
        self._proof, self._verified, self._first = proof, verified, bundles[0]
        self._independence = {bundle.index: bundle.independence for bundle in bundles}
        self._entries = credit_entries(bundles)
        self._remembered = read_remembered_entries(trusted)  # a withdrawal that this machine has seen still counts
        pairs = zip(proof.bundles, bundles, strict=True)
        self._validators = frozenset(
            (shown.author, shown.index) for raw, shown in pairs if _is_by_validator(raw, shown)
        )

    def find(self, wanted: Wanted, demands: Requirements) -> Evidence:
        """Return the evidence on the release that the proof names, if it is this publisher's.

        Raises:
            VerificationError: The release is missing from the proof, or is another author's.
        """
        publisher = wanted.author
        claims = make_claims([*self._remembered, *self._entries], genesis_hash=self._first.genesis_hash)
        claims.proved_validators = self._validators
        releases = [each for each in list_releases(claims.with_publishers) if each.release.id == self._proof.release]
        own = [released for released in releases if is_by(released.release, publisher)]
        if not own and (rejected := list(explain_rejections(self._entries, publisher))):
            raise VerificationError(REFUSED, rejected)
        if not releases:
            fact = f"{self._where} lacks the release or the model attestation that it names"
            reject("invalid-proof", fact, DOWNLOAD_AGAIN)
        if not own:
            publishers = " or ".join(demands.publishers)
            fact = f"the proof shows a release by {name_author(releases[0].release)}, not by {publishers}"
            reject("wrong-publisher", fact, f"do not load it; get the model and its proof from {publishers}")
        return Evidence(
            claims=claims.with_examiners(list_examiners(claims, demands.trust)),
            candidates=own[::-1],
            author=publisher,
            accepted=list_authors(claims, demands.accepted),
            vetoers=list_authors(claims, demands.vetoers),
            lineage=self._entries,
            origin=self._first.origin,
            size=self._first.size,
            independence=self._independence,
            time_ms=1_000 * self._verified.time,
            proof=self._proof,
            notes=[*self._verified.notes, *self._note_absent(demands.trust)],
        )

    def _note_absent(self, trust: Iterable[str]) -> Iterator[str]:
        """Name the trusted examiners that the proof does not have, because it cannot show that a name is misspelt."""
        for name in trust:
            if not any(is_by(entry, name) for entry in self._entries):
                yield f"The proof has no entry by the trusted examiner {name}. Only the log can confirm that name."


def _is_by_validator(bundle: Bundle, verified: Verified) -> bool:
    """Return whether a verified bundle shows that its author was a validator, under a trust policy of any epoch."""
    if verified.voting is not None:
        return verified.author in verified.voting.validators
    admission = decode_leaf(bundle.member)
    return isinstance(admission, MembershipLeaf) and admission.member.role is Role.VALIDATOR
