"""Parsing an allowlist as people save it, and evaluating licence expressions."""

import json
import re
import tomllib
from fnmatch import fnmatchcase

import jsonschema
import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from glasslog.allowlist import describe_schema, parse_allowlist
from glasslog.allowlist_rule import Rule, matches, matches_address
from glasslog.predicates.licences import is_allowed
from glasslog_api.verify.allowlist_file import read_allowlist
from glasslog_host.errors import OperatingError
from support.paths import SPECS

TEXT = """\
policy = "acme.policy"
max_age = "24h"

[[allow]]
name = ["translator@*"]
publishers = ["acme.example"]
require = ["run"]
licenses = ["Apache-2.0", "MIT"]

[[allow]]
source = ["hf://sentence-transformers/*"]
pinned_by = ["acme.example", "institute-de.example"]
min_pins = 2
partial = true
"""
KEYS = re.findall(r"^(\w+) =", TEXT, re.MULTILINE)


@pytest.fixture(scope="module")
def read(tmp_path_factory):
    path = tmp_path_factory.mktemp("allowlist") / "allowlist.toml"

    def read(content):
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return read_allowlist(path)[0]

    return read


@pytest.mark.parametrize(
    "saved",
    [
        TEXT.encode("utf-8-sig"),
        TEXT.replace("\n", "\r\n").encode("utf-16"),
        TEXT.replace("\n", "\r\n"),
        TEXT.rstrip(),
        re.sub(r'\[("[^",]*")\]', r"\1", TEXT),
        TEXT.replace("Apache-2.0", "apache-2.0").replace("MIT", "mit"),
        TEXT.replace('"acme.example"', '"ACME.Example"').replace('"run"', '"Run"').replace("24h", "1D"),
        json.dumps(tomllib.loads(TEXT)),
    ],
    ids=["bom", "utf-16", "crlf", "no-newline", "texts-for-lists", "licence-case", "other-case", "json"],
)
def test_the_file_means_the_same_however_it_is_saved(read, saved):
    assert read(saved) == read(TEXT)


@pytest.mark.parametrize(
    ("old", "new", "cause"),
    [
        ("licenses", "licences", "write licenses"),
        ("licenses", "Licenses", "write licenses"),
        ("pinned_by", "pinned-by", "write pinned_by"),
        ("[[allow]]", "[[Allow]]", "write allow"),
        ("partial = true", 'max_age = "1h"', "above the first"),
        ('max_age = "24h"', 'licenses = "MIT"', "into a rule"),
        ("partial = true", 'partial = "false"', "neither true nor false"),
        ('"24h"', '"a day"', "not a duration"),
        ('"24h"', "0", "not a duration"),
        ('["Apache-2.0", "MIT"]', "[]", "empty list"),
        ('["Apache-2.0", "MIT"]', '"Apache-2.0, MIT"', "each licence by itself"),
        ('"MIT"', '"MIT OR GPL-3.0-only"', "each licence by itself"),
        ('"MIT"', '"Apache 2"', "did you mean Apache-2.0"),
        ('"MIT"', "“MIT”", "typographic"),
        ('["acme.example"]', '["*"]', "without wildcards"),
        ('publishers = ["acme.example"]', "", "names nobody"),
        ("require", "pinned_by", "both publishers and pinned_by"),
        ("source", "name", "select pinned models with source"),
        ("name =", "min_pins = 1\nname =", "does not apply"),
        ("min_pins = 2", "min_pins = 3", "names only 2"),
        ("min_pins = 2", "min_pins = true", "whole number"),
        ("transformers/*", "transformers/*@main", "not a branch"),
        ("hf://sentence", "sentence", "hf://ORG/NAME"),
        ("hf://sentence", "https://huggingface.co/sentence", "hf://ORG/NAME"),
        ("partial = true", 'accept_warnings = "withdrawn"', "not a choice"),
    ],
)
def test_a_mistake_is_an_error_that_names_its_cause(read, old, new, cause):
    with pytest.raises(OperatingError, match=re.escape(cause)) as raised:
        read(TEXT.replace(old, new))
    assert raised.value.code == "ALLOWLIST-01"


