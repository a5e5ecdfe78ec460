"""Pasted values and small files are read in spite of white space. With markup they get an error, and no verdict."""

import re
import textwrap

import pytest

from glasslog_host.errors import OperatingError
from glasslog_host.files.genesis_file import load_genesis
from glasslog_host.keys.key_files import read_token
from glasslog_reader.checkpoint_files import read_note_file
from support.command_line import run_cli
from support.running_publishers import Machine
from support.weights_files import make_given, make_safetensors

FILE_FORMS = {
    "no final newline": str.rstrip,
    "blank lines around": lambda text: f"\n\n{text}\n\n",
    "spaces at line ends": lambda text: text.replace("\n", " \n"),
    "CRLF": lambda text: text.replace("\n", "\r\n"),
    "byte order mark": lambda text: f"\ufeff{text}",
}
MARKED_UP = {
    "quoted in a reply": lambda text: textwrap.indent(text, "> > ", lambda _: True).replace("\n", "\r\n"),
    "code fence": lambda text: f"```text\n{text}```",
    "in quotation marks": lambda text: f"\u201c{text.strip()}\u201d",
    "below an attribution": lambda text: "On Monday, the lab wrote:\n" + textwrap.indent(text, "> ", lambda _: True),
    "no-break spaces": lambda text: text.replace(" ", "\u00a0"),
}
VALUE_FORMS = ("{}", " {}\r\n", "{}\u00a0")
OTHER_FACTS = " --placed 2026-01-01 --access weights"
in_every_form = pytest.mark.parametrize("paste", FILE_FORMS.values(), ids=FILE_FORMS)


@pytest.fixture(scope="module")
def release(shared_network, tmp_path_factory):
    folder, lab = tmp_path_factory.mktemp("pasted") / "files", shared_network.labs[0]
    folder.mkdir()
    (folder / "program").write_text("for pasted values")
    options = ("--name", "pasted@1", "--license", "mit", "--node", lab.config_path, "--json")
    published = run_cli("publish", folder, *options)
    assert published.returncode == 0, published
    return folder, lab


@in_every_form
def test_a_trust_policy_a_genesis_and_a_token(paste, release, shared_network, tmp_path):
    folder, lab = release
    genesis = shared_network.policy_path.with_name("genesis")
    for original in (shared_network.policy_path, genesis, lab.config.token_path):
        (tmp_path / original.name).write_bytes(paste(original.read_text()).encode())
    assert run_cli("verify", folder, "--publisher", lab.name, "--policy", tmp_path / "policy").returncode == 0
    assert load_genesis(tmp_path / "genesis").hash == load_genesis(genesis).hash
    (tmp_path / "token").chmod(0o600)
    assert read_token(tmp_path / "token") == read_token(lab.config.token_path)


@pytest.mark.parametrize("paste", MARKED_UP.values(), ids=MARKED_UP)
def test_markup_in_a_file_is_refused_with_its_line(paste, release, shared_network, tmp_path):
    folder, lab = release
    genesis = shared_network.policy_path.with_name("genesis")
    for original in (shared_network.policy_path, genesis):
        (tmp_path / original.name).write_bytes(paste(original.read_text()).encode())
    refused = run_cli("verify", folder, "--publisher", lab.name, "--policy", tmp_path / "policy")
    assert refused.returncode == 2
    assert re.search(r"policy: .*line \d", refused.stderr), refused
    with pytest.raises(OperatingError, match="line 1"):
        load_genesis(tmp_path / "genesis")

    (tmp_path / "checkpoint").write_bytes(paste(read_note_file(folder / "glasslog.proof").decode()).encode())
    assert run_cli("verify", tmp_path / "checkpoint", "--policy", shared_network.policy_path).returncode == 2


@pytest.mark.extended
@in_every_form
def test_a_checkpoint_is_not_taken_for_tampered(paste, release, shared_network, tmp_path):
    note, file = read_note_file(release[0] / "glasslog.proof").decode(), tmp_path / "checkpoint"
    trust = ("--policy", shared_network.policy_path)
    file.write_bytes(paste(note).encode())
    assert run_cli("verify", file, *trust).returncode == 0
    assert read_note_file(file).decode() == note
    origin, size, rest = note.split("\n", 2)
    file.write_bytes(paste(f"{origin}\n{int(size) + 1}\n{rest}").encode())
    assert run_cli("verify", file, *trust).returncode in (1, 3)


@pytest.mark.extended
@pytest.mark.parametrize("form", VALUE_FORMS)
def test_an_author_an_address_and_a_digest(form, release, shared_network, tmp_path):
    folder, lab = release
    trust, url = ("--policy", shared_network.policy_path), form.format(f"http://{lab.config.http.bind}")
    verify = ("verify", folder, "--publisher", form.format(lab.name.title()), *trust)
    verified = run_cli(*verify, "--log", url, "--json")
    assert verified.returncode == 0, verified
    assert run_cli(*verify, env={"GLASSLOG_LOG": url}).returncode == 0
    digest = form.format(verified.json["release"]["attestation"].upper())
    proved = run_cli("log", "prove", digest, "--log", url, "-o", tmp_path / "bundle")
    assert proved.returncode == 0, proved


