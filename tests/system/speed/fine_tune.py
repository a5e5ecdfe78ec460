"""An ordinary Trainer script, which ``system.speed.recorder`` runs with and without ``glasslog record``.

Usage: ``fine_tune.py MODEL lora|full STEPS CHECKPOINTS TOKENS``. A step is one row of random tokens, in float32.
"""

import json
import sys
import time
from pathlib import Path

import torch
from peft import LoraConfig, get_peft_model
from transformers import AutoConfig, AutoModelForCausalLM, Trainer, TrainingArguments, set_seed

BASE = "HuggingFaceTB/SmolLM2-135M-Instruct"
# The same architecture with random weights: width, width of the MLP, layers, heads, key-value heads.
SHAPES = {"tenth": (192, 512, 10, 3, 1), "tenfold": (1920, 5120, 32, 30, 10)}


def main(size: str, method: str, steps: int, checkpoints: int, tokens: int) -> None:
    """Train, and write the losses and the time of ``Trainer.train`` to ``result.json``."""
    set_seed(0)
    if size in SHAPES:
        names = "hidden_size", "intermediate_size", "num_hidden_layers", "num_attention_heads", "num_key_value_heads"
        config = AutoConfig.from_pretrained(BASE, **dict(zip(names, SHAPES[size], strict=True)))
        config.name_or_path = ""  # the weights are not those of the base
        model = AutoModelForCausalLM.from_config(config, dtype=torch.float32)
    else:
        model = AutoModelForCausalLM.from_pretrained(BASE, dtype=torch.float32)
    rows = torch.randint(model.config.vocab_size, (steps, tokens))
    if method == "lora":
        model = get_peft_model(model, LoraConfig(r=8, target_modules=["q_proj", "v_proj"], lora_dropout=0.05))
    losses = list[str]()
    model.register_forward_hook(lambda _model, _inputs, output: losses.append(output.loss.item().hex()))
    arguments = TrainingArguments(
        "out",
        max_steps=steps,
        per_device_train_batch_size=1,
        use_cpu=True,
        disable_tqdm=True,
        save_strategy="steps" if checkpoints else "no",
        save_steps=-(-steps // max(checkpoints, 1)),
    )
    trainer = Trainer(model, arguments, train_dataset=[{"input_ids": row, "labels": row} for row in rows])
    began = time.process_time()
    trainer.train()
    result = {
        "trainSeconds": time.process_time() - began,
        "losses": losses,
        "parameters": sum(one.numel() for one in model.parameters()),
        "trainedBytes": sum(one.nbytes for one in model.parameters() if one.requires_grad),
    }
    Path("result.json").write_text(json.dumps(result))


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], *map(int, sys.argv[3:]))
