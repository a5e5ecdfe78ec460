"""``glasslog log search``, ``model assess`` and ``model lineage``, run over a folder of tiles."""

from __future__ import annotations

import json
import re
import shlex
import shutil
from hashlib import sha256
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
from prov.model import ProvDocument

from glasslog.audit import Report
from glasslog.bundle.verifier import read_policy, verify_bundle
from glasslog.claims import Lineage
from glasslog.claims.lineage.lineage import Derivation, Node
from glasslog.claims.lineage.lineage_parts import PartKind
from glasslog.predicates.field_types import TENSORS
from glasslog.report.builder import PARTS_MAX, truncate_lineage
from glasslog_artifacts.weights.attestation import make_model, make_model_attestation
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.model_identity import list_digests
from glasslog_cli.model.lineage_text import draw_text
from glasslog_reader.lineage.svg import draw_svg
from support.audit_ledger import LAB, write_tiles_folder
from support.claims_ledger import Step, Story, root
from support.command_line import Outcome, run_cli, run_command, run_process

RTL = "\N{RIGHT-TO-LEFT OVERRIDE}"


def write_safetensors(path: Path, tensors: dict[str, tuple[list[int], bytes]], **metadata: str) -> None:
    """Write float32 tensors in the order given: eight bytes of length, a JSON header, the values."""
    header: dict[str, object] = {"__metadata__": metadata} if metadata else {}
    at = 0
    for name, (shape, data) in tensors.items():
        header[name] = {"dtype": "F32", "shape": shape, "data_offsets": [at, at + len(data)]}
        at += len(data)
    text = json.dumps(header).encode()
    path.write_bytes(len(text).to_bytes(8, "little") + text + b"".join(data for _, data in tensors.values()))


WEIGHTS = {f"layer.{at}": ([4, 2], sha256(b"%d" % at).digest()) for at in range(6)}


