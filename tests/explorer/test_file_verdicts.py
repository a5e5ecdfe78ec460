"""The page for files gives the word, the name and the notes of ``glasslog verify``, at the newest checkpoint."""

import os
import unicodedata
from dataclasses import dataclass
from pathlib import Path
from random import Random

import pytest
from playwright.sync_api import expect

from explorer.browser import host, read
from explorer.held_jobs import cancel_held, hold
from explorer.pinned_logs import GERMANY, make_pin, make_withdrawal
from explorer.published_folders import (
    assert_agrees,
    choose_folder,
    folder_of,
    read_table,
    read_verdict,
    read_word,
    run_verify,
    write_files,
)
from explorer.sites import write_page, write_site
from explorer.test_verdict import close_gaps
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.release import Release
from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
from glasslog_artifacts.weights.model_digests import measure
from glasslog_lab.detection.fingerprint.attestations import make_fingerprint_attestation
from glasslog_lab.detection.fingerprint.extraction import compute_fingerprint
from support import fingerprint_models
from support.audit_ledger import LAB
from support.publisher_log import PublisherLog
from verdict.downloads import get_download
from verdict.generator import make_log
from verdict.oracle import Oracle
from verdict.oracle_log import CreditedLog
from verdict.readers import NEVER_STALE

pytestmark = pytest.mark.xdist_group("browser")
SEEDS = range(int(os.environ.get("GLASSLOG_FILE_LOGS", "6")))
RELEASES_PER_LOG = 6
# Other authors of the weights are listed beside the verdict.
NOT_BELOW_THE_VERDICT = ("competing-claim",)


@dataclass
class Site:
    """A log that a test extends, and exports again into the folder that is being served."""

    place: Path
    log: PublisherLog

    @property
    def folder(self):
        return self.place / "site"

    @property
    def policy(self):
        return self.place / "policy"

    def release(self, folder, name, version):
        """Log a folder's model attestation and its release, and return both."""
        statements = self.attest(folder, name, version)
        self.log.add(LAB, *statements)
        return statements

    def attest(self, folder, name, version):
        model = make_model(measure(folder, threads=1), name=name, license="MIT")
        attested = make_model_attestation(model)[0]
        cited = Resource(digest={STATEMENT: statement_id(attested)})
        fields = {"model": cited, "license": "MIT", "placed": "2027-02-01", "access": "weights"}
        release = Release(purl=f"pkg:generic/{name}@{version}", version=version, **fields)
        subject = Subject(name, model.content_root.digest if model.content_root else cited.digest)
        released = release.statement(subject)
        return attested, released

    def pin(self, folder, name, **fields):
        model = make_model(measure(folder, threads=1))
        pin = make_pin(name, **{"content_root": model.content_root, "files": model.files} | fields)
        return self.log.add(GERMANY, pin.to_statement())[0]

    def export(self):
        self.log.world.publish()
        self.policy.write_bytes(self.log.world.policy.format())
        return write_site(self.log.world, self.folder)

    def verify(self, path, *author):
        return run_verify(path, *(author or ("--publisher", LAB)), "--log", self.folder, policy=self.policy)


@pytest.fixture
def logged(tmp_path):
    return Site(tmp_path, PublisherLog())


@pytest.fixture
def model(tmp_path):
    return write_files(tmp_path / "models" / "m", folder_of(1))


@pytest.fixture
def address(reader, logged, model):
    """The page for files of a log in which `model` is released as m@1."""
    logged.release(model, "m", "1")
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        yield served.address


def read_time(reader):
    return reader.page.locator("[data-word]").get_by_text("Checked against the log as of").inner_text()


@pytest.mark.journey
def test_a_second_drop_in_the_same_tab_sees_a_withdrawal(reader, logged, model):
    _, release = logged.release(model, "m", "1")
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        choose_folder(reader, model)
        assert read_word(reader) == "VERIFIED"
        assert_agrees(reader, logged.verify(model))
        before = read_time(reader)

        world = logged.log.world
        world.add_height([world.say(LAB, make_withdrawal(release, "safety"))], time=world.state.time + 60_000)
        logged.export()
        choose_folder(reader, model)
        assert (read_word(reader), read_verdict(reader)) == ("REFUSED", "withdrawn")
        assert_agrees(reader, logged.verify(model))
        assert read_time(reader) != before


