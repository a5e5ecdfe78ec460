"""Read a monitor's watchlist: its user's names, and the user's own and used models and datasets (MN4)."""

from __future__ import annotations

import glob
import os
import re
import unicodedata
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, cast

from glasslog.bundle.encoding import entry_bundle, is_bundle
from glasslog.bundle.model_proof import PROOF_BYTES_MAX, PROOF_HEADS, PROOF_NAME, ModelProof
from glasslog.encoding.statement import ENVELOPE_TYPE, decode_statement
from glasslog.ledger.entry import StatementEntry, decode_leaf
from glasslog.predicates.base import read_subjects, statement_id
from glasslog.predicates.field_types import RECORDS, TENSORS
from glasslog.predicates.files_digest import digest_files
from glasslog.predicates.model import Model
from glasslog.predicates.pin import Pin, is_on_hub
from glasslog.predicates.publishers import Envelope, is_author
from glasslog.predicates.release import Release
from glasslog.publishers.statements import unwrap
from glasslog_api.model_argument_resolution import identify_weights, resolve_digests
from glasslog_artifacts.files.locations import as_location, is_url, mask_credentials
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.text_files import TextError, on_one_line, parse_table, quote
from glasslog_reader.trust_files import about_file

if TYPE_CHECKING:
    from glasslog_api.parts.fingerprints import MatrixSigns

_FILE_BYTES_MAX = 1 << 20
_FIELDS = ("me", "own", "depends_on")
_AUTHOR = r"[a-z0-9.-]{1,255}(?:@[a-z0-9.-]{1,255})?"  # a publisher ID matches too
_NAME, _SOURCE = "name:", "source:"
WILDCARD = "*"
# Cyrillic and Greek letters, and digits, that look like a Latin letter in upper or lower case.
_LOOK_ALIKES = {
    "a": "\u0430\u03b1",
    "b": "\u0432\u03b2",
    "c": "\u0441",
    "d": "\u0501",
    "e": "\u0435\u03b5",
    "g": "\u0261",
    "h": "\u043d\u04bb\u03b7",
    "j": "\u0458",
    "k": "\u043a\u03ba",
    "l": "1i|\u0131\u0456\u04cf\u03b9",
    "m": "\u043c\u03bc",
    "o": "0\u043e\u03bf",
    "p": "\u0440\u03c1",
    "s": "\u0455",
    "t": "\u0442\u03c4",
    "v": "\u03bd",
    "x": "\u0445\u03c7",
    "y": "\u0443\u03c5",
    "z": "\u03b6",
}
_TO_LATIN = {ord(other): letter for letter, others in _LOOK_ALIKES.items() for other in others}


def fold_name(name: str) -> bytes:
    """Return what a name has in common with its look-alikes: no case, accents, punctuation or confusables (MN6)."""
    return (_fold(name) or name).encode()


def _fold(text: str) -> str:
    letters = unicodedata.normalize("NFKD", text).casefold().translate(_TO_LATIN)
    return "".join(filter(str.isalnum, letters)).replace("rn", "m")


