"""An import says what it leaves out or shortens (M19), and the names that it prints can be published."""

import json
import shlex
from hashlib import sha256

import pytest

from glasslog.encoding.statement import STATEMENT_TYPE
from glasslog.predicates.field_types import RECORDS
from support.command_line import run_cli

DIGESTS = [sha256(bytes([number])).hexdigest() for number in range(210)]
SHARDS = [{"name": f"shard-{number}", "digest": {"sha256": digest}} for number, digest in enumerate(DIGESTS)]
FILES = [
    {"@type": "FileObject", "@id": f"f{number}", "contentUrl": f"f{number}", "contentSize": "1 B", "sha256": digest}
    for number, digest in enumerate(DIGESTS)
]
CARD = {"quantitativeAnalysis": {"performanceMetrics": [{"type": "accuracy", "value": "high"}]}}


def statement(*subjects, **fields):
    return {"_type": STATEMENT_TYPE, "subject": subjects, "predicateType": "urn:x:y", "predicate": {}, **fields}


def dataset(**fields):
    return {"@context": {"@vocab": "https://schema.org/"}, "@type": "Dataset", "name": "d", **fields}


def bom(**component):
    return {"bomFormat": "CycloneDX", "specVersion": "1.6", "components": [{"name": "c", **component}]}


def hashed(*pairs):
    return [{"alg": algorithm, "content": value} for algorithm, value in pairs]


def spdx(**package):
    element = {"type": "dataset_DatasetPackage", "spdxId": "urn:x:d", "name": "d", **package}
    return {"@context": "https://spdx.org/rdf/3.0.1/spdx-context.jsonld", "@graph": [element]}


def run_import(folder, document, *options):
    (folder / "document.json").write_text(json.dumps(document))
    outcome = run_cli("attest", "import", folder / "document.json", "--json", *options)
    assert outcome.returncode == 0, outcome
    return outcome


@pytest.mark.parametrize(
    ("document", "note"),
    [
        (statement(*SHARDS[:163]), "99 of 163 subjects"),
        (statement(SHARDS[0], {"name": "weak", "digest": {"md5": "ab" * 16}}), "1 of 2 subjects"),
        (statement({**SHARDS[0], "name": "long " * 60}), "names to 255"),
        (dataset(distribution=FILES), "10 of 210 dataset files"),
        (dataset(description="word " * 500), "descriptions to 2,000"),
        (dataset(inLanguage=["en", "Old English"]), "1 of 2 languages"),
        (bom(type="machine-learning-model", modelCard=CARD), "1 of 1 metrics"),
        (bom(type="machine-learning-model", version="2"), "only with --model"),
        (bom(type="library"), "1 of 1 components"),
    ],
)
def test_each_loss_has_a_note(tmp_path, document, note):
    outcome = run_import(tmp_path, document)
    assert note in outcome.stderr
    assert any(note in listed for listed in outcome.json["notes"])


@pytest.mark.parametrize(
    ("document", "note"),
    [
        (statement({"name": "s", "digest": {"sha256": DIGESTS[0], "sha512": "abc"}}), "1 of 2 digests: malformed"),
        (statement({"name": "s", "digest": {"sha256": DIGESTS[0], "dirHash": "h1:x"}}), "1 of 2 digests: malformed"),
        (statement({"name": "s", "digest": {"sha256": DIGESTS[0], "md5": "ab" * 16}}), "1 of 2 digests: not collision"),
        (bom(type="data", hashes=hashed(("SHA-256", "abc"))), "1 of 1 digests: malformed"),
        (bom(type="data", hashes=hashed(("SHA-256", DIGESTS[0]), ("SHA-256", DIGESTS[1]))), "1 of 2 digests: another"),
        (bom(type="data", properties=[{"name": f"glasslog:{RECORDS}", "value": "abc"}]), "1 of 1 digests: malformed"),
        (spdx(verifiedUsing=[{"type": "Hash", "algorithm": "md6", "hashValue": "ab"}]), "1 of 1 digests: malformed"),
        (spdx(externalIdentifier=[{"identifier": f"{RECORDS}:abc"}]), "1 of 1 digests: malformed"),
        (dataset(identifier=f"{RECORDS}:abc"), "1 of 1 digests: malformed"),
        (dataset(wasDerivedFrom={"name": "b", "glasslog:digest": {"sha256": 1}}), "1 of 1 digests: malformed"),
        (dataset(wasDerivedFrom={"name": "b", "glasslog:digest": {"md5": "ab" * 16}}), "1 of 1 digests: not collision"),
    ],
)
def test_each_unusable_digest_has_a_note(tmp_path, document, note):
    assert any(note in listed for listed in run_import(tmp_path, document).json["notes"])


def test_what_fits_has_no_such_note(tmp_path):
    assert "omitted" not in run_import(tmp_path, statement(*SHARDS[:64], SHARDS[0])).stderr


def test_a_withheld_name_can_be_published_as_printed(tmp_path):
    link = {"environment": {"per device gradient accumulation steps": 4}}
    document = statement(SHARDS[0], predicateType="https://in-toto.io/Link/v1", predicate=link)
    printed = run_import(tmp_path, document).stderr.partition("names and values: ")[2].partition(". Next")[0]
    assert run_import(tmp_path, document, "--publish", *shlex.split(printed)).json["notPublished"] == []
