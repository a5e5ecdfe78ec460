"""Generate from a local or served model with and without the watermark, to evaluate quality (watermark.md, B9)."""

from __future__ import annotations

import math
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from importlib import import_module

from glasslog_lab.detection.watermark.api_client import ApiEndpoint, find_model, find_route, open_client
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.language_models import LanguageModel, Torch, load_tokenizer
from glasslog_lab.detection.watermark.logits_update import Array, Watermarker
from glasslog_lab.detection.watermark.model_outputs import read_output
from glasslog_lab.detection.watermark.quality_evaluation import EntropyTotals
from glasslog_lab.detection.watermark.token_eligibility import Vocabulary
from glasslog_lab.watermark.huggingface import WatermarkProcessor

_AT_ONCE = 64


def apply_chat_template(tokenizer: Torch, prompt: str) -> str:
    """Apply the tokenizer's chat template to a prompt, if it has one."""
    if not tokenizer.chat_template:
        return prompt
    turns = [{"role": "user", "content": prompt}]
    return str(tokenizer.apply_chat_template(turns, tokenize=False, add_generation_prompt=True))


class LoadedModel:
    """A Hugging Face model loaded in this process, from a folder or by name."""

    def __init__(self, name: str, key: ServingKey, *, temperature: float, length: int) -> None:
        self.name, self.places = name.rstrip("/").rpartition("/")[2], EntropyTotals()
        opened = LanguageModel.open(name)
        self._model, self._tokenizer, self._device = opened.model, opened.tokenizer, opened.device
        self._torch: Torch = import_module("torch")
        self._tokenizer.padding_side = "left"
        if self._tokenizer.pad_token is None:
            self._tokenizer.pad_token = self._tokenizer.eos_token
        self._options = {"do_sample": True, "temperature": temperature, "max_new_tokens": length}
        self._processor = _EntropyRecorder(Watermarker(key, Vocabulary.read(self._tokenizer)), self.places, self._torch)

    def answer(self, prompts: Sequence[str], seed: int, *, watermark: bool) -> list[str]:
        """Generate one output per prompt, using the chat template if there is one."""
        written = [apply_chat_template(self._tokenizer, prompt) for prompt in prompts]
        answers = list[str]()
        for start in range(0, len(written), _AT_ONCE):
            batch = written[start : start + _AT_ONCE]
            inputs = self._tokenizer(batch, padding=True, return_tensors="pt", add_special_tokens=not self._is_chat)
            inputs = inputs.to(self._device)
            self._torch.manual_seed(seed)
            found = self._processor.generate(
                self._model,
                watermark=watermark,
                input_ids=inputs.input_ids,
                attention_mask=inputs.attention_mask,
                pad_token_id=self._tokenizer.pad_token_id,
                **self._options,
            )
            answers += self._tokenizer.batch_decode(found[:, inputs.input_ids.shape[1] :], skip_special_tokens=True)
        return answers

    @property
    def _is_chat(self) -> bool:
        return bool(self._tokenizer.chat_template)

    def cut(self, text: str) -> Sequence[int]:
        """Tokenize a text."""
        return list(self._tokenizer.encode(text, add_special_tokens=False))


class _EntropyRecorder(WatermarkProcessor):
    """A watermark processor that also records the entropy before and after its update."""

    def __init__(self, watermarker: Watermarker, places: EntropyTotals, torch: Torch) -> None:
        super().__init__(watermarker)
        self._places, self._torch = places, torch
        self._ended: Array = None

    def construct_processor(self, vocab_size: int, device: object = None) -> WatermarkProcessor:  # noqa: ARG002 - as it is called
        return _EntropyRecorder(self.watermarker, self._places, self._torch)

    def __call__(self, input_ids: Array, scores: Array) -> Array:
        favoured, last = super().__call__(input_ids, scores), input_ids[:, -1]
        if self._ended is None:
            self._ended = self._torch.zeros_like(last, dtype=bool)
        else:
            self._ended |= self._torch.tensor(
                [token in self.watermarker.vocabulary.special for token in last.tolist()]
            ).to(last.device)
        active, statistics = ~self._ended, self._places
        before, after = (self._measure_entropy(logits[active]) for logits in (scores, favoured))
        statistics.count += int(active.sum())
        statistics.unchanged += int((scores == favoured).all(-1)[active].sum())
        statistics.before += before
        statistics.after += after
        return favoured

    def _measure_entropy(self, scores: Array) -> float:
        return float(self._torch.special.entr(scores.softmax(-1)).sum()) / math.log(2)


class ServedModel:
    """A model behind an OpenAI-compatible server, such as vLLM, that has the key and lets requests switch it off."""

    def __init__(
        self, address: str, name: str | None, tokenizer: str, *, token: str | None, temperature: float, length: int
    ) -> None:
        self.places = EntropyTotals()
        self._tokenizer = load_tokenizer(tokenizer)
        self._client = open_client(address)
        self.name = name or find_model(self._client, address, token)
        self._interface = ApiEndpoint(find_route(address, "chat/completions"), self.name, token)
        self._options = {"temperature": temperature, "max_tokens": length, "n": 1}

    def answer(self, prompts: Sequence[str], seed: int, *, watermark: bool) -> list[str]:
        """Generate one output per prompt, in separate requests because n above 1 disables the watermark."""
        options = {"seed": seed, "vllm_xargs": {"coins": "true" if watermark else "false"}, **self._options}

        def ask(prompt: str) -> str:
            return read_output(prompt, self._interface.ask(self._client, prompt, options, attempts=3)).text

        with ThreadPoolExecutor(_AT_ONCE) as pool:
            return list(pool.map(ask, prompts))

    def cut(self, text: str) -> Sequence[int]:
        """Tokenize a text."""
        return list(self._tokenizer.encode(text, add_special_tokens=False))
