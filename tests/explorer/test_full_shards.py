"""The explorer and the Python reader stream shards that are above the real limit (J25)."""

from explorer.javascript import ask
from glasslog.search_index.shard_and_list_parser import SHARD_BYTES_MAX
from reader.test_lookup import search
from reader.test_lookup_full_shards import KEY, SHARDS, write_log
from support.audit_ledger import LAB
from support.long_log import serve_folder


def test_oversized_shards_are_searched_and_cannot_hide_a_row(tmp_path):
    log = write_log(tmp_path, 768)
    assert all((log.site / path).stat().st_size > SHARD_BYTES_MAX for path in SHARDS)
    data = (log.site / SHARDS[1]).read_bytes()
    at = data.index(KEY[1:])
    searches = [{"query": {"by": "author", "author": LAB}, "paging": {"most": 10}}]
    visit = {"folder": "", "policy": log.policy.read_text(), "files": {}, "searches": searches}
    with serve_folder(log.site) as honest, serve_folder(log.site, {SHARDS[1]: data[:at] + data[at + 14 :]}) as hiding:
        assert search(honest.url, log.policy) == log.withdrawals
        found, hidden = ask("search", [visit | {"url": served.url} for served in (honest, hiding)])
    assert found["answers"] == [{"indexes": log.withdrawals, "hasMore": False}]
    refusal = hidden["answers"][0]["refusal"]
    assert (refusal["reason"], refusal["file"]) == ("index", SHARDS[1])
