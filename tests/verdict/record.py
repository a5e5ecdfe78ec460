"""A plain record of a log: what each entry says, without encodings or signatures.

The generator writes it beside the real log, and the oracle reads nothing else. It says what was logged, never what
counts: whether an envelope is credited or a withdrawal applies is for the oracle to work out.
"""

from dataclasses import dataclass
from hashlib import sha256

MODEL, DATASET, RUN = "model", "dataset", "run"

Files = tuple[tuple[str, bytes], ...]  # names and SHA-256 digests, in the order of the names


@dataclass(frozen=True)
class Reference:
    """A model, dataset or run, by its digest, by an attestation's id, or by both.

    A Hub reference also has a `repository` and its `commit`, and may quote the bases that the model card names.
    """

    kind: str
    digest: bytes | None = None
    id: bytes | None = None
    repository: str | None = None
    commit: str | None = None
    card_bases: tuple[str, ...] = ()
    url: str | None = None  # of a source that is known by nothing else


@dataclass(frozen=True)
class Contents:
    """What a model attestation says about the files. It lists them, or names their manifest, or has only the root."""

    download: str  # the name of the real files, for `downloads.get_download`
    root: bytes | None
    files: Files = ()
    manifest: bytes | None = None
    variants: Files = ()  # the first file and the content root of each recorded variant (VD7)
    blake3: Files = ()  # the BLAKE3 digests, which only some of `files` may have. Either digest may be false


@dataclass(frozen=True)
class Model:
    name: str
    contents: Contents
    bases: tuple[Reference, ...] = ()
    recorded: tuple[Reference, ...] = ()
    license: str = "MIT"


@dataclass(frozen=True)
class Release:
    model: bytes
    version: str
    contents: Contents  # its subjects, which are those of its model
    runs: tuple[Reference, ...] = ()
    day: int = 1  # distinguishes releases that are otherwise equal
    license: str = "MIT"


@dataclass(frozen=True)
class Pin:
    source: str
    commit: str | None
    contents: Contents
    include: tuple[str, ...] = ()
    card_bases: tuple[str, ...] = ()  # their sources
    revision: str = "main"  # distinguishes pins that are otherwise equal
    license: str | None = None  # of its model card
    overrides: bytes | None = None  # an id, which need not be that of a withdrawal
    quoted: tuple[str, ...] = ()  # the first base's card names the first source, whose card names the next (PN7)


@dataclass(frozen=True)
class Dataset:
    name: str
    root: bytes
    derived_from: tuple[Reference, ...] = ()
    generated_by: tuple[Reference, ...] = ()
    license: str = "CC0-1.0"


@dataclass(frozen=True)
class Run:
    name: str
    head: bytes
    parent: Reference | None = None
    datasets: tuple[Reference, ...] = ()
    initial: bytes | None = None  # the content root before the first step, if it matters
    other_models: tuple[tuple[str, Reference], ...] = ()  # each with its role


@dataclass(frozen=True)
class Segment:
    """Nine steps of a run, which end in the weights `output`. `gap` is the reason of a gap after the first."""

    run: bytes
    output: bytes
    number: int = 1
    previous: bytes | None = None  # the head of the segment before it
    gap: str = ""
    is_last: bool = True

    @property
    def head(self):
        return sha256(self.run + self.output).digest()


@dataclass(frozen=True)
class Withdrawal:
    target: Reference
    reason: str
    successor: bytes | None = None
    as_sha256: bool = False  # the target's digest is written as `sha256` instead of as a root


@dataclass(frozen=True)
class UnreadableWithdrawal:
    """`defect` is "reason" for an unknown reason, "since" for a missing day, or a later version such as "v2"."""

    target: Reference
    defect: str
    successor: bytes | None = None


@dataclass(frozen=True)
class Replay:
    run: bytes
    outcome: str
    sampled: tuple[str, ...]
    heads: tuple[bytes, ...] = ()  # of the sampled segments, if they matter
    segments: int | None = None  # in the run; by default all were sampled
    data: tuple[bytes, ...] = ()  # the records roots from which the batches were reproduced


@dataclass(frozen=True)
class Finding:
    """`grade` is what its numbers support, and `stated_grade` is what it claims."""

    suspect: Reference
    reference: Reference
    outcome: str
    grade: str
    stated_grade: str


@dataclass(frozen=True)
class CompromiseNotice:
    owner: str
    key: bytes
    use: str
    since_ms: int
    last_trusted_entry: int | None


@dataclass(frozen=True)
class Admission:
    name: str
    publisher: str  # the ID in hexadecimal
    status: str
    compromised_from: int | None = None


@dataclass(frozen=True)
class KeySet:
    """Keys go by number. `disowned` has pairs of a key and the first log index that is denied."""

    publisher: str
    serial: int
    names: tuple[str, ...]
    keys: tuple[int, ...]
    disowned: tuple[tuple[int, int], ...] = ()


@dataclass(frozen=True)
class Envelope:
    """A validly signed envelope, which the acceptance rule may still reject."""

    id: bytes
    name: str
    publisher: str
    key: int
    seq: int


@dataclass(frozen=True)
class Entry:
    """One logged attestation. With an `envelope`, `id` and `body` are those of the publisher's attestation."""

    index: int
    id: bytes
    body: object
    member: str
    number: int  # among the member's entries
    key: bytes  # the SHA-256 of the member's key
    time_ms: int
    validators: frozenset[str]  # of its epoch
    envelope: Envelope | None = None

    @property
    def signer(self):
        """The member's name, or the ID of the publisher who signed the envelope."""
        return self.member if self.envelope is None else self.envelope.publisher
