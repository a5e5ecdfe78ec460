"""The SCITT paths of a node: Signed Statements in, receipts out, for every good request and every bad one."""

from __future__ import annotations

from base64 import urlsafe_b64encode
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path

import httpx2
import pytest
import trio

from glasslog.crypto.checkpoint import Checkpoint
from glasslog.encoding import codec
from glasslog.encoding.codec import Map, Tagged
from glasslog.encoding.statement import encode_statement
from glasslog.scitt.receipt import CoseReceipt
from glasslog.scitt.receipt_keys import EdDsaSigner, Es256Signer, ReceiptKey, declare, decode_key_set
from glasslog.scitt.transparent_statement import TransparentStatement
from glasslog_node.api.scitt_routes import RegistrationPolicy
from glasslog_node.scitt import receipt_signing_proxy
from node.api_world import TOKEN
from node.author_world import AUTHOR, Office, until
from node.scitt_world import COSE, ORIGIN, SIGNER, Scitt, problem_of, signed_statement, with_scitt
from node.store_world import statement
from support.waiting import PATIENCE


@pytest.fixture
def office(tmp_path: Path) -> Iterator[Office]:
    made = Office.new(tmp_path / "store")
    yield made
    made.close()


def read_receipt(response: httpx2.Response, leaf: bytes, status: int = 200) -> CoseReceipt:
    """Return the receipt in an answer, once it proves the leaf under the node's key."""
    assert (response.status_code, response.headers["content-type"]) == (status, COSE), response.content
    receipt = CoseReceipt.parse(response.content)
    receipt.verify_inclusion(leaf, SIGNER.public)
    assert (receipt.issuer, receipt.checkpoint.origin) == (AUTHOR, ORIGIN)
    assert response.headers["location"] == f"/entries/{receipt.numbers[1]}"
    return receipt


# --- registration -------------------------------------------------------------------------------------


@pytest.mark.parametrize(("draft", "registered", "polled"), [(10, 303, 302), (11, 202, 204)])
def test_statement_is_registered_and_its_receipt_served_by_every_name(
    office: Office, draft, registered, polled
) -> None:
    """E1, E2 and E4: running until published, then one receipt by location, digest and index, also to the public."""
    leaf = signed_statement()

    async def work(scitt: Scitt) -> None:
        posted = await scitt.post(leaf)
        assert (posted.status_code, posted.headers["retry-after"], posted.content) == (registered, "1", b"")
        location = posted.headers["location"]
        for client in (scitt.client, scitt.public):
            waiting = await client.get(location)
            assert (waiting.status_code, waiting.headers["location"]) == (polled, location)
        size = await scitt.publish()
        receipt = read_receipt(await scitt.client.get(location), leaf)
        assert receipt.numbers[0] == size
        index = receipt.numbers[1]
        for name in (sha256(leaf).hexdigest(), str(index)):
            for client in (scitt.client, scitt.public):
                assert (await client.get(f"/entries/{name}")).content == receipt.encode()

    with_scitt(office, work, draft=draft)


def test_statement_sent_twice_is_one_entry(office: Office) -> None:
    """E4: also after a restart, with receipts of others in it, and where another node entered it."""
    leaf = signed_statement()

    async def work(scitt: Scitt) -> None:
        first = await scitt.post(leaf)
        again = await scitt.post(signed_statement(unprotected={394: [b"somebody's receipt"], 5: "x"}))
        assert again.headers["location"] == first.headers["location"]
        size = await scitt.publish()
        read_receipt(await scitt.post(leaf, prefer=f"wait={PATIENCE:.0f}"), leaf, 201)
        assert office.store.size == size
        assert office.store.spool_depth().unfinal == 0

    with_scitt(office, work)


