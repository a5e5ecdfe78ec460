"""vLLM: ``--logits-processors glasslog_lab.coins.vllm:CoinsProcessor`` serves under keys that the environment names.

``GLASSLOG_COINS_KEY`` is the key's file, or several with what separates paths between them: the first is for all, and
the others are for their groups. Every sampled request is watermarked with the first, whatever it says. Only with
``GLASSLOG_COINS_TRUST_REQUESTS=1``, for a server behind a gateway, does ``coins`` in a request's extra arguments count:
false for no watermark, or a group's name.

vLLM has two interfaces for processors, by which of its model runners runs. This class has both. In the first it comes
after the temperature, in the second before; in both vLLM cuts by top-k and top-p after it.
"""

from __future__ import annotations

import os
import warnings
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from copy import copy
from dataclasses import dataclass
from functools import cache
from importlib import import_module
from itertools import islice
from pathlib import Path
from typing import Any, TypeAlias

from glasslog_host.errors import refuse
from glasslog_lab.coins.key import ServingKey
from glasslog_lab.coins.places import Text, Vocabulary
from glasslog_lab.coins.serving import Array, Coins

VARIABLE = "GLASSLOG_COINS_KEY"
TRUST_VARIABLE = "GLASSLOG_COINS_TRUST_REQUESTS"
OPTION = "coins"
GREEDY = 1e-5  # vLLM takes a lower temperature for none
_SWITCH = {"true": True, "1": True, "1.0": True, "false": False, "0": False, "0.0": False}
Foreign: TypeAlias = Any  # vLLM's own types: it need not be there


def _list_interfaces() -> Iterator[type]:
    for module in ("vllm.v1.sample.logits_processor", "vllm.v1.worker.gpu.sample.logits_processor"):
        with suppress(ImportError, AttributeError):  # older releases have the first alone, newer ones the second
            yield import_module(module).LogitsProcessor


@dataclass(slots=True)
class _Request:
    """A request that is served under coins. ``answer`` grows while vLLM writes it; the second interface has none."""

    coins: Coins
    text: Text
    temperature: float
    answer: Sequence[int] = ()
    prompt: Sequence[int] = ()

    def read_on(self) -> bool:
        """Read what was answered since; whether the last token is known, for which vLLM may have a negative number."""
        if self.text.length > len(self.prompt) + len(self.answer):  # vLLM discarded tokens
            self.text = Text(self.coins.vocabulary)
        self.text.extend(self.prompt[self.text.length :])
        new = self.answer[self.text.length - len(self.prompt) :]
        known = next((at for at, token in enumerate(new) if token < 0), len(new))
        self.text.extend(new[:known])
        return known == len(new)


