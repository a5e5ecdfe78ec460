"""Load Hugging Face causal language models, and use them to score and generate text."""

from __future__ import annotations

import atexit
import os
import re
from collections.abc import Generator, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from hashlib import sha256
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from typing import Any, NoReturn, Self
from weakref import WeakSet

import numpy as np
from numpy.typing import NDArray

from glasslog.detection.watermark.suspect_files import is_tokenizer_or_configuration
from glasslog_artifacts.files.digest_cache import Cache
from glasslog_artifacts.files.file_listing import Place, find_size
from glasslog_artifacts.files.locations import is_url, mask_credentials, resolve
from glasslog_artifacts.model_layout import STANDARD_WEIGHTS, is_configuration
from glasslog_artifacts.progress import show_transfer
from glasslog_artifacts.weights.model_digests import measure
from glasslog_artifacts.weights.model_files import Progress, list_files, open_file
from glasslog_host.errors import refuse
from glasslog_host.files.file_io import read_small, write_atomically
from glasslog_host.files.temporary_files import temporary_folder
from glasslog_host.install_hints import advise_packages, lacks_package
from glasslog_host.text_files import quote
from glasslog_lab.detection.watermark.pair_scores import Passage, RankedScores, Scores, Tokens
from glasslog_lab.detection.watermark.plan_settings import Settings
from glasslog_lab.detection.watermark.tokenization import PASSAGE_TOKENS, Tokenizer

type Torch = Any  # torch and transformers are optional

SCORES_BYTES = 256 << 20  # logits of one forward pass
_ON_GPU = 4  # multiplier of SCORES_BYTES on a GPU
_COPY_BYTES = 4 << 20
_TOKENIZER_BYTES_MAX = 1 << 30
_PLACES_AT_ONCE = 256
_PROMPTS_AT_ONCE = 16
_WEIGHTS = (*STANDARD_WEIGHTS, "pytorch_model.bin", "pytorch_model.bin.index.json")
_NO_MEMORY = re.compile(r"out of memory|allocate memory|offload.* to (the )?disk|offload_folder", re.IGNORECASE)
_LOADED: WeakSet[LanguageModel] = WeakSet()
_SERVE = (
    "use a larger machine; or serve the suspect with vLLM or llama.cpp, and measure it at its /v1 address: glasslog "
    "watermark measure ADDRESS --model NAME --plan FOLDER -o TABLE, with your other options"
)
_PLAIN = {"num_beams": 1, "top_p": 1.0, "repetition_penalty": 1.0, "no_repeat_ngram_size": 0}
"""Generation settings that override a model's defaults, so that only the temperature affects sampling."""


