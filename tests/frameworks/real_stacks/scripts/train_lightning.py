"""Train with Lightning, which starts the second rank itself."""

import job
import lightning
import torch
from lightning.pytorch.callbacks import ModelCheckpoint
from torch.utils.data import DataLoader


class LanguageModel(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.net = job.TinyModel()

    def training_step(self, batch, batch_index):
        return self.net(batch)

    def on_train_batch_end(self, outputs, batch, batch_index):
        job.report_step(self.global_step)

    def configure_optimizers(self):
        return torch.optim.AdamW(self.parameters(), lr=0.01)


arguments = job.parse_arguments()
lightning.seed_everything(0)
model = LanguageModel.load_from_checkpoint(f"{arguments.init}/model.ckpt") if arguments.init else LanguageModel()
# Lightning resumes exactly only between epochs, so it saves there.
loader = DataLoader(job.read_rows(arguments.data), batch_size=job.BATCH)
saver = ModelCheckpoint(arguments.out, "step-{step}/model", auto_insert_metric_name=False, save_top_k=-1)
trainer = lightning.Trainer(
    accelerator="cpu",
    devices=2,
    strategy="ddp",
    max_epochs=job.STEPS // job.SAVE_EVERY,
    callbacks=[saver],
    logger=False,
    enable_progress_bar=False,
)
trainer.fit(model, loader, ckpt_path=arguments.resume and f"{arguments.resume}/model.ckpt")
job.report_weights(model)
