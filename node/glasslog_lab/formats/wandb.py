"""Import Weights & Biases (W&B) runs and artifact manifests; their MD5 digests stay unverified claims (M14).

An offline run leaves only ``run-ID.wandb``, a LevelDB-style log of protobuf records. Only the fields for its
configuration, summary and environment are decoded, by field number.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import UTC, datetime
from pathlib import Path

from glasslog_lab.formats.dsse import dump_json
from glasslog_lab.formats.facts import WEAK_CLAIMS, FileFact, Imported, ModelFacts, Original, RunFacts
from glasslog_lab.formats.reading import (
    Cursor,
    Json,
    check_name,
    choose_run,
    decode_base64,
    flatten,
    load_json,
    read_inside,
    show_decimal,
)
from glasslog_lab.formats.wandb_log import RunLog, read_log
from glasslog_lab.formats.yaml_reading import load_yaml

_BUILD_TYPE = "https://docs.wandb.ai/guides/runs"
_CONFIG, _SUMMARY, _METADATA = "config.yaml", "wandb-summary.json", "wandb-metadata.json"
_FILES = ((_CONFIG, "application/yaml"), (_SUMMARY, "application/json"), (_METADATA, "application/json"))
_RUN = re.compile("(?:offline-)?run-[0-9_]+-(.+)")


def find_runs(folder: Path) -> dict[str, Path]:
    """Return the run folders in a W&B folder by run ID; the folder may itself be a run."""
    for place in (folder, folder.parent if folder.name == "files" else folder):
        if _has_run(place):
            return {_name(place): place}
    for place in (folder, folder / "wandb"):
        found = {_name(run): run for run in sorted(place.glob("*run-*")) if _RUN.fullmatch(run.name) and _has_run(run)}
        if found:
            return found
        if _has_run(place / "latest-run"):
            return {_name(place / "latest-run"): place / "latest-run"}
    return {}


def import_wandb_folder(folder: Path, run_id: str | None = None) -> Imported:
    """Import a run from its folder, or the run ``run_id`` from a ``wandb`` folder.

    Raises:
        OperatingError: FILE-01 on a read error; IMPORT-02 to IMPORT-05 if malformed; IMPORT-17 if the run is ambiguous.
    """
    runs = find_runs(folder)
    run = runs[choose_run(dict.fromkeys(runs, ""), run_id, str(folder))]
    files = run / "files"
    read = {name: read_inside(run, files / name) for name, _ in _FILES if (files / name).is_file()}
    if not {_CONFIG, _SUMMARY} & read.keys():
        return _import_log(_find_logs(run)[0])

    def open_file(name: str, load: Callable[[bytes, str], Json]) -> Cursor:
        where = str(files / name)
        return Cursor(where, load(read[name], where) if name in read else {})

    metadata = open_file(_METADATA, load_json)
    log = RunLog(
        run_id=_name(run), config=_unwrap(open_file(_CONFIG, load_yaml).fields()), started=_read_time(metadata),
        summary={**open_file(_SUMMARY, load_json).fields()}, environment={**metadata.fields()},
    )  # fmt: skip
    evidence = (Original.of(read[name], kind, str(files / name)) for name, kind in _FILES if name in read)
    return _imported(log, tuple(evidence))


def _unwrap(config: Mapping[str, Json]) -> dict[str, Json]:
    """Remove the ``value`` wrapper from each entry of ``config.yaml``."""
    return {
        name: value["value"] if isinstance(value, dict) and "value" in value else value
        for name, value in config.items()
    }


def import_wandb(data: bytes, where: str) -> Imported:
    """Import a W&B artifact manifest: files with base64 MD5 digests, and external references without digests.

    Raises:
        OperatingError: IMPORT-02, IMPORT-03, IMPORT-05, IMPORT-06, IMPORT-11.
    """
    contents = Cursor(where, load_json(data, where)).need("contents")
    files = list[FileFact]()
    for name in contents.fields():
        entry = contents.need(name)
        size, address = entry.get("size"), entry.text_of("ref")
        file = FileFact(
            name=check_name(name, entry.where), digests=_read_digest(entry.need("digest")) if address is None else {},
            size=size.integer() if size is not None else None, uri=address,
        )  # fmt: skip
        files.append(file)
    return Imported(
        format="wandb", evidence=(Original.of(data, "application/json", where),), unchecked=(WEAK_CLAIMS,),
        models=(ModelFacts(name=Path(where).stem, files=tuple(files)),),
    )  # fmt: skip


def _import_log(path: Path) -> Imported:
    """Import an offline run. Only the extracted JSON is kept as the original, because the log can be huge."""
    log = read_log(path)
    content = {"run_id": log.run_id, "config": log.config, "summary": log.summary, "metadata": log.environment}
    return _imported(log, (Original.of(dump_json(content), "application/json", f"{path.name}.json"),))


def _imported(log: RunLog, evidence: tuple[Original, ...]) -> Imported:
    metrics, notes = dict[str, str](), list[str]()
    for name, value in flatten({name: value for name, value in log.summary.items() if _is_result(name, value)}):
        number = show_decimal(value)
        if number is not None:
            metrics[name] = number
        elif isinstance(value, str | float):
            notes.append(f"metric {name!r} was omitted: its last value is not a number")
    parameters = {
        name: value for name, value in log.config.items() if name != "wandb_version" and not name.startswith("_wandb")
    }
    run = RunFacts(
        name=log.name or log.run_id, build_type=_BUILD_TYPE, parameters=parameters, internal=log.environment,
        invocation=log.run_id, metrics=metrics, started=log.started,
    )  # fmt: skip
    return Imported(
        format="wandb", evidence=evidence, runs=(run,), notes=tuple(notes),
        unchecked=("everything: it is what the training program wrote",),
    )  # fmt: skip


def _is_result(name: str, value: Json) -> bool:
    """Return whether a summary field is a metric, rather than W&B bookkeeping, an image or a table."""
    return not name.startswith("_") and not (isinstance(value, dict) and "_type" in value)


def _has_run(folder: Path) -> bool:
    return any((folder / "files" / name).is_file() for name in (_CONFIG, _SUMMARY)) or bool(_find_logs(folder))


def _find_logs(folder: Path) -> list[Path]:
    return sorted(folder.glob("run-*.wandb"))


def _name(run: Path) -> str:
    """Return the run ID in a run folder's name."""
    found = _RUN.fullmatch(run.resolve().name)
    return found[1] if found is not None else run.name


def _read_time(metadata: Cursor) -> str | None:
    text = metadata.text_of("startedAt")
    try:
        time = None if text is None else datetime.fromisoformat(text)
    except ValueError as error:
        raise metadata.need("startedAt").refuse("is not an RFC 3339 time") from error
    return None if time is None else (time if time.tzinfo else time.replace(tzinfo=UTC)).isoformat()


def _read_digest(cursor: Cursor) -> dict[str, str]:
    digest = decode_base64(cursor.text(), cursor.where).hex()
    return {"md5": digest} if len(digest) == 32 else {}