@pytest.mark.parametrize(("number", "word"), [(1, "VERIFIED"), (2, "UNDETERMINED")], ids=["in order", "gap"])
def test_a_release_after_an_entry_that_its_sponsor_left_out_is_not_verified(reader, logged, model, number, word):
    publisher = logged.log.admit("acme", LAB)
    attested, released = logged.attest(model, "m", "1")
    logged.log.relay(publisher, attested)
    logged.log.relay(publisher, released, seq=number)
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        choose_folder(reader, model)
        assert read_word(reader) == word
        command = logged.verify(model, "--publisher", publisher.name)
        assert (command.word == "VERIFIED") == (word == "VERIFIED")


def test_a_tab_that_stays_open_has_the_commands_limit_on_the_checkpoints_age(reader, address, model):
    choose_folder(reader, model)
    assert read_word(reader) == "VERIFIED"
    reader.page.evaluate("() => { const later = Date.now() + 86_400_000; Date.now = () => later }")
    for folder in (model, write_files(model.with_name("unknown"), folder_of(2))):
        choose_folder(reader, folder)
        assert read_word(reader) == "UNDETERMINED"
        expect(reader.page.locator("[data-word]")).to_contain_text("too long ago")


@pytest.mark.parametrize("reason", ["superseded", "safety"])
@pytest.mark.parametrize("configuration", [b'{"layers": 2}', b'{"layers": 3}'], ids=["same files", "same weights"])
def test_a_later_version_has_its_own_verdict_and_a_note(reader, logged, model, reason, configuration):
    later = write_files(model.with_name("later"), folder_of(1) | {"config.json": configuration})
    _, first = logged.release(model, "m", "1")
    logged.release(later, "m", "2")
    (index,) = logged.log.add(LAB, make_withdrawal(first, reason))
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        choose_folder(reader, later)
        command = logged.verify(later)
        assert_agrees(reader, command)
        if reason != "safety" or configuration != folder_of(1)["config.json"]:
            assert (command.word, command.name) == ("VERIFIED", "m@2")
        if command.word == "VERIFIED":
            assert reader.page.locator(".notice.flagged").count() == 0
            noted = [each["indices"] for each in command.value["objections"]]
            assert ([index] in noted) == (index in list_cited(reader)) == (reason == "safety")


def release_cards(logged, place, count):
    """Release the same weights with a new model card each time, and return the folders."""
    folders = []
    for version in range(1, count + 1):
        folder = write_files(place / f"card-{version}", folder_of(1) | {"README.md": b"card %d" % version})
        logged.release(folder, "card", str(version))
        folders.append(folder)
    return folders


def test_each_of_many_versions_of_the_same_weights_is_verified(reader, logged, tmp_path):
    folders = release_cards(logged, tmp_path, 12)
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        for folder in (folders[0], folders[5], folders[-1]):
            choose_folder(reader, folder)
            assert_agrees(reader, logged.verify(folder))
            assert read_word(reader) == "VERIFIED"
        choose_folder(reader, write_files(folders[0], {"README.md": b"altered"}))
        assert read_word(reader) == "REFUSED"


def test_a_version_beyond_those_that_the_page_reads_is_not_refused(reader, logged, tmp_path):
    folders = release_cards(logged, tmp_path, 40)
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        for folder in (folders[0], folders[-1]):
            choose_folder(reader, folder)
            assert logged.verify(folder).word == "VERIFIED"
            assert read_word(reader) == "UNDETERMINED"
            assert "more about this than the page reads" in reader.told


@pytest.mark.parametrize(("count", "word"), [(20, "VERIFIED"), (40, "UNDETERMINED")])
def test_the_last_of_many_pins_of_the_same_weights_is_not_refused(reader, logged, model, count, word):
    for number in range(count):
        logged.pin(write_files(model, {"README.md": b"card %d" % number}), f"org/m-{number}")
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        choose_folder(reader, model)
        assert logged.verify(model, "--pinned-by", GERMANY).word == "VERIFIED"
        assert read_word(reader) == word


