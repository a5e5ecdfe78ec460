"""No output option replaces a key, a secret or a file of a store."""

import secrets
from pathlib import Path

import pytest

from glasslog_cli.command_dispatch import load_command
from glasslog_cli.command_table import build_tree
from glasslog_cli.output_options import is_output
from glasslog_host.errors import OperatingError
from glasslog_host.files.output_files import write_output
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.sealing.vault import Vault
from support.command_line import run_cli
from support.single_operator import init_log

INPUTS = """
    --about --api-token-file --certificate --checkpoints --closing --config --content --copies --croissant --day --facts
    --font --from-index --key --keys --kit --model --new --node --opening --others --pending --policy --publisher --put
    --question --replay --reply --revealed --run --sign-key --suspects --texts --to --token-file --verify --watchlist
    --allowlist --webhook-file --witnesses
"""
FOLDERS = """
    --case --evidence --evidence-out --folder --keep --new-keys --outbox --pack --plan --proofs --seal --spool --store
    --tmp --vault
"""
NEVER_REPLACED = "--add --root --secret"  # they create a secret, and only if there is no such file
OTHER_USES = {
    "--bundle": {"vault disclose", "vault threshold announce", "vault threshold reveal"},
    "--file": {"node token add", "node token revoke", "node token list"},  # edited, once it parses as a file of tokens
    "--output": {"watermark init", "watermark measure"},
    "--proof": {"verify"},
    "--receipt": {"watermark reveal"},
    "--state": {"monitor"},
    "--statement": {"verify", "dataset ask"},
}


def test_every_option_that_takes_a_path_is_a_checked_output_or_known_not_to_be_one():
    known = {*INPUTS.split(), *FOLDERS.split(), *NEVER_REPLACED.split()}
    unchecked = [
        (entry.name, option.opts[0])
        for entry in build_tree().list_descendants()
        if entry.target.startswith(".")
        for option in load_command(entry).params
        if option.param_type_name == "option" and "Path" in str(option.type_descriptor.annotation)
        if not is_output(entry.name, option.opts)
        if option.opts[0] not in known and entry.name not in OTHER_USES.get(option.opts[0], ())
    ]
    assert unchecked == []


def assert_kept(path):
    before = path.read_bytes()
    with pytest.raises(OperatingError, match="FILE-10"):
        write_output(path, b"output")
    assert path.read_bytes() == before


def test_the_files_of_a_node_are_kept_even_behind_a_link(tmp_path):
    log = init_log(tmp_path)
    names = ("keys/*", "data/*", "data.mark", "data.checkpoint", "config.toml", "token", "genesis")
    for number, path in enumerate(path for name in names for path in log.folder.glob(name)):
        (link := tmp_path / f"link-{number}").symlink_to(path)
        assert_kept(link)
    assert "FILE-10" in log.run("log", "prove", "2", "-o", log.folder / "keys/log.key", status=2)
    assert "MIRROR-08" in log.run("log", "mirror", "export", log.folder, status=2)


def test_secrets_are_kept_under_any_name(tmp_path):
    Vault.create(tmp_path / "vault")
    (tmp_path / "vault/entries/entry").write_bytes(secrets.token_bytes(80))
    ServingKey(bytes(32), bytes(32), "text", 3).write(tmp_path / "watermark")
    assert run_cli("vault", "keygen", "reader", "-o", tmp_path / "reader").returncode == 0
    (tmp_path / "reader").chmod(0o644)
    (tmp_path / "reader.pub").unlink()
    texts = (secrets.token_hex(32), "glt_abc", "glasslog-publisher-key:abc", "-----BEGIN EC PRIVATE KEY-----\nabc")
    for number, text in enumerate(texts):
        (tmp_path / str(number)).write_text(f"{text}\n")
    (tmp_path / "chosen").write_text("my-own-token\n")
    (tmp_path / "chosen").chmod(0o600)
    for path in filter(Path.is_file, tmp_path.rglob("*")):
        assert_kept(path)


def test_an_earlier_output_is_replaced(tmp_path):
    for data in (b'{"first": 1}\n', b"second output\n", b"third"):
        write_output(tmp_path / "output", data, mode=0o600)
    assert (tmp_path / "output").read_bytes() == b"third"


def test_a_command_refuses_before_it_writes_anything(tmp_path):
    (tmp_path / "token").write_text(secrets.token_hex(32))
    outcome = run_cli("attest", "model", tmp_path / "absent", "--recipe", tmp_path / "token")
    assert "FILE-10" in outcome.stderr
