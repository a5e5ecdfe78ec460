"""Check that a copy of a model's weights is their moving average, one update at a time (C19).

Between two optimizer steps the weights ``w`` stand still, so any exponential or equally weighted average changes from
``a`` to ``a + t * (w - a)``, with one ``t`` between 0 and 1 for all parameters. The check needs no decay schedule: each
element allows an interval of ``t``, and all intervals must overlap. It is queued on the copy's device, and only reading
its result waits for that device.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from importlib import import_module
from typing import Any, NamedTuple

from glasslog_lab.recorder._pytorch.devices import OwnTensors, Snapshot

_PART_ELEMENTS = 1 << 22  # checked at a time, which limits the temporary tensors
_WIDE_ROUNDINGS = 16  # in float32 and float64, so that a script may update its average several times per step
_DEVICE_SHARE = 4  # the two copies may take a quarter of a device's free memory


class Update(NamedTuple):
    """The result of a check, as boolean tensors.

    Attributes:
        parameters_fit: The parameters are an average of their earlier values and the weights.
        buffers_fit: So is each buffer, with its own ``t``: scripts average buffers, copy them or leave them alone.
        is_blend: The parameters changed, and did not just become the weights.
    """

    parameters_fit: Any
    buffers_fit: Any
    is_blend: Any


class MovingAverage:
    """The recorder's own copies of an average before the last step and of the weights after it.

    Attributes:
        buffers: The names of the tensors that are not parameters.
        weights: The weights after the last step, which the script may overwrite with the average before it saves.
        history: The combined result of all checks so far.
    """

    def __init__(
        self, average: Mapping[str, Any], weights: Mapping[str, Any], buffers: Collection[str], *, buffers_fit: bool
    ) -> None:
        torch: Any = import_module("torch")
        self.buffers = buffers
        self._before = OwnTensors((name, value.clone()) for name, value in average.items())
        self.weights = OwnTensors(
            (name, weights[name].detach().to(value.device, copy=True)) for name, value in average.items()
        )
        self._device = next(iter(average.values())).device
        flags = (True, buffers_fit, False)
        self.history = Update(*(torch.full((), flag, device=self._device) for flag in flags))

    def keep_weights(self, weights: Mapping[str, Any]) -> None:
        """Copy the weights after a step."""
        for name, kept in self.weights.items():
            kept.copy_(weights[name].detach())

    def advance(self, average: Mapping[str, Any], current: Mapping[str, Any]) -> None:
        """Check the average before a step, and keep it for the next check. ``current`` is the model's state."""
        self.history = self.check(average, current)
        for name, kept in self._before.items():
            kept.copy_(average[name])

    def check(self, average: Mapping[str, Any], current: Mapping[str, Any]) -> Update:
        """Return the history as it would be if the average had these values now."""
        torch: Any = import_module("torch")
        parameters_fit, buffers_fit, is_blend = self.history
        bounds, changes = list[Any](), list[Any]()
        for name, before in self._before.items():
            after = average[name].detach().to(before.device)
            if name in self.buffers:  # a forward pass since the step may have changed the model's buffer
                targets = self.weights[name], current[name].detach().to(before.device)
                fits = [_is_possible(_bound(*map(_as_finite, (before, after, target)))) for target in targets]
                buffers_fit = buffers_fit & (fits[0] | fits[1]).to(self._device)
            else:
                bounds.append(_bound(before, after, self.weights[name]).to(self._device))
                changes.append((after != before).any().to(self._device))
        common = _intersect(bounds)
        blends = torch.stack(changes).any() & (common[1] < 1)
        return Update(parameters_fit & _is_possible(common), buffers_fit, is_blend | blends)


def is_within_rounding(average: Any, weights: Any) -> bool:
    """Return whether a tensor is the weights, apart from the rounding of averaging them with themselves."""
    torch: Any = import_module("torch")
    if torch.equal(average, weights):
        return True
    if not average.is_floating_point():
        return False
    info = torch.finfo(average.dtype)
    parts = zip(*(value.reshape(-1).split(_PART_ELEMENTS) for value in (average, weights)), strict=True)
    return all(torch.allclose(*pair, rtol=2 * info.eps, atol=info.tiny) for pair in parts)


def has_room(average: Mapping[str, Any], weights: Mapping[str, Any]) -> bool:
    """Return whether the two copies of a ``MovingAverage`` leave enough memory free on each device."""
    sizes = Counter[Any]()
    for name, value in average.items():
        sizes[value.device] += value.nbytes + weights[name].nbytes
    for device, size in sizes.items():
        if device.type == "cuda":
            fits = _DEVICE_SHARE * size <= import_module("torch").cuda.mem_get_info(device)[0]
        else:  # other devices share the host's memory, or do not report theirs
            fits = device.type in ("cpu", "mps") and Snapshot.fits(size)
        if not fits:
            return False
    return True


def _bound(before: Any, after: Any, weights: Any) -> Any:
    """Return the least and the greatest ``t`` with which all elements are within rounding of their update."""
    torch: Any = import_module("torch")
    if not before.numel():
        return torch.arange(2.0, device=before.device)
    if before.is_floating_point():
        coarsest = max((torch.finfo(value.dtype) for value in (before, weights)), key=lambda info: info.eps)
        relative = coarsest.eps * (_WIDE_ROUNDINGS if coarsest.bits >= 32 else 1)
        absolute = max(coarsest.tiny * coarsest.eps, torch.finfo(torch.float32).tiny)  # for subnormal numbers
    else:  # an averaged counter is truncated
        relative, absolute = _WIDE_ROUNDINGS * torch.finfo(torch.float32).eps, 1.5
    dtype = torch.float64 if before.dtype == torch.float64 else torch.float32
    bounds = list[Any]()
    for parts in zip(*(value.reshape(-1).split(_PART_ELEMENTS) for value in (before, after, weights)), strict=True):
        old, new, target = (part.to(dtype) for part in parts)
        tolerance = old.abs().add_(target.abs()).mul_(relative).add_(absolute)
        towards = target - old
        moved = torch.where(towards < 0, old - new, new - old)
        distance = towards.abs_()  # if it is 0, the quotients are infinite, and allow every t or none
        low, high = (moved - tolerance).div_(distance).max(), moved.add_(tolerance).div_(distance).min()
        bounds.append(torch.stack([low, high]).float())
    return _intersect(bounds)


def _intersect(bounds: list[Any]) -> Any:
    torch: Any = import_module("torch")
    lows, highs = torch.stack(bounds).unbind(1)
    return torch.stack([lows.max(), highs.min()])


def _is_possible(bounds: Any) -> Any:
    """Return whether the interval has a ``t`` between 0 and 1; false if a value was not a number."""
    return bounds[0].clamp(min=0) <= bounds[1].clamp(max=1)


def _as_finite(buffer: Any) -> Any:
    """Replace the infinities of a mask, whose differences would not be numbers."""
    return buffer.nan_to_num() if buffer.is_floating_point() else buffer