class Watch(NamedTuple):
    """A model or dataset, by ``roots`` or by ``name``, as ``author`` attests it; empty if no author is given.

    With ``source``, it stands for the pins of that source, which may end in a commit.

    Weights have a second root if earlier releases computed another (K23). ``matrices`` are their fingerprint.
    ``files`` are the digests of their files, by which a release of several models lists them.
    """

    label: str
    is_own: bool
    author: str
    roots: tuple[bytes, ...] = ()
    name: str = ""
    source: str = ""
    matrices: Sequence[MatrixSigns] = ()
    files: tuple[bytes, ...] = ()

    @property
    def short_name(self) -> str:
        """The watched name without its organisation and version."""
        return self.name.rpartition("/")[2].partition("@")[0] or self.name

    def matches(self, title: str) -> bool:
        """Return whether a name, or a name and version, is the watched one. A ``*`` in that stands for any text."""
        return _match_parts(self.name.split(WILDCARD), title)

    def covers(self, pin: Pin) -> bool:
        """Return whether a pin has the watched source and, if one is given, its commit, branch or tag."""
        wanted, source = self.source.rstrip("/"), pin.source.rstrip("/")
        titles = [source, *(f"{source}@{version}" for version in (pin.commit, pin.revision) if version)]
        if is_on_hub(source):
            wanted, titles = wanted.lower(), [title.lower() for title in titles]
        wanted += WILDCARD if pin.commit and re.search("@[0-9a-f]{7,39}$", wanted) else ""
        return bool(self.source) and any(_match_parts(wanted.split(WILDCARD), title) for title in titles)

    def resembles(self, name: str) -> bool:
        """Return whether the watched name is a pattern that a name or one of its look-alikes matches."""
        parts = [_fold(part) for part in self.short_name.split(WILDCARD)]
        return len(parts) > 1 and _match_parts(parts, _fold(name))


def _match_parts(parts: Sequence[str], text: str) -> bool:
    """Return whether a text consists of these parts in order, with anything between them."""
    return fnmatchcase(text, "*".join(map(glob.escape, parts)))


@dataclass(frozen=True, slots=True)
class Watchlist:
    """The user's names or publisher IDs and watches. No alert is of an ``ignored`` kind, or before index ``since``.

    ``trust`` has the examiners whose results count, besides the validators'.
    """

    me: tuple[str, ...] = ()
    watches: tuple[Watch, ...] = ()
    ignored: frozenset[str] = frozenset()
    since: int = 0
    trust: tuple[str, ...] = ()

    @property
    def digest(self) -> bytes:
        """A digest that changes whenever earlier entries have to be matched again."""
        watches = sorted((*watch[:-2], len(watch.matrices), *watch.files) for watch in self.watches)
        return sha256(repr((sorted(self.me), watches, sorted(self.ignored), self.since, self.trust)).encode()).digest()


def read_watches(
    me: Sequence[str], own: Sequence[str], depends_on: Sequence[str], file: Path | None
) -> tuple[tuple[str, ...], tuple[Watch, ...]]:
    """Return the names and watches from the options and from a file, whose paths are relative to its folder.

    Raises:
        OperatingError: MONITOR-04, a value or the file is malformed; as ``identify_weights``.
    """
    watches = [*_read_all(own, Path(), is_own=True), *_read_all(depends_on, Path(), is_own=False)]
    if file is not None:
        names, owned, used = _read_file(file)
        watches += [*_read_all(owned, file.parent, is_own=True), *_read_all(used, file.parent, is_own=False)]
        me = [*me, *names]
        if not me and not watches:
            step = 'add a line such as depends_on = ["lab.example=name:translator"], or leave out --watchlist'
            refuse("MONITOR-04", f"the watchlist {file} is empty, so no model would be watched", step)
    for name in me:
        if not is_author(name.lower()):
            refuse("MONITOR-04", f"{quote(name)} is neither a member's name, nor a publisher's name or ID")
    return tuple(dict.fromkeys(map(str.lower, me))), tuple(watches)


def _read_file(path: Path) -> list[list[str]]:
    try:
        table = parse_table(read_small(path, _FILE_BYTES_MAX))
    except TextError as error:
        raise OperatingError("MONITOR-04", f"{path} {error.fact}", error.next_step) from error
    for name, value in table.items():
        is_list = isinstance(value, list) and all(isinstance(item, str) for item in cast("list[object]", value))
        if name not in _FIELDS or not is_list:
            fact = f"{quote(name)} is not a list of strings" if name in _FIELDS else f"{quote(name)} is not a field"
            refuse("MONITOR-04", f"{path}: {fact}", 'write me, own and depends_on as lists: me = ["lab.example"]')
    return [table.get(name, []) for name in _FIELDS]


