"""VF4 and VF5: a mirror that withholds an entry."""

import zlib

from conformance_tools.log_builder import (
    LAB,
    OTHER_LAB,
    WRONG_HASH,
    cbor,
    digest,
    flip,
    join_leaves,
    list_validators,
    make_members,
    make_statement,
)
from conformance_tools.registry import REFUSED, UNDETERMINED, VERIFIED, Inputs, case, in_folder
from conformance_tools.releases import id_digest, make_withdrawal, publish

FIRST, SECOND = (member.name for member in list_validators(make_members())[:2])
NOTE = make_statement(predicate={"text": "a personal remark"})
WITHDRAWAL = make_withdrawal(id_digest(publish().release))
NOTED_WITHDRAWAL = WITHDRAWAL | {"predicate": WITHDRAWAL["predicate"] | {"note": "a personal remark"}}


class Withheld:
    """A release and a later entry, which the mirror replaces by a stub. `described` is what the stub says it is."""

    def __init__(self, statement, *confirming, described=None, followed_by=None):
        self.published = publish()
        self.log = self.published.log
        self.index = self.log.add_block(statement)
        if followed_by is not None:
            self.log.add_block(author=followed_by)
        self.log.end_height()
        self.described = described or statement
        self.stub = self.make_stub(self.described)
        for number, member in enumerate(confirming):
            self.log.attest(self._make_notice("confirm" if number else "withhold"), author=member)

    def make_stub(self, statement, leaf_hash=None):
        leaf, own_type = self.log.leaves[self.index], _name_type(statement)
        predicate = {name: value for name, value in statement["predicate"].items() if name != "note"}
        structure = own_type and digest(cbor([own_type, statement["subject"], predicate]))
        terms = None if own_type else b""  # it matches every search of its type, or none; a reader cannot check them
        description = [digest(cbor(statement)), own_type, structure, _list_digests(statement), terms, None]
        body = b"\xff" + (leaf_hash or digest(b"\0" + leaf)) + len(leaf).to_bytes(2) + cbor(description)
        return body + zlib.crc32(body).to_bytes(4)

    def _make_notice(self, action):
        leaf, own_type = self.log.leaves[self.index], _name_type(self.described)
        predicate = {
            "action": action,
            "index": self.index,
            "stub": {"digest": {"sha256": digest(self.stub)}},
            "statement": {"digest": id_digest(self.described)},
            "length": len(leaf),
            "digests": [{"digest": {algorithm: value}} for algorithm, value in _list_digests(self.described)],
        }
        predicate |= {"type": own_type} if own_type else {}
        subject = {"name": f"entry {self.index}", "digest": {"sha256": digest(b"\0" + leaf)}}
        return make_statement("withholding", predicate, [subject])

    def list_files(self, *stubs):
        """Return the mirror, by default with the described stub. Further stubs replace the following leaves."""
        files, leaves = self.log.mirror(), list(self.log.leaves)
        leaves[self.index : self.index + max(len(stubs), 1)] = stubs or [self.stub]
        del files[f"tile/entries/000.p/{len(leaves)}"]
        return files | {f"tile/withheld/000.p/{len(leaves)}": join_leaves(leaves)}

    def audit(self, *stubs):
        return Inputs("mirror", {**in_folder("input", self.list_files(*stubs)), "policy": self.log.policy})

    def verify(self, *stubs):
        return self.published.with_log(mirror=self.list_files(*stubs))


def _name_type(statement):
    return statement["predicateType"] if statement["predicateType"].startswith("urn:glasslog:") else None


def _list_digests(statement):
    return [[algorithm, value] for subject in statement["subject"] for algorithm, value in subject["digest"].items()]


@case("VF4.14", VERIFIED, "stubs")
def explained_stub():
    """Two of four validators have logged a notice that describes the stub."""
    return Withheld(NOTE, FIRST, SECOND).audit()


@case("VF4.14", UNDETERMINED, "stubs")
def stub_without_a_notice():
    """The mirror withholds an entry, and the log has no notice about it."""
    return Withheld(NOTE).audit()


@case("VF4.14", UNDETERMINED, "stubs")
def stub_with_two_notices_of_one_validator():
    """One validator confirms its own notice."""
    return Withheld(NOTE, FIRST, FIRST).audit()


@case("VF4.14", UNDETERMINED, "stubs")
def stub_that_labs_confirm():
    """One validator has logged a notice, and the entry's author and another lab confirm it."""
    return Withheld(NOTE, FIRST, LAB, OTHER_LAB).audit()


@case("VF4.14", UNDETERMINED, "stubs")
def other_stub_than_the_confirmed_one():
    """The validators confirm the stub of a withdrawal, and the mirror's stub calls it a third party's attestation."""
    withheld = Withheld(WITHDRAWAL, FIRST, SECOND)
    return withheld.audit(withheld.make_stub(NOTE))


@case("VF4.3", REFUSED, "stubs")
def stub_with_another_leaf_hash():
    """The stub states another leaf hash than the entry's."""
    withheld = Withheld(NOTE, FIRST, SECOND)
    return withheld.audit(withheld.make_stub(NOTE, WRONG_HASH))


@case("VF4.3", REFUSED, "stubs")
def stub_with_a_wrong_checksum():
    """One bit of the stub's CRC is changed."""
    withheld = Withheld(NOTE, FIRST, SECOND)
    return withheld.audit(flip(withheld.stub))


@case("VF5.10", VERIFIED, "stubs")
def unrelated_explained_stub():
    """The mirror withholds the author's attestation of a third party's type, as two validators confirm."""
    return Withheld(NOTE, FIRST, SECOND).verify()


@case("VF5.10", UNDETERMINED, "stubs")
def withdrawal_behind_a_stub_without_a_notice():
    """The stub calls the release's withdrawal a third party's attestation, and the log has no notice about it."""
    return Withheld(WITHDRAWAL, described=NOTE).verify()


@case("VF5.10", UNDETERMINED, "stubs")
def withdrawal_behind_a_false_notice():
    """One validator and the author both say that the withheld withdrawal is a third party's attestation."""
    return Withheld(WITHDRAWAL, FIRST, LAB, described=NOTE).verify()


@case("VF5.10", UNDETERMINED, "stubs")
def withdrawal_behind_an_explained_stub():
    """Two validators confirm that the withheld entry is a withdrawal by the author."""
    return Withheld(NOTED_WITHDRAWAL, FIRST, SECOND).verify()


@case("VF5.10", REFUSED, "stubs")
def restated_withdrawal():
    """The author has logged the withheld withdrawal again without its note."""
    withheld = Withheld(NOTED_WITHDRAWAL, FIRST, SECOND)
    withheld.log.attest(WITHDRAWAL)
    return withheld.verify()


@case("VF5.10", UNDETERMINED, "stubs")
def stub_in_the_place_of_a_header():
    """The withdrawal and its block's header are stubs, so they seem to begin the next block, of another lab."""
    withheld = Withheld(WITHDRAWAL, described=NOTE, followed_by=OTHER_LAB)
    header = withheld.log.leaves[withheld.index + 1]
    return withheld.verify(withheld.stub, withheld.make_stub(NOTE, digest(b"\0" + header)))
