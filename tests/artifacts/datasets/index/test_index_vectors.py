"""Record keys, n-grams, the search index and BLAKE3 subtrees have the bytes that release 0.8.0 computed."""

import json

import pytest

from support.frozen_indexes import CASES, VECTORS, digest_case


def mark_case(name):
    if name.endswith("-every-character"):
        return pytest.param(name, marks=pytest.mark.soak)
    if name.endswith(("-300000", "-large")):
        return pytest.param(name, marks=pytest.mark.extended)
    return name


@pytest.mark.parametrize("name", [mark_case(name) for name in CASES])
def test_the_result_is_that_of_0_8_0(name):
    assert digest_case(name) == json.loads(VECTORS.read_bytes())[name]