class LanguageModel:
    """A loaded model with its tokenizer. ``longest`` is the maximum number of tokens in one forward pass."""

    def __init__(self, name: str, model: Torch, tokenizer: Torch, folder: Path) -> None:
        self.name, self.folder = name, folder
        self._torch: Torch = import_module("torch")
        self.model, self.tokenizer = model, tokenizer
        # The device of inputs. Offloaded weights are on "meta", and accelerate's hooks move the inputs then.
        self.device: Torch = self._torch.device("cpu") if model.device.type == "meta" else model.device
        self.longest = min(PASSAGE_TOKENS, getattr(model.config, "max_position_embeddings", None) or PASSAGE_TOKENS)
        scores = SCORES_BYTES * (_ON_GPU if model.device.type == "cuda" else 1)
        logits: int = (model.get_output_embeddings() or model.get_input_embeddings()).weight.shape[0]
        self.tokens_at_once = scores // (4 * logits)
        self.width = min(len(tokenizer), logits)  # many models pad the vocabulary, and those logits are meaningless

    @classmethod
    def open(cls, name: str) -> Self:
        """Load a model from a location or by its Hub name, without running remote code.

        Raises:
            OperatingError: EXTRA-01 if torch or transformers is missing; COINS-21 if it is not a complete causal
                language model or does not fit in memory.
        """
        torch, transformers = _import("torch", name), _import("transformers", name)
        name, source = _find_local(name, with_weights=True)
        transformers.utils.logging.disable_progress_bar()
        transformers.utils.logging.set_verbosity_error()
        on_gpu = torch.cuda.is_available()  # half precision is slow on CPUs
        is_spread = on_gpu and find_spec("accelerate") is not None  # over all GPUs, then main memory
        try:
            path = transformers.utils.cached_file(source, "config.json")
            if not on_gpu:
                _require_memory(name, source)
            with _explain_failure(name):
                model, loading_info = transformers.AutoModelForCausalLM.from_pretrained(
                    source,
                    dtype="auto" if on_gpu else torch.float32,
                    device_map="auto" if is_spread else None,
                    output_loading_info=True,
                )
                if on_gpu and not is_spread:
                    model.to("cuda")
        except (OSError, ValueError, ImportError, RuntimeError, KeyError) as error:
            _refuse(name, str(error))
        if missing := sorted(loading_info["missing_keys"]) or sorted(map(str, loading_info["mismatched_keys"])):
            _refuse(name, f"its files lack {missing[0]}")
        found = cls(name, model.eval(), _load_tokenizer(name, source), Path(str(path)).parent)
        if found._is_bidirectional():
            _refuse(name, "it is not causal: like a masked language model, it attends to later tokens")
        _LOADED.add(found)
        return found

    def _is_bidirectional(self) -> bool:
        torch = self._torch
        with torch.inference_mode(), _explain_failure(self.name):
            first, second = (self.model(torch.tensor([[1, 2, last]], device=self.device)).logits for last in (1, 2))
        return not torch.allclose(first[0, 0], second[0, 0], rtol=1e-5, atol=1e-6)

    def find_root(self, cache: Cache | None = None) -> bytes:
        """Return the content root of the model's weights (specs/protocol/weights.md). Raises as ``measure``."""
        main = next((name for name in _WEIGHTS if (self.folder / name).exists()), None)
        measured = measure(self.folder, digests=["tensors"], main=main, follow=True, cache=cache)
        if measured.content_root is None:
            refuse("COINS-21", f"{quote(self.name)} has no content root: {measured.no_root}")
        return measured.content_root

    def digest_files(self) -> dict[str, str]:
        """Return the hexadecimal SHA-256 of each tokenizer and configuration file, which no content root covers."""
        paths = [path for path in self.folder.iterdir() if is_tokenizer_or_configuration(path.name) and path.is_file()]
        return {path.name: sha256(read_small(path, _TOKENIZER_BYTES_MAX)).hexdigest() for path in paths}

    def has_words_of(self, tokenizer: Tokenizer) -> bool:
        """Return whether the model's vocabulary includes all of a tokenizer's tokens, with the same IDs."""
        known = self.tokenizer.get_vocab()
        return all(known.get(word) == number for word, number in tokenizer.words.items())

    def read_tokenizer(self) -> Tokenizer | None:
        """Return the model's tokenizer, or None if it is of a kind that gives no character offsets."""
        backend = getattr(self.tokenizer, "backend_tokenizer", None)
        return None if backend is None else Tokenizer(self.folder, backend.to_str())

    def read(self, passages: Sequence[Passage], width: int | None = None) -> RankedScores:
        """Return the model's logits at all scored positions of the passages, for the tokens below ``width``."""
        logits = self._run(passages)
        return replace(logits, scores=logits.scores[..., :width])

    def read_log_probabilities(
        self, passages: Sequence[Passage], is_wanted: NDArray[np.bool_], least: float
    ) -> Iterator[NDArray[np.float32]]:
        """Yield all log-probabilities, clamped to ``least``, for a few of the wanted scored positions at a time."""
        if not is_wanted.any():
            return
        logits = self._run(passages)
        wanted = replace(logits, places=logits.places[:, logits.places.new_tensor(np.flatnonzero(is_wanted))])
        for rows in wanted.list_rows():
            yield rows.log_softmax(-1).clamp_(min=least).cpu().numpy()

    def _run(self, passages: Sequence[Passage]) -> _BatchLogits:
        torch, longest = self._torch, max(len(passage.tokens) for passage in passages)
        filled = torch.zeros((2, len(passages), longest), dtype=torch.long)
        for number, passage in enumerate(passages):
            filled[0, number, : len(passage.tokens)] = torch.tensor(passage.tokens)
            filled[1, number, : len(passage.tokens)] = 1
        tokens, mask = filled.to(self.device)
        with torch.inference_mode(), _explain_failure(self.name):
            scores = self.model(input_ids=tokens, attention_mask=mask, use_cache=False).logits
        places = [
            (at, place)
            for at, passage in enumerate(passages)
            for place in range(passage.first - 1, len(passage.tokens) - 1)
        ]
        return _BatchLogits(scores[..., : self.width], torch.tensor(places, device=scores.device).T)

    def weigh(self, before: str, text: str) -> float:
        """Return the log-probability of ``text`` after ``before``, truncated to the context length."""
        torch, encoded = self._torch, self.tokenizer(before + text, return_offsets_mapping=True)
        first = max(1, sum(end <= len(before) for _, end in encoded["offset_mapping"]))
        begin = max(0, min(len(encoded["input_ids"]) - self.longest, first - 1))
        tokens = torch.tensor(encoded["input_ids"][begin : begin + self.longest], device=self.device)
        with torch.inference_mode(), _explain_failure(self.name):
            scores = self.model(input_ids=tokens[None], use_cache=False).logits[0, first - begin - 1 : -1].float()
            targets = tokens[first - begin :, None]
            return float(scores.log_softmax(-1).gather(1, targets).double().sum())

    def write(self, prompts: Sequence[str], settings: Settings, seed: int = 0) -> Iterator[str]:
        """Yield a continuation of each prompt, with a fixed seed so that outputs cannot be cherry-picked."""
        for tokens in self.sample(prompts, settings, seed, top_k=0, at_once=_PROMPTS_AT_ONCE):
            yield self.tokenizer.decode(tokens, skip_special_tokens=True)

    def sample(
        self, prompts: Sequence[str], settings: Settings, seed: int, *, top_k: int, at_once: int
    ) -> Iterator[list[int]]:
        """Yield the tokens that continue each prompt, padded with its end token.

        Tokens are sampled from the ``top_k`` likeliest, or from all if that is 0.
        """
        torch, transformers = self._torch, import_module("transformers")
        temperature = float(settings.temperature)
        sampled = {"do_sample": True, "temperature": temperature} if temperature else {"do_sample": False}
        defaults = self.model.generation_config
        ends: Any = defaults.eos_token_id if defaults.eos_token_id is not None else self.tokenizer.eos_token_id
        padding = int(torch.tensor(ends or 0).flatten()[0])  # some models have several end tokens
        config = transformers.GenerationConfig(
            max_new_tokens=settings.length, eos_token_id=ends, pad_token_id=padding, top_k=top_k, **_PLAIN, **sampled
        )
        device = self.device
        with torch.random.fork_rng(), torch.inference_mode(), _explain_failure(self.name):
            torch.manual_seed(seed)
            for start in range(0, len(prompts), at_once):
                batch = [self.tokenizer(prompt)["input_ids"] for prompt in prompts[start : start + at_once]]
                longest = max(map(len, batch))
                tokens = torch.tensor([[padding] * (longest - len(ids)) + ids for ids in batch], device=device)
                mask = torch.tensor([[0] * (longest - len(ids)) + [1] * len(ids) for ids in batch], device=device)
                written = self.model.generate(input_ids=tokens, attention_mask=mask, generation_config=config)
                yield from written[:, longest:].tolist()


