"""Without options, `verify` asks a log and refuses what an allowlist would (specs/reference/verifying.md)."""

import json
import shlex
import shutil
import socket
import threading
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from glasslog.bundle.builder import make_dated_bundle
from glasslog.bundle.model_proof import ModelProof, merge_bundles
from glasslog.predicates.base import list_subjects, statement_id
from glasslog.predicates.field_types import TENSORS
from glasslog.predicates.model import CardClaims, pin_base
from glasslog.trust.policy import Policy, write_addresses
from support.approved_models import THIRD_LAB, ApprovedModels, cite, codes, make_pin, weights
from support.audit_ledger import LAB, OTHER_LAB
from support.command_line import run_cli
from support.hub_pins import HubPins, name_code
from support.hub_server import serve_hub
from support.monitored_log import withdraw
from support.web_server import Reply, serve, serve_folder


class Scene(ApprovedModels):
    def __init__(self, stack):
        super().__init__()
        self._stack = stack
        self.indices = []

    def log(self, author, *statements):
        indices = super().log(author, *statements)
        self.indices += indices
        return indices

    def release_with_proof(self, author, name, *bases):
        """Release a folder with a proof file that has every entry so far."""
        model, release = self.release(author, name, *bases)
        self.publish()
        bundles = merge_bundles(make_dated_bundle(self.world.reader(), index) for index in self.indices)
        Path(name, "glasslog.proof").write_bytes(ModelProof(statement_id(release), bundles).encode())
        return model, release

    def serve_copy(self):
        """Return the address of the log as it is now."""
        self.publish()
        copy = shutil.copytree("site", f"copy-{len(self.world.leaves)}", dirs_exist_ok=True)
        return self._stack.enter_context(serve_folder(Path(copy).absolute()))

    def find_dead_address(self):
        unused = self._stack.enter_context(socket.socket())
        unused.bind(("127.0.0.1", 0))
        return f"http://127.0.0.1:{unused.getsockname()[1]}"

    def give_addresses(self, *addresses):
        names = [member.name for member in self.world.membership.validators]
        Path("addressed").write_bytes(write_addresses(self.world.policy, dict(zip(names, addresses))).format())  # noqa: B905  the others get none

    def verify(self, model, *options, publisher=LAB, policy="policy"):
        self.publish()
        return run_cli("verify", model, "--publisher", publisher, "--policy", policy, *options)

    def check(self, model, *options, **named):
        verdict = self.verify(model, "--json", *options, **named).json
        return verdict["status"], codes(verdict)


