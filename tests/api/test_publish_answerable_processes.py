"""A dataset that is already in the log is made answerable later (specs/reference/publishing.md)."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

import glasslog
from glasslog_trials.testnet import Testnet as Network
from support.articles import JSONL
from support.published_models import LAB, node_of, train


def test_a_logged_dataset_is_attested_again_once(
    shared_network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("news.jsonl").write_text(JSONL)
    model = train("answerable")
    trust: dict[str, Any] = {"policy": shared_network.policy_path}
    terms: dict[str, Any] = {"data": "news.jsonl", "data_source": "crawled", "data_license": "unknown"}

    def publish(**options: Any) -> list[dict[str, Any]]:
        published = glasslog.publish(
            model, name="answerable@1", license="MIT", node=node_of(shared_network), **terms, **trust, **options
        )
        return [one.statement["predicate"] for one in published.attestations if one.is_new]

    assert "overlap" in publish(answerable=True, dry_run=True)[0]
    first = publish()[0]
    assert list(Path().rglob("*-text*")) == [], "an index that is not attested must not answer questions"
    assert publish(ask=lambda *_: pytest.fail("a logged dataset is not asked about")) == []
    (second,) = publish(answerable=True)
    assert (second["recordsRoot"], second["overlap"]["answerable"]) == (first["recordsRoot"], True)
    assert publish(answerable=True) == []
    assert publish(contact="rights@lab.example") == [second | {"contact": "mailto:rights@lab.example"}]
    assert publish(answerable=True, contact="rights@lab.example") == []
    glasslog.verify(model, publisher=LAB, log=node_of(shared_network), require="run", **trust)
