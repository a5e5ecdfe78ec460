"""Build the node's ASGI applications and serve them on a TCP or Unix socket.

``public_app`` is read-only and unauthenticated: tiles, entries, proof bundles and the explorer. It runs in a separate
process, which keeps untrusted load and input away from the validator. ``node_app`` adds the private routes. Both share
the same public routes, so they respond identically.
"""

from __future__ import annotations

import errno
import os
import socket
import stat
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import structlog
import trio
from starlette.routing import BaseRoute, Route, Router
from starlette.types import ASGIApp, Receive, Scope, Send

from glasslog_host.errors import OperatingError, RequestError
from glasslog_host.files.file_io import describe_os_error
from glasslog_host.files.genesis_file import load_genesis
from glasslog_host.files.node_owner import give_to_node_owner
from glasslog_host.http.admin_socket import shorten_socket_path
from glasslog_host.node_address import UNIX_PREFIX, split_address
from glasslog_node.api.access import ON_ADMIN_SOCKET
from glasslog_node.api.audit_log import AuditLog
from glasslog_node.api.error_responses import ErrorMiddleware
from glasslog_node.api.http_server import Server
from glasslog_node.api.openapi import description_route
from glasslog_node.api.private_routes import NodeServices, node_routes
from glasslog_node.api.public_routes import health, read_routes
from glasslog_node.api.relay_routes import public_relay_routes
from glasslog_node.api.scitt_routes import scitt_read_routes
from glasslog_node.config import NodeConfig
from glasslog_node.network.listeners import BACKLOG, bind_tcp
from glasslog_node.operations.explorer_site import open_site, site_routes
from glasslog_node.relay.checks import open_relay
from glasslog_node.repair.scrub_record import request_scrub
from glasslog_node.scitt.receipt_signing_proxy import connect_to_node, relay_to
from glasslog_store.followed_store import identify_data_file
from glasslog_store.published_log_reader import PublishedLog
from glasslog_store.store import Store

ADMIN_CONNECTIONS_MAX = 32
PROBE_CONNECTIONS_MAX = 64  # the port is open to a whole cluster, and must not use up the node's descriptors
_WATCH_SECONDS = 1.0
_REPORT_SECONDS = 600.0  # between two requests for a scrub, which any reader of a damaged entry can cause


def public_app(reader: PublishedLog, more: Sequence[BaseRoute] = (), *, witnessed: Path | None = None) -> ASGIApp:
    """Return the public read-only application, with ``more`` routes added."""
    return _guarded([*read_routes(reader, witnessed), *more], (), str)


def node_app(
    reader: PublishedLog,
    writes: NodeServices,
    more: Sequence[BaseRoute] = (),
    *,
    public: Sequence[BaseRoute] = (),
    witnessed: Path | None = None,
) -> ASGIApp:
    """Return the node's full application, with ``more`` private routes and extra ``public`` ones."""
    counter = writes.metrics.refused

    def refused(code: str) -> None:
        counter.labels(code=code).inc()

    return _guarded([*read_routes(reader, witnessed), *public], [*node_routes(writes, reader), *more], refused)


async def serve_probes(
    writes: NodeServices, reader: PublishedLog, listener: socket.socket, *, task_status: trio.TaskStatus[None]
) -> None:
    """Serve only liveness, readiness and metrics until cancelled, and leave ``listener`` open for the next epoch."""
    routes = [route for route in node_routes(writes, reader) if route.path in ("/ready", "/metrics")]
    app = _guarded([Route("/health", health)], routes, str)
    await serve(app, listener.dup(), is_last=False, connections_max=PROBE_CONNECTIONS_MAX, task_status=task_status)


def open_admin_socket(bind: str) -> socket.socket:
    """Listen on the admin socket at once, so that a second process cannot take it for stale. Raises HTTP-20 or -21."""
    try:
        listener = open_listener(bind)
    except OperatingError as error:
        step = "set http.admin_bind to a free path in a writable folder whose file system supports sockets"
        raise OperatingError(error.code, error.fact, step) from error
    listener.listen(BACKLOG)
    return listener


async def serve_admin(
    app: ASGIApp, listener: socket.socket, stop: Callable[[], Awaitable[None]], *, task_status: trio.TaskStatus[None]
) -> None:
    """Serve the node's application on the admin socket, and leave ``listener`` open for the next epoch."""

    async def as_admin(scope: Scope, receive: Receive, send: Send) -> None:
        await app({**scope, ON_ADMIN_SOCKET: True}, receive, send)

    most = ADMIN_CONNECTIONS_MAX
    await serve(as_admin, listener.dup(), stop=stop, is_last=False, connections_max=most, task_status=task_status)


def _guarded(public: Sequence[BaseRoute], private: Sequence[BaseRoute], refused: Callable[[str], object]) -> ASGIApp:
    # Use the bare router: Starlette's application would answer errors in plain text before our middleware sees them.
    # Redirects are off because the client would control their host. Private routes come first, since most requests are
    # submissions.
    public = [*public, description_route([*private, *public])]
    return ErrorMiddleware(Router([*private, *public], redirect_slashes=False, default=_no_such_path), refused, private)


