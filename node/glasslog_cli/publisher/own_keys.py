"""``glasslog publisher``: the commands of a lab that publishes through a sponsor, without a node (PB16)."""

from __future__ import annotations

import os
import re
import sys
from base64 import b64decode
from collections.abc import Iterator
from contextlib import closing
from dataclasses import asdict
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog.crypto.identity import Ed25519Key
from glasslog.predicates.publishers import Admission
from glasslog.publishers.statements import encode_key
from glasslog.text.plurals import count_of
from glasslog_api.publishers import changes, creation
from glasslog_api.publishers.status import PublisherStatus, admitted_name, ask_quota_use, check_publisher, read_status
from glasslog_api.publishers.stolen_keys import LapsedWithdrawal
from glasslog_cli.context import check_policy, check_url, warn_of_overrides
from glasslog_cli.options import LOG_HELP, POLICY_HELP, JsonFlag, PolicyOption
from glasslog_cli.output import EXIT_BROKEN, EXIT_UNABLE, EXIT_UNCONFIRMED, print_error, print_result
from glasslog_host import contexts
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import read_small, write_atomically
from glasslog_host.keys.key_files import KeyEncryption, Purpose, key_path
from glasslog_host.keys.passphrases import FILE_VARIABLE, ask_new_passphrase, read_passphrase
from glasslog_host.shell_commands import format_command
from glasslog_lab.client import PATIENCE_SECONDS
from glasslog_lab.submission.publisher.folder import POLICY_FILE, SETTINGS_FILE, PublisherFolder
from glasslog_lab.submission.publisher.relay import RelayConnection
from glasslog_reader.log_view import open_lookup
from glasslog_reader.lookup import Entry

Log = Annotated[str | None, typer.Option(metavar="PATH|URL", help=LOG_HELP)]
ContextName = Annotated[
    str | None, typer.Option("--context", metavar="NAME", help="The name of the context to create. Default: the label.")
]
RootFile = Annotated[
    Path | None, typer.Option("--root", metavar="FILE", help="The root key's file. Default: in the publisher's folder.")
]
RequestFile = Annotated[
    Path | None,
    typer.Option("--output", "-o", metavar="FILE", help="Write the request for the sponsor to this new file."),
]

_SECRET_BYTES_MAX = 4 << 20
_SHOWN_MAX = 10
_PUBLIC_KEY = re.compile("[A-Za-z0-9+/]{43}=")


def new(
    label: Annotated[str, typer.Argument(metavar="LABEL", help="Your organisation's name, such as acme.")],
    *,
    sponsor: Annotated[str, typer.Option(metavar="URL", help="The address of the sponsor's relay.")],
    policy: Annotated[Path, typer.Option(metavar="FILE", help=POLICY_HELP)],
    context: ContextName = None,
    root: RootFile = None,
    encrypt: Annotated[
        bool, typer.Option("--encrypt", help=f"Encrypt the root key. The passphrase is asked, or in {FILE_VARIABLE}.")
    ] = False,
    output: RequestFile = None,
    json: JsonFlag = False,
) -> None:
    """Create a publisher's root key, signing key and context, and print the request to send to its sponsor."""
    creation.make_name(label, "")  # checks the label before any request
    _check_new_file(output)
    url, policy, context = _check_relay(sponsor, "--sponsor"), Path(check_policy(policy)), context or label
    path = _find_free_folder(context)
    if (path / SETTINGS_FILE).exists():
        step = f"use it: {format_command('context', 'add', context, publisher=path, policy=policy)}"
        refuse("CONTEXT-04", f"{path} already has a publisher", f"choose another name with --context NAME, or {step}")
    with open_lookup(url, policy) as lookup:
        name, genesis_hash = creation.make_name(label, creation.find_sponsor(url, lookup)), lookup.genesis_hash
        creation.require_free(
            lookup, name, None, format_command("publisher", "new", "LABEL", sponsor=url, policy=policy)
        )
    given = os.environ.get(FILE_VARIABLE)
    lock = KeyEncryption(read_passphrase(Path(given)) if given else ask_new_passphrase()) if encrypt else None
    folder = creation.create_publisher(path, name, genesis_hash, url, root, lock)
    root = root or key_path(path, Purpose.PUBLISHER_ROOT)
    saved, lines = _save_context(context, folder, policy)
    offline = f"Root key: {root}. Move it offline: only key changes and moves need it, and it cannot be replaced"
    print_result({**saved, "root": str(root)}, [*lines, offline, *_hand_out_request(folder, output)], json=json)


