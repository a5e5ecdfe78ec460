"""The pre-submission check, which keeps mistakes and secrets out of the append-only log (V11 to V15).

Clients and nodes call ``submission_check``. It validates fields, looks for ``credentials`` with ``secret_scan``, and
uses ``structure_cache`` to skip work for attestations that resemble one that passed.
"""
