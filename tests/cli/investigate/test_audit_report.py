"""``glasslog log report`` as an examiner uses it: written, signed, verified, entered, made again by somebody else."""

from __future__ import annotations

import json
import os
import time
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from glasslog.encoding.statement import from_json
from glasslog.predicates.examiner_results import AuditReport
from glasslog_reader.auditing.auditor import measure_software
from support.audit_ledger import flip, write_tiles_folder
from support.claims_ledger import Story, root
from support.command_line import Outcome, run_cli, run_process

ASKED = (
    "--policy",
    "policy",
    "--policy-source",
    "by hand",
    "--question",
    "Was it?",
    "--model",
    root("tuned").hex(),
    "--examiner",
    "Authority",
)


def ask(option: str, value: str) -> tuple[str, ...]:
    """Return `ASKED` with another value of one option."""
    place = ASKED.index(option) + 1
    return (*ASKED[:place], value, *ASKED[place + 1 :])


def glasslog(folder: Path, *arguments: str) -> Outcome:
    return run_cli("log", "report", *arguments, cwd=folder)


def glasslog_process(folder: Path, *arguments: str, **environment: str) -> Outcome:
    """Run the command with another time zone, locale and hash seed, none of which may affect a report."""
    return run_process(
        "log", "report", *arguments, cwd=folder, env={"TZ": "Asia/Tokyo", "LC_ALL": "C.UTF-8", **environment}
    )


@pytest.fixture(scope="module")
def story() -> Iterator[Story]:
    """The log. Its date is fixed, so the examiner's clock is set to a minute after its last height."""
    story = Story().drop("opening").change("summary", compute="1500")
    now = story.grow().state.time / 1_000 + 60
    offset, read_real_clock = now - time.time(), time.time
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "time", lambda: read_real_clock() + offset)
        yield story


