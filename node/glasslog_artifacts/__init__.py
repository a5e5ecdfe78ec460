"""Read and hash models and datasets, wherever they are stored. This package is internal.

It lies below ``glasslog_lab``, so that a verifier can hash a model without loading a publisher's tools.

- ``weights`` reads each format of model weights without running any code, and digests its files and tensors.
- ``datasets`` splits a dataset into records, and commits to them with Merkle roots.
- ``files`` resolves a location to a local folder or to objects in a store, and lists and reads its files.
- ``hub`` downloads from the Hugging Face Hub, and reads the Hub's cache.
"""
