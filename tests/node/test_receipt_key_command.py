"""``glasslog node keys receipt`` without a running node: what it makes, shows and refuses (E9)."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from glasslog.scitt.receipt_keys import EDDSA, ES256, parse_keyring
from glasslog_cli.node.keys import manage_receipt_key
from glasslog_host.errors import OperatingError
from glasslog_host.http.client_errors import ClientError
from glasslog_host.keys.key_files import Purpose, key_path
from glasslog_node.scitt.receipt_keys import read_signers
from glasslog_trials import testnet as testnets


@pytest.fixture
def node(tmp_path: Path) -> testnets.TestnetNode:
    return testnets.new_testnet(tmp_path / "t", validators=4, labs=0, time_ms=1_000).validators[0]


def test_older_installation_gets_its_first_key(node: testnets.TestnetNode, capsys: pytest.CaptureFixture[str]) -> None:
    path = key_path(node.config.keys, Purpose.RECEIPT_ES256)
    path.unlink()
    with pytest.raises(OperatingError, match=r"^KEY-10 .*Next: glasslog node keys receipt --new --node "):
        manage_receipt_key(node.config_path)
    manage_receipt_key(node.config_path, new=True)
    printed = capsys.readouterr()
    assert printed.err == "The node signs with this key after its next restart.\n"
    (signer,) = read_signers(node.config.keys, node.name)
    assert parse_keyring(printed.out.encode()) == {node.name: (signer.public,)}
    assert (signer.public.algorithm, path.stat().st_mode & 0o777) == (ES256, 0o600)


def test_key_in_use_is_not_replaced_before_the_log_has_it(node: testnets.TestnetNode) -> None:
    """The old key's receipts could be verified by nobody else."""
    before = read_signers(node.config.keys, node.name)[0].public
    with pytest.raises(ClientError, match="CLIENT-01"):
        manage_receipt_key(node.config_path, new=True)
    assert read_signers(node.config.keys, node.name)[0].public == before


def test_there_is_one_key_of_either_kind(node: testnets.TestnetNode, monkeypatch: pytest.MonkeyPatch) -> None:
    from glasslog_cli.node import keys

    ignore: Callable[..., None] = lambda *_: None  # noqa: E731 - the log is not what this is about
    monkeypatch.setattr(keys, "_declare", ignore)
    for ed25519, algorithm in ((True, EDDSA), (False, ES256)):
        manage_receipt_key(node.config_path, new=True, ed25519=ed25519)
        assert [signer.public.algorithm for signer in read_signers(node.config.keys, node.name)] == [algorithm]
