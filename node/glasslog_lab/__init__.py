"""Record training runs, detect the reuse of models and data, convert other tools' formats, and submit attestations.

The manual documents ``client``, ``spool``, ``recorder`` and ``watermark``; the other modules are internal. To attest or
publish, use ``import glasslog``. The internal package ``glasslog_artifacts`` reads and hashes models and datasets.
"""
