"""`pin` of a safetensors folder loads the code for fingerprints and model cards, and none for runs or datasets."""

import json
import os
import subprocess
import sys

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
UNUSED_PACKAGES = (
    "glasslog.custody",
    "glasslog.detection.overlap",
    "glasslog.detection.watermark",
    "glasslog.records",
    "glasslog.report",
    "glasslog_artifacts.datasets",
    "glasslog_explorer",
    "glasslog_lab.derivation",
    "glasslog_lab.recorder",
    "glasslog_lab.sealing",
    "glasslog_trials",
)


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
    loaded = json.loads(done.stdout.splitlines()[-1])
    assert [package for package in UNUSED_PACKAGES if package in loaded] == []
    assert "glasslog_lab.detection.fingerprint" in loaded, "the pin took no fingerprint"
    assert "glasslog_lab.formats" in loaded, "the pin read no card"
