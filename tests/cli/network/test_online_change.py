"""`network change propose` and `approve` with files that need no closing (RC1)."""

import time
from dataclasses import replace
from pathlib import Path

import pytest

from glasslog_host.files.reconfiguration_file import load_change, write_change
from support.change_files import EMPTY, PRESENT
from support.command_line import run_cli
from support.reconfigurations import candidate_of

HOUR_MS = 3_600_000
JOINING = EMPTY.ask(candidate_of("v9", PRESENT, jurisdiction="ZA"), version=3)


@pytest.fixture(autouse=True)
def online(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    file = replace(JOINING, expires=int(time.time()) * 1000 + HOUR_MS)
    write_change(Path("change"), file)
    return file


def propose(*words):
    return run_cli("network", "change", "propose", "change", *words)


def test_only_the_option_changes_the_expiry(online):
    assert "new fingerprint" in propose("--drop", "v1").stderr
    assert load_change(Path("change")).expires == online.expires
    assert propose("--expires", "7d").returncode == 0
    assert (load_change(Path("change")).expires - online.expires) // HOUR_MS == 7 * 24 - 1


@pytest.mark.parametrize("when", ["soon", "0d", "2001-01-01", "367d"])
def test_unusable_expiry_leaves_the_file_unchanged(online, when):
    assert propose("--expires", when).stderr.startswith("CONFIG-05")
    assert load_change(Path("change")) == online


def test_change_under_earlier_rules_has_no_expiry():
    write_change(Path("change"), JOINING)
    assert propose("--expires", "7d").stderr.startswith("CHANGE-18")


@pytest.mark.parametrize("version", ["1", "2", "3"])
def test_older_rules_are_refused_and_change_nothing(online, version):
    outcome = propose("--rules", version)
    assert (outcome.returncode, load_change(Path("change"))) == (2, online)
    assert "--rules" in outcome.stderr


def test_replaced_request_is_reported():
    write_change(Path("other"), EMPTY.ask(candidate_of("v9", PRESENT, jurisdiction="NZ")))
    assert "replaces an earlier, different request for v9" in propose("other").stderr
    assert propose("other").stderr == ""


def test_request_of_an_ended_epoch_must_be_repeated(online):
    write_change(Path("request"), online)
    write_change(Path("change"), replace(online, present=EMPTY.following, candidates=()))
    assert "repeats its request" in propose("--put", "request").stderr


@pytest.mark.parametrize(("options", "code"), [([], "CHANGE-19"), (["--validator", "closed"], "CHANGE-08")])
def test_expired_terms_and_terms_mistaken_for_a_closing_are_not_approved(online, options, code):
    expired = replace(online, expires=1_000)
    write_change(Path("change"), expired)
    done = run_cli(
        "network",
        "change",
        "approve",
        "change",
        "--fingerprint",
        expired.terms.digest.hex(),
        "-o",
        "approval",
        *options,
    )
    assert (done.stderr[:9], Path("approval").exists()) == (code, False)
