"""The pre-submission check finds the same whatever names and texts its secret scan has seen before."""

from __future__ import annotations

import tracemalloc
from collections.abc import Callable, Iterator, Sequence
from copy import deepcopy
from dataclasses import astuple, replace
from random import Random
from typing import Any
from unittest.mock import patch

import cbor2
import pytest

from glasslog.encoding.statement import STATEMENT_TYPE
from glasslog.gate import credential_patterns, secret_scan
from glasslog.gate.secret_scan import search, search_text
from glasslog.gate.submission_check import Gate, find_item_faults
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import TENSORS, Commitment
from glasslog.predicates.model import Model
from protocol.gate.test_secret_scan import NAMED, ORDINARY
from protocol.gate.test_submission_check import SECRET_TEXTS, SECRET_VALUES, TOKEN
from support.gate_cases import make_run, make_word
from support.secret_cases import HEX, KEY_TYPES, place_in_contexts

WORDS = ("Tiny", "llama", "qwen2.5", "7B", "instruct", "sft", "modèle", "模型", "v3")
# For the issuers that the other tests have no key of.
PREFIXES = (
    "sk-or-v1-",
    "xai-",
    "pplx-",
    "pcsk_",
    "ya29.",
    "ABSK",
    "sk_live_",
    "hvs.",
    "dop_v1_",
    "PMAK-",
    "ntn_",
    "lin_api_",
    "pnu_",
    "glsa_",
    "dp.pt.",
    "AKCp",
    "PRIVATE+glasslog-reader-key-v1",
    "PuTTY-User-Key-File-3",
)
OTHER_SECRETS = (
    *(prefix + make_word(64) for prefix in PREFIXES),
    "sk-lf-123e4567-e89b-12d3-a456-426614174000",
    f"SG.{make_word(22)}.{make_word(43)}",
    "rubygems_" + make_word(48, HEX),
    "LTAI" + make_word(20),
    f"{make_word(52)}JQQJ99{make_word(26)}",
    f"https://{make_word(30)}@git.example/a.git",
)


def make_foreign(predicate: object, digest: bytes = bytes(32)) -> Any:
    subjects = [{"name": "s", "digest": {"sha256": digest}}]
    return {"_type": STATEMENT_TYPE, "subject": subjects, "predicateType": "urn:x:y", "predicate": predicate}


def make_varied(random: Random, **parameters: object) -> Any:
    """Return a run whose name, files, counters and loss curve vary."""
    curve = [{"step": step, "mean": f"{random.random():.4}"} for step in range(random.randint(1, 3))]
    statement = make_run(random.getrandbits(64), curve=curve, **parameters)
    statement["predicate"] |= {"name": "-".join(random.sample(WORDS, 2)), "worldSize": 10 ** random.randint(0, 9)}
    for number in range(random.randrange(3)):
        statement["subject"].append({"name": f"part-{number}.bin", "digest": {"sha256": random.randbytes(32)}})
    return statement


def encode(statement: Any) -> bytes:
    return cbor2.dumps(statement, canonical=True)


def compare(gate: Gate, items: Sequence[bytes], first: int = 0) -> list[int]:
    """Require the findings of a check that has seen nothing before, and return the positions of their statements."""
    full = []
    for at, item in enumerate(items, first):
        with patch.object(secret_scan, "_HARMLESS", secret_scan._Harmless()):
            full += [replace(fault, statement=at) for fault in find_item_faults(item)]
    assert list(map(astuple, gate.find_faults(items, first))) == list(map(astuple, full))
    return [fault.statement for fault in full]


def replace_texts(value: Any, change: Callable[[str], str]) -> Any:
    if isinstance(value, dict):
        return {name: replace_texts(item, change) for name, item in value.items()}
    if isinstance(value, list):
        return [replace_texts(item, change) for item in value]
    return change(value) if isinstance(value, str) else value


def list_slots(value: Any) -> Iterator[tuple[Any, Any]]:
    """Yield every map and list in a value, once with each of its names or indices."""
    for key in list(value) if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield value, key
        yield from list_slots(value[key])


def list_secrets() -> list[Any]:
    """Return secrets of every kind, as bare texts and in the contexts that reveal them."""
    random, secrets = Random(98), [*SECRET_TEXTS.values(), *OTHER_SECRETS, *SECRET_VALUES, *NAMED]
    for key_type in KEY_TYPES.values():
        contexts = place_in_contexts(key_type, key_type.make(random))
        secrets += [value for context, value in contexts.items() if context != "bare" or not key_type.needs_name]
    return secrets


def test_the_secrets_of_these_tests_are_of_every_kind() -> None:
    known = {kind for kind, _, _ in (*credential_patterns._TOKENS, *credential_patterns._FORMATS)}
    known |= {"an AWS key id", "an AWS secret key or another API key", "a password", "a secret", "a token", "a key"}
    assert known - {found.kind for _, found in search(list_secrets())} == set()


def test_secret_of_every_kind_is_found_after_999_attestations_of_its_structure() -> None:
    random, gate, secrets = Random(1), Gate(), list_secrets()
    assert gate.find_faults([encode(make_varied(random, settings="none")) for _ in range(999)]) == []
    for secret in secrets:
        # The same structure passes first, and so does each text that is harmless without its context.
        blank = replace_texts(secret, lambda _: "none")
        texts = [holder[key] for holder, key in list_slots(secret) if isinstance(holder[key], str)]
        before = [blank, *(text for text in texts if search_text(text) is None)]
        gate.find_faults([encode(make_varied(random, settings=value)) for value in before for _ in range(2)])
        assert 999 in compare(gate, [encode(make_varied(random, settings=secret))], 999), secret


