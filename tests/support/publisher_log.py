"""A real, signed log with publishers, built in memory and written as a mirror or a store."""

from explorer.indexed_logs import bundles_of, export, grow, make_blocks, vouch
from glasslog.encoding.statement import encode_statement
from glasslog.ledger.entry import number_entry
from glasslog.search_index.shards import SMALL
from glasslog_store.site.search_index import update_index
from support.audit_ledger import LAB, OTHER_LAB, World, make_statement
from support.publishers import FakePublisher

_BLOCK_ENTRIES = 1_024


class PublisherLog:
    """Its members are `LAB` and `OTHER_LAB`. `world` can be audited, or stored with `write_store` once published."""

    def __init__(self, **options):
        self.world = World(speak=True, **options)
        self.genesis_hash = self.world.membership.genesis_hash
        self.world.add_height(self.world.say_rules(range(4)))

    def add(self, member, *statements):
        """Log statements as a member, and return their log indices."""
        indices = []
        for at in range(0, len(statements), _BLOCK_ENTRIES):
            batch = statements[at : at + _BLOCK_ENTRIES]
            start, left = len(self.world.leaves), map(encode_statement, batch)
            blocks = make_blocks(
                self.world, member, [len(batch)], lambda n, left=left: number_entry(member, n, next(left))
            )
            self.world.add_height(blocks)
            indices += range(start, start + len(batch))
        return indices

    def admit(self, label, sponsor=LAB, **options):
        """Log the key set and admission of a new `FakePublisher`, and return it."""
        publisher = FakePublisher(f"{label}@{sponsor}", self.genesis_hash, **options)
        self.add(sponsor, publisher.key_set(), publisher.admission())
        return publisher

    def relay(self, publisher, *statements, name=None, **options):
        """Log a publisher's envelopes through the sponsor of its name, and return their log indices."""
        envelopes = [publisher.envelope(statement, name=name, **options) for statement in statements]
        return self.add((name or publisher.name).partition("@")[2], *envelopes)

    def write(self, folder, *, indexed=False):
        """Write a mirror, and return its path and its policy's. With `indexed`, an attested index covers it."""
        world, site, filler = self.world, folder / "site", make_statement(0)
        if indexed:
            size = (len(world.leaves) // SMALL + 1) * SMALL + 3
            grow(world, size, OTHER_LAB, lambda number: number_entry(OTHER_LAB, number, filler))
            validators = [member.name for member in world.membership.validators]
            vouch(world, update_index(site, len(world.leaves), bundles_of(world.leaves)), *validators)
        policy = export(world, site)["policy"]
        (folder / "policy").write_text(policy)
        return site, folder / "policy"
