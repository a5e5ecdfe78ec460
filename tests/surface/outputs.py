"""How commands end and what they print with ``--json``, over what a release has stored; how a node answers requests."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import chdir
from pathlib import Path
from typing import Any

import httpx

from glasslog.encoding import codec
from glasslog_host.http.http_client import NO_TLS
from support.command_line import run_command
from support.waiting import PATIENCE

TRUST = "--policy network/policy"
LAB = "--config network/lab-1.example/config.toml"
ANY = "any=sha256:" + "ab" * 32
EVALUATION = f"attest evaluation --subject {ANY} --metric accuracy --value 0.9 --dataset {ANY} --harness {ANY}"
OFFLINE = f"""
    audit replica {TRUST} --json
    audit replica --json
    audit nothing --json
    audit mirror {TRUST} --against replica --since public.bundle --evidence-out made --json
    audit mirror {TRUST} --state made/state --ledger-only --json
    verify public.bundle {TRUST} --json
    verify opened.bundle {TRUST} --json
    verify transparent.cose {TRUST} --keys network/receipt-keys --json
    verify network/policy {TRUST} --json
    compare replica mirror {TRUST} --json
    find training/digits.safetensors --in replica {TRUST} --proofs made/found --json
    assess training/digits.safetensors --in mirror {TRUST} --profile eu-gpai --proofs made/assessed --json
    lineage training/digits.safetensors --in mirror {TRUST} --format json
    lineage training/digits.safetensors --in mirror {TRUST} --format prov-json
    report replica {TRUST} --policy-source letter --question What? --bundle made/report.zip -o made/report.json --json
    report --replay made/report.zip -o made/again.json --json
    report --new-keys made/keys --json
    report --replay made/report.zip -o made/signed.json --sign-key made/keys --json
    report --verify made/signed.json --json
    prove {{release}} --in mirror -o made/bundle --json
    prove {{release}} --in mirror -o made/tlog-proof --format tlog-proof --leaf made/leaf --json
    trust show network/policy --json
    trust receipt-keys replica {TRUST} --json
    backup made/copy {LAB} --json
    backup made/full --full {LAB} --json
    mirror export made/mirror --from replica {TRUST} --json
    mirror sync mirror made/mirror --json
    witness check mirror/checkpoint {TRUST} --json
    node receipt-key {LAB} --json
    testnet new made/network --json
    attest model training/digits.safetensors --name digits --manifest made/manifest --tensors made/tensors --json
    attest dataset training/test.csv --source public-dataset --index made/index --name test --json
    attest run training/digits.journal --json
    {EVALUATION} --assurance-level self-reported --json
    attest release --template
    diff training/states/step-000000.safetensors training/digits.safetensors --json
    prove-tensor training/digits.safetensors hidden.weight -o made/tensor.proof --json
    verify-tensor made/tensor.proof --statement training/statements/13-model.json --json
    prove-record training/test.index --value none -o made/record.proof --json
    verify-record made/record.proof --value none --statement training/statements/02-dataset.json --json
    journal training/digits.journal --json
    seal secret.json --vault vault -o made/item --json
    open disclosure --key auditor.key {TRUST} --json
    evidence add secret.json --store originals --json
    evidence verify --store originals --json
    import secret.json --json
    verify nothing {TRUST}
    verify public.bundle
    submit nothing {LAB}
    status {LAB} --json
    node run --config nothing
    nothing
"""
LIVE = f"""
    status {LAB} --json
    status --why {LAB} --json
    submit secret.json --key first --wait {LAB} --json
    submit secret.json --key first {LAB} --json
    submit spool --wait {LAB} --json
    prove first/0 -o made/first.bundle {LAB} --json
    verify made/first.bundle {TRUST} --json
    {EVALUATION} --assurance-level witnessed --node network/lab-1.example/config.toml --wait --json
    receipt signed.cose {{validators}} {TRUST} --keys network/receipt-keys -o made/signed.cose --json