@pytest.mark.parametrize("is_ours", [True, False])
def test_secret_in_every_place_of_the_thousandth_attestation_is_found(is_ours: bool) -> None:
    random, gate = Random(2), Gate()

    def make() -> Any:
        statement = make_varied(random, nested=[["a", "b"], [{"name": "a", "value": "b"}]], empty=[], flag=None)
        return statement if is_ours else {**statement, "predicateType": "urn:x:y"}

    batch, last = [encode(make()) for _ in range(999)], make()
    assert gate.find_faults(batch) == []
    for number, _ in enumerate(list_slots(last)):
        for secret in (TOKEN, [TOKEN], {TOKEN: 1}):
            statement = deepcopy(last)
            holder, key = list(list_slots(statement))[number]
            holder[key] = secret
            assert 999 in compare(gate, [batch[-1], encode(statement)], 998), (key, secret)
    last["subject"][0]["name"] = TOKEN
    assert [fault.statement for fault in Gate().find_faults([*batch, encode(last)])] == [999]


def test_context_that_changes_within_one_structure_is_judged_again() -> None:
    word, gate = make_word(40, HEX), Gate()
    for harmless, secret in (
        ({"name": "commit", "value": word}, {"name": "HF_TOKEN", "value": word}),
        ({"Key": "commits", "Value": {"judge": word}}, {"Key": "api_keys", "Value": {"judge": word}}),
        ({"name": "commit", "value": [word]}, {"name": "HF_TOKEN", "value": [word]}),
        (["--commit", word], ["--token", word]),
        (["--commit", [word]], ["--token", [word]]),
        (["git", "login", word], ["wandb", "login", word]),
        ({"kty": "EC", "d": ""}, {"kty": "EC", "d": "a"}),
        ({"kty": "oct", "k": 1}, {"kty": "oct", "k": "a"}),
    ):
        assert compare(gate, [encode(make_foreign({"a": value})) for value in (harmless, harmless, secret)]) == [2]


def test_random_changes_are_judged_as_if_nothing_had_passed() -> None:
    random, gate = Random(3), Gate()
    root = Commitment(digest={TENSORS: bytes(32)})
    model = Model(name="m", format="safetensors", content_root=root, tensors=1, parameters=1, license="MIT")
    released: Any = model.statement(Subject("m", {"sha256": bytes(32)}))
    values = [*ORDINARY[::4], *NAMED[::16], "", "MIT", "MIX", "L9", -1, 1 << 40, 0.5, True, None, [], {}]
    names = ["licence", "license", "names", "world_size", "sha-256", "sha1", "digest", "value", "token", "note"]
    items = list[bytes]()
    for _ in range(600):
        statement = random.choice([make_varied(random), deepcopy(released), make_foreign({"a": [{"name": "b"}]})])
        items.append(encode(statement))
        holder, key = random.choice([*list_slots(statement["subject"]), *list_slots(statement["predicate"])])
        if isinstance(holder[key], bytes):
            holder[key] = random.choice([bytes(20), bytes(31), "AB" * 32])
        elif isinstance(holder, dict) and random.random() < 0.5:
            holder[random.choice(names)] = holder.pop(key) if random.random() < 0.5 else holder[key]
        else:
            holder[key] = random.choice(values)
        items.append(encode(statement))
    items += [encode({**released, "predicate": {**released["predicate"], "license": "MIX"}})] * 2
    assert 200 < len(set(compare(gate, items))) < 550


def test_secret_is_found_anywhere_in_a_batch_of_one_layout() -> None:
    random, harmless = Random(4), "x" * len(TOKEN)
    batch = [encode(make_foreign({"a": harmless, "n": 256 + n}, random.randbytes(32))) for n in range(1_000)]
    for at in (0, 1, 500, 999):
        changed = [*batch[:at], batch[at].replace(harmless.encode(), TOKEN.encode()), *batch[at + 1 :]]
        assert [fault.statement for fault in Gate().find_faults(changed)] == [at]


def test_a_harmless_text_is_searched_once(monkeypatch: pytest.MonkeyPatch) -> None:
    random, searched = Random(5), list[str]()

    def redact(text: str, role: credential_patterns.Role | None) -> object:
        searched.append(text)
        return credential_patterns.redact(text, role)

    monkeypatch.setattr(secret_scan, "_HARMLESS", secret_scan._Harmless())
    monkeypatch.setattr(secret_scan, "redact", redact)
    assert Gate().find_faults([encode(make_varied(random)) for _ in range(200)]) == []
    assert searched.count(STATEMENT_TYPE) == 1


def test_what_is_remembered_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(secret_scan, "_HARMLESS_SIZE_MAX", 40_000)
    tracemalloc.start()
    try:
        for number in range(300):
            assert [*search({f"{number} " * 200: f"run: {number} " * 100})] == []
        kept = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(True, __file__)])
    finally:
        tracemalloc.stop()
    assert sum(trace.size for trace in kept.traces) < 150_000, "of more than 500,000 bytes of names and texts"
