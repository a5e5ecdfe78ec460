"""Croissant descriptions of data sets, read as plain JSON: what they declare, with nothing fetched or believed (M18).

The one reader of the format. ``read_description`` gives the document; whoever has the files checks them against it. No
context is fetched: names are taken without their vocabularies, written out or as a prefix. Hashes are often
placeholders (addresses, strings of other lengths, one digit over and over): such a value is kept as it stands, and is
never a digest.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath
from urllib.parse import unquote

from glasslog_lab.file_names import is_name
from glasslog_lab.formats.facts import DatasetFacts, Digests, FileFact, Imported, Original, Reference
from glasslog_lab.formats.licences import note_unknown, read_licences
from glasslog_lab.formats.reading import Cursor, Json, find_circle, is_digest, load_json, refusal

_MEDIA_TYPE = "application/ld+json"
_RESOURCES_MAX = 100_000
_VOCABULARY = re.compile(
    r"https?://(?:mlcommons\.org/croissant/(?:[0-9]+(?:\.[0-9]+)*/)?|schema\.org/|www\.w3\.org/ns/prov#)"
)
_PREFIXES = frozenset({"schema", "prov", "cr", "sc"})
_KNOWN_BY = ("@value", "spdxId", "identifier", "name", "url", "@id")
_LICENCE_BY = ("@value", "spdxId", "url", "@id", "identifier", "name")  # best what says it in one way alone
_OF_NETWORK = re.compile(r"(?!file:)[A-Za-z][A-Za-z0-9+.-]+:", re.IGNORECASE)
_BYTES = re.compile(r"([0-9]{1,18}) *B?")


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribedFile:
    """A FileObject.

    ``path`` is its place below the description, None where it is of the network or inside of another; ``address`` is
    what stands there, which may write a space as ``%20``. ``stated`` has what stands as sha256 and md5, whatever it is;
    ``digests`` those of them that are digests.
    """

    identifier: str
    name: str
    address: str | None
    path: str | None
    inside: tuple[str, ...]
    size: int | None
    stated: tuple[tuple[str, str], ...]
    digests: Digests


@dataclass(frozen=True, slots=True, kw_only=True)
class DescribedSet:
    """A FileSet: patterns of files below the description, or inside of what ``inside`` names. It has no digest."""

    identifier: str
    includes: tuple[str, ...]
    excludes: tuple[str, ...]
    inside: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Description:
    """What a Croissant file declares; ``notes`` says what was passed over."""

    facts: DatasetFacts
    files: tuple[DescribedFile, ...]
    sets: tuple[DescribedSet, ...]
    notes: tuple[str, ...]


def read_description(data: bytes, where: str) -> Description:
    """Return what a Croissant file declares.

    Raises:
        OperatingError: IMPORT-02, IMPORT-03 not JSON read alike by all; IMPORT-05 no data set; IMPORT-11 a path out of
            the description's folder; IMPORT-12 an identifier or a member twice; IMPORT-15 files inside one another in
            a circle.
    """
    value = load_json(data, where)
    top = Cursor(where, _strip(value, where, _list_prefixes(value)))
    if "Dataset" not in (kinds := _texts(top, "@type")):
        fact = f"is JSON-LD of type {', '.join(kinds)[:80] or 'none'}; a data set of schema.org is read"
        raise refusal("IMPORT-05", where, fact, "give the Croissant description of a data set")
    notes, files, sets = list[str](), list[DescribedFile](), list[DescribedSet]()
    for number, one in enumerate(top.each("distribution")):
        if number >= _RESOURCES_MAX:
            raise one.refuse(f"is one resource more than {_RESOURCES_MAX}", "IMPORT-03")
        kinds = _texts(one, "@type")
        if "FileObject" in kinds:
            files.append(_read_file(one, notes))
        elif "FileSet" in kinds:
            sets.append(_read_set(one))
        else:
            raise one.refuse(f"is of type {', '.join(kinds)[:80] or 'none'}, neither a FileObject nor a FileSet")
    _check_places(top, [*files, *sets])
    licence, unknown = read_licences(_names(top, "license", _LICENCE_BY))
    facts = DatasetFacts(
        name=top.need("name").text(), version=_text(top, "version"), description=_text(top, "description"),
        license=licence, uri=_text(top, "url"), digests=_read_own_digests(top), languages=_names(top, "inLanguage"),
        derived_from=tuple(_read_entity(one) for one in top.each("wasDerivedFrom")),
        files=tuple(
            FileFact(name=one.path or one.name, digests=one.digests, size=one.size, uri=one.address) for one in files
        ),
    )  # fmt: skip
    return Description(facts, tuple(files), tuple(sets), (*notes, *note_unknown(unknown, "license")))


def import_croissant(data: bytes, where: str) -> Imported:
    """Import a Croissant file as declared, unverified facts.

    Raises:
        OperatingError: as ``read_description``.
    """
    read = read_description(data, where)
    unhashed = (f"{len(read.sets)} file sets, which have no hash at all",) if read.sets else ()
    return Imported(
        format="croissant", evidence=(Original.of(data, _MEDIA_TYPE, where),), datasets=(read.facts,),
        unchecked=("everything it declares", *unhashed), notes=read.notes,
    )  # fmt: skip


def _read_file(one: Cursor, notes: list[str]) -> DescribedFile:
    stated, digests = list[tuple[str, str]](), dict[str, str]()
    for algorithm in ("sha256", "md5"):
        member = one.get(algorithm)
        if member is None:
            continue
        text = member.value if isinstance(member.value, str) else str(member.value)
        stated.append((algorithm, text))
        if isinstance(member.value, str) and is_digest(algorithm, text.lower()) and len(set(text)) > 1:
            digests[algorithm] = text.lower()
        else:
            notes.append(f"{member.path}: {text[:80]!r} is no {algorithm} digest and was left out")
    identifier = _identifier(one)
    address, inside = _text(one, "contentUrl"), _references(one, "containedIn")
    size = _BYTES.fullmatch(_text(one, "contentSize") or "")
    return DescribedFile(
        identifier=identifier, name=_text(one, "name") or identifier, address=address,
        path=_local_path(one, address) if address is not None and not inside else None, inside=inside,
        size=int(size[1]) if size is not None else None, stated=tuple(stated), digests=digests,
    )  # fmt: skip


def _read_set(one: Cursor) -> DescribedSet:
    includes, inside = _texts(one, "includes"), _references(one, "containedIn")
    for pattern in includes:
        if "\\" in pattern:
            raise one.refuse(f"the pattern {pattern[:80]!r} has a backslash: separate folders with /", "IMPORT-11")
        _local_path(one, pattern)
    return DescribedSet(identifier=_identifier(one), includes=includes, excludes=_texts(one, "excludes"), inside=inside)


def _local_path(one: Cursor, address: str) -> str | None:
    """Return an address as a path below the description, None where it is one of the network."""
    if _OF_NETWORK.match(address):
        return None
    path = PurePosixPath(_decode(address).replace("\\", "/"))  # tools on Windows write their own separator
    if re.match(r"file:|[a-z]:/", path.as_posix(), re.IGNORECASE) or path.is_absolute() or ".." in path.parts:
        raise one.refuse(f"{address[:80]!r} is not below the description's folder", "IMPORT-11")
    return path.as_posix()


def _decode(address: str) -> str:
    """Return a relative address as the name it stands for; as it is where it is none that is escaped."""
    try:
        plain = unquote(address, errors="strict")
    except UnicodeDecodeError:
        return address
    return plain if is_name(plain) else address


def _check_places(top: Cursor, resources: list[DescribedFile | DescribedSet]) -> None:
    inside = {one.identifier: one.inside for one in resources}
    if len(inside) != len(resources):
        raise top.refuse("gives two resources one identifier", "IMPORT-12")
    if circle := find_circle(inside):
        raise top.refuse(f"the resource {circle[:80]!r} contains itself", "IMPORT-15")


def _read_entity(one: Cursor) -> Reference:
    if isinstance(one.value, str):
        return Reference(uri=one.value)
    digest = one.get("glasslog:digest")
    known: Mapping[str, Json] = {} if digest is None else digest.members()
    digests = {name: value for name, value in known.items() if isinstance(value, str) and is_digest(name, value)}
    return Reference(name=_text(one, "name"), uri=_text(one, "@id") or _text(one, "url"), digests=digests)


def _read_own_digests(top: Cursor) -> dict[str, str]:
    pairs = (one.partition(":")[::2] for one in _names(top, "identifier"))
    return {name: value for name, value in pairs if name.startswith("glasslog") and is_digest("sha256", value)}


def _identifier(one: Cursor) -> str:
    found = _text(one, "@id") or _text(one, "name")
    if found is None:
        raise one.refuse("has neither @id nor name")
    return found


def _references(one: Cursor, member: str) -> tuple[str, ...]:
    return tuple(
        found
        for item in one.each(member)
        if (found := item.value if isinstance(item.value, str) else _text(item, "@id")) is not None
    )


def _text(cursor: Cursor, name: str) -> str | None:
    return next(iter(_names(cursor, name, ("@value", "@id", "url", "name"))), None)


def _texts(cursor: Cursor, name: str) -> tuple[str, ...]:
    return tuple(one.value for one in cursor.each(name) if isinstance(one.value, str))


def _names(cursor: Cursor, name: str, known_by: tuple[str, ...] = _KNOWN_BY) -> tuple[str, ...]:
    """Return a member's texts; JSON-LD lets it be a text, a number, an object known by one of these, or a list."""
    found = list[str]()
    for one in cursor.each(name):
        value = one.value
        if isinstance(value, dict):
            value = next((value[member] for member in known_by if isinstance(value.get(member), str)), None)
        if isinstance(value, str | int | float) and not isinstance(value, bool) and value != "":
            found.append(str(value))
    return tuple(found)


