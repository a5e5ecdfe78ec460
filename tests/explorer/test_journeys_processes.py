"""From the demonstration's last lines to a proof that the command line accepts, as a person goes in a browser."""

from __future__ import annotations

import re
import shlex
import shutil
import subprocess
import zipfile
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from urllib.request import urlopen

import pytest
from playwright.sync_api import expect

from explorer.browser import Reader
from explorer.shown_works import read_row
from support.command_line import run_process
from support.paths import ROOT
from support.ports import free_ports
from support.readmes import blocks
from support.waiting import PATIENCE, wait_until

pytestmark = pytest.mark.fork_server


def glasslog(command: str, folder: Path, status: int = 0) -> str:
    """Run a command as the page shows it."""
    program, *words = shlex.split(command)
    assert program == "glasslog"
    # The output is as wide as the manual quotes it.
    done = run_process(*words, cwd=folder, env={"COLUMNS": "120"}, timeout=3 * PATIENCE)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def played(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, str]:
    """The folder to which the demo's advice changes, and its output."""
    printed = glasslog("glasslog demo --once --keep 'kept files'", tmp_path_factory.mktemp("demo"))
    (folder,) = shlex.split(re.search(r"^ +cd (.+)", printed, re.MULTILINE)[1])
    return Path(folder), printed


@pytest.mark.journey
@pytest.mark.parametrize("page", ["README.md", "specs/start/quick-start.md"])
def test_the_manual_quotes_what_the_demo_prints(played: tuple[Path, str], page: str) -> None:
    _, printed = played
    quoted = next(block for block in blocks(ROOT / page, "text") if "basalt-one" in block)
    assert not [line for line in quoted.splitlines() if bare(line) not in bare(printed)], printed


def bare(text: str) -> str:
    """Without digests, numbers, what is left out, and the widths of columns."""
    return re.sub(r"\s+", " ", re.sub(r"\d+", "0", re.sub(r"[0-9a-f]{8,16}…", "#", text))).replace("…", "").strip(" ,")


@pytest.fixture(scope="module")
def demo(played: tuple[Path, str]) -> Iterator[tuple[str, Path]]:
    """The address at which the printed command serves the page, and the digit classifier's file."""
    folder, printed = played
    found = re.search(r" +(.+)\nThen open the explorer at (\S+),", printed)
    assert found, printed
    (command, address), model = found.groups(), folder / "training/digits.safetensors"
    # The demo always suggests port 8000, which a test on another worker may be using.
    [port] = free_ports(1)
    command, address = command.removesuffix(" 8000") + f" {port}", address.replace(":8000/", f":{port}/")

    def is_served() -> bool:
        with suppress(OSError), urlopen(address):
            return True
        return False

    with subprocess.Popen(shlex.split(command), cwd=folder, stderr=subprocess.DEVNULL) as server:
        try:
            wait_until(is_served)
            yield address, model
        finally:
            server.terminate()


def list_commands(printed: str) -> list[str]:
    return re.findall(r"^ +(glasslog .+)", printed.replace("\\\n", ""), re.MULTILINE)


@pytest.mark.journey
def test_each_command_that_the_demo_suggests_works_as_typed(played: tuple[Path, str]) -> None:
    folder, printed = played
    commands = list_commands(printed)
    assert [command.split()[1] for command in commands] == ["audit", "verify", "model", "dataset"]
    for command in commands:
        glasslog(command, folder, status=1 if "model assess" in command else 0)  # a lead flags the copy
    with urlopen(re.search(r"file://\S+", printed)[0]) as report:
        assert "reports a lead, which is not proof" in report.read().decode()
    assert len(printed.splitlines()) <= 60, "the story is short enough to read"


def test_the_demos_folders_and_names_lead_to_its_story(
    reader: Reader, demo: tuple[str, Path], played: tuple[Path, str], tmp_path: Path
) -> None:
    models, page = played[0] / "models", reader.page
    reader.open(demo[0])
    for name, words in (
        ("gazette-forecast", "These are the files of “gazette-forecast@"),
        ("basalt-one", "gazette-base"),
        ("gazette-recipes", "withdr"),
    ):
        assert reader.drag(models / name) == "checked"
        assert words in reader.told
    edited = shutil.copytree(models / "gazette-forecast", tmp_path / "edited")
    (edited / "config.json").write_text("{}")
    reader.drag(edited)
    assert "These files differ from “gazette-forecast@" in reader.told
    reader.search("Basalt Example Ltd")
    assert "lab-2.example" in reader.told
    reader.search("gazette-base")
    reader.follow("gazette-base")
    for name in ("gazette-recipes", "basalt-one", "gazette-forecast"):
        expect(page.locator(".family").get_by_role("link", name=name).last).to_be_visible()
    expect(page.locator(".publishers")).to_contain_text("gazette-forecast")  # a page links to each place once
    expect(page.locator(".training svg").first).to_be_visible()
    assert "3 of 12" in reader.told
    reader.go("wall")
    assert "lab-2.example withdrew an attestation about “gazette-recipes”" in reader.told


