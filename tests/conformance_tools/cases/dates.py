"""Steps 10 to 15 of VF2: the date in a bundle of version 2."""

from conformance_tools.log_builder import Log, flip, make_members, make_statement
from conformance_tools.registry import BOUNDED, CLAIMED, REFUSED, UNDETERMINED, bundle_inputs, case

DECLARATION = make_statement("validator-rules", {"times": 1})


def make_log(members=None):
    """Return a log with declarations in height 1 and an entry in height 2, and the indices of those by name."""
    log, indices = Log(members), {}
    for member in log.members[:-1]:
        name = member.name.removesuffix(".example")
        first = log.add_block(DECLARATION, DECLARATION, make_statement(), author=member.name)
        indices |= {name: first, f"{name} again": first + 1, f"{name} unrelated": first + 2}
    log.end_height()
    indices["br late"] = log.add_block(DECLARATION, author="br.example")
    indices["entry"] = log.attest()
    log.attest()
    return log, indices


def dated(*declarers, made=None, heights=(1, 2), wrong_path=None, **changes):
    """Return the entry's bundle. `wrong_path` counts through the two height-end leaves and the declarations."""
    log, indices = made or make_log()
    ends = [log.place(log.ends[height - 1]) if height else None for height in heights]
    placed = before, end, *declarations = [*ends, *(log.place(indices[name]) for name in declarers)]
    if wrong_path is not None:
        placed[wrong_path][2] = flip(placed[wrong_path][2])
    return bundle_inputs(log, indices["entry"], date=[end, before, declarations], **changes)


def after_growth(*declarers, members=None):
    """Return the entry's bundle after a fifth validator has joined."""
    made = make_log()
    made[0].reconfigure(make_members(5))
    return dated(*declarers, made=made, members=[member.leaf(1) for member in members or make_members()])


@case("VF2.10", CLAIMED)
def date_of_first_height():
    """The entry is in height 1, so the date has no previous height."""
    log = Log()
    return dated(made=(log, {"entry": log.attest()}), heights=(0, 1))


@case("VF2.10", REFUSED)
def date_without_previous_height():
    """The entry is in height 2, but `before` is null."""
    return dated(heights=(0, 2))


@case("VF2.10", REFUSED)
def date_of_earlier_height():
    """The date is that of the height before the entry's."""
    return dated(heights=(0, 1))


@case("VF2.10", REFUSED)
def date_of_later_height():
    """The date is that of the height after the entry's."""
    return dated(heights=(2, 3))


@case("VF2.10", REFUSED)
def date_skips_a_height():
    """The two height-end leaves enclose the entry, but are not consecutive."""
    return dated(heights=(1, 3))


@case("VF2.10", REFUSED)
def previous_end_not_included():
    """The path of `before` is wrong."""
    return dated(wrong_path=0)


@case("VF2.10", REFUSED)
def end_not_included():
    """The path of `end` is wrong."""
    return dated(wrong_path=1)


@case("VF2.11", BOUNDED)
def voters_of_earlier_epoch():
    """Three declarations were a quorum in the entry's epoch, although the signers' quorum is four."""
    return after_growth("br", "de", "fr")


@case("VF2.11", REFUSED)
def voters_not_committed():
    """The membership leaves are valid, but are not those that `end` commits to."""
    return after_growth("br", "de", "fr", members=make_members()[:-1])


@case("VF2.12", REFUSED)
def declaration_not_included():
    """The path of a declaration is wrong."""
    return dated("br", "de", "fr", wrong_path=3)


@case("VF2.12", REFUSED)
def declaration_of_another_type():
    """A validator's unrelated attestation is given as its declaration."""
    return dated("br", "de", "fr unrelated")


@case("VF2.12", REFUSED)
def declaration_too_late():
    """A declaration is in the entry's own height."""
    return dated("de", "fr", "br late")


@case("VF2.12", REFUSED)
def declarations_out_of_order():
    """The declarations are not in log order."""
    return dated("de", "br", "fr")


@case("VF2.12", REFUSED)
def declarations_by_one_validator():
    """Two declarations have the same author."""
    return dated("br", "br again", "de")


@case("VF2.13", UNDETERMINED)
def declaration_not_by_a_signer():
    """A declaration is not by one of the policy's validators, and the bundle has no members."""
    return dated("br", "de", "lab-1")


@case("VF2.13", REFUSED)
def declaration_not_by_a_voter():
    """A declaration is by a lab, as the bundle's members show."""
    return after_growth("br", "de", "lab-1")


@case("VF2.13", UNDETERMINED)
def too_many_declarations():
    """There are four declarations where q is 3."""
    return dated("br", "de", "fr", "jp")


@case("VF2.14", BOUNDED)
def quorum_of_declarations():
    """Three of four validators declared the clock rule."""
    return dated("br", "de", "jp")


@case("VF2.14", CLAIMED)
def too_few_declarations():
    """Two of four validators declared the clock rule."""
    return dated("br", "de")


@case("VF2.14", CLAIMED)
def declaration_of_single_operator():
    """The only validator declared the clock rule."""
    made = make_log(make_members(1, waiver=True))
    return dated("br", made=made, members=made[0].membership)


@case("VF2.15", REFUSED)
def waiver_without_members():
    """The author has the waiver, and the dated bundle does not show who the validators were."""
    return dated(made=make_log(make_members(1, waiver=True)))


@case("VF2.15", REFUSED)
def needless_members():
    """The bundle has membership leaves, although its date is only claimed."""
    return after_growth()