def test_statement_that_another_node_entered_is_found_by_the_index(office: Office) -> None:
    leaf = signed_statement(b"entered elsewhere")

    async def work(scitt: Scitt) -> None:
        entered = await scitt.client.post(
            "/v1/submissions", content=leaf, headers={"authorization": f"Bearer {TOKEN}", "content-type": COSE}
        )
        assert entered.status_code == 202
        size = await scitt.publish()
        path = f"/entries/{sha256(leaf).hexdigest()}"
        assert problem_of(await scitt.public.get(path)) == (404, "SCITT-03")
        scitt.index.catch_up(office.store)
        read_receipt(await scitt.public.get(path), leaf)
        assert (await scitt.post(leaf)).status_code == 303
        assert office.store.spool_depth().unfinal == 0
        assert office.store.size == size

    with_scitt(office, work)


def test_client_that_prefers_to_wait_gets_its_receipt_at_once(office: Office) -> None:
    leaf = signed_statement()

    async def work(scitt: Scitt) -> None:
        answers: list[httpx2.Response] = []

        async def post() -> None:
            answers.append(await scitt.post(leaf, prefer=f"respond-async, wait={PATIENCE:.0f}"))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(post)
            while office.store.submission(office_key(leaf)) is None:
                await trio.sleep(0.002)
            await scitt.publish()
        read_receipt(answers[0], leaf, 201)
        assert scitt.metrics.accepted._value.get() == 1

    with_scitt(office, work)


def office_key(leaf: bytes) -> bytes:
    return b"scitt." + urlsafe_b64encode(sha256(leaf).digest()).rstrip(b"=")


def with_headers(headers: Map) -> bytes:
    return codec.encode(Tagged(18, [codec.encode(headers), {}, b"p", b"s"]))


def test_body_that_is_no_statement_is_refused(office: Office) -> None:
    """E3 and E7: a line of CBOR, never a traceback, and nothing is spooled."""
    refused = [
        (b"", "COSE-02"),
        (b"\xd2\x84", "CBOR-02"),
        (statement(0), "COSE-02"),
        (signed_statement()[1:], "COSE-02"),
        (signed_statement() + b"\x00", "CBOR-05"),
        (with_headers({1: -7}), "COSE-06"),
        (with_headers({15: {1: "i", 2: "s"}}), "COSE-05"),
        (with_headers({1: -7, 15: {1: "i"}}), "COSE-06"),
        (with_headers({1: -7, 15: {1: 5, 2: "s"}}), "COSE-06"),
        (signed_statement(bytes(65_536)), "CBOR-01"),
        (b"\xd2\x84" + b"\x81" * 90_000, "CBOR-12"),
    ]

    async def work(scitt: Scitt) -> None:
        for body, code in refused:
            assert problem_of(await scitt.post(body)) == (400, code), body[:40]
        assert office.store.spool_depth().unfinal == 0

    with_scitt(office, work)


def test_registration_is_behind_the_token_unless_it_was_opened(office: Office) -> None:
    """E5."""

    async def closed(scitt: Scitt) -> None:
        assert problem_of(await scitt.post(signed_statement(), authorization="Bearer x")) == (401, "HTTP-02")
        assert problem_of(await scitt.post(signed_statement(), **{"content-type": "text/plain"})) == (415, "HTTP-05")
        assert problem_of(await scitt.public.post("/entries", content=b"")) == (404, "HTTP-10")
        assert problem_of(await scitt.client.delete("/entries/1")) == (405, "HTTP-11")

    async def opened(scitt: Scitt) -> None:
        assert (await scitt.post(signed_statement(), authorization="")).status_code == 303
        from_a_page = await scitt.post(signed_statement(), authorization="", origin="https://elsewhere.example")
        assert problem_of(from_a_page) == (401, "HTTP-02")

    with_scitt(office, closed)
    with_scitt(office, opened, door=RegistrationPolicy(is_open=True))


# --- reading ------------------------------------------------------------------------------------------


