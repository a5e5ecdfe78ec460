"""A corpus in shards, as a lab has it, and everything that can be proved from an index of it."""

from __future__ import annotations

import gzip
import json
from pathlib import Path
from random import Random

from glasslog.detection.overlap.challenge_file_formats import sequence_digest
from glasslog.records import Inclusion, encode_proof, record_digest
from glasslog_artifacts.datasets.dataset_digests import open_blinding
from glasslog_artifacts.datasets.index.index_file import RecordsIndex, find_answerable_index
from glasslog_artifacts.datasets.index.index_location import locate_index
from glasslog_artifacts.datasets.ngrams.ngram_index import OverlapIndex, blind_index
from glasslog_artifacts.datasets.ngrams.record_texts import SequenceReader
from glasslog_artifacts.datasets.record_digests import digest_asked

WORDS = [f"w{number:04}" for number in range(5_000)]
FORMS = ("parquet", "jsonl.gz", "year")
ANSWERABLE = {"source": "crawled", "answerable": True, "one_in": 4}


def list_texts(shard: int, rows: int, words: int = 20) -> list[str]:
    """Return a shard's texts. Every shard begins with the same one, and repeats one of the previous shard."""
    seeds = ["everywhere", f"{shard - 1} 2", *(f"{shard} {row}" for row in range(2, rows))]
    return [" ".join(Random(seed).choices(WORDS, k=words)) for seed in seeds]


def write_shard(folder: Path, form: str, shard: int, rows: int, words: int = 20) -> Path:
    """Write a shard. With the form ``year``, it is JSON Lines in a partition folder, which adds a column."""
    texts = list_texts(shard, rows, words)
    path = folder / (f"year={2000 + shard // 10}/{shard:04}.jsonl" if form == "year" else f"{shard:04}.{form}")
    path.parent.mkdir(parents=True, exist_ok=True)
    if form == "parquet":
        import pyarrow as pa
        import pyarrow.parquet as pq

        pq.write_table(pa.table({"text": texts}), path)
    else:
        lines = "".join(json.dumps({"text": text}) + "\n" for text in texts).encode()
        path.write_bytes(gzip.compress(lines, mtime=0) if form == "jsonl.gz" else lines)
    return path


def write_corpus(folder: Path, form: str, shards: int, rows: int, words: int = 20) -> Path:
    for shard in range(shards):
        write_shard(folder, form, shard, rows, words)
    return folder


def list_proofs(index: Path | str, secret: Path | None, form: str, shards: int, rows: int) -> list[bytes]:
    """Return proofs of records at their positions, of their texts and n-grams, and of absent ones of each kind."""
    blinding = None if secret is None else open_blinding(secret)
    places = sorted({0, 1, shards * rows - 1, *Random(0).sample(range(shards * rows), 12)})
    proofs = []
    location = locate_index(index)
    with RecordsIndex(location) as records, OverlapIndex(find_answerable_index(location)) as ngrams:
        for place in places:
            shard, row = divmod(place, rows)
            text = list_texts(shard, rows)[row]
            record = {"text": text} | ({"year": str(2000 + shard // 10)} if form == "year" else {})
            digest = record_digest("json", json.dumps(record, separators=(",", ":")).encode())
            normal = digest_asked(record, records.about.normal_fields)
            numbers = SequenceReader(ngrams.epoch, ngrams.one_in, ngrams.reading).hasher.find([text]).numbers.tolist()
            ngram_blinding = blind_index(blinding, ngrams.epoch)
            present = [records.exact.prove(digest, blinding), records.normal.prove(normal, blinding)]
            present += [ngrams.prove(number, ngram_blinding) for number in numbers]
            assert all(isinstance(proof, Inclusion) for proof in present)
            absent = sequence_digest(place, bytes(32))
            proofs += [*present, records.exact.prove_place(place, digest, blinding)]
            proofs += [keys.prove(absent, blinding) for keys in (records.exact, records.normal)]
            proofs.append(ngrams.prove(place, ngram_blinding))
    return [*map(encode_proof, proofs)]
