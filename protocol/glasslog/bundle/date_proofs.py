"""Verify the proof of an entry's date in a bundle of version 2 (specs/protocol/log.md, L13; times.md, O4 and O5)."""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import partial

from glasslog.bundle.checkpoint_tree import CheckpointTree
from glasslog.bundle.encoding import DateProof, PlacedLeaf
from glasslog.bundle.signers import UPDATE_POLICY
from glasslog.errors import ProofError, ProtocolError, UndecidedError
from glasslog.ledger.entry import HeightEnd, decode_leaf
from glasslog.ledger.timestamps import Date, read_clock_declarer


def check_date(
    proof: DateProof,
    block: range,
    tree: CheckpointTree,
    validators: Collection[str],
    quorum: int,
    is_assumed: bool,
) -> Date:
    """Verify and return the date of an entry whose block has these leaf indexes.

    The two height-end leaves must be consecutive and enclose the block, which identifies the entry's height. Every
    clock-rule declaration must be valid, and the date is bounded only with a quorum of them.

    ``is_assumed`` means that the validators are a trust policy's. They may then be those of a neighbouring epoch,
    whose policy accepts a checkpoint if enough validators signed in both.

    Raises:
        UndecidedError: BUNDLE-10 if the declarations do not fit the assumed validators.
        ProofError: BUNDLE-10 if the proof is invalid.
    """
    ending = _check_ending(proof.ending, tree)
    if proof.ending.index < block.stop:
        raise ProofError("BUNDLE-10", f"leaf {proof.ending.index} ends a height before the entry's")
    height = ending.height - 1
    if proof.before is None:
        if height:
            raise ProofError("BUNDLE-10", f"the date proof ends height {ending.height}, not height {height}")
        begins = 0
    else:
        before = _check_ending(proof.before, tree)
        if before.height != height:
            fact = (
                f"the date proof has the ends of heights {before.height} and {ending.height}, which are not consecutive"
            )
            raise ProofError("BUNDLE-10", fact)
        begins = proof.before.index + 1
        if block.start < begins:
            raise ProofError("BUNDLE-10", f"leaf {proof.ending.index} ends a height after the entry's")
    misfit = partial(UndecidedError, next_step=UPDATE_POLICY) if is_assumed else ProofError
    _check_rules(proof.rules, begins, tree, validators, quorum, misfit)
    is_operators = len(validators) == 1
    return Date(ending.time, is_bounded=len(proof.rules) == quorum and not is_operators, is_operators=is_operators)


def _check_rules(
    rules: tuple[PlacedLeaf, ...],
    begins: int,
    tree: CheckpointTree,
    validators: Collection[str],
    quorum: int,
    misfit: Callable[[str, str], ProofError],
) -> None:
    """Check that the declarations are by distinct validators, and precede the height that starts at ``begins``."""
    if len(rules) > quorum:
        fact = f"the date proof has {len(rules)} clock-rule declarations, but at most {quorum} are allowed"
        raise misfit("BUNDLE-10", fact)
    if [rule.index for rule in rules] != sorted({rule.index for rule in rules}):
        raise ProofError("BUNDLE-10", "the clock-rule declarations are repeated or not in log order")
    declarers = set[str]()
    for rule in rules:
        _check_place(rule, tree)
        name = tree.once(read_clock_declarer, rule.leaf)
        if name is None:
            raise ProofError("BUNDLE-10", f"leaf {rule.index} is not a clock-rule declaration")
        if name not in validators:
            raise misfit("BUNDLE-10", f"leaf {rule.index} is by {name}, which is not a validator")
        if name in declarers:
            raise ProofError("BUNDLE-10", f"leaf {rule.index} is a second clock-rule declaration by {name}")
        if rule.index >= begins:
            raise ProofError("BUNDLE-10", f"leaf {rule.index} is not in a height before the entry's")
        declarers.add(name)


def _check_ending(placed: PlacedLeaf, tree: CheckpointTree) -> HeightEnd:
    _check_place(placed, tree)
    try:
        ending = tree.once(decode_leaf, placed.leaf)
    except ProtocolError as error:
        raise ProofError("BUNDLE-10", f"leaf {placed.index} ends no height: {error.fact} ({error.code})") from error
    if not isinstance(ending, HeightEnd):
        raise ProofError("BUNDLE-10", f"leaf {placed.index} ends no height")
    return ending


def _check_place(placed: PlacedLeaf, tree: CheckpointTree) -> None:
    try:
        tree.verify_leaf(placed.index, placed.leaf, placed.path)
    except ProtocolError as error:
        fact = f"the date proof's leaf {placed.index}: {error.fact} ({error.code})"
        raise ProofError("BUNDLE-10", fact) from error
