"""VF1: checkpoints alone, in a bundle and in a mirror, and their trust policies."""

from base64 import b64decode

from conformance_tools.log_builder import (
    COSIGN,
    LOG,
    OBSERVER,
    ORIGIN,
    POST_QUANTUM,
    SIGNED_AT,
    Log,
    Member,
    base64,
    flip,
    make_members,
    sign_lines,
    write_note,
    write_policy,
)
from conformance_tools.registry import (
    REFUSED,
    UNDATED,
    UNDETERMINED,
    VERIFIED,
    Inputs,
    add_case,
    bundle_inputs,
    case,
    mirror_inputs,
)

BASE = Log()
INDEX = BASE.attest()
TEXT, MEMBERS = BASE.text, BASE.members
LINES = sign_lines(TEXT, MEMBERS)  # three for each validator: LOG, COSIGN and POST_QUANTUM
WITNESS = Member("witness.example", OBSERVER)
ED25519_ORDER = 2**252 + 27742317777372353535851937790883648493


def alone(note, policy=BASE.policy):
    return Inputs("checkpoint", {"input": note, "policy": policy})


def everywhere(rule, when_alone, in_bundle, in_mirror):
    def add(function):
        note = function()
        add_case(function, rule, when_alone, alone(note))
        add_case(function, rule, in_bundle, bundle_inputs(BASE, INDEX, checkpoint=note))
        add_case(function, rule, in_mirror, mirror_inputs(BASE, {"checkpoint": note}))

    return add


def sign(text):
    return write_note(text, sign_lines(text, MEMBERS))


def edit_signature(line, edit):
    start, _, encoded = line.rpartition(" ")
    return f"{start} {base64(edit(b64decode(encoded)))}\n"


def require_witness(policy):
    policy = policy.replace(b"group ", f"witness partner {WITNESS.verifier_key(COSIGN)}\ngroup ".encode(), 1)
    groups = b"group witnesses any partner\ngroup witnessed 2 bft witnesses\nquorum witnessed"
    return policy.replace(b"quorum bft", groups)


@case("VF1.1", UNDATED)
def policy_with_comments():
    """The policy has a comment, a blank line and a URL after a key."""
    policy = b"# Received by letter.\n\n" + BASE.policy.replace(b"\n", b" https://log.example\n", 1)
    return bundle_inputs(BASE, INDEX, policy=policy)


@case("VF1.1", UNDETERMINED)
def policy_with_lower_threshold():
    """The policy requires two of four validators instead of three."""
    return bundle_inputs(BASE, INDEX, policy=BASE.policy.replace(b"bft 3", b"bft 2"))


@case("VF1.1", UNDETERMINED)
def policy_without_quorum():
    """The policy lacks its last line."""
    return alone(sign(TEXT), BASE.policy.removesuffix(b"quorum bft\n"))


@case("VF1.1", UNDETERMINED)
def policy_with_wrong_key_id():
    """One key ID in the policy is not that of its key."""
    key_id = MEMBERS[0].identify_key(POST_QUANTUM)[1]
    return alone(sign(TEXT), BASE.policy.replace(key_id.hex().encode(), b"00000000"))


@case("VF1.1", UNDETERMINED)
def policy_with_repeated_key():
    """The policy lists one log key for two validators."""
    first, second = (member.verifier_key(LOG).encode() for member in MEMBERS[:2])
    return alone(sign(TEXT), BASE.policy.replace(second, first))


@case("VF1.1", UNDETERMINED)
def policy_with_threshold_one():
    """The policy of a single validator has the threshold `1` instead of `any`."""
    log = Log(make_members(1, waiver=True))
    return bundle_inputs(log, log.attest(), policy=log.policy.replace(b"bft any", b"bft 1"))


@case("VF1.1", VERIFIED, "witnesses")
def witnessed():
    """The witness that the policy requires has cosigned."""
    return alone(write_note(TEXT, [*LINES, WITNESS.sign_line(COSIGN, TEXT)]), require_witness(BASE.policy))


