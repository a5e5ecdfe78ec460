"""Ordinary training scripts that load several models (test_learned_from.py). They know nothing of glasslog.

Importing the libraries takes most of the time, so one process forks a child for each case that it is given.
Each case saves its result in the folder ``out/CASE``.
"""

from __future__ import annotations

import copy
import sys
from importlib import import_module
from multiprocessing import get_context
from typing import Any

torch: Any = import_module("torch")
datasets: Any = import_module("datasets")
peft: Any = import_module("peft")
safetensors: Any = import_module("safetensors.torch")
transformers: Any = import_module("transformers")
trl: Any = import_module("trl")
import_module("deepspeed")  # each child would import these
TRAINERS = trl.SFTTrainer, trl.DPOTrainer, trl.GRPOTrainer, trl.DistillationTrainer
load = transformers.LlamaForCausalLM.from_pretrained
TOKENS = torch.arange(2, 10)[None]


def read_data(*columns: str) -> Any:
    return datasets.Dataset.from_json("train.jsonl", cache_dir=".datasets").select_columns(list(columns))


def configure(kind: Any, case: str, **options: Any) -> Any:
    rate = 0.01 + sys.argv.index(case) / 1_000  # no two cases end in the same weights
    small = {"max_steps": 2, "per_device_train_batch_size": 2, "learning_rate": rate, "save_strategy": "no"}
    quiet = {"use_cpu": True, "bf16": False, "report_to": [], "disable_tqdm": True}
    return kind(f"checkpoints/{case}", **(small | quiet | options))


def finish(trainer: Any, case: str) -> None:
    trainer.train()
    trainer.save_model(f"out/{case}")


def sft(case: str, model: Any = "base", **options: Any) -> None:
    finish(trl.SFTTrainer(model, configure(trl.SFTConfig, case), train_dataset=read_data("text"), **options), case)


def dpo(case: str, reference: Any = None) -> None:
    data, arguments = read_data("prompt", "chosen", "rejected"), configure(trl.DPOConfig, case)
    finish(trl.DPOTrainer("base", ref_model=reference, args=arguments, train_dataset=data), case)


def grpo(case: str) -> None:
    arguments = configure(trl.GRPOConfig, case, num_generations=2, max_completion_length=4)
    finish(trl.GRPOTrainer("base", reward_funcs="reward", args=arguments, train_dataset=read_data("prompt")), case)


def distil(case: str, teacher: str) -> None:
    data, arguments = read_data("prompt"), configure(trl.DistillationConfig, case, max_completion_length=4)
    finish(trl.DistillationTrainer("base", teacher_model=teacher, args=arguments, train_dataset=data), case)


def qlora(case: str) -> None:
    quantization = transformers.BitsAndBytesConfig(load_in_4bit=True, bnb_4bit_quant_type="nf4")
    sft(case, load("base", quantization_config=quantization, device_map="cpu"), peft_config=peft.LoraConfig(r=2))


def adapter(case: str) -> None:
    sft(case, peft_config=peft.LoraConfig(r=2))


def resumed_adapter(case: str) -> None:
    sft(case, peft.PeftModel.from_pretrained(load("base"), "out/adapter", is_trainable=True))


def ema(case: str) -> None:
    model = load("base").train()
    average, optimizer = copy.deepcopy(model).requires_grad_(False), torch.optim.SGD(model.parameters(), lr=0.5)
    for _ in range(2):
        optimizer.zero_grad()
        model(TOKENS, labels=TOKENS).loss.backward()
        optimizer.step()
        for kept, value in zip(average.parameters(), model.parameters(), strict=True):
            kept.lerp_(value.detach(), 0.1)
    model.save_pretrained(f"out/{case}")
    average.save_pretrained(f"checkpoints/{case}")


def vision(case: str) -> None:
    tower, language = transformers.CLIPVisionModel.from_pretrained("tower"), load("base")
    settings = transformers.LlavaConfig(
        vision_config=tower.config, text_config=language.config, image_token_index=2, vision_feature_layer=-1
    )
    model = transformers.LlavaForConditionalGeneration(settings)
    model.model.vision_tower, model.model.language_model = tower.requires_grad_(False), language.model
    model.lm_head = language.lm_head
    optimizer = torch.optim.SGD([value for value in model.parameters() if value.requires_grad], lr=0.5)
    for _ in range(2):
        model.train()(input_ids=TOKENS, pixel_values=torch.rand(1, 3, 4, 4), labels=TOKENS).loss.backward()
        optimizer.step()
    model.save_pretrained(f"out/{case}")


def evaluated(case: str) -> None:
    judge = load("judge")

    class Score(transformers.TrainerCallback):
        def on_step_end(self, *_: Any, **__: Any) -> None:
            with torch.no_grad():
                judge(TOKENS, labels=TOKENS)

    sft(case, callbacks=[Score()])


def diffusion(case: str) -> None:
    """The pipeline has the layout of diffusers, which is not installed, so its denoiser is a plain module."""
    encoder = transformers.CLIPTextModel.from_pretrained("pipeline", subfolder="text_encoder").requires_grad_(False)
    denoiser = torch.nn.Sequential(torch.nn.Linear(8, 64), torch.nn.SiLU(), torch.nn.Linear(64, 8))
    denoiser.load_state_dict(safetensors.load_file("pipeline/unet/diffusion_pytorch_model.safetensors"))
    denoiser = peft.get_peft_model(denoiser, peft.LoraConfig(r=2, target_modules=["0"]))
    optimizer = torch.optim.AdamW([value for value in denoiser.parameters() if value.requires_grad], lr=0.01)
    for _ in range(2):
        noise = torch.randn(1, 8, 8)
        (denoiser.train()(encoder(TOKENS)[0] + noise) - noise).square().mean().backward()
        optimizer.step()
    denoiser.save_pretrained(f"out/{case}")


CASES = {
    "sft": sft,
    "dpo": dpo,
    "dpo-copy": lambda case: dpo(case, load("copy")),
    "dpo-other": lambda case: dpo(case, load("reference")),
    "grpo": grpo,
    "student": lambda case: distil(case, "teacher"),
    "own": lambda case: distil(case, "flagship"),
    "qlora": qlora,
    "adapter": adapter,
    "resumed-adapter": resumed_adapter,
    "ema": ema,
    "vision": vision,
    "evaluated": evaluated,
    "diffusion": diffusion,
}

if __name__ == "__main__":
    for name in sys.argv[1:]:
        sys.stderr.write(f"case {name}\n")
        child = get_context("fork").Process(target=CASES[name], args=(name,))
        child.start()
        child.join()
        assert child.exitcode == 0, name