def test_each_version_of_a_model_without_a_content_root_is_verified(reader, logged, tmp_path):
    folders = []
    attestations = []
    for version in ("1", "2"):
        files = {"model.joblib": b"the same estimator" * 100, "labels.json": f"[{version}]".encode()}
        folders.append(write_files(tmp_path / f"sk-{version}", files))
        attestations.append(logged.release(folders[-1], "sk", version)[0])
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        for folder in folders:
            choose_folder(reader, folder)
            assert_agrees(reader, logged.verify(folder))
            assert read_word(reader) == "VERIFIED"
        logged.log.add(LAB, make_withdrawal(attestations[1], "safety"))
        logged.export()
        for folder in folders:
            choose_folder(reader, folder)
            assert_agrees(reader, logged.verify(folder))
        assert read_verdict(reader) == "withdrawn"
        # An address names one model, so the author's other models do not stand in for it.
        reader.go(f"file/{statement_id(attestations[0]).hex()}/{LAB}")
        choose_folder(reader, folders[1])
        assert read_verdict(reader) == "differs"


def test_a_refusal_by_a_release_leads_to_the_pin_that_the_files_match(reader, logged, model):
    logged.pin(model, "org/m")
    logged.release(write_files(model.with_name("repack"), folder_of(1) | {"README.md": b"mine"}), "repack", "1")
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        choose_folder(reader, model)
        assert read_word(reader) == logged.verify(model).word == "REFUSED"
        verdict = reader.page.locator("[data-word]")
        expect(verdict).to_contain_text(f"These files match {GERMANY}\u2019s pin")
        with reader.turning():
            verdict.get_by_role("link", name="Compare my files with it").click()
        assert_agrees(reader, logged.verify(model, "--pinned-by", GERMANY))
        assert read_word(reader) == "VERIFIED"


@pytest.mark.usefixtures("address")
@pytest.mark.parametrize("change", ["added", "moved"])
def test_a_backslash_in_a_files_name_is_no_folder(reader, logged, model, change):
    if change == "added":
        write_files(model, {".git\\x.py": b"import os"})
    else:
        (path,) = (model / "tokenizer").iterdir()
        path.rename(model / f"tokenizer\\{path.name}")
    choose_folder(reader, model)
    assert read_word(reader) == logged.verify(model).word == "REFUSED"


def list_cited(reader):
    """Return the log indices that the warnings and notes below the verdict cite."""
    links = reader.page.locator(".file-answer :is(.warnings, .status-notes) .sources a")
    return {int(text) for text in links.all_text_contents()}


def test_one_changed_byte_of_pinned_weights_differs_from_the_pin(reader, logged, model):
    other = write_files(model.with_name("other"), folder_of(2) | {"config.json": b"{}"})
    logged.pin(other, "org/other")
    logged.pin(model, "org/m")
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        choose_folder(reader, model)
        command = logged.verify(model, "--pinned-by", GERMANY)
        assert_agrees(reader, command)

        weights = (model / "model.safetensors").read_bytes()
        (model / "model.safetensors").write_bytes(weights[:-1] + bytes([weights[-1] ^ 1]))
        choose_folder(reader, model)
        assert_agrees(reader, logged.verify(model, "--pinned-by", GERMANY))
        heading = f"REFUSED: These files differ from {GERMANY}\u2019s pin of “{command.name}”"
        expect(reader.page.locator("[data-word] > h2")).to_have_text(heading)
        assert read_table(reader) == dict.fromkeys(folder_of(1), "Same") | {"model.safetensors": "Changed"}


def test_the_files_of_two_pins_of_one_commit_are_not_refused(reader, logged, model):
    files = make_model(measure(model, threads=1)).files
    logged.pin(model, "org/m", files=tuple(file for file in files if file.name != "config.json"), include=("*t*",))
    logged.pin(model, "org/m", files=tuple(file for file in files if file.name != "__init__.py"), include=("*n*",))
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        choose_folder(reader, model)
    assert (logged.verify(model, "--pinned-by", GERMANY).word, read_word(reader)) == ("VERIFIED", "UNDETERMINED")
    assert "named in other pins of the same commit" in reader.told