@pytest.mark.extended
def test_a_request_is_found_in_a_mail_and_two_are_ambiguous(shared_network, tmp_path):
    url, sponsor = next(iter(shared_network.relays.items()))
    machine, options = Machine(tmp_path), ("--sponsor", url, "--policy", shared_network.policy_path)
    printed = [machine.run("publisher", "new", label, *options).stdout for label in ("pasted-a", "pasted-b")]
    line = next(line for line in printed[0].splitlines() if line.startswith("glasslog-publisher-request:"))
    mail = textwrap.fill(f"Please admit {line}\nThanks", 30)
    admit = ("publisher", "admit", "--node", sponsor.config_path)
    for text in (f"`{line}`", mail, printed[0]):
        assert "pasted-a@" in machine.run(*admit, text).stdout
    assert "2 different requests" in machine.run(*admit, "".join(printed), status=2).stderr
    assert "incomplete" in machine.run(*admit, line[:-9], status=2).stderr


@pytest.mark.parametrize(
    ("paste", "status"),
    [
        (lambda text: "".join(textwrap.fill(line, 76) + "\n" for line in text.splitlines()), 0),
        (lambda text: text.replace("+", " ").replace("/", " "), 2),
        (lambda text: text.replace("\n", "\n\n"), 2),
        (lambda text: text.replace("\n", " "), 2),
        (lambda text: text.replace("\n", "\\n"), 2),
        (lambda text: text.replace("\u2014", "--"), 2),
    ],
)
def test_a_damaged_checkpoint_is_read_or_gets_no_verdict(paste, status, release, shared_network, tmp_path):
    file = tmp_path / "checkpoint"
    file.write_bytes(paste(read_note_file(release[0] / "glasslog.proof").decode()).encode())
    assert run_cli("verify", file, "--policy", shared_network.policy_path).returncode == status


@pytest.mark.parametrize("form", ['"{}"', "`{}`", "{}."])
def test_an_author_with_markup_gets_an_error_and_no_verdict(form, release, shared_network):
    folder, lab = release
    for option in ("--publisher", "--pinned-by"):
        refused = run_cli("verify", folder, option, form.format(lab.name), "--policy", shared_network.policy_path)
        assert (refused.returncode, "VERIFY-06" in refused.stdout + refused.stderr) == (2, True), refused
    where = ("--log", f"http://{lab.config.http.bind}", "--policy", shared_network.policy_path)
    refused = run_cli("monitor", "--me", form.format(lab.name), *where, "--state", folder.with_name("state"))
    assert (refused.returncode, "MONITOR-04" in refused.stderr) == (2, True), refused


def test_an_address_in_a_variable_may_keep_its_quotation_marks(release, shared_network):
    folder, lab = release
    verify = ("verify", folder, "--publisher", lab.name, "--policy", shared_network.policy_path)
    verified = run_cli(*verify, env={"GLASSLOG_LOG": f'"http://{lab.config.http.bind}"'})
    assert verified.returncode == 0, verified


def test_a_name_in_quotation_marks_is_not_published(release):
    folder, lab = release
    refused = run_cli("publish", folder, "--name", "\u201cm@1\u201d", "--license", "MIT", "--node", lab.config_path)
    assert (refused.returncode, "--name 'm@1'" in refused.stderr) == (2, True), refused


@pytest.mark.parametrize(
    "command",
    [
        "attest dataset rows.jsonl --source synthetic",
        "attest model model.safetensors",
        "attest release --subject model.safetensors --purl pkg:generic/m@1 --version 1 --model m" + OTHER_FACTS,
    ],
)
def test_a_licence_may_be_spelt_as_in_model_cards(command, tmp_path):
    (tmp_path / "rows.jsonl").write_text('{"a": 1}\n')
    (tmp_path / "model.safetensors").write_bytes(make_safetensors({"a": make_given("F32", (2,))}))
    attested = run_cli(*command.split(), "--license", "apache-2.0", cwd=tmp_path)
    assert attested.returncode == 0, attested
    assert '"Apache-2.0"' in attested.stdout


def test_a_published_licence_has_its_spdx_spelling(release, shared_network):
    folder, lab = release
    verified = run_cli("verify", folder, "--publisher", lab.name, "--policy", shared_network.policy_path, "--json")
    assert '"MIT"' in verified.stdout


def test_free_text_is_left_as_it_is(tmp_path):
    text = f"`{'AB' * 32}` "
    (tmp_path / "rows.jsonl").write_text('{"a": 1}\n')
    attested = run_cli(
        "attest", "dataset", "rows.jsonl", "--source", "synthetic", "--version", text.strip(), cwd=tmp_path
    )
    assert text.strip() in attested.stdout
