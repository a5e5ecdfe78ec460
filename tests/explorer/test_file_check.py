"""The page "Check my files" reaches the verdict of ``glasslog verify``, and shows each file's result.

Both are held to ``file_check_vectors.json``. A vector names a published folder and what happened to its download.
It expects the page's ``verdict``, the command's ``reasons``, and from both the ``files`` that are not the same.
``accepted`` marks files that the command accepts although some are absent, or although the page cannot.
``unseen`` marks files that the command refuses for what the page cannot see.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Browser, expect

from explorer.browser import Host, Reader, host, read
from explorer.published_folders import (
    CODE,
    FOLDERS,
    Published,
    assert_agrees,
    choose_folder,
    make_published,
    publish,
    read_table,
    read_verdict,
    read_word,
    run_verify,
    write_files,
    write_large,
)
from explorer.sites import tell, write_site
from explorer.test_pages import SIDEWAYS, find_barriers
from glasslog.predicates.base import Subject
from glasslog.predicates.import_record import ImportRecord
from glasslog_api.verify.model import verify
from glasslog_api.verify.result import VerificationError
from glasslog_artifacts.weights.model_digests import measure
from support.audit_ledger import LAB, OTHER_LAB, START
from support.claims_ledger import Step, Story
from support.relayed_story import ACME

pytestmark = pytest.mark.xdist_group("browser")
VECTORS: dict[str, Any] = json.loads(Path(__file__).with_name("file_check_vectors.json").read_text())
STATES = {"file-changed": "Changed", "file-added": "Extra", "file-missing": "Missing"}
TAMPERED = {"folder": "plain", "write": {"config.json": '{"auto_map": "modeling"}', "modeling.py": CODE.decode()}}
ALL_SAME = dict.fromkeys(FOLDERS["plain"], "Same")
# Records each worker's job, each value of a progress bar, and each attempt to read a file on the page's own thread.
WATCH = """
window.seen = {jobs: [], progress: [], reads: 0};
const [post, slice] = [Worker.prototype.postMessage, Blob.prototype.slice];
Worker.prototype.postMessage = function (data, ...rest) {
    seen.jobs.push(data?.job ?? "help"); post.call(this, data, ...rest);
};
Blob.prototype.slice = function (...range) { seen.reads++; return slice.apply(this, range) };
new MutationObserver((all) => all.forEach(({target}) => target.position > 0 && seen.progress.push(target.position)))
    .observe(document, {subtree: true, attributeFilter: ["value"]});
