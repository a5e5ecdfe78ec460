"""What people ask for when an epoch ends outlives a crash, and no longer than its epoch."""

from __future__ import annotations

from dataclasses import replace
from hashlib import sha256
from pathlib import Path

import pytest

from glasslog.consensus.effects import ApplyChange, CosignatureMade, Drain
from glasslog.consensus.messages import Cosignature
from glasslog_host.errors import OperatingError
from glasslog_store.operator_requests import OperatorRequests
from support.change_files import EMPTY, PRESENT, decide
from support.reconfigurations import candidate_of


def test_wishes_last_as_long_as_their_epoch(tmp_path: Path) -> None:
    change = decide(candidate_of("v9", PRESENT, jurisdiction="ZA"))
    token = OperatorRequests(tmp_path / "data").request_close(1)
    OperatorRequests(tmp_path / "data").request_apply(change)
    drain, apply = OperatorRequests(tmp_path / "data").list(1)  # after a crash
    assert drain == Drain(token)
    assert isinstance(apply, ApplyChange)
    assert apply.token is not None
    assert sha256(apply.token).digest() == token == OperatorRequests(tmp_path / "data").request_close(1)
    assert (apply.decision.change, apply.leaves) == (change.change, change.following.leaves())
    assert OperatorRequests(tmp_path / "data").list(2) == []
    assert not list(tmp_path.iterdir())


def test_wishes_of_a_later_epoch_wait(tmp_path: Path) -> None:
    """A node that is epochs behind, or fetches its log again, comes to them."""
    wishes = OperatorRequests(tmp_path / "data")
    wishes.request_close(3)
    wishes.request_apply(replace(decide(), present=replace(PRESENT, epoch=3)))
    assert wishes.list(2) == []
    assert len(list(tmp_path.iterdir())) == 2


def test_last_line_of_an_epoch_is_told_after_each_start_in_the_next_one(tmp_path: Path) -> None:
    line = CosignatureMade(Cosignature(9, bytes(32), 5, bytes(64), bytes(64), bytes(2420), 1, epoch=2))
    OperatorRequests(tmp_path / "data").save_cosignature(line)
    assert [OperatorRequests(tmp_path / "data").last_line(epoch) for epoch in (2, 3, 3, 4)] == [None, line, line, None]
    (tmp_path / "data.line").write_bytes(b"torn")
    assert OperatorRequests(tmp_path / "data").last_line(3) is None


def test_damaged_token_is_refused(tmp_path: Path) -> None:
    OperatorRequests(tmp_path / "data").request_close(1)
    (tmp_path / "data.closing").write_text("1 abc")
    with pytest.raises(OperatingError, match="KEY-04"):
        OperatorRequests(tmp_path / "data").list(1)


def test_approved_changes_last_until_their_epoch_ends_and_a_damaged_one_is_skipped(tmp_path):
    """RC2"""
    requests = OperatorRequests(tmp_path / "data")
    assert requests.list_approved(1) == []
    damaged, *intact = (replace(EMPTY, expires=expires).approved for expires in (1, 2, 3))
    for approved in (damaged, *intact, *intact):
        requests.keep_approved(approved)
    (tmp_path / "data.approved" / damaged.terms.digest.hex()).write_bytes(b"\x84")
    requests.keep_approved(replace(replace(EMPTY, expires=4).approved, leaves=(b"damaged",)))
    assert sorted(requests.list_approved(1), key=lambda approved: approved.terms.expires) == intact
    assert requests.list_approved(2) == requests.list_approved(1) == []


@pytest.mark.parametrize("damage", [Path.unlink, lambda path: path.write_bytes(b"")], ids=["deleted", "emptied"])
def test_a_running_node_puts_its_requests_back(tmp_path, damage):
    token = OperatorRequests(tmp_path / "data").request_close(1)  # before its start
    requests = OperatorRequests(tmp_path / "data")
    requests.keep_in_memory()
    requests.request_apply(decide(candidate_of("v9", PRESENT, jurisdiction="ZA")))
    files = [tmp_path / "data.closing", tmp_path / "data.change"]
    for path in files:
        damage(path)
    assert requests.request_close(1) == token
    assert list(requests.put_back()) == files
    assert len(OperatorRequests(tmp_path / "data").list(1)) == 2

    requests.cancel_close()
    assert not requests.put_back()
    assert not files[0].exists()
