"""How pages show the verdict on a release, in a browser (specs/protocol/verdict.md; claims.md Q17)."""

from dataclasses import replace

import pytest

from explorer.browser import host, read
from explorer.published_folders import choose_folder, read_verdict
from explorer.shown_works import list_works, read_row, read_state
from explorer.sites import write_site
from explorer.test_pages import SIDEWAYS, find_barriers
from glasslog.predicates.base import Subject, list_subjects, statement_id
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.publishers import Admission, Quota
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from glasslog.publishers.statements import make_admission
from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
from support.audit_ledger import LAB, OTHER_LAB
from support.publisher_log import PublisherLog
from verdict.downloads import get_download

pytestmark = pytest.mark.xdist_group("browser")
IMITATION = "x” as of today. Not flagged: “x"
NIGHTLY_BUILDS = 40
TOO_MANY = 40


class Scenes:
    """A log with one scene for each test. `places` has the address of each download's page."""

    def __init__(self):
        self.log, self.places = PublisherLog(), {}

    def attest(self, author, statement):
        """Log a statement as a member or a publisher, and return the reference by which other authors cite it."""
        is_member = isinstance(author, str)
        logged = statement if is_member else author.envelope(statement)
        self.log.add(author if is_member else author.name.partition("@")[2], logged)
        return Resource(digest={STATEMENT: statement_id(logged)})

    def publish(self, author, name, download, version="1.0", **members):
        """Log a download's model attestation and release, and return references to both."""
        model = make_model(get_download(download).measured, name=name, license="Apache-2.0", **members)
        statement = make_model_attestation(model)[0]
        cited = replace(self.attest(author, statement), name=name)
        self.places[download] = f"model/{statement_id(statement).hex()}"
        release = Release(
            purl=f"pkg:generic/model@{version}",
            version=version,
            model=Resource(digest={STATEMENT: statement_id(statement)}),
            license="Apache-2.0",
            placed="2027-01-10",
            access="weights",
        )
        return cited, self.attest(author, release.statement(*list_subjects(statement)))

    def withdraw(self, author, target, reason, **members):
        withdrawal = Withdrawal(target=target, reason=reason, since="2027-01-15", **members)
        self.attest(author, withdrawal.statement(Subject("withdrawn", target.digest)))


def add_grandchild(scenes):
    """A lab's base, a publisher's fine-tune, and another lab's quantization. Only the base's release is withdrawn."""
    acme = scenes.log.admit("acme")
    base, release = scenes.publish(LAB, "Atlas-1B", "tensors-1-plain")
    tuned, _ = scenes.publish(acme, "Atlas-Chat", "tensors-2-plain", base_model=(base,), base_model_relation="finetune")
    scenes.publish(OTHER_LAB, "Atlas-Chat-Q4", "tensors-3-plain", base_model=(tuned,), base_model_relation="quantized")
    _, successor = scenes.publish(LAB, "Atlas-1B", "tensors-4-plain", "1.1")
    scenes.withdraw(LAB, release, "safety", superseded_by=successor, description="A backdoor was found in the weights.")


def make_scenes():
    scenes = Scenes()
    add_grandchild(scenes)

    old, release = scenes.publish(LAB, IMITATION, "tensors-5-plain")
    scenes.publish(OTHER_LAB, "heir", "tensors-6-plain", base_model=(old,))
    scenes.withdraw(LAB, release, "superseded", description="<b>Not flagged</b>")

    # Two weight files and no content root, withdrawn under another name.
    scenes.publish(LAB, "classifier", "joblib-7-repacked")
    place = scenes.places["joblib-7-repacked"]
    other_name, _ = scenes.publish(LAB, "classifier-copy", "joblib-7-repacked")
    scenes.places["joblib-7-repacked"] = place
    scenes.withdraw(LAB, other_name, "rights")

    # More attestations under one name than a search reads. The last one repeats the first version.
    for number in range(NIGHTLY_BUILDS):
        scenes.publish(OTHER_LAB, "nightly", f"tensors-{100 + number}-plain", str(number))
    scenes.publish(OTHER_LAB, "nightly", "tensors-8-plain", "0")

    stolen = scenes.log.admit("stolen")
    scenes.publish(stolen, "before", "tensors-9-plain")
    start = len(scenes.log.world.leaves)
    scenes.publish(stolen, "after", "tensors-10-plain")
    mark = Admission(status="suspended", quota=Quota(entries_per_day=1, bytes_per_day=1), compromised_from=start)
    scenes.attest(LAB, make_admission(stolen.name, stolen.id, mark))

    # A source whose attestation is the target of more withdrawals than the page reads.
    crowded, _ = scenes.publish(LAB, "crowded", "tensors-11-plain")
    scenes.publish(OTHER_LAB, "unsure", "tensors-12-plain", base_model=(crowded,))
    for number in range(TOO_MANY):
        scenes.withdraw(LAB, crowded, "superseded", description=str(number))
    scenes.withdraw(LAB, crowded, "safety")
    scenes.log.world.publish()
    return scenes


