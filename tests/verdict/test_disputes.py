"""Each kind of suspect gets the right answer in every reader (specs/protocol/disputes.md).

Weights, fingerprints and `model match` are real. The guide "Investigate an accusation" also trains and replays.
"""

import json
import tarfile
from dataclasses import replace

import numpy as np
import pytest
from pypdfium2 import PdfDocument

from explorer.assessed_pages import flatten_answer
from glasslog.encoding.statement import from_json
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.examiner_results import GradedFinding
from glasslog.predicates.field_types import SEALED, STATEMENT, TENSORS, Commitment, Resource
from glasslog.predicates.fingerprint import WeightFingerprint
from glasslog.predicates.weight_watermark import WeightWatermarkCommitment, WeightWatermarkPlan
from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
from glasslog_lab.detection.fingerprint.attestations import make_fingerprint_attestation
from glasslog_lab.detection.fingerprint.extraction import compute_fingerprint
from support import claims_ledger
from support.answer_rows import read_rows
from support.command_line import run_cli
from support.graded_findings import LEAK, UNABLE
from support.hub_server import serve_hub
from surface.stored import FOLDER
from verdict.disputes import (
    SWAPPED,
    DisputeLog,
    ask_explorer,
    cite_on_hub,
    digest,
    read_report,
    write_report,
)
from verdict.log_writer import LABS, cite_all
from verdict.record import MODEL, Finding, Reference, Run, Segment, Withdrawal

pytestmark = [pytest.mark.journey, pytest.mark.usefixtures("hub")]

ACCUSER, ACCUSED, BYSTANDER = LABS
ALPHA = f"{ACCUSER}'s alpha"
REPLAYED = "replayed every step exactly. That does not show where the base or the data came from."
REFUSAL = "We asked twice for the training files, and the lab did not provide them."
SHAPE = (4, 256, 256)


def draw(seed):
    return np.random.default_rng(seed).standard_normal(SHAPE, np.float32)


def save(path, weights):
    size = weights[0].nbytes
    tensors = {
        f"w{at}": {"dtype": "F32", "shape": SHAPE[1:], "data_offsets": [at * size, (at + 1) * size]}
        for at in range(len(weights))
    }
    header = json.dumps(tensors).encode().ljust(512)
    path.write_bytes(len(header).to_bytes(8, "little") + header + weights.tobytes())
    return path


@pytest.fixture(scope="module")
def models(tmp_path_factory):
    """Each model's file and fingerprint. All descend from `base`, and `disguised` is `alpha` with shuffled rows."""
    folder, base = tmp_path_factory.mktemp("weights"), draw(0)
    alpha = base + draw(1) / 50
    weights = {
        "base": base,
        "alpha": alpha,
        "sibling": base + draw(2) / 50,
        "bystander": base + draw(3) / 50,
        "near": alpha + draw(4) / 1000,
        "disguised": (alpha + draw(5) / 50)[:, np.random.default_rng(6).permutation(SHAPE[1])],
        "unrelated": draw(7),
    }
    paths = {name: save(folder / f"{name}.safetensors", each) for name, each in weights.items()}
    return {name: (path, compute_fingerprint(path)) for name, path in paths.items()}


