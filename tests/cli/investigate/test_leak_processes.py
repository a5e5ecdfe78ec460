"""An owner hands out watermarked copies on a running network, and an examiner traces one (WW7 to WW12)."""

from __future__ import annotations

import json
import shlex
import shutil
import subprocess
from collections import Counter
from collections.abc import Iterator
from contextlib import chdir
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from glasslog.encoding.statement import Statement, decode_statement
from glasslog.ledger.entry import SealedEntry, StatementEntry, decode_leaf
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.weight_watermark import WeightWatermarkPlan
from glasslog_lab.client import Client
from glasslog_lab.sealing.vault import Vault
from glasslog_store import Store
from glasslog_trials.testnet import Testnet as Network
from support.command_line import COMMAND, Outcome, run_command
from support.disguises import disguise_folder, load_weights, save_weights, write_llama
from support.graded_findings import CAVEATS
from support.running_publishers import Machine
from support.running_testnet import run_testnet, wait_for_replicas

pytestmark = pytest.mark.fork_server

OWNER, EXAMINER, THIRD, INSTITUTE = (
    f"--node net/{name}.example/config.toml" for name in ("lab-1", "institute-fr", "institute-br", "institute-de")
)
LOG = "--log net/institute-fr.example/data --policy net/policy"
COPY = f"watermark copy master --vault vault --institute institute-de.example {OWNER}"
BOTH = "--recipient Acme -o for-acme --recipient 'Borealis 株式会社' -o for-borealis"
ATTEST = "--attest --examiner 'Audit House' --source 'a public mirror'"


def run(line: str, status: int = 0) -> Outcome:
    done = run_command(line)
    assert done.returncode == status, done
    return done


@dataclass
class Leak:
    """The network after the second copy's secret was revealed, and what commands printed on the way."""

    network: Network
    seen: dict[str, Any] = field(default_factory=dict[str, Any])

    def run_as_publisher(self, line: str) -> Any:
        home = Path("publisher").absolute()
        machine = Machine(home) if home.exists() else Machine.of(home, self.network)
        return machine.run(*line.split(), "--node", next(iter(self.network.relays)), "--json").json

    def read_log(self) -> list[bytes]:
        with Store.open(self.network.labs[0].config.data, readonly=True) as store:
            return list(store.leaves(0, store.size))

    def count_own(self) -> Counter[str]:
        """Count the owner's public attestations by type, and its sealed entries."""
        leaves = (leaf for leaf in map(decode_leaf, self.read_log()) if isinstance(leaf, SealedEntry | StatementEntry))
        return Counter(
            "sealed"
            if isinstance(leaf, SealedEntry)
            else str(decode_statement(leaf.statement)["predicateType"]).split(":")[-2]
            for leaf in leaves
            if leaf.author == "lab-1.example"
        )


def make_copies_across_a_kill(leak: Leak) -> None:
    run(f"node beacon {INSTITUTE}")
    wait_for_replicas(leak.network)
    with subprocess.Popen([*COMMAND, *shlex.split(f"{COPY} {BOTH}")], stderr=subprocess.PIPE, text=True) as process:
        try:
            assert any("waiting for the next beacon value" in line for line in process.stderr or ())
        finally:
            process.kill()
    leak.seen["waiting"] = leak.count_own(), [*Path().glob("for-*")]
    wait_for_replicas(leak.network)
    run(f"node beacon {INSTITUTE}")
    leak.seen["copies"] = run(f"{COPY} {BOTH} --json").json["copies"]
    leak.seen["made"] = leak.count_own()


@pytest.fixture(scope="module")
def traced(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Leak]:
    folder = tmp_path_factory.mktemp("leak")
    # Not the shared network: these tests decide when beacon values are logged, and count all of the owner's entries.
    with run_testnet(folder / "net", publishers=1, beacon=False) as network:
        leak = Leak(network)
        with chdir(folder):
            write_llama(Path("master"))
            Vault.create(Path("vault"))
            make_copies_across_a_kill(leak)
            leak.run_as_publisher("watermark receipt for-borealis -o receipt")
            disguise_folder(Path("for-borealis"), Path("suspect"), "permute", "rotate", "pad", "int4")
            run(f"attest model suspect {THIRD} --wait")
            wait_for_replicas(network)
            run("watermark excerpt master -o excerpt")
            measure_suspects()
            wait_for_replicas(network)
            leak.seen["screened"] = run("watermark precheck suspect.residuals --vault vault --json").json
            chosen = leak.seen["screened"]["copies"][0]["id"]
            told = run(f"watermark reveal {chosen} --vault vault --receipt receipt -o case {LOG}").stdout
            assert "'suspect' (log index" in told
        yield leak


