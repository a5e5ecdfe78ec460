"""Pack SmolLM2 with each format's own code, and match it against the original's fingerprint (fingerprint.md, F1).

Run it as tests/support/quantizers.py says, with ``-m system.published.quantized``. It exits with 1 if a row fails.
The token table is left out of each copy, so that only packed matrices can match.
"""

import argparse
import json
import sys
import tempfile
from contextlib import nullcontext
from pathlib import Path

import gguf
import numpy as np
import torch
from huggingface_hub import hf_hub_download
from safetensors.torch import load_file, save_file

from glasslog_artifacts.weights.dequantize import PACKINGS
from glasslog_artifacts.weights.logical_tensors import find_logical_tensors
from glasslog_lab.detection.fingerprint.attestations import (
    LoggedFingerprints,
    make_fingerprint_attestation,
    read_logged,
)
from glasslog_lab.detection.fingerprint.extraction import compute_fingerprint
from glasslog_lab.detection.fingerprint.model_matching import match_weights
from support.quantizers import GGML, PACKERS, pack_ggml

ORIGINAL, UNRELATED = (
    "HuggingFaceTB/SmolLM2-135M",
    "sentence-transformers/all-MiniLM-L6-v2",
)  # both have a side of 1,536
ROWS = [*PACKERS, *(dtype for dtype in GGML if dtype in PACKINGS)]
DEVIATION_MAX = 0.004  # from the maker's values, as a share of their norm; one maker computes in bfloat16


def write_layers(folder, weights, row):
    tensors, values, config = {}, {}, {}
    for name, weight in weights.items():
        parts, config, read = PACKERS[row](weight.float())
        tensors |= {name.removesuffix("weight") + suffix: part.contiguous() for suffix, part in parts.items()}
        values[name] = read.detach().float().numpy()
    save_file(tensors, folder / "model.safetensors")
    (folder / "config.json").write_text(json.dumps(config))
    return values


def write_gguf(folder, weights, dtype):
    """Rows of 576 values are not whole blocks of most types. Such a matrix is transposed, or else left out."""
    writer, values, (kind, count, _) = gguf.GGUFWriter(folder / "model.gguf", "llama"), {}, GGML[dtype]
    for name, weight in weights.items():
        matrix = (weight.T if weight.shape[1] % count else weight).float().numpy()
        if matrix.shape[1] % count == 0:
            blocks, values[name] = pack_ggml(matrix, dtype)
            rows = np.frombuffer(blocks, np.uint8).reshape(len(matrix), -1)
            writer.add_tensor(name, rows, raw_dtype=gguf.GGMLQuantizationType(kind))
    writer.write_header_to_file()
    writer.write_kv_data_to_file()
    writer.write_tensors_to_file()
    writer.close()
    return values


def measure_deviation(folder, values):
    tensors = find_logical_tensors(folder).tensors
    return max(
        np.linalg.norm(np.concatenate(list(tensors[name].read_rows())) - wanted) / np.linalg.norm(wanted)
        for name, wanted in values.items()
    )


def show_row(*cells):
    sys.stdout.write(f"| {' | '.join(map(str, cells))} |\n")
    sys.stdout.flush()


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--row", action="append", choices=ROWS, help="Try only this format; repeatable.")
    parser.add_argument("--quick", action="store_true", help="Pack only the fingerprinted layers, and omit the rest.")
    options, passed = parser.parse_args(), []
    paths = [Path(hf_hub_download(name, "model.safetensors")) for name in (ORIGINAL, UNRELATED)]
    taken = [compute_fingerprint(path, follow=True) for path in paths]
    logged = [
        read_logged(make_fingerprint_attestation(one, "model"), at, f"lab-{at}.example") for at, one in enumerate(taken)
    ]
    names = {matrix.name for matrix in taken[0].matrices if "_proj." in matrix.name}
    weights = {name: one for name, one in load_file(paths[0]).items() if "_proj." in name}
    weights = {name: one for name, one in weights.items() if name in names or not options.quick}
    show_row("format", "deviation from the maker", "matrices that match", "lowest z", "of an unrelated model", "")
    show_row(*["---"] * 6)
    for row in options.row or ROWS:
        torch.manual_seed(1)
        with tempfile.TemporaryDirectory() as place:
            folder, fingerprints = Path(place), LoggedFingerprints(logged, [], 0)
            deviation = measure_deviation(folder, (write_gguf if row in GGML else write_layers)(folder, weights, row))
            own, other = match_weights(folder, fingerprints, show=lambda _: nullcontext(lambda _: None))[1]
        lowest = sorted(match.z for match in own.matches)[-len(names)]
        passed.append(deviation < DEVIATION_MAX and own.outcome == "linked" and own.hits >= 20 and not other.matching)
        cells = (row, f"{deviation:.0e}", f"{own.hits} of {len(names)}, {own.outcome}", f"{lowest:.0f}", other.matching)
        show_row(*cells, "ok" if passed[-1] else "FAILED")
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