"""
# Run in the folder `added`, which has the formats that came with 0.2.0 (vectors/released/make_0_2.py).
VALIDATOR = "--config network/institute-de.example/config.toml"
WATERMARK_TEST = (
    "coins test watermark/lab-2.table --opened watermark/case --in watermark/log --policy first.policy "
    "--suspects watermark/suspects"
)
ADDED = f"""
    audit changed --policy policy --json
    audit site --policy first.policy --json
    mirror check site --policy policy --json
    trust update first.policy site -o made/policy --json
    node archive archive --below 0 {VALIDATOR} --json
    verify unnamed.bundle --policy policy --json
    prove-record ours.jsonl.records --value none --any-form -o made/record.proof --json
    verify-record made/record.proof --value none --statement case/ours.json --json
    prove-record ours.jsonl.records --question question.txt -o made/answer --json
    list --in site --policy policy --type search-index --json
    find owner.safetensors --in site --policy policy --json
    network change show rules.change
    trace suspect.safetensors --in site --policy policy --examiner House --json
    attest imprint owner.safetensors --json
    coins look watermark/lab-2.table --key watermark/coins.key --json
    {WATERMARK_TEST} --json
    overlap verify overlap.questions overlap.answers --case case --json
    overlap count ours.jsonl --index theirs.jsonl.records.overlap --json
    attest dataset table.csv --source public-dataset --decimal , --index made/index --json
    errors EXTRA-01 --json
