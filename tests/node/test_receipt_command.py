"""``glasslog log receipt`` and ``verify`` among validators of which some lag, lie or are silent (E10, R5)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
import trio

from glasslog.scitt.receipt_keys import Es256Signer, format_keyring
from glasslog.scitt.transparent_statement import TransparentStatement
from glasslog_cli.log import receipt as collect_scitt_receipts
from glasslog_host.errors import RequestError
from glasslog_node.api.app import public_app
from glasslog_node.api.scitt_routes import scitt_read_routes
from glasslog_node.scitt.receipt_service import SigningService, submission_key
from glasslog_node.submission.request_body_parser import read_cose_batch
from glasslog_store.finalized_log_reader import Ledger
from glasslog_store.published_log_reader import PublishedLog
from node.author_world import Office, until
from node.scitt_world import signed_statement, start
from support.command_line import run_cli
from support.small_log import ORIGIN, make_policy, seed
from support.waiting import PATIENCE

SIGNERS = [Es256Signer(seed("receipt", number)) for number in range(5)]
LEAF = signed_statement()


class Lagging(Ledger):
    """A replica that has not heard of the newest checkpoints."""

    def __init__(self, log: Ledger, size: int) -> None:
        super().__init__(log.environment)
        self._published = size

    def _read_published(self) -> bytes:
        return self._published.to_bytes(8)


def enter(path: Path, leaf: bytes) -> Office:
    """Return an author's node whose published log has this statement in it."""
    office = Office.new(path)

    async def main() -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(office.author.run)
            await office.author.submit(read_cose_batch(leaf), key=submission_key(sha256(leaf).digest()))
            await until(lambda: office.offered != [])
            office.finalize()
            office.publish()
            nursery.cancel_scope.cancel()

    trio.run(main)
    return office


@dataclass
class Town:
    """The log that has the statement, a liar's that has another in its place, and the files that an auditor holds."""

    office: Office
    liar: Office
    folder: Path

    def ask(self, entry: str, *told: tuple[int, Ledger], more: Sequence[str] = (), **options: Any) -> Path:
        """Run the command against validators, each by the number of its key and the log that it serves."""
        output = self.folder / "out.cose"
        given = {"keys": None, "output": output, "wait": 1.0, "json": False} | options

        async def main() -> None:
            with trio.fail_after(PATIENCE):
                async with trio.open_nursery() as nursery:
                    addresses = [await self.serve(nursery, number, log) for number, log in told]
                    run = partial(
                        collect_scitt_receipts.command, entry, [*addresses, *more], self.folder / "policy", **given
                    )
                    await trio.to_thread.run_sync(run)
                    nursery.cancel_scope.cancel()

        try:
            trio.run(main)
        except BaseExceptionGroup as group:
            raise group.exceptions[0] from None
        return output

    async def serve(self, nursery: trio.Nursery, number: int, log: Ledger) -> str:
        author = (self.liar if log is self.liar.store else self.office).author
        service = SigningService(log, ORIGIN, f"institute-{number}", (SIGNERS[number],), author)
        return "http://" + await start(nursery, public_app(PublishedLog(log), scitt_read_routes(log, service)))


@pytest.fixture
def town(tmp_path: Path) -> Iterator[Town]:
    made = Town(enter(tmp_path / "honest", LEAF), enter(tmp_path / "liar", signed_statement(b"a lie")), tmp_path)
    (tmp_path / "policy").write_bytes(make_policy(4).format())
    keys = {f"institute-{number}": [SIGNERS[number].public] for number in range(4)}
    (tmp_path / "receipt-keys").write_bytes(format_keyring(keys | {"stranger": [SIGNERS[4].public]}))
    yield made
    made.office.close()
    made.liar.close()


def verify(path: Path, policy: Path, *options: object) -> tuple[int, Any]:
    """Return the status of ``glasslog verify``, and what it prints."""
    done = run_cli("verify", path, "--policy", policy, *options, "--json")
    return done.returncode, done.json


def test_validators_at_different_sizes_are_asked_for_one(town: Town, capsys: pytest.CaptureFixture[str]) -> None:
    """E10: and the file that comes of it is verified by the files beside it alone."""
    log, size = town.office.store, town.office.store.size
    log.commit(town.office.world.height(town.office.world.block("lab-b")))
    assert town.office.publish() > size
    (town.folder / "s.cose").write_bytes(LEAF)
    honest = [(0, log), (1, Lagging(log, size)), (2, log), (3, log)]
    output = town.ask(str(town.folder / "s.cose"), *honest)
    printed = capsys.readouterr().out
    assert "institute-0, institute-1, institute-2, institute-3: 4 of 4 validators, 3 needed" in printed
    assert f"size {size}." in printed
    status, value = verify(output, town.folder / "policy")
    assert (status, value["size"], value["issuer"]) == (0, size, "https://lab.example")
    whole = TransparentStatement.parse(output.read_bytes())
    assert whole.leaf == LEAF
    output.write_bytes(TransparentStatement(LEAF, whole.receipts[:2] * 2).encode())
    assert verify(output, town.folder / "policy")[0] == 1


@pytest.mark.parametrize("first", [0, 3])
def test_liar_costs_itself_its_receipt_and_nobody_else(
    town: Town, capsys: pytest.CaptureFixture[str], first: int
) -> None:
    """E10: whether it answers first or last, and whether the statement is asked for by its place or its digest."""
    log = town.office.store
    told = [(0, log), (1, log), (2, log)]
    told.insert(first, (3, town.liar.store))
    index = next(index for index in range(log.size) if log.entry(index) == LEAF)
    for entry in (str(index), sha256(LEAF).hexdigest()):
        output = town.ask(entry, *told, more=["http://127.0.0.1:1", "nonsense"])
        assert TransparentStatement.parse(output.read_bytes()).leaf == LEAF
        said = capsys.readouterr()
        assert "institute-0, institute-1, institute-2: 3 of 4 validators" in said.out
        assert "CLIENT-01" in said.err


def test_too_few_are_too_few_however_often_they_answer(town: Town) -> None:
    """R5: one validator at two addresses counts once, a stranger to the policy not at all."""
    log = town.office.store
    with pytest.raises(RequestError, match="RECEIPT-06 only 2 validators agree"):
        town.ask(sha256(LEAF).hexdigest(), (0, log), (0, log), (1, log), (4, log))
    with pytest.raises(RequestError, match="RECEIPT-09 no validator with a trusted key"):
        town.ask(sha256(LEAF).hexdigest(), (4, log))
    with pytest.raises(RequestError, match=r"RECEIPT-09 .*SCITT-02"):
        town.ask("rubbish", (0, log))
    assert not (town.folder / "out.cose").exists()


def test_entry_that_cannot_carry_receipts_is_counted_and_not_written(town: Town) -> None:
    log = town.office.store
    three = [(number, log) for number in range(3)]
    with pytest.raises(RequestError, match=r"RECEIPT-10 entry 1 .*Next: .*: glasslog log prove 1 -o \S+ --node http"):
        town.ask("1", *three)
    assert not town.ask("1", *three, output=None).exists()


def test_files_that_an_auditor_does_not_have_are_named(town: Town) -> None:
    path = town.folder / "s.cose"
    path.write_bytes(LEAF)
    (town.folder / "receipt-keys").rename(town.folder / "mine")
    status, value = verify(path, town.folder / "policy")
    assert (status, value["code"]) == (2, "FILE-01")
    assert "receipt-keys: no such file" in value["fact"]
    status, value = verify(path, town.folder / "policy", "--keys", town.folder / "mine")
    assert (status, value["code"]) == (1, "RECEIPT-06")
