"""Record the exit codes, JSON fields and HTTP routes that 0.3.0 added, over the data of ``make_0_3.py``.

All commands run in that data's folder, as the user who owns its saved contexts.
"""

from __future__ import annotations

import json
import re
import shlex
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import httpx

from glasslog.encoding.statement import encode_statement, from_json
from glasslog.publishers.request import encode_request
from glasslog_host.http.http_client import NO_TLS
from glasslog_trials.testnet import Testnet
from support.command_line import Outcome, run_cli
from support.publishers import FakePublisher
from support.waiting import PATIENCE, wait_until
from surface.outputs import describe_answer, describe_end, describe_members, split_lines

POLICY = "--policy ../network/policy"
LOG = f"--log ../mirror {POLICY}"
SPONSOR = "--node ../network/institute-de.example/config.toml"
OWNER = "--node ../network/lab-2.example/config.toml"
EXAMINER = "--node ../network/institute-fr.example/config.toml"
PUBLISHER = "acme@institute-de.example"
QUESTION = "--statement news.json --content article.txt --text-url https://gazette.example/ferry"
REPLAY = f"replay glasslog-records/tune.journal recorded_roots:replay --count 2 --beacon {'be' * 32} --data train.jsonl"
# The stored checkpoint gets older every day, and the monitor must not report it as stale.
MONITOR = f"monitor --watchlist watchlist.toml --ignore own-entry --once --json --max-age 1e10 {LOG}"
WATERMARK_TEST = f"watermark test leaked.residuals --case leaked.case {LOG}"
MEMBER = "--publisher lab-1.example"
PUBLISH = f"--license MIT --no-run --timeout {PATIENCE:.0f}"

# A line that begins with [NAME] runs in that saved context, and any other in none.
OFFLINE = f"""
    verify tuned {MEMBER} {POLICY} --json
    verify tuned {MEMBER} {LOG} --require run --name tuned@1 --license Apache-2.0 --json
    verify tuned {MEMBER} {POLICY} --weights-only --json
    verify tuned {MEMBER} {POLICY} --require evaluation --require replay --name other --license MIT --json
    verify tuned --publisher lab-2.example {POLICY} --json
    verify base --proof tuned/glasslog.proof {MEMBER} {POLICY} --json
    verify tuned --proof article.txt {MEMBER} {POLICY} --json
    verify master {MEMBER} {POLICY} --json
    verify master {MEMBER} {LOG} --json
    verify retired --publisher lab-2.example {LOG} --json
    verify sponsored --publisher {PUBLISHER} {POLICY} --json
    verify sponsored --publisher {PUBLISHER} {LOG} --json
    verify publisher.bundle {POLICY} --json
    verify publisher.bundle {LOG} --json
    verify glasslog-records/tune.journal --json
    verify glasslog-records/tune.journal --step 3 --json
    verify answer.txt {QUESTION} --json
    verify tuned {POLICY} --json
    audit {LOG} --since tuned/glasslog.proof --json
    model assess tuned {LOG} --json
    model assess sponsored --publisher {PUBLISHER} {LOG} --json
    model assess retired {LOG} --json
    model assess ../training/digits.safetensors {MEMBER} {LOG} --json
    model lineage tuned {LOG} --json
    model lineage sponsored --publisher {PUBLISHER} {LOG} --json
    model lineage retired {LOG} --json
    model match tuned {LOG} --examiner House --json
    model diff base tuned --json
    log list {LOG} --author {PUBLISHER} --json
    log search sponsored {LOG} --json
    log search --name tuned {LOG} --json
    {MONITOR} --state made/monitor
    {MONITOR} --state made/more --depends-on lab-2.example=name:nobody --own name:retired --own leaked
    {MONITOR} --state made/publisher --me {PUBLISHER}
    {MONITOR} --state made/invalid --depends-on name:nobody
    monitor --state made/quiet --depends-on tuned/glasslog.proof --once --max-age 1e10 {LOG}
    monitor --state made/stale --depends-on tuned/glasslog.proof --once --max-age 1 --json {LOG}
    monitor --state made/failing --me lab-1.example --once --max-age 1e10 --exec false --json {LOG}
    monitor --state made/unreadable --me lab-1.example --once --json --log nothing {POLICY}
    dataset ask {QUESTION} -o made/question.txt --json
    dataset prove news.jsonl.records --question question.txt -o made/answer.txt --json
    {REPLAY} --json
    watermark excerpt master -o made/excerpt --json
    watermark measure leaked --master made/excerpt -o made/residuals --json
    watermark precheck leaked.residuals --vault vault --json
    watermark reveal {{copy}} --vault vault -o made/case {LOG} --json
    {WATERMARK_TEST} --json
    context add spare --log ../mirror {POLICY} --json
    context use spare --json
    context list --json
    [acme] context show --json
    context show lab --json
    context remove spare --json
    context use nothing
    node token list --node ../network/lab-1.example/config.toml --json
"""
LIVE = f"""
    node ready {SPONSOR} --json
    node token add spare --scope submit --expires 90d -o made/spare.token {SPONSOR} --json
    node token revoke spare {SPONSOR} --json
    [lab] publish base --name again@1 {PUBLISH} --proof made/planned.proof --dry-run --json
    [lab] publish outputs/checkpoint-6 --name early@1 {PUBLISH} --proof made/early.proof --json
    [lab] publish outputs/checkpoint-6 --name tuned@1 {PUBLISH} --proof made/refused.proof --json
    watermark copy master --recipient Acme -o made/acme --vault vault --institute institute-de.example {OWNER} --json
    watermark receipt made/acme -o made/acme.receipt {EXAMINER} --json
    publisher new visitor --sponsor {{sponsor}} {POLICY} --json
    [newcomer] publisher status {POLICY} --json
    publisher admit {{request}} {SPONSOR} --json
    publisher suspend newcomer {SPONSOR} --json
    publisher resume newcomer {SPONSOR} --json
    publisher quota newcomer 500 {SPONSOR} --json
    [newcomer] publish retired --name adopted@1 {PUBLISH} --proof made/adopted.proof --json
    [newcomer] publisher status --json
    [newcomer] publisher keys --add made/newcomer.secret --json
    [newcomer] publisher keys --json
    publisher import made/newcomer.secret --context second --json
    [newcomer] publisher join {{other}} --json
"""
_IN_CONTEXT = re.compile(r"(?:\[(\w+)\] )?(.+)")


