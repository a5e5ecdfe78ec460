"""What was sealed has been shown to somebody."""

from __future__ import annotations

from glasslog.predicates.base import Predicate
from glasslog.predicates.schema import member, record
from glasslog.predicates.values import Commitment, DigestSet, Name, Text, Time


@record
class DisclosedTo:
    """The recipient of a disclosure, identified by the key that decrypts it."""

    name: Name = member("The organisation named in the recipient's key.")
    digest: DigestSet = member("sha256: the fingerprint of its key.")


@record
class Disclosure(Predicate):
    """Record that a sealed entry was disclosed to a recipient.

    The entry's author submits it, also sealed (specs/secrecy.md, X9).
    """

    NAME = "disclosure"
    SUBJECTS = "The sealed entry, as author/number, by the sha256 of its leaf."
    SHOWS = "That the author had made this file for this recipient no later than the checkpoint."
    DOES_NOT_SHOW = "That the recipient received it, or that nobody else was shown the same content."

    to: DisclosedTo = member("The recipient.")
    at: Time = member("Time of the disclosure, by the author's clock.")
    fields: tuple[Text, ...] = member("The fields that were revealed; empty if all were.", default=())
    file: Commitment = member("sha256 of the file that was handed over.")
