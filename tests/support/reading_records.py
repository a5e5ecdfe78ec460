"""What a reading version makes of some files, in the form in which `vectors/released/make_reading_2.py` records it.

That script imports this module together with the code of release 0.4.0, so use only names that both have.
The script supplies the modules that have moved since.
"""

from glasslog.predicates.base import statement_id
from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
from glasslog_host.errors import OperatingError


def write_files(folder, files):
    for name, data in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(data)
    return folder


def describe_reading(measure):
    """Return the roots, the files that hold them and the attestation's id; or the code of the error."""
    try:
        measured = measure()
    except OperatingError as error:
        return {"error": error.code}
    roots = {"content": measured.content_root, "optimizer": measured.optimizer_root, "earlier": measured.earlier_root}
    statement, _ = make_model_attestation(make_model(measured, name="model"))
    return {
        "roots": {kind: root and root.hex() for kind, root in roots.items()},
        "formats": {file.name: file.format for file in measured.files},
        "main": measured.main,
        "model_files": list(measured.model_files),
        "attestation": statement_id(statement).hex(),
    }


def describe_roles(variants):
    """Return the role of each weights file. A file that is not listed does not count as weights."""
    return {name: [variant.name, variant.family, variant.part] for variant in variants for name in variant.files}
