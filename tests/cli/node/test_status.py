"""What ``status`` says of each member, in words."""

from __future__ import annotations

from glasslog_cli.node.status import describe_status
from glasslog_node.operations.status import NodeStatus, PeerStatus, State, status_value


def test_each_member_is_shown_with_its_software_and_the_versions_that_it_speaks() -> None:
    peers = (
        PeerStatus("a", "validator", "DE", True, 7, 1.0, None, link=3, software="glasslog 0.7", rules=(1, 3)),
        PeerStatus("b", "validator", "FR", True, 7, 1.0, None, link=3, rules=(1, 1)),
        PeerStatus("c", "validator", "JP", False, None, None, "refused"),
    )
    status = NodeStatus("d", "validator", "BR", "net", "o", State.IDLE, 1, 9, 7, 20, bytes(32), 20, 0, peers)
    lines = describe_status(status_value(status))
    assert "epoch 1, rules version 1, view 9" in lines[1]
    assert lines[-3:] == [
        "  a (validator, DE): connected, height 7, glasslog 0.7, link v3, rules v1-3",
        "  b (validator, FR): connected, height 7, link v3, rules v1",
        "  c (validator, JP): absent (refused)",
    ]


def test_only_an_authors_fork_is_shown_with_its_innocent_explanation() -> None:
    status = status_value(NodeStatus("d", "validator", "BR", "net", "o", State.IDLE, 1, 9, 7, 20, bytes(32), 20, 0, ()))
    evidence = [{"accused": "lab", "fault": "author-fork"}, {"accused": "a", "fault": "double-notarize"}]
    fork, votes = [line for line in describe_status({**status, "evidence": evidence}) if "broke the rules" in line]
    assert fork.startswith("lab broke the rules: author-fork")
    assert "an honest author that lost its disk" in fork
    assert votes == "a broke the rules: double-notarize, proved by its own signatures"
