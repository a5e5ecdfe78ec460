"""`pin` of a safetensors folder loads no optional part but those for fingerprints and model cards."""

import json
import os
import subprocess
import sys

from parts import CORE, find_part

from support.fingerprint_models import make_model, save
from support.single_operator import init_log
from support.waiting import PATIENCE

PROGRAM = """
import json, sys
from glasslog_cli.__main__ import run
status = run(["pin", "model", "--source", "https://models.example/model", "--json"])
print(json.dumps([name for name in sys.modules if name.startswith("glasslog")]))
sys.exit(status)
"""
# Python runs a package's `__init__.py` for any module in it, and the core has modules in this one.
SHARED_PACKAGES = {"glasslog.sealing"}


def test_pin_loads_nothing_of_runs_or_datasets(tmp_path):
    log = init_log(tmp_path)
    (tmp_path / "model").mkdir()
    save(tmp_path / "model" / "model.safetensors", make_model(1))
    (tmp_path / "model" / "README.md").write_text("---\nlicense: mit\n---\n")
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM],
        cwd=tmp_path,
        env=os.environ | log.variables,
        capture_output=True,
        text=True,
        timeout=3 * PATIENCE,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    loaded = set(json.loads(done.stdout.splitlines()[-1])) - SHARED_PACKAGES
    parts = {name: find_part(name) for name in loaded}
    assert [name for name, part in parts.items() if part not in (CORE, "fingerprints", "formats")] == []
    assert {"fingerprints", "formats"} <= set(parts.values()), "the pin took no fingerprint, or read no card"
