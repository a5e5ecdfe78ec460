"""``glasslog publisher admit``, ``suspend``, ``resume`` and ``quota``: a sponsor's commands."""

from __future__ import annotations

import json as json_format
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog_cli.node.client import connect_admin
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_result
from glasslog_host.errors import OperatingError, RequestError, refuse
from glasslog_host.shell_commands import format_command

NodeOption = Annotated[Path, typer.Option("--node", help="The node's configuration file.")]
Name = Annotated[str, typer.Argument(help="The publisher's name, or only its label.")]
BytesOption = Annotated[
    int | None,
    typer.Option("--bytes", min=0, help="Bytes a day. Default: 4 MiB for every 1,000 entries, or part of them."),
]
WELL_KNOWN = "https://{}/.well-known/glasslog-publisher"
PUBLISH_SECONDS = 60
_HERE = Path("config.toml")
_DOCUMENT_BYTES_MAX = 64 << 10


def admit(
    request: Annotated[str, typer.Argument(help="The line that `glasslog publisher new` or `join` printed.")],
    quota: Annotated[int | None, typer.Option(min=0, help="Entries a day. Default: 1,000.")] = None,
    size: BytesOption = None,
    organisation: Annotated[str | None, typer.Option(help="The organisation's name, on your word.")] = None,
    config: NodeOption = _HERE,
    json: JsonFlag = False,
) -> None:
    """Admit a publisher under this member's name, and wait until that is published. A name is bound for good."""
    _show("admitted", admit_request(config, request, quota=quota, size=size, organisation=organisation), json=json)


def suspend(name: Name, config: NodeOption = _HERE, json: JsonFlag = False) -> None:
    """Suspend a publisher's name. Its earlier entries still count, and it can still revoke keys."""
    _show("suspended", _send(config, {"name": name, "status": "suspended"}), json=json)


def resume(name: Name, config: NodeOption = _HERE, json: JsonFlag = False) -> None:
    """End the suspension of a publisher's name."""
    _show("resumed", _send(config, {"name": name, "status": "active"}), json=json)


def set_quota(
    name: Name,
    entries: Annotated[int, typer.Argument(min=0, help="Entries a day.")],
    size: BytesOption = None,
    config: NodeOption = _HERE,
    json: JsonFlag = False,
) -> None:
    """Change a publisher's daily quota."""
    _show("set the quota of", _send(config, {"name": name, **_describe_quota(entries, size)}), json=json)


def admit_request(
    config: Path, request: str, *, quota: int | None = None, size: int | None = None, organisation: str | None = None
) -> dict[str, Any]:
    """Admit a request through a running node, and return the node's answer once the admission is published."""
    from glasslog.predicates.base import read_subjects
    from glasslog.predicates.field_types import PUBLISHER
    from glasslog.predicates.publishers import is_publisher_name
    from glasslog.publishers.request import decode_request

    subject = read_subjects(decode_request(request))[0]
    change = {"request": request, "organisation": organisation, **_describe_quota(quota, size)}
    label, identifier = subject.name.partition("@")[0], subject.digest.get(PUBLISHER)
    if "." in label and is_publisher_name(subject.name) and isinstance(identifier, bytes):
        check_domain(label, identifier.hex())
        change["domain_checked"] = datetime.now(UTC).date().isoformat()
    return _send(config, change)


def check_domain(label: str, identifier: str) -> None:
    """Require that a domain lists a publisher ID. Redirects are not followed.

    Raises:
        OperatingError: RELAY-08.
    """
    import httpx

    url, body = WELL_KNOWN.format(label), b""
    if not label.rpartition(".")[2][:1].isalpha():
        refuse("RELAY-07", f"the label {label} has a dot, but is not a domain name")
    step = f"ask the publisher to serve the line {identifier} there, or to choose a label without a dot"
    try:
        with httpx.stream("GET", url, timeout=10, headers={"accept-encoding": "identity"}) as response:
            if response.status_code != 200:
                refuse("RELAY-08", f"{url} answered with HTTP status {response.status_code}", step)
            deadline = time.monotonic() + 10
            for part in response.iter_raw():
                body += part
                if len(body) > _DOCUMENT_BYTES_MAX or time.monotonic() > deadline:
                    break
    except (httpx.HTTPError, httpx.InvalidURL, UnicodeError) as error:
        raise OperatingError("RELAY-08", f"cannot read {url}: {str(error) or type(error).__name__}", step) from error
    if identifier.encode() not in body.split():
        refuse("RELAY-08", f"{url} does not list the publisher's ID", step)


def _describe_quota(entries: int | None, size: int | None) -> dict[str, Any]:
    if size is None and entries is not None:
        size = -(-entries // 1_000) * (4 << 20)
    return {"entries_per_day": entries, "bytes_per_day": size}


def _send(config: Path, change: dict[str, Any]) -> dict[str, Any]:
    node = connect_admin(config)
    body = json_format.dumps({name: value for name, value in change.items() if value is not None}).encode()
    try:
        answer = node.post_json("/v1/publishers", body, {"content-type": "application/json"})
    except RequestError as error:
        if error.code == "RELAY-01":
            refuse(error.code, error.fact, f"set `relay = true` under [http] in {config}, and restart the node")
        raise
    deadline = time.monotonic() + PUBLISH_SECONDS
    path = f"/v1/submissions/{answer['submission']}?wait=published&timeout=10"
    while answer["submission"] is not None and node.get_json(path)["state"] != "published":
        if time.monotonic() > deadline:
            fact = (
                f"the node accepted the admission of {answer['name']}, but has not published it in {PUBLISH_SECONDS} s"
            )
            refuse("RELAY-09", fact, format_command("node", "status", node=config))
    return answer


def _show(action: str, answer: dict[str, Any], *, json: bool) -> None:
    lines = [
        f"{action} {answer['name']}" if answer["submission"] else f"{answer['name']} is unchanged",
        f"publisher ID  {answer['publisher']}",
        f"status        {answer['status']}",
        f"daily quota   {answer['entries_per_day']:,} entries, {answer['bytes_per_day']:,} bytes",
    ]
    print_result(answer, lines, json=json)
