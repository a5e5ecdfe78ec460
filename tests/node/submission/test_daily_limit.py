"""`http.bytes_per_day` stops a looping pipeline, but neither a retry nor a withdrawal."""

from contextlib import closing
from dataclasses import replace

import pytest
import trio

from glasslog.encoding.statement import encode_statement
from glasslog.predicates.base import Subject
from glasslog.predicates.field_types import STATEMENT, Resource
from glasslog.predicates.network_members import CompromiseNotice
from glasslog.predicates.withdrawal import Withdrawal
from glasslog_host.errors import RequestError
from glasslog_node.submission.daily_limit import DailyLimit
from glasslog_node.submission.request_body_parser import CBOR
from glasslog_store.spool import DailyUse
from node.api_world import with_api
from node.author_world import AUTHOR, LIMITS, Office
from node.relay_world import note, outcome
from node.scitt_world import open_scitt, signed_statement

FIRST, SECOND = encode_statement(note(1)), encode_statement(note(2))
ONE_A_DAY = replace(LIMITS, bytes_per_day=len(FIRST))
TARGET = {STATEMENT: b"k" * 32}
WITHDRAWAL = encode_statement(
    Withdrawal(target=Resource(digest=TARGET), reason="other", since="2027-01-01").statement(Subject(AUTHOR, TARGET))
)


def test_limit_applies_to_both_routes_and_survives_a_restart(tmp_path):
    async def work(api):
        assert outcome(await api.post(FIRST, CBOR, **{"idempotency-key": "first"})) == 202
        quoting = encode_statement(note(3, about=Withdrawal.type_uri()))
        for body in (SECOND, WITHDRAWAL + SECOND, quoting):
            refused = await api.post(body, CBOR)
            assert (outcome(refused), refused.headers["retry-after"]) == ((429, "SUBMIT-13"), "86395")
        assert outcome(await api.post(WITHDRAWAL, CBOR)) == 202

    async def register():
        async with open_scitt(office) as scitt:
            return await scitt.post(signed_statement())

    with closing(Office.new(tmp_path / "store", ONE_A_DAY)) as office:
        with_api(office, work)
    with closing(Office.open(office.path, office.world, ONE_A_DAY)) as office:
        with_api(office, work)
        assert trio.run(register).status_code == 429


def test_next_day_starts_at_zero_and_a_compromise_notice_always_passes():
    limit = DailyLimit(len(FIRST), DailyUse(day=0, size=len(FIRST)), lambda: 86_400_000)
    notice = encode_statement(note(1) | {"predicateType": CompromiseNotice.type_uri()})
    with limit.charge([FIRST]), limit.charge([notice]), pytest.raises(RequestError), limit.charge([SECOND]):
        pass
