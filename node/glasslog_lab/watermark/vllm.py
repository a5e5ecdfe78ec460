"""Watermark a vLLM server's outputs: ``--logits-processors glasslog_lab.watermark.vllm:WatermarkProcessor``.

``GLASSLOG_COINS_KEY`` names the key file, or several separated by ``os.pathsep``: the first is the default, and the
others are for account groups. Every sampled request is watermarked with the default key.

Behind a gateway, set ``GLASSLOG_COINS_TRUST_REQUESTS=1``. The field ``coins`` in a request's extra arguments then
selects a group by name, or disables the watermark if it is false.

The processor implements the interfaces of both vLLM model runners. The first runner calls it after applying the
temperature, and the second before. Both apply top-k and top-p afterwards.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from itertools import islice
from pathlib import Path
from typing import Any

from glasslog_host.errors import refuse
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.logits_update import Array, Watermarker
from glasslog_lab.detection.watermark.token_eligibility import SequenceState, Vocabulary

VARIABLE = "GLASSLOG_COINS_KEY"
TRUST_VARIABLE = "GLASSLOG_COINS_TRUST_REQUESTS"
OPTION = "coins"
GREEDY = 1e-5  # vLLM decodes greedily below this temperature
_SWITCH = {"true": True, "1": True, "1.0": True, "false": False, "0": False, "0.0": False}
type Foreign = Any  # vLLM's own types; vLLM is optional


def _list_interfaces() -> Iterator[type]:
    for module in ("vllm.v1.sample.logits_processor", "vllm.v1.worker.gpu.sample.logits_processor"):
        with suppress(ImportError, AttributeError):  # older releases have only the first, newer ones the second
            yield import_module(module).LogitsProcessor


@dataclass(slots=True)
class _Request:
    """The state of a watermarked request. vLLM's first model runner appends output tokens to ``answer``."""

    watermarker: Watermarker
    text: SequenceState
    temperature: float
    answer: Sequence[int] = ()
    prompt: Sequence[int] = ()

    def advance(self) -> bool:
        """Consume new output tokens. Return False if the last token is still vLLM's negative placeholder."""
        if self.text.length > len(self.prompt) + len(self.answer):  # vLLM discarded tokens
            self.text = SequenceState(self.watermarker.vocabulary)
        self.text.extend(self.prompt[self.text.length :])
        new = self.answer[self.text.length - len(self.prompt) :]
        known = next((at for at, token in enumerate(new) if token < 0), len(new))
        self.text.extend(new[:known])
        return known == len(new)