def _read_all(texts: Iterable[str], folder: Path, *, is_own: bool) -> Iterator[Watch]:
    for text in texts:
        prefixed = None if os.path.lexists(folder / text) else re.fullmatch(f"({_AUTHOR})=(.+)", text)
        author, what = prefixed.groups() if prefixed else ("", text)
        watch = Watch(on_one_line(mask_credentials(what) if is_url(what) else what), is_own, author)
        if what.startswith(_SOURCE) and is_url(source := what.removeprefix(_SOURCE)):
            if is_own:
                refuse(
                    "MONITOR-04",
                    f"{quote(mask_credentials(source))} stands for pins, which claim nothing",
                    "give it as a dependency",
                )
            yield watch._replace(label=on_one_line(mask_credentials(source)), source=source)
        elif is_url(what) or (what and os.path.exists(folder / what)):  # noqa: PTH110 - Path.exists raises for a long name
            yield _read_location(watch, what if is_url(what) else str(folder / what))
        elif name := what.startswith(_NAME) and what.removeprefix(_NAME):
            if not (author or is_own):
                step = f"say whose it is: {quote(f'AUTHOR={what}')}"
                refuse("MONITOR-04", f"anybody can log something named {quote(name)}", step)
            yield watch._replace(label=watch.label.removeprefix(_NAME), name=watch.label.removeprefix(_NAME))
        elif re.fullmatch(f"(?:{TENSORS}:|{RECORDS}:)?[0-9a-fA-F]{{64}}", what):
            yield watch._replace(roots=tuple(resolve_digests(what)[0].values()))
        else:
            refuse(
                "MONITOR-04", f"{quote(what)} is neither a file, a content or records root, source:URL nor name:NAME"
            )


def _read_location(watch: Watch, place: str) -> Watch:
    """Add the roots of a proof or of weights, and for the user's own weights their fingerprint."""
    path = None if is_url(place) else Path(place)
    if path is not None and path.is_file() and (proved := _read_proof(path)) is not None:
        return watch._replace(author=watch.author or proved[0], roots=(proved[1],))
    weights = identify_weights(place)
    watch = watch._replace(roots=tuple(weights.digests), files=weights.files)
    proved = _read_proof(path / PROOF_NAME) if path is not None and (path / PROOF_NAME).is_file() else None
    # A distributor may have written the proof beside the user's own weights, and must not count as the user.
    if proved is not None and proved[1] in watch.roots and not watch.is_own:
        watch = watch._replace(author=watch.author or proved[0])
    if watch.is_own and weights.no_root is None:
        from glasslog_api.parts.fingerprints import read_matrices

        # An `unmatched` alert reports it if the model has too few matrices.
        return watch._replace(matrices=read_matrices(as_location(place, weights_only=True)))
    return watch


def _read_proof(path: Path) -> tuple[str, bytes] | None:
    """Return the author and root that a model proof or a bundle is about; None for another kind of file.

    The proof is not verified, because it only selects what to watch in the verified log.
    """
    with path.open("rb") as file:
        head = file.read(256)
    if not (head.startswith(PROOF_HEADS) or is_bundle(head)):
        return None
    data = read_small(path, PROOF_BYTES_MAX)
    with about_file(path):
        proof = ModelProof.decode(data) if head.startswith(PROOF_HEADS) else None
        for bundle in [entry_bundle(data)] if proof is None else proof.bundles:
            if not isinstance(entry := decode_leaf(bundle.entry), StatementEntry):
                continue
            author, inner = entry.author, (outer := decode_statement(entry.statement))
            if outer["predicateType"] == ENVELOPE_TYPE:
                author, inner = Envelope.read(outer).name, unwrap(outer)
            digests = read_subjects(inner)[0].digest
            root = digests.get(TENSORS, digests.get(RECORDS))
            if inner["predicateType"] in (Model.type_uri(), Release.type_uri()):
                root = root or digest_files(read_subjects(inner))
            if isinstance(root, bytes) and (proof is None or proof.release in map(statement_id, (outer, inner))):
                return author, root
    raise OperatingError("MONITOR-04", f"{path} is about neither a model nor a dataset")