class Scene:
    """The accuser's model "alpha" and the accused's "beta" in one log."""

    def __init__(self, models, folder):
        self.log, self.folder, self._models = DisputeLog(), folder, models
        self.examiner, self.base = self.log.validators[0], cite_on_hub("base", self.root_of("base"))
        self.suspect = None

    def root_of(self, weights):
        return self._models[weights][1].root

    def fingerprint(self, author, weights, name):
        self.log.log.add(author, make_fingerprint_attestation(self._models[weights][1], name))

    def publish(self, author, weights, name, *bases):
        model = make_model(self._models[weights][1].measured, name=name, license="MIT", base_model=cite_all(bases))
        self.log.log.add(author, make_model_attestation(model)[0])
        self.fingerprint(author, weights, name)

    def begin(self, weights, *, alpha_base=None, base=None, run=None):
        """Log both models. With `run`, the suspect has a run with these options, whose exact replay is returned."""
        self.publish(ACCUSER, "alpha", "alpha", *filter(None, [alpha_base]))
        self.suspect = weights
        replay = None if run is None else self.log.log_run(ACCUSED, "beta", self.root_of(weights), base, **run)
        self.publish(ACCUSED, weights, "beta", *filter(None, [base]))
        return replay

    def read(self):
        self.copy = self.folder / str(len(self.log.world.leaves))
        return self.log.write(self.copy)

    def match(self, *, by=None, public=None):
        """Run `model match`, log its findings, and return them by their reference's name, with the printed text."""
        read, options = self.read(), ["--public", self._models[public][0]] if public else []
        output = self.copy / "findings.jsonl"
        outcome = run_cli("model", "match", self._models[self.suspect][0], *read, *options, "-o", output)
        assert outcome.returncode in (0, 4), outcome
        text = output.read_text()
        statements = [from_json(each) for each in ([text] if text.startswith("{\n") else text.splitlines())]
        self.log.log.add(by or self.examiner, *statements)
        findings = map(GradedFinding.read, statements)
        return {
            finding.reference.name: finding.outcome for finding in findings if finding.outcome != "unable"
        }, outcome.stderr

    def commit_key(self):
        """Log the plan and the key of a watermark in "alpha", and return the key's id."""
        master = Resource(name="alpha", digest={TENSORS: self.root_of("alpha")})
        plan = WeightWatermarkPlan(master=master, method="rows-v1", strength="0.01")
        planned = plan.statement(Subject("alpha", master.digest))
        secret, cited = Commitment(digest={SEALED: digest("key")}), Resource(digest={STATEMENT: statement_id(planned)})
        key = WeightWatermarkCommitment(secret=secret, plan=cited, use="weights", number=1)
        committed = key.statement(Subject("secret", secret.digest))
        self.log.log.add(ACCUSER, planned, committed)
        return statement_id(committed)

    def attest_finding(self, finding, key=None):
        suspect, reference = (Resource(digest={TENSORS: self.root_of(each)}) for each in (self.suspect, "alpha"))
        if key is not None:
            reference = Resource(digest=reference.digest | {STATEMENT: key})
        finding = replace(finding, suspect=suspect, reference=reference)
        self.log.log.add(self.examiner, finding.statement(Subject("suspect", suspect.digest)))

    def assess(self, *options):
        return run_cli("model", "assess", self.root_of(self.suspect).hex(), *self.read(), *options)

    def read_state(self):
        """Return the state that the answer about the suspect begins with."""
        return self.assess().stdout.partition(":")[0]


def honest_sibling(scene):
    replay = scene.begin("sibling", alpha_base=scene.base, base=scene.base, run={})
    scene.match(by=ACCUSER)
    scene.match(public="base")
    scene.log.attest(scene.examiner, replay)
    return None, ["both come from", REPLAYED]


def swapped(scene):
    scene.begin("near", alpha_base=scene.base, base=scene.base, run={"gap": SWAPPED})
    scene.match(public="base")
    return None, ["4 tensors changed outside training before step 2", SWAPPED]


def swapped_and_silent(scene):
    flag, facts = swapped(scene)
    scene.attest_finding(replace(claims_ledger.finding(None)[0], outcome="inconclusive", limitations=REFUSAL))
    return flag, [*facts, REFUSAL]


def same_data_and_seed(scene):
    scene.begin("near", alpha_base=scene.base, base=scene.base, run={})
    scene.match()
    return None, [f"could not tell whether beta copies {ALPHA}: both come from acme/base"]


def accused_by_rival(scene):
    scene.begin("sibling")
    scene.match(by=ACCUSER)
    return None, [f"{ACCUSER} reported a link between beta and {ALPHA}", "the claim of a party"]


def disguised(scene, base=None):
    scene.begin("disguised", base=base)
    scene.match()
    return "lead", [
        f"{scene.examiner} reports a lead, which is not proof, that the weights of beta resemble those of {ALPHA}"
    ]


