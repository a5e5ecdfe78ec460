"""`glasslog` for a node that meets a fault once, at a function: interrupted_node.py FAULT MODULE:NAME WORDS.

The fault is `kill` before the function, `kill-after`, or a folder whose disk is nearly full before it.
"""

import os
import pkgutil
import runpy
import signal
import sys
from pathlib import Path

fault, place = sys.argv.pop(1), sys.argv.pop(1)
parent, _, name = place.rpartition("." if "." in place.partition(":")[2] else ":")
owner = pkgutil.resolve_name(parent)
original = getattr(owner, name)


def interrupt(*arguments, **options):
    setattr(owner, name, original)
    if fault == "kill-after":
        original(*arguments, **options)
    if fault in ("kill", "kill-after"):
        os.kill(os.getpid(), signal.SIGKILL)
    room = os.statvfs(fault)
    Path(fault, "filler").write_bytes(bytes(room.f_bavail * room.f_frsize - (1 << 20)))
    return original(*arguments, **options)


setattr(owner, name, interrupt)
runpy.run_module("glasslog_cli", run_name="__main__")
