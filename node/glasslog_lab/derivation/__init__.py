"""Prove that a model's tensors derive from a base model or a recorded training state (K13 to K15).

``recipe`` is the format. ``planner`` and its helpers propose recipes and may be wrong. ``verifier`` recomputes a recipe
and alone decides. ``linking`` is the entry point.
"""
