"""VF3: proof files of version 2, whose bundles are packed."""

from zlib import adler32

from conformance_tools.cases.dates import make_log
from conformance_tools.log_builder import cbor, flip, make_statement
from conformance_tools.registry import REFUSED, VERIFIED, case
from conformance_tools.releases import publish

LABEL = "glasslog/model-proof/v2"
SEGMENTS = [make_statement("training-segment", {"number": number}) for number in range(1, 6)]


def compress(data):
    """Return a zlib stream with fixed Huffman codes (RFC 1951 3.2.6), whose bytes do not depend on a zlib version.

    Only runs of one byte are shortened.
    """
    bits, at = ["110"], 0
    while at < len(data):
        if at and data[at : at + 258] == data[at - 1 : at] * 258:
            bits.append("11000101" + "00000")  # length 258, distance 1
            at += 258
        else:
            bits.append(f"{0x30 + data[at]:08b}" if data[at] < 144 else f"{0x100 + data[at]:09b}")
            at += 1
    stream = "".join(bits) + "0000000"
    body = int(stream[::-1], 2).to_bytes((len(stream) + 7) // 8, "little")
    return b"\x78\x01" + body + adler32(data).to_bytes(4, "big")


def make_groups(segments=SEGMENTS):
    """Return a release, and the groups of its proof: the release with a date, and a block of segments without one."""
    log, indices = make_log()
    first = log.attest(*segments)
    published = publish(log=log)
    declarations = [log.place(index) for index in sorted(indices[name] for name in ("br", "de", "fr"))]

    def make_group(proved, declared, ends):
        parts = [log.prove(index) for index in proved]
        block = [parts[0]["header"], *ends, [[*part["entry"], None] for part in parts]]
        return [parts[0]["genesis"], [], parts[0]["author"], declared, [block]]

    ends = [log.place(log.ends[-1]), log.place(log.ends[-2])]
    undated = make_group(range(first, first + len(segments)), None, [])
    return published, [make_group(published.proved, declarations, ends), undated]


def packed(edit=lambda groups: None, *, write=compress, segments=SEGMENTS):
    published, groups = make_groups(segments)
    edit(groups)
    return published.offline(label=LABEL, bundles=write(cbor(groups)))


def list_segments(groups):
    return groups[1][4][0][-1]


def flip_item(array, place):
    array[place] = flip(array[place])


@case("VF3.1", VERIFIED, "packed")
def packed_bundles():
    """The proof file has version 2, with a dated and an undated group."""
    return packed()


@case("VF3.1", REFUSED, "packed")
def packed_decompression_bomb():
    """The bundles are valid, but expand to more than 16 times their compressed size."""
    return packed(segments=[make_statement("other", {"number": n, "text": "a" * 55_000}) for n in range(12)])


@case("VF3.1", REFUSED, "packed")
def packed_trailing_data():
    """A byte follows the zlib stream."""
    return packed(write=lambda data: compress(data) + b"\0")


@case("VF3.1", REFUSED, "packed")
def packed_trailing_item():
    """A byte follows the groups inside the zlib stream."""
    return packed(write=lambda data: compress(data + b"\0"))


@case("VF3.1", REFUSED, "packed")
def packed_truncated_stream():
    """The zlib stream lacks the last byte of its checksum."""
    return packed(write=lambda data: compress(data)[:-1])


@case("VF3.1", REFUSED, "packed")
def packed_repeated_entry():
    """A segment appears twice."""
    return packed(lambda groups: list_segments(groups).append(list_segments(groups)[0]))


@case("VF3.1", REFUSED, "packed")
def packed_empty_block():
    """A block has no entries, so that no bundle would verify its header."""
    return packed(lambda groups: list_segments(groups).clear())


@case("VF3.3", REFUSED, "packed")
def packed_altered_segment():
    """The last segment has another number than its author signed."""

    def alter(groups):
        entry = list_segments(groups)[-1]
        entry[2] = entry[2].replace(b"number\x05", b"number\x06")

    return packed(alter)


@case("VF3.3", REFUSED, "packed")
def packed_altered_path():
    """The last hash of a segment's path is wrong, above nodes that earlier bundles have proved."""

    def alter(groups):
        entry = list_segments(groups)[1]
        entry[4] = entry[4][:-32] + flip(entry[4][-32:])

    return packed(alter)


@case("VF3.3", REFUSED, "packed")
def packed_altered_declaration():
    """The path of a declaration that the bundles of a group share is wrong."""
    return packed(lambda groups: flip_item(groups[0][3][0], 2))