def import_key(
    file: Annotated[str, typer.Argument(metavar="FILE", help="The file from `keys --add`, or - for standard input.")],
    *,
    sponsor: Annotated[
        str | None, typer.Option(metavar="URL", help="The sponsor's relay. Default: the one when the key was made.")
    ] = None,
    context: ContextName = None,
    json: JsonFlag = False,
) -> None:
    """Set up another machine or a CI job from the secret that `publisher keys --add` wrote."""
    data = sys.stdin.buffer.read(_SECRET_BYTES_MAX) if file == "-" else read_small(Path(file), _SECRET_BYTES_MAX)
    secret = creation.decode_secret(data)
    context = context or secret.name.partition("@")[0]
    path = _find_free_folder(context)
    folder, _ = creation.import_secret(path, secret, _check_relay(sponsor or secret.url, "--sponsor"))
    saved, lines = _save_context(context, folder, path / POLICY_FILE)
    key = encode_key(folder.read_key().public)
    print_result({**saved, "key": key}, [*lines, f"Signing key: {key}"], json=json)


def join(
    url: Annotated[str, typer.Argument(metavar="URL", help="The address of the new sponsor's relay.")],
    *,
    label: Annotated[str | None, typer.Option(help="The label to ask for. Default: your current one.")] = None,
    root: RootFile = None,
    policy: PolicyOption = None,
    output: RequestFile = None,
    json: JsonFlag = False,
) -> None:
    """Send later attestations through another sponsor. After its admission, run this again to send withheld ones."""
    _check_new_file(output)
    context, folder = _find_publisher()
    folder, found = changes.join_sponsor(folder, _check_relay(url, "the address"), label, root, _require_policy(policy))
    with contexts.edit_contexts() as stored:
        old = stored.get(context)
        stored.named[context] = old._replace(node=folder.url, log=folder.url if old.log == old.node else old.log)
    lines, resent = [f"Context {context} now publishes as {folder.name}, through {folder.url}"], list[str]()
    if folder.request is not None:
        lines += _hand_out_request(folder, output)
        if found.withheld:
            lines.append(f"Then send the withheld attestations: {format_command('publisher', 'join', folder.url)}")
    elif resent := found.withheld:
        with closing(RelayConnection(folder.path, None, PATIENCE_SECONDS)) as relay:
            relay.resend()
        lines.append(
            f"The sponsor has accepted {count_of(len(resent), 'withheld attestation')}. Next: glasslog publisher status"
        )
    if folder.request is None and output is not None:
        lines.append(f"{output} was not written, because this name needs no request")
    print_result({**_describe_folder(folder), "context": context, "resent": resent}, lines, json=json)