def run_as_user(folder: Path, command: str, *, context: str = "none", status: int | None = 0) -> Outcome:
    """Run a command in the user's folder and in one of the user's contexts. A ``status`` of None accepts any."""
    environment = {"XDG_CONFIG_HOME": str(folder / "home"), "GLASSLOG_CONTEXT": context}
    outcome = run_cli(*shlex.split(command), cwd=folder, env=environment)
    assert status in (None, outcome.returncode), (command, outcome)
    return outcome


def read_alerts(printed: str) -> list[list[str]]:
    """Return the kind and id of each alert that a monitor printed as JSON lines."""
    alerts = map(json.loads, printed.splitlines())
    return sorted([alert["kind"], alert["id"]] for alert in alerts)


def find_relays(testnet: Testnet) -> list[str]:
    """Return the URLs of the two relays, the sponsor's first, once both answer. They start after their nodes."""

    def answers(url: str) -> bool:
        with suppress(httpx.TransportError):
            return httpx.get(f"{url}/v1/relay", timeout=PATIENCE, verify=NO_TLS, trust_env=False).is_success
        return False

    relays = sorted(testnet.relays, key=lambda url: testnet.relays[url].name)
    for url in relays:
        wait_until(partial(answers, url))
    return relays


def describe_offline(folder: Path) -> dict[str, Any]:
    """Return how the commands end that need no network."""
    screened = run_as_user(folder, "watermark precheck leaked.residuals --vault vault --json").json
    return _describe_commands(folder, OFFLINE, copy=screened["copies"][0]["id"])


def describe_live(folder: Path, testnet: Testnet) -> dict[str, Any]:
    """Return how the commands end that need the network, and how the sponsor answers requests."""
    sponsor, other = find_relays(testnet)
    request = (folder / "newcomer.request").read_text()
    wait_until(lambda: run_as_user(folder, f"node ready {SPONSOR}", status=None).returncode == 0)
    commands = _describe_commands(folder, LIVE, sponsor=sponsor, other=other, request=request)
    return {"commands": commands, "requests": _ask_sponsor(folder, testnet, sponsor)}


