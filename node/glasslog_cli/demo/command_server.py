"""Run the demo's many short ``glasslog`` commands in one process, because most of their time would go to imports.

Each line of standard input is a JSON request: ``words``, ``cwd`` and ``environment``. Each line of standard output is a
reply: ``status``, ``stdout`` and ``stderr``.
"""

from __future__ import annotations

import json
import os
import sys
from contextlib import chdir, redirect_stderr, redirect_stdout
from io import StringIO

from glasslog_cli.__main__ import run


def serve() -> None:
    """Run one command after another, until standard input ends."""
    for line in sys.stdin:
        request, out, errors = json.loads(line), StringIO(), StringIO()
        os.environ.update(request["environment"])
        with chdir(request["cwd"]), redirect_stdout(out), redirect_stderr(errors):
            status = run(request["words"])
        sys.stdout.write(json.dumps({"status": status, "stdout": out.getvalue(), "stderr": errors.getvalue()}) + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    serve()