@pytest.fixture(scope="module")
def place(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A log that has the honest history and the statement of a file, the policy, and the file saved anew in shards."""
    folder = tmp_path_factory.mktemp("find")
    write_safetensors(folder / "weights.safetensors", WEIGHTS)
    statement, _ = make_model_attestation(make_model(measure(folder / "weights.safetensors", threads=1)))
    story = Story().add("weights", Step(LAB, lambda _: statement))
    (folder / "log").mkdir()
    write_tiles_folder(story.grow(), folder / "log")
    (folder / "policy").write_bytes(story.world.policy.format())
    shards = folder / "saved-anew"
    shards.mkdir()
    names = list(WEIGHTS)[::-1]
    for number, part in enumerate((names[:2], names[2:]), 1):
        write_safetensors(
            shards / f"model-{number:05}-of-00002.safetensors", {name: WEIGHTS[name] for name in part}, format="pt"
        )
    index = {name: f"model-0000{1 if name in names[:2] else 2}-of-00002.safetensors" for name in names}
    (shards / "model.safetensors.index.json").write_text(json.dumps({"metadata": {}, "weight_map": index}))
    return folder


def glasslog(place: Path, *arguments: str, policy: bool = True) -> Outcome:
    log = ["--log", str(place / "log")]
    log += ["--policy", str(place / "policy")] if policy else []
    return run_cli(*arguments, *log, cwd=place)


def test_weights_saved_anew_in_shards_are_found_by_their_tensors(place: Path) -> None:
    result = glasslog(place, "log", "search", "saved-anew", "--json")
    assert result.returncode == 0, result.stderr
    value = json.loads(result.stdout)
    assert [one["subject"] for one in value["found"]] == ["weights.safetensors"]
    assert value["sought"] == {TENSORS: list_digests(place / "weights.safetensors")[TENSORS].hex()}
    assert value["complete"] is True
    assert value["found"][0]["sentence"].endswith(" is true.")


def test_one_file_is_found_by_both_its_digests(place: Path) -> None:
    value = json.loads(glasslog(place, "log", "search", "weights.safetensors", "--json").stdout)
    assert set(value["sought"]) == {TENSORS, "sha256"}
    assert {one["digest"] for one in value["found"]} == set(value["sought"].values())
    said = glasslog(place, "log", "search", "weights.safetensors").stdout
    assert f"found  {value['statements']} attestation" in said
    places = re.findall(r"^  log index (\d+) ", said, re.MULTILINE)
    assert len(places) == len(set(places)) == value["statements"] < value["count"]


def test_each_statement_found_has_a_bundle_that_verifies_alone(place: Path, tmp_path: Path) -> None:
    """Twice: the names are the same, and so are the files."""
    policy = read_policy((place / "policy").read_bytes())
    for _ in range(2):
        done = glasslog(place, "log", "search", root("tuned").hex(), "--json", "--proofs", str(tmp_path / "proofs"))
        assert done.returncode == 0, done.stderr
        found = json.loads(done.stdout)["found"]
        assert len(found) > 3
        assert sorted({one["bundle"] for one in found}) == sorted(map(str, (tmp_path / "proofs").iterdir()))
        for one in found:
            said = verify_bundle(Path(one["bundle"]).read_bytes(), policy)
            assert (said.index, said.author) == (one["index"], one["author"])
            assert Path(one["bundle"]).name == f"{one['index']:09}-{one['author']}.bundle"
    lines = glasslog(place, "log", "search", root("tuned").hex(), "--proofs", str(tmp_path / "proofs")).stdout
    assert all(one["bundle"] in lines for one in found)


def test_proofs_of_another_history_replace_none(place: Path, tmp_path: Path) -> None:
    """The second log has other leaves of the same names, and more that the first one's folder has not."""
    (tmp_path / "log").mkdir()
    write_tiles_folder(Story().change("tuned", license="MIT").grow(), tmp_path / "log")
    (tmp_path / "policy").write_bytes((place / "policy").read_bytes())
    proofs = tmp_path / "proofs"
    asked = ("log", "search", root("tuned").hex(), "--proofs", str(proofs))
    assert glasslog(place, *asked).returncode == 0
    written = {path.name: path.read_bytes() for path in proofs.iterdir()}
    first = min(written)
    written.pop(first)
    (proofs / first).unlink()
    refused = glasslog(tmp_path, *asked)
    assert (refused.returncode, refused.stdout) == (2, "")
    assert refused.stderr.startswith(f"FIND-06 {proofs / min(written)} ")
    assert {path.name: path.read_bytes() for path in proofs.iterdir()} == written


@pytest.mark.extended
def test_assess_proves_all_that_it_rests_on(place: Path, tmp_path: Path) -> None:
    """Into the folder that find wrote to: its hint leads there, and only what is missing is added."""
    sought, proofs = root("tuned").hex(), ("--proofs", str(tmp_path / "proofs"))
    trusted = (str(place / "log"), "--policy", str(place / "policy"))
    hint = glasslog(place, "log", "search", sought, *proofs).stdout.splitlines()[-1]
    assert hint == f"Next: {shlex.join(['glasslog', 'model', 'assess', sought, *proofs, '--log', *trusted])}"
    assert "assess" not in glasslog(place, "log", "search", root("corpus").hex()).stdout
    done = glasslog(place, "model", "assess", sought, *proofs, "--json")
    assert done.returncode == 0, done.stderr
    policy = read_policy((place / "policy").read_bytes())
    value = json.loads(done.stdout)
    written = {one["index"]: one["bundle"] for one in value["proofs"]}
    assert sorted(written.values()) == sorted(map(str, (tmp_path / "proofs").iterdir()))
    for index, path in written.items():
        assert verify_bundle(Path(path).read_bytes(), policy).index == index
    granted = {one["index"] for about in value["terms"].values() for one in about["terms"]}
    assert {edge["index"] for edge in value["lineage"]["edges"]} | granted <= written.keys()
    text = glasslog(place, "model", "assess", sought, *proofs).stdout
    assert text.splitlines()[-1].startswith(f"{len(written)} of {len(written)} entries have a proof bundle.")


def test_printed_commands_work_as_they_stand(place: Path, tmp_path: Path) -> None:
    said = glasslog(place, "log", "search", root("tuned").hex(), "--proofs", str(tmp_path / "proofs")).stdout
    steps = [line.partition("Next: glasslog ")[2] for line in said.splitlines() if "Next: glasslog " in line]
    assert [step.split()[0] for step in steps] == ["verify", "model"]
    for step in steps:
        done = run_command(step)
        assert done.returncode == 0, (step, done.stderr)


@pytest.mark.parametrize("command", ["log search", "model assess", "model lineage"])
def test_copy_that_is_not_whole_is_said_to_be_so(place: Path, tmp_path: Path, command: str) -> None:
    shutil.copytree(place, tmp_path / "copy")
    next((tmp_path / "copy" / "log" / "tile" / "0").rglob("*/*")).unlink()
    done = glasslog(tmp_path / "copy", *command.split(), root("tuned").hex())
    said = done.stdout + done.stderr
    assert (done.returncode, "This copy cannot be read completely: tile/0" in said) == (2, True), said
    assert "Next: repeat this; if the same data is missing, ask another member" in said


def test_proofs_need_a_policy_and_a_place(place: Path, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    sought = root("tuned").hex()
    for command in (("log", "search"), ("model", "assess")):
        without = glasslog(place, *command, sought, "--proofs", str(tmp_path / "proofs"), policy=False)
        assert (without.returncode, without.stderr[:9]) == (2, "VERIFY-02")
    blocked = glasslog(place, "log", "search", sought, "--proofs", str(tmp_path / "file"))
    assert (blocked.returncode, "FILE-08" in blocked.stderr) == (2, True)


def test_digest_with_a_name_and_without_are_found(place: Path) -> None:
    for text in (root("tuned").hex(), f"{TENSORS}:{root('tuned').hex().upper()}"):
        result = glasslog(place, "log", "search", text)
        assert result.returncode == 0, result.stderr
        assert "found  10 attestations in ledger.example/audited, log intact" in result.stdout
        assert "1 sealed entry cannot be searched" in result.stdout


def test_digest_is_found_under_its_own_algorithm_alone(place: Path) -> None:
    tuned = root("tuned").hex()
    wrong = glasslog(place, "log", "search", f"MD5:{tuned}")
    assert (wrong.returncode, wrong.stdout) == (2, "")
    assert "has 32 bytes, but md5 digests have 16" in wrong.stderr
    for name in ("sha256", "foo"):
        other = glasslog(place, "log", "search", f"{name}:{tuned}")
        assert other.returncode == 4
        assert "found  0 attestations" in other.stdout
        assert (
            "10 other attestations have this digest under another algorithm's name, or none. "
            f"Next: glasslog log search {tuned}" in other.stdout
        )


def test_statuses_of_find(place: Path) -> None:
    assert glasslog(place, "log", "search", "00" * 32).returncode == 4
    assert glasslog(place, "log", "search", root("tuned").hex(), policy=False).returncode == 3
    nothing = glasslog(place, "log", "search", "no such file")
    assert (nothing.returncode, nothing.stderr.split()[0]) == (2, "FILE-01")
    empty = place / "empty"
    empty.mkdir()
    assert glasslog(place, "log", "search", "empty").returncode == 2


def test_assess_shows_lineage_requirements_and_verdicts(place: Path) -> None:
    result = glasslog(place, "model", "assess", root("tuned").hex(), "--profile", "eu-gpai", "--verbose")
    assert result.returncode == 0, result.stderr
    assert re.search(r"\n  n/a .*architecture, .*: exempt by Article 53\(2\)", result.stdout)
    for line in (
        "  model tuned@1 ",
        "  attested  ",
        "not assessed: the log cannot answer these",
        "only if the model has no systemic risk",
        "  claims       consistent",
    ):
        assert line in result.stdout
    value = json.loads(glasslog(place, "model", "assess", root("tuned").hex(), "--profile", "eu-gpai", "--json").stdout)
    assert value["status"] == 0
    assert {one["requirement"] for one in value["requirements"] if one["answer"] == "not asked"} >= {
        "acceptable-use",
        "architecture",
        "downstream",
    }
    assert len(value["lineage"]["nodes"]) == 5


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (("--profile", "mars"), "ASSESS-01"),
        (("--at", "50"), "ASSESS-02"),
        (("--at", "2"), "ASSESS-02"),
    ],
)
def test_assess_refuses_what_it_cannot_answer(place: Path, arguments: tuple[str, ...], code: str) -> None:
    result = glasslog(place, "model", "assess", root("tuned").hex(), *arguments)
    assert (result.returncode, result.stderr.split()[0]) == (2, code)


