"""Stop a publication at its warnings, unless the user accepts them: the log keeps a release for good."""

from __future__ import annotations

from collections.abc import Sequence

from glasslog.claims.verdict.objections import NOTES_OF_WITHDRAWALS, Code
from glasslog_api.arguments import Ask, OnNote
from glasslog_api.publish.file_selection import UNINTENDED_FILES
from glasslog_api.verify.result import Reason
from glasslog_host.advice import fit_note
from glasslog_host.errors import refuse

# The release is correct despite these. One validator can raise the last three, and must not stop a lab's pipeline.
_HARMLESS = {
    UNINTENDED_FILES,
    *(code.value for code in NOTES_OF_WITHDRAWALS),
    Code.EVIDENCE.value,
    Code.REPLAY_DIVERGED.value,
    Code.PINS_DISAGREE.value,
}


def confirm_warnings(warnings: Sequence[Reason], confirm: Ask | None) -> None:
    """Ask whether to publish despite the warnings, if there are any. Without ``confirm``, the answer is no.

    Raises:
        OperatingError: PUBLISH-09.
    """
    serious = _list_serious(warnings)
    if not serious:
        return
    if confirm is not None and confirm("Publish despite these warnings (y/N)", _check_answer).lower() in ("y", "yes"):
        return
    facts = "; ".join(f"{warning.code}: {warning.fact}" for warning in serious)
    step = f"{serious[0].next_step}; or, to publish the release as it is, add --yes"
    refuse("PUBLISH-09", f"nothing was sent, because the log would keep this release for good. {facts}", step)


def note_unconfirmed(warnings: Sequence[Reason], on_note: OnNote) -> None:
    """Say in a dry run that the real publication would stop."""
    if codes := dict.fromkeys(warning.code for warning in _list_serious(warnings)):
        on_note(fit_note(f"Without --yes, the publication would stop at these warnings: {', '.join(codes)}."))


def _list_serious(warnings: Sequence[Reason]) -> list[Reason]:
    return [warning for warning in warnings if warning.code not in _HARMLESS]


def _check_answer(text: str) -> str | None:
    return None if text.lower() in ("", "y", "yes", "n", "no") else "Answer yes or no."
