"""Publisher-side tools: hash models and datasets, record training runs, detect reuse, submit attestations.

The public modules are ``client``, ``spool``, ``recorder`` and ``watermark``; ``coins`` and ``errors`` forward released
names. A leading underscore marks an internal module. To attest or publish, use ``import glasslog``.
"""