@pytest.mark.parametrize("is_in", [True, False])
def test_a_visitor_gets_an_answer_about_a_text(
    reader: Reader, demo: tuple[str, Path], played: tuple[Path, str], is_in: bool
) -> None:
    (folder, printed), page = played, reader.page
    files, other = folder / "reader", " ".join(f"word{number}" for number in range(60))
    reader.open(demo[0], "text")
    page.locator("#text").fill((files / "paragraph.txt").read_text() if is_in else other)
    page.get_by_role("checkbox", name=re.compile("Harbour Gazette articles(?!, test)")).check()
    page.locator(".steps .go").first.click()
    expect(page.locator(".letter")).to_contain_text("rights@lab-1.example")
    with page.expect_download() as download:
        page.locator(".letter .go").click()
    download.value.save_as(files / "question.txt")
    glasslog(list_commands(printed)[-1], folder)
    page.locator(".drop input").last.set_input_files(files / "answer.txt")
    verdict = page.locator("[data-outcome]")
    expect(verdict).to_have_attribute("data-outcome", "in" if is_in else "not-in")
    if is_in:
        expect(verdict).to_contain_text("gazette-base")
        expect(verdict.locator(".publishers")).to_contain_text("gazette-forecast")


@pytest.mark.journey
def test_from_a_dropped_file_to_a_proof(reader: Reader, demo: tuple[str, Path], tmp_path: Path) -> None:
    (address, model), page = demo, reader.page
    reader.open(address)
    assert reader.drag(model) == "checked"
    assert "These are the files of “digits@1”, as lab-1.example published them" in reader.told
    reader.follow("What was it trained on, and under which licences?")
    assert "lab-1.example's “handwritten digits, train” (1,297 records" in read_row(reader, "made-from")
    assert re.match(r"Result: accuracy 0\.\d+.* met the threshold", read_row(reader, "evaluation"))
    assert "institute-de.example replayed 2 of 8 segments" in read_row(reader, "training")
    assert "CC-BY-4.0" in reader.told

    page.get_by_role("button", name="Proofs", exact=True).click()
    with zipfile.ZipFile(reader.save("Download the proofs", tmp_path)) as archive:
        archive.extractall(tmp_path / "all")
    glasslog(page.locator("dialog[open] [aria-live] pre").inner_text(), tmp_path / "all")
    glasslog(page.locator("dialog[open] > pre").inner_text(), tmp_path / "all")
    page.keyboard.press("Escape")
    assert (tmp_path / "all" / "report.pdf").read_bytes().startswith(b"%PDF")

    assert reader.follow("Entry") == "checked"
    proof = reader.save("Download the proof", tmp_path)
    assert proof.read_bytes() == (tmp_path / "all" / proof.name).read_bytes()
    reader.save("Download the trust policy", tmp_path)
    assert "lab-1.example" in glasslog(page.locator("pre").first.inner_text(), tmp_path)

    reader.follow("Who runs it")
    assert "In a demo, one person may hold all the keys" in reader.told
    for command in page.locator("pre").all_inner_texts():
        glasslog(command, tmp_path)


def test_a_file_is_known_by_its_tensors_and_no_other(reader: Reader, demo: tuple[str, Path], tmp_path: Path) -> None:
    address, model = demo
    data = model.read_bytes()
    length = int.from_bytes(data[:8], "little")
    again, changed, other = tmp_path / "saved-again.bin", tmp_path / "changed.safetensors", tmp_path / "model.onnx"
    again.write_bytes((length + 8).to_bytes(8, "little") + data[8 : 8 + length] + b" " * 8 + data[8 + length :])
    changed.write_bytes(data[:-4] + bytes([data[-4] ^ 1]) + data[-3:])
    other.write_bytes(b"\x08\x09" * 500)
    reader.open(address)
    reader.drop(again)
    assert "All 4 tensors of its weights are identical, value for value." in reader.told
    reader.drop(changed)
    assert "No attestation about these exact weights was found." in reader.told
    assert "The whole log is searched on your device" in reader.told
    reader.drop(other)
    assert "No attestation with this digest was found." in reader.told
    assert "safetensors" in reader.told, "it says which formats it looks into"
