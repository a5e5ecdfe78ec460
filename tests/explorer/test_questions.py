"""What a reader asks beyond the log, in a browser: whether a text is in a dataset, and what weights resemble."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import expect

from explorer.browser import Reader, host
from explorer.sites import write_site
from glasslog.encoding.statement import Statement
from glasslog_lab.detection.fingerprint.attestations import make_fingerprint_attestation
from glasslog_lab.detection.fingerprint.extraction import compute_fingerprint
from support.audit_ledger import LAB, World
from support.fingerprint_models import make_model, save

pytestmark = pytest.mark.xdist_group("browser")


def publish(folder: Path, *statements: Statement) -> Path:
    world = World()
    world.add_height([world.say(LAB, *statements)])
    world.publish()
    return write_site(world, folder / "site")


def test_imprints_are_compared_on_request(reader: Reader, tmp_path: Path) -> None:
    weights, page = make_model(1, 3), reader.page
    stated = make_fingerprint_attestation(
        compute_fingerprint(save(tmp_path / "original.safetensors", weights)), "original"
    )
    rounded = save(tmp_path / "copy.safetensors", {name: one.astype("float16") for name, one in weights.items()})
    with host(publish(tmp_path, stated)) as site:
        reader.open(site.address)
        reader.drop(rounded)
        assert "No attestation about these exact weights was found." in reader.told
        expect(page.locator(".file-answer")).to_contain_text("weight fingerprint with its proof")
        assert "original" not in reader.told
        page.get_by_role("button", name="Load the weight fingerprints and compare").click()
        expect(page.locator(".file-answer .fingerprint-match")).to_contain_text("3 of 3 matrices")
        assert "shared initialisation with original (log index 7)." in reader.told
        assert f"Closest logged model: original (log index 7) by {LAB}, with " in reader.told
        assert "That is a lead" in reader.told
