"""Search a log without reading all of it, and without trusting its copy (specs/protocol/search.md).

A rule's question, such as whether an author has withdrawn a release, passes through these modules in turn:

1. ``indexed_claims`` turns it into a ``Query``, and passes that to ``Lookup.search``.
2. ``attested_index`` says which entry bundles, of 256 leaves each, can have a match.
3. ``verified_bundle_reader`` fetches those bundles, and proves them against the checkpoint.
4. ``raw_search`` selects the matching entries, and verifies their authors' signatures.

``publisher_history`` credits envelopes to publishers. ``allowance`` and ``relied_authors`` limit what a rival can cost.
"""
