"""The networks that 0.8.0 stored open whole and continue: one under rules version 4, and one with a damaged entry."""

from __future__ import annotations

from collections.abc import Generator
from contextlib import chdir, closing, contextmanager
from pathlib import Path

import pytest

from glasslog_host.files.checked_folder import CHECKSUMS, CheckedFolder
from glasslog_store import Store
from glasslog_store.publisher_table import PublisherTable
from node.submission.test_rejection_processes import submit
from support.consortium import Consortium
from surface.stored import COMMITS, move_ports, read_expected, read_store_version, unpack_sample
from surface.stored_operator import LAB, NETWORK_POLICY, ask, check_verdict

SPONSOR = "institute-de.example"
LAB_STORE = Path("network", LAB, "data")


def unpack(sample: str, tmp_path: Path) -> Path:
    return unpack_sample(COMMITS["0.8.0"], sample, tmp_path / "sample")


@contextmanager
def continue_network(folder: Path, epoch: int) -> Generator[Consortium]:
    """Run all nodes. Afterwards, the log must have grown from the stored mirror."""
    move_ports(folder)
    with chdir(folder / "network"), Consortium(folder / "network") as network:
        for name in (*network.validators, LAB):
            network.start(name)
        network.wait_for_epoch(epoch)
        yield network
    audited = ask(folder, f"audit --log {LAB_STORE} {NETWORK_POLICY} --against mirror")
    assert [comparison["contradicts"] for comparison in audited["comparisons"]] == [False]
    assert audited["size"] > ask(folder, f"audit --log mirror {NETWORK_POLICY}")["size"]


@pytest.mark.parametrize(("sample", "store_version"), [("damaged_entry", 6), ("budgets", 7)])
def test_store_and_mirror_give_the_released_verdicts(sample: str, store_version: int, tmp_path: Path) -> None:
    folder = unpack(sample, tmp_path)
    assert read_store_version(folder / LAB_STORE) == store_version
    for command, released in read_expected(folder)["verdicts"].items():
        assert released["exit code"] == 0, "the sample has recorded an error"
        check_verdict(folder, command, released)


def test_checksums_cover_every_file_of_the_index_and_show_damage(tmp_path: Path) -> None:
    site = unpack("budgets", tmp_path) / "network" / SPONSOR / "data.site"
    files = [path for path in (site / "index").rglob("*") if path.is_file() and path.name != CHECKSUMS]
    assert files
    checked = CheckedFolder(site)
    assert checked.has_all_checksums()
    checked.mark()  # as its next writer does: until then, a released folder's checksums do not count
    for path in files:
        name, data = path.relative_to(site).as_posix(), path.read_bytes()
        assert not checked.is_damaged(name, data)
        assert checked.is_damaged(name, data + b"!")


def test_table_of_publishers_of_version_2_is_read_without_a_rebuild(tmp_path: Path) -> None:
    node = unpack("budgets", tmp_path) / "network" / SPONSOR
    with (
        Store.open(node / "data", readonly=True) as store,
        closing(PublisherTable(node / "data.publishers", store, SPONSOR, readonly=True)) as table,
        table.read() as rows,
    ):
        assert rows.size > 0  # a table of another version reads as empty


@pytest.mark.processes
def test_network_under_rules_4_continues_with_its_byte_budgets(tmp_path: Path) -> None:
    folder = unpack("budgets", tmp_path)
    stored = read_expected(folder)["paid_until"]

    def read_budgets() -> dict[str, int]:
        with Store.open(folder / LAB_STORE, readonly=True) as store:
            return dict(store.load().paid_until)

    assert read_budgets() == stored
    with continue_network(folder, epoch=3) as network:
        assert network.status(LAB)["rules"] == 4
        assert read_budgets()[LAB] == stored[LAB], "opening the store refills nothing"
        network.publish(LAB)
        assert read_budgets()[LAB] > stored[LAB]


@pytest.mark.processes
def test_entry_that_was_rejected_as_damaged_is_logged_once_when_it_is_sent_again(tmp_path: Path) -> None:
    with continue_network(unpack("damaged_entry", tmp_path), epoch=1) as network:
        assert (network.status(LAB)["rules"], network.status(LAB)["rejected"]) == (1, 1)
        assert network.count_logged(LAB) == {"mixed 0": 1, "mixed 2": 1}
        assert submit(network, "mixed", [1, 600, 1], "--wait").returncode == 0
        assert network.count_logged(LAB) == {"mixed 0": 1, "mixed 1": 1, "mixed 2": 1}
        assert network.status(LAB)["rejected"] == 0
