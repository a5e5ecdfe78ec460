"""Every licence identifier of the Hugging Face Hub works in a model card, in a rule and in `--license`."""

import pytest

from glasslog.allowlist import parse_allowlist
from glasslog.errors import DecodeError
from glasslog.predicates.licences import is_allowed, is_expression
from glasslog.predicates.spdx_licence_ids import LICENCES
from glasslog_api.publish.project_file import Project
from glasslog_api.publish.release_facts import read_facts
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.huggingface import import_card, read_declared

# The table in huggingface.co/docs/hub/repositories-licenses, without `other` and `unknown`.
_TABLE = """
apache-2.0 mit openrail bigscience-openrail-m creativeml-openrail-m bigscience-bloom-rail-1.0 bigcode-openrail-m afl-3.0
artistic-2.0 bsl-1.0 bsd bsd-2-clause bsd-3-clause bsd-3-clause-clear c-uda cc cc0-1.0 cc-by-2.0 cc-by-2.5 cc-by-3.0
cc-by-4.0 cc-by-sa-3.0 cc-by-sa-4.0 cc-by-nc-2.0 cc-by-nc-3.0 cc-by-nc-4.0 cc-by-nd-4.0 cc-by-nc-nd-3.0 cc-by-nc-nd-4.0
cc-by-nc-sa-2.0 cc-by-nc-sa-3.0 cc-by-nc-sa-4.0 cdla-sharing-1.0 cdla-permissive-1.0 cdla-permissive-2.0 wtfpl ecl-2.0
epl-1.0 epl-2.0 etalab-2.0 eupl-1.1 eupl-1.2 agpl-3.0 gfdl gpl gpl-2.0 gpl-3.0 lgpl lgpl-2.1 lgpl-3.0 isc h-research
intel-research lppl-1.3c ms-pl apple-ascl apple-amlr mpl-2.0 odc-by odbl openmdw-1.0 openmdw-1.1 openrail++ osl-3.0
postgresql ofl-1.1 ncsa unlicense zlib pddl lgpl-lr deepfloyd-if-license fair-noncommercial-research-license llama2
llama3 llama3.1 llama3.2 llama3.3 llama4 grok2-community gemma
"""
IDENTIFIERS = _TABLE.split()
IN_SPDX = {name.lower(): name for name in LICENCES if name.lower() in IDENTIFIERS} | {
    "agpl-3.0": "AGPL-3.0-only",
    "c-uda": "C-UDA-1.0",
    "gpl-2.0": "GPL-2.0-only",
    "gpl-3.0": "GPL-3.0-only",
    "lgpl-2.1": "LGPL-2.1-only",
    "lgpl-3.0": "LGPL-3.0-only",
    "lgpl-lr": "LGPLLR",
    "odbl": "ODbL-1.0",
    "odc-by": "ODC-By-1.0",
    "openmdw-1.0": "OpenMDW-1.0",
    "pddl": "PDDL-1.0",
}


def in_rule(*names):
    return parse_allowlist({"allow": {"pinned_by": "lab.example", "licenses": [*names]}}).allow[0].licenses


def in_release(name):
    return read_facts(Project.find(), "model@1", name, None)["license"]


def in_card(front):
    """Return a card's licence, on which a pin and an import must agree."""
    card = f"---\n{front}\n---\n".encode()
    licence = read_declared(card).licence
    assert is_expression(licence)
    assert import_card(card, "README.md").models[0].license == licence
    return licence


def test_each_identifier_allows_its_own_models_in_either_spelling_and_no_others():
    for identifier in IDENTIFIERS:
        spellings = {identifier, IN_SPDX.get(identifier, identifier)}
        logged = {licence for name in spellings for licence in (in_card(f"license: {name}"), in_release(name))}
        others = in_rule(*(each for each in IDENTIFIERS if each != identifier))
        for licence in logged:
            assert all(is_allowed(licence, in_rule(name)) for name in (*spellings, *logged)), identifier
            assert not is_allowed(licence, others), identifier


def test_a_licence_name_meets_no_rule_for_an_identifier():
    allowed = in_rule(*IDENTIFIERS, *IN_SPDX.values())
    for name in (*IDENTIFIERS, *allowed, "The MIT License", "MIT OR ours", "licenseref-GEMMA"):
        assert not is_allowed(in_card(f"license: other\nlicense_name: {name}"), allowed), name


@pytest.mark.parametrize(
    ("identifier", "logged"),
    [
        ("odbl", "LicenseRef-odbl"),
        ("gpl", "LicenseRef-gpl"),
        ("gpl-3.0", "GPL-3.0-only"),
        ("lgpl-lr", "LGPLLR"),
        ("openrail", "LicenseRef-OpenRAIL"),
        ("bigscience-bloom-rail-1.0", "LicenseRef-BigScience-RAIL-1.0"),
    ],
)
def test_a_card_gives_the_name_that_release_0_4_logged(identifier, logged):
    assert in_card(f"license: {identifier}") == logged


def test_a_later_version_is_allowed_as_in_release_0_4():
    assert is_allowed("GPL-3.0+", in_rule("GPL-3.0"))
    assert not is_allowed("GPL-3.0-only", in_rule("GPL-3.0+", "GPL-3.0-or-later"))


@pytest.mark.parametrize("name", ["other", "unknown", "BSD"])
def test_a_word_that_names_no_licence_is_refused_with_what_to_write(name):
    with pytest.raises(DecodeError) as of_rule:
        in_rule(name)
    with pytest.raises(OperatingError) as of_release:
        in_release(name)
    for advice in (of_rule.value.next_step, of_release.value.fact):
        assert "LicenseRef-NAME" in advice
        assert "omit" not in advice
