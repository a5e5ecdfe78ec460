"""`glasslog` for a testnet's validator that becomes faulty once the file `victim` names a peer.

It withholds its next block from that peer, repeats the block's header to it, and votes in only one more view.
"""

import runpy
from pathlib import Path

import trio

from glasslog.consensus import messages as m
from glasslog_node import effect_executor
from glasslog_node.network import sync_server
from glasslog_node.network.sync_server import send_message

VICTIM, views = Path("victim"), []


async def repeat(transport, peer, header):
    while True:
        send_message(transport, [peer], m.BlockBody(header, b""))
        transport.flush()
        await trio.sleep(0.1)


def send_selectively(transport, peers, message):
    if VICTIM.exists():
        if isinstance(message, m.SignedProposal | m.Vote) or (views and isinstance(message, m.Certificate)):
            views.append(getattr(message, "proposal", message).view)
            if views[-1] > views[0]:
                return
        if isinstance(message, m.BlockBody):
            if not views:
                trio.lowlevel.spawn_system_task(repeat, transport, VICTIM.read_text(), message.header)
            peers = [peer for peer in peers if peer != VICTIM.read_text()]
    send_message(transport, peers, message)


if __name__ == "__main__":
    effect_executor.send_message = sync_server.send_message = send_selectively
    runpy.run_module("glasslog_cli", run_name="__main__")