@given(st.sampled_from(KEYS), st.integers(0, 12), st.integers(0, 1), st.sampled_from(["", "s", "_", "-", "X", "e"]))
def test_a_misspelt_key_never_allows_anything(read, key, at, removed, added):
    misspelt = key[:at] + added + key[at + removed :]
    assume(misspelt != key)
    with pytest.raises(OperatingError, match="ALLOWLIST-01"):
        read(re.sub(rf"^{key} =", f"{misspelt} =", TEXT, flags=re.MULTILINE))


def test_the_published_schema_accepts_the_documented_files_and_refuses_typos():
    schema = json.loads((SPECS / "reference/schemas/allowlist.schema.json").read_text())
    assert schema == describe_schema()
    jsonschema.Draft202012Validator.check_schema(schema)
    pages = ("reference/allowlist.md", "guides/verifying/ci.md")
    for page in pages:
        (example,) = re.findall(r"```toml\n(.*?)```", (SPECS / page).read_text(), re.DOTALL)
        jsonschema.validate(tomllib.loads(example), schema)
        assert parse_allowlist(tomllib.loads(example)).allow
    for old, new in (("licenses", "licences"), ("require", "source"), ("publishers", "description")):
        with pytest.raises(jsonschema.ValidationError):
            jsonschema.validate(tomllib.loads(TEXT.replace(old, new)), schema)


@given(st.text("ab*", max_size=7), st.text("ab", max_size=7))
def test_patterns_match_as_in_a_shell(pattern, text):
    assert matches(pattern, text) == fnmatchcase(text, pattern)


def test_a_name_cannot_imitate_a_version_and_a_repository_cannot_extend_a_pattern():
    rule = Rule(number=1, name=("translator@*",))
    assert (rule.matches_name("translator", "2"), rule.matches_name("translator@evil", "2")) == (True, False)
    address = f"hf://Org/Model@{'a' * 40}"
    assert all(matches_address(each, address) for each in ("hf://org/model", "hf://org/*@aaaaaaa", "hf://*", "*"))
    assert not any(matches_address(each, address) for each in ("hf://org/mode", "hf://org/model@aaaaaab", "hf://or/*"))


NAMES = ["MIT", "Apache-2.0", "GPL-3.0-only", "LicenseRef-x"]
EXPRESSIONS = st.recursive(
    st.sampled_from(NAMES),
    lambda inner: st.builds("{} {} {}".format, inner, st.sampled_from(["AND", "OR"]), inner) | inner.map("({})".format),
    max_leaves=8,
)


@given(EXPRESSIONS, st.sets(st.sampled_from(NAMES)))
def test_an_expression_is_evaluated_like_boolean_logic(expression, allowed):
    as_python = re.sub(
        r"[\w.-]+", lambda word: word[0].lower() if word[0] in ("AND", "OR") else str(word[0] in allowed), expression
    )
    assert is_allowed(expression, allowed) == eval(as_python)  # Python's precedence is SPDX's


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("mit", True),
        ("Apache-2.0+", True),
        ("MIT OR A-Future-Licence-9", True),
        ("MIT WITH AdditionRef-no-commercial-use", False),
        ("GPL-2.0-only WITH Classpath-exception-2.0", True),
        ("GPL-2.0-only", False),
        ("MIT OR", False),
        ("(MIT) GPL-3.0-only OR", False),
        ("MIT) OR (MIT", False),
        ("(MIT) (GPL-3.0-only)", False),
        ("MIT-0", False),
        ("", False),
        ("(" * 240 + "MIT" + ")" * 240, False),
    ],
)
def test_exceptions_and_malformed_expressions(expression, expected):
    assert is_allowed(expression, ["MIT", "Apache-2.0", "GPL-2.0-only WITH Classpath-exception-2.0"]) == expected