def _list_prefixes(value: Json) -> frozenset[str]:
    """Return the prefixes that stand for a vocabulary: the usual ones, and those that the document itself gives."""
    contexts = value.get("@context") if isinstance(value, dict) else None
    given = {
        name
        for one in (contexts if isinstance(contexts, list) else [contexts])
        if isinstance(one, dict)
        for name, meant in one.items()
        if isinstance(meant, str) and _VOCABULARY.fullmatch(meant)
    }
    return _PREFIXES | given


def _strip(value: Json, where: str, prefixes: frozenset[str]) -> Json:
    """Return a value whose members and types are named without their vocabularies."""
    if isinstance(value, list):
        return [_strip(item, where, prefixes) for item in value]
    if not isinstance(value, dict):
        return value
    found: dict[str, Json] = {}
    for name, item in value.items():
        bare = _bare(name, prefixes)
        if bare in found:
            raise refusal("IMPORT-12", where, f"names {bare[:60]!r} twice in one object, once with a prefix")
        if bare == "@type":
            kinds = item if isinstance(item, list) else [item]
            found[bare] = [_bare(one, prefixes) for one in kinds if isinstance(one, str)]
        elif bare != "@context":
            found[bare] = _strip(item, where, prefixes)
    return found


def _bare(word: str, prefixes: frozenset[str]) -> str:
    prefix, colon, rest = word.partition(":")
    return rest if colon and prefix in prefixes else _VOCABULARY.sub("", word, count=1)
