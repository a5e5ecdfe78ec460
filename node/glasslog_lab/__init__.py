"""Record training runs, detect the reuse of models and data, convert other tools' formats, and submit attestations.

The public modules are ``client``, ``spool``, ``recorder`` and ``watermark``; ``coins`` and ``errors`` forward released
names. A leading underscore marks an internal module. To attest or publish, use ``import glasslog``. The internal
package ``glasslog_artifacts`` reads and hashes models and datasets.
"""