def keys(  # noqa: PLR0913 - a command's options
    *,
    rotate: Annotated[bool, typer.Option("--rotate", help="Replace this machine's signing key.")] = False,
    add: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Add a key for another machine or a CI job, and write its secret to FILE."),
    ] = None,
    public_key: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="With --add: write the public key to this new file, for a later --revoke."),
    ] = None,
    revoke: Annotated[
        list[str] | None, typer.Option(metavar="KEY|FILE", help="Revoke a signing key, or the key in this file.")
    ] = None,
    from_index: Annotated[
        int | None,
        typer.Option(
            "--from", metavar="INDEX", min=0, help="With --revoke: disown its entries from this log index on."
        ),
    ] = None,
    via: Annotated[
        str | None, typer.Option(metavar="URL", help="Use this member's relay and log instead of the sponsor's.")
    ] = None,
    root: RootFile = None,
    log: Log = None,
    policy: PolicyOption = None,
    json: JsonFlag = False,
) -> None:
    """List your signing keys, or change them with the root key. A change takes effect as soon as it is logged.

    Disowning a key with --from also cancels the withdrawals that it signed. The command lists them, and then
    exits with 3, because the withdrawn models verify again until you repeat those that were yours.
    """
    _, folder = _find_publisher()
    if from_index is not None and not revoke:
        refuse("PUBLISHER-05", "--from needs --revoke", "add --revoke KEY")
    if public_key is not None and (add is None or add.resolve() == public_key.resolve()):
        refuse("PUBLISHER-05", "--public-key needs --add, with another file", "add --add FILE")
    _check_new_file(public_key)
    via = None if via is None else _check_relay(via, "--via")
    log, policy = via or log or folder.url, _require_policy(policy)
    change, lines = changes.KeyChange(rotate, add, tuple(map(_read_public_key, revoke or ())), from_index), list[str]()
    if change == changes.KeyChange():
        found = check_publisher(folder, log, policy)
    else:
        found = changes.change_keys(folder, change, root, via, log, policy)
    if add is not None and public_key is not None:
        added = Ed25519Key(creation.decode_secret(read_small(add, _SECRET_BYTES_MAX)).seed)
        _save_line(public_key, encode_key(added.public))
    value = _describe(found, folder)
    lines += _format_keys(value)
    lapsed = _find_lapsed(found, change, log, policy)
    lines += _format_lapsed(lapsed or [], folder)
    if add is not None:
        lines.append(f"Next: move {add} to the other machine, and run `glasslog publisher import FILE` there")
    shown = {name: value[name] for name in ("publisher", "serial", "key_set_index", "keys", "cancelled")}
    shown["lapsed_withdrawals"] = None if lapsed is None else [asdict(each) for each in lapsed]
    print_result(shown, lines, json=json)
    if lapsed is None or lapsed:
        raise typer.Exit(EXIT_UNCONFIRMED)


def _read_public_key(word: str) -> str:
    """Return a key that is given directly or in a file. Errors quote neither, because either might be a secret."""
    if _PUBLIC_KEY.fullmatch(word):
        return word
    if not os.path.exists(word):  # noqa: PTH110  it raises nothing
        step = "list the keys with `glasslog publisher keys`, or give the file that --public-key wrote"
        refuse("PUBLISHER-05", "the value of --revoke is neither a public key nor a file", step)
    key = read_small(Path(word), _SECRET_BYTES_MAX).decode(errors="replace").strip()
    if not _PUBLIC_KEY.fullmatch(key):
        refuse("PUBLISHER-05", f"{word} does not contain a public key", "give the file that --public-key wrote")
    return key


def _find_lapsed(
    found: PublisherStatus, change: changes.KeyChange, log: str, policy: Path
) -> list[LapsedWithdrawal] | None:
    """Return the withdrawals that lapse; None after a warning, because the change itself has succeeded."""
    try:
        return changes.find_lapsed(found, change, log, policy)
    except OperatingError as error:
        print_error(f"warning: the key's withdrawals no longer count, and they cannot be listed: {error}")
        return None


def _format_lapsed(lapsed: list[LapsedWithdrawal], folder: PublisherFolder) -> Iterator[str]:
    if lapsed:
        yield "WARNING: these withdrawals no longer count. Repeat each one that was yours:"
    for withdrawal in lapsed:
        yield f"  the withdrawal at log index {withdrawal.index}, for the reason {withdrawal.reason}"
        for address in withdrawal.vetoed:
            again = format_command("withdraw", address, reason=withdrawal.reason)
            yield f"    It refused a model that another author has pinned or released. Next: {again}"
        if not withdrawal.works and not withdrawal.vetoed:
            yield "    It applied to no attestation that still counts."
        for work in withdrawal.works:
            # A log index needs no quoting, and names exactly this attestation, whatever its type.
            options = {"target": work.index, "reason": withdrawal.reason, "since": withdrawal.since}
            again = format_command("attest", "withdrawal", **options, node=folder.url, wait=True)
            yield f"    It applied to the {work.type} {work.title} (log index {work.index}). Next: {again}"


