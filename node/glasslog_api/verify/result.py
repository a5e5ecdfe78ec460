"""The result and error types of ``glasslog.verify``."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

from glasslog.text.quoting import quote_source, quote_title
from glasslog_host.errors import OperatingError

if TYPE_CHECKING:
    from glasslog.claims.verdict.objections import Objection

REFUSED, UNDETERMINED = 1, 2
_REASONS_IN_MESSAGE = 5


@dataclass(frozen=True, slots=True)
class Reason:
    """A reason why a model was not verified, or a warning about it.

    Attributes:
        code: A stable code for programs, such as ``file-changed`` (specs/reference/verifying.md lists them).
        fact: What was found, as a sentence.
        next_step: What to do about it.
        file: The file that it is about, relative to the model's folder.
    """

    code: str
    fact: str
    next_step: str
    file: str | None = None

    @classmethod
    def from_error(cls, error: OperatingError) -> Reason:
        """Convert an error that prevented a verdict to a ``Reason`` with the same code."""
        return cls(error.code, error.fact, error.next_step)

    @classmethod
    def from_objection(cls, objection: Objection) -> Reason:
        """Convert a refusal or a warning of the log to a ``Reason`` with the same code."""
        return cls(objection.code.value, objection.fact, objection.next_step)

    def to_dict(self) -> dict[str, Any]:
        """Return the reason as JSON values."""
        return {"code": self.code, "fact": self.fact, "next": self.next_step, "file": self.file}


@dataclass(frozen=True, slots=True, kw_only=True)
class LoggedBase:
    """The attestation of a base model.

    Attributes:
        reference: The item of ``ReleaseFacts.bases`` that it belongs to.
        publisher: The member or publisher who attested the base.
        name: Its name for the base.
        version: The base's version, if the attestation has one.
        license: The base's licence, if the attestation has one.
        log_index: Where the attestation is in the log.
        cited: Whether the lineage cites it. If not, it only has the same weights, which anybody can attest.
    """

    reference: str
    publisher: str
    name: str
    version: str | None
    license: str | None
    log_index: int
    cited: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class Observation:
    """Another author's pin of the same commit.

    Attributes:
        pinner: The member or publisher who pinned it.
        jurisdiction: The member's jurisdiction at that time; None for a publisher, or if it declared none.
        license: The licence that the model card declared, if it declared one.
        log_index: Where the pin is in the log.
    """

    pinner: str
    jurisdiction: str | None
    license: str | None
    log_index: int


@dataclass(frozen=True, slots=True, kw_only=True)
class PinFacts:
    """What a pinner read at a source. The pinner is not the model's author, and the card's claims may be false.

    Attributes:
        pinner: The member or publisher who pinned the model.
        name: The model's name at its source.
        source: Where the files were read, such as ``hf://ORG/NAME``.
        commit: The repository's commit; None if the source has none.
        include: The patterns that limit the pin to some files; empty if it has all.
        license: The licence that the model card declares; None if it is unknown.
        bases: The base models that the model card declares.
        content_root: The root over its tensors, in hexadecimal; None if it has no readable tensors.
        attestation: The pin's id.
        log_index: Where the pin is in the log.
        pinner_id: A sponsored publisher's ID, in hexadecimal; None for a member.
        confirmed_by: The other members and accepted pinners who received the same bytes.
        description: The pinner's reason for the pin, such as a ticket; None if it gave none.
    """

    pinner: str
    name: str
    source: str
    commit: str | None
    include: tuple[str, ...]
    license: str | None
    bases: tuple[str, ...]
    content_root: str | None
    attestation: str
    log_index: int
    pinner_id: str | None
    confirmed_by: tuple[Observation, ...]
    description: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class PinnedBaseFacts:
    """A base model that a release cites by its commit on the Hugging Face Hub.

    Attributes:
        reference: The item of ``ReleaseFacts.bases`` that it belongs to.
        license: The licence in its model card, as the publisher quotes it; None if it quotes none.
        pins: The standing pins of that commit by members and by the publisher.
    """

    reference: str
    license: str | None
    pins: tuple[Observation, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class AllowlistUsed:
    """The allowlist that a verdict used.

    Attributes:
        path: Its path.
        sha256: The SHA-256 of the file, in hexadecimal.
        rule: The number of the rule that allowed the model, or else of the nearest one, counting from 1; or None.
        rule_title: How messages name that rule.
    """

    path: str
    sha256: str
    rule: int | None = None
    rule_title: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class ReleaseFacts:
    """A publisher's claims about a release. The log proves who attested it and when, not that it is true.

    Attributes:
        publisher: Who signed the release: a member, or a sponsored publisher, whose name is ``label@sponsor``.
        name: The model's name.
        version: The release's version.
        purl: Its package URL.
        license: Its licence, an SPDX expression.
        content_root: The root over its tensors, in hexadecimal; None if it has no readable tensors.
        attestation: The id of the release attestation, by which it can be withdrawn.
        log_index: Where the release is in the log.
        bases: The models that it was made from.
        datasets: The datasets that its runs declare.
        runs: Its recorded training runs.
        evaluations: The results that the release cites.
        coverage: How often each run hashed its weights, in words, if its segments were read and state it.
        publisher_id: A sponsored publisher's ID, in hexadecimal. This and the next three are None for a member.
        published_as: The name under which it signed this release; after a change of sponsor, not its first name.
        sponsor: The member who relayed the release, without vouching for its content.
        envelope: The id of the release's envelope, by which other authors cite it.
        logged_bases: The attestations of those ``bases`` that are in the log or the proof file.
        pinned_bases: What is known of those ``bases`` that are commits on the Hub.
    """

    publisher: str
    name: str
    version: str
    purl: str
    license: str
    content_root: str | None
    attestation: str
    log_index: int
    bases: tuple[str, ...] = ()
    datasets: tuple[str, ...] = ()
    runs: tuple[str, ...] = ()
    evaluations: tuple[str, ...] = ()
    publisher_id: str | None = None
    published_as: str | None = None
    sponsor: str | None = None
    envelope: str | None = None
    coverage: tuple[str, ...] = ()
    logged_bases: tuple[LoggedBase, ...] = ()
    pinned_bases: tuple[PinnedBaseFacts, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class WeightsClaim:
    """One author's claim on weights that several authors logged. The log shows who was first, not who made them.

    Attributes:
        author: The member who logged the weights.
        name: Its name for them.
        licenses: The licences that it states.
        log_index: Where its first attestation of them is in the log.
        withdrawn: The reason of its withdrawal, if there is one.
    """

    author: str
    name: str
    licenses: tuple[str, ...]
    log_index: int
    withdrawn: str | None


@dataclass(frozen=True, slots=True, kw_only=True)
class VerifiedModel:
    """A model whose files match its publisher's release, or a pin.

    Attributes:
        path: The local folder or file that was verified, to pass to ``from_pretrained``; for ``hf://`` the cache
            snapshot. For a model in an object store it is the URL.
        release: What the publisher attested; None if the model verified as a pin.
        pin: What the pinner attested; None if the model verified as a release.
        allowlist: The allowlist, with the rule that allowed the model; None without one.
        files: How many files were compared; None with ``weights_only``.
        origin: The name of the log.
        log_size: The size of the checkpoint that the verdict rests on.
        as_of: When that checkpoint was cosigned (RFC 3339). Nothing later is known.
        withdrawals_checked: Whether the log was searched for withdrawals. A proof file cannot rule them out.
        revocation_checked: Whether the log shows that a sponsored publisher's key and name were valid, and that it
            has not disowned the release. A proof file cannot show that. None for a member's release.
        trust_policy: The path, source and SHA-256 of the trust policy.
        warnings: What the log has against the model without refusing it: a validator's flag, or what you accepted.
        objections: The warnings and the log's notes, each with its ``code``, ``level``, ``fact`` and log ``indices``.
        notes: What else a user should know, in sentences.
        claims: If other authors are known to have logged the same weights, all claims in log order.
        contested: Whether those claims conflict. Neither field affects the verdict.
        absent: The release's files that a partial download or a single file leaves out.
        has_main_weights: False if the content root and lineage are about another variant, which is absent.
        independence: Who controlled the log when the release was logged: its ``kind``, such as ``single-operator`` or
            ``consortium``, the ``validators`` if they are known, and a sentence of ``caution`` or None.
        statements: The in-toto statements of the lineage, each with its ``author`` and ``log_index``.
        references: What the model makes a loader fetch, also indirectly. Each has the
            ``reference``, the ``file`` and ``field`` that name it, the reference that it is ``named_by`` or None,
            whether it was ``verified``, the release or pin that it was ``verified_as``, and its local ``path``.
    """

    path: Path | str
    release: ReleaseFacts | Any  # not `| None`, with which programs that only name publishers would fail type checks
    files: int | None
    origin: str
    log_size: int
    as_of: str
    withdrawals_checked: bool
    trust_policy: dict[str, Any] | None
    revocation_checked: bool | None = None
    notes: tuple[str, ...] = ()
    claims: tuple[WeightsClaim, ...] = ()
    contested: bool = False
    statements: tuple[dict[str, Any], ...] = field(default=(), repr=False)
    warnings: tuple[Reason, ...] = ()
    objections: tuple[dict[str, Any], ...] = field(default=(), repr=False)
    absent: tuple[str, ...] = ()
    has_main_weights: bool = True
    independence: dict[str, Any] | None = None
    pin: PinFacts | None = None
    allowlist: AllowlistUsed | None = None
    references: tuple[dict[str, Any], ...] = ()

    def to_dict(self) -> dict[str, Any]:
        """Return the verdict as JSON values, as ``glasslog verify --json`` prints it."""
        head: dict[str, Any] = {"verified": True, "status": 0, "verdict": "verified", "reasons": []}
        warnings = [warning.to_dict() for warning in self.warnings]
        return head | asdict(self) | {"path": str(self.path), "warnings": warnings}


class VerificationError(OperatingError):
    """The error for a model that failed verification and must not be loaded.

    Attributes:
        status: 1 if the model was refused, 2 if no verdict was possible; the command's exit status.
        reasons: Every reason that was found.
        release: The release that the model was compared with, if one was found.
        trust_policy: The path, source and SHA-256 of the trust policy, if one was found.
        objections: All that the log has against that release, as in ``VerifiedModel``, including the refusals.
        pin: The pin that the model was compared with, if one was found.
        allowlist: The allowlist, with the rule that came nearest to allowing the model; None without one.
        path: The model's local folder or file, or its URL in an object store; None if it was not found.
    """

    def __init__(
        self,
        status: int,
        reasons: Iterable[Reason],
        release: ReleaseFacts | None = None,
        *,
        trust_policy: dict[str, Any] | None = None,
        objections: Iterable[dict[str, Any]] = (),
        pin: PinFacts | None = None,
        allowlist: AllowlistUsed | None = None,
    ) -> None:
        self.pin = pin
        self.allowlist = allowlist
        self.path: Path | str | None = None
        self.objections = tuple(objections)
        self.status = status
        self.reasons = tuple(reasons)
        self.release = release
        self.trust_policy = trust_policy
        facts = [reason.fact for reason in self.reasons[:_REASONS_IN_MESSAGE]]
        omitted = len(self.reasons) - len(facts)
        if omitted:
            facts.append(f"and {omitted:,} more")
        if status == REFUSED:
            code = "VERIFY-07"
            summary = "the model was refused"
        else:
            code = "VERIFY-08"
            summary = "the model could not be verified"
        super().__init__(code, f"{summary}: {'; '.join(facts)}", self.reasons[0].next_step)

    def reword(self, describe: Callable[[str], str], advise: Callable[[str], str]) -> None:
        """Reword the message and every reason."""
        super().reword(describe, advise)
        self.reasons = tuple(
            replace(reason, fact=describe(reason.fact), next_step=advise(reason.next_step)) for reason in self.reasons
        )

    def to_dict(self) -> dict[str, Any]:
        """Return the verdict as JSON values, with the fields that ``glasslog verify --json`` prints."""
        return {
            "verified": False,
            "status": self.status,
            "verdict": "refused" if self.status == REFUSED else "undetermined",
            "reasons": [reason.to_dict() for reason in self.reasons],
            "code": self.code,
            "fact": self.fact,
            "next": self.next_step,
            "release": None if self.release is None else asdict(self.release),
            "trust_policy": self.trust_policy,
            "objections": list(self.objections),
            "pin": None if self.pin is None else asdict(self.pin),
            "allowlist": None if self.allowlist is None else asdict(self.allowlist),
        }


def as_verdict(error: OperatingError) -> VerificationError:
    """Return the failure that an error means: undetermined, unless the error is a verdict itself."""
    if isinstance(error, VerificationError):
        return error
    failure = VerificationError(UNDETERMINED, [Reason.from_error(error)])
    failure.__cause__ = error
    return failure


def replace_reasons(failure: VerificationError, status: int, reasons: Iterable[Reason]) -> VerificationError:
    """Return the verdict on the same release or pin, with another status and other reasons."""
    changed = VerificationError(
        status, reasons, failure.release, objections=failure.objections, pin=failure.pin, allowlist=failure.allowlist
    )
    changed.__cause__ = failure.__cause__
    return changed


def name_attested(verdict: VerifiedModel | VerificationError) -> str:
    """Return the release or pin that a model was compared with; empty if none was found."""
    if (pin := verdict.pin) is not None:
        commit = "" if pin.commit is None else f"@{pin.commit[:12]}"
        return f"{quote_source(pin.source)}{commit}, pinned by {pin.pinner} (log index {pin.log_index})"
    if (release := verdict.release) is not None:
        title = quote_title(release.name, release.version)
        return f"{title}, released by {release.publisher} (log index {release.log_index})"
    return ""


def reject(code: str, fact: str, next_step: str) -> NoReturn:
    """Refuse a model for one reason."""
    raise VerificationError(REFUSED, [Reason(code, fact, next_step)])