def measure_suspects() -> None:
    """Log the suspect's measurement, and some that the owner could influence."""
    write_llama(Path("other"), seed=1)
    shutil.copytree("master", "retokenized")
    Path("retokenized/tokenizer.json").write_text(Path("master/tokenizer.json").read_text().replace("w17", "x17"))
    disguise_folder(Path("for-borealis"), Path("second"), "int8")
    for master in ("other", "retokenized"):  # --node would refuse these
        run(f"watermark measure second --master {master} -o {master}.residuals {ATTEST} --independent")
        run(f"log submit {master}.residuals.finding.json {EXAMINER}")
    run(f"watermark measure for-borealis --master master -o supplied.residuals {ATTEST} {EXAMINER}")
    run(f"watermark measure suspect --master excerpt -o suspect.residuals {ATTEST} --independent {EXAMINER} --wait")


@pytest.fixture
def leak(traced: Leak, monkeypatch: pytest.MonkeyPatch) -> Leak:
    monkeypatch.chdir(traced.network.folder.parent)
    return traced


def judge(name: str, status: int, more: str = "") -> Any:
    return run(f"watermark test {name}.residuals --case case {LOG} --json {more}", status).json


def list_failed(result: Any) -> dict[str, str]:
    return {rule["rule"]: rule["note"] for rule in result["rules"] if rule["state"] == "broken"}


def test_a_killed_command_resumes_and_logs_nothing_twice(leak: Leak) -> None:
    announced = {"model": 1, "weight-watermark-plan": 1, "weight-watermark": 2}
    assert leak.seen["waiting"] == ({**announced, "sealed": 2}, [])
    assert leak.seen["made"] == {**announced, "sealed": 4}
    before, weights = leak.count_own(), Path("for-acme/model.safetensors").read_bytes()
    shutil.rmtree("for-acme")
    assert run(f"{COPY} {BOTH} --json").json["copies"] == leak.seen["copies"]
    assert (Path("for-acme/model.safetensors").read_bytes(), leak.count_own()) == (weights, before)
    assert not [*Path().glob(".*")]


def test_the_owner_finds_the_copy_privately(leak: Leak) -> None:
    rows = leak.seen["screened"]["copies"]
    assert [(row["number"], row["would_be"]) for row in rows] == [(2, "evidence"), (1, "nothing")]
    run("watermark measure master --master master -o master.residuals")
    assert "clears nobody" in run("watermark precheck master.residuals --vault vault", 4).stdout


def test_a_leak_test_names_the_copy_and_gives_the_caveats(leak: Leak) -> None:
    result, text = judge("suspect", 0), run(f"watermark test suspect.residuals --case case {LOG}").stdout
    assert (result["grade"], result["copy"]["number"], result["copy"]["recipient"]) == (
        "evidence",
        2,
        "Borealis 株式会社",
    )
    assert result["log10_bound"] < -12
    assert result["copy"]["delivered"] == leak.seen["copies"][1]["delivered"]
    assert "@" in result["copy"]["receipt"]["author"]
    assert "lab-1.example recorded delivering that copy to 'Borealis 株式会社'" in text
    assert "Borealis" not in json.dumps(result["finding"])
    screened = run("watermark precheck suspect.residuals --vault vault").stdout
    for told in (
        text,
        screened,
        result["does_not_show"],
        json.dumps(result["finding"]),
        json.dumps(leak.seen["screened"]),
    ):
        assert [caveat for caveat in CAVEATS if caveat not in told] == []


def test_the_logged_finding_is_evidence_and_the_log_names_no_recipient(leak: Leak) -> None:
    finding = run(f"watermark test suspect.residuals --case case {LOG} {EXAMINER} --wait --json").json
    root = finding["statements"][0]["statement"]["subject"][0]["digest"][TENSORS]
    wait_for_replicas(leak.network)
    assert "Evidence by weight watermark" in run_command(f"model assess {root} {LOG} --verbose").stdout
    log = b"".join(leak.read_log())
    for secret in (b"Borealis", b"Acme", bytes.fromhex(leak.seen["copies"][0]["content_root"])):
        assert secret not in log