def disguised_with_unrelated_base(scene):
    scene.publish(BYSTANDER, "unrelated", "unrelated")
    return disguised(scene, Reference(MODEL, scene.root_of("unrelated")))


def disguised_with_unavailable_base(scene):
    return disguised(scene, cite_on_hub("deleted", digest("deleted")))


def disguised_and_replayed(scene):
    replay = scene.begin("disguised", base=cite_on_hub("upload", digest("upload")), run={})
    scene.match()
    scene.log.attest(scene.examiner, replay)
    return "lead", ["reports a lead", REPLAYED]


def watermarked(scene):
    key = scene.commit_key()
    scene.begin("near", alpha_base=scene.base, base=scene.base)
    scene.attest_finding(LEAK, key)
    scene.attest_finding(replace(LEAK, **UNABLE), key)
    return "evidence", [f"{scene.examiner} reports evidence", "could not run"]


def declares_the_accusers_model(scene):
    scene.begin("near", base=Reference(MODEL, scene.root_of("alpha")))
    scene.match()
    return None, ["That is expected, because the relation is declared in the log."]


def replayed_from_its_own_upload(scene):
    replay = scene.begin("near", alpha_base=scene.base, base=cite_on_hub("upload", digest("upload")), run={})
    scene.match(public="base")
    scene.log.attest(scene.examiner, replay)
    return None, [REPLAYED, "the result was inconclusive", "Ask the Hub for the date"]


def cites_the_accusers_model_under_another_name(scene):
    replay = scene.begin("near", base=cite_on_hub("base", scene.root_of("alpha")), run={})
    scene.match()
    scene.log.attest(scene.examiner, replay)
    return None, [REPLAYED, f"resemble those of {ALPHA}", "the relation is declared"]


def declares_its_source_after_the_evidence(scene):
    expected = watermarked(scene)
    scene.publish(ACCUSED, "near", "beta", Reference(MODEL, scene.root_of("alpha")))
    return expected


def declares_a_measured_base_after_the_lead(scene):
    base = cite_on_hub("unrelated", scene.root_of("unrelated"))
    scene.begin("near", alpha_base=base)
    scene.match(public="unrelated")
    scene.publish(ACCUSED, "near", "beta", base)
    return "lead", []


def withdraws_the_run_with_the_gap(scene):
    expected = swapped(scene)
    for entry in [each for each in scene.log.entries if isinstance(each.body, Run | Segment)]:
        scene.log.attest(ACCUSED, Withdrawal(Reference(MODEL, id=entry.id), "error"))
    return expected


CASES = (
    honest_sibling,
    swapped,
    swapped_and_silent,
    same_data_and_seed,
    accused_by_rival,
    disguised,
    disguised_with_unrelated_base,
    disguised_with_unavailable_base,
    disguised_and_replayed,
    watermarked,
    declares_the_accusers_model,
    replayed_from_its_own_upload,
    cites_the_accusers_model_under_another_name,
    declares_its_source_after_the_evidence,
    declares_a_measured_base_after_the_lead,
    withdraws_the_run_with_the_gap,
)


@pytest.fixture
def hub(tmp_path):
    """A Hub without repositories, which `model match` asks about declared bases."""
    yield from serve_hub(tmp_path / "hub-cache")


@pytest.fixture
def scene(models, tmp_path):
    return Scene(models, tmp_path)


def squeeze(text):
    """Return a text without spaces and directional marks, as it is compared with a PDF."""
    return "".join(letter for letter in text if letter.isprintable() and not letter.isspace())


