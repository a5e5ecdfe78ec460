"""A folder with checksums never calls a wrong file intact, nor an intact file damaged (storage.md, S27)."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from glasslog_host.files import static_log_files
from glasslog_host.files.checked_folder import CHECKSUMS, MARKER, CheckedFolder
from glasslog_host.files.static_log_files import LogFolder

MOST = 1_000
NAMES = ("list/1", "list/11", "head")


@given(writes=st.lists(st.tuples(st.sampled_from(NAMES), st.binary(min_size=1)), min_size=1, max_size=5), at=st.data())
def test_a_flipped_bit_never_gives_other_content(tmp_path_factory, writes, at):
    folder = CheckedFolder(tmp_path_factory.mktemp("folder"))
    folder.mark()
    for name, data in writes:
        folder.put(name, data)
    latest = dict(writes)
    assert {name: folder.read(name, MOST) for name in latest} == latest

    path = at.draw(
        st.sampled_from(sorted(path for path in folder.path.rglob("*") if path.is_file() and path.name != MARKER))
    )
    data = bytearray(path.read_bytes())
    data[at.draw(st.integers(0, len(data) - 1))] ^= 1 << at.draw(st.integers(0, 7))
    path.write_bytes(data)
    for name in latest:
        written = {data for each, data in writes if each == name}
        assert folder.read(name, MOST) in {b"", *written}

    for name, data in latest.items():
        folder.put(name, data)
    assert {name: folder.read(name, MOST) for name in latest} == latest


def test_a_file_is_intact_after_interrupted_writes(tmp_path, monkeypatch):
    folder, replace_file = CheckedFolder(tmp_path), static_log_files.replace_file
    folder.mark()
    folder.put("head", b"old")

    def replace_only_checksums(source, target):
        if target.name != CHECKSUMS:
            raise KeyboardInterrupt
        replace_file(source, target)

    monkeypatch.setattr(static_log_files, "replace_file", replace_only_checksums)
    for data in (b"new", b"newer"):
        assert folder.read("head", MOST) == b"old"
        with pytest.raises(KeyboardInterrupt):
            folder.put("head", data)
    assert folder.read("head", MOST) == b"old"


@pytest.mark.parametrize("damaged", [b"", bytes(14)])
def test_lost_checksums_are_damage_and_do_not_turn_the_check_off(tmp_path, damaged):
    folder = CheckedFolder(tmp_path)
    folder.mark()
    folder.put("head", b"right")
    (tmp_path / CHECKSUMS).write_bytes(damaged)
    assert folder.is_damaged("head", b"wrong")
    folder.put("head", b"right")
    assert folder.read("head", MOST) == b"right"


def test_a_missing_checksum_is_damage_once_the_folder_is_marked(tmp_path):
    folder = CheckedFolder(tmp_path)
    folder.put("list/1", b"checked")
    assert folder.has_all_checksums()
    LogFolder(tmp_path).put("head", b"unchecked")
    assert not folder.has_all_checksums()
    assert folder.read("head", MOST) == b"unchecked"

    folder.mark()
    assert [folder.read(name, MOST) for name in ("head", "list/1")] == [b"", b"checked"]
    (tmp_path / "list" / CHECKSUMS).unlink()
    assert folder.read("list/1", MOST) == b""
