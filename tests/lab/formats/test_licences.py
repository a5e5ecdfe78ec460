"""Licences as documents write them: known ones become SPDX's identifiers, the rest is said and not entered."""

from __future__ import annotations

import json

import pytest

from glasslog.predicates.dataset import Dataset
from glasslog_lab.formats.croissant import import_croissant
from glasslog_lab.formats.cyclonedx import import_bom
from glasslog_lab.formats.licences import read_licence, read_licences
from lab.formats.world import make_statements


@pytest.mark.parametrize(
    ("said", "meant"),
    [
        ("https://spdx.org/licenses/CC-BY-4.0", "CC-BY-4.0"),
        ("http://spdx.org/licenses/Apache-2.0.html", "Apache-2.0"),
        ("https://creativecommons.org/licenses/by-nc-sa/4.0/deed.en", "CC-BY-NC-SA-4.0"),
        ("creativecommons.org/licenses/by/3.0/de/", "CC-BY-3.0-DE"),
        ("https://creativecommons.org/publicdomain/zero/1.0/legalcode", "CC0-1.0"),
        ("https://choosealicense.com/licenses/mit/", "MIT"),
        ("https://opensource.org/license/bsd-3-clause", "BSD-3-Clause"),
        ("https://www.apache.org/licenses/LICENSE-2.0.txt", "Apache-2.0"),
        ("https://www.gnu.org/licenses/old-licenses/gpl-2.0.en.html", "GPL-2.0-only"),
        ("https://opendatacommons.org/licenses/odbl/1-0/", "ODbL-1.0"),
        ("https://www.mozilla.org/en-US/MPL/2.0/", "MPL-2.0"),
        ("apache-2.0", "Apache-2.0"),
        ("MIT OR (Apache-2.0 AND CC-BY-4.0)", "MIT OR (Apache-2.0 AND CC-BY-4.0)"),
        ("llama3.1", "LicenseRef-llama3.1"),
        ("https://creativecommons.org/publicdomain/mark/1.0/", None),
        ("https://example.org/licenses/MIT", None),
        ("https://spdx.org/licenses/", None),
        ("other", None),
        ("NOASSERTION", None),
        ("For research only, ask us", None),
    ],
)
def test_licence_is_an_expression_or_none(said: str, meant: str | None) -> None:
    assert read_licence(said) == meant


def test_several_licences_are_one_expression_or_none() -> None:
    assert read_licences(["mit", "MIT OR Apache-2.0"]) == ("MIT AND (MIT OR Apache-2.0)", ())
    assert read_licences(["mit", "https://example.org/terms"]) == (None, ("https://example.org/terms",))
    assert read_licences([]) == (None, ())


def test_address_of_a_licence_is_entered_as_its_identifier_and_an_unknown_one_is_said() -> None:
    for address, meant in (("https://spdx.org/licenses/CC-BY-4.0", "CC-BY-4.0"), ("https://example.org/terms", None)):
        document = {"@context": {}, "@type": "sc:Dataset", "name": "d", "license": address}
        imported = import_croissant(json.dumps(document).encode(), "c.json")
        dataset = Dataset.read(make_statements(imported)[0])
        assert dataset.license == meant
        assert ("license" in dataset.declared_unverified) is (meant is not None)
        assert any(f"the licence {address!r} is not on the SPDX list" in one for one in imported.notes) is (
            meant is None
        )


def test_licence_of_a_bill_is_read_by_any_of_its_members() -> None:
    def read(**licence: str) -> str | None:
        component = {"type": "machine-learning-model", "name": "m", "licenses": [{"license": licence}]}
        document = {"bomFormat": "CycloneDX", "specVersion": "1.6", "components": [component]}
        return import_bom(json.dumps(document).encode(), "b").models[0].license

    assert read(id="MIT") == "MIT"
    assert read(name="Our name for it", url="https://opensource.org/licenses/MIT") == "MIT"
    assert read(name="Apache License 2.0") == "Apache-2.0"
    assert read(name="Terms of ours") is None
