"""The custody rules, one module per subject, and the engine that runs them. Importing a module registers its rules."""

from collections.abc import Mapping

from glasslog.claims.rules import evaluations, provenance, releases, rights, training
from glasslog.claims.rules.rule_engine import REGISTERED, CustodyRule

# isort: split
from glasslog.claims.rules import signers  # last, because reports list rules in the order of registration

CUSTODY_RULES: Mapping[str, CustodyRule] = REGISTERED
"""All rules by name, in registration order."""

__all__ = ["CUSTODY_RULES", "evaluations", "provenance", "releases", "rights", "signers", "training"]
