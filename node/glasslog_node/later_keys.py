"""Let a node whose store is older than its key rotation catch up with its later keys (epochs.md, Y20)."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace

from glasslog.ledger.entry import Member
from glasslog.ledger.membership import Membership
from glasslog_host.errors import OperatingError
from glasslog_host.keys.checkpoint_keys import CHECKPOINT_KEYS
from glasslog_host.keys.key_files import Purpose, SecretKey, read_key
from glasslog_host.keys.membership_requests import find_key, list_folders, signing_key
from glasslog_node.config import NodeConfig
from glasslog_store.rollback_guard import default_guard_path


def list_later_keys(config: NodeConfig, purpose: Purpose, epoch: int) -> list[SecretKey]:
    """Return the keys that this member made for epochs after this one, the latest first."""
    keys = list[SecretKey]()
    for folder in list_folders(config.keys):
        if folder != config.keys and int(folder.name.removeprefix("epoch-")) > epoch:
            with suppress(OperatingError):  # a rotation may leave this key out, and `check_keys` reports a damaged one
                keys.append(read_key(folder, purpose, config.name))
    return keys


def list_later_seeds(config: NodeConfig, epoch: int) -> list[bytes]:
    """Return the seeds of the network keys by which peers in later epochs may know this member."""
    return [key.seed for key in list_later_keys(config, Purpose.NETWORK, epoch)]


def replace_destroyed_keys(config: NodeConfig, member: Member, present: Membership) -> Member:
    """Return the member with a later key in place of each key that it no longer has.

    Such keys are not valid in this epoch, so the node must not sign with them. A node that can learn of no later epoch
    gets no replacements.

    Raises:
        OperatingError: KEY-nn, a key cannot be read.
    """
    if not config.network.peers or present.independence.operator == config.name:
        return member

    def choose(purpose: Purpose, public: bytes | None) -> bytes | None:
        if config.checkpoint_keys is not None and purpose in CHECKPOINT_KEYS:
            return public  # a key without a file is in the token
        later = [] if public is None else list_later_keys(config, purpose, present.epoch)
        if later and find_key(config.keys, purpose, config.name, public) is None:
            return signing_key(later[0]).public
        return public

    return replace(
        member,
        network_key=choose(Purpose.NETWORK, member.network_key),
        vote_key=choose(Purpose.VOTE, member.vote_key),
        log_key=choose(Purpose.LOG, member.log_key),
        cosign_ed25519=choose(Purpose.COSIGN_ED25519, member.cosign_ed25519),
        cosign_mldsa44=choose(Purpose.COSIGN_MLDSA44, member.cosign_mldsa44),
        author_key=choose(Purpose.AUTHOR, member.author_key),
    )


def has_replaced_keys(member: Member, present: Membership) -> bool:
    """Return whether a member of this epoch runs with other keys than the epoch lists."""
    return present.member(member.name) not in (None, member)


def explain_missing_keys(config: NodeConfig, epoch: int) -> OperatingError:
    """Return the error for a node that lacks its epoch's keys, and would sign because its store seems current."""
    fact = f"the store ends in epoch {epoch}, and {config.keys} lacks keys of that epoch but has later ones"
    step = (
        "put the missing keys back; or, if their rotation has taken effect, delete "
        f"{default_guard_path(config.data)} and start the node, which then catches up and recovers"
    )
    return OperatingError("KEY-09", fact, step)
