"""Read a model's tensor list, and the bytes of one tensor at a time."""

from __future__ import annotations

from collections.abc import Mapping
from functools import cached_property

from blake3 import blake3

from glasslog.predicates.model import EXPORT_FORMATS
from glasslog.weights.tensors import Tensor
from glasslog_artifacts.files.locations import Where, as_location
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_artifacts.weights.tensor_access import StoredTensor, find_tensors
from glasslog_host.errors import refuse
from glasslog_host.text_files import quote
from glasslog_lab.derivation.recipe import TensorSet


class Weights:
    """A stored model, adapter or checkpoint, with its measured digests."""

    def __init__(self, where: Where, measured: ModelMeasurement) -> None:
        self.location, self.measured = as_location(where), measured
        self.label = quote(self.location.text)

    @property
    def is_export(self) -> bool:
        """Whether the weights are in a format whose exporters rename and rewrite tensors."""
        return self.measured.format in EXPORT_FORMATS

    @cached_property
    def listed(self) -> TensorSet:
        """The tensor list."""
        return TensorSet(self.measured.tensors)

    @cached_property
    def _held(self) -> Mapping[str, StoredTensor]:
        """The location of each tensor, omitting files that were not hashed."""
        names = {file.name for file in self.measured.files}
        return find_tensors(
            self.location,
            main=self.measured.main,
            follow=True,
            skip=lambda name: name not in names,
            reading=self.measured.reading,
        )

    def read(self, tensor: Tensor) -> bytearray:
        """Return the bytes of a tensor, checked against its digest.

        Raises:
            OperatingError: FILE-nn, LOCATION-nn: they cannot be read, or are not the ones that were measured.
        """
        data, stored = bytearray(), self._held.get(tensor.name)
        for piece in () if stored is None else stored.read_bytes():
            data += piece
        if blake3(data).digest() != tensor.content:
            fact = f"{quote(tensor.name)} of {self.label} is not the tensor that was hashed earlier"
            refuse(
                "FILE-05",
                fact,
                "try again when nothing writes to the model; if you selected weights with --weights, save them "
                "as their own file",
            )
        return data
