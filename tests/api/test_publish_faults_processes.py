"""`publish` and `verify MODEL` when validators stall or a lab's key is compromised."""

from __future__ import annotations

from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path

import psutil  # type: ignore[import-untyped]  # publishes no types
import pytest

import glasslog
from glasslog.bundle.encoding import Bundle
from glasslog.bundle.model_proof import ModelProof
from glasslog.ledger.entry import MembershipLeaf, decode_leaf
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import Commitment
from glasslog.predicates.network_members import CompromiseNotice
from glasslog_cli.__main__ import run
from glasslog_trials.testnet import Testnet as Network
from support.published_models import (
    OTHER,
    node_of,
    refusal,
    save_model,
    submit,
)
from support.running_testnet import run_testnet

pytestmark = pytest.mark.journey


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    # Not the shared network: one test suspends validators, and one declares the second lab's key compromised.
    with run_testnet(tmp_path_factory.mktemp("faults") / "net", labs=2) as running:
        yield running


@pytest.fixture(autouse=True)
def first_lab(network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    assert run(["context", "add", "lab", "--node", node_of(network), "--policy", str(network.policy_path)]) == 0


def test_version_that_the_node_still_holds_is_not_given_to_other_files(network: Network) -> None:
    first, second = (save_model(Path(name), f"pending {name}") for name in ("first", "second"))
    configs = {str(node.config_path) for node in network.validators[:2]}
    validators = [child for child in psutil.Process().children(recursive=True) if configs & {*child.cmdline()}]
    assert len(validators) == 2
    try:
        for process in validators:
            process.suspend()
        for folder in (first, second):
            with pytest.raises(glasslog.OperatingError, match="PUBLISH-08"):
                glasslog.publish(folder, name="pending@1", license="MIT", timeout=1)
    finally:
        for process in validators:
            process.resume()
    with pytest.raises(glasslog.OperatingError, match=r"PUBLISH-05 .* other files"):
        glasslog.publish(second, name="pending@1", license="MIT")
    assert not any(each.is_new for each in glasslog.publish(first, name="pending@1", license="MIT").attestations)


def test_release_after_a_compromise_notice_is_refused(network: Network) -> None:
    """The second lab's key stays compromised, so no other test may use that lab of this network."""
    folders = [save_model(Path(name), name) for name in ("before", "after")]
    for folder in folders:
        glasslog.publish(folder, name=f"{folder.name}@1", license="MIT", node=node_of(network, 1))
    bundle: Bundle = ModelProof.decode((folders[0] / "glasslog.proof").read_bytes()).bundles[-1]
    member, entry = decode_leaf(bundle.member), decode_leaf(bundle.entry)
    assert isinstance(member, MembershipLeaf)
    key = {"sha256": sha256(member.member.author_key or b"").digest()}
    notice = CompromiseNotice(
        key=Commitment(digest=key),
        use="blocks",
        since="2026-01-01T00:00:00Z",
        cause="leak",
        last_trusted_entry=getattr(entry, "seq", None),
    )
    submit(network, notice.statement(Subject(OTHER, key)), lab=1)
    glasslog.verify("before", publisher=OTHER, log=node_of(network))
    assert refusal("after", publisher=OTHER, log=node_of(network)) == [("key-compromised", None)]
