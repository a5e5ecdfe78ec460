"""The ``model`` commands, which assess, match and compare models."""
