"""Read datasets record by record, and commit to the records with Merkle roots (specs/protocol/datasets.md).

``dataset_digests.measure_dataset`` is the entry point. ``readers`` split files into chunks of records, ``execution``
digests the chunks in parallel, and ``index`` stores the digests for proofs. ``ngrams`` indexes the records' texts.

A record's *key* is its digest, blinded with the dataset's secret if there is one. A *reading version* is a version of
the rules that split files into records.
"""
