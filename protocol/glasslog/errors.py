"""Protocol errors, classified by who is at fault (specs/concepts/threat-model.md, T4).

``ProtocolError`` and its subclasses mean that untrusted input broke a rule; they are caught where the input enters. A
plain ``RuntimeError``, ``ValueError`` or failed ``assert`` is a bug, and stops the node. Operating errors (disk,
configuration) are defined in ``glasslog_host.errors``.
"""

from __future__ import annotations

from collections.abc import Callable

from glasslog.codes import find_next_step


class PortableError(Exception):
    """An exception that survives pickling, so that a worker process can raise it to its parent.

    By default, Python rebuilds an unpickled exception from ``args``, which here hold only the message.
    """

    def __reduce__(self) -> tuple[object, ...]:
        return _unpickle, (type(self), self.args, self.__dict__)


def _unpickle(kind: type[PortableError], args: tuple[object, ...], attributes: dict[str, object]) -> PortableError:
    error = kind.__new__(kind, *args)  # also sets ``args``
    error.__dict__.update(attributes)
    return error


class ProtocolError(PortableError):
    """An error in untrusted input, which broke a rule of the protocol.

    ``code`` is stable and shown to users (``CBOR-03``, ``BLOCK-02``). ``fact`` is one clause without a final stop, such
    as ``"map keys out of order at byte 17"``.
    """

    def __init__(self, code: str, fact: str, next_step: str | None = None) -> None:
        super().__init__(f"{code} {fact}")
        self.code = code
        self.fact = fact
        self._next_step = next_step

    @property
    def next_step(self) -> str:
        """Advice for the user: this error's own, or the default for its code."""
        return self._next_step or find_next_step(self.code)

    @next_step.setter
    def next_step(self, advice: str) -> None:
        self._next_step = advice

    def reword(self, describe: Callable[[str], str], advise: Callable[[str], str]) -> None:
        """Replace the description and the next step by what these functions make of them."""
        self.fact, self.next_step = describe(self.fact), advise(self.next_step)
        self.args = (f"{self.code} {self.fact}",)


class DecodeError(ProtocolError):
    """The input is malformed or not canonically encoded."""


class OlderRulesError(DecodeError):
    """The input is valid, but not under the older rules that the log still has."""


class SignatureError(ProtocolError):
    """A signature is invalid, or was made by an unknown key."""


class AdmissionError(ProtocolError):
    """The input is well-formed and signed, but has the wrong network, author, number or order, or exceeds a quota."""


class ProofError(ProtocolError):
    """A proof, checkpoint, trust policy or bundle does not prove what it claims."""


class MissingError(ProofError):
    """The data needed for a proof is missing, truncated or of another kind. This does not show tampering."""


class UnconfirmedError(ProofError):
    """The data is complete, but too few signers from the trust policy have signed it."""


class UndecidedError(UnconfirmedError):
    """The trust policy cannot judge a proof, which may be genuine and of another epoch. This is not tampering."""


WITHHELD_CODE = "LOOKUP-05"


class WithheldError(UndecidedError):
    """A withheld entry may be part of the answer to a question about the log. Its code is ``WITHHELD_CODE``."""
