"""``glasslog log register``: write all releases, datasets and withdrawals of a log as tables."""

from __future__ import annotations

import gc
from collections.abc import Callable, Generator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Annotated

import typer

from glasslog.text.plurals import count_of
from glasslog_api.arguments import OnProgress
from glasslog_api.register.register import register
from glasslog_cli.audit.command import OBJECTS_PER_COLLECTION, show_progress
from glasslog_cli.options import JsonFlag, LogOption, PolicyOption
from glasslog_cli.output import print_result

_DONE = {"auditing": "audited", "listing": "listed"}


def command(
    path: Annotated[Path, typer.Argument(metavar="FILE", help="The SQLite database or, with --csv, the folder.")],
    log: LogOption,
    policy: PolicyOption = None,
    as_csv: Annotated[bool, typer.Option("--csv", help="Write a folder with one CSV file for each table.")] = False,
    json: JsonFlag = False,
) -> None:
    """Audit a log, and write its releases, datasets, lineage, withdrawals and authors as tables.

    Run it again to bring the register up to date. It then reads only the new entries.

    Exit status: 0 written; 2 not written, for example because the log is not intact or does not extend the register.
    """
    gc.set_threshold(OBJECTS_PER_COLLECTION)
    with _show_stages() as on_progress:
        result = register(path, log=log, policy=policy, csv=as_csv, on_progress=on_progress)
    rows = result.rows
    lines = [
        f"Wrote {result.path}: the register of {result.origin} at size {result.size:,}, as of {result.date}.",
        f"  releases and pins  {rows['releases']:,}",
        f"  datasets           {rows['datasets']:,}",
        f"  lineage            {count_of(rows['lineage'], 'edge')}",
        f"  withdrawals        {rows['withdrawals']:,}",
        f"  authors            {rows['authors']:,}",
        *result.notes,
    ]
    print_result(result.to_dict(), lines, json=json)


@contextmanager
def _show_stages() -> Generator[OnProgress]:
    """Yield a callback that shows each stage from its first report on, because a bar's thread prevents forking."""
    with ExitStack() as stack:
        shown: dict[str, Callable[[int, int], None]] = {}

        def report(stage: str, done: int, total: int) -> None:
            if stage not in shown:
                stack.close()
                shown[stage] = stack.enter_context(show_progress(stage, _DONE[stage]))
            shown[stage](done, total)

        yield report
