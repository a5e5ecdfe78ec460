"""Archives unpack without tarfile's extraction filters, which Python 3.11.2 lacks."""

import io
import stat
import tarfile

import pytest
from tar_archives import extract_archive


def make_archive(*members):
    """Return an open archive of (name, type, mode) members. Files contain their name, and links point to `..`."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name, kind, mode in members:
            member = tarfile.TarInfo(name)
            member.type = kind
            member.mode = mode
            member.linkname = ".." if member.issym() else ""
            member.size = len(name) if member.isfile() else 0
            archive.addfile(member, io.BytesIO(name.encode()))
    packed.seek(0)
    return tarfile.open(fileobj=packed)


def test_contents_times_and_safe_modes_are_kept(tmp_path):
    members = [
        ("keys", tarfile.DIRTYPE, 0o700),
        ("keys/vote", tarfile.REGTYPE, 0o600),
        ("run", tarfile.REGTYPE, 0o4777),
    ]
    with make_archive(*members) as archive:
        extract_archive(archive, tmp_path)
    modes = {path.name: stat.S_IMODE(path.stat().st_mode) for path in tmp_path.rglob("*")}
    assert modes == {"keys": 0o700, "vote": 0o600, "run": 0o755}
    assert {path.stat().st_mtime for path in tmp_path.rglob("*")} == {0}
    assert (tmp_path / "keys/vote").read_text() == "keys/vote"


def test_only_the_selected_members_are_unpacked(tmp_path):
    with make_archive(("a/kept", tarfile.REGTYPE, 0o644), ("a/skipped", tarfile.REGTYPE, 0o644)) as archive:
        extract_archive(archive, tmp_path, [archive.getmember("a/kept")])
    assert list(tmp_path.glob("a/*")) == [tmp_path / "a/kept"]


def test_a_link_within_the_folder_is_kept(tmp_path):
    with make_archive(("a/link", tarfile.SYMTYPE, 0o777)) as archive:
        extract_archive(archive, tmp_path)
    assert (tmp_path / "a/link").samefile(tmp_path)


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("../outside", tarfile.REGTYPE),
        ("{parent}/outside", tarfile.REGTYPE),
        ("link", tarfile.SYMTYPE),
        ("pipe", tarfile.FIFOTYPE),
    ],
    ids=["relative path", "absolute path", "link", "pipe"],
)
def test_an_unsafe_member_is_refused(tmp_path, name, kind):
    members = [("safe", tarfile.REGTYPE, 0o644), (name.format(parent=tmp_path), kind, 0o644)]
    with make_archive(*members) as archive, pytest.raises(tarfile.ExtractError):
        extract_archive(archive, tmp_path / "target")
    assert {path.name for path in tmp_path.rglob("*")} == {"target", "safe"}
