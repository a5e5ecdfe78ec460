"""The modules through which ``publish``, ``pin`` and ``verify`` use runs, fingerprints and model cards."""
