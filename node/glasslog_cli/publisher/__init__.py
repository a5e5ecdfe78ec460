"""The ``publisher`` commands of sponsored publishers and their sponsors."""