"""


@pytest.fixture(scope="module")
def published(tmp_path_factory: pytest.TempPathFactory) -> Published:
    return make_published(tmp_path_factory.mktemp("published"))


@pytest.fixture(scope="module")
def served(published: Published) -> Iterator[Host]:
    with host(published.site) as one:
        yield one


@pytest.fixture(scope="module")
def visitor(browser: Browser, served: Host) -> Iterator[Reader]:
    """One visit for many folders, which also shows that an answer keeps nothing of the one before."""
    with read(browser) as one:
        one.open(served.address, "file")
        yield one


@pytest.mark.parametrize("name", VECTORS)
def test_the_command_meets_the_vector(published: Published, tmp_path: Path, name: str) -> None:
    case = VECTORS[name]
    place = published.download(case, tmp_path) / case.get("choose", "")
    log = published.older_site if "log" in case else published.site
    try:
        verify(place, publisher=case.get("publisher", LAB), policy=published.policy, log=log)
        reasons = ()
    except VerificationError as error:
        reasons = error.reasons
    assert sorted({reason.code for reason in reasons}) == case["reasons"]
    if not case.get("accepted") and not case.get("unseen"):
        assert {reason.file: STATES[reason.code] for reason in reasons if reason.file} == case["files"]
        assert (case["verdict"] == "same") == (not reasons)


def check(reader: Reader, case: Any, folder: Path) -> None:
    state = reader.drop(*filter(Path.is_file, folder.iterdir())) if "choose" in case else choose_folder(reader, folder)
    assert (state, read_verdict(reader)) == ("checked", case["verdict"])
    assert {name: state for name, state in read_table(reader).items() if state != "Same"} == case["files"]
    if case["verdict"]:
        assert case.get("publisher", LAB) in reader.page.locator("[data-verdict] h2").inner_text()


@pytest.mark.parametrize("name", [name for name, case in VECTORS.items() if "log" not in case])
def test_the_page_meets_the_vector(visitor: Reader, published: Published, tmp_path: Path, name: str) -> None:
    case = VECTORS[name]
    folder = published.download(case, tmp_path)
    check(visitor, case, folder)
    if case.get("unseen") or (case.get("accepted") and case["verdict"] != "same"):
        assert read_word(visitor) == "UNDETERMINED"
        return
    options = ["--publisher", case.get("publisher", LAB), "--log", published.site]
    assert_agrees(visitor, run_verify(folder / case.get("choose", ""), *options, policy=published.policy))


def test_a_copy_that_is_older_than_the_proof_confirms_nothing(reader: Reader, published: Published, tmp_path: Path):
    (case,) = (case for case in VECTORS.values() if "log" in case)
    with host(published.older_site) as older:
        reader.open(older.address, "file")
        check(reader, case, published.download(case, tmp_path))
    assert "older than the proof file" in reader.told


def test_a_proof_from_a_fork_gets_no_verdict(reader: Reader, served: Host, published: Published, tmp_path: Path):
    reader.open(served.address, "file")
    assert choose_folder(reader, published.download({"folder": "plain", "proof": "forked"}, tmp_path)) == "contradicts"
    assert read_verdict(reader) is None


def test_untouched_weights_of_a_partial_folder_are_not_called_altered(
    visitor: Reader, published: Published, tmp_path: Path
) -> None:
    choose_folder(visitor, published.download({"folder": "main", "remove": ["b.safetensors"]}, tmp_path))
    assert read_table(visitor) == {"a.safetensors": "Same", "b.safetensors": "Missing"}
    assert "glasslog verify --partial" in visitor.told
    assert "not the logged ones" not in visitor.told
    assert "Download the model again" not in visitor.told


def test_defect_replaced_config_and_added_code(visitor: Reader, published: Published, tmp_path: Path) -> None:
    choose_folder(visitor, published.download({**TAMPERED, "remove": ["__init__.py"]}, tmp_path))
    differences = {"config.json": "Changed", "modeling.py": "Extra", "__init__.py": "Missing"}
    assert list(read_table(visitor).items())[:3] == list(differences.items())
    assert read_table(visitor) == ALL_SAME | differences
    expect(visitor.page.locator("[data-verdict].flagged h2")).to_contain_text("These files differ from “plain@2”")
    assert "All 2 tensors of its weights are identical" in visitor.told
    assert "A file of this type can run code." in visitor.told


@pytest.mark.parametrize("place", ["", "record"], ids=["home", "a page without a zone"])
def test_defect_dragged_folder(reader: Reader, served: Host, published: Published, tmp_path: Path, place: str) -> None:
    """A browser lists a folder 100 entries at a time."""
    added = {f"notes/{at:03}.txt": "x" for at in range(120)}
    reader.open(served.address, place)
    assert reader.drag(published.download({"folder": "plain", "write": added | {".git/a": "x"}}, tmp_path)) == "checked"
    assert read_table(reader) == ALL_SAME | dict.fromkeys(added, "Extra")


def test_defect_picture(visitor: Reader, published: Published, tmp_path: Path) -> None:
    picture = tmp_path / "portrait"
    visitor.page.screenshot(path=picture, type="png")
    visitor.drop(picture)
    assert visitor.told.count("This tool does not detect AI-made media") == 1
    assert "safetensors" not in visitor.told
    choose_folder(
        visitor, write_files(published.download({"folder": "plain"}, tmp_path), {"a.png": picture.read_bytes()})
    )
    assert "AI-made" not in visitor.told


def test_defect_353_mb_file(reader: Reader, tmp_path: Path) -> None:
    """It is hashed by workers, with progress, and without SHA-256. ``system.speed.file_check`` measures the time."""
    story, folder = Story(), write_large(tmp_path / "large", 353)
    story.steps.clear()
    publish(story, "large", folder)
    reader.page.add_init_script(WATCH)
    with host(write_site(tell(story).world, tmp_path / "site")) as site:
        reader.open(site.address)
        reader.drop(folder / "model.safetensors")
    (folder / "model.safetensors").unlink()
    seen = reader.page.evaluate("seen")
    assert (read_verdict(reader), set(seen["jobs"]), seen["reads"]) == (
        "same",
        {"recogniseFiles", "help", "computeDigests"},
        0,
    )
    assert any(0 < share < 1 for share in seen["progress"])


def test_a_large_file_is_still_found_by_sha256(reader: Reader, tmp_path: Path) -> None:
    """An imported model signature has no other digest. Until SHA-256 is computed, the page does not say "not found"."""
    story, known, unknown = Story(), write_large(tmp_path / "known", 35), write_large(tmp_path / "unknown", 36)
    (file,) = measure(known).files
    record = ImportRecord(format="oms", verdict="signed")
    story.steps = {
        "import": Step(LAB, lambda _: record.statement(Subject(file.name, {"sha256": file.digest["sha256"]})))
    }
    with host(write_site(tell(story).world, tmp_path / "site")) as site:
        reader.open(site.address, "file")
        choose_folder(reader, known)
        expect(reader.page.locator("[data-verdict]")).to_have_attribute("data-verdict", "unreleased")
        assert read_table(reader) == {"model.safetensors": "Same"}
        choose_folder(reader, unknown)
        expect(reader.page.locator(".file-answer")).to_contain_text("No attestation about these exact weights")


def test_a_refusal_comes_first_and_its_reason_next(visitor: Reader, published: Published) -> None:
    choose_folder(visitor, published.folders / "withdrawn")
    verdict, reason = visitor.page.locator(".file-answer > .notice").all_inner_texts()
    assert (verdict.startswith("REFUSED: "), "safety" in reason) == (True, True)
    assert visitor.page.locator(".notice.checked").count() == 0


def test_without_a_list_the_page_says_what_it_did_not_check(visitor: Reader, published: Published) -> None:
    choose_folder(visitor, published.folders / "unlisted")
    assert "Only the weights were compared" in visitor.told
    assert "configuration and code were not checked" in visitor.told
    choose_folder(visitor, published.folders / "pytorch")
    assert "could not recompute the content root" in visitor.told


def test_a_proof_cannot_hide_the_first_author(reader: Reader, served: Host, published: Published, tmp_path: Path):
    """Lab 2 attested lab 1's weights beside code of its own, and ships a genuine proof of that."""
    reader.open(served.address, "file")
    choose_folder(reader, published.download({"folder": "squatted", "proof": "squatted"}, tmp_path))
    assert f"{LAB} logged these weights first" in reader.told
    assert reader.page.locator(".notice.checked").count() == 0
    reader.follow("Compare my files with it")
    assert (read_verdict(reader), read_table(reader)["modeling.py"]) == ("differs", "Extra")
    choose_folder(reader, published.folders / "shards")
    assert read_verdict(reader) == "same", "new files are not compared with the claim that was offered for the old ones"