class WatermarkProcessor(*_list_interfaces()):  # type: ignore[misc]  # not installed where types are checked
    """A vLLM logits processor that applies the watermark. vLLM instantiates it and calls all of its methods.

    Args:
        vllm_config: vLLM's configuration, which names the model's tokenizer.
        place: The device under the first interface, or the request state under the second.
        is_pin_memory: Unused; passed by the first interface.

    Raises:
        OperatingError: FILE-01 if a key file is missing or none is named; SEAL-20 if other users can read one; COINS-10
            if one is invalid; COINS-13 if a key is not for text.
    """

    def __init__(self, vllm_config: Foreign, place: Foreign, is_pin_memory: bool = False) -> None:  # noqa: ARG002 - as vLLM calls it
        transformers: Any = import_module("transformers")
        model = vllm_config.model_config
        tokenizer = transformers.AutoTokenizer.from_pretrained(
            model.tokenizer, revision=model.tokenizer_revision, trust_remote_code=model.trust_remote_code
        )
        self._vocabulary = Vocabulary.read(tokenizer)
        self._keys = [Watermarker(key, self._vocabulary) for key in _read_keys(os.environ.get(VARIABLE, ""))]
        self._state = place  # under the second interface, holds each request's tokens
        self._requests = dict[int, _Request]()
        self._trusts_requests = _trusts_requests()
        if len(self._keys) > 1 and not self._trusts_requests:
            step = f"name one key; or, behind a gateway that sets `{OPTION}` on every request, set {TRUST_VARIABLE}=1"
            refuse("COINS-37", f"{VARIABLE} names several keys, but no request may choose among them", step)

    @classmethod
    def validate_params(cls, sampling_params: Foreign) -> None:
        """Validate a trusted request's watermark choice, and disable the watermark if it asks for several outputs.

        vLLM splits such a request before the processor sees it, so it must be marked here.

        Args:
            sampling_params: The request's ``SamplingParams``; ``extra_args`` may be modified.

        Raises:
            ValueError: if the request names an unknown group. The message reaches the client, so it lists no groups.
        """
        if not _trusts_requests():
            return
        choice = _read_extra(sampling_params)
        groups = [key.group for key in _read_keys(os.environ.get(VARIABLE, "")) if key.group]
        if not isinstance(choice, bool) and choice not in groups:
            raise ValueError("invalid value in vllm_xargs")
        if sampling_params.n > 1:
            sampling_params.extra_args = {**(sampling_params.extra_args or {}), OPTION: False}

    def _choose(self, params: Foreign) -> Watermarker | None:
        """Return the watermark of a request, if it gets one."""
        if params.temperature < GREEDY:
            return None
        if not self._trusts_requests:  # otherwise `n=2` or the format `.*` would switch the watermark off
            return self._keys[0]
        choice, formats = _read_extra(params), ("structured_outputs", "guided_decoding")
        if choice is False or params.n > 1 or any(getattr(params, name, None) is not None for name in formats):
            return None
        return next((watermarker for watermarker in self._keys if watermarker.group == choice), self._keys[0])

    def _favour(self, logits: Array, rows: Mapping[int, _Request], *, is_scaled: bool) -> Array:
        temperatures = () if is_scaled else [rows[at].temperature if at in rows else 1.0 for at in range(len(logits))]
        for watermarker in self._keys:
            texts = [
                request.text if (request := rows.get(at)) and request.watermarker is watermarker else None
                for at in range(len(logits))
            ]
            logits = watermarker.favour(logits, texts, temperatures)
        return logits

    # --- the first interface: vllm.v1.sample.logits_processor ------------------------------------

    def is_argmax_invariant(self) -> bool:
        """Return True, so that vLLM calls the processor after the temperature and only for sampled requests."""
        return True

    def needs_output_token_ids(self) -> bool:
        """Return True, because the processor needs the generated token IDs and not only their count."""
        return True

    def update_state(self, batch_update: Foreign) -> None:
        """Track the requests that were added to, removed from or moved within the batch.

        Args:
            batch_update: vLLM's ``BatchUpdate``, or None if the batch is unchanged.
        """
        if batch_update is None:
            return
        requests = self._requests
        for at in batch_update.removed:
            requests.pop(at, None)
        for at, params, prompt, answer in batch_update.added:
            requests.pop(at, None)
            if watermarker := self._choose(params):
                requests[at] = _Request(
                    watermarker, SequenceState(self._vocabulary), params.temperature, answer, prompt or ()
                )
        for source, target, direction in batch_update.moved:
            moved, other = requests.pop(source, None), requests.pop(target, None)
            if moved:
                requests[target] = moved
            if other and direction.name == "SWAP":
                requests[source] = other

    # --- the second interface: vllm.v1.worker.gpu.sample.logits_processor ------------------------

    def add_request(self, req_idx: int, sampling_params: Foreign) -> bool:
        """Register a request.

        Args:
            req_idx: The request's slot in the batch.
            sampling_params: The request's ``SamplingParams``.

        Returns:
            Whether the request will be watermarked.
        """
        self._requests.pop(req_idx, None)
        if watermarker := self._choose(sampling_params):
            self._requests[req_idx] = _Request(
                watermarker, SequenceState(self._vocabulary), sampling_params.temperature
            )
        return watermarker is not None

    # --- both -------------------------------------------------------------------------------------

    def apply(self, logits: Array, ctx: Foreign = None) -> Array:
        """Apply the watermark to one decoding step.

        Args:
            logits: The next-token logits, one row per position.
            ctx: The step's context under the second interface; None under the first.

        Returns:
            The watermarked logits, with the shape and type of ``logits``.
        """
        if ctx is None:
            return self._favour(
                logits, {at: request for at, request in self._requests.items() if request.advance()}, is_scaled=True
            )
        return self._favour(logits, dict(self._find_rows(ctx)), is_scaled=False)

    def _find_rows(self, ctx: Foreign) -> Iterator[tuple[int, _Request]]:
        """Yield the rows to watermark, each with the text before it.

        A request keeps only its committed tokens. Draft tokens extend a copy, so rejecting them needs no undoing.
        """
        columns = (ctx.expanded_idx_mapping, ctx.expanded_local_pos, ctx.input_ids, ctx.pos)
        rows = [*zip(*(column.tolist() for column in columns), strict=True)]
        self._read_committed({slot: place for slot, draft, _, place in rows if not draft and slot in self._requests})
        latest = dict(self._requests)
        for row, (slot, draft, token, place) in enumerate(rows):
            request = latest.get(slot)
            if request is None or token < 0 or request.text.length != place:  # a negative token pads a short draft
                continue
            if draft:
                request = latest[slot] = _Request(request.watermarker, copy(request.text), request.temperature)
            request.text.extend([token])
            yield row, request

    def _read_committed(self, lengths: Mapping[int, int]) -> None:
        """Extend each batch slot's token history to its given length, in one transfer from the device."""
        missing = list[tuple[SequenceState, Array]]()
        for slot, length in lengths.items():
            request = self._requests[slot]
            if request.text.length > length:  # vLLM went back
                request.text = SequenceState(self._vocabulary)
            if request.text.length < length:
                missing.append((request.text, self._state.all_token_ids.gpu[slot, request.text.length : length]))
        if missing:
            tokens = iter(import_module("torch").cat([part for _, part in missing]).tolist())
            for text, part in missing:
                text.extend(islice(tokens, len(part)))


def _trusts_requests() -> bool:
    return _SWITCH.get(os.environ.get(TRUST_VARIABLE, "").lower(), False)


def _read_extra(params: Foreign) -> Any:  # noqa: ANN401 - whatever a client sent
    """Return a request's watermark choice: a boolean or a group name. vLLM's server turns booleans into numbers."""
    extra: Mapping[str, Any] = params.extra_args or {}
    choice = extra.get(OPTION, True)
    return _SWITCH.get(str(choice).lower(), choice)


@cache
def _read_keys(paths: str) -> tuple[ServingKey, ...]:
    keys = tuple(ServingKey.read(Path(path)) for path in paths.split(os.pathsep) if path)
    if not keys:
        refuse("FILE-01", f"{VARIABLE} names no key file", f"set it: {VARIABLE}=lab-1.key vllm serve ...")
    return keys
