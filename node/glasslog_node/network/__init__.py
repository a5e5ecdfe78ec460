"""The peer-to-peer transport between members: libp2p connections, framing, gossip and rate limits."""
