"""Token reloading, the submission policy, the audit log and the token commands, without a network."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
import trio

from glasslog.encoding import codec
from glasslog.encoding.codec import Tagged
from glasslog_cli.node import tokens as commands
from glasslog_host.errors import OperatingError, RequestError
from glasslog_host.files.file_io import write_private
from glasslog_node.api import audit_log, token_store
from glasslog_node.api.access import Call
from glasslog_node.api.audit_log import AuditLog
from glasslog_node.api.submission_policy import authorize_batch
from glasslog_node.api.token_store import TokenStore, hash_token, load_tokens, with_relay
from glasslog_node.config import load_http
from glasslog_node.scitt.trusted_issuers import Issuers
from glasslog_node.submission.request_body_parser import CBOR, COSE, JSON, SEALED, read_batch

DEFAULT = b"d" * 32
HEAD = '# Ours.\n[http]\nbind = "127.0.0.1:1"  # local\ntoken_scopes = ["submit"]\n'
NOTICE = "urn:glasslog:predicate:compromise-notice:v1"
PADDING = [0] * 10_000


@pytest.fixture
def config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(token_store, "FRESH_SECONDS", 0)
    monkeypatch.setattr(commands, "FRESH_SECONDS", 0)
    write_private(tmp_path / "token", DEFAULT)
    (tmp_path / "config.toml").write_text(HEAD)
    return tmp_path / "config.toml"


def open_store(config: Path) -> TokenStore:
    return TokenStore(load_tokens(load_http(config)), load_http(config), config)


def make_table(name: str) -> str:
    return f'[[http.tokens]]\nname = "{name}"\nhash = "{hash_token(name.encode())}"\nscopes = ["submit"]\n'


def make_statement(kind: str, note: Any = "") -> Any:
    subject = [{"name": "x", "digest": {"other": "y"}}]
    head = {"_type": "https://in-toto.io/Statement/v1", "subject": subject}
    return head | {"predicateType": kind, "predicate": {"note": note}}


def sign(payload: bytes) -> bytes:
    return codec.encode(Tagged(18, [codec.encode({1: -8, 15: {1: "a", 2: "b"}}), {}, payload, bytes(64)]))


@pytest.mark.trio
async def test_broken_edit_never_widens_access_or_shows_a_secret(config: Path) -> None:
    store = open_store(config)
    await trio.Path(config).write_text(HEAD + make_table("ci").replace(hash_token(b"ci"), "glt_misplaced"))
    problem = (await store.refresh()).named_problem or ""
    assert "http.tokens.0.hash" in problem
    assert "glt_misplaced" not in problem
    await trio.Path(config).write_text(HEAD.replace('token_scopes = ["submit"]', ""))
    tokens = await store.refresh()
    assert (tokens.problem, [token.scopes for token in tokens.listed]) == (None, [["submit"]])
    config.with_name("token").unlink()
    assert (await store.refresh()).find(DEFAULT) is None


@pytest.mark.trio
async def test_removing_the_scopes_does_not_enable_a_disabled_token(config: Path) -> None:
    await trio.Path(config).write_text(HEAD.replace('["submit"]', "[]"))
    store = open_store(config)
    await trio.Path(config).write_text(HEAD.replace('token_scopes = ["submit"]', ""))
    assert (await store.refresh()).find(DEFAULT) is None


@pytest.mark.trio
async def test_tokens_follow_a_swapped_symbolic_link(config: Path) -> None:
    for name in ("old", "new"):
        config.with_name(name).mkdir()
        (config.with_name(name) / "tokens.toml").write_text(make_table(name))
        config.with_name(f"{name}.link").symlink_to(name)
    await trio.Path(config).write_text(HEAD + 'named_tokens_file = "old.link/tokens.toml"\n')
    store = open_store(config)
    assert store.tokens.find(b"old") is not None
    config.with_name("new.link").replace(config.with_name("old.link"))
    assert [token.name for token in (await store.refresh()).named] == ["new"]


@pytest.mark.trio
async def test_relay_token_is_kept_when_the_files_are_read_again(config: Path) -> None:
    """The node makes this token when it starts, so no file defines it."""
    store, secret_file = open_store(config), trio.Path(config.with_name("relay.token"))
    store.tokens = with_relay(store.tokens, Path(secret_file))
    await trio.Path(config).write_text(HEAD + make_table("ci"))
    tokens = await store.refresh()
    assert tokens.find(b"ci") is not None
    relay = tokens.find((await secret_file.read_bytes()).strip())
    assert relay is not None
    assert relay.scopes == ["relay"]


@pytest.mark.parametrize(("revoked", "kept"), [("inline", "separate"), ("separate", "inline")])
def test_token_is_revoked_in_whichever_file_defines_it(config: Path, revoked: str, kept: str) -> None:
    config.with_name("tokens.toml").write_text(make_table("separate"))
    config.write_text(HEAD + 'named_tokens_file = "tokens.toml"\n' + make_table("inline"))
    commands.revoke(revoked, config)
    assert [token.name for token in open_store(config).tokens.named] == [kept]


def test_configuration_without_scopes_lets_the_default_token_only_submit(config: Path) -> None:
    config.write_text('[http]\nbind = "127.0.0.1:1"\n')
    assert [token.scopes for token in open_store(config).tokens.listed] == [["submit"]]


@pytest.mark.parametrize("form", ["tokens = [{%s}]", "tokens = [\n  {%s},  # ours\n]"])
def test_tokens_in_an_inline_array_are_added_and_revoked(config: Path, form: str) -> None:
    config.write_text(HEAD + form % ", ".join(make_table("a").strip().splitlines()[1:]) + "\n")
    commands.add("b", ["submit"], config=config)
    commands.revoke("a", config)
    assert [token.name for token in open_store(config).tokens.named] == ["b"]


def test_commands_keep_comments_and_store_only_the_hash(config: Path) -> None:
    logs = "[log]  # About logs.\nlevel = 'info'\n"
    config.write_text(HEAD + make_table("a") + logs)
    commands.add("b", ["submit"], "90d", 60, output := config.with_name("b.token"), config)
    assert config.read_text().startswith(HEAD + make_table("a"))
    assert output.stat().st_mode & 0o777 == 0o600
    assert output.read_text().strip() not in config.read_text()
    with pytest.raises(OperatingError, match="ACCESS-08"):
        commands.add("b", ["submit"], config=config)
    with pytest.raises(OperatingError, match="CONFIG-05 scopes"):
        commands.add("c", ["root"], config=config)
    commands.revoke("a", config)
    assert (config.read_text().startswith(HEAD), config.read_text().endswith(logs)) == (True, True)
    assert open_store(config).tokens.find(output.read_bytes().strip()) == load_http(config).tokens[0]


@pytest.mark.parametrize(
    ("body", "media_type"),
    [
        (json.dumps(make_statement(NOTICE)).replace("urn", "\\u0075rn").encode(), JSON),
        (codec.encode([make_statement("urn:x:y"), make_statement(NOTICE)]), CBOR),
        (codec.encode([bytes(32), bytes(32)]) + codec.encode(make_statement(NOTICE)), SEALED),
        (sign(codec.encode(make_statement(NOTICE))), COSE),
        (sign(json.dumps(make_statement(NOTICE)).replace("urn", "\\u0075rn").encode()), COSE),
        (json.dumps(make_statement(NOTICE, PADDING)).encode(), JSON),
        (codec.encode(make_statement(NOTICE, PADDING)), CBOR),
        (sign(codec.encode(make_statement(NOTICE, PADDING))), COSE),
        (codec.encode(make_statement(NOTICE, make_statement("urn:x:y"))), CBOR),
    ],
    ids=["json", "cbor", "sealed", "cose-cbor", "cose-json", "long-json", "long-cbor", "long-cose", "nested"],
)
def test_member_only_types_need_the_member_scope(body: bytes, media_type: str) -> None:
    batch = read_batch(body, media_type)
    with pytest.raises(RequestError, match="ACCESS-04"):
        authorize_batch(Call({"token": "ci"}, ["submit"]), batch)
    authorize_batch(call := Call({}), batch)
    assert call.record == {"types": ["compromise-notice"]}


def test_submit_scope_allows_beacons_but_no_reserved_key_or_untrusted_issuer() -> None:
    call = Call({"token": "ci"}, ["submit"])
    beacon = read_batch(codec.encode(make_statement("urn:glasslog:predicate:beacon:v1", NOTICE)), CBOR)
    authorize_batch(call, beacon, "receipt-1", Issuers({}))
    with pytest.raises(RequestError, match="ACCESS-04"):
        authorize_batch(call, beacon, f"validator-rules-{'0' * 16}-0")
    with pytest.raises(RequestError, match="SCITT-07"):
        authorize_batch(call, read_batch(sign(b"x"), COSE), None, Issuers({}))
    authorize_batch(Call({}), read_batch(sign(b"x"), COSE), None, Issuers({}))
    for media_type in (CBOR, SEALED):
        with pytest.raises(RequestError):
            read_batch(sign(b"x"), media_type)


@pytest.mark.trio
async def test_flood_of_denials_is_bounded_and_fully_counted(tmp_path: Path) -> None:
    log = AuditLog(tmp_path, 1 << 30)
    for number in range(20_000):
        record: dict[str, object] = {"token": "ci" if number == 19_000 else None, "peer": str(number % 1_000)}
        if not log.is_repeated_denial(record):
            log.add("denials", record)
    with trio.move_on_after(0):
        await log.run()
    await log.commit({})  # waits for the writer's thread
    records = [json.loads(line) for line in (tmp_path / "denials.jsonl").read_text().splitlines()]
    assert len(records) <= (audit_log.DENIAL_KINDS_MAX + 2) * (audit_log.DENIALS_ALIKE_MAX + 1)
    assert sum(record.get("count", 1) for record in records) == 20_000
    assert sum(record["token"] == "ci" for record in records) == 1


@pytest.mark.trio
async def test_commit_fails_until_the_log_is_writable_and_then_rotates(tmp_path: Path) -> None:
    (folder := tmp_path / "audit").touch()
    log = AuditLog(folder, 1)
    with pytest.raises(RequestError, match="ACCESS-07"):
        await log.commit({"n": 0})
    folder.unlink()
    for number in range(1, 8):
        await log.commit({"n": number})
    assert log.problem is None
    assert [json.loads(path.read_text())["n"] for path in sorted(folder.iterdir())] == [7, 6, 5, 4, 3]