@case("VF1.1", REFUSED, "witnesses")
def not_witnessed():
    """The witness that the policy requires has not cosigned."""
    return alone(sign(TEXT), require_witness(BASE.policy))


@everywhere("VF1.2", UNDETERMINED, REFUSED, UNDETERMINED)
def extension_line():
    """The signed text has a fourth line."""
    return sign(f"{TEXT}extension\n")


@case("VF1.2", UNDETERMINED)
def size_with_leading_zero():
    """The signed size begins with a zero."""
    return alone(sign(TEXT.replace("\n", "\n0", 1)))


@case("VF1.2", UNDETERMINED)
def short_root():
    """The signed root has 31 bytes."""
    return alone(sign(f"{ORIGIN}\n10\n{base64(bytes(31))}\n"))


@case("VF1.2", UNDETERMINED)
def root_in_noncanonical_base64():
    """The unused bits of the signed root's base64 are not zero."""
    return alone(sign(f"{ORIGIN}\n10\n{'A' * 42}B=\n"))


@case("VF1.2", UNDETERMINED)
def too_many_lines():
    """The checkpoint has 101 signature lines."""
    return alone(write_note(TEXT, LINES + [WITNESS.sign_line(COSIGN, TEXT)] * (101 - len(LINES))))


@case("VF1.2", REFUSED)
def checkpoint_without_last_line_feed():
    """The checkpoint's last line is not terminated."""
    return bundle_inputs(BASE, INDEX, checkpoint=sign(TEXT)[:-1])


@everywhere("VF1.3", VERIFIED, UNDATED, VERIFIED)
def all_signatures():
    """Each validator has signed with all three keys."""
    return write_note(TEXT, LINES)


@everywhere("VF1.3", REFUSED, REFUSED, REFUSED)
def invalid_spare_cosignature():
    """A quorum has signed, but the fourth validator's cosignature is invalid."""
    return write_note(TEXT, [*LINES[:-2], edit_signature(LINES[-2], flip), LINES[-1]])


@case("VF1.3", REFUSED)
def invalid_log_signature():
    """One of four log signatures is invalid."""
    return alone(write_note(TEXT, [edit_signature(LINES[0], flip), *LINES[1:]]))


@case("VF1.3", REFUSED)
def invalid_mldsa_signature():
    """An ML-DSA cosignature is invalid."""
    line = edit_signature(MEMBERS[0].sign_line(POST_QUANTUM, TEXT), lambda data: flip(data, 100))
    return alone(write_note(TEXT, [*LINES[:2], line, *LINES[3:]]))


@case("VF1.3", REFUSED)
def mldsa_with_time_zero():
    """An ML-DSA cosignature was made with the time 0."""
    return alone(write_note(TEXT, [*LINES[:-1], MEMBERS[3].sign_line(POST_QUANTUM, TEXT, 0)]))


@case("VF1.3", REFUSED)
def time_out_of_range():
    """A cosignature was made with the time 2^63."""
    return alone(write_note(TEXT, [*LINES[:-2], MEMBERS[3].sign_line(COSIGN, TEXT, 2**63)]))


@case("VF1.3", REFUSED)
def unreduced_signature():
    """The group order was added to S in an Ed25519 signature."""

    def add_order(data):
        return data[:-32] + (int.from_bytes(data[-32:], "little") + ED25519_ORDER).to_bytes(32, "little")

    return alone(write_note(TEXT, [*LINES[:-2], edit_signature(LINES[-2], add_order), LINES[-1]]))


@everywhere("VF1.4", REFUSED, REFUSED, UNDETERMINED)
def other_origin():
    """The policy's validators signed a text with another origin."""
    return sign(TEXT.replace(ORIGIN, "other.example/log"))


@everywhere("VF1.5", VERIFIED, REFUSED, UNDETERMINED)
def line_of_a_third_party():
    """A further line has a key name that no validator could have."""
    return write_note(TEXT, [*LINES, WITNESS.sign_line(COSIGN, TEXT)])