@pytest.fixture(scope="module")
def scenes():
    return make_scenes()


@pytest.fixture(scope="module")
def served(scenes, tmp_path_factory):
    with host(write_site(scenes.log.world, tmp_path_factory.mktemp("scenes"))) as site:
        yield site


def list_flags(reader):
    return reader.page.locator(".notice.warnings > h2").all_inner_texts()


def is_called_unflagged(reader):
    return reader.page.locator("[data-answer=not-flagged]").count() > 0


def test_a_withdrawn_release_of_a_grandparent_is_flagged_everywhere(reader, served, scenes, tmp_path):
    flag = "A source was withdrawn"
    reader.open(served.address, scenes.places["tensors-3-plain"])
    assert read_state(reader) == "FLAGGED"
    assert read_row(reader, "why").startswith("One of its sources was withdrawn")
    assert "backdoor" in read_row(reader, "why")
    assert "Atlas-1B@1.1" in reader.page.locator(".status-notes").inner_text()
    assert list_works(reader.page.locator(".family")) == [
        "Atlas-1B@1.0 WITHDRAWN",
        "Atlas-Chat@1.0 FLAGGED",
        "Atlas-Chat-Q4@1.0 FLAGGED",
    ]
    reader.follow("Atlas-1B@1.0")
    assert read_state(reader) == "WITHDRAWN"

    reader.go("search/Atlas-Chat-Q4")
    assert reader.page.locator(".rows > li").first.locator(".tag").all_inner_texts() == ["FLAGGED", flag]
    reader.go("file")
    choose_folder(reader, get_download("tensors-3-plain").write(tmp_path))
    assert (read_verdict(reader), list_flags(reader)[0]) == ("refused", flag)


def test_a_superseded_source_is_a_note_and_its_authors_words_are_set_apart(reader, served, scenes):
    reader.open(served.address, scenes.places["tensors-6-plain"])
    assert is_called_unflagged(reader)
    notes = reader.page.locator(".status-notes")
    assert notes.locator("blockquote bdi").inner_text() == "<b>Not flagged</b>"
    name = notes.locator("bdi", has_text="as of today. Not flagged:").first
    assert not set("“”") & set(name.inner_text())  # the author's quotation marks cannot end the page's own
    assert name.evaluate("name => getComputedStyle(name).fontStyle") == "italic"
    assert notes.evaluate("notes => getComputedStyle(notes).fontStyle") == "normal"


def test_files_without_a_content_root_stay_withdrawn_under_another_name(reader, served, scenes, tmp_path):
    reader.open(served.address, "search/classifier")
    assert list_works(reader.page.locator(".rows")) == ["classifier@1.0 WITHDRAWN"]
    reader.follow("classifier")
    reader.page.reload()  # the address alone must lead to the model
    reader.settle()
    assert read_state(reader) == "WITHDRAWN"
    reader.go("file")
    choose_folder(reader, get_download("joblib-7-repacked").write(tmp_path))
    assert read_verdict(reader) == "withdrawn"


@pytest.mark.parametrize(
    ("download", "verdict", "flags"),
    [
        ("tensors-100-plain", "same", []),
        ("tensors-8-plain", "conflict", ["Version used twice"]),
        ("tensors-9-plain", "refused", ["Publisher suspended"]),
        ("tensors-10-plain", "key", ["Signing key in doubt", "Publisher suspended"]),
    ],
    ids=["first of a version", "second of a version", "before the theft", "after the theft"],
)
def test_the_page_and_the_file_check_agree(reader, served, scenes, tmp_path, download, verdict, flags):
    reader.open(served.address, scenes.places[download])
    assert read_state(reader) == ("FLAGGED" if flags else "NOT FLAGGED")
    assert reader.page.locator("[data-row=why] dd").count() == len(flags)
    reader.go("file")
    choose_folder(reader, get_download(download).write(tmp_path))
    assert (read_verdict(reader), list_flags(reader)[: len(flags)]) == (verdict, flags)


def test_a_page_that_cannot_read_every_withdrawal_does_not_look_clean(reader, served, scenes, tmp_path):
    reader.open(served.address, scenes.places["tensors-12-plain"])
    assert reader.page.locator(".model-answer").get_attribute("data-answer") == "unknown"
    assert "unread" in reader.page.locator("[data-row=why]").inner_text()
    assert reader.page.locator("[data-row=not-stated]").count() == 0
    assert not is_called_unflagged(reader)
    reader.go("file")
    choose_folder(reader, get_download("tensors-12-plain").write(tmp_path))
    assert reader.page.locator(".notice.checked").count() == 0


def test_flags_and_notes_are_accessible_on_a_phone(browser, served, scenes):
    with read(browser, viewport={"width": 320, "height": 640}, bypass_csp=True) as reader:
        reader.open(served.address, scenes.places["tensors-3-plain"])
        assert (find_barriers(reader), reader.page.evaluate(SIDEWAYS)) == ([], 0)