@pytest.mark.parametrize("command", ["assess", "lineage"])
def test_what_is_no_model_is_called_what_it_is(place: Path, command: str) -> None:
    weights = list_digests(place / "weights.safetensors")
    for digest, what, help_with in (
        (root("corpus"), "but the dataset corpus (log index ", f"glasslog log search {root('corpus').hex()} "),
        (root("tune-run"), "but the head of the run or segment tune-run (log index ", "glasslog log search "),
        (weights["sha256"], "but the sha256 of weights.safetensors (log index ", weights[TENSORS].hex()),
    ):
        result = glasslog(place, "model", command, digest.hex())
        assert (result.returncode, result.stdout, result.stderr.split()[0]) == (2, "", "FIND-08")
        assert what in result.stderr
        assert help_with in result.stderr


def test_lineage_in_every_format(place: Path) -> None:
    text = glasslog(place, "model", "lineage", root("tuned").hex())
    assert text.stdout.splitlines()[0].startswith("model tuned@1 ")
    assert (
        text.stdout.count(": 1,000 records, crawled, CC-BY-4.0; terms to everybody by lab-1.example (log index ") == 1
    )
    assert glasslog(place, "model", "lineage", "00" * 32).returncode == 4
    drawing = ET.fromstring(glasslog(place, "model", "lineage", root("tuned").hex(), "--format", "svg").stdout)
    shown = {element.text for element in drawing.iter("{http://www.w3.org/2000/svg}text")}
    assert {"tuned@1", "base", "base-run", "tune-run", "corpus", "continued from · 37"} <= shown
    assert "dataset, crawled, CC-BY-4.0" in shown
    written = glasslog(place, "model", "lineage", root("tuned").hex(), "--format", "prov-json", "-o", "lineage.json")
    assert (written.returncode, written.stdout) == (0, "")
    document = ProvDocument.deserialize(str(place / "lineage.json"))
    assert len(list(document.get_records())) == 5 + 1 + 5 + 6  # things, an author, who stated each, edges
    assert ProvDocument.deserialize(content=document.get_provn(), format="provn") == document
    assert {"glasslog", "xsd"} <= json.loads((place / "lineage.json").read_text())["prefix"].keys()  # others look it up
    assert '"glasslog:license": "CC-BY-4.0"' in (place / "lineage.json").read_text()
    refused = glasslog(place, "model", "lineage", root("tuned").hex(), "-o", "no/such/folder")
    assert (refused.returncode, refused.stderr.split()[0]) == (2, "FILE-08")


