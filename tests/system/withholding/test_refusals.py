"""Only an operator's true notice has an effect, and bad input to `node withhold` logs nothing."""

import json
from dataclasses import replace

import pytest

from glasslog.claims.index.stub_description import make_stub
from glasslog.encoding import codec
from glasslog.encoding.statement import to_json
from glasslog.withholding.notices import make_notice
from glasslog_host.keys.key_files import read_token
from glasslog_store import Store
from support.command_line import run_process
from system.lying_disk.network import run_network
from system.withholding import rig
from system.withholding.rig import REFERENCE, find_in_files, succeed

pytestmark = pytest.mark.fork_server


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    with run_network(tmp_path_factory.mktemp("refusals") / "net") as made:
        yield made
        made.require_no_accusation()


@pytest.fixture(scope="module")
def name(network):
    return network.validators[-1]


@pytest.fixture(scope="module")
def secret(network):
    return rig.log_secret(network, network.validators[0])


@pytest.fixture(scope="module")
def sealed(network, name):
    file = network.folder / "one.sealed"
    file.write_bytes(codec.encode([bytes(range(32)), bytes(range(32, 64))]))
    return succeed("log", "submit", file, "--node", network.config(name), "--wait", "--json").json["runs"][0]["index"]


def read_stub(network, index):
    with Store.open(network.data(network.validators[0]), readonly=True) as store:
        return make_stub(store.entry(index), store.genesis_hash)


def require_unchanged(network, name, secret):
    network.log_entries(name, rig.make_word(), 1)  # a notice would have been logged before this
    with Store.open(network.data(name), readonly=True) as store:
        assert not any(b"predicate:withholding" in leaf for leaf in store.leaves(secret.index, store.size))
    assert secret.words[1] in network.get(name, f"/v1/entries/{secret.index}")


CASES = {
    "a header": (["HEADER", "--reference", REFERENCE, "--yes"], "is not an attestation"),
    "the genesis": (["0", "--reference", REFERENCE, "--yes"], "is not an attestation"),
    "a sealed entry": (["SEALED", "--reference", REFERENCE, "--yes"], "is not an attestation"),
    "beyond the log": (["1000000", "--reference", REFERENCE, "--yes"], "there is no entry 1000000"),
    "beyond any log": ([str(1 << 70), "--reference", REFERENCE, "--yes"], "there is no entry"),
    "an empty reference": (["ENTRY", "--reference", "", "--yes"], "--reference"),
    "a blank reference": (["ENTRY", "--reference", " ", "--yes"], "--reference"),
    "a long reference": (["ENTRY", "--reference", "order " * 100, "--yes"], "--reference"),
    "a telephone number": (["ENTRY", "--reference", "order, call +49 30 901820", "--yes"], "telephone"),
    "no terminal": (["ENTRY", "--reference", REFERENCE], "you did not confirm it"),
    "no order to lift": (["ENTRY", "--reference", REFERENCE, "--yes", "--lift"], "has never withheld"),
}


@pytest.mark.parametrize("case", CASES)
def test_bad_input_is_explained_and_logs_nothing(network, name, secret, sealed, case):
    """WH2."""
    (index, *options), explanation = CASES[case]
    index = {"ENTRY": secret.index, "HEADER": secret.index + 2, "SEALED": sealed}.get(index, index)
    refused = run_process("node", "withhold", index, *options, "--node", network.config(name))
    assert (refused.returncode, refused.stdout) == (2, "")
    assert not rig.has_text(refused.stderr.encode(), secret.words)
    assert explanation in refused.stderr.splitlines()[-1]
    require_unchanged(network, name, secret)


def test_a_stopped_node_is_reported(network, name, secret):
    """WH2."""
    network.stop(name)
    refused = run_process(*rig.make_command(network.config(name), secret.index))
    network.start(name)
    assert refused.returncode != 0
    assert "start it again: glasslog node run" in refused.stderr
    require_unchanged(network, name, secret)


@pytest.mark.parametrize("scopes", [["submit"], ["submit", "member"]], ids="+".join)
def test_a_token_cannot_submit_a_notice(network, name, secret, scopes, tmp_path):
    """WH2."""
    options = [f"--scope={scope}" for scope in scopes]
    succeed("node", "token", "add", scopes[-1], *options, "-o", tmp_path / "token", "--node", network.config(name))
    headers = {"authorization": f"Bearer {read_token(tmp_path / 'token')}"}

    def post(statement):
        return network.request(name, "/v1/submissions", "POST", json=statement, headers=headers)

    network.wait(lambda: post(rig.make_dataset("corpus", "harmless")).status_code == 202, "the token is valid")
    refused = post(json.loads(to_json(make_notice("withhold", secret.index, read_stub(network, secret.index), "1"))))
    assert (refused.status_code, refused.json()["code"]) == (403, "ACCESS-04")
    require_unchanged(network, name, secret)


def test_a_false_notice_is_neither_confirmed_nor_obeyed(network, name, tmp_path):
    """WH3."""
    target, control = (rig.log_secret(network, network.validators[0]) for _ in range(2))
    harmless = replace(read_stub(network, target.index), digests=())
    (tmp_path / "notice.json").write_text(to_json(make_notice("withhold", target.index, harmless, REFERENCE)))
    succeed("log", "submit", tmp_path / "notice.json", "--node", network.settings[name].http.admin_bind, "--wait")
    for each in network.validators:
        network.wait(lambda each=each: "WITHHOLD-04" in "".join(network.read_log(each)), f"{each} reports it")

    rig.withhold(network, name, control)
    network.wait(lambda: len(rig.list_notices(network.data(name), control.index)) == 4, "a true one is confirmed")
    assert rig.list_notices(network.data(name), target.index) == [(name, "withhold")]
    assert find_in_files(target.words, network.data(name))
