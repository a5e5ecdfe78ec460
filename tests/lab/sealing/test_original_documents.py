"""The evidence store: originals by digest, whole or not at all, and erased where that is asked for."""

from __future__ import annotations

import errno
import os
from hashlib import sha256
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import digest_file
from glasslog_lab.sealing import cited_document_store
from glasslog_lab.sealing.cited_document_store import erase_original, keep_original, verify_originals


def keep(store: Path, data: bytes) -> None:
    source = store.with_name("source")
    source.write_bytes(data)
    keep_original(store, source)


def hexadecimal(data: bytes) -> str:
    return sha256(data).hexdigest()


@pytest.mark.extended
@settings(suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.binary(max_size=3_000))
def test_what_is_kept_is_read_back(tmp_path: Path, data: bytes) -> None:
    store = tmp_path / "e"
    (tmp_path / "source").write_bytes(data)
    resource = keep_original(store, tmp_path / "source", "text/plain")
    assert (resource.name, resource.digest, resource.media_type) == (
        "source",
        {"sha256": sha256(data).digest()},
        "text/plain",
    )
    assert (tmp_path / "e" / hexadecimal(data)[:2] / hexadecimal(data)).read_bytes() == data
    assert hexadecimal(data) in verify_originals(store).whole


def test_an_original_has_no_name_in_the_folder_and_is_its_owners_alone(tmp_path: Path) -> None:
    (tmp_path / "secret name.txt").write_bytes(b"x")
    store = tmp_path / "e"
    for _ in range(2):
        keep_original(store, tmp_path / "secret name.txt")
    (path,) = (one for one in (tmp_path / "e").rglob("*") if one.is_file())
    assert path.relative_to(tmp_path / "e").parts == (hexadecimal(b"x")[:2], hexadecimal(b"x"))
    assert path.stat().st_mode & 0o777 == 0o600


def test_damage_foreign_files_and_links_are_told_apart(tmp_path: Path) -> None:
    folder = tmp_path / "e"
    store = folder
    for data in (b"whole", b"damaged"):
        keep(store, data)
    damaged = hexadecimal(b"damaged")
    (folder / damaged[:2] / damaged).write_bytes(b"other")
    (folder / "notes.txt").write_text("x")
    (folder / "00").mkdir(exist_ok=True)
    (folder / "00" / ("00" * 32)).symlink_to("/etc/passwd")
    found = verify_originals(store)
    assert (found.whole, found.damaged) == ((hexadecimal(b"whole"),), (damaged,))
    assert set(found.foreign) == {"notes.txt", "00/" + "00" * 32}


def test_erased_is_gone_and_what_a_link_leads_to_is_not_touched(tmp_path: Path) -> None:
    store = tmp_path / "e"
    digest = hexadecimal(b"x")
    keep(store, b"x")
    assert erase_original(store, digest)
    assert not erase_original(store, digest)
    (tmp_path / "other").write_bytes(b"kept")
    place = tmp_path / "e" / "00" / ("00" * 32)
    place.parent.mkdir()
    place.symlink_to(tmp_path / "other")
    with pytest.raises(OperatingError, match=r"^FILE-08 "):
        erase_original(store, "00" * 32)
    assert (tmp_path / "other").read_bytes() == b"kept"


@pytest.mark.parametrize("digest", ["", "../../etc/passwd", "0" * 63, "G" * 64, "AB" * 32, "00" * 33])
def test_what_is_no_digest_leads_nowhere(tmp_path: Path, digest: str) -> None:
    store = tmp_path
    with pytest.raises(OperatingError, match=r"^EVID-03 .* is not a hexadecimal SHA-256"):
        erase_original(store, digest)


def test_what_cannot_be_kept_is_refused_and_leaves_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cited_document_store, "ORIGINAL_BYTES_MAX", 1_000)
    store = tmp_path / "e"
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "large").write_bytes(bytes(1_001))
    for name, code in (("absent", "FILE-01"), ("pipe", "FILE-01"), ("large", "FILE-09"), (".", "FILE-01")):
        with pytest.raises(OperatingError, match=f"^{code} ") as caught:
            keep_original(store, tmp_path / name)
        assert "\n" not in str(caught.value)
    for name in ("a\0b", "x" * 256):
        with pytest.raises(OperatingError, match=r"^EVID-05 "):
            keep_original(store, tmp_path / name)
    with pytest.raises(OperatingError, match=r"^FILE-01 "):
        digest_file(tmp_path / "pipe")
    assert [one for one in (tmp_path / "e").rglob("*") if one.is_file()] == []


def test_a_full_disk_leaves_nothing_half_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store = tmp_path / "e"

    def full(_descriptor: int) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(OperatingError, match=r"^FILE-08 cannot write .*: no space left on device"):
        keep(store, b"x")
    assert [one for one in (tmp_path / "e").rglob("*") if one.is_file()] == []