@pytest.mark.extended
def test_drawing_is_sound_whatever_the_machines_own_letters(place: Path) -> None:
    asked = ("model", "lineage", root("tuned").hex(), "--log", "log", "--policy", "policy", "--format", "svg")
    done = run_process(*asked, cwd=place, env={"PYTHONIOENCODING": "cp1252"})
    assert done.returncode == 0, done.stderr
    assert "continued from · 37" in {element.text for element in ET.fromstring(done.stdout).iter()}


def test_every_command_gives_an_entry_the_same_date(place: Path) -> None:
    """In JSON by the same names, and in words as what `date` and `date_basis` say."""
    tuned = root("tuned").hex()
    found = json.loads(glasslog(place, "log", "search", tuned, "--json").stdout)["found"]
    dates = {one["index"]: (one["date"], one["date_basis"]) for one in found}
    assert {basis for _, basis in dates.values()} == {"claimed by the leader"}
    node = json.loads(glasslog(place, "model", "lineage", tuned, "--format", "json").stdout)["nodes"][0]
    assert dates[node["index"]] == (node["date"], node["date_basis"])
    words = ", ".join(dates[node["index"]])
    assessed = json.loads(glasslog(place, "model", "assess", tuned, "--json").stdout)
    assert node in assessed["lineage"]["nodes"]
    assert dates.items() <= {one["index"]: (one["date"], one["date_basis"]) for one in assessed["dates"]}.items()
    assert f"log index {node['index']}  {words}  " in glasslog(place, "log", "search", tuned).stdout
    assert f" on {words}" in glasslog(place, "model", "lineage", tuned).stdout.splitlines()[0]
    assert f" was attested by {LAB} on {words}." in glasslog(place, "model", "lineage", tuned, "--format", "svg").stdout
    prov = json.loads(glasslog(place, "model", "lineage", tuned, "--format", "prov-json").stdout)
    entity = prov["entity"][f"glasslog:model:{tuned}"]
    assert (entity["glasslog:date"], entity["glasslog:date_basis"]) == dates[node["index"]]
    asked = ("--policy-source", "by hand", "--question", "When?", "--model", tuned, "-o", "dated.json")
    assert glasslog(place, "log", "report", *asked).returncode == 0
    stated = json.loads((place / "dated.json").read_text())["standing"]["stated"]
    assert {one["index"]: (one["date"], one["date_basis"]) for one in stated}.items() <= dates.items()