"""
_MADE_UP = re.compile(r"[0-9a-f]{16}|^_:|\.example$")  # digests, PROV's own numbers, members


def split_lines(commands: str) -> list[str]:
    """Return one command a line."""
    return [line.strip() for line in commands.splitlines() if line.strip()]


def run_commands(folder: Path, commands: Sequence[str], **words: object) -> dict[str, Any]:
    """Run commands in a folder, in this process; return by command its status and the members of what it printed."""
    (folder / "made").mkdir(exist_ok=True)
    with chdir(folder):
        return {command: describe_end(*run_command(command.format(**words))) for command in commands}


def describe_end(status: int, printed: str, said: str) -> dict[str, Any]:
    """Return the status and, of a JSON object, the members; of an error the code that it begins with."""
    value: dict[str, Any] = {"status": status}
    if printed.lstrip().startswith("{"):
        value["prints"] = describe_members(json.loads(printed))
    elif said:
        value["says"] = said.split(maxsplit=1)[0]
    return value


def describe_members(value: Mapping[str, Any]) -> dict[str, dict[str, list[str]]]:
    """Return the kinds of value by path: ``findings[].code`` is ``code`` of all in the list ``findings``.

    What only some in a list have is ``absent`` too. A name that is a digest, a number or a member's is ``*``.
    """
    kinds = dict[str, set[str]]()
    _take(kinds, "", [value])
    return {path: {"gives": sorted(found)} for path, found in kinds.items()}


def _take(kinds: dict[str, set[str]], path: str, values: Sequence[Any]) -> None:
    """Note the kinds of all values at one path, then of what is in them."""
    if path:
        kinds[path] = {_name_kind(value) for value in values}
    tables = [value for value in values if isinstance(value, dict)]
    members = dict[str, list[Any]]()
    for name, value in ((name, value) for table in tables for name, value in table.items()):
        members.setdefault("*" if _MADE_UP.search(name) else name, []).append(value)
    for name, found in members.items():
        place = f"{path}.{name}" if path else name
        _take(kinds, place, found)
        if len(found) < len(tables):
            kinds[place].add("absent")
    items = [item for value in values if isinstance(value, list) for item in value]
    if items:
        _take(kinds, f"{path}[]", items)


def _name_kind(value: object) -> str:
    names = {dict: "object", list: "list", str: "text", bool: "yes or no", int: "integer", float: "number"}
    return names.get(type(value), "null")


def _list_requests(token: str, signed: bytes) -> Iterator[tuple[str, dict[str, str], bytes | None]]:
    """Yield requests: a name that begins with method and path, headers, body."""
    own = {"authorization": f"Bearer {token}"}
    as_json, as_cose = {"content-type": "application/json"}, {"content-type": "application/cose"}
    statement = (
        b'{"_type":"https://in-toto.io/Statement/v1","subject":[{"name":"a","digest":{"sha256":"%s"}}],' % (b"ab" * 32)
        + b'"predicateType":"https://lab.example/p/v1","predicate":{}}'
    )
    for path in (
        "/checkpoint",
        "/tile/0/000.p/5",
        "/tile/entries/000.p/5",
        "/tile/0/999",
        "/tile/x",
        "/witnessed/checkpoint",
        "/witnessed/tile/0/000.p/5",
        "/v1/entries/{release}",
        "/v1/entries/{sealed}",
        "/v1/entries/0",
        "/v1/entries/1000000",
        "/v1/entries/x",
        "/v1/bundles/{release}",
        "/v1/bundles/0",
        "/v1/bundles/1000000",
        "/health",
        "/ready",
        "/metrics",
        "/v1/status",
        "/v1/submissions",
        "/v1/submissions/first",
        "/v1/submissions/none",
        "/v1/submissions/first?wait=published",
        "/v1/submissions/first?wait=x",
        "/v1/submissions/first?wait=final&timeout=x",
        "/v1/submissions/first/bundles/0",
        "/v1/submissions/first/bundles/9",
        "/.well-known/scitt-keys",
        "/.well-known/scitt-keys/none",
        "/entries/{signed}",
        "/entries/{signed}/statement",
        "/entries/{release}/statement",
        "/entries/none",
        "/v1/consistency/42",
        "/v1/consistency/1000000",
        "/nothing",
    ):
        yield f"GET {path}", {}, None
    yield "POST /v1/submissions", own | as_json, statement
    yield "POST /v1/submissions · without a token", as_json, statement
    yield "POST /v1/submissions · of no type", own, statement
    yield "POST /v1/submissions · of no statement", own | as_json, b"{}"
    yield "POST /v1/submissions · of no JSON", own | as_json, b"{"
    yield "POST /v1/submissions · under a key", own | as_json | {"idempotency-key": "second"}, statement
    yield "POST /v1/submissions · under a key of others", own | as_json | {"idempotency-key": "first"}, statement
    yield "POST /v1/submissions · under a bad key", own | as_json | {"idempotency-key": "a b"}, statement
    yield "POST /entries", own | as_cose | {"prefer": "wait=20"}, signed
    yield "POST /entries · without a token", as_cose, signed
    yield "POST /entries · of no type", own, signed
    yield "POST /entries · of no COSE", own | as_cose, b"\x00"


def ask_node(address: str, token: str, statement: bytes, **indexes: int) -> dict[str, Any]:
    """Return how a node answers: by request the status, the media type, the problem's code, the members."""
    answers = dict[str, Any]()
    for name, headers, body in _list_requests(token, statement):
        method, path = name.partition(" · ")[0].format(**indexes).split()
        # Each by its own connection: a node closes one that is silent for 10 s, which a loaded machine can be.
        answer = httpx.request(
            method, address + path, headers=headers, content=body, timeout=PATIENCE, verify=NO_TLS, trust_env=False
        )
        answers[name] = describe_answer(path, answer)
    return answers


def describe_answer(path: str, answer: httpx.Response) -> dict[str, Any]:
    """Return a response's status, media type, error code and JSON fields."""
    kind = answer.headers.get("content-type", "")
    value: dict[str, Any] = {"status": answer.status_code, "type": kind}
    if "json" in kind:
        found = answer.json()
        value |= {"code": found["code"]} if "code" in found else {}
        value["prints"] = describe_members(found)
    elif path == "/metrics":
        value["names"] = re.findall(r"^# TYPE (\w+)", answer.text, re.MULTILINE)
    elif "problem" in kind:
        title = codec.decode(answer.content, size_max=65_536)[-1]  # type: ignore[index]  # a problem is a map
        value["code"] = str(title).split(maxsplit=1)[0]
    return value