@dataclass(frozen=True, slots=True)
class _BatchLogits:
    """A batch's logits by passage, position and token. ``places`` indexes the scored positions."""

    scores: Torch
    places: Torch

    def rank(self, count: int) -> tuple[Tokens, Scores]:
        found = [rows.topk(min(count, rows.shape[1])) for rows in self.list_rows()]
        tokens, scores = ([getattr(top, name).cpu().numpy() for top in found] for name in ("indices", "values"))
        return np.concatenate(tokens), np.concatenate(scores).astype(np.float64)

    def look_up(self, tokens: Tokens) -> Scores:
        chunks, found = self.places.new_tensor(tokens).split(_PLACES_AT_ONCE), list[Scores]()
        for rows, chunk in zip(self.list_rows(), chunks, strict=True):
            known = chunk < rows.shape[1]
            scores = rows.gather(1, chunk * known).masked_fill(~known, float("nan"))
            found.append(scores.cpu().numpy().astype(np.float64))
        return np.concatenate(found)

    def list_rows(self) -> Iterator[Torch]:
        """Yield the logits in chunks of positions, because a full copy may not fit in memory."""
        for chunk in self.places.split(_PLACES_AT_ONCE, dim=1):
            yield self.scores[chunk[0], chunk[1]].float()


def _require_memory(name: str, source: str) -> None:
    """Reject a model that exceeds main memory before loading it, or the OOM killer would end the process silently."""
    torch, transformers = _import("torch", name), _import("transformers", name)
    try:
        config = transformers.AutoConfig.from_pretrained(source, trust_remote_code=False)
        with torch.device("meta"):
            outline = transformers.AutoModelForCausalLM.from_config(config, trust_remote_code=False)
    except OSError, ValueError, ImportError, RuntimeError, KeyError, AttributeError:
        return  # loading will report any real error
    if getattr(config, "quantization_config", None):
        return  # its size in memory depends on the quantizer
    needed = 4 * outline.num_parameters() + sum(other.model.get_memory_footprint() for other in _LOADED)
    limits = list[int]()
    with suppress(OSError, ValueError, AttributeError):  # Windows has no sysconf
        limits.append(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"))
        limits.append(int(Path("/sys/fs/cgroup/memory.max").read_text(encoding="ascii")))  # a container's, or "max"
    if limits and needed > min(limits):
        beside = " together with the models already loaded" if _LOADED else ""
        fact = f"{quote(name)} needs {needed / 1e9:,.1f} GB as float32{beside}"
        refuse("COINS-21", f"{fact}, and this machine has {min(limits) / 1e9:,.1f} GB and no GPU", _SERVE)


@contextmanager
def _explain_failure(name: str) -> Generator[None]:
    """Explain a failed lookup in the model's embeddings, or an allocation failure on any device."""
    try:
        yield
    except IndexError as error:
        if "out of range in self" not in str(error):
            raise
        fact = f"{quote(name)} has no embedding for a token, or a prompt with its output exceeds the model's context"
        refuse("COINS-21", fact, "use shorter prompts, and check that the tokenizer belongs to these weights")
    except (MemoryError, RuntimeError, ValueError, OSError) as error:
        if not isinstance(error, MemoryError) and not _NO_MEMORY.search(str(error)):
            raise
        spread = "" if find_spec("accelerate") else f"to use several GPUs, run {advise_packages('accelerate')}; or "
        refuse("COINS-21", f"{quote(name)} does not fit into this machine's memory", spread + _SERVE)


def load_tokenizer(name: str) -> Torch:
    """Load a model's tokenizer from a location or by its Hub name.

    Raises:
        OperatingError: EXTRA-01 if transformers is missing; COINS-21 if there is no loadable tokenizer.
    """
    return _load_tokenizer(*_find_local(name, with_weights=False))


def _find_local(name: str, *, with_weights: bool) -> tuple[str, str]:
    """Return a model's name for messages, and a name or folder that transformers can load it from.

    transformers cannot stream, so a model in an object store is copied to a folder that is removed at exit.
    """
    if not is_url(name):
        return name, name
    location = resolve(name, weights_only=True)
    if location.path is not None:
        return location.text, str(location.path)
    listed = list_files(location)
    suffix = ".safetensors" if any(file in listed for file in STANDARD_WEIGHTS) else ".bin"
    needed = {
        file: place
        for file, place in listed.items()
        if is_configuration(file) or (with_weights and "/" not in file and file.endswith(suffix))
    }
    until_exit = ExitStack()
    atexit.register(until_exit.close)
    folder = str(until_exit.enter_context(temporary_folder()))
    with show_transfer(sum(map(find_size, needed.values()))) as on_read:
        for file, place in needed.items():
            write_atomically(Path(folder, file), _read_chunks(file, place, on_read))
    return location.text, folder


def _read_chunks(name: str, place: Place, on_read: Progress) -> Iterator[bytes]:
    with open_file(name, place) as file:
        file.expect_sequential()
        for offset in range(0, file.size, _COPY_BYTES):
            yield (chunk := file.read_at(offset, _COPY_BYTES))
            on_read(len(chunk))


def _load_tokenizer(name: str, source: str) -> Torch:
    try:
        found = _import("transformers", name).AutoTokenizer.from_pretrained(source)
    except OSError, ValueError, ImportError, RuntimeError, KeyError:
        found = ()
    if len(found) < 3:
        step = "copy the tokenizer's files into its folder: tokenizer.json and tokenizer_config.json"
        refuse("COINS-21", f"{quote(name)} has no tokenizer that transformers can load", step)
    return found


def _import(package: str, name: str) -> Torch:
    try:
        return import_module(package)
    except ImportError as error:
        raise lacks_package(mask_credentials(name), error.name or package) from None


def _refuse(name: str, why: str) -> NoReturn:
    reason = why.strip().partition("\n")[0][:200]
    refuse("COINS-21", f"{quote(name)} cannot be loaded as a causal language model: {reason}")