@pytest.mark.parametrize(("name", "what"), [("other", "another master"), ("retokenized", "another vocabulary")])
def test_another_master_or_vocabulary_gives_no_test(leak: Leak, name: str, what: str) -> None:
    result = judge(name, 1)
    assert (result["outcome"], "z" in result, result["copy"]["recipient"]) == ("unable", False, None)
    assert what in list_failed(result)["COINS-32"]
    refused = run(f"watermark measure suspect --master {name} -o refused {ATTEST} {EXAMINER}", 2)
    assert (refused.stderr.split()[0], Path("refused").exists()) == ("COINS-32", False)


def test_changed_residuals_give_no_test(leak: Leak) -> None:
    data = Path("suspect.residuals").read_bytes()
    Path("changed.residuals").write_bytes(data[:-1] + bytes([data[-1] ^ 1]))
    assert list(list_failed(judge("changed", 1))) == ["COINS-01"]


def test_a_suspect_logged_after_the_reveal_gives_no_test(leak: Leak) -> None:
    disguise_folder(Path("for-borealis"), Path("late"), "pad")
    run(f"watermark measure late --master master -o late.residuals {ATTEST} --independent {EXAMINER} --wait")
    assert list(list_failed(judge("late", 1))) == ["COINS-01", "COINS-04"]


def test_files_from_the_owner_give_at_most_a_lead(leak: Leak) -> None:
    result = judge("supplied", 3, "--suspect-since 2999-01-01")
    assert (result["grade"], result["z"] > 100) == ("lead", True)
    assert [rule["rule"] for rule in result["rules"] if rule["state"] != "held"] == ["COINS-33"]


def test_a_plan_later_than_the_beacon_gives_no_test(leak: Leak, monkeypatch: pytest.MonkeyPatch) -> None:
    """This owner's client holds the plan back until the copy is made."""
    held, submit = list[Statement](), Client.submit

    def hold_back(client: Client, statements: list[Statement], **options: Any) -> Any:
        if statements[0]["predicateType"] == WeightWatermarkPlan.type_uri():
            held.append(statements[0])
            return [SimpleNamespace(index=lambda _: 0)]
        receipts = submit(client, statements, **options)
        if options.get("wait"):  # the announcement is published
            wait_for_replicas(leak.network)
            run(f"node beacon {INSTITUTE}")
        return receipts

    with monkeypatch.context() as patched:
        patched.setattr(Client, "submit", hold_back)
        [copy] = run(f"{COPY} --recipient Cirrus -o for-cirrus --strength 0.03 --json").json["copies"]
    with Client(OWNER.split()[1]) as client:
        client.submit(held[:1], wait=True)
    run(f"watermark measure for-cirrus --master master -o cirrus.residuals {ATTEST} --independent {EXAMINER} --wait")
    run(f"watermark reveal {copy['id']} --vault vault -o cirrus.case {LOG}")
    result = run(f"watermark test cirrus.residuals --case cirrus.case {LOG} --json", 1).json
    assert list(list_failed(result)) == ["COINS-32"]
    assert "was logged after the announcement" in result["says"]


def test_a_recipient_is_not_named_for_a_suspect_of_unknown_age(leak: Leak) -> None:
    told = run(f"watermark test supplied.residuals --case case {LOG}", 3).stdout
    assert ("No recipient is named" in told, "Borealis" in told) == (True, False)


def test_a_suspect_without_comparable_matrices_cannot_be_screened(leak: Leak) -> None:
    save_weights(
        Path("norms.safetensors"), {name: one for name, one in load_weights(Path("master")).items() if one.ndim == 1}
    )
    run("watermark measure norms.safetensors --master master -o norms.residuals")
    assert run("watermark precheck norms.residuals --vault vault --json", 1).json["would_be"] is None


def test_a_dry_run_leaves_no_measurement_that_could_never_be_attested(leak: Leak) -> None:
    line = f"watermark measure suspect --master master -o dry.residuals {ATTEST} {EXAMINER} --dry-run"
    assert "Keep it" not in run(line).stderr
    assert run(f"{line} --json").json["measured"]["residuals"] is None
    assert [*Path().glob("dry.*")] == []


def test_a_repeated_measurement_names_the_command_that_logs_the_first(leak: Leak) -> None:
    line = f"watermark measure other --master master -o unsent.residuals {ATTEST}"
    run(line)  # it leaves the same files as a submission that failed
    step = run(f"{line} {EXAMINER}", 2).stderr.partition("glasslog ")[2]
    assert "published" in run(step).stdout