def status(
    publisher: Annotated[
        str | None, typer.Argument(metavar="NAME|ID", help="Another publisher. Default: that of your context.")
    ] = None,
    *,
    log: Log = None,
    policy: PolicyOption = None,
    json: JsonFlag = False,
) -> None:
    """Check a publisher's names and keys in the verified log, and that the log has all that this machine signed.

    Exits with 1 if the sponsor gave the name in use to another ID or an attestation was displaced, and with 2 if
    something is missing.
    """
    folder = None if publisher is not None else _find_publisher()[1]
    if folder is not None:
        found = check_publisher(folder, log or folder.url, _require_policy(policy))
    else:
        log = log or refuse("PUBLISHER-05", "no log is given", "add --log URL")
        with open_lookup(log, _require_policy(policy)) as lookup:
            other = read_status(lookup, publisher or "")
        found = other or refuse("PUBLISHER-05", f"the log has no publisher {publisher}", "give label@sponsor, or an ID")
    value, problems = _describe(found, folder), [*_list_problems(found, folder)]
    value |= {"quota_use": folder and ask_quota_use(folder), "problems": [text for _, text in problems]}
    value["notes"] = [*_list_notes(found)]
    lines = [*_format_status(value), *value["notes"], *value["problems"]]
    if folder is not None and found.name_status(folder.name) == "not admitted" and folder.request is not None:
        lines += _hand_out_request(folder, None)
        value["request"] = folder.request
    print_result(value, lines, json=json)
    if problems:
        raise typer.Exit(min(code for code, _ in problems))


def _check_relay(url: str, option: str) -> str:
    if not url.startswith(contexts.URL_PREFIXES):
        refuse("PUBLISHER-05", f"{option} is not a URL", "give the relay's address as https://HOST or http://HOST:PORT")
    return check_url(url, option)


def _require_policy(policy: Path | None) -> Path:
    return policy or refuse("PUBLISHER-05", "no trust policy is given", "add --policy FILE")


def _find_publisher() -> tuple[str, PublisherFolder]:
    name, context = contexts.find_selected() or refuse("PUBLISHER-03", "no context is selected")
    if context.publisher is None:
        refuse("PUBLISHER-03", f"the context {name} has no publisher")
    return name, PublisherFolder.read(Path(context.publisher))


def _find_free_folder(context: str) -> Path:
    """Return the folder for a context's publisher, unless the context exists for something else."""
    contexts.check_name(context)
    file = contexts.find_contexts_file() or refuse("CONTEXT-06", "neither XDG_CONFIG_HOME nor HOME is an absolute path")
    path, existing = file.parent / "publishers" / context, contexts.read_contexts().named.get(context)
    if existing is not None and existing.publisher != str(path):
        refuse("CONTEXT-04", f"the context {context} exists already", "choose another name with --context NAME")
    return path


def _save_context(name: str, folder: PublisherFolder, policy: Path) -> tuple[dict[str, Any], list[str]]:
    with contexts.edit_contexts() as stored:
        if not stored.named:
            stored.current = name
        stored.named[name] = contexts.Context(folder.url, folder.url, str(policy), publisher=str(folder.path))
    is_current = stored.current == name
    if is_current:
        warn_of_overrides(name)
    use = ", which is the current one" if is_current else f". Select it: {format_command('context', 'use', name)}"
    lines = [f"Publisher {folder.name}", f"ID: {folder.id.hex()}", f"Saved context {name}{use}"]
    return {**_describe_folder(folder), "context": name, "current": is_current}, lines


