"""A sponsor's node and public process in one event loop, over a real store, with a ledger that finalizes on demand."""

import time
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass, replace

import httpx2
import trio

from glasslog.encoding.statement import encode_statement
from glasslog.ledger.block_body import build_block
from glasslog.ledger.entry import number_entry
from glasslog.ledger.ledger import Tip
from glasslog.publishers.request import encode_request
from glasslog_node.api.access import ON_ADMIN_SOCKET, Access
from glasslog_node.api.app import node_app, public_app
from glasslog_node.api.audit_log import AuditLog
from glasslog_node.api.private_routes import NodeServices
from glasslog_node.api.relay_routes import node_relay_routes, public_relay_routes
from glasslog_node.api.request_validation import BodyLimits
from glasslog_node.api.token_store import Tokens, TokenStore, hash_token, with_relay
from glasslog_node.config import SCOPES, NamedToken, parse_config
from glasslog_node.relay.checks import RelayChecks
from glasslog_node.relay.sponsor import Sponsor
from glasslog_node.relay.state import RelayState
from glasslog_node.submission.publisher_references import ReferenceCheck
from glasslog_store.published_log_reader import PublishedLog
from glasslog_store.publisher_table import PublisherTable
from glasslog_store.search_index import SearchIndex
from node.api_world import StillNode
from node.author_world import AUTHOR, Office, until
from support.publishers import FakePublisher
from support.waiting import PATIENCE

OTHER = "lab-b"
CBOR = {"content-type": "application/cbor"}


def note(number, **predicate):
    subject = [{"name": f"model-{number}", "digest": {"sha256": number.to_bytes(32)}}]
    return {
        "_type": "https://in-toto.io/Statement/v1",
        "subject": subject,
        "predicateType": "urn:example:note",
        "predicate": predicate,
    }


def encode(statements):
    return b"".join(map(encode_statement, statements))


def bearer(token):
    """Return the header of a token, whose secret is its name: a scope, or `all`."""
    return {"authorization": f"Bearer token-of-{token}"}


@dataclass
class Desk:
    """Clients of the public process, the node and its admin socket. `forwarded` has what reached the node."""

    office: Office
    index: SearchIndex
    checks: RelayChecks
    public: httpx2.AsyncClient
    node: httpx2.AsyncClient
    admin: httpx2.AsyncClient
    forwarded: list

    def publisher(self, label, sponsor=AUTHOR, **options):
        return FakePublisher(f"{label}@{sponsor}", self.office.world.genesis_hash, **options)

    async def ask_admission(self, publisher, **fields):
        return await self.admin.post("/v1/publishers", json={"request": encode_request(publisher.key_set()), **fields})

    async def admit(self, label, **fields):
        publisher = self.publisher(label)
        (await self.ask_admission(publisher, **fields)).raise_for_status()
        return publisher

    async def relay(self, *statements, **params):
        return await self.public.post("/v1/relay", content=encode(statements), headers=CBOR, params=params)

    async def submit(self, token, *statements, **params):
        headers = CBOR | bearer(token)
        return await self.node.post("/v1/submissions", content=encode(statements), headers=headers, params=params)

    async def describe(self, publisher):
        return (await self.public.get(f"/v1/relay/publishers/{publisher.id.hex()}")).json()

    async def settle(self):
        """Finalize and publish all that the sponsor has accepted."""
        while self.office.store.spool_depth().unfinal:
            await until(self.office.store.unfinal_blocks)
            self.office.finalize()
        self.office.publish()

    def log_elsewhere(self, *statements):
        """Finalize a block of another member."""
        world = self.office.world
        tip = world.tip(OTHER)
        entries = [
            number_entry(OTHER, at, encode_statement(item)) for at, item in enumerate(statements, tip.next_entry)
        ]
        block = build_block(
            entries,
            genesis_hash=world.genesis_hash,
            author=OTHER,
            seq=tip.seq + 1,
            prev=tip.hash,
            first=tip.next_entry,
            time=2_000,
            sign=lambda _: bytes(64),
        )
        world.blocks[block.ref], world.tips[OTHER] = block, Tip(block.header.seq, block.hash, block.next_entry)
        self.office.store.commit(world.height(block))
        self.office.author.on_progress(0)
        self.index.catch_up(self.office.store)


def connect(app, **options):
    return httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://sponsor", **options)


def make_access(config):
    scopes = {scope: [scope] for scope in SCOPES} | {"member": ["submit", "member"], "all": list(SCOPES)}
    named = [
        NamedToken(name=name, hash=hash_token(f"token-of-{name}".encode()), scopes=scopes[name]) for name in scopes
    ]
    tokens = TokenStore(with_relay(Tokens(tuple(named)), config.relay_token), config.http, None)
    return Access(tokens, AuditLog(config.audit_folder, 1 << 16))


@asynccontextmanager
async def open_desk(office, *, relays=True):
    store, forwarded = office.store, []
    settings = {"name": AUTHOR, "data": str(office.path), "network": {"listen": "127.0.0.1:1"}}
    config = parse_config(settings | {"http": {"bind": "127.0.0.1:2"}}, office.path.with_name("config.toml"))
    office.author._wall_ms = lambda: time.time_ns() // 1_000_000
    access = make_access(config)

    async def record(request):
        forwarded.append(request)

    with (
        closing(PublisherTable(config.publishers, store, AUTHOR)) as table,  # LMDB opens a folder once in a process
        closing(SearchIndex(office.path.with_suffix(".index"))) as index,
    ):
        node_state, public_state = (
            RelayState(store, table, AUTHOR, office.world.genesis_hash, writes=writes) for writes in (True, False)
        )
        # A table is used by one thread at a time. Real processes each have their own; these two must take turns.
        public_state._thread = node_state._thread
        checks, public_checks = RelayChecks(node_state), RelayChecks(public_state)
        sponsor = Sponsor(checks, office.author)
        writes = NodeServices(office.author, StillNode().status, access.metrics, access, BodyLimits(1 << 20, 5), 5, int)
        writes = replace(writes, check_references=ReferenceCheck(store, index))
        app = node_app(PublishedLog(store), writes, node_relay_routes(checks if relays else None, sponsor, "o", writes))
        link, audit = connect(app, event_hooks={"request": [record]}), AuditLog(config.audit_folder / "public", 1 << 16)
        routes = public_relay_routes(public_checks if relays else None, "o", config, link, audit)
        admin = connect(lambda scope, receive, send: app({**scope, ON_ADMIN_SOCKET: True}, receive, send))
        async with trio.open_nursery() as nursery:
            for task in (office.author.run, sponsor.run, access.run):
                nursery.start_soon(task)
            public = connect(public_app(PublishedLog(store), routes))
            yield Desk(office, index, checks, public, connect(app), admin, forwarded)
            nursery.cancel_scope.cancel()


def with_desk(office, work, **options):
    async def main():
        with trio.fail_after(PATIENCE):
            async with open_desk(office, **options) as desk:
                return await work(desk)

    return trio.run(main)


def outcome(response):
    """Return a response's status, with its error code if it has one."""
    return response.status_code if response.is_success else (response.status_code, response.json()["code"])
