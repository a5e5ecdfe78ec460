"""Collect the cases. Each is a function that returns its inputs, and whose docstring is its description."""

from dataclasses import dataclass, field

from conformance_tools.log_builder import SIGNED_AT, write_bundle

VERIFIED, REFUSED, UNDETERMINED = "verified", "refused", "undetermined"
UNDATED, CLAIMED, BOUNDED = "verified undated", "verified claimed", "verified bounded"
NOW = SIGNED_AT + 1_000
CASES = []


@dataclass(frozen=True)
class Inputs:
    procedure: str
    files: dict
    options: dict = field(default_factory=dict)
    time: int = NOW


@dataclass(frozen=True)
class Case:
    name: str
    rule: str
    description: str
    outcome: str
    inputs: Inputs
    needs: tuple = ()  # beyond the level of its procedure


def add_case(function, rule, outcome, inputs, needs=()):
    name = f"{inputs.procedure}/{function.__name__.replace('_', '-')}"
    CASES.append(Case(name, rule, function.__doc__, outcome, inputs, needs))


def case(rule, outcome, *needs):
    return lambda function: add_case(function, rule, outcome, function(), needs)


def in_folder(folder, files):
    """Return files under a folder's name, leaving out those whose content is None."""
    return {f"{folder}/{name}": data for name, data in files.items() if data is not None}


def bundle_inputs(log, index, *, policy=None, **changes):
    return Inputs("bundle", {"input": write_bundle(log.prove(index), **changes), "policy": policy or log.policy})


def mirror_inputs(log, changes=None, *, policy=None):
    return Inputs("mirror", {**in_folder("input", log.mirror() | (changes or {})), "policy": policy or log.policy})