def test_a_master_with_two_models_is_refused_with_a_step_that_the_command_has(leak: Leak) -> None:
    shutil.copytree("master", "two")
    shutil.copyfile("other/model.safetensors", "two/draft.safetensors")
    told = run(f"{COPY.replace('master', 'two')} --recipient A -o a", 2).stderr
    assert (told.split()[0], "--main" in told) == ("MODEL-01", False)


def test_a_master_with_a_secret_file_is_neither_logged_nor_copied(leak: Leak) -> None:
    shutil.copytree("master", "careless")
    Path("careless/credentials.json").write_text('{"password": "hunter2"}')
    before = leak.count_own()
    refusal = run(f"{COPY.replace('master', 'careless')} --recipient A -o careless-copy", 2).stderr
    assert refusal.startswith("GATE-05")
    assert "credentials.json" in refusal
    assert (leak.count_own(), Path("careless-copy").exists()) == (before, False)


def test_a_publisher_makes_a_copy(leak: Leak) -> None:
    Vault.create(Path("publisher-vault"))
    line = "watermark copy master --vault publisher-vault --without-institute --recipient Acme -o from-publisher"
    [copy] = leak.run_as_publisher(line)["copies"]
    wait_for_replicas(leak.network)
    run(f"watermark reveal {copy['id']} --vault publisher-vault -o publisher.case {LOG}")
    result = run(f"watermark test suspect.residuals --case publisher.case {LOG} --json", 1).json
    assert ("@" in result["owner"], "COINS-03" in list_failed(result)) == (True, True)


@pytest.mark.parametrize(
    ("line", "code"),
    [
        (f"{COPY} --recipient A --recipient B -o a", "COINS-34"),
        (f"{COPY} --recipient A -o a --recipient A -o b", "COINS-34"),
        (f"{COPY} --recipient ' ' -o a", "COINS-34"),
        (f"{COPY} --recipient A -o a --strength nan", "COINS-31"),
        (f"{COPY} --recipient Acme -o a --strength 0.02", "COINS-20"),
        (f"{COPY} --recipient A -o master/a", "FILE-08"),
        (f"{COPY} --recipient A -o for-borealis", "FILE-10"),
        (f"{COPY} --recipient Acme -o for-borealis", "FILE-10"),
        (f"{COPY} --recipient Acme -o for-acme --new-secret", "FILE-10"),
        (f"{COPY.replace('master', 'excerpt')} --recipient A -o a", "COINS-27"),
        (f"watermark receipt for-acme -o receipt {THIRD}", "FILE-10"),
        ("watermark measure suspect -o a", "COINS-34"),
        ("watermark measure suspect --master master --plan plan -o a", "COINS-34"),
        ("watermark measure suspect --master master -o a --attest", "COINS-34"),
        ("watermark measure suspect --master master -o a --attest --examiner E --independent", "COINS-34"),
        ("watermark measure suspect --master master -o a --examiner E", "COINS-34"),
        ("watermark measure suspect --master master -o a --vault vault", "COINS-34"),
        (f"watermark measure suspect --master master -o a {EXAMINER}", "COINS-34"),
        (f"watermark measure suspect --master master -o a {ATTEST} --vault vault --dry-run", "COINS-34"),
        ("watermark measure suspect --master master -o suspect.residuals", "FILE-10"),
        ("watermark precheck suspect.residuals", "COINS-34"),
        ("watermark precheck other.residuals --vault vault", "COINS-35"),
        ("watermark precheck case --vault vault", "COINS-30"),
        (f"watermark reveal {'ab' * 32} --vault vault -o a {LOG}", "COINS-35"),
        (f"watermark reveal 2 --vault vault -o a {LOG}", "COINS-35"),
        (f"watermark reveal FIRST --vault vault --receipt receipt -o a {LOG}", "COINS-36"),
    ],
)
def test_a_refusal_writes_and_logs_nothing(leak: Leak, line: str, code: str) -> None:
    before = leak.count_own(), {*Path().iterdir(), *Path("vault/coins").iterdir()}
    assert run(line.replace("FIRST", leak.seen["copies"][0]["id"]), 2).stderr.split()[0] == code
    assert (leak.count_own(), {*Path().iterdir(), *Path("vault/coins").iterdir()}) == before
