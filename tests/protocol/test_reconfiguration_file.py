"""The change file: what goes in comes out of any mail program, and it decides what its statements lead to (Y2, Y6)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from glasslog.errors import ProtocolError
from glasslog.limits import RUN_HEIGHTS_MAX
from glasslog.reconfiguration.approvals import Approval, Stopped
from glasslog.reconfiguration.validation import check_change
from glasslog.reconfiguration_file import AdoptedProposal, ChangeFile
from support.change_files import EMPTY, FOUNDED, PRESENT, TIP, close, decide, decide_after
from support.reconfigurations import candidate_of
from support.wire_values import names, proposals, uints

DECIDED = decide(candidate_of("v9", PRESENT, jurisdiction="ZA"), drop=["v1"])


@given(
    st.builds(
        ChangeFile,
        st.just(FOUNDED),
        st.just(PRESENT),
        uints,
        drop=st.sets(names, max_size=3).map(lambda each: tuple(sorted(each))),
        run=st.lists(proposals, max_size=2).map(tuple),
        approvals=st.sets(names, max_size=2).map(
            lambda each: tuple([Approval(name, Stopped.CLOSED, bytes(64)) for name in sorted(each)])
        ),
    )
)
@settings(max_examples=30)
def test_file_is_read_back(file: ChangeFile) -> None:
    assert ChangeFile.parse(file.print()) == file


@pytest.mark.parametrize(
    "mail",
    [
        lambda text: text.replace("\n", "\r\n"),
        lambda text: "Dear all,\n\n> " + text.replace("\n", "\n> ") + "\nBest",
        lambda text: text.rstrip("\n"),
        lambda text: text.replace("\n", "\n\n"),
    ],
)
def test_mail_changes_nothing(mail: Callable[[str], str]) -> None:
    assert ChangeFile.parse(mail(DECIDED.print())) == DECIDED


def test_damage_is_told_from_a_change() -> None:
    lines = DECIDED.print().splitlines()
    for bad in ("", "hello", "\n".join(lines[:-1]), "\n".join([*lines[:9], *lines[10:]]), DECIDED.print() * 2):
        with pytest.raises(ProtocolError, match="CHANGE-07"):
            ChangeFile.parse(bad)


def test_closing_statements_decide_the_change() -> None:
    change = DECIDED.decided()
    check_change(change, PRESENT, DECIDED.following)
    assert (change.tip, change.by_copies, len(change.tokens)) == (TIP.digest, False, 4)
    assert [member.name for member in DECIDED.following.members] == ["v0", "v2", "v3", "v9"]


def test_what_is_altered_afterwards_is_decided_no_more() -> None:
    for altered in (replace(DECIDED, drop=("v2",)), replace(DECIDED, version=3), replace(DECIDED, closings=())):
        with pytest.raises(ProtocolError, match="CHANGE-08"):
            altered.decided()
    assert DECIDED.ask(drop=["v1"]) is DECIDED
    assert DECIDED.ask(drop=["v2"]).change is None


def test_tip_is_the_highest_height_that_anybody_names() -> None:
    higher = replace(TIP, view=8, height=4)
    file = DECIDED.join(replace(EMPTY, closings=(close("v3", higher, kept=False),)))
    assert file.change is None
    with pytest.raises(ProtocolError, match="CHANGE-08"):
        file.decide((TIP,))
    decided = file.decide((TIP, higher)).decided()
    assert decided.tip == higher.digest
    assert dict(decided.tokens)["v3"] == close("v3", kept=False).token  # it closed twice: its last token counts


def test_old_keys_do_not_sign_two_histories() -> None:
    """Where only one of four kept its state, what was published may be missing (Y6)."""
    lost = ["v0", "v1", "v2"]
    with pytest.raises(ProtocolError, match="CHANGE-13"):
        decide(lost=lost)
    renewed = [candidate_of(member.name, PRESENT, renewed=("log", "cosign", "pq")) for member in PRESENT.members]
    assert decide(*renewed, lost=lost).decided().by_copies


def test_parts_of_another_epoch_or_decision_are_refused() -> None:
    for part in (
        replace(EMPTY, present=replace(PRESENT, epoch=2)),
        decide(candidate_of("v0", PRESENT, renewed=["vote"])),
    ):
        with pytest.raises(ProtocolError, match="CHANGE-05"):
            DECIDED.join(part)


def test_approvals_are_gathered_from_files() -> None:
    parts = [replace(DECIDED, approvals=(Approval(name, Stopped.CLOSED, bytes(64)),)) for name in ("v2", "v0")]
    joined = DECIDED.join(parts[0]).join(parts[1])
    assert [approval.name for approval in joined.approvals] == ["v0", "v2"]
    assert joined.change == DECIDED.change


def test_join_refuses_more_closing_statements_than_a_reader_accepts():
    """One validator can sign any number of statements that lead to the same decision."""
    extra = tuple(close("v3", replace(TIP, view=6, size=size)) for size in range(125))
    full = DECIDED.join(replace(DECIDED, closings=extra[:-1]))
    assert ChangeFile.decode(full.encode()).decided() == DECIDED.change
    with pytest.raises(ProtocolError, match="CHANGE-01"):
        full.join(replace(DECIDED, closings=extra[-1:]))


def close_by(*names):
    return EMPTY.join(replace(EMPTY, closings=tuple(map(close, names)))).decide((TIP,))


@pytest.mark.parametrize("tip", [TIP, replace(TIP, view=6, size=30), None])
def test_late_statement_that_adds_nothing_keeps_the_decision(tip):
    file = close_by("v0", "v1", "v2")
    assert file.join(replace(EMPTY, closings=(close("v3", tip),))) == file


@pytest.mark.parametrize(
    ("closed", "late"),
    [
        (["v0", "v1"], close("v3")),
        (["v0", "v1", "v2"], close("v3", kept=False)),
        (["v0", "v1", "v2"], close("v3", replace(TIP, view=8))),
        (["v0", "v1", "v2"], close("v3", replace(TIP, view=6, size=41))),
    ],
    ids=["no quorum yet", "lost state", "higher certificate", "larger checkpoint"],
)
def test_late_statement_that_matters_reopens_the_decision(closed, late):
    joined = close_by(*closed).join(replace(EMPTY, closings=(late,)))
    assert (joined.change, late in joined.closings) == (None, True)


ONLINE = replace(EMPTY.ask(candidate_of("v9", PRESENT, jurisdiction="ZA"), version=3), expires=1_000)


def approved_by(file, name):
    return replace(file, approvals=(Approval(name, None, bytes(64)),))


def test_approvals_of_terms_add_up_only_under_one_fingerprint():
    """RC1"""
    joined = approved_by(ONLINE, "v1").join(approved_by(ONLINE, "v0"))
    assert [approval.name for approval in ChangeFile.parse(joined.print()).approved.approvals] == ["v0", "v1"]
    assert joined.ask(drop=["v2"]).approvals == ()
    for other in (replace(ONLINE, expires=1_001), replace(ONLINE, candidates=()), ONLINE.ask(drop=["v2"])):
        with pytest.raises(ProtocolError, match="CHANGE-05"):
            joined.join(approved_by(other, "v2"))


def test_closing_statement_ends_the_terms_and_their_approvals():
    closed = approved_by(ONLINE, "v1").join(replace(EMPTY, closings=(close("v0"),)))
    assert (closed.terms, closed.approvals, closed.candidates) == (None, (), ONLINE.candidates)
    with pytest.raises(ProtocolError, match="CHANGE-05"):
        closed.join(approved_by(ONLINE, "v2"))
    with pytest.raises(ProtocolError, match="CHANGE-01"):
        ChangeFile.decode(replace(closed, expires=1_000).encode())


def test_closing_on_a_reconfiguration_proposal_can_decide_nothing_else():
    """RC7"""
    proposal = replace(TIP, view=TIP.view + 1, parent_digest=TIP.digest, change=ONLINE.terms.at(TIP.digest))
    adopted = AdoptedProposal(proposal, ONLINE.following.leaves())
    closed = replace(EMPTY, closings=(close("v0"), close("v1", proposal), close("v2")))
    decided = ChangeFile.parse(closed.decide((TIP,), adopted).print())
    assert (decided.decided(), decided.following) == (proposal.change, ONLINE.following)
    uncertified = replace(adopted, proposal=replace(proposal, change=replace(proposal.change, version=4)))
    for wrong in (None, uncertified):
        with pytest.raises(ProtocolError, match="CHANGE-08"):
            closed.decide((TIP,), wrong)
    with pytest.raises(ProtocolError, match="CHANGE-05"):
        _ = closed.decide((TIP,), replace(adopted, leaves=EMPTY.following.leaves())).following


@pytest.mark.parametrize("heights", [RUN_HEIGHTS_MAX + 1, 10_000])
def test_closing_after_many_unfinalized_heights_is_read_back(heights):
    file = decide_after(heights)
    assert ChangeFile.parse(file.print()) == file