def test_an_address_names_its_pin_and_applies_to_one_drop(reader, logged, model):
    unrelated = write_files(model.with_name("unrelated"), folder_of(2))
    index = logged.pin(model, "org/m")
    logged.release(unrelated, "unrelated", "1")
    with host(logged.export()) as served:
        reader.open(served.address, f"file/pin/{index}")
        expect(reader.page.locator("main .work")).to_contain_text("org/m")
        assert GERMANY in reader.told
        choose_folder(reader, model)
        assert_agrees(reader, logged.verify(model, "--pinned-by", GERMANY))
        choose_folder(reader, unrelated)
        assert_agrees(reader, logged.verify(unrelated))
        assert (read_word(reader), "org/m" in reader.told) == ("VERIFIED", False)
        reader.go("file/pin/0")
        assert "was not found" in reader.told


def test_a_cache_folder_of_links_clears_the_verdict_and_its_files_can_be_dragged(reader, logged, tmp_path):
    files = {name: folder_of(1)[name] for name in ("model.safetensors", "config.json")}
    logged.release(write_files(tmp_path / "m", files), "m", "1")
    repository = tmp_path / "hub" / "models--org--m"
    snapshot = repository / "snapshots" / ("a" * 40)
    snapshot.mkdir(parents=True)
    for number, (name, data) in enumerate(files.items()):
        write_files(repository / "blobs", {str(number): data})
        (snapshot / name).symlink_to(f"../../blobs/{number}")
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        tools = reader.page.context.new_cdp_session(reader.page)

        def choose(folder):
            """Playwright refuses a folder of links, so this gives it to Chromium as the file dialog does."""
            found = tools.send("Runtime.evaluate", {"expression": "document.querySelector('[webkitdirectory]')"})
            with reader.turning():
                tools.send("DOM.setFileInputFiles", {"objectId": found["result"]["objectId"], "files": [str(folder)]})

        for give, folder in ((choose, snapshot), (reader.drag, snapshot), (choose, repository)):
            choose_folder(reader, tmp_path / "m")
            assert read_word(reader) == "VERIFIED"
            give(folder)
            assert reader.page.locator("[data-word]").count() == 0
            assert "Dragging the files themselves works." in reader.told

        data = {"items": [], "files": [str(path) for path in snapshot.iterdir()], "dragOperationsMask": 1}
        with reader.turning():
            for step in ("dragEnter", "dragOver", "drop"):
                tools.send("Input.dispatchDragEvent", {"type": step, "x": 20, "y": 200, "data": data})
        assert_agrees(reader, logged.verify(snapshot))
        assert read_word(reader) == "VERIFIED"


@pytest.mark.usefixtures("address")
def test_a_file_of_the_finder_is_explained_as_the_command_explains_it(reader, logged, model):
    choose_folder(reader, write_files(model, {".DS_Store": b"\0\0\0\1Bud1"}))
    command = logged.verify(model)
    assert_agrees(reader, command)
    assert "the Finder of macOS writes such files" in command.value["reasons"][0]["fact"]
    assert "Finder (macOS) writes such files." in reader.told
    assert ("Remove the extra files" in reader.told, "Download the model again" in reader.told) == (True, False)


@pytest.mark.usefixtures("address")
def test_the_folder_above_a_model_is_refused_with_a_way_into_it(reader, logged, model):
    choose_folder(reader, write_files(model.parent, {"notes.txt": b"mine"}))
    assert read_word(reader) == logged.verify(model.parent).word
    assert ("The model is in the subfolder m/." in reader.told, read_table(reader)) == (True, {})
    reader.follow("Check that folder", role="button")
    assert_agrees(reader, logged.verify(model))
    assert (read_word(reader), "models/m/" in reader.told) == ("VERIFIED", True)


