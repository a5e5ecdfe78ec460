"""Folders of the repository, so that a test does not depend on where its own file is."""

from pathlib import Path

TESTS = Path(__file__).resolve().parents[1]
ROOT = TESTS.parent
SPECS = ROOT / "specs"
WORKER_SITE = TESTS / "support" / "worker_site"
