"""``glasslog verify`` names what a bundle's entry is about, and numbers it only by its log index."""

import re

import pytest

from explorer.pinned_logs import make_release
from glasslog.bundle.builder import make_dated_bundle
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, TENSORS, Resource
from glasslog.predicates.withdrawal import Withdrawal
from support.audit_ledger import LAB
from support.claims_ledger import Story, root
from support.command_line import run_cli
from support.publisher_log import PublisherLog


def verify(folder, log, index, *, with_log):
    site, policy = log.write(folder)
    (folder / "bundle").write_bytes(make_dated_bundle(log.world.reader(), index))
    options = ["--log", site, "--max-age", 10**10] if with_log else []
    status, printed, errors = run_cli("verify", folder / "bundle", "--policy", policy, *options)
    assert status == 0, errors
    return printed


def read_about(printed):
    return re.search(r"^  about +(.*)$", printed, re.MULTILINE)[1]


def withdraw(digest, name):
    return Withdrawal(target=Resource(digest=digest), reason="safety", since="2027-03-01").statement(
        Subject(name, digest)
    )


@pytest.mark.parametrize(
    ("subject", "with_log", "expected"),
    [
        ("m@1", False, r"m@1"),
        ("x, reason: error", False, r"'x, reason: error'"),
        ("withdrawn", False, r".*[0-9a-f]{12}.* \(add --log ADDRESS for its name\)"),
        ("withdrawn", True, r"the release m@1 \(log index \d+\)"),
        ("a false name", True, r"the release m@1 \(log index \d+\)"),
    ],
)
def test_a_withdrawals_proof_names_what_is_withdrawn(tmp_path, subject, with_log, expected):
    log = PublisherLog()
    model, release = make_release("m", root("m"))
    *_, index = log.add(LAB, model, release, withdraw({STATEMENT: statement_id(release)}, subject))
    about = read_about(verify(tmp_path, log, index, with_log=with_log))
    assert re.fullmatch(f"the withdrawal of {expected}, as of 2027-03-01, reason: safety", about)


def test_a_withdrawal_of_weights_names_their_model(tmp_path):
    log = PublisherLog()
    *_, index = log.add(LAB, *make_release("m", root("m")), withdraw({TENSORS: root("m")}, "withdrawn"))
    assert "the withdrawal of the model m " in read_about(verify(tmp_path, log, index, with_log=True))


@pytest.mark.parametrize("with_log", [False, True])
def test_a_runs_proof_names_the_run_and_its_data(tmp_path, with_log):
    story, log = Story(), PublisherLog()
    log.world = story.grow()
    about = read_about(verify(tmp_path, log, story.indices["base-run"], with_log=with_log))
    assert about.startswith("the training run ")
    assert "corpus" in about


def test_an_entry_has_one_number(tmp_path):
    log = PublisherLog()
    _, index = log.add(LAB, *make_release("m", root("m")))
    printed = verify(tmp_path, log, index, with_log=False)
    assert set(re.findall(r"(?:entry|block|log index) (\d+)", printed)) == {str(index)}
