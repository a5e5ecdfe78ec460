"""Generate the manual's pages from the code: ``.venv/bin/python deploy/pages.py``.

These are ``specs/reference/schemas/``, ``errors.md``, ``rules.md``, and the tables of rules in
``auditing.md`` and ``claims.md``. The explorer's table of the predicates is written with them.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from pathlib import Path

from citations import write_rules
from declarations import to_typescript
from grammars import to_cddl, to_json_schema, to_record_table, to_table

from glasslog.audit.report import RULES
from glasslog.claims import CUSTODY_RULES, Severity
from glasslog.predicates import field_types
from glasslog.predicates.registry import PREDICATES
from glasslog_cli.help_topics import list_all

SPECS = Path(__file__).resolve().parents[1] / "specs"
SCHEMAS = "reference/schemas"
SHARED = (
    field_types.Resource,
    field_types.Commitment,
    field_types.Organisation,
    field_types.Period,
    field_types.Quantity,
    field_types.File,
)
PREDICATES_HEAD = """# Attestation types and their fields

Generated from `protocol/glasslog/predicates/`. [Attestations](../protocol/attestations.md) describes what all types share.
A field marked `?` is optional. A field that is not listed here is preserved but ignored.
"""
ERRORS_HEAD = """# Error codes

Every error message starts with a code, such as `FILE-01`.
`glasslog help errors FILE-01` prints its entry from the tables below.
The message itself may give a better next step, because it can refer to your files and names.
"""


def render() -> dict[str, str]:
    """Return the text of every generated file, keyed by its path relative to ``specs/``."""
    pages = {f"{SCHEMAS}/{name}": text for name, text in _render_schemas().items()}
    tables = [*map(to_table, PREDICATES), "## Shared records\n", *map(to_record_table, SHARED)]
    pages["reference/attestation-types.md"] = "\n".join([PREDICATES_HEAD, *tables])
    pages["../node/glasslog_explorer/claims/declarations.ts"] = to_typescript()
    pages["reference/errors.md"] = _render_errors()
    pages["reference/rules.md"] = write_rules()
    pages["protocol/auditing.md"] = _fill_table(
        "protocol/auditing.md",
        ("code", "what must hold", "sources"),
        [(code, rule.holds, rule.sources) for code, rule in RULES.items()],
    )
    pages["protocol/claims.md"] = _fill_table(
        "protocol/claims.md",
        ("rule", "severity", "verdict", "what must hold", "from", "a failure shows", "and does not show"),
        [
            (f"`{rule.name}`", level.value, rule.question.value, rule.holds, rule.cites, rule.shows, rule.does_not_show)
            for level in Severity
            for rule in CUSTODY_RULES.values()
            if rule.severity is level
        ],
    )
    return pages


def _render_schemas() -> dict[str, str]:
    files = dict[str, str]()
    for predicate in PREDICATES:
        files[f"{predicate.label()}.cddl"] = to_cddl(predicate)
        schema = json.dumps(to_json_schema(predicate), indent=2, ensure_ascii=False)
        files[f"{predicate.label()}.schema.json"] = schema + "\n"
    return files


def _render_errors() -> str:
    """Return the page of error codes, by family, followed by the codes of earlier releases."""
    parts, former = [ERRORS_HEAD], dict[str, str]()
    for name, family in list_all().items():
        former |= family.former
        if family.codes:
            rows = [(code, entry.meaning, entry.next_step) for code, entry in family.codes.items()]
            about = f"{family.about[:1].upper()}{family.about[1:]}.\n\n" if family.about else ""
            parts.append(f"## {name}\n\n{about}{_write_table(('code', 'what it means', 'what to do next'), rows)}")
    if former:
        table = _write_table(("code", "replaced by"), sorted(former.items()))
        parts.append(f"## Former codes\n\nEarlier releases reported these codes.\n\n{table}")
    return "\n".join(parts)


def _write_table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    cells = [[cell.replace("|", "\\|") for cell in row] for row in (head, *rows)]
    lines = [f"| {' | '.join(row)} |" for row in cells]
    return "\n".join([lines[0], f"|{'---|' * len(head)}", *lines[1:]]) + "\n"


def _fill_table(page: str, head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a page with new rows in the table that has this header."""
    before, begins, after = (SPECS / page).read_text().partition(f"| {' | '.join(head)} |\n")
    assert begins, f"specs/{page} has no table with the columns {head}"
    _, ends, rest = after.partition("\n\n")
    return before + _write_table(head, rows) + (ends and "\n") + rest


def main() -> None:
    """Write the generated files, and delete obsolete ones from ``specs/reference/schemas/``."""
    pages = render()
    for path in (SPECS / SCHEMAS).iterdir():
        if f"{SCHEMAS}/{path.name}" not in pages:
            path.unlink()
    for name, text in pages.items():
        path = SPECS / name
        if not path.exists() or path.read_text() != text:
            path.write_text(text)


if __name__ == "__main__":
    main()
