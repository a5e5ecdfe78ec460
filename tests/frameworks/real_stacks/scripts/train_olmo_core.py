"""Train with OLMo-core, from configurations as in its examples. It saves asynchronously."""

import job
from olmo_core.data import NumpyDataLoaderConfig, NumpyFSLDatasetConfig, TokenizerConfig
from olmo_core.data.types import NumpyDatasetDType
from olmo_core.nn.transformer import TransformerConfig
from olmo_core.optim import ConstantScheduler, SkipStepAdamWConfig
from olmo_core.train import Duration, TrainerConfig, prepare_training_environment, teardown_training_environment
from olmo_core.train.callbacks import Callback, CheckpointerCallback
from olmo_core.train.train_module import TransformerTrainModuleConfig
from olmo_core.utils import seed_all


class Progress(Callback):
    def post_step(self):
        job.report_step(self.step)


def train(arguments):
    seed_all(0)
    tokenizer = TokenizerConfig(vocab_size=job.VOCABULARY, eos_token_id=1, pad_token_id=0)
    model = TransformerConfig.llama_like(
        d_model=32, vocab_size=tokenizer.padded_vocab_size(), n_layers=1, n_heads=2, hidden_size_multiple_of=16
    ).build(init_device="meta")
    module = TransformerTrainModuleConfig(
        rank_microbatch_size=job.BATCH * job.LENGTH // 2,
        max_sequence_length=job.LENGTH,
        optim=SkipStepAdamWConfig(lr=0.001),
        max_grad_norm=1.0,
        scheduler=ConstantScheduler(),
    ).build(model)
    dataset = NumpyFSLDatasetConfig(
        paths=[arguments.data],
        dtype=NumpyDatasetDType.uint16,
        sequence_length=job.LENGTH,
        tokenizer=tokenizer,
        work_dir="work",
    ).build()
    loader = NumpyDataLoaderConfig(global_batch_size=job.BATCH * job.LENGTH, seed=0, num_workers=0).build(dataset)
    settings = TrainerConfig(
        save_folder=arguments.out,
        work_dir="work",
        max_duration=Duration.steps(job.STEPS),
        metrics_collect_interval=job.SAVE_EVERY,
    )
    settings.add_callback("checkpointer", CheckpointerCallback(save_interval=job.SAVE_EVERY, save_async=True))
    settings.add_callback("progress", Progress())
    trainer = settings.build(module, loader)
    if arguments.resume:
        trainer.load_checkpoint(arguments.resume)
    elif arguments.init:
        trainer.load_checkpoint(arguments.init, load_trainer_state=False)
    trainer.fit()
    job.report_weights(model)


if __name__ == "__main__":
    prepare_training_environment(backend=None)
    train(job.parse_arguments())
    teardown_training_environment()
