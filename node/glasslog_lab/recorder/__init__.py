"""Record every update of a training run in a verifiable hash chain (specs/protocol/custody.md).

Use ``Recorder`` in a custom loop, or the modules ``torch``, ``jax``, ``huggingface`` and ``lightning``.
"""

from glasslog.custody import Level
from glasslog_lab.recorder._pytorch.loaders import digest_batch
from glasslog_lab.recorder._recording import Recorder
from glasslog_lab.recorder.data_order import Consumed, MicroBatch, read_order
from glasslog_lab.recorder.digests import Memory

__all__ = ["Consumed", "Level", "Memory", "MicroBatch", "Recorder", "digest_batch", "read_order"]
