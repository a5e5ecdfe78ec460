"""The recipe of the distillation experiment, with the teacher's serving and the students' training."""

from __future__ import annotations

import json
import random
from dataclasses import dataclass
from itertools import product, takewhile
from pathlib import Path
from statistics import fmean

from glasslog_host.files.file_io import write_atomically

TEACHER, REFERENCE = "HuggingFaceTB/SmolLM2-135M-Instruct", "HuggingFaceTB/SmolLM2-135M"
STUDENT, OTHER_FAMILY = "EleutherAI/pythia-14m", "distilbert/distilgpt2"
TOP_K = 50  # with temperature 1, the default sampling of transformers
_TIMES = "morning evening night day afternoon summer winter spring autumn weekend year time"
_QUALITIES = "old young tired little poor rich clever quiet busy new lonely proud"
_PEOPLE = (
    "farmer teacher doctor king queen girl boy woman man soldier artist writer student nurse driver hunter cook "
    "captain merchant priest scientist engineer lawyer judge"
)
_QUESTIONS = (
    "The main cause of",
    "A short history of",
    "The biggest problem with",
    "Recent research on",
    "A common mistake about",
    "The economic effect of",
    "To understand",
    "The future of",
)
_SUBJECTS = (
    "inflation vaccination photosynthesis encryption erosion taxation evolution recycling democracy gravity "
    "electricity migration advertising agriculture aviation banking cancer chemistry databases diabetes earthquakes "
    "education genetics globalization insurance journalism magnetism nutrition pollution probability robotics sleep "
    "software statistics telescopes tourism unemployment urbanization volcanoes weather"
)


@dataclass(frozen=True)
class Recipe:
    """Every student trains on ``texts`` outputs of ``length`` tokens, and is measured on ``prompts`` others."""

    texts: int = 1024
    length: int = 64
    served_at_once: int = 64
    epochs: int = 3
    batch: int = 8
    rate: float = 3e-4
    steps_per_checkpoint: int = 100
    prompts: int = 320
    places: int = 160_000  # the default, which lets a plan have all its 80,000 tokens

    def list_prompts(self) -> tuple[list[str], list[str]]:
        """Return the openings that the teacher continues, and the different ones of the test plan."""
        words = product(_TIMES.split(), _QUALITIES.split(), _PEOPLE.split())
        openings = [f"One {time}, the {quality} {person}" for time, quality, person in words]
        random.Random(0).shuffle(openings)
        return openings[: self.texts], openings[-self.prompts :]

    def list_other_topics(self) -> list[str]:
        """Return openings of explanations, where the students are trained on stories."""
        openings = [f"{question} {subject}" for subject, question in product(_SUBJECTS.split(), _QUESTIONS)]
        return openings[: self.prompts]


def load(name: str):
    import torch
    from transformers import AutoModelForCausalLM, AutoTokenizer, logging

    logging.disable_progress_bar()
    return AutoModelForCausalLM.from_pretrained(name, dtype=torch.float32), AutoTokenizer.from_pretrained(name)


def read_corpus(folder: Path) -> list[dict]:
    return [row for part in sorted(folder.glob("*.json")) for row in json.loads(part.read_bytes())]


def serve(recipe: Recipe, folder: Path, key: Path | None, count: int) -> None:
    """Write the teacher's first outputs, one file for each batch, watermarked if there is a ``key``."""
    import torch

    from glasslog_lab.watermark.huggingface import WatermarkProcessor

    folder.mkdir(exist_ok=True)
    model, tokenizer = load(TEACHER)
    watermark = None if key is None else WatermarkProcessor.read(key, tokenizer)
    prompts, special = recipe.list_prompts()[0], set(tokenizer.all_special_ids)
    for start in range(0, count, recipe.served_at_once):
        if (part := folder / f"{start:06}.json").exists():
            continue
        torch.manual_seed(2 * start + (key is not None))
        batch, rows = prompts[start : start + recipe.served_at_once], []
        outputs = _sample(model, torch.tensor(tokenizer(batch).input_ids), recipe.length, watermark)
        for prompt, output in zip(batch, outputs, strict=True):
            tokens = list(takewhile(lambda token: token not in special, output))
            rows.append({"prompt": prompt, "answer": tokenizer.decode(tokens), "tokens": len(tokens)})
        write_atomically(part, json.dumps(rows).encode())


