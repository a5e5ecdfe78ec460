"""``glasslog node token``: add, revoke and list a node's named bearer tokens."""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Generator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from glasslog_cli.expiry import parse_expiry
from glasslog_cli.options import JsonFlag
from glasslog_cli.output import print_error, print_json, print_result, print_text
from glasslog_host.errors import OperatingError, refuse
from glasslog_host.files.file_io import cannot_write, write_atomically, write_private
from glasslog_host.files.locks import hold_lock
from glasslog_host.files.toml_editing import Table, edit_toml, open_table
from glasslog_host.node_address import parse_config_file, read_config_file
from glasslog_host.shell_commands import format_command
from glasslog_host.text_files import TextError
from glasslog_node.api.token_store import FRESH_SECONDS, hash_token
from glasslog_node.config import DEFAULT_TOKEN, SCOPES, NamedToken, list_tokens, load_http, parse_tokens

NodeOption = Annotated[Path, typer.Option("--node", help="The node's configuration file.")]
FileOption = Annotated[
    Path | None, typer.Option("--file", help="Use this file of tokens (http.named_tokens_file) instead of a node.")
]
TokenName = Annotated[str, typer.Argument(help="The token's name, as the audit log shows it.")]
_HERE = Path("config.toml")

_SCOPE_HELP = (
    f"What the token may do: {', '.join(SCOPES)}. A validator's submit token can log results that refuse a model."
)


def add(
    name: TokenName,
    scope: Annotated[list[str], typer.Option(help=_SCOPE_HELP)],
    expires: Annotated[
        str | None, typer.Option(metavar="WHEN", help="A duration such as 90d or 12h, or a date. Default: never.")
    ] = None,
    requests_per_minute: Annotated[int | None, typer.Option(help="The rate limit. Default: none.")] = None,
    output: Annotated[
        Path | None, typer.Option("--output", "-o", help="Write the secret to this new file, with mode 0600.")
    ] = None,
    config: NodeOption = _HERE,
    file: FileOption = None,
    json: JsonFlag = False,
) -> None:
    """Create a token. Only its hash is stored, so the secret is shown once. The node needs no restart."""
    secret = f"glt_{secrets.token_urlsafe(32)}"
    fields: dict[str, Any] = {"name": name, "hash": hash_token(secret.encode()), "scopes": sorted(set(scope))}
    fields |= {} if requests_per_minute is None else {"requests_per_minute": requests_per_minute}
    if expires is not None:
        fields["expires"] = parse_expiry(expires)
    path = _list_files(config, file)[0]
    try:
        (token,) = parse_tokens({"http": {"tokens": [fields]}}, path)
    except OperatingError as error:
        refuse(error.code, error.fact.removeprefix("http.tokens.0."), "see glasslog node token add --help")
    with _editing(path):
        is_new = file is not None and not file.exists()
        if not is_new and any(other.name == name for other in _read_tokens(config, file)):
            refuse("ACCESS-08", f"a token named {name} already exists", "choose another name, or revoke it first")
        before = b"" if is_new else read_config_file(path)
        after = _edit(path, before, partial(_append_token, fields))
        if output is not None:
            write_private(output, f"{secret}\n".encode())
        try:
            write_atomically(path, after)
        except OperatingError:
            if output is not None:
                output.unlink()
            raise
    if json:
        shown = {"secret": None, "output": str(output)} if output else {"secret": secret, "output": None}
        print_json(_describe(token) | shown | {"file": str(path)})
        return
    if output is None:
        print_text(f"{secret}\n")
    print_error(f"added the token {name} to {path}; its secret is {f'in {output}' if output else 'shown only once'}")


