"""No way into the log leads past the gate, and every way has the option by which a statement enters as it stands."""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Mapping, Sequence
from itertools import count
from pathlib import Path
from typing import Any

import httpx2
import pytest

from glasslog.encoding.statement import Statement, encode_statement, to_json
from glasslog_cli.attest.destination import Destination, emit
from glasslog_host.errors import OperatingError
from glasslog_host.keys.key_files import read_token
from glasslog_lab.client import Client
from glasslog_lab.spool import Spool, pack
from glasslog_store import Store
from glasslog_trials import testnet as testnets
from node.scitt_world import signed_statement
from support.command_line import run_command
from support.gate_cases import make_faulty, make_run, make_word
from support.running_testnet import wait_until_idle
from support.waiting import PATIENCE, wait_until

Way = Callable[[testnets.Testnet, Path, Statement, bool], str]  # sends a statement, perhaps as it stands: what was said


@pytest.fixture(scope="module")
def network(shared_network: testnets.Testnet) -> testnets.Testnet:
    return shared_network


def command(network: testnets.Testnet, line: str, as_is: bool) -> str:
    status, printed, said = run_command(f"{line}{' --as-is' if as_is else ''} --node {network.labs[0].config_path}")
    assert (status == 0) == as_is, said
    return printed + said


def write(folder: Path, statement: Statement, name: str = "s.json") -> Path:
    path = folder / name
    path.write_bytes(encode_statement(statement) if name.endswith(".cbor") else to_json(statement).encode())
    return path


def submit_file(network: testnets.Testnet, folder: Path, statement: Statement, as_is: bool) -> str:
    return command(network, f"log submit {write(folder, statement)}", as_is)


def submit_spool(network: testnets.Testnet, folder: Path, statement: Statement, as_is: bool) -> str:
    (folder / "spool").mkdir()
    write(folder / "spool", statement)
    return command(network, f"log submit {folder / 'spool'}", as_is)


def submit_kept(network: testnets.Testnet, folder: Path, statement: Statement, as_is: bool) -> str:
    """What somebody else's software put into the spool; or ours, which lets another process send it as it stands."""
    (batch,) = pack([encode_statement(statement)])
    if as_is:
        Client(spool=folder / "spool").submit([statement], as_is=True)
    else:
        Spool(folder / "spool").put(batch)
    _, printed, said = run_command(f"log submit {folder / 'spool'} --node {network.labs[0].config_path}")
    if not as_is:
        assert (folder / "spool" / "refused" / f"{batch.key}.cbor").read_bytes() == batch.body, "nothing is lost"
        said += (folder / "spool" / "refused" / f"{batch.key}.json").read_text()
    return printed + said


def client(network: testnets.Testnet, _folder: Path, statement: Statement, as_is: bool) -> str:
    with Client(str(network.labs[0].config_path)) as to:
        return catch(lambda: to.submit([statement], as_is=as_is))


def stream(network: testnets.Testnet, _folder: Path, statement: Statement, as_is: bool) -> str:
    def send() -> None:
        with Client(str(network.labs[0].config_path)) as to, to.stream(as_is=as_is) as given:
            given.send(statement)

    return catch(send)


def attest(network: testnets.Testnet, _folder: Path, statement: Statement, as_is: bool) -> str:
    """As every command of ``attest``, and ``import``, ends."""
    to = Destination(as_json=True, node=str(network.labs[0].config_path), as_is=as_is)
    return catch(lambda: emit([statement], to))


def catch(work: Callable[[], object]) -> str:
    try:
        work()
    except OperatingError as error:
        return str(error)
    return ""


def post(node: testnets.TestnetNode, path: str, media_type: str, body: bytes, as_is: bool) -> str:
    headers = {"authorization": f"Bearer {read_token(node.config.token_path)}", "content-type": media_type}
    url = f"http://{node.config.http.bind}{path}{'?as_is=true' if as_is else ''}"
    answer = httpx2.post(url, content=body, headers=headers, timeout=PATIENCE, trust_env=False)
    assert answer.status_code == ((303 if path == "/entries" else 202) if as_is else 422), answer.content
    return answer.content.decode("utf-8", "replace")


def posted(media_type: str, encode: Callable[[Statement], bytes]) -> Way:
    return lambda network, _folder, statement, as_is: post(
        network.labs[0], "/v1/submissions", media_type, encode(statement), as_is
    )


def register(network: testnets.Testnet, _folder: Path, statement: Statement, as_is: bool) -> str:
    return post(network.validators[0], "/entries", "application/cose", sign(statement), as_is)


def sign(statement: Statement) -> bytes:
    return signed_statement(to_json(statement).encode())


WAYS: Mapping[str, Way] = {
    "log submit FILE": submit_file,
    "log submit SPOOL": submit_spool,
    "a spool of others": submit_kept,
    "attest --node": attest,
    "Client.submit": client,
    "Client.stream": stream,
    "JSON": posted("application/json", lambda one: to_json(one).encode()),
    "NDJSON": posted("application/x-ndjson", lambda one: to_json(one).encode() + b"\n"),
    "CBOR": posted("application/cbor", encode_statement),
    "sealed": posted("application/vnd.glasslog.sealed+cbor", encode_statement),
    "COSE": posted("application/cose", sign),
    "SCITT": register,
}
NUMBERS = count(1)


