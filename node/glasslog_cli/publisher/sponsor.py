"""``glasslog publisher admit``, ``suspend``, ``resume`` and ``quota``: a sponsor's commands."""

from __future__ import annotations

import json as json_format
import os
import time
from contextlib import closing
from dataclasses import asdict
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from glasslog_cli.node.client import NodeClient, connect_admin
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_error, print_result
from glasslog_host.errors import OperatingError, as_operating, refuse
from glasslog_host.files.file_io import read_small
from glasslog_host.http.client_errors import ClientError, describe_forgotten
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import in_utf8

if TYPE_CHECKING:
    from glasslog_api.publishers.stolen_keys import Work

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
_REQUEST_BYTES_MAX = 1 << 20
_INDEX_MAX = (1 << 53) - 1


def admit(
    request: Annotated[
        str, typer.Argument(help="The line that `glasslog publisher new` or `join` printed, or a text or file with it.")
    ],
    quota: Annotated[int | None, typer.Option(min=0, help="Entries a day. Default: 1,000.")] = None,
    size: BytesOption = None,
    organisation: Annotated[str | None, typer.Option(help="The organisation's name, on your word.")] = None,
    config: NodeOption = _HERE,
    json: JsonFlag = False,
) -> None:
    """Admit a publisher under this member's name, and wait until that is published. A name is bound for good."""
    if os.path.isfile(request):  # noqa: PTH113  it raises nothing for a text that is too long for a path
        request = in_utf8(read_small(Path(request), _REQUEST_BYTES_MAX)).decode(errors="replace")
    _show("admitted", admit_request(config, request, quota=quota, size=size, organisation=organisation), json=json)


def suspend(
    name: Name,
    config: NodeOption = _HERE,
    json: JsonFlag = False,
    *,
    compromised_from: Annotated[
        int | None,
        typer.Option(
            metavar="INDEX",
            min=0,
            max=_INDEX_MAX,
            help="Also refuse, for good, the releases that were signed under the name from this log index on.",
        ),
    ] = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="With --compromised-from: list those releases, and change nothing.")
    ] = False,
) -> None:
    """Suspend a publisher's name. `verify` then refuses the models that depend on its pins or releases.

    Its withdrawals still count, and it can still revoke keys. If a person leaves, do not suspend the name: revoke their
    signing key with `glasslog publisher keys --revoke`, which keeps their approvals valid.

    Use --compromised-from if the publisher's root key was stolen, also for a name that is already suspended.
    """
    if compromised_from is None:
        if dry_run:
            refuse("RELAY-10", "--dry-run needs --compromised-from", "add --compromised-from INDEX")
        answer = _send(config, {"name": name, "status": "suspended"})
        _show("suspended", answer, *_explain_suspension(answer["name"], config), json=json)
    elif dry_run:
        _preview_mark(config, name, compromised_from, json=json)
    else:
        _mark(config, name, compromised_from, json=json)


def _mark(config: Path, name: str, start: int, *, json: bool) -> None:
    answer = _send(config, {"name": name, "status": "suspended", "compromised_from": start})
    start = answer["compromised_from"]  # an earlier mark stays
    try:
        refused = _list_refused(config, answer["name"], start)
    except OperatingError as error:  # the mark is logged, so the command has succeeded
        print_error(f"warning: the refused releases cannot be listed: {error}")
        _show("suspended", answer | {"refused": None}, json=json)
        return
    answer["refused"] = [asdict(release) for release in refused]
    _show("suspended", answer, *_format_refused("refused for good", refused), json=json)


def _preview_mark(config: Path, name: str, start: int, *, json: bool) -> None:
    from glasslog_host.node_address import read_config

    sponsor = read_config(config).get("name")
    name = name if "@" in name else f"{name}@{sponsor}"
    if name.partition("@")[2] != sponsor:
        refuse("RELAY-06", f"{sponsor} has not admitted {name}", "check the name")
    refused = _list_refused(config, name, start)
    step = format_command("publisher", "suspend", name, compromised_from=start, node=config)
    lines = [*_format_refused("would be refused for good", refused), f"Nothing was changed. Next: {step}"]
    value = {"name": name, "compromised_from": start, "refused": [asdict(each) for each in refused], "submission": None}
    print_result(value, lines, json=json)


