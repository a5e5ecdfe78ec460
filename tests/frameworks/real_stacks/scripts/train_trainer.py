"""Train a language model from scratch with the `Trainer` of transformers."""

import job
from transformers import LlamaConfig, LlamaForCausalLM, Trainer, TrainerCallback, TrainingArguments, set_seed


class Progress(TrainerCallback):
    def on_step_end(self, args, state, control, **kwargs):
        job.report_step(state.global_step)


arguments = job.parse_arguments()
set_seed(0)
if arguments.init:
    model = LlamaForCausalLM.from_pretrained(arguments.init)
else:
    sizes = {"hidden_size": 16, "intermediate_size": 32, "num_hidden_layers": 1, "num_attention_heads": 2}
    model = LlamaForCausalLM(LlamaConfig(vocab_size=job.VOCABULARY, **sizes))
settings = TrainingArguments(
    arguments.out,
    max_steps=job.STEPS,
    save_steps=job.SAVE_EVERY,
    per_device_train_batch_size=job.BATCH // 2,
    gradient_accumulation_steps=2,
    learning_rate=0.01,
    use_cpu=True,
    report_to=[],
    disable_tqdm=True,
)
dataset = [{"input_ids": row, "labels": row} for row in job.read_rows(arguments.data)]
Trainer(model, settings, train_dataset=dataset, callbacks=[Progress()]).train(arguments.resume)
job.report_weights(model)
