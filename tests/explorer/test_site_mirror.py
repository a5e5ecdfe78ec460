"""Mirrors as sites: made, kept, and checked, also where somebody lies (P11 to P13)."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest

from explorer.attested_log import COPIES, LISTED, list_files, make_indexed_world, state
from explorer.mirrors import write_mirror
from glasslog.trust.policy import write_addresses
from glasslog_explorer.page import make_page
from glasslog_host.files.page_settings import find_network
from glasslog_host.files.static_log_files import LogFolder
from glasslog_reader.mirror.explorer_site import SiteOptions
from glasslog_reader.mirror.sync import sync_mirror
from glasslog_reader.sources.static_tiles import TilesFolder
from glasslog_store.site.search_index import IndexState
from reader.mirror.test_sync import Site as Served
from support.audit_ledger import LAB, World, flip, make_validator, make_world
from support.command_line import run_cli
from support.stored_ledger import write_store

pytestmark = pytest.mark.unit

SHARD = "index/4096/0/17"


def glasslog(*words: object) -> tuple[int, str]:
    status, out, err = run_cli(*words)
    return status, out + err


def mirror(world: World, folder: Path, wish: SiteOptions | None = None) -> Path:
    """Bring ``folder / "site"`` up to the world."""
    write_mirror(world, folder / "source")
    wish = wish or SiteOptions(is_asked=True, copies=COPIES)
    sync_mirror(TilesFolder(folder / "source"), folder / "site", None, lambda *_: None, site_options=wish)
    return folder / "site"


def page_of(world: World, epoch: int = 1) -> bytes:
    policy = world.policies[epoch].format().decode()
    return make_page(policy, world.membership.genesis_hash, world.founded.origin, COPIES)


def check(*words: object) -> tuple[int, list[str]]:
    status, said, _ = run_cli(
        "log", "mirror", "check", "--log", *words, "--json"
    )  # a slow check reports progress on standard error
    return status, [f"{fault['code']} {fault['fact']}" for fault in json.loads(said)["faults"]]


@pytest.fixture(scope="module")
def world() -> World:
    made = make_indexed_world()
    state(made, range(2), page_of(made))
    return made


@pytest.fixture(scope="module")
def made(tmp_path_factory: pytest.TempPathFactory, world: World) -> Path:
    return mirror(world, tmp_path_factory.mktemp("made"))


@pytest.fixture
def site(made: Path, tmp_path: Path) -> Path:
    return Path(shutil.copytree(made, tmp_path / "site"))


def test_sites_that_are_made_apart_are_equal(world: World, made: Path, tmp_path: Path) -> None:
    (tmp_path / "copies").write_text("\r\n".join(reversed(LISTED.splitlines())))
    store, site = write_store(tmp_path / "data", world), tmp_path / "site"
    status, said = glasslog("log", "mirror", "export", site, "--log", store, "--copies", tmp_path / "copies")
    assert status == 0
    shutil.rmtree(site / "dates")  # a store has kept a note, which the other's source has not
    assert list_files(site) == {name: data for name, data in list_files(made).items() if name != "dates/list"}
    assert ((site / "index.html").read_bytes(), (site / "policy").read_bytes()) == (
        page_of(world),
        world.policy.format(),
    )
    assert f"SHA-256 {sha256(page_of(world)).hexdigest()}" in said
    assert "up to 4096 by institute-0.example, institute-1.example\n" in said
    assert f"-m http.server --bind 127.0.0.1 --directory {site} 8000" in said


def test_site_stays_one_with_its_copies_and_follows_a_change(tmp_path: Path) -> None:
    world = World(speak=True, governs=True)
    world.add_height(world.make_blocks(LAB, (2,)))
    world.publish()
    assert not (mirror(world, tmp_path, SiteOptions()) / "index.html").exists()
    site = mirror(world, tmp_path)
    assert not (site / "index").exists()
    world.change([make_validator(4, speaks=True, governs=True)], ["institute-1.example"], ["institute-2.example"])
    opening, world.note = world.note, world.hand_overs[1].closing
    assert (mirror(world, tmp_path, SiteOptions()) / "index.html").read_bytes() == page_of(world, 1)
    world.note = opening
    assert (
        (mirror(world, tmp_path, SiteOptions()) / "index.html").read_bytes() == page_of(world, 2) != page_of(world, 1)
    )
    assert (site / "policy").read_bytes() == world.policy.format()
    network = find_network((mirror(world, tmp_path, SiteOptions(is_asked=True, copies=())) / "index.html").read_bytes())
    assert network is not None
    assert network.copies == ()


def test_policy_that_is_trusted_stays_and_the_check_says_that_it_is_old(tmp_path: Path) -> None:
    world = World(speak=True, governs=True)
    world.add_height(world.make_blocks(LAB, (2,)))
    world.publish()
    site = mirror(world, tmp_path)
    world.change(renew=["institute-2.example"])
    write_mirror(world, tmp_path / "source")
    status, said = glasslog("log", "mirror", "sync", "--log", tmp_path / "source", site, "--policy", site / "policy")
    assert (status, "is your own" in said) == (0, True)
    assert (site / "policy").read_bytes() == world.policies[1].format()
    assert check(site) == (2, ["SITE-04 policy is for epoch 1, but the log is in epoch 2"])


def test_users_own_files_are_left_alone(tmp_path: Path) -> None:
    world, source, site = make_world(), tmp_path / "source", tmp_path / "site"
    write_mirror(world, source)
    own = write_addresses(world.policy, {"institute-0.example": "https://a.example"}).format()
    site.mkdir()
    (site / "policy").write_bytes(own)
    (site / "index.html").write_text("<h1>Our mirror</h1>")
    status, said = glasslog("log", "mirror", "sync", "--log", source, site, "--site")
    assert (status, said[:7], (site / "checkpoint").exists()) == (2, "SITE-02", False)
    assert glasslog("log", "mirror", "sync", "--log", source, site)[0] == 0
    assert (site / "index.html").read_text() == "<h1>Our mirror</h1>"
    (site / "index.html").unlink()
    status, said = glasslog("log", "mirror", "sync", "--log", source, site, "--site", "--json")
    assert (status, json.loads(said)["site"]["own_policy"], (site / "policy").read_bytes()) == (0, True, own)
    assert check(site) == (0, [])


def test_site_is_written_after_the_checkpoint_and_completed_by_the_next_run(
    world: World, made: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write = LogFolder.write

    def end_at_the_policy(folder: LogFolder, name: str, data: bytes) -> None:
        if name == "policy":
            raise KeyboardInterrupt
        assert name != "index.html" or (folder.path / "checkpoint").exists()
        write(folder, name, data)

    with monkeypatch.context() as patch:
        patch.setattr(LogFolder, "write", end_at_the_policy)
        with pytest.raises(KeyboardInterrupt):
            mirror(world, tmp_path)
    assert list_files(mirror(world, tmp_path, SiteOptions())) == list_files(made)


def test_no_index_is_made_of_a_bundle_that_was_damaged_on_the_disk(made: Path, site: Path) -> None:
    shutil.rmtree(site / "index")
    bundle = site / "tile/entries/005"
    bundle.write_bytes(flip(bundle.read_bytes(), 100))
    for words in (("sync", site, "--log", made), ("check", "--log", site)):
        status, said = glasslog("log", "mirror", *words)
        assert (status, "MIRROR-01 tile/entries/005 has entries" in said) == (1, True)
    assert not (site / "index/head").exists()


def test_sound_site_is_checked_at_an_address(world: World, made: Path, tmp_path: Path) -> None:
    (tmp_path / "policy").write_bytes(world.policy.format())
    (tmp_path / "other").write_bytes(World(7).policy.format())
    served = Served(made)
    try:
        status, said, _ = run_cli(
            "log", "mirror", "check", "--log", served.url, "--policy", tmp_path / "policy", "--json"
        )
        assert glasslog("log", "mirror", "check", "--log", served.url, "--policy", tmp_path / "other")[0] == 3
    finally:
        served.close()
    value: dict[str, Any] = json.loads(said)
    assert (status, value["verdict"], value["indexed"], value["page_made_again"]) == (0, "sound", 4096, True)
    assert value["page_stated_by"] == [one["author"] for one in value["stated"]] != []
    assert f"/{SHARD}" in served.asked


def swap_policy(data: bytes) -> bytes:
    network = find_network(data)
    assert network is not None
    return make_page(*network._replace(policy=World(7).policy.format().decode()))


@pytest.mark.parametrize(
    ("path", "alter", "status", "says"),
    [
        (SHARD, lambda data: data[:-14], 1, f"SITE-03 {SHARD} does not match"),
        (SHARD, None, 2, f"SITE-04 {SHARD} is missing"),
        ("index/head", None, 2, "SITE-04 index/head is missing"),
        ("index/head", lambda data: data.replace(b"v1\x19\x10", b"v1\x19\x20"), 2, "SITE-04 index/head covers more"),
        (
            "index.html",
            lambda data: data + b"<script></script>",
            3,
            "SITE-06 index.html matches no known release's page",
        ),
        ("index.html", swap_policy, 1, "SITE-03 the policy in index.html does not match"),
        ("index.html", lambda data: data.replace(b'"genesis":"', b'"genesis":"00'), 1, "SITE-03 index.html is the"),
        ("index.html", lambda _: b"<h1>Hello</h1>", 2, "SITE-04 index.html is damaged, or not the explorer"),
        ("policy", lambda _: World(7).policy.format(), 1, "SITE-03 policy does not match"),
        ("policy", None, 2, "SITE-04 policy is missing"),
    ],
)
def test_check_names_the_file(
    site: Path, path: str, alter: Callable[[bytes], bytes] | None, status: int, says: str
) -> None:
    if alter is None:
        (site / path).unlink()
    else:
        (site / path).write_bytes(alter((site / path).read_bytes()))
    found, (fault,) = check(site)
    assert (found, fault[: len(says)]) == (status, says)


def test_check_tells_other_copies_and_takes_another_page_that_a_quorum_stated(site: Path, tmp_path: Path) -> None:
    world = make_indexed_world()
    other = page_of(world) + b"<!-- of another release -->"
    state(world, range(2), page_of(world))
    state(world, range(3), other)
    (mirror(world, tmp_path) / "index.html").write_bytes(other)
    assert check(site) == (0, [])
    (tmp_path / "copies").write_text(LISTED.splitlines()[0])
    fault = "SITE-06 index.html lists different copies of the log than your list does"
    assert check(site, "--copies", tmp_path / "copies") == (3, [fault])


def test_validator_that_stated_a_false_index_is_named(site: Path, tmp_path: Path) -> None:
    world = make_indexed_world()
    state(world, range(2), page_of(world))
    at = len(world.leaves)
    (liar,) = state(world, range(3, 4), indexed=IndexState(4096, bytes(32)))
    write_mirror(world, tmp_path / "source")
    status, said = glasslog("log", "mirror", "sync", "--log", tmp_path / "source", site)
    assert (status, f"SITE-05      {liar} attested a different index" in said) == (0, True)
    assert "by institute-0.example, institute-1.example\n" in said
    status, said = glasslog("log", "mirror", "check", "--log", site)
    assert (status, said[:6]) == (1, "BROKEN")
    assert f"SITE-05      {liar} attested a wrong search index of size 4096, in entry {at}\n" in said


def test_false_index_is_only_a_note_once_its_validator_has_stated_the_right_one(site: Path, tmp_path: Path) -> None:
    world = make_indexed_world()
    state(world, range(2), page_of(world))
    at = len(world.leaves)
    (validator,) = state(world, range(3, 4), indexed=IndexState(4096, bytes(32)))
    state(world, range(3, 4), page_of(world))
    write_mirror(world, tmp_path / "source")
    assert glasslog("log", "mirror", "sync", "--log", tmp_path / "source", site)[0] == 0
    status, said = glasslog("log", "mirror", "check", "--log", site)
    assert (status, "SITE-05" in said) == (0, False)
    assert f"note         {validator} attested a wrong search index in entry {at}, and a correct one later\n" in said
