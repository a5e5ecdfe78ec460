"""Answer the conformance runner with `glasslog verify` and `glasslog audit`. Only their exit status decides."""

import io
import json
import os
import sys
import time
from contextlib import redirect_stdout
from tempfile import TemporaryDirectory

OUTCOMES = {0: "verified", 1: "refused", 2: "undetermined", 3: "undetermined"}
DATES = {
    None: "undated",
    "within 30 s": "bounded",
    "claimed by the leader": "claimed",
    "by the operator's clock": "claimed",
}


def run_glasslog(words):
    from glasslog_cli.__main__ import main

    sys.argv = ["glasslog", *words, "--json"]
    with TemporaryDirectory() as home, redirect_stdout(io.StringIO()) as output:
        os.environ.update({f"XDG_{kind}_HOME": home for kind in ("CONFIG", "STATE", "CACHE")})
        try:
            main()
        except SystemExit as stop:
            return stop.code or 0, json.loads(output.getvalue())
    raise AssertionError("the command returned without an exit status")


def answer(procedure, path, *words):
    options = dict(zip(words[::2], words[1::2], strict=True))
    now = float(options.pop("--time"))
    time.time = lambda: now  # glasslog has no option that sets its clock
    command = ["audit", "--log", path] if procedure == "mirror" else ["verify", path]
    if procedure == "model":
        command.append("--offline")
    status, result = run_glasslog([*command, *(word for option in options.items() for word in option)])
    outcome = OUTCOMES[status]
    if procedure == "bundle" and status == 0:
        outcome += f" {DATES[result.get('date_basis')]}"
    reasons = result.get("reasons") or result.get("findings") or [result]
    sys.stdout.write("\n".join([outcome, *(reason.get("fact", "") for reason in reasons)]) + "\n")


if __name__ == "__main__":
    answer(*sys.argv[1:])