@pytest.mark.parametrize("play", CASES)
def test_every_reader_gives_the_right_answer(play, scene):
    flag, facts = play(scene)
    read, root = scene.read(), scene.root_of(scene.suspect)
    summary = read_report(read, root, scene.folder)["summary"]
    (page,) = ask_explorer([(scene.log, scene.copy, root)])
    assert scene.assess("--json").json["answer"] == summary["answer"]
    assert flatten_answer(page["answer"]) == flatten_answer(summary["answer"])
    flags = [flag] if flag else []
    assert [each["kind"] for each in summary["notices"]] == [each["kind"] for each in page["warnings"]] == flags

    write_report(read, root, scene.folder / "report.pdf")
    pages = PdfDocument((scene.folder / "report.pdf").read_bytes())
    first_page = pages[0].get_textpage().get_text_range()
    whole_report = "".join(page.get_textpage().get_text_bounded(bottom=50) for page in pages)  # without the footers
    assert squeeze(summary["answer"]["heading"]) in squeeze(first_page)
    printed = scene.assess("--verbose").stdout
    for fact in (*facts, f"{ALPHA} was logged on"):
        assert squeeze(fact) in squeeze(whole_report)
        assert squeeze(fact) in squeeze(printed)
    assert (printed.startswith("FLAGGED"), " 0 updates" in printed, "theft" in whole_report) == (
        bool(flags),
        False,
        False,
    )


def test_match_asks_for_an_unmeasured_common_base_and_names_no_bystander(scene):
    scene.begin("sibling", alpha_base=scene.base, base=scene.base)
    scene.publish(BYSTANDER, "bystander", "gamma", scene.base)
    findings, printed = scene.match()
    assert findings == {"alpha": "inconclusive"}
    assert f"--public hf://acme/base@{scene.base.commit}" in printed
    assert "lead is a reason to investigate" not in printed


def test_among_several_siblings_match_names_only_the_one_in_an_accusation(scene):
    scene.publish(BYSTANDER, "bystander", "gamma", scene.base)
    scene.begin("sibling", alpha_base=scene.base, base=scene.base)
    ((name, outcome),) = scene.match(public="base")[0].items()
    assert (name.startswith("the other fingerprints"), outcome) == (True, "inconclusive")
    scene.attest_finding(replace(claims_ledger.finding(None)[0], outcome="inconclusive"))
    assert scene.match(public="base")[0] == {"alpha": "inconclusive"}


@pytest.mark.parametrize(("author", "weights"), [(ACCUSED, "near"), (BYSTANDER, "unrelated")])
def test_a_forged_fingerprint_of_the_common_base_measures_nothing(scene, models, author, weights):
    scene.begin("near", alpha_base=scene.base, base=scene.base)
    signs = WeightFingerprint.read(make_fingerprint_attestation(models[weights][1], "base"))
    scene.log.log.add(author, signs.statement(Subject("base", {TENSORS: scene.base.digest})))
    findings, printed = scene.match()
    assert (findings, "--public hf://acme/base@" in printed) == ({"alpha": "inconclusive"}, True)


def test_match_excludes_a_common_base_by_a_fingerprint_that_was_logged_later(scene):
    scene.begin("sibling", alpha_base=scene.base, base=scene.base)
    scene.fingerprint(BYSTANDER, "base", "base")
    findings, printed = scene.match()
    assert (findings, "--public" in printed) == ({"alpha": "inconclusive"}, False)
    assert f"excluded what they share with {BYSTANDER}'s base" in scene.assess("--verbose").stdout


def test_a_lead_remains_if_the_measured_common_base_does_not_explain_it(scene):
    base = cite_on_hub("unrelated", scene.root_of("unrelated"))
    replay = scene.begin("near", alpha_base=base, base=base, run={})
    scene.log.attest(scene.examiner, replay)
    assert scene.match(public="unrelated")[0] == {"alpha": "linked"}
    assert scene.match()[0] == {"alpha": "inconclusive"}, "a test without the base must not replace that lead"
    assert "reports a lead" in read_rows(scene.assess("--json").json["answer"], "why")


def test_a_lead_ends_when_its_examiner_measures_that_a_public_model_explains_it(scene):
    scene.begin("sibling")
    scene.match()
    scene.match(public="base", by=scene.log.validators[1])
    assert scene.read_state() == "FLAGGED"
    scene.match(public="base")
    assert scene.read_state() == "NOT FLAGGED"
    assert "later result replaces that lead" in scene.assess().stdout