class CoinsProcessor(*_list_interfaces()):  # type: ignore[misc]  # pyright: ignore[reportUntypedBaseClass]  # not installed where types are checked
    """A logits processor as vLLM loads it by name."""

    def __init__(self, vllm_config: Foreign, place: Foreign, is_pin_memory: bool = False) -> None:  # noqa: ARG002 - as vLLM calls it
        transformers: Any = import_module("transformers")
        model = vllm_config.model_config
        tokenizer = transformers.AutoTokenizer.from_pretrained(
            model.tokenizer, revision=model.tokenizer_revision, trust_remote_code=model.trust_remote_code
        )
        self._vocabulary = Vocabulary.read(tokenizer)
        self._keys = [Coins(key, self._vocabulary) for key in _read_keys(os.environ.get(VARIABLE, ""))]
        self._state = place  # of the second interface: all tokens of each request
        self._requests = dict[int, _Request]()
        self._trusts_requests = _trusts_requests()
        if len(self._keys) > 1 and not self._trusts_requests:
            advice = f"behind a gateway that sets `{OPTION}` on every request, set {TRUST_VARIABLE}=1"
            warnings.warn(f"glasslog: only the first key of {VARIABLE} is used. For groups, {advice}", stacklevel=2)

    @classmethod
    def validate_params(cls, sampling_params: Foreign) -> None:
        """Reject an unknown choice of a trusted request. The message reaches the client, so it names no group.

        A request for several outputs is split before a processor sees it, so it is marked here.
        """
        if not _trusts_requests():
            return
        said = _read_extra(sampling_params)
        groups = [key.group for key in _read_keys(os.environ.get(VARIABLE, "")) if key.group]
        if not isinstance(said, bool) and said not in groups:
            raise ValueError("invalid value in vllm_xargs")
        if sampling_params.n > 1:
            sampling_params.extra_args = {**(sampling_params.extra_args or {}), OPTION: False}

    def _choose(self, params: Foreign) -> Coins | None:
        """Return the watermark of a request, if it gets one."""
        if params.temperature < GREEDY:
            return None
        if not self._trusts_requests:  # otherwise `n=2` or the format `.*` would switch the watermark off
            return self._keys[0]
        said, formats = _read_extra(params), ("structured_outputs", "guided_decoding")
        if said is False or params.n > 1 or any(getattr(params, name, None) is not None for name in formats):
            return None
        return next((coins for coins in self._keys if coins.group == said), self._keys[0])

    def _favour(self, logits: Array, rows: Mapping[int, _Request], *, is_heated: bool) -> Array:
        heat = () if is_heated else [rows[at].temperature if at in rows else 1.0 for at in range(len(logits))]
        for coins in self._keys:
            texts = [one.text if (one := rows.get(at)) and one.coins is coins else None for at in range(len(logits))]
            logits = coins.favour(logits, texts, heat)
        return logits

    # --- the first interface: vllm.v1.sample.logits_processor ------------------------------------

    def is_argmax_invariant(self) -> bool:
        """Say that what is not sampled stays as it is. vLLM then calls after the temperature, and only to sample."""
        return True

    def needs_output_token_ids(self) -> bool:
        """Ask for the tokens that were answered, and not only how many there are."""
        return True

    def update_state(self, batch_update: Foreign) -> None:
        """Follow the requests: which came, went and changed places."""
        if batch_update is None:
            return
        requests = self._requests
        for at in batch_update.removed:
            requests.pop(at, None)
        for at, params, prompt, answer in batch_update.added:
            requests.pop(at, None)
            if coins := self._choose(params):
                requests[at] = _Request(coins, Text(self._vocabulary), params.temperature, answer, prompt or ())
        for source, target, direction in batch_update.moved:
            moved, other = requests.pop(source, None), requests.pop(target, None)
            if moved:
                requests[target] = moved
            if other and direction.name == "SWAP":
                requests[source] = other

    # --- the second interface: vllm.v1.worker.gpu.sample.logits_processor ------------------------

    def add_request(self, req_idx: int, sampling_params: Foreign) -> bool:
        """Take note of a request; whether coins fall on it."""
        self._requests.pop(req_idx, None)
        if coins := self._choose(sampling_params):
            self._requests[req_idx] = _Request(coins, Text(self._vocabulary), sampling_params.temperature)
        return coins is not None

    # --- both -------------------------------------------------------------------------------------

    def apply(self, logits: Array, ctx: Foreign = None) -> Array:
        """Return the scores of a step's next tokens under the coins."""
        if ctx is None:
            return self._favour(
                logits, {at: one for at, one in self._requests.items() if one.read_on()}, is_heated=True
            )
        return self._favour(logits, dict(self._find_rows(ctx)), is_heated=False)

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
                request = latest[slot] = _Request(request.coins, copy(request.text), request.temperature)
            request.text.extend([token])
            yield row, request

    def _read_committed(self, lengths: Mapping[int, int]) -> None:
        """Bring each slot's text to its length, with one transfer of the missing tokens from the device."""
        missing = list[tuple[Text, Array]]()
        for slot, length in lengths.items():
            request = self._requests[slot]
            if request.text.length > length:  # vLLM went back
                request.text = Text(self._vocabulary)
            if request.text.length < length:
                missing.append((request.text, self._state.all_token_ids.gpu[slot, request.text.length : length]))
        if missing:
            tokens = iter(import_module("torch").cat([part for _, part in missing]).tolist())
            for text, part in missing:
                text.extend(islice(tokens, len(part)))


def _trusts_requests() -> bool:
    return _SWITCH.get(os.environ.get(TRUST_VARIABLE, "").lower(), False)


def _read_extra(params: Foreign) -> Any:  # noqa: ANN401 - whatever a client sent
    """Return what a request says of coins. vLLM's server makes numbers of true and false."""
    extra: Mapping[str, Any] = params.extra_args or {}
    said = extra.get(OPTION, True)
    return _SWITCH.get(str(said).lower(), said)


@cache
def _read_keys(paths: str) -> tuple[ServingKey, ...]:
    keys = tuple(ServingKey.read(Path(one)) for one in paths.split(os.pathsep) if one)
    if not keys:
        refuse("FILE-01", f"{VARIABLE} names no key file", f"set it: {VARIABLE}=lab-1.key vllm serve ...")
    return keys
