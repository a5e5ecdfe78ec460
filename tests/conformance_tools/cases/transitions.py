"""Step 2 of VF3: proof files that lead from an outdated trust policy to later validators."""

from conformance_tools.log_builder import Log, cbor, flip, make_members, write_policy
from conformance_tools.registry import UNDETERMINED, VERIFIED, case
from conformance_tools.releases import publish

FOUNDERS, SUCCESSORS = make_members(), make_members(generation=2)


def publish_after(*memberships, founders=FOUNDERS):
    log = Log(founders)
    for members in memberships:
        log.attest()
        log.reconfigure(members)
    return publish(log=log)


def carrying(published, transitions=None, *, trusted=FOUNDERS, earlier=(), **proof):
    encoded = [cbor(["glasslog/handover/v1", *each.values()]) for each in transitions or published.log.transitions]
    supplement = cbor(["glasslog/proof-supplement/v1", encoded, b""])
    return published.offline(policy=write_policy(trusted, earlier), attachments=[supplement], **proof)


ONCE = publish_after(SUCCESSORS)
TWICE = publish_after(SUCCESSORS, make_members(generation=3))
(TRANSITION,) = ONCE.log.transitions


def keep_two_signers(note):
    return b"".join(note.splitlines(keepends=True)[:-4])


@case("VF3.2", VERIFIED)
def two_transitions():
    """Two transitions lead from the policy to the checkpoint's validators."""
    return carrying(TWICE)


@case("VF3.2", VERIFIED)
def transition_before_the_policy():
    """The policy is that of epoch 2, so only the second transition is followed."""
    return carrying(TWICE, trusted=SUCCESSORS)


@case("VF3.2", VERIFIED)
def transition_to_a_consortium():
    """A single operator hands over to four validators."""
    operator = make_members(1, waiver=True)
    return carrying(publish_after(FOUNDERS, founders=operator), trusted=operator)


@case("VF3.2", UNDETERMINED)
def transition_retires_the_signers():
    """The policy's validators signed the checkpoint, but a transition shows that their epoch had ended."""
    return carrying(ONCE, checkpoint=ONCE.log.checkpoint(FOUNDERS))


@case("VF3.2", VERIFIED)
def invalid_needless_transition():
    """The transition is invalid, but the given policy verifies the checkpoint."""
    return carrying(publish(), [TRANSITION | {"path": b""}])


@case("VF3.2", UNDETERMINED)
def transition_from_retired_keys():
    """The transition leads from an earlier epoch of the policy to validators that the policy does not have."""
    return carrying(ONCE, trusted=make_members(generation=3), earlier=ONCE.log.earlier)


@case("VF3.2", UNDETERMINED)
def closing_without_quorum():
    """Two of four old validators signed the second transition."""
    first, second = TWICE.log.transitions
    return carrying(TWICE, [first, second | {"closing": keep_two_signers(second["closing"])}])


@case("VF3.2", UNDETERMINED)
def opening_without_quorum():
    """Two of four new validators signed the transition."""
    return carrying(ONCE, [TRANSITION | {"opening": keep_two_signers(TRANSITION["opening"])}])


@case("VF3.2", UNDETERMINED)
def opening_of_another_size():
    """The new validators signed another checkpoint than the old ones."""
    return carrying(ONCE, [TRANSITION | {"opening": ONCE.log.checkpoint()}])


@case("VF3.2", UNDETERMINED)
def transition_end_not_included():
    """The path of the transition's height-end leaf is wrong."""
    return carrying(ONCE, [TRANSITION | {"path": flip(TRANSITION["path"])}])


@case("VF3.2", UNDETERMINED)
def transition_to_other_members():
    """The transition's members are not those that its height-end leaf commits to."""
    return carrying(ONCE, [TRANSITION | {"members": TRANSITION["members"][:-1]}])


@case("VF3.2", UNDETERMINED)
def transition_skips_an_epoch():
    """The transition that ends epoch 2 is missing, although that epoch kept its validators."""
    published = publish_after(SUCCESSORS, SUCCESSORS, make_members(generation=3))
    return carrying(published, published.log.transitions[::2])


@case("VF3.2", UNDETERMINED)
def transition_to_single_operator():
    """A consortium hands over to one validator."""
    return carrying(publish_after(make_members(1, generation=2, waiver=True)))