def _describe_commands(folder: Path, lines: str, **words: str) -> dict[str, Any]:
    (folder / "made").mkdir(exist_ok=True)
    described = dict[str, Any]()
    for line in split_lines(lines):
        context, command = _IN_CONTEXT.fullmatch(line).groups("none")
        outcome = run_as_user(folder, command.format(**words), context=context, status=None)
        describe = _describe_alerts if command.startswith("monitor") else describe_end
        # The timeout is left out of the name, so that the tests' patience can change.
        described[re.sub(r" --timeout \d+", "", line)] = describe(*outcome)
    return described


def _describe_alerts(status: int, printed: str, _said: str) -> dict[str, Any]:
    """Return a monitor's exit code and the fields of each kind of alert. It prints one object a line."""
    by_kind = dict[str, list[Any]]()
    for alert in map(json.loads, printed.splitlines()):
        by_kind.setdefault(alert["kind"], []).append(alert)
    return {"status": status, "prints": describe_members(by_kind)}


def _ask_sponsor(folder: Path, testnet: Testnet, relay: str) -> dict[str, Any]:
    """Admit a publisher and relay an envelope over plain HTTP, and return the answers, also to invalid requests."""
    sponsor, answers = testnet.relays[relay], dict[str, Any]()
    addresses = {"relay": relay, "node": f"http://{sponsor.config.http.bind}"}
    addresses |= {"admin": "http://node", "lab": f"http://{testnet.labs[0].config.http.bind}"}
    submitter = {"authorization": f"Bearer {sponsor.config.token_path.read_text().strip()}"}
    publisher = FakePublisher(f"plain@{sponsor.name}", testnet.genesis.hash)
    values = {"publisher": publisher.id.hex(), "unknown": "00" * 32}

    def ask(name: str, **options: Any) -> httpx.Response:
        """Send the request that a name describes: listener, method, path, and after a dot a remark."""
        listener, method, path = name.partition(" · ")[0].format(**values).split()
        socket = str(sponsor.folder / "admin.sock") if listener == "admin" else None
        transport = httpx.HTTPTransport(uds=socket, verify=NO_TLS)
        with httpx.Client(transport=transport, timeout=PATIENCE, trust_env=False) as client:
            answer = client.request(method, addresses[listener] + path, **options)
        # The description of the API has thousands of fields, which `tests/node/api` checks.
        answers[name] = {"status": answer.status_code} if path == "/openapi.json" else describe_answer(path, answer)
        return answer

    admission = {"request": encode_request(publisher.key_set())}
    ask("node POST /v1/publishers · without a token", json=admission)
    ask("node POST /v1/publishers · without the scope", json=admission, headers=submitter)
    ask("admin POST /v1/publishers · malformed", json={})
    ask("admin POST /v1/publishers", json=admission).raise_for_status()
    wait_until(lambda: ask("relay GET /v1/relay/publishers/{publisher}").is_success)

    inner = from_json((folder / "logged.json").read_text())
    envelope, cbor = encode_statement(publisher.envelope(inner)), {"content-type": "application/cbor"}
    accepted = ask("relay POST /v1/relay", content=envelope, headers=cbor).raise_for_status()
    values["submission"] = accepted.json()["submission"]
    progress = "relay GET /v1/relay/submissions/{submission}?wait=published"
    wait_until(lambda: ask(progress).json()["state"] == "published")
    ask("relay POST /v1/relay · repeated", content=envelope, headers=cbor)
    out_of_order, unlisted = publisher.envelope(inner, seq=9), publisher.envelope(inner, key=1)
    ask("relay POST /v1/relay · out of order", content=encode_statement(out_of_order), headers=cbor)
    ask("relay POST /v1/relay · with an unlisted key", content=encode_statement(unlisted), headers=cbor)
    ask("relay POST /v1/relay · without an envelope", content=encode_statement(inner), headers=cbor)
    ask("relay POST /v1/relay · as COSE", content=envelope, headers={"content-type": "application/cose"})
    ask("node POST /v1/relay · without a token", content=envelope, headers=cbor)
    for listener in ("relay", "node"):
        for path in ("/v1/relay", "/v1/relay/submissions/none", "/v1/relay/publishers/{unknown}", "/openapi.json"):
            ask(f"{listener} GET {path}")
    ask("relay GET /v1/relay/publishers/malformed")
    ask("lab GET /v1/relay")
    return answers
