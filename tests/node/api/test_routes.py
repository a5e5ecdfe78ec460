"""The HTTP interface on a real server: what clients get for good requests, and one clear answer for every bad one."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio
import trio.testing
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from glasslog.crypto.merkle import hash_leaf, root
from glasslog.crypto.tiles import split_entries
from glasslog.encoding import codec
from glasslog.encoding.statement import decode_statement, encode_statement, from_json, to_json
from glasslog.ledger.entry import number_entry
from glasslog.rule_versions import FIRST_TERM, NEWEST, EpochRules
from glasslog_host.errors import OperatingError
from glasslog_lab.formats.dsse import dump_json, make_envelope
from glasslog_node.api.app import open_listener
from glasslog_node.operations.status import Cause
from node.api_world import BODY_MAX, TOKEN, Api, check_problem, open_api, request_head, with_api
from node.author_world import AUTHOR, Office, until
from node.store_world import statement
from support.command_line import run_command
from support.gate_cases import make_faulty, make_run
from support.ports import free_ports
from support.waiting import PATIENCE

CBOR = "application/cbor"


@pytest.fixture
def office(tmp_path: Path) -> Iterator[Office]:
    made = Office.new(tmp_path / "store")
    yield made
    made.close()


def json_of(number: int) -> str:
    return to_json(decode_statement(statement(number)))


# --- submission ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("body", "media", "count"),
    [
        (json_of(0).encode(), "application/json", 1),
        (f"[{json_of(0)},{json_of(1)}]".encode(), "application/json; charset=utf-8", 2),
        (f"{json_of(0)}\n{json_of(1)}\n".encode(), "application/x-ndjson", 2),
        (statement(0), CBOR, 1),
        (b"\x82" + statement(0) + statement(1), CBOR, 2),
        (statement(0) + statement(1) + statement(2), "application/cbor-seq", 3),
    ],
)
@pytest.mark.parametrize("unix", [False, True])
def test_batch_of_every_form_is_taken_and_published(
    office: Office, tmp_path: Path, body: bytes, media: str, count: int, unix: bool
) -> None:
    async def work(api: Api) -> None:
        response = await api.post(body, media)
        assert response.status_code == 202, response.text
        answer = response.json()
        assert answer == {"submission": answer["submission"], "count": count, "repeated": False}
        path = response.headers["location"]
        state = (await api.client.get(path, params={"wait": "sealed", "timeout": int(PATIENCE)})).json()
        assert (state["state"], state["entries"]) == ("sealed", [[0, count]])
        size = api.publish()
        state = (await api.client.get(path, params={"wait": "published"})).json()
        assert (state["state"], state["checkpoint"], state["runs"][0]["count"]) == ("published", size, count)
        entry = (await api.client.get(f"/v1/entries/{state['runs'][0]['index']}")).json()
        assert (entry["author"], entry["number"]) == (AUTHOR, 0)
        assert entry["statement"] == json.loads(json_of(0))

    with_api(office, work, bind=f"unix:{tmp_path}/http" if unix else "")


def test_acknowledged_batch_is_already_durable(office: Office) -> None:
    async def work(api: Api) -> None:
        key = (await api.post(statement(0), CBOR, **{"idempotency-key": "mine"})).json()["submission"]
        assert key == "mine"
        found = api.office.store.submission(b"mine")
        assert found is not None
        assert found.count == 1

    with_api(office, work)


def test_same_idempotency_key_is_taken_once(office: Office) -> None:
    async def work(api: Api) -> None:
        key = {"idempotency-key": "batch-17"}
        assert (await api.post(statement(0), CBOR, **key)).json()["repeated"] is False
        assert (await api.post(statement(0), CBOR, **key)).json()["repeated"] is True
        conflict = await api.post(statement(1), CBOR, **key)
        assert (conflict.status_code, conflict.json()["code"]) == (409, "SUBMIT-09")

    with_api(office, work)


def test_bundle_is_refused_before_publication_and_served_after(office: Office) -> None:
    async def work(api: Api) -> None:
        name = (await api.post(statement(0) + statement(1), CBOR)).json()["submission"]
        early = await api.client.get(f"/v1/submissions/{name}/bundles/1")
        assert (early.status_code, early.json()["code"], early.headers["retry-after"]) == (409, "HTTP-14", "1")
        await api.client.get(f"/v1/submissions/{name}", params={"wait": "sealed"})
        api.publish()
        bundle = await api.client.get(f"/v1/submissions/{name}/bundles/1")
        assert bundle.content == b"bundle of " + number_entry(AUTHOR, 1, statement(1))
        state = (await api.client.get(f"/v1/submissions/{name}")).json()
        by_index = await api.client.get(f"/v1/bundles/{state['runs'][0]['index'] + 1}")
        assert by_index.content == bundle.content
        dated = await api.client.get(f"/v1/submissions/{name}/bundles/1?version=2")
        assert dated.content == b"dated " + bundle.content
        assert (await api.client.get(f"/v1/bundles/{state['runs'][0]['index']}?version=3")).status_code == 400
        assert (await api.client.get(f"/v1/submissions/{name}/bundles/2")).status_code == 404
        assert (await api.client.get("/v1/bundles/0")).status_code == 422

    with_api(office, work)


def test_wait_that_takes_too_long_answers_with_the_state_so_far(office: Office) -> None:
    async def work(api: Api) -> None:
        name = (await api.post(statement(0), CBOR)).json()["submission"]
        with trio.fail_after(PATIENCE):
            state = await api.client.get(f"/v1/submissions/{name}", params={"wait": "published", "timeout": "0"})
        assert state.json()["state"] in ("spooled", "sealed")

    with_api(office, work)


# --- refusals: code, fact and next step, never a traceback ----------------------------------------------

BAD_BODIES = [
    (b"{", "application/json", 400, "STMT-02"),
    (b"[1", "application/json", 400, "HTTP-01"),
    (b"", "application/json", 400, "STMT-02"),
    (b"[]", "application/json", 400, "HTTP-01"),
    (b"\xff\xfe", "application/json", 400, "HTTP-01"),
    (b"[" * 60_000, "application/json", 400, "HTTP-01"),
    (b'{"_type": "x"}', "application/json", 422, "STMT-08"),
    (json_of(0).replace("{", '{"extra": 1, ', 1).encode(), "application/json", 422, "STMT-07"),
    (json_of(0).replace("}", ', "a": NaN}', 1).encode(), "application/json", 422, "STMT-04"),
    (b"", CBOR, 400, "HTTP-01"),
    (b"\x80", CBOR, 400, "HTTP-01"),
    (b"\xff", CBOR, 400, None),
    (b"\x9f" + statement(0) + b"\xff", CBOR, 400, "HTTP-01"),
    (statement(0)[:-1], CBOR, 400, "CBOR-02"),
    (b"\xa0", CBOR, 422, "STMT-08"),
    (b"\xa2" + b"\x61a\x01" * 2, CBOR, 400, None),
    (b"\x9b" + b"\xff" * 8, CBOR, 413, "HTTP-04"),
]


@pytest.mark.parametrize(("body", "media", "status", "code"), BAD_BODIES)
def test_bad_body_is_refused_with_its_code(
    office: Office, body: bytes, media: str, status: int, code: str | None
) -> None:
    async def work(api: Api) -> None:
        response = await api.post(body, media)
        check_problem(response.status_code, response.content, status, code)
        assert response.headers["content-type"] == "application/problem+json"
        assert api.office.store.spool_depth().unfinal == 0
        assert (await api.post(statement(0), CBOR)).status_code == 202

    with_api(office, work)


@pytest.mark.parametrize(("term", "status"), [(FIRST_TERM, 422), (EpochRules(2, NEWEST), 202)])
def test_any_in_toto_statement_is_taken_or_refused_with_the_step_to_the_newest_rules(
    tmp_path: Path, term: EpochRules, status: int
) -> None:
    office = Office.new(tmp_path / "store", term=term)
    unnamed = json.dumps({**json.loads(json_of(0)), "subject": [{"digest": {"sha256": "5e" * 32}}], "more": [1]})

    async def work(api: Api) -> None:
        sent = [
            await api.post(unnamed.encode()),
            await api.post(f"{unnamed}\n{json_of(1)}".encode(), "application/x-ndjson"),
            await api.post(encode_statement(from_json(unnamed), NEWEST) + statement(2), CBOR),
        ]
        assert [answer.status_code for answer in sent] == [status] * 3
        if status == 422:
            assert all("adopt the newest rules" in answer.json()["next"] for answer in sent)
            return
        name = sent[-1].json()["submission"]
        await api.client.get(f"/v1/submissions/{name}", params={"wait": "sealed"})
        api.publish()  # checks each block as a validator of that epoch does
        assert len(office.statements()) == 5

    with_api(office, work)
    office.close()


@pytest.mark.parametrize(("term", "entered"), [(FIRST_TERM, 0), (EpochRules(2, NEWEST), 2)])
def test_import_logs_a_signed_statement_or_names_the_step_to_the_newest_rules(
    tmp_path: Path, term: EpochRules, entered: int
) -> None:
    office, signer = Office.new(tmp_path / "store", term=term), Ed25519PrivateKey.generate()
    unnamed = {**json.loads(json_of(0)), "subject": [{"digest": {"sha256": "5e" * 32}}]}
    (tmp_path / "e.json").write_bytes(dump_json(make_envelope(json.dumps(unnamed).encode(), [signer])))
    public = signer.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    (tmp_path / "key.pem").write_bytes(public)
    (tmp_path / "token").write_text(TOKEN)
    (tmp_path / "token").chmod(0o600)

    async def work(api: Api) -> None:
        place = f"--key {tmp_path}/key.pem --node {api.client.base_url} --token-file {tmp_path}/token"
        command = f"attest import {tmp_path}/e.json {place} --json"
        status, printed, said = await trio.to_thread.run_sync(run_command, command)
        if entered:
            assert (status, len(json.loads(printed)["statements"])) == (0, entered), "its record, and the statement"
        else:
            assert (status, "adopt the newest rules" in said) == (2, True), said
        assert office.store.spool_depth().unfinal == entered

    with_api(office, work)
    office.close()


def test_gate_tells_programs_each_fault_and_lets_pass_what_is_meant_so(office: Office) -> None:
    async def work(api: Api) -> None:
        faulty = [make_run(1), *make_faulty(2).values()]
        body = f"[{','.join(map(to_json, faulty))}]".encode()
        answer = await api.post(body)
        said = answer.json()
        assert (answer.status_code, said["code"], said["statement"]) == (422, "GATE-05", 1)
        assert [(one["statement"], one["code"]) for one in said["faults"]] == [
            (1, "GATE-05"),
            (2, "GATE-04"),
            (3, "GATE-02"),
        ]
        own = to_json(make_run(3, note=f"curl {TOKEN}")).encode()
        refused = await api.post(own)
        assert (refused.json()["code"], TOKEN in refused.text) == ("GATE-05", False)
        second = await api.post(b"[%b,%b]" % (to_json(make_run(4)).encode(), own))
        assert (second.json()["code"], second.json()["statement"]) == ("GATE-05", 1)
        malformed = await api.post(f'{{"{TOKEN}": 1, "{TOKEN}": 2}}'.encode())
        assert (malformed.json()["code"], TOKEN in malformed.text) == ("GATE-05", False)
        headers = {"authorization": f"Bearer {TOKEN}", "content-type": "application/json"}
        for query, status in (("true", 202), ("false", 422), ("yes", 400)):
            path = f"/v1/submissions?as_is={query}"
            assert (await api.client.post(path, content=body, headers=headers)).status_code == status
        assert api.office.store.spool_depth().unfinal == len(faulty)
        headers["idempotency-key"] = "known"
        for query, repeated in (("?as_is=true", False), ("", True)):  # what is known is not judged again
            again = await api.client.post(f"/v1/submissions{query}", content=own, headers=headers)
            assert (again.status_code, again.json()["repeated"]) == (202, repeated)

    with_api(office, work)


@pytest.mark.parametrize(
    "header", [None, "Bearer", "Bearer wrong", f"Basic {TOKEN}", f"Bearer {TOKEN}x", f"bearer{TOKEN}", "Bearer é"]
)
def test_wrong_token_is_refused_before_the_body_is_read(office: Office, header: str | None) -> None:
    async def work(api: Api) -> None:
        headers = {"content-type": CBOR} | ({} if header is None else {"authorization": header})
        encoded = {name.encode(): value.encode() for name, value in headers.items()}
        response = await api.client.post("/v1/submissions", content=b"\xff" * 1000, headers=encoded)
        check_problem(response.status_code, response.content, 401, "HTTP-02")
        assert response.headers["www-authenticate"].startswith("Bearer")

    with_api(office, work)


@pytest.mark.parametrize("media", ["text/plain", "", "application/jsonx"])
def test_unknown_media_type_is_refused(office: Office, media: str) -> None:
    async def work(api: Api) -> None:
        response = await api.post(statement(0), media)
        check_problem(response.status_code, response.content, 415, "HTTP-05")

    with_api(office, work)


def test_compressed_body_is_refused(office: Office) -> None:
    async def work(api: Api) -> None:
        response = await api.post(statement(0), CBOR, **{"content-encoding": "gzip"})
        check_problem(response.status_code, response.content, 415, "HTTP-05")

    with_api(office, work)


@pytest.mark.parametrize("key", ["", "a b", "x" * 65, "17", "a/b"])
def test_unusable_idempotency_key_is_refused(office: Office, key: str) -> None:
    async def work(api: Api) -> None:
        response = await api.post(statement(0), CBOR, **{"idempotency-key": key})
        check_problem(response.status_code, response.content, 400, "HTTP-13")

    with_api(office, work)


def test_oversized_body_is_refused_by_its_stated_length_alone(office: Office) -> None:
    async def work(api: Api) -> None:
        answer = await api.raw(request_head(f"content-length: {BODY_MAX + 1}"))
        head, _, body = answer.partition(b"\r\n\r\n")
        assert b"connection: close" in head
        check_problem(int(head.split()[1]), body, 413, "HTTP-04")

    with_api(office, work)


def test_oversized_chunked_body_is_refused_while_it_comes(office: Office) -> None:
    async def work(api: Api) -> None:
        chunk = b"10000\r\n" + b"x" * 65_536 + b"\r\n"
        answer = await api.raw(request_head("transfer-encoding: chunked") + chunk * 4)
        check_problem(int(answer.split()[1]), answer.partition(b"\r\n\r\n")[2], 413, "HTTP-04")

    with_api(office, work)


@pytest.mark.parametrize(
    ("method", "path", "status", "code"),
    [
        ("GET", "/nothing", 404, "HTTP-10"),
        ("GET", "/v1/entries/", 404, "HTTP-10"),
        ("DELETE", "/v1/submissions", 405, "HTTP-11"),
        ("GET", "/v1/entries/x", 400, "HTTP-13"),
        ("GET", "/v1/entries/-1", 400, "HTTP-13"),
        ("GET", "/v1/entries/01", 400, "HTTP-13"),
        ("GET", "/v1/entries/" + "9" * 5000, 400, "HTTP-13"),
        ("GET", "/v1/entries/9999999", 404, "HTTP-10"),
        ("GET", "/v1/bundles/0", 409, "HTTP-14"),
        ("GET", "/v1/submissions/nobody", 404, "HTTP-10"),
        ("GET", "/v1/submissions/nobody/bundles/0", 404, "HTTP-10"),
        ("GET", "/checkpoint", 404, "HTTP-14"),
        ("GET", "/dates/2026-12-19", 404, "HTTP-10"),
        ("GET", "/dates/what", 404, "HTTP-10"),
        ("GET", "/tile/0/000", 404, "HTTP-10"),
        ("GET", "/tile/0/0", 404, "TILE-02"),
        ("GET", "/tile/../../etc/passwd", 404, None),
        ("GET", "/tile/64/000", 404, "TILE-02"),
    ],
)
def test_bad_path_is_refused_with_its_code(
    office: Office, method: str, path: str, status: int, code: str | None
) -> None:
    async def work(api: Api) -> None:
        response = await api.client.request(method, path)
        check_problem(response.status_code, response.content, status, code)

    with_api(office, work)


@pytest.mark.parametrize(
    "query", ["wait=never", "wait=final&timeout=x", "wait=final&timeout=-1", "wait=final&timeout=1e9"]
)
def test_bad_wait_is_refused(office: Office, query: str) -> None:
    async def work(api: Api) -> None:
        name = (await api.post(statement(0), CBOR)).json()["submission"]
        response = await api.client.get(f"/v1/submissions/{name}?{query}")
        check_problem(response.status_code, response.content, 400, "HTTP-13")

    with_api(office, work)


def test_our_own_bug_is_a_500_that_tells_nothing_of_the_inside(
    office: Office, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    async def work(api: Api) -> None:
        monkeypatch.setattr(api.log, "entry", lambda _index: 1 // 0)
        response = await api.client.get("/v1/entries/0")
        check_problem(response.status_code, response.content, 500, "HTTP-99")
        assert "ZeroDivision" not in response.text

    with_api(office, work)
    assert "ZeroDivisionError" in "".join(capsys.readouterr())


# --- reads ------------------------------------------------------------------------------------------------


def test_tiles_and_entry_bundles_are_the_published_tree(office: Office) -> None:
    async def work(api: Api) -> None:
        await api.post(b"".join(map(statement, range(600))), CBOR)
        await api.client.get("/v1/status")
        await until(lambda: not api.office.store.spool_depth().waiting)
        size = api.publish()
        leaves = api.office.world.leaves[:size]
        hashes = b"".join(map(hash_leaf, leaves))
        full = await api.client.get("/tile/0/000")
        assert full.content == hashes[: 256 * 32]
        assert "immutable" in full.headers["cache-control"]
        partial = await api.client.get(f"/tile/0/002.p/{size - 512}")
        assert partial.content == hashes[512 * 32 :]
        upper = await api.client.get("/tile/1/000.p/2")
        assert upper.content == root(hashes[: 256 * 32]) + root(hashes[256 * 32 : 512 * 32])
        bundle = await api.client.get("/tile/entries/001")
        assert split_entries(bundle.content) == leaves[256:512]
        assert (await api.client.get(f"/tile/0/002.p/{size - 511}")).status_code == 404
        checkpoint = await api.client.get("/checkpoint")
        assert checkpoint.headers["cache-control"] == "no-cache"

    with_api(office, work)


def test_every_kind_of_leaf_is_shown(office: Office) -> None:
    async def work(api: Api) -> None:
        await api.post(statement(0), CBOR)
        await until(lambda: not api.office.store.spool_depth().waiting)
        size = api.publish()
        shown = [(await api.client.get(f"/v1/entries/{index}")).json() for index in range(size)]
        kinds = [entry["kind"] for entry in shown]
        assert kinds == ["genesis", *["membership"] * 6, "statement", "block header", "height seal"]
        raw = await api.client.get("/v1/entries/7", headers={"accept": CBOR})
        assert raw.content == number_entry(AUTHOR, 0, statement(0))

    with_api(office, work)


def test_public_interface_reads_and_nothing_else(office: Office) -> None:
    async def work(api: Api) -> None:
        api.log.size = 3
        assert (await api.client.get("/v1/entries/2")).status_code == 200
        assert (await api.client.get("/health")).status_code == 200
        for path in ("/v1/status", "/metrics", "/ready", "/v1/submissions/x"):
            assert (await api.client.get(path)).status_code == 404
        assert (await api.post(statement(0), CBOR)).status_code == 404

    with_api(office, work, public=True)


def test_status_says_why(office: Office) -> None:
    async def work(api: Api) -> None:
        api.node.causes = (Cause("CLOCK-01", "the clock is wrong", "set it", blocks=False),)
        status = (await api.client.get("/v1/status")).json()
        assert (status["height"], status["root"], status["ready"]) == (3, "01" * 32, True)
        assert status["why"] == ["CLOCK-01 the clock is wrong. Next: set it"]
        assert status["peers"][0]["last_error"] == "connection refused"
        ready = await api.client.get("/ready")
        assert (ready.status_code, ready.json()) == (200, {"ready": True, "published": 0})
        api.node.causes += (Cause("QUORUM-01", "v1 is absent", "start it"),)
        unready = await api.client.get("/ready")
        said = unready.json()
        assert (unready.status_code, said["code"], said["state"]) == (503, "HTTP-08", "waiting")
        assert (said["fact"], said["next"]) == ("the node is waiting: QUORUM-01 v1 is absent", "start it")
        assert [cause["code"] for cause in said["causes"]] == ["CLOCK-01", "QUORUM-01"]

    with_api(office, work)


def test_metrics_count_what_was_taken_and_refused(office: Office) -> None:
    async def work(api: Api) -> None:
        await api.post(statement(0) + statement(1), CBOR)
        await api.post(b"\xa0", CBOR)
        text = (await api.client.get("/metrics")).text
        assert "glasslog_submitted_entries_total 2.0" in text
        assert 'glasslog_refused_requests_total{code="STMT-08"} 1.0' in text
        assert "glasslog_finalized_height 3.0" in text, "the node is asked when the metrics are"

    with_api(office, work)


# --- listening ----------------------------------------------------------------------------------------------


def test_address_in_use_is_refused() -> None:
    first = open_listener(f"127.0.0.1:{free_ports(1)[0]}")
    first.listen()
    try:
        with pytest.raises(OperatingError, match=r"HTTP-20 .* is in use"):
            open_listener(f"127.0.0.1:{first.getsockname()[1]}")
    finally:
        first.close()


def test_address_that_cannot_be_had_is_refused() -> None:
    with pytest.raises(OperatingError, match="HTTP-21"):
        open_listener("192.0.2.1:80")


def test_unix_socket_is_private_and_replaces_only_a_dead_one(tmp_path: Path) -> None:
    bind = f"unix:{tmp_path}/http"
    first = open_listener(bind)
    first.listen()
    assert (tmp_path / "http").stat().st_mode & 0o777 == 0o600
    with pytest.raises(OperatingError, match="HTTP-20"):
        open_listener(bind)
    first.close()
    second = open_listener(bind)
    second.close()


def test_stopped_server_removes_its_unix_socket(office: Office, tmp_path: Path) -> None:
    async def main() -> None:
        async with open_api(office, bind=f"unix:{tmp_path}/http") as api:
            assert (await api.client.get("/health")).status_code == 200
        assert not (tmp_path / "http").exists()

    trio.run(main)


def test_server_says_nothing_by_itself(office: Office, capfd: pytest.CaptureFixture[str]) -> None:
    async def work(api: Api) -> None:
        assert (await api.client.get("/health")).status_code == 200

    with_api(office, work)
    assert capfd.readouterr() == ("", "")


def test_value_of_a_header_is_never_a_redirect(office: Office) -> None:
    async def work(api: Api) -> None:
        response = await api.client.get("/v1/status/", headers={"host": "evil.example"})
        assert response.status_code == 404
        assert "location" not in response.headers

    with_api(office, work)


def test_canonical_form_is_judged_for_cbor_too(office: Office) -> None:
    unsorted = codec.encode_head(5, 2) + codec.encode("subject") + b"\x80" + codec.encode("_type") + b"\x00"

    async def work(api: Api) -> None:
        response = await api.post(unsorted, CBOR)
        check_problem(response.status_code, response.content, 400, None)

    with_api(office, work)


def test_idempotency_key_may_be_quoted_as_in_the_ietf_draft(office: Office) -> None:
    async def work(api: Api) -> None:
        async def post(key: str) -> dict[str, object]:
            return (await api.post(statement(1), "application/cbor", **{"idempotency-key": key})).json()

        key = "k" * 64
        assert await post(f'"{key}"') == {"submission": key, "count": 1, "repeated": False}
        assert (await post(key))["repeated"]
        for malformed in ('"', '""', '"a', 'a"', '""a""', '"12"'):
            assert (await post(malformed))["code"] == "HTTP-13"

    with_api(office, work)