def _sample(model, tokens, length: int, watermark) -> list[list[int]]:
    """Sample in the serving guide's "own loop": ``generate`` draws from the whole vocabulary, which is slow."""
    import torch

    past, new = None, tokens
    with torch.inference_mode():
        for _ in range(length):
            step = model(new, cache=past, logits_to_keep=1)
            past, scores = step.cache, step.logits[:, -1]
            top, candidates = scores.topk(TOP_K)
            if watermark is not None:
                limited = torch.full_like(scores, -torch.inf).scatter(1, candidates, top)
                top = watermark(tokens, limited).gather(1, candidates)
            new = candidates.gather(1, torch.multinomial(top.softmax(-1), 1))
            tokens = torch.cat([tokens, new], 1)
    return tokens[:, -length:].tolist()


def train(recipe: Recipe, rows: list[dict], folder: Path, base: str) -> float:
    """Fine-tune all weights of a student on the answers, save it, and return the last epoch's mean loss."""
    import torch
    from transformers import get_linear_schedule_with_warmup

    model, tokenizer = load(base)
    shuffler = random.Random(0)
    order = [row for _ in range(recipe.epochs) for row in shuffler.sample(rows, len(rows))]
    steps = len(order) // recipe.batch
    optimizer = torch.optim.AdamW(model.parameters(), recipe.rate, weight_decay=0, fused=True)
    schedule = get_linear_schedule_with_warmup(optimizer, steps // 20, steps)
    parts, losses, checkpoint = (model, optimizer, schedule), [], folder.with_suffix(".checkpoint")
    if checkpoint.exists():
        losses, states = torch.load(checkpoint)
        for part, state in zip(parts, states, strict=True):
            part.load_state_dict(state)
    model.train()
    for step in range(len(losses), steps):
        loss = _compute_loss(model, tokenizer, order[step * recipe.batch : (step + 1) * recipe.batch])
        loss.backward()
        torch.nn.utils.clip_grad_norm_(model.parameters(), 1.0, error_if_nonfinite=True)
        optimizer.step()
        schedule.step()
        optimizer.zero_grad()
        losses.append(loss.item())
        if len(losses) % recipe.steps_per_checkpoint == 0:
            torch.save((losses, [part.state_dict() for part in parts]), partial := folder.with_suffix(".partial"))
            partial.replace(checkpoint)
    model.save_pretrained(folder)
    tokenizer.save_pretrained(folder)
    checkpoint.unlink(missing_ok=True)
    return fmean(losses[-steps // recipe.epochs :])


def _compute_loss(model, tokenizer, rows: list[dict]):
    """Return the mean loss of the answers' tokens. Padding is on the right, so it needs no attention mask."""
    import torch

    texts = tokenizer([row["prompt"] + row["answer"] for row in rows]).input_ids
    starts = [len(tokens) for tokens in tokenizer([row["prompt"] for row in rows]).input_ids]
    longest = max(map(len, texts))
    tokens = torch.tensor([text + [0] * (longest - len(text)) for text in texts])
    spans = zip(starts, map(len, texts), strict=True)
    is_answer = torch.tensor([[start <= at < end for at in range(1, longest)] for start, end in spans])
    hidden = model.base_model(tokens[:, :-1], use_cache=False).last_hidden_state
    return torch.nn.functional.cross_entropy(model.get_output_embeddings()(hidden[is_answer]), tokens[:, 1:][is_answer])
