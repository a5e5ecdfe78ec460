"""The worked example of specs/protocol/verification.md."""

from conformance_tools.log_builder import VALIDATOR, Log, Member, cbor, digest, merkle_root
from conformance_tools.registry import UNDATED, bundle_inputs, case
from conformance_tools.releases import TENSORS, list_records

OPERATOR = Member("a.example", VALIDATOR, "DE", waiver=True)
EXAMPLE = Log([OPERATOR])
INDEX = EXAMPLE.attest(lambda _: cbor([1, OPERATOR.name, 0, digest(b"commitment")]), author=OPERATOR.name)


@case("VF2.8", UNDATED)
def worked_example():
    """This is the specification's worked example."""
    return bundle_inputs(EXAMPLE, INDEX)


def list_code_blocks():
    """Return the three blocks of bytes that the page shows."""
    leaves = EXAMPLE.leaves
    keys = "".join(EXAMPLE.policy.decode().splitlines(keepends=True)[:2])
    inclusion = {
        "entry": leaves[INDEX],
        "a = SHA-256(00 || entry)": merkle_root(leaves[2:3]),
        "path[0], the header": merkle_root(leaves[3:4]),
        "b = SHA-256(01 || a || path[0])": merkle_root(leaves[2:4]),
        "path[1], leaves 0 and 1": merkle_root(leaves[:2]),
        "c = SHA-256(01 || path[1] || b)": merkle_root(leaves[:4]),
        "path[2], the height-end leaf": merkle_root(leaves[4:]),
        "root = SHA-256(01 || c || path[2])": merkle_root(leaves),
    }
    (record,) = list_records(TENSORS)
    tensor = {
        "elements": TENSORS["w"][2],
        "record, before the BLAKE3": record[:-32],
        "BLAKE3(elements)": record[-32:],
        "root = SHA-256(00 || record)": merkle_root([record]),
    }
    tables = ("".join(f"{name:<36}{data.hex()}\n" for name, data in rows.items()) for rows in (inclusion, tensor))
    *lines, mldsa = EXAMPLE.checkpoint().decode().splitlines(keepends=True)
    return [f"{keys}\n{''.join(lines)}{mldsa[:40]}…\n", *tables]
