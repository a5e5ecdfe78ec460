"""The custody rules, one module per subject. Importing a module registers its rules."""

from glasslog.claims.rules import evaluations as evaluating
from glasslog.claims.rules import provenance as origins
from glasslog.claims.rules import releases as releasing
from glasslog.claims.rules import rights, training
from glasslog.claims.rules import signers as signing

__all__ = ["evaluating", "origins", "releasing", "rights", "signing", "training"]
