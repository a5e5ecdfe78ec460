"""Write the cases into tests/conformance: `python -m conformance_tools.generate [FOLDER]`.

A published case never changes. To correct a wrong one, delete it from cases.json first, and name it in the changelog.
"""

import gzip
import json
import sys
from importlib import import_module
from pathlib import Path

from conformance_tools.log_builder import KEPT_SIGNATURES, SIGNATURES_PATH, digest
from conformance_tools.registry import CASES

SUITE = Path(__file__).parents[1] / "conformance"
LEVELS = {"checkpoint": "proof", "bundle": "proof", "model": "proof", "mirror": "mirror", "withdrawal": "withdrawal"}


def name_file(data):
    return digest(data)[:8].hex()


def make_suite():
    """Return the items of cases.json, and the contents of the files by their names."""
    for path in sorted(Path(__file__).with_name("cases").glob("*.py")):
        import_module(f"conformance_tools.cases.{path.stem}")
    items = [
        {
            "name": case.name,
            "rule": case.rule,
            "description": case.description,
            "needs": [LEVELS[case.inputs.procedure], *case.needs],
            "procedure": case.inputs.procedure,
            "time": case.inputs.time,
            "options": case.inputs.options,
            "outcome": case.outcome,
            "files": {path: name_file(data) for path, data in sorted(case.inputs.files.items())},
        }
        for case in sorted(CASES, key=lambda case: case.name)
    ]
    return items, {name_file(data): data for case in CASES for data in case.inputs.files.values()}


def write_suite(folder):
    items, files = make_suite()
    index = folder / "cases.json"
    published = json.loads(index.read_text()) if index.exists() else []
    if changed := [item["name"] for item in published if item not in items]:
        sys.exit(f"Nothing was written, because these published cases would change: {', '.join(changed)}")

    wanted = {folder / "files" / f"{name}.gz": data for name, data in files.items()}
    present = set(folder.glob("files/*.gz"))
    (folder / "files").mkdir(parents=True, exist_ok=True)
    for path in wanted.keys() - present:  # another zlib may compress differently, so present files are kept
        path.write_bytes(gzip.compress(wanted[path], mtime=0))
    for path in present - wanted.keys():
        path.unlink()
    index.write_text(json.dumps(items, indent=1) + "\n")


if __name__ == "__main__":
    write_suite(Path(sys.argv[1]) if sys.argv[1:] else SUITE)
    SIGNATURES_PATH.write_text(json.dumps(KEPT_SIGNATURES, indent=1, sort_keys=True) + "\n")