def revoke(name: TokenName, config: NodeOption = _HERE, file: FileOption = None, json: JsonFlag = False) -> None:
    """Remove a token. A node that reads the file refuses the token when this command returns."""
    if name == DEFAULT_TOKEN:
        step = "write a new secret to http.token_file, or set http.token_scopes = []"
        refuse("ACCESS-08", "the default token is not a named token", step)
    for path in _list_files(config, file):
        if all(token.get("name") != name for token in _list_tables(path)):
            continue
        with _editing(path):
            write_atomically(path, _edit(path, read_config_file(path), partial(_remove_tokens, name)))
        print_result({"name": name, "file": str(path)}, [f"removed the token {name} from {path}"], json=json)
        return
    step = format_command("node", "token", "list", **({"node": config} if file is None else {"file": file}))
    refuse("ACCESS-08", f"there is no token named {name[:64]!r}", step)


def list_all(config: NodeOption = _HERE, file: FileOption = None, json: JsonFlag = False) -> None:
    """List the configured tokens with their scopes, expiry and rate limits, and without their secrets."""
    tokens = list(_read_tokens(config, file))
    if file is None and (scopes := load_http(config).token_scopes) != []:
        tokens.insert(0, NamedToken.model_construct(name=DEFAULT_TOKEN, hash="", scopes=scopes))
    described = [_describe(token) for token in tokens]
    lines = [
        f"{token['name']}: {', '.join(token['scopes'])}; "
        f"{'EXPIRED' if token['expired'] else 'expires'} {token['expires'] or 'never'}; "
        f"{token['requests_per_minute'] or 'unlimited'} requests per minute"
        for token in described
    ]
    print_result({"tokens": described}, lines or ["there are no tokens"], json=json)


def _describe(token: NamedToken) -> dict[str, Any]:
    is_expired = token.expires is not None and token.expires <= datetime.now(UTC)
    return token.model_dump(mode="json", exclude={"hash"}) | {"expired": is_expired}


def _list_files(config: Path, file: Path | None) -> list[Path]:
    """Return the files that define tokens, beginning with the one that gets new ones."""
    if file is not None:
        return [file]
    separate = load_http(config).named_tokens_file
    return [config] if separate is None else [Path(separate), config]


def _read_tokens(config: Path, file: Path | None) -> tuple[NamedToken, ...]:
    if file is None:
        return list_tokens(load_http(config))
    return parse_tokens(parse_config_file(read_config_file(file), file), file)


@contextmanager
def _editing(path: Path) -> Generator[None]:
    """Exclude concurrent edits, so that none undoes a revocation; afterwards wait until a node has read the file."""
    with ExitStack() as stack:
        try:
            stack.enter_context(hold_lock(path.with_name(f".{path.name}.lock"), wait=True))
        except OSError as error:
            raise cannot_write(path, error, "if it is mounted read-only, edit its source with --file") from error
        yield
    time.sleep(FRESH_SECONDS)


def _list_tables(path: Path) -> list[dict[str, Any]]:
    """Return a file's tokens unvalidated, so that a mistake in one does not keep another from being revoked."""
    table = parse_config_file(read_config_file(path), path)
    try:
        return [dict(token) for token in table.get("http", {}).get("tokens", [])]
    except AttributeError, TypeError, ValueError:
        refuse("ACCESS-09", f"http.tokens in {path} is not a list of tables")


def _append_token(fields: dict[str, Any], config: Table) -> None:
    http = open_table(config, "http")
    if http.get("tokens"):
        http["tokens"].append(fields)
    else:
        http["tokens"] = [fields]


def _remove_tokens(name: str, config: Table) -> None:
    tokens = config["http"]["tokens"]
    for position in reversed(range(len(tokens))):
        if tokens[position].get("name") == name:
            del tokens[position]
    if not tokens:
        del config["http"]["tokens"]
    if not config["http"]:
        del config["http"]


def _edit(path: Path, data: bytes, change: Callable[[Table], object]) -> bytes:
    try:
        return edit_toml(data, change)
    except TextError as error:
        refuse("ACCESS-09", f"{path} was not changed, because it {error.fact}", error.next_step)
