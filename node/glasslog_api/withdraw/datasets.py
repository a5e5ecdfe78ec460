"""Find the author's datasets that an argument of ``withdraw`` means, and its other attestations of the same files.

A records root is usually keyed with a secret, so the same files can have several roots, and the log does not show that
they belong together. Only the indexes on this machine, which list each root's files, do.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import NoReturn

from glasslog.claims.index.typed_attestation import Claim, digest_of, key_title
from glasslog.predicates.base import statement_id
from glasslog.predicates.dataset import Dataset
from glasslog.predicates.field_types import RECORDS, STATEMENT
from glasslog.predicates.model import Model
from glasslog.publishers.statements import unwrap
from glasslog.text.quoting import quote_title
from glasslog_api.attest.attestation_lookup import is_envelope, read_file
from glasslog_api.attest.references import list_indexed_files, read_index_root, read_stored_root
from glasslog_api.publish.author_search import AuthorSearch
from glasslog_api.publish.base_citation import is_log_index
from glasslog_artifacts.files.file_listing import walk
from glasslog_artifacts.files.locations import is_index_url, mask_credentials
from glasslog_artifacts.model_layout import RECORDS_FOLDER
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import digest_file
from glasslog_host.text_files import quote

type _Digests = tuple[bytes, ...]  # the sorted SHA-256 of a dataset's files, whatever their names are

_DIGEST = re.compile(f"(?:{RECORDS}:|{STATEMENT}:)?([0-9a-fA-F]{{64}})")
_INDEXES = ("*.records", f"{RECORDS_FOLDER}/datasets/*/*.records")  # of `attest dataset`, and of `record` and `publish`
_INDEX_OR_COMPANION = re.compile(r"\.records(\.(secret|files|overlap[-\w]*))?$")
_LISTED = 10


@dataclass(frozen=True, slots=True)
class NamedDatasets:
    """The dataset attestations that a withdrawal names, in log order.

    Attributes:
        targets: The author's attestations.
        possible_copies: Its other datasets of the same size, whose files could not be compared with these.
    """

    targets: Sequence[Claim[Dataset]]
    possible_copies: Sequence[Claim[Dataset]] = ()


def root_of(dataset: Claim[Dataset]) -> bytes:
    """Return the records root of a dataset that ``OwnDatasets`` has found."""
    root = dataset.digest(RECORDS)
    assert root is not None, "datasets without a root are left out"
    return root


def describe_dataset(dataset: Claim[Dataset]) -> dict[str, object]:
    """Return a dataset attestation as JSON values."""
    return {
        "name": dataset.predicate.name,
        "version": dataset.predicate.version,
        "records_root": root_of(dataset).hex(),
        "log_index": dataset.index,
    }


class OwnDatasets:
    """The author's dataset attestations, and the indexes in the working directory and beside the argument ``text``."""

    def __init__(self, search: AuthorSearch, text: str) -> None:
        self._search = search
        self._text = text
        self._path = Path(text)

    def find(self, *, is_for_cause: bool) -> NamedDatasets | None:
        """Return what a withdrawal of the argument names; None if that is no file, and no dataset of the author's.

        A withdrawal for cause objects to the data, so it names all attestations of the same files.

        Raises:
            OperatingError: WITHDRAW-01 several datasets can be meant; WITHDRAW-02 a file is none of the author's.
        """
        named = self._find_named()
        if not named:
            return None
        claims = self._search.own.claims
        named = [dataset for dataset in named if not claims.is_retracted(dataset)] or named
        if is_for_cause:
            return self._add_copies(named)
        if len(set(map(root_of, named))) > 1:
            self._refuse_several(named)
        return NamedDatasets(named)

    def list_titled(self, title: str) -> list[Claim[Dataset]]:
        """Return the attestations that ``NAME[@VERSION]`` can mean."""
        found = list[Claim[Dataset]]()
        for dataset in self._attested:
            name = dataset.predicate.name
            version = dataset.predicate.version
            if title == name or (version is not None and title == f"{name}@{version}"):
                found.append(dataset)
        return found

    @cached_property
    def _attested(self) -> list[Claim[Dataset]]:
        found = self._search.own.claims.every(Dataset)
        return [each for each in found if each.disowned_at is None and each.digest(RECORDS) is not None]

    def _find_named(self) -> list[Claim[Dataset]]:
        text = self._text
        if text and _exists(self._path):
            return self._find_by_path()
        if is_index_url(text):
            unknown = f"the records root of the index {mask_credentials(text)}"
            return self._select([read_stored_root(text)]) or self._refuse_unknown(unknown)
        if (digits := _DIGEST.fullmatch(text)) is not None:
            digest = bytes.fromhex(digits[1])
            return self._select([digest]) or self._refuse_unknown(f"the records root or id {digest.hex()}")
        if titled := self.list_titled(text):
            if self._search.own.claims.of(Model, *key_title(text)):
                fact = f"{quote(text)} is the name of a model and of a dataset"
                refuse("WITHDRAW-01", fact, f"add the release's version, or name the dataset by {offer_roots(titled)}")
            return titled
        if is_log_index(text):
            found = [dataset for dataset in self._attested if dataset.index == int(text)]
            return found or self._refuse_unknown(f"the log index {text}")
        return []

    def _select(self, digests: Collection[bytes]) -> list[Claim[Dataset]]:
        """Return the attestations that have one of these records roots or ids."""
        return [each for each in self._attested if any(key in digests for _, key in each.withdrawal_keys)]

    def _find_by_path(self) -> list[Claim[Dataset]]:
        path = self._path
        if path.is_file() and (root := read_index_root(path)) is not None:
            return self._select([root]) or self._refuse_unknown(f"the records root of the index {path}")
        if (statements := read_file(self._text)) is not None:
            inner = (unwrap(each) if is_envelope(each) else each for each in statements)
            ids = [statement_id(each) for each in inner if each["predicateType"] == Dataset.type_uri()]
            if not ids:
                fact = f"{path} has no dataset attestation"
                step = "name a release as NAME@VERSION, or give the file to `glasslog attest withdrawal --target`"
                refuse("WITHDRAW-01", fact, step)
            return self._select(ids) or self._refuse_unknown(f"the attestation in {path}")
        return self._find_by_files()

    def _find_by_files(self) -> list[Claim[Dataset]]:
        places = _list_data_files(self._path)
        size = sum(place.stat().st_size for place in places)
        # Sizes are public, so a folder that is no dataset is not read.
        same_size = [dataset for dataset in self._attested if dataset.predicate.bytes == size]
        known = [dataset for dataset in same_size if self._list_files(dataset) is not None]
        if known:
            digests = tuple(sorted(bytes.fromhex(digest_file(place)) for place in places))
            if found := [dataset for dataset in known if self._list_files(dataset) == digests]:
                return found
        return self._refuse_files([dataset for dataset in same_size if dataset not in known])

    def _refuse_files(self, unknown: Sequence[Claim[Dataset]]) -> NoReturn:
        """Refuse files that match no dataset. The ``unknown`` datasets have their size, and could not be compared."""
        author = self._search.own.author
        fact = f"no dataset of {author} is known to have the files of {self._path}"
        step = "name a dataset by its index, its records root or its attestation's file, and a release as NAME@VERSION"
        if unknown:
            fact += "; it has datasets of that size, but their indexes are not here"
            step = f"name the dataset by its index, or by {offer_roots(unknown)}"
        elif namesakes := self.list_titled(self._path.resolve().name):
            step = f"if the files have changed, name the dataset by {offer_roots(namesakes)}"
        refuse("WITHDRAW-02", fact, step)

    def _add_copies(self, named: Sequence[Claim[Dataset]]) -> NamedDatasets:
        """Check that one dataset is meant, and add the author's other attestations of its records or files."""
        roots = set(map(root_of, named))
        contents = {self._list_files(dataset) or root_of(dataset) for dataset in named}
        if len(contents) > 1:
            self._refuse_several(named)
        files = self._list_files(named[0])
        unknown = list[Claim[Dataset]]()
        for other in self._attested:
            if root_of(other) in roots or other.predicate.bytes != named[0].predicate.bytes:
                continue
            other_files = self._list_files(other)
            if files is None or other_files is None:
                unknown.append(other)
            elif other_files == files:
                roots.add(root_of(other))
        return NamedDatasets(self._select(roots), unknown)

    def _list_files(self, dataset: Claim[Dataset]) -> _Digests | None:
        """Return the digests of a dataset's files; None if neither its attestation nor a local index lists them."""
        if listed := [digest for file in dataset.predicate.files if (digest := digest_of(file, "sha256"))]:
            return tuple(sorted(listed))
        for path in self._indexes.get(root_of(dataset), ()):
            with suppress(OperatingError):
                if listed := list_indexed_files(path):
                    return tuple(sorted(listed))
        return None

    @cached_property
    def _indexes(self) -> dict[bytes, list[Path]]:
        found = defaultdict[bytes, list[Path]](list)
        for path in filter(Path.is_file, dict.fromkeys(self._list_index_paths())):
            with suppress(OperatingError, OSError):  # an unreadable index leaves its dataset's files unknown
                if (root := read_index_root(path)) is not None:
                    found[root].append(path)
        return found

    def _list_index_paths(self) -> Iterator[Path]:
        folders = [Path.cwd()]
        if _exists(self._path):
            yield self._path  # an index may have any name
            folders += [self._path.absolute(), self._path.absolute().parent]
        for folder in filter(Path.is_dir, folders):
            for pattern in _INDEXES:
                yield from folder.glob(pattern)

    def _refuse_several(self, named: Sequence[Claim[Dataset]]) -> NoReturn:
        fact = f"{quote(self._text)} can mean several datasets of {self._search.own.author}"
        refuse("WITHDRAW-01", fact, f"name one by {offer_roots(named)}")

    def _refuse_unknown(self, what: str) -> NoReturn:
        fact = f"{self._search.own.author} has logged no dataset with {what}"
        step = "check the context, because only its author can withdraw a dataset; name a release as NAME@VERSION"
        refuse("WITHDRAW-02", fact, step)


def _list_data_files(path: Path) -> list[Path]:
    """Return a file, or the files of a folder without the indexes and secrets that were written into it."""
    if not path.is_dir():
        return [path]
    listing = walk(str(path.resolve()), lambda _name, place: place if place.is_file() else None, within=None)
    return [Path(place) for name, place in listing.in_order() if not _INDEX_OR_COMPANION.search(name)]


def _exists(path: Path) -> bool:
    try:
        return path.exists()
    except OSError:  # a name may be too long for a path
        return False


def offer_roots(datasets: Sequence[Claim[Dataset]]) -> str:
    """Return the end of a next step that offers the latest datasets by their roots."""
    by_root = {root_of(dataset): dataset for dataset in datasets}
    offers = [
        f"{root.hex()} ({quote_title(each.predicate.name, each.predicate.version)}, log index {each.index})"
        for root, each in by_root.items()
    ]
    return f"its records root: {' or '.join(offers[-_LISTED:])}"
