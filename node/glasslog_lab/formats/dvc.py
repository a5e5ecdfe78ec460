"""Import DVC data files and pipeline stages; their MD5 digests stay unverified claims (M14)."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

from glasslog_lab.formats.import_result import (
    WEAK_CLAIMS,
    DatasetFacts,
    FileFact,
    Imported,
    Original,
    Reference,
    RunFacts,
)
from glasslog_lab.formats.parsing import Cursor, check_name
from glasslog_lab.formats.safe_yaml import load_yaml
from glasslog_lab.strict_json import Json, refusal

_BUILD_TYPE = "https://dvc.org/doc/user-guide/project-structure/dvcyaml-files"
_DIGEST = re.compile(r"[0-9a-f]{32}(\.dir)?")


def import_dvc(data: bytes, where: str) -> Imported:
    """Import a ``.dvc`` file or a ``dvc.lock``.

    Raises:
        OperatingError: IMPORT-04 for a dvc.yaml; IMPORT-02, IMPORT-03, IMPORT-05, IMPORT-11 or IMPORT-14 if malformed.
    """
    top = Cursor(where, load_yaml(data, where))
    imported = Imported(
        format="dvc", evidence=(Original.of(data, "application/yaml", where),), unchecked=(WEAK_CLAIMS,)
    )
    stages = top.get("stages")
    if stages is None:
        files = tuple(_read_file(item) for item in top.need("outs").items())
        return replace(imported, datasets=(DatasetFacts(name=Path(where).stem, files=files),))
    if top.get("schema") is None:
        fact = "is a dvc.yaml, which defines a pipeline and has no digests"
        raise refusal("IMPORT-04", where, fact, "give the dvc.lock beside it, which `dvc repro` writes")
    return replace(imported, runs=tuple(_read_stage(name, stages.need(name)) for name in stages.fields()))


def _read_stage(name: str, stage: Cursor) -> RunFacts:
    command = stage.get("cmd")
    return RunFacts(
        name=name,
        build_type=_BUILD_TYPE,
        parameters=_read_parameters(stage),
        internal={} if command is None else {"cmd": command.value},
        dependencies=tuple(Reference(name=_read_file(item).name) for item in stage.list("deps")),
        outputs=tuple(Reference(name=_read_file(item).name) for item in stage.list("outs")),
    )


def _read_parameters(stage: Cursor) -> dict[str, Json]:
    """Return a stage's parameters; like DVC, prefix a repeated name with its file (``params.yaml:lr``)."""
    found = dict[str, Json]()
    params = stage.get("params")
    if params is not None:
        for file in params.fields():
            for name, value in params.need(file).fields().items():
                found[f"{file}:{name}" if name in found else name] = value
    return found


def _read_file(cursor: Cursor) -> FileFact:
    path, digest, size = cursor.need("path"), cursor.text_of("md5"), cursor.get("size")
    if digest is not None and not _DIGEST.fullmatch(digest):
        raise cursor.need("md5").refuse("is not a valid DVC MD5 digest")
    plain = digest if digest is not None and len(digest) == 32 else None
    return FileFact(
        name=check_name(path.text(), path.where),
        digests={"md5": plain} if plain else {},
        size=size.integer() if size is not None else None,
    )
