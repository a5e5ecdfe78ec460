"""Sign bits that are taken during hashing, and the screening of many fingerprints."""

from contextlib import closing

import numpy as np
import pytest

from glasslog_artifacts.weights.readers.tensor_layout import Span
from glasslog_lab.detection.fingerprint.extraction import PUBLIC, compute_fingerprint
from glasslog_lab.detection.fingerprint.matrix_sampling import Matrix
from glasslog_lab.detection.fingerprint.sign_sampler import SignSampler
from glasslog_lab.detection.fingerprint.simhash import EPOCH
from glasslog_lab.detection.fingerprint.watched_fingerprint import WatchedFingerprint
from support.fingerprint_models import draw, make_model, save, tune


@pytest.mark.parametrize(
    ("ends", "is_found"), [([None], True), ([-1], False), ([1, None], False), ([None, None], False)]
)
def test_signs_count_only_if_the_bytes_came_exactly_once(ends, is_found):
    data = memoryview(draw(1).tobytes())
    matrix = Matrix("weight", "F32", 256, 128, Span("file", 0, len(data)))
    with closing(SignSampler(PUBLIC, EPOCH)) as sampler:
        sampler.watch([matrix])
        for end in ends:
            sampler.watchers[matrix.source](data[:end])
    assert (sampler.find(matrix) is not None) == is_found


def test_screening_keeps_every_link_and_drops_unrelated_models(tmp_path):
    def take(weights):
        return compute_fingerprint(save(tmp_path / "model.safetensors", weights)).matrices

    base = make_model(1)
    transposed = {name: each.T for name, each in base.items()}
    padded = {name: np.vstack([each, draw(9, 16)]) for name, each in base.items()}
    related = [take(each) for each in (transposed, padded, *(tune(base, 2, change) for change in (0.1, 1, 1.5, 2, 3)))]
    watched, unrelated = WatchedFingerprint(take(base)), [take(make_model(2))] * 1_100
    linked = {len(unrelated) + at for at, each in enumerate(related) if watched.compare(each).is_linked}
    screened = set(watched.screen([*unrelated, *related]))
    assert {1_100, 1_101, 1_102} <= linked <= screened
    assert min(screened) == len(unrelated)
