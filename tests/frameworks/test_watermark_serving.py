"""Answers under coins, as transformers gives them, and as vLLM would: its classes are copied here in shape alone."""

from __future__ import annotations

import importlib
import json
import random
import sys
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import Enum, auto
from http.server import BaseHTTPRequestHandler
from itertools import pairwise
from pathlib import Path
from types import ModuleType, SimpleNamespace
from typing import Any

import pytest

from glasslog.detection.watermark.g_value_scoring import apply_tournament, correlate, derive_g_values
from glasslog.detection.watermark.token_pair_score_table import make_table
from glasslog_host.errors import OperatingError
from glasslog_lab.detection.watermark.key_file import ServingKey
from glasslog_lab.detection.watermark.token_eligibility import SequenceState
from glasslog_lab.watermark.huggingface import WatermarkProcessor
from support.command_line import invoke
from support.paths import SPECS
from support.web_server import run_server

torch: Any = pytest.importorskip("torch", reason="torch is not installed: `deploy/run frameworks` has it")
transformers: Any = pytest.importorskip("transformers", reason="transformers is not installed")
tokenizers: Any = pytest.importorskip("tokenizers", reason="tokenizers is not installed")
pytestmark = pytest.mark.filterwarnings("ignore")

LETTERS = "abcdefghijklmnopqrstuvwxyz"
WORDS = [one + other for one in LETTERS[:10] for other in LETTERS[:10]]
KEY = ServingKey(b"\x05" * 32, bytes(32), "text", 6)
SAMPLED: dict[str, Any] = {"do_sample": True, "max_new_tokens": 1, "output_scores": True, "output_logits": True}


@pytest.fixture(scope="module")
def tokenizer() -> Any:
    words = {word: at for at, word in enumerate(["</s>", "Rome", "7", "```", "a", *WORDS])}
    made = tokenizers.Tokenizer(tokenizers.models.WordLevel(words, unk_token="</s>"))
    made.pre_tokenizer = tokenizers.pre_tokenizers.Whitespace()
    return transformers.PreTrainedTokenizerFast(tokenizer_object=made, eos_token="</s>", pad_token="</s>")


@pytest.fixture(scope="module")
def model(tokenizer: Any) -> Any:
    torch.manual_seed(0)
    config = transformers.GPT2Config(
        vocab_size=len(tokenizer),
        n_embd=16,
        n_layer=1,
        n_head=1,
        n_positions=600,
        initializer_range=0.3,
        bos_token_id=0,
        eos_token_id=0,
    )
    return transformers.GPT2LMHeadModel(config).eval()


