"""Compute the content roots of a model's other variants, such as its further GGUF quantizations (verdict.md, VD7).

An attestation's own content root is that of its main weights. Without these, a withdrawn variant could return in
other files, for example with new metadata or split into shards.
"""

from __future__ import annotations

from collections import defaultdict
from contextlib import suppress

from glasslog.claims.index.weights_identity import cite_variant, is_whole_model, name_variant
from glasslog.predicates.field_types import Resource
from glasslog.weights.tensors import Tensor, content_root
from glasslog_artifacts.weights.model_digests import ModelMeasurement
from glasslog_artifacts.weights.readers.tensor_layout import Owner
from glasslog_artifacts.weights.reading_versions import VERSIONS


def cite_variants(measured: ModelMeasurement) -> tuple[Resource, ...]:
    """Return an ``evidence`` entry for each whole model among the files whose tensors are not the main ones."""
    first_files, tensors = dict[str, str](), defaultdict[str, list[Tensor]](list)
    for file in map(VERSIONS[measured.reading].drop_non_weights, measured.as_hashed):
        if is_whole_model(variant := name_variant(file.name)):
            first_files.setdefault(variant, file.name)
            tensors[variant] += (each.tensor for each in file.tensors if each.owner is Owner.MODEL)
    cited = list[Resource]()
    for variant, name in first_files.items():
        with suppress(ValueError):  # two shards have a tensor of one name, so no loader reads them as one model
            if tensors[variant] and (root := content_root(tensors[variant])) != measured.content_root:
                cited.append(cite_variant(name, root))
    return tuple(cited)
