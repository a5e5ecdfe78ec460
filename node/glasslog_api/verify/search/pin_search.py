"""Find a pinner's pins of a download in the log (specs/protocol/pins.md)."""

from __future__ import annotations

from collections.abc import Sequence
from glob import escape
from typing import NoReturn

from glasslog.claims.index.logged_pins import LoggedPin
from glasslog.claims.index.typed_attestation import digest_of
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.pin import HUB_PREFIX, Pin, digest_source, name_pin
from glasslog_api.verify.files.model_files import ModelFiles, SearchKeys
from glasslog_api.verify.result import reject
from glasslog_api.verify.rules.publishers import is_by
from glasslog_api.verify.rules.requirements import Requirements
from glasslog_artifacts.files.locations import Location, find_in_cache, find_snapshot_pin
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import quote
from glasslog_reader.lookup import Lookup
from glasslog_reader.searching.log_entry import Entry, select

_NAMES_SHOWN = 5


def find_pins(
    lookup: Lookup, files: ModelFiles, download: SearchKeys, pinner: str, demands: Requirements
) -> list[Entry]:
    """Return a pinner's pins that may be of the download, the most likely one first.

    Raises:
        VerificationError: It has none. The reason is worded for all pinners, because it is shown if none has one.
        OperatingError: as ``Lookup.find``.
    """
    roots, source = download.roots, _find_source(files.location)
    commit = _find_commit(files.location)
    keys = [*filter(None, roots), *download.digests, *([] if source is None else [digest_source(source)])]
    found = list(select(lookup.find(keys, types=[Pin], author=pinner), Pin))

    # The files of one pinned repository must not pass for another's. A renamed repository still has its commits.
    same_files = [(entry, pin) for entry, pin in found if _has_content(entry, pin, download)]
    if source is None:
        candidates = same_files
    else:
        candidates = [
            (entry, pin) for entry, pin in found if _is_from(pin, source) or (commit and pin.commit == commit)
        ]
    if not candidates and same_files:
        fact = f"{source} has files that are pinned as {name_pin(same_files[-1][1])}, and is not pinned itself"
        reject("wrong-source", fact, "do not load it; use the pinned source, or have this one pinned")
    if not candidates:
        files.check_links()
        reject_unpinned(lookup, keys[: len(roots) + 1], demands.pinners, source)
    if path := _find_path(files.location):
        # The pin of another file says nothing about this one, unless it has the same bytes or only tensors count.
        converted = same_files if demands.scope.weights_only else []
        candidates = [
            (entry, pin)
            for entry, pin in candidates
            if may_list(pin, path) or any(map(download.match, pin.files)) or (entry, pin) in converted
        ]
        if not candidates:
            _reject_unlisted(f"{source}@{commit}", path, demands.pinners)
    # If this very commit is pinned, its card and its withdrawal decide, even if another commit has the same files.
    candidates = [(entry, pin) for entry, pin in candidates if commit and pin.commit == commit] or candidates
    candidates.sort(key=lambda pair: (pair in same_files, pair[0].index), reverse=True)
    return [entry for entry, _ in candidates]


def may_list(pin: Pin, path: str) -> bool:
    """Return whether a pin lists a file or folder of its source. A pin with only a manifest does not show that."""
    return not pin.files or any(f"{file.name}/".startswith(f"{path}/") for file in pin.files)


def _find_path(location: Location) -> str:
    """Return the path of a file in its Hub snapshot; empty for a folder, and for a file that is elsewhere."""
    if location.path is None or location.is_folder or (cached := find_in_cache(location)) is None:
        return ""
    _, _, folder = cached
    return (folder / location.path.name).as_posix()


def _reject_unlisted(address: str, path: str, pinners: Sequence[str]) -> NoReturn:
    wanted, command = " or ".join(pinners), format_command("pin", address, include=escape(path))
    fact = f"no pin of {address.rpartition('@')[0]} by {wanted} lists {quote(path)}"
    reject("not-pinned", fact, f"do not load it; ask {wanted} to pin it with `{command}`")


def explain_commit(location: Location, pin: LoggedPin) -> tuple[str, str] | None:
    """Return a fact and a next step if a Hub snapshot is of another commit than the pin."""
    if (commit := _find_commit(location)) is None or pin.contents.commit in (None, commit):
        return None
    fact = f"this is commit {commit[:12]}, but {pin.author} pinned {pin.title}"
    return fact, f"load the pinned commit, {pin.contents.address}, or ask {pin.author} to pin this one"


def _find_source(location: Location) -> str | None:
    """Return the Hub repository that a download claims to be, by its address or by its place in the cache."""
    snapshot = find_snapshot_pin(location)
    return None if snapshot is None else HUB_PREFIX + snapshot.repository


def _find_commit(location: Location) -> str | None:
    snapshot = find_snapshot_pin(location)
    return None if snapshot is None else snapshot.commit


def _is_from(pin: Pin, source: str) -> bool:
    return digest_source(pin.source) == digest_source(source)


def _has_content(entry: Entry, pin: Pin, download: SearchKeys) -> bool:
    """Return whether a pin is of these weights or lists one of these files, and does not merely call them similar."""
    pinned = [digest_of(pin.content_root, TENSORS)] if pin.reading is None else entry.digests(TENSORS)
    is_same = any(root in pinned for root in filter(None, download.roots))
    return is_same or any(map(download.match, (*pin.files, pin.manifest)))


def reject_unpinned(lookup: Lookup, keys: Sequence[bytes], pinners: Sequence[str], source: str | None) -> NoReturn:
    """Refuse a model that none of the pinners has pinned, and say if another member has. ``keys`` find its pins."""
    wanted, what = " or ".join(pinners), source or "this model"
    found = (entry for entry, _ in select(lookup.limit_to((), []).find_by_members(keys, [Pin]), Pin))
    others = dict.fromkeys(entry.author for entry in found if not any(is_by(entry, each) for each in pinners))
    if others:
        fact = f"the log shows a pin of {what} by {', '.join(list(others)[:_NAMES_SHOWN])}, not by {wanted}"
        reject("wrong-pinner", fact, f"do not load it; ask {wanted} to pin it")
    part = " that your witnesses cosigned" if lookup.witnessed.unread else ""
    fact = f"the {lookup.size:,} items of {lookup.origin}{part} have no pin of {what} by {wanted}"
    otherwise = "download it again" if source is None else "use the address in its pin"
    reject("not-pinned", fact, f"do not load it; ask {wanted} to pin it, or if it is pinned, {otherwise}")
