"""What a reader asks beyond the log, in a browser: whether a text is in a dataset, and what weights resemble."""

from __future__ import annotations

import json
import shlex
from pathlib import Path

import pytest
from playwright.sync_api import expect

from explorer.browser import Reader, host
from explorer.sites import write_site
from explorer.text_questions import attest, command
from glasslog.statement import Statement, from_json
from glasslog_lab._detection.fingerprint.attestations import make_fingerprint_attestation
from glasslog_lab._detection.fingerprint.extraction import compute_fingerprint
from support.audit_ledger import LAB, World
from support.fingerprint_models import make_model, save

pytestmark = pytest.mark.xdist_group("browser")


def publish(folder: Path, *statements: Statement) -> Path:
    world = World()
    world.add_height([world.say(LAB, *statements)])
    world.publish()
    return write_site(world, folder / "site")


def test_a_text_is_asked_for_and_the_answer_is_checked(
    reader: Reader, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    poems = {"poems.txt": "The lamp is lit.\nRain on the tin roof.\n"}
    datasets = [attest(tmp_path / name, poems, "--name", name, "--format", "lines") for name in ("poems", "songs")]
    page, verdict = reader.page, reader.page.locator("[data-outcome]")
    monkeypatch.chdir(tmp_path)
    with host(publish(tmp_path, *(from_json(json.dumps(one.statement)) for one in datasets))) as site:
        for text, outcome in (("Rain on the tin roof.", "in"), ("Snow on the tin roof.", "not-in")):
            reader.open(site.address, "text")
            page.get_by_label("Your text").fill(text)
            page.get_by_role("checkbox", name="poems").check()
            question = reader.save("Save the question", tmp_path)
            assert "roof" not in question.read_text()
            expect(page.locator("main")).to_contain_text("One other dataset attestation is in the log")
            _, *words = shlex.split(page.locator("pre").inner_text())
            assert command(*(datasets[0].index if word == "INDEX" else word for word in words))[0] == 0
            answer = max(tmp_path.glob("*answer*"), key=lambda path: path.stat().st_mtime_ns)
            page.locator(".drop input").last.set_input_files(answer)
            expect(verdict).to_have_attribute("data-outcome", outcome)
            expect(verdict).to_contain_text(f"About “poems”, as {LAB} attested it")
        page.get_by_label("Your text").fill("The lamp is lit.")
        expect(verdict).to_have_count(0)
        page.locator(".drop input").last.set_input_files(answer)
        expect(page.locator("[aria-live] .unable")).to_contain_text("not about the text that you entered")
        assert (verdict.count(), reader.state) == (0, "checked")
        assert not [path for path in site.asked if "roof" in path]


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
        page.get_by_text("Does it resemble a model in the log?").click()
        expect(page.locator(".card")).to_contain_text("weight fingerprint with its proof")
        assert "original" not in reader.told
        page.get_by_role("button", name="Load the weight fingerprints and compare").click()
        expect(page.locator(".card [aria-live]")).to_contain_text("3 of 3 matrices")
        assert "shared initialisation with original (log index 7)." in reader.told
        assert f"Closest logged model: original (log index 7) by {LAB}, with " in reader.told
        assert "That is a lead" in reader.told
