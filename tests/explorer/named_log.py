"""A log of models, a dataset, a lab and a publisher with names as people search for them."""

from __future__ import annotations

from dataclasses import replace

from glasslog.encoding.statement import Statement
from glasslog.predicates.base import Subject, statement_id
from glasslog.predicates.field_types import RECORDS, STATEMENT, TENSORS, Organisation, Resource
from glasslog.predicates.network_members import Author
from glasslog.predicates.release import Release
from glasslog.predicates.withdrawal import Withdrawal
from support.audit_ledger import LAB, OTHER_LAB
from support.claims_ledger import Story, dataset, key_of, model, root
from support.publisher_log import PublisherLog


def attest_model(name: str) -> Statement:
    predicate, subject = model(name)(Story())
    return predicate.statement(subject, Subject("config.json", {"sha256": root("config")}))


def release(name: str, purl: str) -> Statement:
    cited = Resource(digest={STATEMENT: statement_id(attest_model(name))})
    released = Release(purl=purl, version="1", model=cited, license="MIT", placed="2027-02-01", access="weights")
    return released.statement(Subject(name, {TENSORS: root(name)}))


def withdraw(name: str) -> Statement:
    target = Resource(digest={STATEMENT: statement_id(attest_model(name))})
    return Withdrawal(target=target, reason="rights", since="2027-02-02").statement(
        Subject(name, {TENSORS: root(name)})
    )


def make_named_log() -> tuple[PublisherLog, dict[str, int]]:
    """Return the log, and its entries' indices by the labels that ``name-search.json`` uses."""
    log, (crawl, _) = PublisherLog(), dataset("Regional news")(Story())
    crawl = replace(crawl, identifier="https://huggingface.co/datasets/news/crawl")
    profile = Author(organisation=Organisation(name="Open Models Institute Inc."), roles=("provider",), keys=())
    entries = {
        "gpt2": attest_model("gpt2"),
        "release": release("gpt2", "pkg:huggingface/openai-community/gpt2@607a30d"),
        "distil": attest_model("distilbert/distilgpt2"),
        "borealis": attest_model("Borealis-82M"),
        "renamed": release("Borealis-82M", "pkg:generic/northern-lights@1"),
        "withdrawal": withdraw("Borealis-82M"),
        "crawl": crawl.statement(Subject("Regional news", {RECORDS: root("Regional news")})),
        "profile": profile.statement(Subject(LAB, dict(key_of(LAB).digest))),
    }
    indices = dict(zip(entries, log.add(LAB, *entries.values()), strict=True))
    (indices["imitation"],) = log.add(OTHER_LAB, attest_model("gpt2 official"))
    indices["admission"] = len(log.world.leaves) + 1
    (indices["relayed"],) = log.relay(log.admit("acme", OTHER_LAB), attest_model("distilled-tiny"))
    return log, indices