@pytest.fixture
def log(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    with ExitStack() as stack:
        yield Scene(stack)


def read_advised_option(outcome):
    """Return the last option that the next step advises, as a user would type it."""
    step = outcome.stderr.rpartition("Next: ")[2]
    return shlex.split(step.rpartition("add ")[2].partition(" to ")[0])


# --- which log is asked ---


def test_without_a_log_there_is_no_verdict_until_the_user_asks_for_an_offline_one(log):
    log.release_with_proof(LAB, "model")
    unasked = log.verify("model", "--", "touch", "started")
    assert (unasked.returncode, "no log was asked" in unasked.stderr, Path("started").exists()) == (2, True, False)
    assert log.ask("model", publisher=LAB, policy="policy")["status"] == 2
    offline = log.verify("model", *read_advised_option(unasked))
    assert (offline.returncode, offline.stdout.split(":")[0]) == (0, "VERIFIED offline")
    Path("model/config.json").write_text("{}")
    assert log.check("model") == (1, ["file-changed"])


def test_without_a_network_the_next_step_works_only_if_there_is_a_proof_file(log):
    log.release_with_proof(LAB, "model")
    log.give_addresses(*(log.find_dead_address() for _ in range(4)))
    unreachable = log.verify("model", policy="addressed")
    assert unreachable.returncode == 2
    assert log.check("model", *read_advised_option(unreachable), policy="addressed") == (0, [])
    Path("model/glasslog.proof").unlink()
    assert "--offline" not in log.verify("model", policy="addressed").stderr


def test_a_contexts_node_is_asked_and_gives_way_to_the_policys_addresses(log):
    _, release = log.release(LAB, "model")
    stale = log.serve_copy()
    log.release(LAB, "later")
    log.add(LAB, withdraw(release))
    current = log.serve_copy()
    log.give_addresses(current)
    assert run_cli("context", "add", "stale", "--node", stale).returncode == 0
    assert run_cli("context", "use", "stale").returncode == 0
    assert log.check("later") == (1, ["not-released"])
    assert log.check("later", policy="addressed") == (0, [])

    for name, node in (("down", log.find_dead_address()), ("current", current)):
        assert run_cli("context", "add", name, "--node", node).returncode == 0
        assert run_cli("context", "use", name).returncode == 0
        assert log.check("model", policy="addressed") == (1, ["withdrawn"])
    assert log.check("model") == (1, ["withdrawn"])


def test_a_log_that_the_user_names_is_the_only_one_asked(log):
    log.release(LAB, "model")
    with serve(lambda *_: Reply(404)) as (address, asked):
        log.give_addresses(address)
        assert log.check("model", "--log", log.find_dead_address(), policy="addressed") == (2, ["SOURCE-02"])
    assert asked == []


def test_a_silent_validator_is_not_waited_for(log):
    log.release(LAB, "model")
    current, is_done = log.serve_copy(), threading.Event()
    with serve(lambda *_: is_done.wait() and Reply(404)) as (silent, _):
        log.give_addresses(f"{silent}/1", f"{silent}/2", current, f"{current}/")
        try:
            assert log.check("model", policy="addressed") == (0, [])
        finally:
            is_done.set()


def test_a_validator_cannot_announce_a_new_checkpoint_and_then_serve_an_old_one(log, monkeypatch):
    monkeypatch.setattr("glasslog_api.verify.rules.log_verdict._CATCH_UP_SECONDS", 0)
    _, release = log.release(LAB, "model")
    log.publish()
    old = Path(shutil.copytree("site", "old"))
    log.add(LAB, withdraw(release))
    current = log.serve_copy()
    origin, _, rest = Path("site/checkpoint").read_bytes().split(b"\n", 2)

    def switch(path, count):
        if path == "/checkpoint" and count == 0:
            return Reply(body=b"\n".join([origin, b"1000", rest]))
        file = old / path.removeprefix("/")
        return Reply(body=file.read_bytes()) if file.is_file() else Reply(404)

    with serve(switch) as (dishonest, asked):
        log.give_addresses(dishonest, current)
        assert log.check("model", policy="addressed") == (1, ["withdrawn"])
    assert asked.count("/checkpoint") > 1


@pytest.mark.parametrize("withdrawn", ["model", "base"])
def test_a_withdrawal_that_this_machine_has_seen_counts_offline(log, withdrawn):
    base, base_release = log.release(OTHER_LAB, "base")
    _, release = log.release_with_proof(LAB, "model", cite(base))
    log.release_with_proof(LAB, "unrelated")
    if withdrawn == "model":
        log.add(LAB, withdraw(release))
    else:
        log.add(OTHER_LAB, withdraw(base_release))
    assert log.check("model", "--offline") == (0, [])
    online = log.check("model", "--log", "site")
    assert online[0] == 1
    assert log.check("model", "--offline") == online
    assert log.check("unrelated", "--offline") == (0, [])


def test_a_rule_that_needs_a_log_does_not_hide_a_remembered_withdrawal(log):
    _, release = log.release_with_proof(LAB, "model")
    log.add(LAB, withdraw(release))
    assert log.check("model", "--log", "site") == (1, ["withdrawn"])
    rules = f'[[allow]]\npublishers = ["{LAB}"]\n[[allow]]\npinned_by = ["{LAB}"]\n'
    Path("rules.toml").write_text(f'policy = "policy"\noffline = true\n{rules}')
    done = run_cli("verify", "model", "--allowlist", "rules.toml", "--json")
    assert (done.returncode, [reason["code"] for reason in done.json["reasons"]]) == (2, ["no-log", "withdrawn"])


# --- accepting an objection ---


def test_accepting_one_objection_accepts_no_other(log):
    first, first_release = log.release(OTHER_LAB, "first")
    second, second_release = log.release(OTHER_LAB, "second")
    _, release = log.release(LAB, "merged", cite(first), cite(second))
    (index,) = log.add(OTHER_LAB, withdraw(first_release))
    accepting = read_advised_option(log.verify("merged", "--log", "site"))
    assert accepting == ["--accept", str(index)]
    assert log.check("merged", "--log", "site", *accepting) == (0, [])
    assert log.judge("merged", {"publishers": LAB})["next"].endswith(f"add {index} to accept in the rule")
    assert log.judge("merged", {"publishers": LAB, "accept": [index]})["status"] == 0
    assert codes(log.ask("merged", allowlist="allowlist.toml", strict=True)) == ["source-withdrawn"]
    assert codes(log.ask("merged", allowlist="allowlist.toml", accept=index)) == ["ALLOWLIST-02"]

    (later,) = log.add(OTHER_LAB, withdraw(second_release))
    assert log.check("merged", "--log", "site", *accepting) == (1, ["source-withdrawn"])
    assert log.judge("merged", {"publishers": LAB, "accept_warnings": "source-withdrawn"})["status"] == 0
    (own,) = log.add(LAB, withdraw(release))
    everything = log.ask("merged", publisher=LAB, policy="policy", log="site", accept=[index, later, own])
    assert codes(everything) == ["withdrawn"]


@pytest.mark.parametrize("value", ["source-withdrawn", "withdrawn", "stale-checkpoint", "", "-1", "1.0"])
def test_accept_takes_only_an_index_or_the_code_of_an_objection_without_one(log, value):
    log.release(LAB, "model")
    assert log.check("model", "--log", "site", f"--accept={value}") == (2, ["VERIFY-06"])


# --- rules ---


@pytest.mark.parametrize("vetoed", ["model", "base"])
def test_an_approvers_veto_counts_in_every_rule_but_its_pin_vouches_only_in_its_own(log, vetoed):
    base, _ = log.release(OTHER_LAB, "base")
    log.release(LAB, "model", cite(base))
    rules = {"publishers": LAB}, {"pinned_by": THIRD_LAB, "source": "hf://approved/*"}
    pin = log.pin(THIRD_LAB, vetoed)
    assert log.judge("model", *rules)["status"] == 0
    log.add(THIRD_LAB, withdraw(pin))
    assert log.judge("model", *rules)["status"] == 1
    assert log.judge("model", rules[0])["status"] == 0

    log.pin(LAB, "tuned", bases=["org/unknown"])
    log.pin(THIRD_LAB, "unknown")
    assert codes(log.judge("tuned", {"pinned_by": LAB, "licenses": "MIT"}, rules[1])) == ["unknown-license"]


def test_the_license_option_checks_ancestors_with_and_without_an_allowlist(log):
    base, _ = log.release(OTHER_LAB, "base", licence="CC-BY-NC-4.0")
    log.release(LAB, "model", cite(base))
    assert log.check("model", "--log", "site", "--license", "MIT") == (1, ["ancestor-license"])
    assert log.check("model", "--log", "site", "--license", "MIT", "--license", "CC-BY-NC-4.0") == (0, [])
    assert codes(log.ask("model", allowlist=log.save({"publishers": LAB}), license="MIT")) == ["ancestor-license"]


def test_a_bundle_that_the_log_shows_as_withdrawn_fails(log):
    model, _ = log.release(LAB, "model")
    log.publish()
    Path("bundle").write_bytes(make_dated_bundle(log.world.reader(), log.indices[0]))
    command = "verify", "bundle", "--policy", "policy"
    assert run_cli(*command, "--json").json["statement"]["predicateType"] == model["predicateType"]
    assert run_cli(*command, "--log", "site").returncode == 0
    (index,) = log.add(LAB, withdraw(model))
    log.publish()
    withdrawn = run_cli(*command, "--log", "site")
    assert (withdrawn.returncode, f"log index {index}" in withdrawn.stderr) == (1, True)
    assert run_cli(*command).returncode == 0


# --- an adapter's base ---


@pytest.fixture
def hub(log, tmp_path):
    for served in serve_hub(tmp_path / "hub-cache"):
        yield HubPins(log, served)


def release_adapter(log, base_name, *bases, **options):
    configuration = {"peft_type": "LORA", "base_model_name_or_path": base_name}
    (weights("adapter") / "adapter_config.json").write_text(json.dumps(configuration))
    log.release(LAB, "adapter", *bases, **options)


@pytest.mark.parametrize("cited_by", ["commit", "attestation", "root"])
def test_an_adapters_cited_base_is_vouched_for_only_as_long_as_a_loader_would_get_it(log, hub, cited_by):
    commit = hub.push("base")
    if cited_by == "attestation":
        reference = cite(log.release(OTHER_LAB, "base")[0])
    else:
        pin = make_pin(weights("base"), "org/base")
        reference = cite(pin, by_id=False)
        if cited_by == "commit":
            reference = pin_base("org/base", commit, list_subjects(pin)[0].digest[TENSORS], CardClaims(None, ()))
    release_adapter(log, "org/base", reference)
    (checked,) = log.verify("adapter", "--log", "site", "--json").json["references"]
    assert (checked["reference"], checked["verified"]) == ("hf://org/base", True)

    hub.push("base", {"README.md": b"A better card."})
    assert log.check("adapter", "--log", "site") == (0, [])
    hub.push("code")
    for change in ({"seed": "other"}, {"files": {"modeling.py": b"pass"}}, {"files": name_code("org/code")}):
        hub.push("base", **change)
        assert log.check("adapter", "--log", "site") == (1, ["outside-reference"]), change


def test_citing_another_model_does_not_vouch_for_an_adapters_base(log, hub):
    hub.push("base")
    release_adapter(log, "org/base", cite(log.release(OTHER_LAB, "other")[0]))
    assert log.check("adapter", "--log", "site") == (1, ["outside-reference"])


def test_an_allowlist_needs_a_rule_even_for_a_cited_base(log, hub):
    commit = hub.push("base")
    release_adapter(log, "org/base")
    assert log.check("adapter", "--log", "site") == (0, [])
    assert codes(log.judge("adapter", {"publishers": LAB})) == ["outside-reference"]
    hub.pin("base", commit)
    assert log.judge("adapter", {"publishers": LAB}, {"pinned_by": LAB})["status"] == 0


def test_a_cited_base_that_is_named_by_the_authors_own_path_is_left_to_the_user(log):
    base, release = log.release(OTHER_LAB, "base")
    release_adapter(log, "/no/such/folder/base", cite(base), base="base")
    verified = log.verify("adapter", "--log", "site")
    assert (verified.returncode, "verify the base that you load" in verified.stdout) == (0, True)
    log.add(OTHER_LAB, withdraw(release))
    assert log.check("adapter", "--log", "site") == (1, ["source-withdrawn"])


def test_only_web_addresses_in_a_policy_are_asked(log):
    log.release_with_proof(LAB, "model")
    policy = Policy.parse(Path("policy").read_bytes())
    Path("addressed").write_bytes(replace(policy, logs=tuple((key, "site") for key, _ in policy.logs)).format())
    assert log.check("model", policy="addressed") == (2, ["no-log"])


@pytest.mark.parametrize(
    "command",
    [
        ("verify", "", "--publisher", LAB, "--log", "../site", "--policy", "../policy"),
        ("publish", "", "--name", "model@2", "--license", "MIT", "--no-run", "--dry-run"),
        ("attest", "model", ""),
    ],
    ids=lambda command: command[0],
)
def test_an_empty_path_is_not_the_current_folder(log, command):
    log.release_with_proof(LAB, "model")
    refused = run_cli(*command, cwd=Path("model").absolute())
    assert refused.returncode == 2, refused
    assert "path is empty" in " ".join((refused.stdout + refused.stderr).split())
