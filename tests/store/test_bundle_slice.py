"""Entries are found in a stored bundle in any order, whatever offsets are cached."""

from hypothesis import given
from hypothesis import strategies as st

from glasslog.crypto.tiles import join_entries
from glasslog_store.schema import bundle_slice

ENTRIES = [bytes([number % 256]) * (number % 7) for number in range(300)]
POSITIONS = st.integers(0, len(ENTRIES)) | st.sampled_from((63, 64, 65, 128, 256))


@given(st.lists(st.tuples(POSITIONS, POSITIONS).map(sorted), max_size=6))
def test_a_slice_has_the_entries_of_its_range(ranges):
    bundle, offsets = join_entries(ENTRIES), {}
    for start, stop in ranges:
        assert bundle_slice(bundle, start, stop, offsets) == join_entries(ENTRIES[start:stop])