@pytest.fixture(scope="module")
def key_file(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("keys") / "lab.key"
    KEY.write(path)
    return path


def ask(model: Any, tokenizer: Any, processor: WatermarkProcessor, **options: Any) -> Any:
    inputs = tokenizer(["ab cd ef", "Rome"], padding=True, padding_side="left", return_tensors="pt")
    torch.manual_seed(1)
    return processor.generate(model, **inputs, return_dict_in_generate=True, **SAMPLED | options)


def test_coins_come_after_temperature_and_cuts(model: Any, tokenizer: Any, key_file: Path) -> None:
    processor = WatermarkProcessor.read(key_file, tokenizer)
    settings = {"temperature": 0.7, "top_k": 20, "top_p": 0.95}
    plain = ask(model, tokenizer, processor, watermark=False, **settings)
    served = ask(model, tokenizer, processor, **settings)
    inputs = tokenizer(["ab cd ef", "Rome"], padding=True, padding_side="left", return_tensors="pt").input_ids
    expected = WatermarkProcessor(processor.watermarker)(inputs, plain.scores[0])
    assert torch.equal(served.scores[0], expected)
    assert torch.equal(served.logits[0], plain.logits[0])
    assert not torch.equal(expected, plain.scores[0])
    assert torch.equal(expected.isinf(), plain.scores[0].isinf())


@pytest.mark.parametrize(
    "options",
    [
        {"do_sample": False},
        {"num_return_sequences": 2},
        {"num_beams": 2},
        {"prefix_allowed_tokens_fn": lambda batch, ids: list(range(50))},
        {"generation_config": transformers.GenerationConfig(do_sample=False), "do_sample": None},
    ],
    ids=["greedy", "several answers", "beams", "a format", "greedy by its settings"],
)
def test_no_watermark_on_such_a_request(model: Any, tokenizer: Any, key_file: Path, options: dict[str, Any]) -> None:
    processor = WatermarkProcessor.read(key_file, tokenizer)
    with pytest.raises(OperatingError, match="COINS-37"):
        ask(model, tokenizer, processor, **options)
    assert ask(model, tokenizer, processor, **options, watermark=False).scores


def test_positional_arguments_reach_the_model(model: Any, tokenizer: Any, key_file: Path) -> None:
    processor, ids = WatermarkProcessor.read(key_file, tokenizer), tokenizer("ab cd", return_tensors="pt").input_ids
    settings = transformers.GenerationConfig(**SAMPLED, return_dict_in_generate=True)
    served, plain = (processor.generate(model, ids, settings, watermark=coins).scores[0] for coins in (True, False))
    assert torch.equal(served, processor(ids, plain))
    assert not torch.equal(served, plain)


@pytest.mark.parametrize("dtype", ["bfloat16", "float16", "float32"])
def test_scores_keep_their_type_and_match_the_reference(dtype: str, tokenizer: Any, key_file: Path) -> None:
    torch.manual_seed(0)
    ids, scores = torch.arange(5, 37)[:, None], (torch.randn(32, len(tokenizer)) / 2).to(getattr(torch, dtype))
    scores[:, :5] = -torch.inf  # only words are left
    found = WatermarkProcessor.read(key_file, tokenizer)(ids, scores)
    assert found.dtype == scores.dtype
    for previous, before, after in zip(range(5, 37), scores.double(), found.double(), strict=True):
        expected = apply_tournament(before.softmax(0).tolist(), derive_g_values(KEY.key, previous, len(before)))
        assert after.softmax(0).tolist() == pytest.approx(expected, rel=8 * torch.finfo(scores.dtype).eps, abs=1e-6)


@pytest.fixture
def tokens_read(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Every token that a text reads."""
    read, extend = list[int](), SequenceState.extend

    def count(text: SequenceState, tokens: Iterable[int]) -> None:
        read.extend(new := [*tokens])
        extend(text, new)

    monkeypatch.setattr(SequenceState, "extend", count)
    return read


def test_rejected_draft_tokens_are_rolled_back(tokenizer: Any, key_file: Path, tokens_read: list[int]) -> None:
    processor, scores = WatermarkProcessor.read(key_file, tokenizer), torch.randn(1, len(tokenizer)) / 4
    for draft, is_open in (("", True), (" `", False), (" ` cd", False), (" ef gh", True)):
        ids = torch.tensor([[5] * 50 + [3 if word == "`" else 5 + WORDS.index(word) for word in draft.split()]])
        assert torch.equal(processor(ids, scores), scores) is not is_open
    assert len(tokens_read) == 50 + 4
    assert torch.equal(processor(ids, scores), WatermarkProcessor(processor.watermarker)(ids, scores))


def test_answers_lean_to_their_key_alone(model: Any, tokenizer: Any, key_file: Path) -> None:
    processor = WatermarkProcessor.read(key_file, tokenizer)
    inputs = tokenizer(["ab", "cd", "ef", "gh"], return_tensors="pt")
    torch.manual_seed(2)
    answers = processor.generate(model, **inputs, do_sample=True, top_k=0, max_new_tokens=300, min_new_tokens=300)
    pairs = {pair for answer in answers.tolist() for pair in pairwise(answer)}
    table = make_table({}, KEY.layers, [(*pair, 1.0) for pair in pairs])
    assert correlate(table, KEY.key).z > 6
    assert abs(correlate(table, b"\x06" * 32).z) < 5


def test_settings_hold_nothing_of_the_key(tokenizer: Any, key_file: Path) -> None:
    processor = WatermarkProcessor.read(key_file, tokenizer)
    settings = transformers.GenerationConfig(do_sample=True, watermarking_config=processor)
    assert settings.to_dict()["watermarking_config"] is processor  # not copied, with thousands of rows
    assert KEY.key.hex() not in repr(settings.to_dict()) + repr(processor) + repr(processor.to_dict())


# --- vLLM: interfaces as its sources had them in 2026 -----------------------------------------------


class Direction(Enum):
    UNIDIRECTIONAL = auto()
    SWAP = auto()


@dataclass(frozen=True)
class BatchUpdate:
    batch_size: int
    removed: list[int]
    added: list[tuple[int, Any, list[int] | None, list[int]]]
    moved: list[tuple[int, int, Direction]]


class FirstInterface(ABC):
    @abstractmethod
    def __init__(self, vllm_config: Any, device: Any, is_pin_memory: bool) -> None: ...
    @abstractmethod
    def apply(self, logits: Any) -> Any: ...
    @abstractmethod
    def is_argmax_invariant(self) -> bool: ...
    def needs_output_token_ids(self) -> bool:
        return False

    @abstractmethod
    def update_state(self, batch_update: Any) -> None: ...


class SecondInterface(ABC):
    def add_request(self, req_idx: int, sampling_params: Any) -> bool:
        return True

    @abstractmethod
    def apply(self, logits: Any, ctx: Any) -> Any: ...


@pytest.fixture
def vllm(monkeypatch: pytest.MonkeyPatch, key_file: Path) -> Iterator[Any]:
    """The module as it is where vLLM is installed."""
    for name, interface in {"sample": FirstInterface, "worker.gpu.sample": SecondInterface}.items():
        module: Any = ModuleType(f"vllm.v1.{name}.logits_processor")
        module.LogitsProcessor = interface
        monkeypatch.setitem(sys.modules, module.__name__, module)
        for parent in ("vllm", "vllm.v1", "vllm.v1.worker", "vllm.v1.worker.gpu", f"vllm.v1.{name}"):
            monkeypatch.setitem(sys.modules, parent, ModuleType(parent))
    monkeypatch.delitem(sys.modules, "glasslog_lab.watermark.vllm", raising=False)
    other = key_file.with_name("group.key")
    if not other.exists():
        ServingKey(b"\x09" * 32, bytes(32), "text", 6, group="mill").write(other)
    monkeypatch.setenv("GLASSLOG_COINS_KEY", f"{key_file}:{other}")
    monkeypatch.setenv("GLASSLOG_COINS_TRUST_REQUESTS", "1")
    yield importlib.import_module("glasslog_lab.watermark.vllm")
    sys.modules.pop("glasslog_lab.watermark.vllm")


@pytest.fixture
def config(tokenizer: Any, tmp_path: Path) -> Any:
    tokenizer.save_pretrained(tmp_path / "model")
    place = {"tokenizer": str(tmp_path / "model"), "tokenizer_revision": None, "trust_remote_code": False}
    return SimpleNamespace(model_config=SimpleNamespace(**place))


def params(**said: Any) -> Any:
    return SimpleNamespace(**{"temperature": 1.0, "n": 1, "extra_args": None, "structured_outputs": None} | said)


def expect(tokenizer: Any, key_file: Path, words: str, logits: Any) -> Any:
    """A row under the coins of a key, after this text."""
    inputs = tokenizer([words], return_tensors="pt").input_ids
    return WatermarkProcessor.read(key_file, tokenizer)(inputs, logits[None])[0]


def test_vllm_first_interface(vllm: Any, config: Any, tokenizer: Any, key_file: Path) -> None:
    processor = vllm.WatermarkProcessor(config, torch.device("cpu"), False)
    assert isinstance(processor, FirstInterface)
    assert processor.is_argmax_invariant()
    assert processor.needs_output_token_ids()
    logits, answers = torch.randn(5, len(tokenizer)) / 2, [list[int]() for _ in range(5)]
    requests = [
        params(),
        params(temperature=0.0),
        params(extra_args={"coins": "mill"}),
        params(extra_args={"coins": 0}),
        params(structured_outputs=object()),
    ]
    prompt = tokenizer("ab cd").input_ids
    added = [(at, one, prompt, answers[at]) for at, one in enumerate(requests)]
    processor.update_state(BatchUpdate(5, [], added, []))
    first = expect(tokenizer, key_file, "ab cd", logits[0])
    group = expect(tokenizer, key_file.with_name("group.key"), "ab cd", logits[2])
    found = processor.apply(logits)
    torch.testing.assert_close(found, torch.stack([first, logits[1], group, *logits[3:]]))
    assert not torch.equal(first, logits[0])

    answers[0].append(tokenizer("ef").input_ids[0])
    processor.update_state(BatchUpdate(3, [1], [], [(0, 3, Direction.SWAP), (2, 1, Direction.UNIDIRECTIONAL)]))
    found = processor.apply(logits)
    later = expect(tokenizer, key_file, "ab cd ef", logits[3])
    group = expect(tokenizer, key_file.with_name("group.key"), "ab cd", logits[1])
    torch.testing.assert_close(found, torch.stack([logits[0], group, logits[2], later, logits[4]]))
    answers[0].append(-1)  # a token that vLLM does not know yet
    processor.update_state(None)
    assert torch.equal(processor.apply(logits)[3], logits[3])
    answers[0].clear()  # vLLM discards tokens
    torch.testing.assert_close(processor.apply(logits)[3], expect(tokenizer, key_file, "ab cd", logits[3]))


def test_vllm_second_interface(vllm: Any, config: Any, tokenizer: Any, key_file: Path) -> None:
    tokens = torch.zeros(8, 16, dtype=torch.int32)
    tokens[6, :3] = torch.tensor(tokenizer("ab cd ef").input_ids)
    processor = vllm.WatermarkProcessor(config, SimpleNamespace(all_token_ids=SimpleNamespace(gpu=tokens)))
    assert isinstance(processor, SecondInterface)
    assert processor.add_request(6, params(temperature=0.5))
    assert not processor.add_request(2, params(extra_args={"coins": "false"}))

    def step(place: int, token: int) -> Any:
        """A step with a request without coins, one with, and a proposed token of this one."""
        columns = {"expanded_idx_mapping": [2, 6, 6], "expanded_local_pos": [0, 0, 1], "input_ids": [5, token, 7]}
        columns["pos"] = [4, place, place + 1]
        return SimpleNamespace(**{name: torch.tensor(values) for name, values in columns.items()})

    logits = torch.randn(3, len(tokenizer)) / 4
    for place, words in ((1, "ab cd"), (2, "ab cd ef")):
        found = processor.apply(logits, step(place, int(tokens[6, place])))
        expected = expect(tokenizer, key_file, words, logits[1] / 0.5) * 0.5
        drafted = expect(tokenizer, key_file, f"{words} ac", logits[2] / 0.5) * 0.5
        torch.testing.assert_close(found, torch.stack([logits[0], expected, drafted]))
        assert not torch.equal(found[1], logits[1])
    assert not processor.add_request(6, params(temperature=0))  # another request in its place
    assert torch.equal(processor.apply(logits, step(2, 5)), logits)


def test_vllm_requests(vllm: Any) -> None:
    several = params(n=3, extra_args={"other": 1})
    vllm.WatermarkProcessor.validate_params(several)
    assert several.extra_args == {"other": 1, "coins": False}  # vLLM splits it into three for one answer each
    for good in (None, {}, {"coins": True}, {"coins": 1.0}, {"coins": "mill"}):
        vllm.WatermarkProcessor.validate_params(params(extra_args=good))
    with pytest.raises(ValueError, match=r"^invalid value in vllm_xargs$"):
        vllm.WatermarkProcessor.validate_params(params(extra_args={"coins": "mil"}))


def test_vllm_clients_have_no_say(
    vllm: Any, config: Any, tokenizer: Any, key_file: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("GLASSLOG_COINS_TRUST_REQUESTS")
    with pytest.raises(OperatingError, match="COINS-37"):
        vllm.WatermarkProcessor(config, torch.device("cpu"), False)
    monkeypatch.setenv("GLASSLOG_COINS_KEY", str(key_file))
    processor = vllm.WatermarkProcessor(config, torch.device("cpu"), False)
    requests = [params(extra_args={"coins": said}) for said in ("false", 0, "mill", "unknown", ["mill"])]
    requests += [params(n=2), params(structured_outputs=object())]
    for request in requests:
        vllm.WatermarkProcessor.validate_params(request)
    assert requests[5].extra_args is None
    prompt, logits = tokenizer("ab cd").input_ids, torch.randn(len(tokenizer)) / 2
    processor.update_state(BatchUpdate(7, [], [(at, request, prompt, []) for at, request in enumerate(requests)], []))
    expected = expect(tokenizer, key_file, "ab cd", logits)
    torch.testing.assert_close(processor.apply(logits.repeat(7, 1)), expected.repeat(7, 1))


def test_vllm_speculative_decoding_reads_only_new_tokens(
    vllm: Any, config: Any, tokenizer: Any, key_file: Path, tokens_read: list[int]
) -> None:
    tokens = torch.arange(5, 105).repeat(1, 2)
    processor = vllm.WatermarkProcessor(config, SimpleNamespace(all_token_ids=SimpleNamespace(gpu=tokens)))
    processor.add_request(0, params())
    logits = torch.randn(3, len(tokenizer)) / 4
    for place, most in ((150, 152), (153, 4), (154, 2), (120, 122)):  # accepted 3 tokens, then 1; then it goes back
        tokens_read.clear()
        ctx = SimpleNamespace(
            expanded_idx_mapping=torch.zeros(3, dtype=int),
            expanded_local_pos=torch.arange(3),
            input_ids=torch.tensor([tokens[0, place], 3, -1]),
            pos=place + torch.arange(3),
        )
        found = processor.apply(logits, ctx)
        assert len(tokens_read) == most
        expected = WatermarkProcessor.read(key_file, tokenizer)(tokens[:, : place + 1], logits[:1])
        torch.testing.assert_close(found[:1], expected)
        assert not torch.equal(found[0], logits[0])


# --- the page, and the commands ---------------------------------------------------------------------


@pytest.fixture
def folder(model: Any, tokenizer: Any, key_file: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A folder with a model in it and a key beside it."""
    model.save_pretrained(tmp_path / "model")
    tokenizer.save_pretrained(tmp_path / "model")
    (tmp_path / "coins.key").write_bytes(key_file.read_bytes())
    (tmp_path / "coins.key").chmod(0o600)
    monkeypatch.chdir(tmp_path)
    return tmp_path


def test_example_of_the_page_runs(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    page = (SPECS / "guides/labs/serve-a-watermark.md").read_text(encoding="utf-8")
    examples = [block.partition("```")[0] for block in page.split("```python\n")[1:]]
    [example] = [one for one in examples if 'name = "HuggingFaceTB/SmolLM2-135M-Instruct"' in one]
    exec(example.replace("HuggingFaceTB/SmolLM2-135M-Instruct", str(folder / "model")), {})
    assert len(capsys.readouterr().out.split()) > 5


def write_tasks(folder: Path) -> None:
    lines = [json.dumps({"prompt": f"ab {word}", "answer": "cd", "choices": ["cd", "ef"]}) for word in WORDS[:6]]
    (folder / "tasks.jsonl").write_text("\n".join(lines))


def test_quality_of_a_loaded_model(folder: Path) -> None:
    write_tasks(folder)
    words = ["watermark", "evaluate", "coins.key", "model", "tasks.jsonl", "--rounds", "2", "--length", "20", "--json"]
    done = invoke(*words)
    assert done.exit_code == 0, (done.output, done.exception)
    told = json.loads(done.stdout)
    assert (told["tasks"], told["rounds"], told["underKey"]) == (6, 2, True)
    assert 0 <= told["withoutCoin"] < 1
    assert 0 < told["entropyAfter"] < told["entropyBefore"]
    quality = ServingKey.read(folder / "coins.key").quality or ""
    assert "model, 6 tasks answered 2 times" in quality


class Server(BaseHTTPRequestHandler):
    """What speaks as OpenAI does, and answers in words that the key favours if it is asked to."""

    serves, switches = True, True

    def do_GET(self) -> None:
        self._answer({"data": [{"id": "mine"}]})

    def do_POST(self) -> None:
        asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        assert (asked["model"], asked["n"], self.headers["Authorization"]) == ("mine", 1, "Bearer word")
        draws = random.Random(f"{asked['seed']} {asked['messages']}")
        words = [draws.randrange(5, 100)]
        for _ in range(40):
            ones = [coin.bit_count() for coin in derive_g_values(KEY.key, words[-1], 100)]
            favoured = self.serves and (asked["vllm_xargs"]["coins"] == "true" or not self.switches)
            words.append(max(draws.sample(range(5, 100), 3), key=ones.__getitem__ if favoured else lambda _: 0))
        self._answer({"choices": [{"message": {"content": " ".join(WORDS[word - 5] for word in words)}}]})

    def _answer(self, value: object) -> None:
        data = json.dumps(value).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, *args: object) -> None: ...


@pytest.mark.parametrize("serves", [True, False])
def test_quality_of_a_served_model(folder: Path, monkeypatch: pytest.MonkeyPatch, serves: bool) -> None:
    write_tasks(folder)
    (folder / "token").write_text("word\n")
    monkeypatch.setattr(Server, "serves", serves)
    with run_server(Server) as address:
        words = [
            "watermark",
            "evaluate",
            "coins.key",
            address,
            "tasks.jsonl",
            "--rounds",
            "2",
            "--api-token-file",
            "token",
        ]
        assert "--tokenizer" in str(invoke(*words).exception)
        done = invoke(*words, "--tokenizer", "model")
    assert done.exit_code == (0 if serves else 3), (done.output, done.exception)
    assert ("coins.key was not changed" in done.stdout) is not serves
    assert (ServingKey.read(folder / "coins.key").quality is not None) is serves


def test_quality_needs_outputs_without_the_watermark(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_tasks(folder)
    (folder / "token").write_text("word\n")
    monkeypatch.setattr(Server, "switches", False)
    with run_server(Server) as address:
        words = [
            "watermark",
            "evaluate",
            "coins.key",
            address,
            "tasks.jsonl",
            "--rounds",
            "2",
            "--api-token-file",
            "token",
        ]
        done = invoke(*words, "--tokenizer", "model")
    assert "GLASSLOG_COINS_TRUST_REQUESTS=1" in str(done.exception)
    assert ServingKey.read(folder / "coins.key").quality is None


def test_draws_needs_the_model() -> None:
    done = invoke("watermark", "test-keyless", "a.jsonl", "--reference", "a", "--suspect", "b")
    assert done.exit_code == 2
    assert "Missing option '--model'" in done.output
