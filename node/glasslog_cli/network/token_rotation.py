"""Choose where ``network change propose --self`` creates checkpoint keys, and tell the node of a new token."""

from __future__ import annotations

from collections.abc import Callable, Generator
from contextlib import contextmanager
from pathlib import Path

from glasslog.ledger.membership import Membership
from glasslog.reconfiguration.bootstrap import Card
from glasslog_cli.output import print_error
from glasslog_host.errors import refuse
from glasslog_host.keys.checkpoint_keys import NewTokenKeys, parse_token_uri
from glasslog_host.keys.governance_key import open_token
from glasslog_host.keys.login_record import locate_node_record
from glasslog_host.keys.membership_requests import list_public_keys
from glasslog_node.config import NodeConfig, load_config
from glasslog_node.operations.peer_settings import set_checkpoint_keys
from glasslog_node.token_keys import find_token_keys

IN_FILES = "files"


@contextmanager
def open_next_token(
    config: Path, option: str | None, present: Membership, card: Card | None, report: Callable[[str], None]
) -> Generator[NewTokenKeys | None]:
    """Yield the token for the next epoch's checkpoint keys, or None for files. Afterwards, configure a new token.

    Raises:
        OperatingError: PKCS11-nn; as ``set_checkpoint_keys``.
    """
    settings = load_config(config)
    named = option or settings.checkpoint_keys
    if named is None or named == IN_FILES:
        yield None
        return
    uri = parse_token_uri(named)
    if settings.on_demand and uri.path("pin-source") is None:
        step = f"put the PIN into a file: {uri.option({'pin-source': 'FILE'})}"
        refuse("PKCS11-04", "a node that starts on demand cannot ask for the token's PIN", step)
    with open_token(uri, locate_node_record(settings.data)) as token:
        # The labels do not change, so that a repeated request has the same keys, as it has with files.
        keys = NewTokenKeys(token, f"epoch-{present.epoch + 1} {present.genesis_hash[:4].hex()}")
        if card is not None and present.member(settings.name) is None:
            keys.announced = list_public_keys(card.member)
        yield keys
        if option is not None and not keys.taken:
            step = "add --new-key log --new-key cosign-ed25519 --new-key cosign-mldsa44, or leave out --checkpoint-keys"
            refuse("PKCS11-10", f"{settings.name} gets no new key that {token} can hold", step)
        for line in keys.describe():
            report(line)
        if option is not None and str(uri) != settings.checkpoint_keys:
            _warn_of_other_token(settings, present, keys)
            set_checkpoint_keys(config, str(uri))
            report(f"{config}: checkpoint_keys names this token")


def _warn_of_other_token(settings: NodeConfig, present: Membership, new: NewTokenKeys) -> None:
    """Warn if current keys are in another token. That token may be lost, so the rotation is not refused."""
    member = present.member(settings.name)
    current = None if member is None else find_token_keys(settings, member, "")
    if current is not None and not all(new.token.find_public(settings.name, key) for key in current.in_token.values()):
        print_error(
            f"warning: the current keys are not in {new.token}, so the node stops cosigning if it starts before the "
            f"change takes effect. To avoid that, set checkpoint_keys back to {current.uri}, and first rotate with "
            f"--checkpoint-keys {IN_FILES}"
        )
