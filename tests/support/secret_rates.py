# ruff: noqa: T201 - a program, not a test
"""Measures the secret check: misses on generated secrets, and false alarms on folders of real configuration files.

    python tests/support/secret_rates.py [--count 1000] [--seed 1] [--baseline OLD/protocol] [--list] [FOLDER...]

JSON, YAML and TOML files are searched as parsed values, other files (scripts, model cards) line by line. Every finding
in a folder counts as a false alarm; ``--list`` prints where they are. ``--baseline`` is the ``protocol`` folder of
another checkout, whose rates are printed beside these.
"""

from __future__ import annotations

import argparse
import json
import os
import subprocess
import sys
import tomllib
from collections import Counter
from pathlib import Path
from random import Random
from typing import Any

import yaml

from glasslog.gate.secret_scan import search
from support.secret_cases import KEY_TYPES, place_in_contexts


def count_misses(name: str, count: int, seed: int) -> Counter[str]:
    """Return, by context, how many of ``count`` random secrets of one type pass."""
    random, misses = Random(f"{seed} {name}"), Counter[str]()
    for _ in range(count):
        for context, value in place_in_contexts(KEY_TYPES[name], KEY_TYPES[name].make(random)).items():
            misses[context] += not any(search(value))
    return misses


def _read(path: Path) -> object:
    text = path.read_text(encoding="utf-8", errors="replace")
    try:
        if path.suffix in (".yaml", ".yml"):
            return list(yaml.load_all(text, yaml.CBaseLoader))  # strings only; tags are ignored
        if path.suffix in (".json", ".toml"):
            return json.loads(text) if path.suffix == ".json" else tomllib.loads(text)
    except ValueError, yaml.YAMLError:
        pass  # a template
    return {str(number): line for number, line in enumerate(text.splitlines(), 1)}


def _find_alarms(folder: Path) -> dict[str, list[str]]:
    files = sorted(path for path in folder.rglob("*") if path.is_file())
    return {str(path): [f"{place} {found.kind}" for place, found in search(_read(path))] for path in files}


def _print_tables(results: list[Any], count: int) -> None:
    print(f"Missed, of {count} secrets a type" + (" (baseline in parentheses)" if results[1:] else ""))
    print(f"{'key type':28}{'in 7 contexts':>22}{'bare':>22}  worst context")
    for name in KEY_TYPES:
        rows = [result["misses"][name] for result in results]
        named = [(sum(row.values()) - row["bare"]) / (len(row) - 1) / count for row in rows]
        bare = [row["bare"] / count for row in rows]
        worst, context = max((missed, context) for context, missed in rows[0].items() if context != "bare")
        cells = [f"{new:.2%}" + "".join(f" ({rate:.2%})" for rate in old) for new, *old in (named, bare)]
        print(f"{name:28}{cells[0]:>22}{cells[1]:>22}  {f'{context}: {worst}' if worst else ''}")
    for folder in results[0]["alarms"]:
        for label, result in zip(("now", "baseline"), results, strict=False):
            files = result["alarms"][folder].values()
            refused, findings = sum(map(bool, files)), sum(map(len, files))
            share = refused / max(len(files), 1)
            print(f"{folder}, {label}: {refused} of {len(files)} files refused ({share:.2%}), {findings} findings")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folders", nargs="*", type=Path)
    parser.add_argument("--count", type=int, default=1_000)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--baseline", type=Path)
    parser.add_argument("--list", action="store_true")
    parser.add_argument("--json", action="store_true")
    given = parser.parse_args()
    if given.baseline and not (given.baseline / "glasslog" / "gate").is_dir():
        parser.error(f"{given.baseline} has no glasslog/gate")
    if missing := [str(folder) for folder in given.folders if not folder.is_dir()]:
        parser.error(f"not a folder: {', '.join(missing)}")
    result = {
        "misses": {name: count_misses(name, given.count, given.seed) for name in KEY_TYPES},
        "alarms": {str(folder): _find_alarms(folder) for folder in given.folders},
    }
    if given.json:
        print(json.dumps(result))
        return
    results: list[Any] = [result]
    if given.baseline:
        command = [sys.executable, __file__, "--json", f"--count={given.count}", f"--seed={given.seed}", *given.folders]
        results.append(json.loads(subprocess.check_output(command, env={**os.environ, "PYTHONPATH": given.baseline})))
    _print_tables(results, given.count)
    for files in results[0]["alarms"].values() if given.list else ():
        for path, alarms in files.items():
            print(*(f"{path}: {alarm}\n" for alarm in alarms), sep="", end="")


if __name__ == "__main__":
    main()
