"""Read a log's leaves, proving each against one checkpoint, and its entries with their authors' signatures."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cache, cached_property, lru_cache
from typing import TYPE_CHECKING, NamedTuple, NoReturn

from blake3 import blake3

from glasslog.bundle.builder import read_epoch_history, read_founders
from glasslog.crypto import merkle
from glasslog.crypto.identity import verify_ed25519
from glasslog.crypto.tiles import TILE_WIDTH, HashReader, entries_path, split_entries, tile_width
from glasslog.errors import MissingError, ProofError, ProtocolError
from glasslog.ledger.block import Header
from glasslog.ledger.entry import ENDING_START, HEADER_START, MEMBERSHIP_START, SIGNED_START, read_prefix
from glasslog.ledger.stub import STUB_START, Stub, find_stubs, hash_stored_leaves
from glasslog.reconfiguration.epoch_history import EpochHistory, EpochMembership, epoch_at
from glasslog_host.errors import OperatingError, refuse
from glasslog_reader.searching.bundle_cache import BundleCache
from glasslog_reader.sources import SingleEntrySource, Upstream
from glasslog_reader.sources.entry_reader import BlockPlace, SourceReader, read_published
from glasslog_reader.sources.static_tiles import DamagedLogError, name_bundle, name_tile

if TYPE_CHECKING:
    from glasslog.audit.tile_check import TrustedTiles

_BATCH = 16  # entry bundles that are requested together
_BLOCKS_CACHED = 64  # each has up to 128 KiB of leaf hashes
_TILES_CACHED = 4_096  # of 8 KiB each


class _SignedBlock(NamedTuple):
    """A block whose signature is verified: the log indices of its entries, its header, and the signed leaf hashes."""

    indices: range
    header: Header
    hashes: bytes


class ProvedLog(SourceReader):
    """A log reader that returns entries only from complete bundles proved against the source's checkpoint.

    The caller verifies the checkpoint's signatures. ``may_close`` says whether an entry bundle can contain a block
    header (``b"header"``) or the end of a height (``b"ending"``), so that a search for one can skip the others.
    A checkpoint does not show that an entry's author signed it, so searches and listings return only what has passed
    ``read_signed``.

    A withheld entry is returned as its stub, and noted in ``stubs``.

    A missing or altered file is OperatingError LOOKUP-02. If the reader ``is_listing``, it is ProtocolError MIRROR-01
    or TILE-03, and no bundle is kept on disk. The constructor also raises as ``read_published``.

    With ``skipped``, the intact entries of a node's damaged bundle are returned. A damaged entry is empty, and its log
    index is added to that set. A search is then incomplete, so no verdict may rest on it.
    """

    def __init__(self, source: Upstream, *, is_listing: bool = False, skipped: set[int] | None = None) -> None:
        super().__init__(source)
        self._skipped = skipped
        if skipped is not None and isinstance(source, SingleEntrySource):
            source.expect_damage()
        self._salvaged: dict[int, list[bytes]] = {}  # apart from the cache, whose bundles also serve as tiles
        self.note, self.parsed_note, self.checkpoint = read_published(source)
        self.origin, self.size = self.checkpoint.origin, self.checkpoint.size
        self._is_listing = is_listing
        self._trusted_tiles = self._verify_tiles() if is_listing else None
        self.may_close: Callable[[int, bytes], bool] = lambda _bundle, _kind: True
        self._bundles = BundleCache(uses_file=not is_listing)
        self.stubs: dict[int, dict[int, Stub]] = {}  # of the bundles that were read, by their number and the log index
        self._proved: dict[int, bytes] = {}  # the digest of each bundle that was proved
        self._tile = lru_cache(_TILES_CACHED)(self._read_tile)
        self._starting_with = lru_cache(_TILES_CACHED)(self._scan_bundle)
        self._hashes = HashReader(self.checkpoint.size, self._tile)
        self._subtree_hash = cache(self._hashes.subtree_hash)
        self._signed_block = lru_cache(_BLOCKS_CACHED)(self._verify_block)
        self._last_block: _SignedBlock | None = None
        self.by_tables = False  # whether a listing located its entries through unsigned index tables

    @property
    def _size(self) -> int:
        return self.checkpoint.size  # a replica may hold entries that are not published yet

    @property
    def bundle_count(self) -> int:
        """The number of entry bundles under the checkpoint, a partial one included."""
        return -(-self.checkpoint.size // TILE_WIDTH)

    @cached_property
    def epochs(self) -> EpochHistory:
        """The members of every epoch, from the first one on. Raises as ``read_epoch_history``."""
        return read_epoch_history(self, self.size) or (EpochMembership(read_founders(self)),)

    @property
    def has_date_list(self) -> bool:
        """Whether the source says where the validators declared their clock rules."""
        return self._dates is not None

    def list_members(self) -> list[str]:
        """Return the names of all past and present members."""
        return sorted({member.name for epoch in self.epochs for member in epoch.members.members})

    def ask_tables[T](self, ask: Callable[[Upstream, str], T | None], names: Sequence[str]) -> list[T] | None:
        """Look up each author or type name in the source's index; None if there is no index or no name was given."""
        found = [rows for name in dict.fromkeys(names) if (rows := ask(self._source, name)) is not None]
        self.by_tables = bool(names) and len(found) == len({*names})
        return found if self.by_tables else None

    def reuse(self, earlier: ProvedLog) -> None:
        """Take the full entry bundles that another reader has cached, if this log extends its checkpoint.

        Raises as ``extends``.
        """
        size, root = earlier.checkpoint.size, earlier.checkpoint.root
        if TILE_WIDTH <= size <= self.checkpoint.size and self.extends(size, root):
            self._bundles, earlier._bundles = earlier._bundles, BundleCache()
            self._bundles.discard(size // TILE_WIDTH)  # it may have grown
            for number in earlier.stubs:  # the order may have been lifted
                self._bundles.discard(number)

    def is_cached(self, number: int) -> bool:
        """Return whether an entry bundle can be read without a request."""
        return number in self._bundles

    def is_in_memory(self, number: int) -> bool:
        """Return whether reading an entry bundle costs almost nothing."""
        return self._bundles.is_in_memory(number)

    def prefetch(self, numbers: Iterable[int]) -> None:
        """Request entry bundles, together with the tiles that prove them."""
        size, count = self.checkpoint.size, self.bundle_count
        absent = [number for number in numbers if 0 <= number < count and not self.is_cached(number)]
        levels = range(1, (size.bit_length() + 7) // 8)
        tiles = {(level, at >> 8 * level) for number in absent for at in (number, count - 1) for level in levels}
        self._source.prefetch(name_bundle(size, number) for number in absent)
        self._source.prefetch(name_tile(size, *tile) for tile in sorted(tiles) if tile_width(size, *tile))

    def read_bundles(
        self, numbers: Sequence[int], may_match: Callable[[bytes], bool] = bool
    ) -> Iterator[tuple[int, list[bytes]]]:
        """Yield each entry bundle's number and leaves.

        A bundle that was proved before and has left the cache is skipped if ``may_match`` rejects its bytes.

        Raises:
            OperatingError: LOOKUP-02, a file is missing or does not lead to the checkpoint; or as the source.
        """
        for start in range(0, len(numbers), _BATCH):
            batch = {number: self._bundles.get(number) for number in numbers[start : start + _BATCH]}
            self.prefetch(batch)
            for number, leaves in batch.items():
                if leaves is not None:
                    yield number, leaves
                    continue
                if self._skipped is not None:
                    yield number, self._leaves_of(number)
                    continue
                data = self._read_bundle(number)
                if data is None or number in self.stubs or not self._is_proved(number, data) or may_match(data):
                    yield number, self._keep(number, data)

    def entry(self, index: int) -> bytes | None:
        """Return a proved leaf; None beyond the checkpoint."""
        if not 0 <= index < self.checkpoint.size:
            return None
        return self._leaves_of(index // TILE_WIDTH)[index % TILE_WIDTH]

    def tile(self, level: int, index: int, width: int) -> bytes | None:
        """Return the first ``width`` hashes of a tile."""
        whole = tile_width(self.checkpoint.size, level, index)
        return self._tile(level, index, whole)[: width * merkle.HASH_BYTES] if whole else None

    def extends(self, size: int, root: bytes) -> bool:
        """Return whether the log's first ``size`` leaves have this root. The log must have at least that size.

        Raises:
            ProtocolError: MIRROR-01, the source's tiles do not match its own checkpoint.
        """
        checkpoint = self.checkpoint
        if size == checkpoint.size:
            return root == checkpoint.root
        try:
            proof = merkle.consistency_proof(size, checkpoint.size, self._subtree_hash)
            merkle.verify_consistency(size, checkpoint.size, proof, root, checkpoint.root)
        except ProofError:
            # A damaged tile breaks the proof too, and must not pass for a fork.
            return self._verify_tiles().prefix(size).root() == root
        return True

    def _verify_tiles(self) -> TrustedTiles:
        from glasslog.audit.tile_check import TrustedTiles  # it imports the auditor, which a verdict rarely needs

        return TrustedTiles(self.size, self.checkpoint.root, super().tile if self._is_listing else self.tile)

    def read_signed(self, index: int) -> bytes:
        """Return an entry's leaf after checking that its author signed it (VF5).

        Raises:
            OperatingError: LOOKUP-02 if this copy does not show that; as ``read_bundles``.
        """
        leaf = self.entry(index) or b""
        self._find_signer(index, leaf)
        return leaf

    def identify_stub(self, index: int) -> tuple[str, int]:
        """Return the member who signed the entry that a stub replaces, and its number. Raises as ``read_signed``."""
        return self._find_signer(index, self.entry(index) or b"")

    def _find_signer(self, index: int, leaf: bytes) -> tuple[str, int]:
        try:
            return self._check_author(index, leaf)
        except ProtocolError as error:
            if error.code in ("MIRROR-01", "TILE-03") and self._is_listing:
                raise
            fact = f"{self._source.label} does not show that the entry at log index {index} was signed by its author"
            step = "do not rely on the entry; `glasslog audit` shows whether this copy or the log itself is broken"
            refuse("LOOKUP-02", f"{fact}: {error.fact}", step)

    def _check_author(self, index: int, leaf: bytes) -> tuple[str, int]:
        if self._last_block is None or index not in self._last_block.indices:
            if (place := self.locate(index)) is None:
                raise ProofError("AUDIT-05", "it is in no block")
            self._last_block = self._signed_block(place)
        indices, header, hashes = self._last_block
        position = index - indices.start
        is_in_block = hashes.startswith(hash_stored_leaves([leaf]), position * merkle.HASH_BYTES)
        has_prefix = not leaf.startswith((SIGNED_START, STUB_START))
        if not is_in_block or (has_prefix and read_prefix(leaf)[1:] != (header.author, header.first + position)):
            raise ProofError("AUDIT-05", f"it does not belong to block {header.seq} of {header.author}")
        return header.author, header.first + position

    def _verify_block(self, block: BlockPlace) -> _SignedBlock:
        end = block.first_index + block.leaves - 1
        header = epoch_at(self.epochs, end).members.read_header(self.entry(end) or b"", verify_ed25519)
        hashes = self._hashes.leaf_hashes(max(0, block.first_index), end)
        if merkle.root(hashes) != header.entries_root:
            raise ProofError("AUDIT-05", f"block {header.seq} of {header.author} signs other entries")
        return _SignedBlock(range(block.first_index, end), header, hashes)

    def find_ending(self, index: int) -> int | None:
        """Return the log index of the leaf that ends an entry's height; None if the checkpoint does not cover it."""
        return self._find(range(index, self.checkpoint.size), (ENDING_START,))

    def ending_of(self, index: int) -> bytes:
        """Return the leaf that ends an entry's height; empty bytes if the checkpoint does not cover that leaf."""
        ending = self.find_ending(index)
        return b"" if ending is None else self.entry(ending) or b""

    def kept_note(self, size: int) -> bytes | None:  # noqa: ARG002 - overrides a method that uses it
        """Return None instead of a stored daily checkpoint, so that every proof uses this reader's own checkpoint."""
        return None

    def _leaves_of(self, number: int) -> list[bytes]:
        if number in self._salvaged:
            return self._salvaged[number]
        if not self.is_cached(number):
            self.prefetch([number])
        try:
            return self._bundles.get(number) or self._keep(number, self._read_bundle(number))
        except OperatingError as error:
            is_damaged = isinstance(error, DamagedLogError) or error.code == "LOOKUP-02"
            if self._skipped is None or not is_damaged or not isinstance(self._source, SingleEntrySource):
                raise
        self._salvaged[number] = self._salvage(number, self._source, self._skipped)
        return self._salvaged[number]

    def _salvage(self, number: int, source: SingleEntrySource, skipped: set[int]) -> list[bytes]:
        """Read a bundle's entries one by one, and prove each by the tile of their hashes."""
        width = tile_width(self.checkpoint.size, 0, number)
        hashes = self._tile(0, number, width)
        try:
            self._prove(number, hashes)
        except ProtocolError as error:
            fact = f"{entries_path(number, width)} of {self._source.label} is damaged, and so are its hashes"
            raise OperatingError("LOOKUP-02", fact) from error
        leaves: list[bytes] = []
        for position, index in enumerate(range(number * TILE_WIDTH, number * TILE_WIDTH + width)):
            leaf = source.read_entry(index) or b""
            if not hashes.startswith(merkle.hash_leaf(leaf), position * merkle.HASH_BYTES):
                skipped.add(index)
                leaf = b""
            leaves.append(leaf)
        return leaves

    def _read_bundle(self, number: int) -> bytes | None:
        return self._source.entries(number, tile_width(self.checkpoint.size, 0, number))

    def _read_tile(self, level: int, index: int, width: int) -> bytes:
        if level == 0 and (leaves := self._bundles.get(index)) is not None:
            return hash_stored_leaves(leaves)
        if self._trusted_tiles is not None:
            return self._trusted_tiles.tile(level, index)
        return self._source.tile(level, index, width) or b""

    def _keep(self, number: int, data: bytes | None) -> list[bytes]:
        width = tile_width(self.checkpoint.size, 0, number)
        path, label = entries_path(number, width), self._source.label
        if data is None:
            self._refuse(MissingError, "MIRROR-01", f"{label} does not have {path}, which its checkpoint covers")
        try:
            leaves = split_entries(data)
            if len(leaves) == width and not self._is_proved(number, data):
                self._prove(number, hash_stored_leaves(leaves))
                self._proved[number] = blake3(data).digest()
        except ProtocolError as error:
            fact = f"{path} of {label} cannot be proved against the checkpoint: {error.fact}"
            self._refuse(type(error), error.code if error.code == "TILE-03" else "MIRROR-01", fact)
        if len(leaves) != width:
            self._refuse(ProofError, "MIRROR-01", f"{path} of {label} has {len(leaves)} entries instead of {width}")
        self._bundles.put(number, leaves)
        if (stubs := find_stubs(leaves, number * TILE_WIDTH)) or number in self.stubs:
            self.stubs[number] = stubs
        return leaves

    def _refuse(self, listing_error: type[ProtocolError], listing_code: str, fact: str) -> NoReturn:
        if self._is_listing:
            raise listing_error(listing_code, fact)
        refuse("LOOKUP-02", fact)

    def _is_proved(self, number: int, data: bytes) -> bool:
        return number in self._proved and self._proved[number] == blake3(data).digest()

    def _prove(self, number: int, hashes: bytes) -> None:
        """Verify an entry bundle's inclusion by treating its Merkle root as one leaf of a tree with the log's root."""
        size, count = self.checkpoint.size, self.bundle_count
        path = merkle.inclusion_proof(
            number, count, lambda start, end: self._subtree_hash(start * TILE_WIDTH, min(end * TILE_WIDTH, size))
        )
        merkle.verify_inclusion(number, count, merkle.root(hashes), path, self.checkpoint.root)

    def _find(self, places: range, starts: tuple[bytes, ...]) -> int | None:
        if not places:
            return None
        first, last = places[0], places[-1]
        kind = b"header" if starts == (HEADER_START,) else b"ending"
        for number in range(first // TILE_WIDTH, last // TILE_WIDTH + places.step, places.step):
            is_needed = self.is_cached(number) or (len(starts) > 1 and number <= self._last_founding_bundle)
            if is_needed or self.may_close(number, kind):
                found = next((at for at in self._starting_with(number, starts)[:: places.step] if at in places), None)
                if kind != b"header":
                    self._require_entries(number, places if found is None else range(first, found, places.step))
                if found is not None:
                    return found
        return None

    def _require_entries(self, number: int, passed: range) -> None:
        """Check that the stubs that a search has passed replace entries. A hidden height end would change dates."""
        for index in self.stubs.get(number, ()):
            if index in passed and self.locate(index) is None:
                self._refuse(ProofError, "MIRROR-01", f"{self._source.label} withholds leaf {index}, which is no entry")

    @cached_property
    def _last_founding_bundle(self) -> int:
        """The last entry bundle with genesis leaves, which precede the first height and are not in the index."""
        number = 0
        while (self.entry((number + 1) * TILE_WIDTH - 1) or b"").startswith(MEMBERSHIP_START):
            number += 1
        return number

    def _scan_bundle(self, number: int, starts: tuple[bytes, ...]) -> list[int]:
        leaves = enumerate(self._leaves_of(number), number * TILE_WIDTH)
        return [index for index, leaf in leaves if leaf.startswith(starts)]