def test_statement_comes_back_with_its_receipt_in_it(office: Office) -> None:
    leaf = signed_statement()

    async def work(scitt: Scitt) -> None:
        location = (await scitt.post(leaf)).headers["location"]
        assert (await scitt.client.get(location + "/statement")).status_code == 302
        await scitt.publish()
        transparent = TransparentStatement.parse((await scitt.public.get(location + "/statement")).content)
        assert transparent.leaf == leaf
        CoseReceipt.parse(transparent.receipts[0]).verify_inclusion(leaf, SIGNER.public)
        assert problem_of(await scitt.public.get("/entries/0/statement")) == (404, "SCITT-03")

    with_scitt(office, work)


def test_receipt_of_an_older_size_is_of_that_size(office: Office) -> None:
    """E6: validators asked at one size sign one root. Every leaf has a receipt, an author's own entry too."""

    async def work(scitt: Scitt) -> None:
        older = office.publish()
        await scitt.post(signed_statement())
        size = await scitt.publish()
        for index in (0, older - 1):
            leaf = office.world.leaves[index]
            receipt = read_receipt(await scitt.public.get(f"/entries/{index}", params={"size": older}), leaf)
            assert receipt.checkpoint.size == older
            assert read_receipt(await scitt.public.get(f"/entries/{index}"), leaf).checkpoint.size == size
        for path in (f"/entries/{older}?size={older}", f"/entries/{size}", f"/entries/0?size={size + 1}"):
            assert problem_of(await scitt.public.get(path)) == (404, "SCITT-03"), path

    with_scitt(office, work)


def test_final_but_unpublished_entry_is_running(office: Office) -> None:
    async def work(scitt: Scitt) -> None:
        office.publish()
        path = (await scitt.post(signed_statement())).headers["location"]
        size = office.store.size
        await until(lambda: office.store.spool_depth().waiting == 0)
        office.finalize()
        for name in (path, f"/entries/{size}", f"/entries/0?size={size + 1}"):
            answer = await scitt.client.get(name)
            assert (answer.status_code, answer.headers["location"]) == (302, name)

    with_scitt(office, work)


def test_consistency_receipt_shows_that_the_log_only_grew(office: Office) -> None:
    async def work(scitt: Scitt) -> None:
        older = Checkpoint(ORIGIN, office.publish(), office.store.hash_reader(office.store.size).root())
        await scitt.post(signed_statement())
        await scitt.publish()
        answer = await scitt.public.get(f"/v1/consistency/{older.size}")
        CoseReceipt.parse(answer.content).verify_consistency(older, SIGNER.public)
        for path in ("0", "99999", f"{older.size + 1}?size={older.size}"):
            refused = await scitt.public.get(f"/v1/consistency/{path}")
            assert (refused.status_code, refused.json()["code"]) == (404, "SCITT-03")

    with_scitt(office, work)


def test_id_that_is_none_is_refused(office: Office) -> None:
    async def work(scitt: Scitt) -> None:
        for name in ("x", "00", "-1", "1.", "1.2.3", "01.2", "F" * 64, "9" * 40, f"1.{1 << 128}"):
            assert problem_of(await scitt.public.get(f"/entries/{name}")) == (400, "SCITT-02"), name

    with_scitt(office, work)


# --- keys ---------------------------------------------------------------------------------------------


def test_keys_are_served_as_a_set_and_one_by_one(office: Office) -> None:
    second = EdDsaSigner(b"\x06" * 32)

    async def work(scitt: Scitt) -> None:
        answer = await scitt.public.get("/.well-known/scitt-keys")
        assert answer.headers["content-type"] == "application/cbor"
        assert decode_key_set(answer.content) == (SIGNER.public, second.public)
        for key in (SIGNER.public, second.public):
            kid = urlsafe_b64encode(key.kid).decode().rstrip("=")
            one = await scitt.public.get(f"/.well-known/scitt-keys/{kid}")
            assert ReceiptKey.from_cose(codec.decode(one.content, size_max=999)) == key
        for kid in ("x", "AAAA", "é"):
            assert problem_of(await scitt.public.get(f"/.well-known/scitt-keys/{kid}")) == (404, "SCITT-04")

    with_scitt(office, work, signers=(SIGNER, second))