def _list_refused(config: Path, name: str, start: int) -> list[Work]:
    """Return the releases under a name from a log index on. None can follow the mark while the name is suspended."""
    from glasslog_api.publishers.stolen_keys import list_releases_since
    from glasslog_reader.log_view import open_lookup

    with open_lookup(config, None) as lookup:
        if lookup.find_holder(name) is None:
            refuse("RELAY-06", f"the log has no admission of {name}", "check the name")
        if start > lookup.size:
            refuse("RELAY-10", f"log index {start} is beyond the log, which has {lookup.size} items")
        return list_releases_since(lookup, name, start)


def _format_refused(verb: str, releases: list[Work]) -> list[str]:
    if not releases:
        return ["No release was signed under this name from that log index on."]
    count = "1 release" if len(releases) == 1 else f"{len(releases):,} releases"
    return [f"{count} {verb}:", *(f"  {release.title}  log index {release.index}" for release in releases)]


def resume(name: Name, config: NodeOption = _HERE, json: JsonFlag = False) -> None:
    """End the suspension of a publisher's name. Releases that --compromised-from refused stay refused."""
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
    from glasslog.publishers.request import decode_request, encode_request

    with as_operating():  # a damaged request is no evidence of tampering
        key_set = decode_request(request)
    subject = read_subjects(key_set)[0]
    change = {"request": encode_request(key_set), "organisation": organisation, **_describe_quota(quota, size)}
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
    from glasslog_host.http.http_client import ConnectionPool
    from glasslog_host.http.http_messages import NoResponseError

    url = WELL_KNOWN.format(label)
    if not label.rpartition(".")[2][:1].isalpha():
        refuse("RELAY-07", f"the label {label} has a dot, but is not a domain name")
    step = f"ask the publisher to serve the line {identifier} there, or to choose a label without a dot"
    try:
        with closing(ConnectionPool(url, follows_redirects=False)) as pool:
            response = pool.ask(None, size_max=_DOCUMENT_BYTES_MAX, headers={}, ends=time.monotonic() + 20)
    except NoResponseError as error:
        cause = error.explain()
        raise OperatingError("RELAY-08", f"cannot read {url}: {cause.fact}", cause.next_step or step) from error
    if response.status != 200:
        refuse("RELAY-08", f"{url} answered with HTTP status {response.status}", step)
    if identifier.encode() not in response.body.split():
        refuse("RELAY-08", f"{url} does not list the publisher's ID", step)


def _describe_quota(entries: int | None, size: int | None) -> dict[str, Any]:
    if size is None and entries is not None:
        size = -(-entries // 1_000) * (4 << 20)
    return {"entries_per_day": entries, "bytes_per_day": size}


def _send(config: Path, change: dict[str, Any]) -> dict[str, Any]:
    with connect_admin(config) as node:
        return _post_and_wait(node, config, change)


def _post_and_wait(node: NodeClient, config: Path, change: dict[str, Any]) -> dict[str, Any]:
    body = json_format.dumps({name: value for name, value in change.items() if value is not None}).encode()
    try:
        answer = node.request_json("/v1/publishers", body, {"content-type": "application/json"})
    except ClientError as error:
        if error.code == "RELAY-01":
            refuse(error.code, error.fact, f"set `relay = true` under [http] in {config}, and restart the node")
        raise
    submission = answer["submission"]
    if submission is None:
        return answer
    state = node.follow(submission, PUBLISH_SECONDS)
    if state is None:
        raise describe_forgotten(submission)
    if state["state"] != "published":
        fact = f"the node accepted the admission of {answer['name']}, but has not published it in {PUBLISH_SECONDS} s"
        refuse("RELAY-09", fact, format_command("node", "status", node=config))
    return answer


def _show(action: str, answer: dict[str, Any], *more: str, json: bool) -> None:
    lines = [
        f"{action} {answer['name']}" if answer["submission"] else f"{answer['name']} is unchanged",
        f"publisher ID  {answer['publisher']}",
        f"status        {answer['status']}",
        f"daily quota   {answer['entries_per_day']:,} entries, {answer['bytes_per_day']:,} bytes",
    ]
    if (start := answer["compromised_from"]) is not None:
        lines.append(f"compromised   from log index {start}")
    print_result(answer, [*lines, *more], json=json)


def _explain_suspension(name: str, config: Path) -> list[str]:
    resume = format_command("publisher", "resume", name, node=config)
    return [
        f"`verify` now refuses the models that depend on pins or releases by {name}.",
        "If its holder has only left, end the suspension and revoke their signing key instead.",
        "In the publisher's context, that is `glasslog publisher keys --revoke KEY`.",
        f"To end the suspension: {resume}",
    ]