@pytest.mark.processes
def test_faulty_statement_enters_no_way_but_as_it_stands(network: testnets.Testnet, tmp_path: Path) -> None:
    refused, taken = list[Statement](), list[Statement]()
    for name, way in WAYS.items():
        for as_is, sent in ((False, refused), (True, taken)):
            for code, statement in make_faulty(next(NUMBERS)).items():
                folder = tmp_path / f"{next(NUMBERS)}"
                folder.mkdir()
                said = way(network, folder, statement, as_is)
                assert (code in said) != as_is, (name, said)
                assert find_token(statement) not in said, name
                sent.append(statement)
    wait_until_idle(network)
    entered = read_log(network)
    assert [one for one in refused if is_in(one, entered)] == []
    assert [one for one in taken if not is_in(one, entered)] == []


def send_waived(network: testnets.Testnet, way: str, folder: Path, statement: Statement, waivers: list[str]) -> str:
    """Send a statement with waivers, and return what was said."""
    lab, options = network.labs[0], "".join(f" --waive {waiver}" for waiver in waivers)
    config = str(lab.config_path)
    if way == "submit":
        return run_command(f"log submit {write(folder, statement)}{options} --node {config}")[2]
    if way == "attest":
        return catch(lambda: emit([statement], Destination(as_json=True, node=config, waive=waivers)))
    if way == "spool":  # the waivers stay in the spool for whoever sends it
        said = catch(lambda: emit([statement], Destination(as_json=True, spool=folder, waive=waivers)))
        if not said:
            assert run_command(f"log submit {folder} --dry-run")[0] == 0
        return said or run_command(f"log submit {folder} --node {config}")[2]
    if way == "stream":
        with Client(config) as to:
            return catch(lambda: to.stream(count=1, waive=waivers).send(statement))
    node = lab if way == "/v1/submissions" else network.validators[0]
    headers = {"authorization": f"Bearer {read_token(node.config.token_path)}", "content-type": "application/cose"}
    url, query = f"http://{node.config.http.bind}{way}", {"waive": waivers}
    answer = httpx2.post(url, params=query, content=sign(statement), headers=headers, timeout=PATIENCE, trust_env=False)
    return answer.content.decode("utf-8", "replace")


@pytest.mark.processes
def test_waiver_passes_one_finding_every_way_and_stays_out_of_the_log(
    network: testnets.Testnet, tmp_path: Path
) -> None:
    taken, refused, used = list[Statement](), list[Statement](), set[str]()
    for way in ("submit", "attest", "spool", "stream", "/v1/submissions", "/entries"):
        folder = tmp_path / f"{next(NUMBERS)}"
        folder.mkdir()
        flagged, other = (make_run(next(NUMBERS), key=make_word(32, seed=seed)) for seed in (1, 2))
        (waiver,) = set(re.findall(r"--waive (\w+)", send_waived(network, way, folder, flagged, [])))
        assert "GATE-05" in send_waived(network, way, folder, other, [waiver]), way
        assert "GATE-06" in send_waived(network, way, folder, flagged, ["all"]), way
        assert "GATE-" not in send_waived(network, way, folder, flagged, [waiver]), way
        taken.append(flagged)
        refused.append(other)
        used.add(waiver)
    wait_until_idle(network)
    entered = read_log(network)
    assert all(is_in(statement, entered) for statement in taken)
    assert not any(is_in(statement, entered) for statement in refused)
    assert not any(waiver.encode() in leaf for waiver in used for leaf in entered)


@pytest.mark.processes
def test_statement_spooled_before_the_check_was_stricter_is_sent_by_the_printed_command(
    network: testnets.Testnet, tmp_path: Path
) -> None:
    statement, config = make_run(next(NUMBERS), key=make_word(32), other_key=make_word(32)), network.labs[0].config_path
    Spool(tmp_path).put(next(pack([encode_statement(statement)])))
    status, _, said = run_command(f"log submit {tmp_path} --node {config}")
    assert status == 1
    first = re.findall(r"--waive (\w+)", said)[0]
    status, _, said = run_command(f"log submit {tmp_path} --waive {first} --node {config}")
    assert (status, said.count("[--waive ")) == (1, 1)
    (printed,) = re.findall(r"waive these findings: glasslog (.*?) --node CONFIG", said)
    assert run_command(f"{printed} --node {shlex.quote(str(config))}")[0] == 0
    assert list((tmp_path / "refused").iterdir()) == []
    wait_until(lambda: is_in(statement, read_log(network)))


def find_token(statement: Any) -> str:
    return str(statement["predicate"]["buildDefinition"]["externalParameters"].get("hf_token", "none"))


def is_in(statement: Statement, entered: Sequence[bytes]) -> bool:
    forms = (encode_statement(statement), to_json(statement).encode())
    return any(form in leaf for leaf in entered for form in forms)


def read_log(network: testnets.Testnet) -> list[bytes]:
    with Store.open(network.validators[0].config.data, readonly=True) as store:
        return list(store.leaves(0, store.size))
