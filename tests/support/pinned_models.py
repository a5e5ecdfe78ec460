"""Pins and Hub references of models that exist only as names, for a `PublisherLog`."""

from hashlib import sha256

from glasslog.predicates.field_types import TENSORS, Commitment, File
from glasslog.predicates.model import CardClaims, pin_base
from glasslog.predicates.pin import Pin, refer_to_source
from support.claims_ledger import root

COMMIT = "ab" * 20


def pin(name, weights=None, *, bases=(), **fields):
    """A pin of `hf://org/NAME`. Its content root is `root(weights)`, by default `root(name)`."""
    weights = weights or name
    observed = {
        "commit": COMMIT,
        "content_root": Commitment(digest={TENSORS: root(weights)}),
        "files": (File(name="model.safetensors", bytes=9, digest={"sha256": sha256(weights.encode()).digest()}),),
        "card_base_models": tuple(refer_to_source(f"hf://org/{base}") for base in bases),
    }
    return Pin(name=f"org/{name}", source=f"hf://org/{name}", format="safetensors", **observed | fields).to_statement()


def cite_hub(name, licence=None):
    """A Hub reference to what `pin(name)` pins, which may quote the model card's licence."""
    return pin_base(f"org/{name}", COMMIT, root(name), CardClaims(licence))