@everywhere("VF1.6", VERIFIED, UNDETERMINED, UNDETERMINED)
def line_of_an_unknown_validator():
    """A further line is by a validator that the policy does not have."""
    return write_note(TEXT, [*LINES, make_members(5)[4].sign_line(COSIGN, TEXT)])


@everywhere("VF1.7", VERIFIED, REFUSED, UNDETERMINED)
def repeated_line():
    """A signature line appears twice."""
    return write_note(TEXT, [*LINES, LINES[-1]])


@everywhere("VF1.7", VERIFIED, REFUSED, UNDETERMINED)
def reordered_lines():
    """The signature lines are in reverse order."""
    return write_note(TEXT, LINES[::-1])


@everywhere("VF1.8", REFUSED, REFUSED, UNDETERMINED)
def no_log_signature():
    """The checkpoint has only cosignatures."""
    return write_note(TEXT, sign_lines(TEXT, MEMBERS, (COSIGN, POST_QUANTUM)))


@everywhere("VF1.9", VERIFIED, UNDATED, VERIFIED)
def smallest_quorum():
    """One log signature remains, and both cosignatures of three validators."""
    return write_note(TEXT, [*LINES[:3], *LINES[4:6], *LINES[10:]])


@everywhere("VF1.9", VERIFIED, UNDATED, VERIFIED)
def spare_validator_without_mldsa():
    """A quorum has both cosignatures, and the fourth validator has only that with Ed25519."""
    return write_note(TEXT, LINES[:-1])


@everywhere("VF1.9", REFUSED, UNDETERMINED, UNDETERMINED)
def no_mldsa_cosignatures():
    """All validators signed with their two Ed25519 keys, and none with ML-DSA."""
    return write_note(TEXT, sign_lines(TEXT, MEMBERS, (LOG, COSIGN)))


@everywhere("VF1.9", REFUSED, UNDETERMINED, UNDETERMINED)
def no_ed25519_cosignatures():
    """All validators signed with their log keys and with ML-DSA, and none cosigned with Ed25519."""
    return write_note(TEXT, sign_lines(TEXT, MEMBERS, (LOG, POST_QUANTUM)))


@everywhere("VF1.9", REFUSED, UNDETERMINED, UNDETERMINED)
def cosignatures_of_different_quorums():
    """Three validators cosigned with Ed25519 and three with ML-DSA, but only two with both."""
    return write_note(TEXT, [*LINES[:8], LINES[11]])


@everywhere("VF1.9", REFUSED, UNDETERMINED, UNDETERMINED)
def cosignatures_of_different_times():
    """Three validators signed, and the two cosignatures of one of them state different times."""
    return write_note(TEXT, [LINES[0], MEMBERS[0].sign_line(COSIGN, TEXT, SIGNED_AT + 1), *LINES[2:9]])


@case("VF1.9", VERIFIED, "witnesses")
def witness_with_one_of_two_keys():
    """The policy has two keys of the witness, which cosigned only with Ed25519."""
    keys = f"witness w/ed {WITNESS.verifier_key(COSIGN)}\nwitness w/pq {WITNESS.verifier_key(POST_QUANTUM)}\n"
    policy = BASE.policy.replace(b"group ", f"{keys}group ".encode(), 1)
    policy = policy.replace(b"quorum bft", b"group w any w/ed w/pq\ngroup witnessed 2 bft w\nquorum witnessed")
    return alone(write_note(TEXT, [*LINES, WITNESS.sign_line(COSIGN, TEXT)]), policy)


@everywhere("VF1.9", REFUSED, UNDETERMINED, UNDETERMINED)
def two_cosigners():
    """Two validators cosigned with both keys, and the others gave only log signatures."""
    return write_note(TEXT, LINES[:6] + LINES[6::3])


@case("VF1.9", REFUSED)
def quorum_by_repetition():
    """Two validators cosigned, and their lines are repeated."""
    return alone(write_note(TEXT, LINES[:6] * 2))


@case("VF1.9", REFUSED)
def three_of_five():
    """Three of five validators cosigned, which is 2f + 1 but not n - f."""
    return alone(write_note(TEXT, LINES[:9]), write_policy(make_members(5)))