def test_a_proof_cannot_hide_the_first_publisher(visitor: Reader, published: Published, tmp_path: Path) -> None:
    choose_folder(visitor, published.download({"folder": "rival", "proof": "rival"}, tmp_path))
    assert f"{ACME} logged these weights first" in visitor.told
    assert visitor.page.locator(".notice.checked").count() == 0


def test_intact_files_are_refused_if_a_source_is_withdrawn(visitor: Reader, published: Published) -> None:
    choose_folder(visitor, published.folders / "derived")
    assert (read_verdict(visitor), "safety" in visitor.told) == ("refused", True)
    assert visitor.page.locator(".notice.checked").count() == 0


@pytest.mark.parametrize(("days", "caution"), [(800, "too long ago"), (-800, "in the future")], ids=["old", "ahead"])
def test_an_old_copy_confirms_no_files_and_still_shows_a_withdrawal(
    reader: Reader, served: Host, published: Published, days: int, caution: str
) -> None:
    reader.has_own_clock = True
    reader.page.clock.set_fixed_time(START / 1_000 + days * 86_400)
    reader.open(served.address, "file")
    assert caution in reader.status.inner_text()
    choose_folder(reader, published.folders / "plain")
    assert (read_verdict(reader), caution in reader.told) == ("unsure", True)
    choose_folder(reader, published.folders / "withdrawn")
    assert read_verdict(reader) == "withdrawn"


def test_an_address_chooses_the_author(reader: Reader, served: Host, published: Published) -> None:
    root = (measure(published.folders / "plain").content_root or b"").hex()
    reader.open(served.address, f"file/{root}/{OTHER_LAB}")
    choose_folder(reader, published.folders / "plain")
    assert (read_verdict(reader), read_table(reader)["modeling.py"]) == ("differs", "Missing")
    reader.go(f"file/{root}/nobody.example")
    assert read_verdict(reader) is None, "the files were chosen for another claim"
    choose_folder(reader, published.folders / "plain")
    assert "The model in this page's address was not found" in reader.told


def test_from_a_disk_the_workers_hash_too(reader: Reader, published: Published, tmp_path: Path) -> None:
    reader.open((published.site / "index.html").as_uri(), "record")
    assert reader.drop(published.site) == "checked"
    reader.go("file")
    choose_folder(reader, write_files(published.download({"folder": "sha256"}, tmp_path), {"large": bytes(40 << 20)}))
    assert read_table(reader) == ALL_SAME | {"large": "Extra"}


def test_each_answer_is_accessible_on_a_phone(browser: Browser, served: Host, published: Published, tmp_path: Path):
    with read(browser, viewport={"width": 320, "height": 640}, bypass_csp=True) as reader:
        reader.open(served.address, "file")
        for folder in (None, published.download(TAMPERED, tmp_path), published.folders / "unknown"):
            if folder is not None:
                choose_folder(reader, folder)
            assert (find_barriers(reader), reader.page.evaluate(SIDEWAYS)) == ([], 0)