def test_keys_that_the_member_declared_are_served_when_their_files_are_gone(office: Office) -> None:
    """E9: the log outlives the disk. What a member declares under another's name, or for another log, is not served."""
    lost, other = Es256Signer(b"\x08" * 32), Es256Signer(b"\x09" * 32)
    stated = (declare(lost, ORIGIN, AUTHOR), declare(other, ORIGIN, "v0"), declare(other, "elsewhere", AUTHOR))

    async def work(scitt: Scitt) -> None:
        headers = {"authorization": f"Bearer {TOKEN}", "content-type": "application/cbor"}
        body = b"".join(map(encode_statement, stated))
        assert (await scitt.client.post("/v1/submissions", content=body, headers=headers)).status_code == 202
        await scitt.publish()
        scitt.index.catch_up(office.store)
        for client in (scitt.client, scitt.public):
            answer = await client.get("/.well-known/scitt-keys")
            assert decode_key_set(answer.content) == (SIGNER.public, lost.public)

    with_scitt(office, work)


def test_node_without_a_receipt_key_says_so_and_takes_no_statement(office: Office) -> None:
    async def work(scitt: Scitt) -> None:
        office.publish()
        for path in ("/entries/0", "/entries/" + "0" * 64, "/.well-known/scitt-keys", "/.well-known/scitt-keys/x"):
            assert problem_of(await scitt.public.get(path)) == (501, "SCITT-01")
        assert problem_of(await scitt.post(signed_statement())) == (501, "SCITT-01")
        assert office.store.spool_depth().unfinal == 0
        assert (await scitt.public.get("/checkpoint")).status_code == 200

    with_scitt(office, work, signers=())


# --- the public's process -----------------------------------------------------------------------------


def test_public_s_process_asks_the_node_once_for_a_checkpoint(office: Office, monkeypatch: pytest.MonkeyPatch) -> None:
    """E8: it holds no key. Every entry of a checkpoint is served with one signature of the node's."""
    asked: list[str] = []
    ask = receipt_signing_proxy.RelayedService._ask

    async def counted(self: receipt_signing_proxy.RelayedService, path: str) -> httpx2.Response:
        asked.append(path)
        return await ask(self, path)

    monkeypatch.setattr(receipt_signing_proxy.RelayedService, "_ask", counted)

    async def work(scitt: Scitt) -> None:
        size = office.publish()
        async with trio.open_nursery() as nursery:
            for index in range(size):
                nursery.start_soon(check, scitt, index)
        assert asked == [f"/entries/0?size={size}"]

    async def check(scitt: Scitt, index: int) -> None:
        read_receipt(await scitt.public.get(f"/entries/{index}"), office.world.leaves[index])

    with_scitt(office, work)


def test_flood_of_questions_is_refused_and_the_newest_receipt_still_served(
    office: Office, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(receipt_signing_proxy, "WAITING_MAX", 3)
    monkeypatch.setattr(receipt_signing_proxy, "PAUSE_SECONDS", 0.05)

    async def work(scitt: Scitt) -> None:
        office.publish()
        answers: list[tuple[int, str]] = []

        async def ask(number: int) -> None:
            response = await scitt.public.get(f"/entries/{number:064x}")
            answers.append(problem_of(response))
            assert response.headers.get("retry-after") == ("1" if response.status_code == 429 else None)

        async with trio.open_nursery() as nursery:
            for number in range(12):
                nursery.start_soon(ask, number)
            read_receipt(await scitt.public.get("/entries/0"), office.world.leaves[0])
        assert set(answers) == {(404, "SCITT-03"), (429, "SCITT-05")}

    with_scitt(office, work)


def test_public_s_process_says_so_when_the_node_is_gone(office: Office) -> None:
    async def work(scitt: Scitt) -> None:
        office.publish()
        scitt.relay._client = httpx2.AsyncClient(base_url="http://127.0.0.1:1")
        assert problem_of(await scitt.public.get("/entries/0")) == (503, "SCITT-06")
        assert (await scitt.public.get("/v1/entries/0")).status_code == 200

    with_scitt(office, work)
