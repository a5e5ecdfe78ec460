"""Keep a spool's rejected submissions in ``refused``, each with its reason."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from glasslog_host.errors import OperatingError
from glasslog_host.files.file_io import write_durably
from glasslog_host.http.client_errors import NOT_ABOUT_THE_BODY, REJECTED
from glasslog_lab.submission.spool_files import (
    SUBMISSION_NAME,
    encode_record,
    find_submission,
    list_folder,
    move,
    read_record,
    writing,
)


class Refusal(NamedTuple):
    """A submission in ``refused``, and the error that reports it."""

    key: str
    path: Path
    error: OperatingError

    @property
    def is_mistaken(self) -> bool:
        """Whether a proxy caused it. Releases up to 0.6.0 took such a response for the node's rejection."""
        return self.error.code in NOT_ABOUT_THE_BODY

    def is_waived(self, waivers: frozenset[str]) -> bool:
        """Return whether it was refused for one of these findings."""
        return not waivers.isdisjoint(re.findall(r"--waive (\w+)", str(self.error)))

    def requeue(self) -> None:
        """Move the submission back into the queue."""
        refused = self.path.parent
        move(self.path, refused.parent)
        with writing(refused):
            (refused / f"{self.key}.json").unlink(missing_ok=True)


def set_aside(spool: Path, key: str, ids: Sequence[str], why: OperatingError) -> None:
    """Move a queued or accepted submission to ``refused``, and store the error ``why`` beside it."""
    refused, done = spool / "refused", spool / "done"
    if why.code == REJECTED:
        again = f"to send it again, move its file from {refused} to {spool}"
        why.reword(lambda fact: fact, lambda step: f"{step}; {again}")
    with writing(refused):
        reason = {"code": why.code, "fact": why.fact, "next": why.next_step, "statements": list(ids)}
        write_durably(refused / f"{key}.json", encode_record(reason))
        for path in (*find_submission(spool, key), *find_submission(done, key)):
            move(path, refused)
        (done / f"{key}.taken.json").unlink(missing_ok=True)


def list_refusals(spool: Path) -> list[Refusal]:
    """Return the submissions in ``refused``."""
    refused, found = spool / "refused", list[Refusal]()
    for name in filter(None, map(SUBMISSION_NAME.fullmatch, list_folder(refused))):
        key, path = name[1], refused / name[0]
        reason = read_record(refused / f"{key}.json")
        fact = f"{path} was refused earlier: {reason.get('fact', 'the reason is missing')}"
        step = f"{reason.get('next', f'move it to {spool} to send it again')}; to give it up, delete that file"
        found.append(Refusal(key, path, OperatingError(str(reason.get("code", "SPOOL-02")), fact, step)))
    return found
