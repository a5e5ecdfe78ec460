"""Audits and monitors use nothing that SQLite 3.26 lacks, which is the version in RHEL 8."""

import re
import sqlite3

from support.audit_ledger import LAB
from support.claims_ledger import root
from support.command_line import run_cli
from support.monitored_log import MonitoredLog, model, withdraw

# From the release notes at https://www.sqlite.org/changes.html
LATER_FEATURES = re.compile(
    r"\b(sqlite_(temp_)?schema|RETURNING|STRICT|MATERIALIZED|NULLS (FIRST|LAST)|(RIGHT|FULL) JOIN|DROP COLUMN"
    r"|VACUUM INTO|GENERATED|FILTER|DISTINCT FROM|iif|unhex|unixepoch|concat)\b",
    re.IGNORECASE,
)


def test_audits_and_monitors_run_only_statements_that_sqlite_3_26_knows(tmp_path, monkeypatch):
    connect, statements = sqlite3.connect, []

    def connect_traced(*arguments, **options):
        database = connect(*arguments, **options)
        database.setlimit(sqlite3.SQLITE_LIMIT_VARIABLE_NUMBER, 999)
        database.set_trace_callback(lambda text: statements.append(re.sub("'[^']*'", "?", text)))
        return database

    monkeypatch.setattr(sqlite3, "connect", connect_traced)
    log = MonitoredLog(tmp_path)
    for statement in (model("base"), withdraw(model("base"))):
        log.add(LAB, statement)
        alerts = log.monitor("--depends-on", root("base").hex()).alerts
        audited = run_cli("audit", "--log", log.site, "--policy", log.policy, "--state", tmp_path / "audit")
        assert "INTACT" in audited.stdout, audited
    assert alerts
    assert statements
    assert list(filter(LATER_FEATURES.search, statements)) == []