def _describe_folder(folder: PublisherFolder) -> dict[str, Any]:
    return {"name": folder.name, "publisher": folder.id.hex(), "folder": str(folder.path), "request": folder.request}


def _check_new_file(path: Path | None) -> None:
    """Refuse an output file before anything changes. It must not replace a key, or the record of one."""
    if path is not None and os.path.lexists(path):
        refuse("FILE-10", f"{path} already exists")
    if path is not None and not path.absolute().parent.is_dir():
        refuse("FILE-08", f"cannot write {path}: there is no folder {path.parent}", "create it, or choose another file")


def _save_line(path: Path, line: str) -> bool:
    """Write a new file after a change, and return whether that worked. A failure must not hide the change's result."""
    try:
        write_atomically(path, f"{line}\n".encode(), replace=False)
    except OperatingError as error:
        print_error(f"warning: {error.fact}. The command has succeeded, and prints what it could not write.")
        return False
    return True


def _hand_out_request(folder: PublisherFolder, output: Path | None) -> list[str]:
    """Return the lines that say what to send to the sponsor. They end with the request, unless it goes to a file."""
    sponsor = folder.name.partition("@")[2]
    label = folder.name.partition("@")[0]
    domain = [f"Serve the ID at https://{label}/.well-known/glasslog-publisher"] if "." in label else []
    if output is not None and not _save_line(output, folder.request or ""):
        output = None
    step = (
        f"Next: send {output or 'this request'} to {sponsor}, then check the admission with `glasslog publisher status`"
    )
    if output is None:
        return [*domain, step, folder.request or ""]
    return [*domain, step]


def _describe(found: PublisherStatus, folder: PublisherFolder | None) -> dict[str, Any]:
    record, key_set = found.record, found.key_set
    names: list[dict[str, Any]] = []
    for name in record.names if folder is None or folder.name in record.names else (*record.names, folder.name):
        state = record.registry.name(name) if name in record.names else None
        quota = state and {"entries_per_day": state.entries_per_day, "bytes_per_day": state.bytes_per_day}
        mark = min((mark.start for mark in found.list_marks() if mark.name == name), default=None)
        names.append({"name": name, "status": found.name_status(name), "quota": quota, "compromised_from": mark})
    admissions = [_describe_admission(entry) for entry in found.list_admissions()]
    listed = [
        {
            "key": key,
            "current": is_current,
            "this_machine": b64decode(key) == found.key,
            "attestations": record.registry.next_seq(record.id, b64decode(key)),
        }
        for key, is_current in found.list_keys().items()
    ]
    return {
        "publisher": record.id.hex(),
        "name": folder and folder.name,
        "checkpoint": found.size,
        "names": names,
        "admissions": admissions,
        "serial": key_set and key_set.serial,
        "key_set_index": key_set and key_set.at,
        "keys": listed,
        "withheld": found.withheld,
        "displaced": found.displaced,
        "cancelled": found.cancelled,
    }


def _describe_admission(entry: Entry) -> dict[str, Any]:
    admission = entry.predicate if isinstance(entry.predicate, Admission) else None
    return {
        "index": entry.index,
        "sponsor": entry.author,
        "name": admitted_name(entry),
        "rejection": entry.rejection,
        "publisher": (entry.claimed_publisher or b"").hex(),
        "status": None if admission is None else admission.status,
        "compromised_from": None if admission is None else admission.compromised_from,
    }


def _format_status(value: dict[str, Any]) -> Iterator[str]:
    yield f"Publisher {value['publisher']}, in the verified log of {value['checkpoint']:,} items"
    for item in value["names"]:
        quota = item["quota"]
        limits = (
            f"; {quota['entries_per_day']:,} attestations and {quota['bytes_per_day']:,} bytes a day" if quota else ""
        )
        yield f"  {item['name']}  {item['status']}{' (in use)' if item['name'] == value['name'] else ''}{limits}"
    if use := value["quota_use"]:
        used = count_of(use["entries_used"], "attestation")
        yield f"  used, according to the sponsor: {used} and {use['bytes_used']:,} bytes"
    if value["admissions"]:
        yield "Admissions"
    for item in value["admissions"]:
        other = "" if item["publisher"] == value["publisher"] else f" for another ID, {item['publisher']}"
        void = f"; does not count ({item['rejection']})" if item["rejection"] else ""
        mark = "" if item["compromised_from"] is None else f", compromised from log index {item['compromised_from']}"
        said = f"{item['name']} {item['status']}{mark}{other}"
        yield f"  log index {item['index']}: {said}, signed by {item['sponsor']}{void}"
    yield from _format_keys(value)


