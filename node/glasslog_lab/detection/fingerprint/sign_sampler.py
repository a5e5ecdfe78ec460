"""Compute matrices' sign bits from the bytes that are being hashed, so that a fingerprint needs no read of its own."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from concurrent.futures import Future, ThreadPoolExecutor

from glasslog_artifacts.weights.dequantize import Array
from glasslog_artifacts.weights.readers.tensor_layout import TensorBytes
from glasslog_lab.detection.fingerprint.matrix_sampling import Matrix, Rows, Sample
from glasslog_lab.detection.fingerprint.simhash import count_signs, read_signs
from glasslog_lab.detection.fingerprint.unlearned_matrix_filter import name_formula

type Signs = tuple[Array, Array]  # of the sampled rows, and of the sampled columns


def compute_signs(sample: Sample, dimensions: int, epoch: str) -> Signs:
    """Return the sign bits of a complete sample."""
    rows, columns = (
        read_signs(side, epoch, count_signs(side.shape[1], dimensions)) for side in (sample.rows, sample.columns)
    )
    return rows, columns


class SignSampler:
    """Collects the sign bits of matrices while their files are hashed. Give its ``watchers`` to ``measure``.

    The arithmetic runs in a thread of its own, so that hashing does not wait for it. ``close`` ends that thread.
    """

    def __init__(self, dimensions: int, epoch: str) -> None:
        self.dimensions, self.epoch = dimensions, epoch
        self.watchers = dict[TensorBytes, _Watcher]()
        self._thread = ThreadPoolExecutor(1)
        self._likely = set[TensorBytes]()

    def watch(self, matrices: Iterable[Matrix], likely: Collection[Matrix] = ()) -> None:
        """Sample these matrices, except packed ones. For the ``likely`` ones, also prepare the test for formulas."""
        self._thread.submit(int).result()  # samples must not pile up from one file to the next
        self._likely.update(matrix.source for matrix in likely)
        for matrix in matrices:
            if matrix.packed is None and matrix.source not in self.watchers:
                self.watchers[matrix.source] = _Watcher(matrix, self)

    def find(self, matrix: Matrix) -> Signs | None:
        """Return a matrix's sign bits; None unless its bytes were received exactly once."""
        watcher = self.watchers.get(matrix.source)
        if watcher is None or watcher.signs is None:
            return None
        seen = watcher.matrix
        is_same = (seen.dtype, seen.rows, seen.columns) == (matrix.dtype, matrix.rows, matrix.columns)
        return watcher.signs.result() if is_same else None

    def close(self) -> None:
        """Wait for the sign bits of all complete samples."""
        self._thread.shutdown()

    def submit(self, matrix: Matrix, sample: Sample) -> Future[Signs]:
        """Start to compute the sign bits of a complete sample."""
        return self._thread.submit(self._compute, matrix, sample)

    def _compute(self, matrix: Matrix, sample: Sample) -> Signs:
        signs = compute_signs(sample, self.dimensions, self.epoch)
        if matrix.source in self._likely:  # the first test of each shape is slow, and fills a cache
            name_formula(matrix.rows, matrix.columns, signs, self.epoch)
        return signs


class _Watcher:
    """The receiver of one matrix's bytes. It has a sample only while they arrive."""

    def __init__(self, matrix: Matrix, sampler: SignSampler) -> None:
        self.matrix, self._sampler = matrix, sampler
        self.signs: Future[Signs] | None = None
        self._missing = matrix.source.length
        self._open: tuple[Sample, Rows] | None = None

    def __call__(self, data: memoryview, /) -> None:
        if not data:
            return
        self._missing -= data.nbytes
        if self._missing < 0:  # the file is being read again, and its digests will be those of the second read
            self.signs = self._open = None
            return
        if self._open is None:
            sample = Sample(self.matrix, self._sampler.epoch)
            self._open = sample, Rows(self.matrix, sample.take)
        sample, rows = self._open
        rows(data)
        if not self._missing:
            self.signs, self._open = self._sampler.submit(self.matrix, sample), None
