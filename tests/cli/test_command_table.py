"""The lab's words: each is there, light until it is called, and a refusal of any is one line."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest

from glasslog.predicates.registry import PREDICATES
from glasslog_cli.command_table import COMMANDS, Words
from support.waiting import PATIENCE

STATED_ELSEWHERE = {
    "search-index": "a validator states the index that it made",
    "pin": "glasslog pin writes it",
    "withholding": "glasslog node withhold writes it",
    "disclosure": "glasslog vault disclose writes it",
    "receipt-key": "glasslog node keys receipt writes it",
    "import-record": "glasslog attest import writes it",
    "validator-rules": "each validator says it by itself",
    "coins-plan": "glasslog watermark init writes these three",
    "coins": "glasslog watermark init",
    "coins-secret": "glasslog watermark init",
    "weight-watermark-plan": "glasslog watermark copy writes these three",
    "weight-watermark": "glasslog watermark copy",
    "weight-watermark-delivery": "glasslog watermark copy",
    "weight-watermark-receipt": "glasslog watermark receipt",
    "weight-watermark-finding": "glasslog watermark measure and test",
    "finding-v2": "the commands that test write it",
    "publisher": "glasslog publisher admit",
    "publisher-keys": "glasslog publisher new and keys",
    "relayed": "the client of a publisher wraps each attestation",
    "sealed": "glasslog vault seal, for a publisher",
}


def flatten(words: Words, before: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], str]]:
    for word, (_, place) in words.items():
        if isinstance(place, str):
            yield (*before, word), place
        else:
            yield from flatten(place, (*before, word))


def run(
    cwd: Path, *arguments: str | Path, code: str = "from glasslog_cli.__main__ import main; main()"
) -> subprocess.CompletedProcess[str]:
    program = f"import sys; sys.argv[0] = 'glasslog'\n{code}"
    return subprocess.run(
        [sys.executable, "-c", program, *map(str, arguments)],
        capture_output=True,
        text=True,
        check=False,
        timeout=PATIENCE,
        env={**os.environ, "COLUMNS": "120", "PYTHONPATH": os.pathsep.join(sys.path)},
        cwd=cwd,
    )


@pytest.mark.parametrize(
    ("words", "place"), list(flatten(COMMANDS)), ids=lambda one: " ".join(one) if isinstance(one, tuple) else ""
)
def test_each_word_leads_to_a_function_that_says_what_it_does(words: tuple[str, ...], place: str) -> None:
    module, _, name = place.partition(":")
    function = getattr(import_module(module, "glasslog_cli"), name or "command")
    assert callable(function)
    assert function.__doc__, words


def test_each_predicate_has_a_word() -> None:
    places = {place.rpartition(":")[2] for _, place in flatten(COMMANDS)}
    by_hand = {
        "model": "attest_model",
        "dataset": "attest_dataset",
        "training-run": "attest_run",
        "beacon": "attest_beacon",
        "imprint": "attest_fingerprint",
    }
    for predicate in PREDICATES:
        wanted = by_hand.get(predicate.label(), "attest_" + predicate.label().replace("-", "_"))
        assert wanted in places or predicate.label() in STATED_ELSEWHERE, predicate.label()


def test_verify_pays_for_no_lab(tmp_path: Path) -> None:
    (tmp_path / "bundle").write_bytes(b"\x80")
    code = (
        "import atexit, sys\nfrom glasslog_cli.__main__ import main\n"
        "packages = 'glasslog_artifacts', 'glasslog_lab'\n"
        "lab = lambda: sorted(name for name in sys.modules if name.startswith(packages))\n"
        "atexit.register(lambda: print(lab(), file=sys.stderr))\n"
        "main()"
    )
    done = run(tmp_path, "verify", tmp_path / "bundle", "--policy", tmp_path / "bundle", code=code)
    assert done.returncode in {1, 2}
    assert done.stderr.splitlines()[-1] == "[]"


@pytest.mark.extended
@pytest.mark.parametrize(
    "arguments",
    [
        ("attest", "model", "absent"),
        ("attest", "dataset", "absent", "--source", "synthetic"),
        ("attest", "run", "absent"),
        ("attest", "release"),
        ("attest", "release", "--subject", "a=sha256:" + "00" * 32),
        ("attest", "rights", "--facts", "absent"),
        ("model", "diff", "absent", "absent"),
        ("model", "prove", "absent", "w"),
        ("verify", "absent", "--root", "00" * 32),
        ("dataset", "prove", "absent", "--value", "x"),
        ("verify", "absent", "--root", "00" * 32, "--value", "x"),
        ("verify", "absent.journal"),
        ("attest", "import", "absent"),
        ("attest", "export", "cyclonedx", "absent"),
        ("vault", "list", "absent"),
        ("vault", "seal", "absent", "--vault", "absent"),
        ("vault", "decrypt", "absent", "--key", "absent"),
        ("vault", "originals", "verify", "absent"),
        ("log", "submit", "absent", "--node", "http://127.0.0.1:1"),
    ],
    ids=" ".join,
)
def test_a_refusal_is_one_line_and_status_2_and_leaves_nothing(tmp_path: Path, arguments: tuple[str, ...]) -> None:
    done = run(tmp_path, *(str(tmp_path / one) if one == "absent" else one for one in arguments))
    assert (done.returncode, done.stdout) == (2, ""), done.stderr
    lines = done.stderr.strip().splitlines()
    assert "Traceback" not in done.stderr
    assert "No such" not in done.stderr
    assert len(lines) == 1 or "Usage:" in done.stderr, done.stderr
    assert " Next: " in done.stderr or "Usage:" in done.stderr
    assert list(tmp_path.iterdir()) == []


def test_help_of_every_word_can_be_read(tmp_path: Path) -> None:
    for words in (("attest",), ("attest", "evaluation"), ("vault",), ("attest", "import"), ("vault", "heartbeat")):
        done = run(tmp_path, *words, "--help")
        assert (done.returncode, done.stderr) == (0, "")
        assert "Usage: glasslog " + " ".join(words) in done.stdout
