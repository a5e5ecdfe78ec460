"""Export a small log as a site, with a release's own command, and store it as ``COMMIT/site.tar.xz``.

From a checkout, with RELEASE a checkout of the released commit:

    PYTHONPATH=deploy/tools python tests/vectors/released/make_site.py RELEASE tests/vectors/released/COMMIT

The log is the one that 0.1.0 stored. No validator has attested an explorer page in it, so a check can accept the
site's page only by recognising it.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

FIRST_RELEASE = Path(__file__).with_name("0c148d4") / "stored.tar.xz"
COPIES = "institute-de.example https://log.institute-de.example\ninstitute-jp.example https://jp.example:8443/log\n"


def main(release: Path, target: Path) -> None:
    environment = os.environ | {"PYTHONPATH": f"{release / 'protocol'}{os.pathsep}{release / 'node'}"}
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        with tarfile.open(FIRST_RELEASE) as archive:
            archive.extractall(folder, filter="tar")
        (folder / "copies").write_text(COPIES)
        export = "log mirror export site --log replica --policy network/policy --copies copies"
        command = [sys.executable, "-m", "glasslog_cli", *export.split()]
        subprocess.run(command, cwd=folder, env=environment, check=True)
        with tarfile.open(target / "site.tar.xz", "w:xz", preset=9) as archive:
            for stored in ("site", "copies"):
                archive.add(folder / stored, stored, filter=_remove_owner)


def _remove_owner(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return member


if __name__ == "__main__":
    main(Path(sys.argv[1]).absolute(), Path(sys.argv[2]))