@pytest.fixture(scope="module")
def folder(story: Story, tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("report")
    (folder / "log").mkdir()
    write_tiles_folder(story.world, folder / "log")
    (folder / "clock").mkdir()
    (folder / "clock/sitecustomize.py").write_text(f"import time\ntime.time = lambda: {time.time()}\n")
    (folder / "policy").write_bytes(story.world.policy.format())
    (folder / "reply.txt").write_text("We contest this.\n")
    made = glasslog(folder, "--new-keys", "keys", "--json")
    assert made.returncode == 0, made.stderr
    (folder / "fingerprints").write_text(made.stdout)
    done = glasslog_process(
        folder,
        "--log",
        "log",
        *ASKED,
        "--reply",
        "reply.txt",
        "--sign-key",
        "keys",
        "--format",
        "json",
        "-o",
        "report.json",
        "--bundle",
        "bundle.zip",
        "--statement",
        "statement.json",
        PYTHONPATH=str(folder / "clock"),
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("NOT FLAGGED, but the custody rule compute-mismatch fails: tuned@1 by ")
    return folder


def fingerprint(folder: Path, algorithm: str) -> str:
    return str(json.loads((folder / "fingerprints").read_text())["keys"][algorithm]["sha256"])


@pytest.mark.extended
def test_report_is_made_again_by_another_from_its_bundle_alone(folder: Path, tmp_path: Path) -> None:
    (tmp_path / "b.zip").write_bytes((folder / "bundle.zip").read_bytes())
    done = glasslog_process(tmp_path, "--replay", "b.zip", "--format", "json", "-o", "again.json", TZ="America/Lima")
    assert done.returncode == 0, done.stderr
    assert "identical, byte for byte" in done.stdout
    assert (tmp_path / "again.json").read_bytes() == (folder / "report.json").read_bytes()


def test_two_signed_histories_are_said_first_of_all(folder: Path) -> None:
    other = Story().change("summary", compute="1600")
    (folder / "other").mkdir()
    write_tiles_folder(other.grow(), folder / "other")
    done = glasslog(folder, "--log", "log", *ASKED, "--against", "other", "--bundle", "two.zip", "-o", "two.json")
    assert done.returncode == 1, done.stderr
    assert done.stdout.startswith(
        "This log has forked: two conflicting histories were signed.\ninstitute-0.example (DE), institute-1"
    )
    assert "\nUNKNOWN in a broken log: " in done.stdout
    assert "This copy of the log is broken" in done.stdout
    assert b"other copy" in (folder / "two.json").read_bytes()
    again = glasslog(folder, "--replay", "two.zip", "-o", "again.json")
    assert (again.returncode, "identical, byte for byte" in again.stdout) == (1, True)


@pytest.mark.extended
def test_file_name_says_what_is_written(folder: Path) -> None:
    pytest.importorskip("typst", reason="needs typst, of the extra `report`")
    pytest.importorskip("jinja2", reason="needs jinja2, of the extra `report`")
    for name, begin in (
        ("a.pdf", b"%PDF-"),
        ("a.HTM", b"<!DOCTYPE html>"),
        ("a.json", b"{"),
        ("a", b"<!DOCTYPE html>"),
    ):
        assert glasslog(folder, "--replay", "bundle.zip", "-o", name).returncode == 0
        assert (folder / name).read_bytes().lstrip().startswith(begin), name


def test_report_without_a_bundle_is_the_same_but_for_its_time(folder: Path) -> None:
    done = glasslog(
        folder, "--log", "log", *ASKED, "--reply", "reply.txt", "--sign-key", "keys", "--format", "json", "-o", "b.json"
    )
    assert done.returncode == 0, done.stderr
    one, other = (json.loads((folder / name).read_text()) for name in ("report.json", "b.json"))
    assert one["examiner"].pop("finished") <= other["examiner"].pop("finished")
    assert one == other


def test_signature_is_verified_with_a_key_from_elsewhere(folder: Path) -> None:
    for algorithm in ("Ed25519", "ML-DSA-44"):
        done = glasslog(folder, "--verify", "report.json", "--key", fingerprint(folder, algorithm))
        assert (done.returncode, done.stdout.splitlines()[0]) == (0, "VERIFIED"), done.stderr
    done = glasslog(folder, "--verify", "report.json")
    assert "not compared with any that you trust" in done.stdout


@pytest.mark.parametrize(
    ("change", "status", "code"),
    [
        (lambda report, sig: (flip(report, 100), sig), 1, "REPORT-05"),
        (lambda report, sig: (report, sig.replace(b'"signature": "', b'"signature": "00')), 1, "REPORT-05"),
        (lambda report, sig: (report, sig[: len(sig) // 2]), 2, "REPORT-04"),
        (lambda report, sig: (b"%PDF-1.7\n" + report, sig), 2, "--replay"),
        (lambda report, sig: (b"<!DOCTYPE html>" + report, sig), 2, "--replay"),
        (lambda report, sig: (report, b"[]"), 2, "REPORT-04"),
        (lambda report, sig: (report, b'{"format":"glasslog-report-signature/1"}'), 2, "REPORT-04"),
        (lambda report, sig: (report, sig.replace(b"ML-DSA-44", b"Ed25519")), 2, "REPORT-04"),
        (lambda report, sig: (report, sig.replace(b"ML-DSA-44", b"none")), 2, "REPORT-04"),
        (lambda report, sig: (report, b"[" * 60_000), 2, "REPORT-04"),
    ],
)
def test_forged_report_or_signature_does_not_verify(
    folder: Path, tmp_path: Path, change: object, status: int, code: str
) -> None:
    pair = (folder / "report.json").read_bytes(), (folder / "report.json.sig").read_bytes()
    report, signature = change(*pair)  # type: ignore[operator]  # one of the functions above
    (tmp_path / "r.json").write_bytes(report)
    (tmp_path / "r.json.sig").write_bytes(signature)
    done = glasslog(tmp_path, "--verify", "r.json")
    assert done.returncode == status
    assert code in done.stdout + done.stderr


def test_key_that_did_not_sign_does_not_verify(folder: Path) -> None:
    done = glasslog(folder, "--verify", "report.json", "--key", "ab" * 32, "--json")
    assert (done.returncode, json.loads(done.stdout)["verified"]) == (1, False)


def test_statement_for_the_log_names_the_report(folder: Path) -> None:
    said = AuditReport.read(from_json((folder / "statement.json").read_bytes()))
    told = json.loads(glasslog(folder, "--replay", "bundle.zip", "--json").stdout)
    assert said.report.digest == {"sha256": bytes.fromhex(told["report_sha256"])}
    assert said.examiner.name == "Authority"
    assert said.software.digest == {"sha256": bytes.fromhex(measure_software().digest)}


@pytest.mark.extended
def test_pages_and_print_are_written(folder: Path) -> None:
    pytest.importorskip("typst", reason="needs typst, of the extra `report`")
    pytest.importorskip("jinja2", reason="needs jinja2, of the extra `report`")
    for form, begin in (("html", b"<!DOCTYPE html>"), ("pdf", b"%PDF-")):
        outputs: list[bytes] = []
        for name, run in (("one", glasslog), ("other", glasslog_process)):
            done = run(folder, "--replay", "bundle.zip", "--format", form, "-o", f"{name}.{form}")
            assert done.returncode == 0, done.stderr
            outputs.append((folder / f"{name}.{form}").read_bytes())
        assert outputs[0] == outputs[1]
        assert outputs[0].lstrip().startswith(begin)


def test_a_replay_repeats_the_answer_only_if_its_state_differs(folder: Path, tmp_path: Path) -> None:
    report = json.loads((folder / "report.json").read_text())
    answer = report["summary"]["answer"]
    heading, *others = glasslog(folder, "--replay", "bundle.zip").stdout.splitlines()
    assert (heading, [line.split()[0] for line in others]) == (answer["heading"], ["Trust", "report", "replay"])

    answer["state"] = "withdrawn"
    with zipfile.ZipFile(folder / "bundle.zip") as old, zipfile.ZipFile(tmp_path / "b.zip", "w") as new:
        for name in old.namelist():
            new.writestr(name, json.dumps(report) if name == "report.json" else old.read(name))
    done = glasslog(tmp_path, "--replay", "b.zip")
    assert (done.returncode, "rules conclude otherwise" in done.stdout) == (3, True)
    assert all(item["text"] in done.stdout for row in answer["rows"] for item in row["items"])


def test_a_report_on_the_whole_log_prints_its_conclusion(folder: Path) -> None:
    done = glasslog(folder, "--log", "log", *ASKED[:6])
    assert done.stdout.startswith("The log is intact, and its attestations are contradictory.\n")
    assert len(done.stdout.split()) < 50


def test_other_software_says_so(folder: Path, tmp_path: Path) -> None:
    data = (folder / "bundle.zip").read_bytes()
    with zipfile.ZipFile(folder / "bundle.zip") as old, zipfile.ZipFile(tmp_path / "b.zip", "w") as new:
        for name in old.namelist():
            new.writestr(name, old.read(name).replace(measure_software().digest.encode(), b"0" * 64))
    assert data != (tmp_path / "b.zip").read_bytes()
    done = glasslog(tmp_path, "--replay", "b.zip", "--format", "json", "-o", "again.json")
    assert done.returncode == 3
    assert "was made by software 0000" in done.stdout
    assert "DIFFERS from the bundle's report in: software\n" in done.stdout
    one, other = json.loads((folder / "report.json").read_text()), json.loads((tmp_path / "again.json").read_text())
    assert one == other
    assert one["software"]["digest"] == measure_software().digest


@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (("--log", "log"), "REPORT-01"),
        ((*ASKED,), "REPORT-01"),
        (("--log", "log", *ask("--model", "xyz")), "FILE-01"),
        (("--log", "log", *ask("--model", "reply.txt")), "FIND-03"),
        (("--log", "log", *ask("--question", "x" * 30_000)), "REPORT-01"),
        (("--log", "log", *ASKED, "--reply", "log/checkpoint-none"), "FILE-01"),
        (("--log", "log", *ask("--policy", "reply.txt")), "POLICY-"),
        (("--log", "log", *ask("--policy", "none")), "FILE-01"),
        (("--log", "log", *ASKED, "--format", "json", "-o", "none/r.json"), "FILE-08"),
        (("--log", "log", *ASKED, "--bundle", "none/b.zip"), "FILE-08"),
        (("--log", "log", *ASKED, "--format", "html", "-o", "r.pdf"), "REPORT-01"),
        (("--log", "log", *ASKED, "--against", "log/../log"), "VERIFY-04"),
        (("--log", "log", *ASKED, "--against", "none"), "FILE-01"),
        (("--log", "log", *ASKED, *["--against", "policy"] * 2), "VERIFY-04"),
        (("--log", "log", *ASKED, "--sign-key", "none"), "FILE-01"),
        (("--log", "log", *ASKED, "--sign-key", "keys"), "REPORT-01"),
        (("--log", "none", *ASKED), "FILE-01"),
        (("--replay", "policy"), "REPORT-03"),
        (("--replay", "none.zip"), "FILE-01"),
        (("--new-keys", "keys"), "FILE-10"),
        (("--verify", "policy"), "FILE-01"),
    ],
)
def test_wrong_order_is_one_line_and_a_next_step(folder: Path, arguments: tuple[str, ...], code: str) -> None:
    done = glasslog(folder, *arguments)
    assert done.returncode == 2
    assert code in done.stderr
    assert done.stderr.count("\n") == 1
    assert "Next: " in done.stderr


def test_reply_that_is_no_text_is_refused(folder: Path) -> None:
    (folder / "scan.jpg").write_bytes(b"\xff\xd8\xff")
    done = glasslog(folder, "--log", "log", *ASKED, "--reply", "scan.jpg")
    assert (done.returncode, "not a UTF-8 text" in done.stderr) == (2, True)


@pytest.mark.extended
def test_missing_renderer_names_the_extra(folder: Path, tmp_path: Path) -> None:
    (tmp_path / "jinja2.py").write_text("raise ModuleNotFoundError(\"No module named 'jinja2'\", name='jinja2')\n")
    path = f"{tmp_path}:{os.environ.get('PYTHONPATH', '')}"
    done = glasslog_process(folder, "--replay", "bundle.zip", "--format", "html", "-o", "x.html", PYTHONPATH=path)
    assert (done.returncode, "needs jinja2" in done.stderr) == (2, True)
    plain = glasslog_process(folder, "--replay", "bundle.zip", "--format", "json", "-o", "x.json", PYTHONPATH=path)
    assert plain.returncode == 0
