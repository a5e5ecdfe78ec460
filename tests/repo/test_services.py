"""The unit, the image and the compose file run one command, which there is, with one configuration."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from support.paths import ROOT
from surface.commands import describe_commands

DEPLOY = ROOT / "deploy"
UNIT = (DEPLOY / "glasslog.service").read_text()
RUNS = ["node", "run", "--config", "/srv/glasslog/config.toml"]


def read_instruction(name: str) -> list[str]:
    """The words of an instruction of the image, which stands there once."""
    (words,) = re.findall(rf"^{name} (\[.*\])$", (DEPLOY / "Containerfile").read_text(), re.MULTILINE)
    found: list[str] = json.loads(words)
    return found


def test_service_and_container_run_one_command() -> None:
    (line,) = re.findall(r"^ExecStart=(.*)$", UNIT, re.MULTILINE)
    assert line.split() == ["/opt/glasslog/bin/glasslog", *RUNS]
    assert read_instruction("ENTRYPOINT") + read_instruction("CMD") == ["glasslog", *RUNS]
    node = yaml.safe_load((DEPLOY / "compose.yaml").read_text())["services"]["node"]
    assert node["healthcheck"]["test"] == ["CMD", "glasslog", "node", "ready", "--node", RUNS[-1]]
    assert node["restart"] == "unless-stopped"
    assert "--config" in describe_commands()["node run"]["options"]


def test_image_is_built_on_a_base_that_is_pinned_by_digest() -> None:
    text = (DEPLOY / "Containerfile").read_text()
    assert re.search(r"^ARG BASE=\S+@sha256:[0-9a-f]{64}$", text, re.MULTILINE)
    parents, stages = zip(*re.findall(r"^FROM (\S+) AS (\S+)$", text, re.MULTILINE), strict=True)
    assert set(parents) - set(stages) == {"${BASE}"}
    assert stages[-1] == "node"


def test_monitor_service_uses_the_commands_options() -> None:
    (line,) = re.findall(r"^ExecStart=(.*)$", (DEPLOY / "glasslog-monitor.service").read_text(), re.MULTILINE)
    _, command, *words = line.split()
    assert set(words[::2]) <= set(describe_commands()[command]["options"])


def test_export_service_exports_the_services_node_every_five_minutes() -> None:
    text = (DEPLOY / "glasslog-export.service").read_text()
    (line,) = re.findall(r"^ExecStart=\S+ log mirror export (.*)$", text, re.MULTILINE)
    mirror, *words = line.split()
    options = describe_commands()["log mirror export"]["options"]
    assert {word for word in words if word.startswith("--")} <= set(options)
    assert {f"Environment=GLASSLOG_NODE={RUNS[-1]}", f"ReadWritePaths=/srv/glasslog {mirror}"} <= set(text.splitlines())
    assert "OnCalendar=*:0/5" in (DEPLOY / "glasslog-export.timer").read_text().splitlines()


def test_every_unit_that_can_start_the_node_can_be_given_its_passphrase() -> None:
    credential = re.compile(r"^#?LoadCredential.*$", re.MULTILINE)
    units = [text for path in DEPLOY.glob("*.service") if RUNS[-1] in (text := path.read_text())]
    assert len(units) == 2
    assert all(credential.findall(text) == credential.findall(UNIT) != [] for text in units)


@pytest.mark.parametrize("name", ["glasslog.service", "glasslog-monitor.service"])
def test_a_service_is_restarted_after_a_signal(name: str) -> None:
    """A signal ends these commands with status 0, after which `Restart=on-failure` would leave them stopped."""
    assert "Restart=always" in (DEPLOY / name).read_text().splitlines()


def test_every_page_that_stops_a_node_names_the_export_timer() -> None:
    stops = re.compile(r"systemctl (stop|disable)|stop the node|stop a node", re.IGNORECASE)
    pages = {
        path.name: text for path in (ROOT / "specs/guides").rglob("*.md") if stops.search(text := path.read_text())
    }
    assert "machine-image.md" in pages
    assert [name for name, text in pages.items() if not re.search(r"export[ .]timer", text)] == []


@pytest.mark.parametrize("name", sorted(path.name for path in DEPLOY.glob("*.service")))
def test_systemd_takes_the_unit_and_finds_it_safe(tmp_path: Path, name: str) -> None:
    analyze = shutil.which("systemd-analyze")
    if analyze is None:
        pytest.skip("needs systemd-analyze (Debian: systemd)")
    unit = tmp_path / name
    unit.write_text((DEPLOY / name).read_text().replace("/opt/glasslog/bin/glasslog", sys.executable))
    timers = [shutil.copy(timer, tmp_path) for timer in DEPLOY.glob(f"{unit.stem}.timer")]
    done = subprocess.run([analyze, "verify", unit, *timers], check=False, capture_output=True, text=True)
    assert (done.returncode, done.stderr) == (0, "")
    judged = [analyze, "security", "--offline=true", "--threshold=20", str(unit)]  # in tenths; 100 is no protection
    done = subprocess.run(judged, check=False, capture_output=True, text=True)
    if "unrecognized option" in done.stderr:
        pytest.skip("needs systemd 250 or later")
    assert done.returncode == 0, done.stdout