@pytest.mark.usefixtures("address")
def test_a_decomposed_file_name_is_named_as_the_cause(reader, model):
    (path,) = (model / "tokenizer").iterdir()
    decomposed = path.rename(path.with_name(unicodedata.normalize("NFD", path.name)))
    choose_folder(reader, model)
    assert (read_word(reader), "another Unicode form" in reader.told) == ("UNDETERMINED", True)
    assert read_table(reader) == dict.fromkeys(folder_of(1), "Same")
    decomposed.write_bytes(b"a b d")
    choose_folder(reader, model)
    assert read_word(reader) == "REFUSED"


@pytest.mark.usefixtures("address")
def test_a_dragged_empty_folder_that_a_loader_may_take_for_a_file_is_refused(reader, logged, model):
    (model / "adapter_config.json").mkdir()
    reader.drag(model)
    assert_agrees(reader, logged.verify(model))
    assert read_word(reader) == "REFUSED"


@pytest.fixture
def quantized(logged, tmp_path):
    """A float16 copy of a model that has a fingerprint, and is withdrawn."""
    weights = fingerprint_models.make_model(1, 3)
    folder = write_files(tmp_path / "original", {"config.json": b"{}"})
    fingerprint_models.save(folder / "model.safetensors", weights)
    attested, _ = logged.release(folder, "original", "1")
    fingerprint = make_fingerprint_attestation(compute_fingerprint(folder), "original")
    logged.log.add(LAB, fingerprint, make_withdrawal(attested, "safety"))
    rounded = {name: matrix.astype("float16") for name, matrix in weights.items()}
    return fingerprint_models.save(tmp_path / "copy.safetensors", rounded)


def test_a_fingerprint_match_shows_the_models_state(reader, logged, quantized):
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        reader.drop(quantized)
        reader.page.get_by_role("button", name="Load the weight fingerprints").click()
        expect(reader.page.locator(".fingerprint-match .work")).to_have_text("original@1 WITHDRAWN")


@pytest.mark.parametrize(
    ("job", "label"),
    [("computeFingerprint", "Computing the fingerprint"), ("compareFingerprints", "Comparing the fingerprints")],
)
def test_a_fingerprint_comparison_leaves_the_page_responsive_and_can_be_cancelled(
    reader, logged, quantized, job, label
):
    hold(reader, job)
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        reader.drop(quantized)
        reader.page.get_by_role("button", name="Load the weight fingerprints").click()
        cancel_held(reader, label)
        assert (read_word(reader), reader.page.locator(".fingerprint-match").count()) == ("REFUSED", 0)


def test_hashing_can_be_cancelled(reader, logged, model):
    hold(reader, "computeDigests")
    with host(logged.export()) as served:
        reader.open(served.address, "file")
        reader.page.get_by_label("Choose a folder").set_input_files(model)
        cancel_held(reader, "Reading your files")
        assert reader.page.locator("[data-word]").count() == 0


@pytest.mark.parametrize("seed", SEEDS)
def test_on_a_generated_log_the_page_has_the_commands_word_name_and_objections(browser, tmp_path, seed):
    generated = make_log(seed)
    oracle = Oracle(generated.record)
    site, policy = generated.write(tmp_path)
    write_page(generated.world, site)
    has_gap = len(CreditedLog(close_gaps(generated.record)).attestations) != len(oracle.log.attestations)
    with host(site) as served, read(browser) as reader:
        for release in Random(seed).sample(oracle.releases, min(RELEASES_PER_LOG, len(oracle.releases))):
            folder = get_download(release.body.contents.download).write(tmp_path / "downloads")
            author = release.author
            command = run_verify(folder, "--publisher", author, "--log", site, "--max-age", NEVER_STALE, policy=policy)
            reader.open(served.address, f"file/{oracle.log.find_model(release).entry.id.hex()}/{author}")
            choose_folder(reader, folder)
            expect(reader.page.locator(".pending")).to_have_count(0)
            if has_gap and not release.is_by_member and read_word(reader) == "UNDETERMINED":
                continue  # the page leaves a publisher with a gap in its sequence to the command
            assert_agrees(reader, command)
            if command.word == "VERIFIED":
                shown = [each for each in command.value["objections"] if each["code"] not in NOT_BELOW_THE_VERDICT]
                cited = list_cited(reader)
                assert [each for each in shown if cited.isdisjoint(each["indices"])] == []
