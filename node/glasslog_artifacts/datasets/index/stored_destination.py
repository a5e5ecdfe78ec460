"""Check that a URL can hold a new stored index, and keep the index that is there now (D36)."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable
from pathlib import Path
from urllib.parse import urlsplit

from glasslog.records import Blinding
from glasslog_artifacts.datasets.index.index_file import find_answerable_index
from glasslog_artifacts.datasets.index.index_location import (
    StoreUrl,
    add_suffix,
    exists,
    find_default_secret,
    name_own_secret,
    read_range,
)
from glasslog_artifacts.datasets.index.stored_index import (
    FAMILY,
    NGRAMS_HEAD,
    RECORDS_HEAD,
    Head,
    find_kept_head,
    open_index_file,
    read_head,
)
from glasslog_artifacts.datasets.index.tree_hashing import hash_bucket_keys
from glasslog_artifacts.files.locations import Location
from glasslog_host.errors import OperatingError, refuse

_READ_ONLY = ("http", "https", "hf")


def check_destination(index: StoreUrl, dataset: Location, blinding: Blinding | None) -> None:
    """Refuse an index that cannot be written, is inside its dataset, or would replace other data.

    Raises:
        OperatingError: DATA-30, DATA-34, FILE-10, LOCATION-nn.
    """
    if index.connect()[0].scheme in _READ_ONLY:
        refuse("LOCATION-05", f"cannot write {index}: it is read-only", "name an object store, as in s3://BUCKET/NAME")
    if _is_inside(index, dataset):
        fact = f"{index} is inside the dataset, of which it would become a part"
        refuse("DATA-34", fact, f"put it outside: --index {suggest_index_url(dataset)}")
    if index.is_folder():
        refuse("FILE-10", f"{index} is a folder", f"add the index's name, as in --index {index}/corpus.records")
    if exists(index) and not FAMILY.startswith(read_range(index, 0, len(FAMILY))):
        fact = f"{index} already exists, and is not an index that was built in the store"
        refuse("FILE-10", fact, "name another --index, or delete that object")
    check_secret(index, blinding)


def choose_default_secret(index: StoreUrl) -> Path:
    """Return the file for a stored index's secret. One that exists before the index is begun belongs to another.

    Raises:
        OperatingError: LOCATION-nn.
    """
    secret = find_default_secret(index)
    if secret.exists() and not exists(index) and not add_suffix(index, ".groups").is_folder():
        return name_own_secret(index)
    return secret


def suggest_index_url(dataset: Location) -> str:
    """Return a URL for a dataset's index that is not inside the dataset."""
    folder = dataset.text.rstrip("/")
    scheme, is_url, path = folder.partition("://")
    if not is_url:
        return f"s3://BUCKET/{dataset.name}.records"
    if "/" not in path:  # the dataset is a whole bucket
        return f"{scheme}://OTHER-BUCKET/{path}.records"
    return f"{folder}.records"


def _is_inside(index: StoreUrl, dataset: Location) -> bool:
    """Compare stores and paths, because one object can have several URLs, such as ``s3:`` and ``s3a:``."""
    store, path = index.connect()
    if dataset.path is not None:
        return store.scheme == "local" and Path(path).resolve().is_relative_to(dataset.path.resolve())
    objects = dataset.objects
    if objects is None or objects.store.system.protocol != store.system.protocol:
        return False
    if urlsplit(objects.store.url).netloc != urlsplit(index.url).netloc:
        return False
    return posixpath.normpath(path).startswith(posixpath.normpath(objects.path) + "/")


def check_secret(index: StoreUrl, blinding: Blinding | None) -> None:
    """Refuse to replace a blinded index without its secret, as a command in another folder would.

    Raises:
        OperatingError: DATA-30; LOCATION-nn.
    """
    found = _find_head(index, RECORDS_HEAD)
    keys_root = None if found is None else found[0].levels[0].roots.keys_root
    if keys_root is not None and keys_root != hash_bucket_keys(blinding):
        fact = f"{index} already exists, and was built with a secret that this command does not use"
        step = "name its secret with --secret, or name another --index"
        refuse("DATA-30", f"{fact}: the same data would get another root", step)


def keep_replaced_heads(index: StoreUrl, ngram_heads: Iterable[StoreUrl], build: bytes) -> StoreUrl | None:
    """Copy the heads of earlier builds, so that their attestations stay answerable. Return the record index's copy.

    Raises:
        OperatingError: LOCATION-nn.
    """
    # An answer needs the n-gram index beside its record index, even if the new build does not replace it.
    for head in dict.fromkeys([*ngram_heads, find_answerable_index(index)]):
        _keep_head(index, head, NGRAMS_HEAD, build)
    return _keep_head(index, index, RECORDS_HEAD, build)


def _keep_head(index: StoreUrl, head: StoreUrl, kind: str, new_build: bytes) -> StoreUrl | None:
    found = _find_head(head, kind)
    if found is None:
        return None
    earlier, encoded = found
    if earlier.build == new_build:
        return None
    kept = find_kept_head(index, head, earlier.build)
    kept.write(encoded)
    return kept


def _find_head(location: StoreUrl, kind: str) -> tuple[Head, bytes] | None:
    """Return a head with its bytes; None if it is absent or damaged, since a new build then loses nothing."""
    try:
        with open_index_file(location) as file:
            head = read_head(location, file, kind)
            if head is None:
                return None
            file.seek(0)
            return head, file.read()
    except OperatingError as error:
        if error.code in {"FILE-01", "DATA-26"}:
            return None
        raise
