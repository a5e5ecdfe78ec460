"""How one set of tensors follows from others: base model, a run's states, a release (specs/weights.md, K13 to K15).

``recipe`` is the format. The planner (``matching``, ``merging``, ``planner``, ``guessing``) proposes recipes and may be
wrong. ``verifier`` redoes a recipe and alone decides. ``linking`` is the entry point.
"""