def test_report_is_about_weights_that_are_measured(place: Path) -> None:
    asked = ("--policy-source", "by hand", "--question", "Whose is it?", "--format", "json", "-o", "report.json")
    result = glasslog(place, "log", "report", *asked, "--model", "saved-anew")
    assert result.returncode == 0, result.stderr
    said = json.loads((place / "report.json").read_text())
    assert said["asked"]["model"] == list_digests(place / "weights.safetensors")[TENSORS].hex()
    assert [one["predicate"] for one in said["standing"]["stated"]] == ["model"]


def test_hostile_names_are_harmless_in_drawings_and_text() -> None:
    asked = Node(PartKind.MODEL, root("asked"), f"<script>alert(1)</script>{RTL}\x1b[2J" + "x" * 5_000, "lab\n2")
    lineage = Lineage(asked.digest, {asked.digest: asked})
    drawing = draw_svg(truncate_lineage(lineage, Report("").date), parts_max=PARTS_MAX)
    assert "<script" not in drawing
    assert RTL not in drawing
    assert "\x1b" not in drawing
    assert len(drawing) < 5_000
    ET.fromstring(drawing)
    assert len(draw_text(lineage, {}, Report("").date)) == 1


def test_drawing_of_circles_and_of_hundreds_of_things_is_bounded() -> None:
    lineage = Lineage(root("asked"), {root("asked"): Node(PartKind.MODEL, root("asked"))})
    for number in range(600):
        lineage.nodes[root(number)] = Node(PartKind.DATASET, root(number), f"set {number}")
        lineage.edges.append(Derivation(root(number), root("asked"), "made from", number))
        lineage.edges.append(Derivation(root(number), root((number + 1) % 600), "made from", number))
    drawing = ET.fromstring(draw_svg(truncate_lineage(lineage, Report("").date), parts_max=PARTS_MAX))
    told = drawing.findtext("{http://www.w3.org/2000/svg}desc")
    assert told is not None
    assert told.endswith(f" {601 - PARTS_MAX} more nodes are not shown.")
    assert len(draw_text(lineage, {}, Report("").date)) <= 2_001