async def _no_such_path(_scope: Scope, _receive: Receive, _send: Send) -> None:
    raise RequestError("HTTP-10", "no such path", status=404)


def open_listener(bind: str) -> socket.socket:
    """Bind ``host:port`` or ``unix:/path``. A Unix socket is accessible only to its owner.

    Raises:
        OperatingError: HTTP-20, the address is in use; HTTP-21, it cannot be bound.
    """
    try:
        if bind.startswith(UNIX_PREFIX):
            with shorten_socket_path(bind[len(UNIX_PREFIX) :]) as path:
                return _open_unix(Path(path))
        (listener,) = bind_tcp(*split_address(bind), addresses_max=1)
    except OSError as e:
        if e.errno == errno.EADDRINUSE:
            raise OperatingError("HTTP-20", f"{bind} is in use by another process") from e
        raise OperatingError("HTTP-21", f"cannot listen on {bind}: {describe_os_error(e)}") from e
    return listener


def _open_unix(path: Path) -> socket.socket:
    """Bind a Unix socket, replacing a stale socket file but never a live one."""
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        if path.exists() and stat.S_ISSOCK(path.stat().st_mode):
            with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
                in_use = probe.connect_ex(str(path)) == 0
            if not in_use:  # otherwise bind reports the conflict
                path.unlink()
        # Use the umask rather than a later chmod, so that other users can never connect.
        mask = os.umask(0o177)
        try:
            listener.bind(str(path))
        finally:
            os.umask(mask)
        give_to_node_owner(path)
    except OSError:
        listener.close()
        raise
    return listener


async def serve(
    app: ASGIApp,
    listener: socket.socket,
    *,
    stop: Callable[[], Awaitable[None]] = trio.sleep_forever,
    is_last: bool = True,
    connections_max: int | None = None,
    task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Serve until ``stop`` returns, then briefly let requests in progress finish.

    Unless ``is_last``, a Unix socket's file is kept, so that the next server accepts clients that connect meanwhile.
    """
    address = listener.getsockname()
    listener.listen(BACKLOG)
    try:
        accepting = trio.SocketListener(trio.socket.from_stdlib_socket(listener))
        task_status.started()
        await Server(app, connections_max).run(accepting, stop)
    finally:
        listener.close()
        if is_last:
            remove_unix(address)


def remove_unix(address: object) -> None:
    """Remove a Unix socket's file, so that the next start finds no stale one."""
    if isinstance(address, str):
        Path(address).unlink(missing_ok=True)


async def run_public(config: NodeConfig) -> None:
    """Serve the store in ``config.data`` read-only, and the relay, at ``http.public_bind`` until cancelled.

    Raises:
        OperatingError: HTTP-22 public_bind is not set, HTTP-20 or HTTP-21 it cannot be bound.
        StoreError: the store cannot be opened.
    """
    if config.http.public_bind is None:
        raise OperatingError("HTTP-22", "http.public_bind is not configured")
    genesis = load_genesis(config.genesis)
    audit = AuditLog(config.audit_folder / "public", config.http.audit_bytes_max, config.data.parent)
    with ExitStack() as listening:
        listener: socket.socket | None = None
        while True:  # once for each file of the store
            file = identify_data_file(config.data)
            with (
                Store.open(config.data, readonly=True, follows=True, genesis=genesis.leaves) as store,
                open_relay(config, store, genesis.hash, writes=False) as checks,
            ):
                async with relay_to(store, config.http.bind) as service, connect_to_node(config.http.bind) as node:
                    more = [
                        *scitt_read_routes(store, service, config.http.scitt_draft),
                        *site_routes(open_site(config, store, genesis.genesis)),
                        *public_relay_routes(checks, genesis.genesis.origin, config, node, audit),
                    ]
                    app = public_app(PublishedLog(store), more, witnessed=config.witnessed)
                    if listener is None:  # last, so that an open socket means ready
                        listener = listening.enter_context(open_listener(config.http.public_bind))
                        listening.callback(remove_unix, listener.getsockname())
                    structlog.get_logger().info("public reads", bind=config.http.public_bind, size=store.size)
                    stop = partial(_watch_store, store, file, None if checks is None else audit)
                    await serve(app, listener.dup(), stop=stop, is_last=False)


async def _watch_store(store: Store, file: tuple[int, int] | None, audit: AuditLog | None) -> None:
    """Return once the store must be opened again (S25, S28). Meanwhile, report damage that reads meet (S26)."""
    data = store.environment.path
    silent_until = trio.current_time()
    async with trio.open_nursery() as nursery:
        if audit is not None:
            nursery.start_soon(audit.run)
        while identify_data_file(data) in (file, None) and not store.environment.has_new_tables():
            if trio.current_time() >= silent_until and store.damage.take():
                silent_until = trio.current_time() + _REPORT_SECONDS
                with suppress(OperatingError):  # the node's next regular scrub finds it too
                    request_scrub(data)
            await trio.sleep(_WATCH_SECONDS)
        nursery.cancel_scope.cancel()
