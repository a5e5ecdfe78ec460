"""The custody rules, one module per subject. Importing a module registers its rules."""

from glasslog.claims.rules import evaluating, origins, releasing, rights, signing, training

__all__ = ["evaluating", "origins", "releasing", "rights", "signing", "training"]