def test_match_logs_a_result_for_an_earlier_lead_even_if_nothing_matches(scene):
    scene.begin("unrelated")
    pair = (Reference(MODEL, scene.root_of(each)) for each in ("unrelated", "alpha"))
    scene.log.attest(scene.examiner, Finding(*pair, "linked", "lead", "lead"))
    assert scene.match()[0] == {"alpha": "not-linked"}
    assert scene.read_state() == "NOT FLAGGED"


@pytest.fixture
def copies(scene):
    """The options that read a copy from before a lead was logged, and a current copy."""
    scene.begin("near")
    stale = scene.read()
    scene.match()
    return stale, scene.read()


def test_a_report_examines_the_longest_copy(scene, copies):
    (stale, current), root, bundle = copies, scene.root_of("near"), scene.folder / "bundle.zip"
    assert read_report(stale, root, scene.folder)["summary"]["notices"] == []
    report = read_report(stale, root, scene.folder, "--against", current[1], "--bundle", bundle)
    assert report["summary"] == read_report(current, root, scene.folder, "--against", stale[1])["summary"]
    assert (report["summary"]["notices"][0]["kind"], report["summary"]["unexamined"]) == ("lead", 0)
    replayed = run_cli("log", "report", "--replay", bundle, "--json").json
    assert (replayed["identical"], replayed["concludes_otherwise"]) == (True, False)


def test_the_conclusion_says_how_much_an_incomplete_longer_copy_has(scene, copies):
    stale, current = copies
    (entries,) = current[1].glob("tile/entries/*/*")
    entries.unlink()
    write_report(stale, scene.root_of("near"), scene.folder / "report.html", "--against", current[1])
    missing = int(current[1].parent.name) - int(stale[1].parent.name)
    assert f"Another copy has {missing} more, which were not examined" in (scene.folder / "report.html").read_text()


def test_a_longer_copy_does_not_hide_that_the_given_one_was_altered(scene, copies):
    stale, current = copies
    (entries,) = stale[1].glob("tile/entries/*/*")
    entries.write_bytes(entries.read_bytes().replace(b"alpha", b"omega"))
    assert (
        write_report(stale, scene.root_of("near"), scene.folder / "report.json", "--against", current[1]).returncode
        == 1
    )


def test_a_signed_report_of_0_5_verifies_and_its_replay_says_that_it_now_concludes_otherwise(tmp_path):
    """0.5.0 wrote it on the log of `accused_by_rival`, with `log report --model --sign-key --bundle`."""
    with tarfile.open(FOLDER / "1ad9c754" / "signed_report.tar.xz") as archive:
        archive.extractall(tmp_path, filter="tar")
    assert run_cli("log", "report", "--verify", tmp_path / "report.json").returncode == 0
    replayed = run_cli("log", "report", "--replay", tmp_path / "report.zip", "-o", tmp_path / "again.json")
    before, again = (json.loads((tmp_path / name).read_text()) for name in ("report.json", "again.json"))
    assert (before["software"]["version"], before["summary"]["notices"][0]["kind"]) == ("0.5.0", "lead")
    assert (again["verdicts"], again["summary"]["notices"]) == (before["verdicts"], [])
    assert (replayed.returncode, "rules conclude otherwise" in replayed.stdout) == (3, True)


@pytest.mark.parametrize(("replayed", "accounts"), [((0, 1), True), ((0, 0), False)])
def test_a_replay_that_cites_a_publishers_envelopes_counts_each_segment_once(replayed, accounts, tmp_path):
    log, root, base = DisputeLog(), digest("tuned"), cite_on_hub("public", digest("public"))
    publisher = log.admit("blue", LABS[1])
    replay = log.log_run(publisher, "tuned", root, base)
    log.log_model(publisher, "tuned", root, base)
    log.attest(log.validators[0], replace(replay, heads=tuple(replay.heads[number] for number in replayed)))
    answer = run_cli("model", "assess", root.hex(), *log.write(tmp_path), "--json").json["answer"]
    (page,) = ask_explorer([(log, tmp_path, root)])
    assert (REPLAYED in read_rows(answer, "training")) == accounts
    assert flatten_answer(page["answer"]) == flatten_answer(answer)