def _format_keys(value: dict[str, Any]) -> Iterator[str]:
    serial = value["serial"]
    yield "The log has no key set" if serial is None else f"Key set {serial}, at log index {value['key_set_index']}"
    for item in value["keys"]:
        state = ("current" if item["current"] else "revoked") + (", this machine" if item["this_machine"] else "")
        yield f"  {item['key']}  {state}; {count_of(item['attestations'], 'attestation')}"
    if value["cancelled"]:
        yield f"Cancelled, because their key was revoked before they were logged: {_format_ids(value['cancelled'])}"


def _describe_conflict(entry: Entry) -> str:
    fact = f"{entry.author} admitted {admitted_name(entry)} for another ID at log index {entry.index}"
    proof = format_command("log", "prove", entry.index, "-o", "admission.bundle")
    return f"{fact}. Next: keep the proof ({proof}), and have readers check the publisher ID"


def _list_notes(found: PublisherStatus) -> Iterator[str]:
    """Yield what readers should know, but what does not change the exit status."""
    for mark in found.list_marks():
        yield (
            f"COMPROMISED: the sponsor marked {mark.name} at log index {mark.index}. Its releases from log index "
            f"{mark.start} up to there are refused for good"
        )
    for entry in found.list_conflicts():
        if admitted_name(entry) != found.name:  # a former sponsor must not be able to fail every later check
            yield f"Note: {_describe_conflict(entry)}"


def _list_problems(found: PublisherStatus, folder: PublisherFolder | None) -> Iterator[tuple[int, str]]:
    """Yield the exit status and the sentence of each problem."""
    move = format_command("publisher", "join", "URL")
    for entry in found.list_conflicts():
        if admitted_name(entry) == found.name:
            yield EXIT_BROKEN, f"CONFLICT: {_describe_conflict(entry)}"
    if folder is None:
        return
    if (state := found.name_status(folder.name)) != "active":
        step = "" if state == "not admitted" and folder.request else f". Next: ask the sponsor, or move: {move}"
        if state == "suspended" and any(mark.name == folder.name for mark in found.list_marks()):
            step = ". Next: if the root key was stolen, create a new identity with `glasslog publisher new`"
        yield EXIT_UNABLE, f"You cannot publish: {folder.name} is {state}{step}"
    elif found.key_set is None or folder.name not in found.key_set.names:
        again = format_command("publisher", "join", folder.url)
        yield EXIT_UNABLE, f"You cannot publish: no current key set lists {folder.name}. Next: {again}"
    if found.key_set is not None and found.key not in found.key_set.keys:
        yield EXIT_UNABLE, "You cannot publish: this machine's key is revoked. Next: glasslog publisher keys --rotate"
    if found.displaced:
        fact = f"the log has other attestations under the numbers of {_format_ids(found.displaced)}"
        yield EXIT_BROKEN, f"DISPLACED: {fact}. Next: run `glasslog publisher keys --rotate`, and submit them again"
    if found.withheld:
        step = f"if this lasts, send them again through your sponsor or another: {move}"
        yield EXIT_UNABLE, f"Signed here, but not in the log: {_format_ids(found.withheld)}. Next: {step}"


def _format_ids(ids: list[str]) -> str:
    more = f" and {len(ids) - _SHOWN_MAX:,} more" if len(ids) > _SHOWN_MAX else ""
    return ", ".join(ids[:_SHOWN_MAX]) + more
