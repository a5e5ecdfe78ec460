"""Check a release's name, version, licence and description, before any file is read."""

from __future__ import annotations

import re
from typing import Any

from glasslog.predicates.licences import check_licence, correct_case
from glasslog_api.publish.project_file import PROJECT_NAME, Project
from glasslog_api.verify.rules.requirements import split_name
from glasslog_artifacts.weights.attestation import check_facts
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote

# Control characters, line separators, invisible characters, and marks that change the direction of text.
_CONTROL = re.compile(r"[\x00-\x1f\x7f-\x9f\xad\u200b\u200e\u200f\u2028-\u202e\u2060\u2066-\u2069\ufeff]")
_QUOTATION_MARKS = "`\"'<>\u00ab\u00bb\u2018\u2019\u201c\u201d\u201e"  # a name is permanent, so these are refused


def read_facts(project: Project, name: str | None, licence: str | None, description: str | None) -> dict[str, Any]:
    """Return name, version, licence and description from the arguments or the project file, before files are read."""
    name, licence = name or project.model.get("name"), licence or project.model.get("license")
    if not name:
        refuse("PUBLISH-01", "the model has no name", f"add --name NAME@VERSION, or set model.name in {PROJECT_NAME}")
    short, version = split_name(name)
    if not version:
        refuse("PUBLISH-01", f"the name {quote(name)} has no version", f"add one, as in --name {short}@1")
    _check_text("name", short)
    _check_text("version", version)
    if name[-1] in _QUOTATION_MARKS:
        bare = name.strip(_QUOTATION_MARKS)
        refuse("PUBLISH-01", f"the name {name[:200]!a} was pasted with other characters", f"use --name {quote(bare)}")
    if not licence:
        step = f"add --license with an SPDX expression such as Apache-2.0, or set model.license in {PROJECT_NAME}"
        refuse("PUBLISH-01", "the model has no licence", step)
    licence = correct_case(licence.strip())
    if (objection := check_licence(licence)) is not None:
        refuse("PUBLISH-01", f"{quote(licence)} is not an SPDX licence expression: {objection}", "correct --license")
    description = description or project.model.get("description")
    facts = {"name": short, "version": version, "license": licence, "description": description}
    check_facts(facts)
    return facts


def _check_text(what: str, text: str) -> None:
    """Refuse characters that nobody would type into ``verify --name``, such as the line end of a VERSION file."""
    step = f"remove it from --name, or from model.name in {PROJECT_NAME}"
    if (found := _CONTROL.search(text)) is not None:
        refuse("PUBLISH-01", f"the {what} {text[:200]!a} has the control character {found[0]!a}", step)
    if text != text.strip():
        refuse("PUBLISH-01", f"the {what} {text[:200]!a} starts or ends with white space", step)
