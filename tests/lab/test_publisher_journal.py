"""A publisher's journal reports its own failures, and no others."""

import pytest

from glasslog_host.errors import OperatingError
from glasslog_lab.submission.publisher.journal import open_journal


def test_a_missing_file_of_the_caller_is_not_blamed_on_the_journal(tmp_path):
    with pytest.raises(FileNotFoundError, match="missing-policy"), open_journal(tmp_path):
        (tmp_path / "missing-policy").read_bytes()


def test_a_journal_that_cannot_be_created_is_reported(tmp_path):
    with pytest.raises(OperatingError, match=r"FILE-08 cannot write .*missing"), open_journal(tmp_path / "missing"):
        pass
